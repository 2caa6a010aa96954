//! Marks the start of an archive, and ends it with a digest of every byte before.
//!
//! The checksums of gzip and tar are not enough: they cover neither the header of a gzip file nor
//! the unused bits of the compressed data.

use std::io::{self, Read, Write};

use flate2::{Compression, GzBuilder, write::GzEncoder};
use sha2::{Digest as _, Sha256};

use crate::error::BackupError;

/// The format of archives that this version writes, and the newest that it reads.
pub const FORMAT: u8 = 2;
/// The format of 0.1.1, whose state is not encrypted.
pub(super) const PLAIN_FORMAT: u8 = 1;

/// The field with the format in the first gzip header: its name and its length.
const MARK: [u8; 4] = [b'J', b'B', 1, 0];
/// The first gzip header without the format.
const START: [u8; 16] = [0x1f, 0x8b, 8, 4, 0, 0, 0, 0, 4, 255, 5, 0, b'J', b'B', 1, 0];
/// The gzip header before the digest.
const END: [u8; 16] = [0x1f, 0x8b, 8, 4, 0, 0, 0, 0, 0, 255, 36, 0, b'J', b'D', 32, 0];
/// The bytes after the digest: compressed data of no bytes, their checksum and their number.
const NOTHING: [u8; 10] = [3, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// Length of the end of an archive.
const END_BYTES: usize = END.len() + 32 + NOTHING.len();

/// Computes the digest of everything that it writes.
pub(super) struct DigestWriter<W> {
    target: W,
    digest: Sha256,
    bytes: u64,
}

impl<W: Write> Write for DigestWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.target.write(bytes)?;
        self.digest.update(&bytes[..written]);
        self.bytes += written as u64;
        Ok(written)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.target.flush()
    }
}

/// Begins an archive.
pub(super) fn begin<W: Write>(target: W, format: u8) -> GzEncoder<DigestWriter<W>> {
    let writer = DigestWriter { target, digest: Sha256::new(), bytes: 0 };
    // Most of a large backup is encrypted, which no effort makes smaller.
    GzBuilder::new().extra([&MARK[..], &[format]].concat()).write(writer, Compression::fast())
}

/// Reads the format of an archive that [`check_archive`] has accepted.
pub(super) fn read_format(mut source: impl Read) -> io::Result<u8> {
    let mut header = [0; START.len() + 1];
    source.read_exact(&mut header)?;
    Ok(header[START.len()])
}

/// Ends an archive. Returns the target and the length of the archive.
pub(super) fn finish<W: Write>(encoder: GzEncoder<DigestWriter<W>>) -> io::Result<(W, u64)> {
    let DigestWriter { mut target, digest, bytes } = encoder.finish()?;
    target.write_all(&end(digest.finalize().into()))?;
    target.flush()?;
    Ok((target, bytes + END_BYTES as u64))
}

fn end(digest: [u8; 32]) -> [u8; END_BYTES] {
    let mut end = [0; END_BYTES];
    end[..END.len()].copy_from_slice(&END);
    end[END.len()..END.len() + 32].copy_from_slice(&digest);
    end[END.len() + 32..].copy_from_slice(&NOTHING);
    end
}

/// Reads an archive from its first to its last byte, and checks that none has changed. Needs little
/// memory and no storage. Returns the length of the archive.
///
/// # Errors
/// [`BackupError::NotABackup`], [`BackupError::Truncated`], [`BackupError::Damaged`] or
/// [`BackupError::NewerFormat`]; [`BackupError::Read`] when the archive cannot be read.
pub fn check_archive(mut archive: impl Read) -> Result<u64, BackupError> {
    let mut pending = Vec::new();
    archive.by_ref().take(START.len() as u64 + 1).read_to_end(&mut pending)?;
    let start = pending.clone();
    let mut digest = Sha256::new();
    let mut bytes = 0;
    let mut buffer = vec![0; 64 << 10];
    loop {
        let read = match archive.read(&mut buffer) {
            Ok(0) => break,
            Ok(read) => read,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            Err(e) => return Err(e.into()),
        };
        pending.extend_from_slice(&buffer[..read]);
        // The last bytes may be the end, which is not part of the digest.
        let done = pending.len().saturating_sub(END_BYTES);
        digest.update(&pending[..done]);
        pending.drain(..done);
        bytes += done as u64;
    }
    judge(&start, &pending, digest.finalize().into())?;
    Ok(bytes + pending.len() as u64)
}

/// Judges a file by its first bytes, its last bytes, and the digest of everything but its last
/// bytes.
fn judge(start: &[u8], last: &[u8], digest: [u8; 32]) -> Result<(), BackupError> {
    let (mark, format) = start.split_at(start.len().min(START.len()));
    if last == end(digest) {
        return match format {
            [PLAIN_FORMAT..=FORMAT] if mark == START => Ok(()),
            [found] if mark == START && *found > FORMAT => {
                Err(BackupError::NewerFormat { found: *found })
            }
            _ => Err(BackupError::NotABackup),
        };
    }
    // If the end itself is damaged, its other parts still show that it is there.
    let has_end = last.len() == END_BYTES
        && (last[END.len()..END.len() + 32] == digest
            || (last.starts_with(&END) && last.ends_with(&NOTHING)));
    if has_end {
        Err(BackupError::Damaged)
    } else if START.starts_with(mark) {
        Err(BackupError::Truncated)
    } else {
        Err(BackupError::NotABackup)
    }
}
