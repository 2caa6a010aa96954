//! Reads an archive. Nothing of it is trusted before all of it was checked.

use std::{
    io::{self, Read, Seek},
    sync::OnceLock,
};

use flate2::read::GzDecoder;
use jaco_model::model::{BackupRecipient, Digest};
use serde::{Serialize, de::DeserializeOwned};
use tar::EntryType;

use super::{
    BackupMeta, BackupPart, KEYS, META, SNAPSHOT,
    cipher::{ArchiveKey, decompress},
    content_name, frame,
};
use crate::{
    error::BackupError,
    keys::{DataKeys, RecoverySecret, SealedKeys},
};

/// Maximum length of a JSON file. The digests of a hundred thousand files need 7 MiB.
const MAX_JSON_BYTES: u64 = 64 << 20;
/// Maximum length of the state.
const MAX_SNAPSHOT_BYTES: u64 = 4 << 30;
/// Maximum length of a file of a manifest. JACO stores 16 MiB at most, and a little more when they are encrypted.
const MAX_CONTENT_BYTES: u64 = 32 << 20;

/// A complete backup without any damage.
#[derive(Debug)]
pub struct BackupArchive<R> {
    source: R,
    bytes: u64,
    unpacked: Unpacked,
    /// False for format 1, which encrypts only the secrets inside the state.
    is_encrypted: bool,
    decrypted: OnceLock<DecryptedState>,
}

#[derive(Debug)]
struct DecryptedState {
    key: ArchiveKey,
    snapshot: Vec<u8>,
}

#[derive(Debug)]
struct Unpacked {
    meta: BackupMeta,
    keys: SealedKeys,
    snapshot: Vec<u8>,
}

impl<R: Read + Seek> BackupArchive<R> {
    /// Reads the whole archive and checks it. Keeps the state in memory, but no files of manifests.
    ///
    /// # Errors
    /// As [`check_archive`](super::check_archive); [`BackupError::Unpack`] or [`BackupError::Unexpected`] when another
    /// program has made the archive.
    pub fn open(mut source: R) -> Result<Self, BackupError> {
        source.rewind()?;
        let bytes = frame::check_archive(&mut source)?;
        source.rewind()?;
        let is_encrypted = frame::read_format(&mut source)? != frame::PLAIN_FORMAT;
        let unpacked = unpack(&mut source, |_, _| Ok::<_, BackupError>(()))?;
        Ok(Self { source, bytes, unpacked, is_encrypted, decrypted: OnceLock::new() })
    }

    /// Passes each file of a manifest to `store`: its digest, and its bytes as they are encrypted on the disks of the
    /// cluster.
    ///
    /// # Errors
    /// The first error of `store`, or [`BackupError`] when the archive is locked or can no longer be read.
    pub fn read_contents<E: From<BackupError>>(
        &mut self,
        mut store: impl FnMut(&Digest, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let open = |name: &Digest, part: Vec<u8>| match self.decrypted.get() {
            None if self.is_encrypted => Err(BackupError::Locked.into()),
            None => store(name, &part),
            Some(DecryptedState { key, .. }) => {
                let part = key.decrypt(&content_name(name), part)?;
                let short = || BackupError::Unexpected { found: content_name(name) };
                let (content, sealed) = part.split_first_chunk().ok_or_else(short)?;
                store(&Digest(*content), sealed)
            }
        };
        unpack(&mut self.source, open)?;
        Ok(())
    }
}

impl<R> BackupArchive<R> {
    /// Returns the description of the backup.
    #[must_use]
    pub fn meta(&self) -> &BackupMeta {
        &self.unpacked.meta
    }

    /// Returns whether the state and the files are unreadable until [`Self::open_keys`]. Backups of 0.1.1 are never locked.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.is_encrypted && self.decrypted.get().is_none()
    }

    /// Decrypts the state, and makes the files readable.
    pub(crate) fn unlock(&self, keys: &DataKeys) -> Result<(), BackupError> {
        if self.is_locked() {
            let short = || BackupError::Unexpected { found: format!("another {SNAPSHOT}") };
            let (salt, encrypted) = self.unpacked.snapshot.split_first_chunk().ok_or_else(short)?;
            let key = ArchiveKey::derive(salt, keys);
            let snapshot =
                decompress(&key.decrypt(SNAPSHOT, encrypted.to_vec())?, MAX_SNAPSHOT_BYTES)?;
            self.decrypted.get_or_init(|| DecryptedState { key, snapshot });
        }
        Ok(())
    }

