//! Changes random trees between and during passes, and interrupts the copies.

use std::os::unix::fs::{FileExt as _, PermissionsExt as _, symlink};

use proptest::prelude::*;

use super::*;

/// A kind of change, two paths and two numbers.
type TreeChange = (u8, String, String, u64, usize);

fn generate_changes() -> impl Strategy<Value = Vec<TreeChange>> {
    let names = prop::sample::select(vec!["a", "a.b", "c"]);
    let path = prop::collection::vec(names, 1..3).prop_map(|names| names.join("/"));
    prop::collection::vec((0..11_u8, path.clone(), path, 0..300_000_u64, 0..150_000_usize), 0..12)
}

fn change(root: &Path, changes: &[TreeChange]) {
    for (kind, path, other, offset, length) in changes {
        let path = root.join(path);
        let open = || fs::File::options().create(true).truncate(false).write(true).open(&path);
        // Many changes do not fit the tree.
        let _ = match kind {
            0 | 1 => {
                open().and_then(|file| file.write_all_at(&vec![*offset as u8; *length], *offset))
            }
            2 => open().and_then(|file| file.write_all_at(&vec![0; *length], *offset)),
            3 => open().and_then(|file| file.set_len(*offset)),
            4 => fs::create_dir_all(&path),
            5 => fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)),
            6 => fs::rename(&path, root.join(other)),
            7 | 8 => fs::hard_link(&path, root.join(other)),
            9 => symlink(other, &path),
            _ => fs::set_permissions(
                &path,
                fs::Permissions::from_mode(0o700 | *offset as u32 & 0o77),
            ),
        };
    }
}

proptest! {
    #[test]
    fn a_mirror_shows_the_last_captured_instant(rounds in prop::collection::vec(([generate_changes(), generate_changes(), generate_changes()], 0..4), 1..5)) {
        let fixture = CopyFixture::in_memory();
        let volume = fixture.path("volume");
        let mut expected = None;
        for ([before, during, after], fate) in rounds {
            change(&volume, &before);
            let mut ends = fixture.open();
            exchange(&mut ends).unwrap();
            ends.0.begin_pass(PassKind::Preliminary);
            ends.1.receive(&ends.0.next_message().unwrap().unwrap().bytes).unwrap();
            change(&volume, &during);
            exchange(&mut ends).unwrap();
            ends.0.capture(in_a_minute()).unwrap();
            let captured = describe(&volume);
            change(&volume, &after);
            let mut journal = Vec::new();
            while let Some(message) = ends.0.next_message().unwrap().filter(|m| fate > 0 || !m.needs_response) {
                journal.extend([&(message.bytes.len() as u32).to_le_bytes(), &message.bytes[..]].concat());
                if ends.1.receive(&message.bytes).unwrap().is_some() {
                    expected = Some(captured.clone());
                }
            }
            drop(ends);
            if fate == 1 {
                // The process has died before it deleted the journal.
                fs::create_dir(fixture.path("mirror/committed")).unwrap();
                fs::write(fixture.path("mirror/committed/1"), journal).unwrap();
            }
            prop_assert_eq!(&fixture.open_mirror().root("v").ok().map(|root| describe(&root)), &expected);
        }
    }
}
