//! Writes and finds the contents of simulated volumes.
//!
//! A volume has one file, with a line for each write that it contains. Writes are numbered across
//! the whole run, and the file is padded to a length that tells its last write. The size that a
//! backup reports therefore tells what is in it.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write as _,
    path::Path,
    time::SystemTime,
};

const FILE_NAME: &str = "writes";
const BYTES_PER_WRITE: u64 = 8;

/// One write to one volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Write(pub(crate) u64);

impl Write {
    /// Returns the last write of a volume with this size.
    pub(crate) fn from_size(bytes: u64) -> Option<Self> {
        (bytes > 0).then_some(Self(bytes / BYTES_PER_WRITE))
    }

    /// Returns the bytes that add this write to a file of `length` bytes.
    fn encode(self, length: u64) -> String {
        let width = usize::try_from(self.0 * BYTES_PER_WRITE - length).expect("files are small");
        format!("{:>width$}", format!("{}\n", self.0))
    }

    /// Returns a tar archive of a volume that contains only this write.
    pub(crate) fn to_archive(self) -> Vec<u8> {
        let content = self.encode(0);
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(rustix::process::geteuid().as_raw().into());
        header.set_gid(rustix::process::getegid().as_raw().into());

        let mut archive = tar::Builder::new(Vec::new());
        archive.append_data(&mut header, FILE_NAME, content.as_bytes()).expect("it is in memory");
        archive.into_inner().expect("it is in memory")
    }
}

/// Adds a write to the volume in a directory, at a time of its host's clock.
pub(crate) fn append(volume: &Path, write: Write, now: SystemTime) {
    // The engine in memory does not create the missing directory of a bind mount.
    fs::create_dir_all(volume).expect("the scratch directory has room");
    let opened = File::options().create(true).append(true).open(volume.join(FILE_NAME));
    let mut file = opened.expect("the volume of a running container has a directory");
    let length = file.metadata().expect("an open file has a length").len();
    file.write_all(write.encode(length).as_bytes()).expect("the scratch directory has room");
    file.set_modified(now).expect("the file is ours");
}

/// Deletes all writes in the volume in a directory.
pub(crate) fn ruin(volume: &Path) {
    fs::remove_file(volume.join(FILE_NAME)).expect("only a volume with writes is ruined");
}

/// Returns the writes in the volume in a directory, the oldest first.
pub(crate) fn read(volume: &Path) -> Vec<Write> {
    // The volume may be empty, or a node may be moving it.
    let text = fs::read_to_string(volume.join(FILE_NAME)).unwrap_or_default();
    text.split_whitespace().filter_map(|line| line.parse().ok()).map(Write).collect()
}

/// Returns the writes in all volumes and copies at any depth below a directory.
pub(crate) fn collect(directory: &Path) -> BTreeSet<Write> {
    let mut writes = BTreeSet::from_iter(read(directory));
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            writes.extend(collect(&entry.path()));
        }
    }
    writes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_volume_tells_its_last_write() {
        let volume = tempfile::tempdir().unwrap();
        append(volume.path(), Write(1), SystemTime::UNIX_EPOCH);
        append(volume.path(), Write(12), SystemTime::UNIX_EPOCH);

        let size = fs::metadata(volume.path().join(FILE_NAME)).unwrap().len();
        assert_eq!(Write::from_size(size), Some(Write(12)));
        assert_eq!(read(volume.path()), [Write(1), Write(12)]);
    }
}
