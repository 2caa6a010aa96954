//! The messages and archives from which copies of volumes are written.

use std::{
    fs,
    io::{self, Read, Write},
    os::unix::fs::MetadataExt as _,
};

use jaco_volumes::{CopySource, Mirror, PassKind};

/// A peer that sends the input, and ignores what it gets.
struct ScriptedPeer<'a>(&'a [u8]);

impl Read for ScriptedPeer<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for ScriptedPeer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whatever a peer or an archive says, nothing outside the mirror changes.
pub(crate) fn copy(data: &[u8]) {
    let run = || -> Result<(), Box<dyn std::error::Error>> {
        let scratch = tempfile::tempdir_in("/dev/shm")?;
        let [host, copy, cache] = ["host", "copy", "cache"].map(|name| scratch.path().join(name));
        fs::create_dir(&host)?;
        fs::write(host.join("f"), "secret")?;
        let describe = || {
            [host.clone(), host.join("f")].map(|path| {
                fs::metadata(path)
                    .ok()
                    .map(|s| (s.mode(), s.uid(), s.nlink(), s.len(), s.ctime_nsec()))
            })
        };
        let before = describe();
        let _ = Mirror::open(&copy)?.serve(&mut ScriptedPeer(data));
        let _ = Mirror::open(&copy)?.unpack("v", data, None);
        let mut source = CopySource::open([("v".to_owned(), host.clone())].into(), &cache)?;
        source.begin_pass(PassKind::Final);
        let _ = source.send(&mut ScriptedPeer(data));
        assert_eq!((describe(), fs::read_dir(scratch.path())?.count()), (before, 3));
        Ok(())
    };
    run().expect("a mirror opens again after any input");
}
