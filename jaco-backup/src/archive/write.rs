//! Writes an archive in one pass.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    vec,
};

use flate2::write::GzEncoder;
use jaco_model::model::{BackupRecipient, Digest};

use super::{
    BackupMeta, BackupPart, KEYS, META, SNAPSHOT,
    cipher::{ArchiveKey, compress},
    content_name,
    frame::{self, DigestWriter, FORMAT, PLAIN_FORMAT},
};
use crate::{
    error::BackupError,
    keys::{DataKeys, SealedKeys},
};

/// Writes an archive that only the `recipients` can read, and returns its length. `meta` describes the plain `snapshot`, and
/// `read_content` returns each of its files as it is stored on the disks of the cluster.
///
/// # Errors
/// [`BackupError::NoRecipient`], [`BackupError::Unexpected`] without a data key, or [`BackupError::Read`] when a file cannot be
/// read or the target cannot be written.
pub fn write_backup(
    target: impl Write,
    meta: &BackupMeta,
    keys: &DataKeys,
    recipients: &[BackupRecipient],
    snapshot: Vec<u8>,
    mut read_content: impl FnMut(&Digest) -> io::Result<Vec<u8>>,
) -> Result<u64, BackupError> {
    if keys.is_empty() {
        return Err(BackupError::Unexpected { found: "a cluster without a data key".to_owned() });
    }
    let salt = rand::random();
    let key = ArchiveKey::derive(&salt, keys);
    let encrypted = [&salt[..], &key.encrypt(SNAPSHOT, compress(&snapshot)?)?].concat();
    drop(snapshot);
    let names: BTreeMap<Digest, &Digest> =
        meta.contents.iter().map(|content| (key.disguise(content), content)).collect();
    let meta = BackupMeta {
        snapshot: BackupPart::of(&encrypted),
        contents: names.keys().copied().collect(),
        missing_contents: meta
            .missing_contents
            .iter()
            .map(|content| key.disguise(content))
            .collect(),
        ..meta.clone()
    };
    let keys = SealedKeys::seal(keys, recipients, &meta.snapshot.sha256)?;
    let mut writer = BackupWriter::begin_in(FORMAT, target, &meta, &keys, &encrypted)?;
    drop(encrypted);
    for (name, content) in &names {
        let part = [&content.0[..], &read_content(content)?].concat();
        writer.add_content(name, &key.encrypt(&content_name(name), part)?)?;
    }
    Ok(writer.finish()?.1)
}

/// Writes the parts of an archive as they are given. It is incomplete until [`Self::finish`], and every reader refuses it before.
pub struct BackupWriter<W: Write> {
    tar: tar::Builder<GzEncoder<DigestWriter<W>>>,
    /// Seconds since 1970 of the backup.
    taken_at: u64,
    /// The files of manifests that are still missing.
    remaining: vec::IntoIter<Digest>,
}

impl<W: Write> BackupWriter<W> {
    /// Begins an archive of format 1, whose state anybody can read, with everything but the files of manifests. Prefer
    /// [`write_backup`].
    ///
    /// # Errors
    /// When the target cannot be written.
    pub fn begin(
        target: W,
        meta: &BackupMeta,
        keys: &SealedKeys,
        snapshot: &[u8],
    ) -> io::Result<Self> {
        Self::begin_in(PLAIN_FORMAT, target, meta, keys, snapshot)
    }

    fn begin_in(
        format: u8,
        target: W,
        meta: &BackupMeta,
        keys: &SealedKeys,
        snapshot: &[u8],
    ) -> io::Result<Self> {
        let mut writer = Self {
            tar: tar::Builder::new(frame::begin(target, format)),
            taken_at: meta.taken_at.0 / 1000,
            remaining: meta.contents.clone().into_iter(),
        };
        writer.append(META, &serde_json::to_vec_pretty(meta)?)?;
        writer.append(KEYS, &serde_json::to_vec_pretty(keys)?)?;
        writer.append(SNAPSHOT, snapshot)?;
        Ok(writer)
    }

    /// Adds the next file of [`BackupMeta::contents`], as it is encrypted on the disks of the cluster.
    ///
    /// # Errors
    /// When the target cannot be written, or another file is next.
    pub fn add_content(&mut self, content: &Digest, sealed: &[u8]) -> io::Result<()> {
        if self.remaining.next().as_ref() != Some(content) {
            return Err(io::Error::other("the files of a backup are not in their order"));
        }
        self.append(&content_name(content), sealed)
    }

    /// Completes the archive. Returns the target and the length of the archive.
    ///
    /// # Errors
    /// When the target cannot be written, or a file is missing.
    pub fn finish(mut self) -> io::Result<(W, u64)> {
        if self.remaining.next().is_some() {
            return Err(io::Error::other("a file of the backup is missing"));
        }
        frame::finish(self.tar.into_inner()?)
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.taken_at);
        self.tar.append_data(&mut header, name, bytes)
    }
}
