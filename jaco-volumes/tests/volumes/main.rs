//! Tests copies of real directories. `rsync` judges them where it is installed.
#![allow(clippy::unwrap_used)]

mod archives;
mod backups;
mod budgets;
mod copies;
mod known_chunks;
mod last_write;
mod properties;
mod quiet_files;

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use jaco_volumes::{CopyError, CopySource, Mirror, PassKind};

/// A volume, its cache and its mirror.
struct CopyFixture(tempfile::TempDir);

impl CopyFixture {
    fn new() -> Self {
        let fixture = Self(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        fs::create_dir(fixture.path("volume")).unwrap();
        fixture
    }

    /// Creates it in memory, where a sync costs nothing.
    fn in_memory() -> Self {
        let fixture = Self(tempfile::tempdir_in("/dev/shm").unwrap());
        fs::create_dir(fixture.path("volume")).unwrap();
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn run(&self, script: &str) -> Vec<u8> {
        let output = Command::new("sh")
            .args(["-ec", script])
            .current_dir(self.path("volume"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }

    fn open_mirror(&self) -> Mirror {
        retry_busy(|| Mirror::open(&self.path("mirror")))
    }

    fn open(&self) -> (CopySource, Mirror) {
        (
            retry_busy(|| {
                CopySource::open(
                    [("v".to_owned(), self.path("volume"))].into(),
                    &self.path("cache"),
                )
            }),
            self.open_mirror(),
        )
    }

    /// Copies the volume in two passes, and returns the bytes in both directions.
    fn copy(&self) -> usize {
        let mut ends = self.open();
        [PassKind::Preliminary, PassKind::Final]
            .map(|kind| pass(&mut ends, kind).unwrap())
            .iter()
            .sum()
    }

    fn assert_same(&self, copy: &str) {
        assert_eq!(describe(&self.path("volume")), describe(&self.path(copy)));
        if Path::new("/usr/bin/rsync").exists() {
            assert_eq!(
                String::from_utf8_lossy(
                    &self.run(&format!("rsync -anHAXci --delete ./ ../{copy}/"))
                ),
                ""
            );
        }
    }

    fn fill_with_every_kind(&self) {
        self.run(r#"mkdir -p a/b empty sticky; head -c 300001 /dev/urandom > a/b/file; ln a/b/file hard; : > a.b; mkfifo fifo
            ln fifo fifo2; ln -s /nowhere//x/ absolute; ln -s a/b relative; ln -P relative relative2; ln -s $(seq -s/ 99) long
            truncate -s 20M sparse; echo end >> sparse; echo x > "$(printf 'line\nfeed\377')"; echo x > $(seq -s- 70)
            if [ $(id -u) = 0 ]; then mknod null c 1 3; chown -h 70000:999 hard relative a .; fi
            chmod 6751 hard; chmod 1777 sticky; chmod 400 sparse; touch -h -d '2001-02-03 04:05:06.789' relative empty"#);
        let set = |path: &str, name: &str, value: &[u8]| {
            rustix::fs::setxattr(
                self.path("volume").join(path),
                name,
                value,
                rustix::fs::XattrFlags::empty(),
            )
            .unwrap()
        };
        set("hard", "user.binary", b"\0\n\xff");
        set("a", "user.empty", b"");
        // The owner, user 1234, the group, the mask and the others.
        let acl = [2, 0x7_0001, !0, 0x5_0002, 1234, 0x5_0004, !0, 0x5_0010, !0, 0x20, !0]
            .map(u32::to_le_bytes)
            .concat();
        set("a", "system.posix_acl_default", &acl);
        set("a.b", "system.posix_acl_access", &acl);
        if rustix::process::geteuid().is_root() {
            set(
                "hard",
                "security.capability",
                &[0x200_0001, 1 << 10, 0, 0, 0].map(u32::to_le_bytes).concat(),
            );
        }
    }
}

/// A process that another test is just starting holds the lock for a moment.
fn retry_busy<T>(open: impl Fn() -> Result<T, CopyError>) -> T {
    let deadline = in_a_minute();
    std::iter::repeat_with(open)
        .find(|opened| !matches!(opened, Err(CopyError::Busy)) || Instant::now() > deadline)
        .unwrap()
        .unwrap()
}

/// Waits until the files that were written so far are old enough for a walk to trust their times.
fn let_files_age(age: Duration) {
    let began = Instant::now();
    while began.elapsed() < age {
        std::thread::yield_now();
    }
}

fn in_a_minute() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

fn pass(ends: &mut (CopySource, Mirror), kind: PassKind) -> Result<usize, CopyError> {
    ends.0.begin_pass(kind);
    exchange(ends)
}

fn exchange((source, mirror): &mut (CopySource, Mirror)) -> Result<usize, CopyError> {
    let mut bytes = 0;
    while let Some(message) = source.next_message()? {
        let response = mirror.receive(&message.bytes)?;
        assert_eq!(response.is_some(), message.needs_response);
        bytes += message.bytes.len() + response.as_ref().map_or(0, Vec::len);
        response.map(|response| source.accept(&response)).transpose()?;
    }
    Ok(bytes)
}

/// Describes a tree without the help of the crate.
fn describe(root: &Path) -> BTreeMap<PathBuf, String> {
    let mut all = BTreeMap::new();
    let mut open = vec![root.to_owned()];
    while let Some(path) = open.pop() {
        let s = fs::symlink_metadata(&path).unwrap();
        if s.is_dir() {
            open.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
        let content = s.is_file().then(|| blake3::hash(&fs::read(&path).unwrap()));
        let facts = (
            s.mode(),
            s.uid(),
            s.gid(),
            s.nlink(),
            s.rdev(),
            s.modified().ok(),
            fs::read_link(&path).ok(),
            content,
        );
        all.insert(path.strip_prefix(root).unwrap().to_owned(), format!("{facts:?}"));
    }
    all
}
