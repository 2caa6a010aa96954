//! A backup on this host, from which it is sent to a store.

use std::{
    fs::{self, OpenOptions},
    io::{self, Read, Seek as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

use jaco_api::model::Digest;
use jaco_backup::check_archive;
use jaco_s3::LocalCopy;
use md5::Md5;
use sha2::{Digest as _, Sha256};

use super::{directory::failed, error::TargetError};
use crate::backup::BackupSource;

/// Name of the file for the moment between its creation and its removal.
const FILE_NAME: &str = "backup.tmp";

/// Computes the digest of everything that is read.
struct DigestReader<R> {
    source: R,
    digest: Sha256,
    md5: Md5,
}

impl<R: Read> Read for DigestReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.digest.update(&buffer[..read]);
        self.md5.update(&buffer[..read]);
        Ok(read)
    }
}

/// Writes a backup into a file of this directory, and checks it.
pub(super) fn create(source: &BackupSource, directory: &Path) -> Result<LocalCopy, TargetError> {
    let path = directory.join(FILE_NAME);
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&path).map_err(failed("create", &path))?;
    fs::remove_file(&path).map_err(failed("delete", &path))?;
    source.write(&mut file)?;
    file.rewind().map_err(failed("read", &path))?;
    let mut reader = DigestReader { source: &file, digest: Sha256::new(), md5: Md5::new() };
    let bytes = check_archive(&mut reader)?;
    let digest = Digest(reader.digest.finalize().into());
    let md5 = reader.md5.finalize().into();
    file.rewind().map_err(failed("read", &path))?;
    Ok(LocalCopy { file, bytes, digest, md5 })
}
