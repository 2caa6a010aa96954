//! Tests what a copy contains and what it costs.

use std::{
    os::unix::{fs::FileExt as _, net::UnixListener},
    thread,
};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::*;

#[test]
fn every_kind_of_file_is_copied_and_changed() {
    let fixture = CopyFixture::new();
    fixture.fill_with_every_kind();
    let directory = fs::File::open(fixture.path("volume")).unwrap();
    UnixListener::bind(format!(
        "/proc/self/fd/{}/socket",
        std::os::fd::AsRawFd::as_raw_fd(&directory)
    ))
    .unwrap();
    assert!(fixture.copy() < 320_000);
    fixture.assert_same("mirror/data/v");
    assert!(fs::metadata(fixture.path("mirror/data/v/sparse")).unwrap().blocks() < 100);
    fixture
        .run("mv a.b a/moved; mv $(seq -s- 70) a/plain; rm -r a/b fifo; ln -s / a/b; mkdir fifo");
    rustix::fs::removexattr(fixture.path("volume/a"), "user.empty").unwrap();
    fixture.copy();
    fixture.assert_same("mirror/data/v");
}

#[test]
fn a_changed_page_costs_a_page_even_if_the_cache_is_damaged() {
    let fixture = CopyFixture::in_memory();
    fixture.run("head -c 4M /dev/urandom > table");
    fixture.copy();
    assert!(fixture.copy() < 100);
    let table = fs::File::options().write(true).open(fixture.path("volume/table")).unwrap();
    let modified = table.metadata().unwrap().modified().unwrap();
    table.write_all_at(b"changed", 100_000).unwrap();
    table.set_modified(modified).unwrap();
    assert!((8192..8500).contains(&fixture.copy()));
    fixture.run(
        "truncate -s 1000 ../cache/index; echo rot | dd of=../mirror/data/v/table conv=notrunc",
    );
    assert!(fixture.copy() < 25_000);
    fixture.assert_same("mirror/data/v");
}

#[test]
#[allow(
    unsafe_code,
    reason = "maps a file that only this test uses, and writes within the mapping"
)]
fn a_second_write_to_a_mapped_page_is_noticed() {
    use rustix::mm::{MapFlags, ProtFlags, mmap};
    let fixtures = [CopyFixture::new(), CopyFixture::in_memory()];
    let pages = fixtures.each_ref().map(|fixture| {
        let file = fs::File::create_new(fixture.path("volume/mapped")).unwrap();
        file.set_len(4096).unwrap();
        let page = unsafe {
            mmap(std::ptr::null_mut(), 4096, ProtFlags::WRITE, MapFlags::SHARED, file, 0)
        }
        .unwrap()
        .cast::<u8>();
        unsafe { page.write_volatile(1) };
        page
    });
    // Files that have just changed are read again anyway.
    while fs::metadata(fixtures[1].path("volume/mapped"))
        .unwrap()
        .modified()
        .unwrap()
        .elapsed()
        .unwrap()
        < Duration::from_millis(2100)
    {
        thread::yield_now();
    }
    for value in 2..5 {
        for (fixture, page) in fixtures.iter().zip(pages) {
            unsafe { page.write_volatile(value) };
            fixture.copy();
            assert_eq!(fs::read(fixture.path("mirror/data/v/mapped")).unwrap()[0], value);
        }
    }
}

#[test]
fn a_large_directory_with_hard_links_is_copied() {
    let fixture = CopyFixture::in_memory();
    fixture.run("mkdir a; cd a; seq -f '%0200g' 10000 | xargs touch; cp -al ../a ../b");
    fixture.copy();
    fixture.assert_same("mirror/data/v");
}

#[test]
fn a_damaged_message_fails_the_comparison() {
    let fixture = CopyFixture::in_memory();
    let mut ends = fixture.open();
    pass(&mut ends, PassKind::Preliminary).unwrap();
    fixture.run("seq 1000 > table");
    ends.0.begin_pass(PassKind::Final);
    let mut message = ends.0.next_message().unwrap().unwrap().bytes;
    message[1000] ^= 1;
    assert!(matches!(ends.1.receive(&message), Err(CopyError::Mismatch)));
    assert!(matches!(ends.1.root("v"), Err(CopyError::Incomplete)));
    assert!(matches!(ends.1.receive(&[2, 0]), Err(CopyError::Version(2))));
}