    /// Returns the state: an encoded `jaco.v1.Snapshot`, unless the archive [is locked](Self::is_locked).
    #[must_use]
    pub fn snapshot(&self) -> &[u8] {
        self.decrypted.get().map_or(&self.unpacked.snapshot, |decrypted| &decrypted.snapshot)
    }

    /// Returns the length of the archive.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the public halves of the recovery keys that open the backup.
    pub fn recipients(&self) -> impl Iterator<Item = &BackupRecipient> {
        self.unpacked.keys.recipients()
    }

    /// Opens the data keys of the cluster, and unlocks the archive with them.
    ///
    /// # Errors
    /// [`BackupError::WrongKey`], or [`BackupError::Unexpected`] if the keys do not decrypt the state.
    pub fn open_keys(&self, secret: &RecoverySecret) -> Result<DataKeys, BackupError> {
        let keys = self.unpacked.keys.open(secret, &self.unpacked.meta.snapshot.sha256)?;
        self.unlock(&keys)?;
        Ok(keys)
    }
}

/// Reads all parts in their order. The archive must have exactly these.
fn unpack<E: From<BackupError>>(
    source: &mut (impl Read + Seek),
    mut store: impl FnMut(&Digest, Vec<u8>) -> Result<(), E>,
) -> Result<Unpacked, E> {
    source.rewind().map_err(BackupError::Read)?;
    let mut archive = tar::Archive::new(GzDecoder::new(source));
    // Raw entries: none may change the name or the length of another one.
    let mut entries = archive.entries().map_err(BackupError::Unpack)?.raw(true);
    let meta: BackupMeta = read_json(&mut entries, META)?;
    let keys = read_json(&mut entries, KEYS)?;
    let snapshot = read_part(&mut entries, SNAPSHOT, MAX_SNAPSHOT_BYTES)?;
    if BackupPart::of(&snapshot) != meta.snapshot {
        return Err(BackupError::Unexpected { found: format!("another {SNAPSHOT}") }.into());
    }
    if !meta.contents.is_sorted_by(|one, next| one < next) {
        return Err(BackupError::Unexpected { found: "the same file twice".to_owned() }.into());
    }
    for content in &meta.contents {
        let bytes = read_part(&mut entries, &content_name(content), MAX_CONTENT_BYTES)?;
        store(content, bytes)?;
    }
    match entries.next() {
        None => Ok(Unpacked { meta, keys, snapshot }),
        Some(entry) => {
            let found = name_of(&entry.map_err(BackupError::Unpack)?);
            Err(BackupError::Unexpected { found }.into())
        }
    }
}

fn name_of<R: Read>(entry: &tar::Entry<'_, R>) -> String {
    String::from_utf8_lossy(&entry.header().path_bytes()).into_owned()
}

/// Reads the next entry, which must be a regular file of this name.
fn read_part<R: Read>(
    entries: &mut tar::Entries<'_, R>,
    name: &str,
    most: u64,
) -> Result<Vec<u8>, BackupError> {
    let missing = || io::Error::new(io::ErrorKind::UnexpectedEof, format!("{name} is missing"));
    let entry = entries.next().ok_or_else(missing).map_err(BackupError::Unpack)?;
    let mut entry = entry.map_err(BackupError::Unpack)?;
    let found = name_of(&entry);
    if found != name || entry.header().entry_type() != EntryType::Regular {
        return Err(BackupError::Unexpected { found });
    }
    let length = entry.header().entry_size().map_err(BackupError::Unpack)?;
    if length > most {
        return Err(BackupError::Unexpected { found: format!("{name} of {length} bytes") });
    }
    let mut bytes = Vec::new();
    entry.read_to_end(&mut bytes).map_err(BackupError::Unpack)?;
    if bytes.len() as u64 == length { Ok(bytes) } else { Err(BackupError::Unpack(missing())) }
}

fn read_json<T: Serialize + DeserializeOwned, R: Read>(
    entries: &mut tar::Entries<'_, R>,
    name: &str,
) -> Result<T, BackupError> {
    let bytes = read_part(entries, name, MAX_JSON_BYTES)?;
    jaco_model::json::decode_stored(&bytes).map_err(|e| BackupError::Unpack(e.into()))
}