#[test]
fn work_ends_at_its_deadline_and_when_it_is_cancelled() {
    let fixture = CopyFixture::in_memory();
    let cancellation = jaco_volumes::Cancellation::default();
    let (source, mirror) = fixture.open();
    let mut ends = (source.with_cancellation(cancellation.clone()), mirror);
    pass(&mut ends, PassKind::Preliminary).unwrap();
    assert!(matches!(ends.0.capture(Instant::now()), Err(CopyError::Cancelled)));
    cancellation.cancel();
    assert!(matches!(pass(&mut ends, PassKind::Final), Err(CopyError::Cancelled)));
}

#[test]
fn directories_that_become_links_never_lead_outside() {
    let fixture = CopyFixture::in_memory();
    fixture.run("mkdir ../host d; echo secret > ../host/f; echo own > d/f; echo own > f; ln -s $PWD/../host d.link; ln -s $PWD/../host/f f.link");
    let before = describe(&fixture.path("host"));
    thread::scope(|scope| {
        let copying = scope.spawn(|| {
            for _ in 0..300 {
                fixture.copy();
                let secret = blake3::hash(b"secret\n").to_string();
                assert!(
                    describe(&fixture.path("mirror/data"))
                        .values()
                        .all(|facts| !facts.contains(&secret))
                );
            }
        });
        while !copying.is_finished() {
            for path in ["volume/d", "volume/f"].map(|name| fixture.path(name)) {
                renameat_with(CWD, &path, CWD, path.with_extension("link"), RenameFlags::EXCHANGE)
                    .unwrap();
            }
        }
    });
    assert_eq!(describe(&fixture.path("host")), before);
}

#[test]
fn a_mirror_reads_back_only_what_it_has_written() {
    let fixture = CopyFixture::new();
    fixture.run("head -c 32M /dev/urandom > table");
    fixture.copy();
    fixture.run("echo new | dd of=table bs=1M seek=9 conv=notrunc; echo end >> table");

    let mut ends = fixture.open();
    pass(&mut ends, PassKind::Preliminary).unwrap();
    ends.0.capture(Instant::now() + Duration::from_secs(60)).unwrap();
    let before = known_chunks::count_read_bytes();
    while let Some(message) = ends.0.next_message().unwrap() {
        ends.1.receive(&message.bytes).unwrap();
    }

    let read = known_chunks::count_read_bytes() - before;
    assert!(read < 2 << 20, "{read}");
    fixture.assert_same("mirror/data/v");
}

#[test]
fn a_large_file_may_change_in_any_way_between_the_passes_of_one_copy() {
    let changes = [
        "truncate -s 1000 table",
        "truncate -s 5000000 table",
        "truncate -s 2M table",
        "head -c 1100K /dev/urandom >> table",
        "echo x | dd of=table bs=1048575 seek=1 conv=notrunc",
        "dd if=/dev/zero of=table bs=64K seek=31 count=2 conv=notrunc",
        "rm table; ln -s other table",
        "rm -f other; ln table other",
    ];

    let fixture = CopyFixture::in_memory();
    for first in changes {
        for second in changes {
            fixture.run("rm -f table other; head -c 3200K /dev/urandom > table");
            fixture.copy();

            let mut ends = fixture.open();
            for (change, kind) in [(first, PassKind::Preliminary), (second, PassKind::Final)] {
                fixture.run(&format!("[ -L table ] && rm table && touch table; {change}"));
                pass(&mut ends, kind).unwrap_or_else(|error| panic!("{first}; {second}: {error}"));
            }
            assert_eq!(describe(&fixture.path("volume")), describe(&fixture.path("mirror/data/v")));
        }
    }
}
