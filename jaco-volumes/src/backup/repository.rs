//! Reads and writes the small files of a repository: its configuration, keys, indexes, locks and
//! snapshots.

use std::{
    collections::BTreeMap,
    io::{self, Read as _},
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    BackupStore, DownloadBudget,
    crypto::{ContentId, RepositoryKey},
    pack::{PackedBlob, measure_header, pack_path, read_header},
};
use crate::{
    error::{CopyError, Result},
    worker::Cancellation,
};

/// The first byte of a file that is compressed.
const COMPRESSED: u8 = 2;
/// The largest JSON files are indexes of some megabytes. A few compressed kilobytes can claim
/// gigabytes.
const MAX_JSON_BYTES: u64 = 128 << 20;
/// restic requires an irreducible polynomial, although it only uses it for its own backups.
const CHUNKER_POLYNOMIAL: &str = "3da3358b4dc173";

/// The end of a pack that has its whole header, unless its blobs are unusually small.
const USUAL_HEADER_BYTES: u64 = 8 << 10;
/// The end of a new pack that is read back from a store which charges for downloads.
const COMPARED_PACK_BYTES: usize = 64;

/// The directory with a second copy of each snapshot. restic drops the description from a snapshot
/// that it changes.
pub(super) const ORIGINALS: &str = "originals";

/// One backup of a repository.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BackupSnapshot {
    /// The id by which restic knows it.
    #[serde(skip)]
    pub id: String,
    /// The caller's description; null if restic has made the snapshot.
    #[serde(rename = "jaco", default)]
    pub description: Value,
    pub(super) tree: ContentId,
    /// The id that it had before restic wrote it again, for example with a tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) original: Option<ContentId>,
}

impl BackupSnapshot {
    /// Returns the id under which it was first stored. Its marks have that name.
    #[doc(hidden)]
    #[must_use]
    pub fn first_id(&self) -> String {
        self.original.map_or_else(|| self.id.clone(), |original| original.to_string())
    }
}

/// A fact about a snapshot. It is a file of its own, because a change of the snapshot would change
/// its id.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SnapshotMark {
    /// An operator keeps it for good.
    Kept,
    /// It needs data that the repository has lost.
    Incomplete,
}

impl SnapshotMark {
    const fn directory(self) -> &'static str {
        match self {
            Self::Kept => "keep",
            Self::Incomplete => "incomplete",
        }
    }
}

/// A repository in restic's format.
#[derive(Debug, Clone)]
pub struct Repository {
    pub(super) store: Arc<dyn BackupStore>,
    pub(super) key: RepositoryKey,
    pub(super) scratch: PathBuf,
    pub(super) cancellation: Cancellation,
    /// Present if the store charges for downloads.
    pub(super) budget: Option<DownloadBudget>,
}

impl Repository {
    /// Refers to a repository, which need not exist yet. Its key derives from a random `secret`.
    /// Temporary files go to `scratch`.
    #[must_use]
    pub fn new(store: Arc<dyn BackupStore>, secret: &[u8; 32], scratch: &Path) -> Self {
        Self {
            store,
            key: RepositoryKey::from_secret(secret),
            scratch: scratch.to_owned(),
            cancellation: Cancellation::default(),
            budget: None,
        }
    }

    /// Lets another thread cancel the work.
    #[must_use]
    pub fn with_cancellation(self, cancellation: Cancellation) -> Self {
        Self { cancellation, ..self }
    }

    /// Limits what writers download. The store must refuse a file that does not arrive as it was
    /// sent, because new packs are not read back in full.
    #[doc(hidden)]
    #[must_use]
    pub fn with_download_budget(self, budget: DownloadBudget) -> Self {
        Self { budget: Some(budget), ..self }
    }

    /// Lists the snapshots. One that cannot be read does not hide the others.
    ///
    /// # Errors
    /// Fails if the store does.
    pub fn snapshots(&self) -> Result<Vec<Result<BackupSnapshot>>> {
        let mut snapshots = Vec::new();
        for id in self.list("snapshots")?.into_keys() {
            match self.snapshot(&id.to_string()) {
                Ok(snapshot) => snapshots.push(Ok(snapshot)),
                Err(damage @ CopyError::Damaged(_)) => snapshots.push(Err(damage)),
                Err(error) => return Err(error),
            }
        }
        Ok(snapshots)
    }

    /// Reads a snapshot by its full id.
    ///
    /// # Errors
    /// [`CopyError::Damaged`], or the error of the store.
    pub fn snapshot(&self, id: &str) -> Result<BackupSnapshot> {
        let mut snapshot: BackupSnapshot = self.read_json(&format!("snapshots/{id}"))?;
        snapshot.id = id.to_owned();

        if let Some(original) = snapshot.original
            && snapshot.description.is_null()
        {
            let first = self.read_json::<BackupSnapshot>(&format!("{ORIGINALS}/{original}"));
            // `restic rewrite` takes files out, and the description is then no longer true.
            let first = tolerate_damage(first)?.filter(|first| first.tree == snapshot.tree);
            snapshot.description = first.map(|first| first.description).unwrap_or_default();
        }
        Ok(snapshot)
    }

    /// Lists the [first ids](BackupSnapshot::first_id) of the snapshots that have a mark.
    ///
    /// # Errors
    /// Fails if the store does.
    #[doc(hidden)]
    pub fn list_marked(&self, mark: SnapshotMark) -> Result<Vec<String>> {
        Ok(self.store.list(mark.directory())?.into_keys().collect())
    }

    /// Gives a snapshot a mark, or takes it away.
    ///
    /// # Errors
    /// Fails if the store does.
    #[doc(hidden)]
    pub fn set_mark(
        &self,
        snapshot: &BackupSnapshot,
        mark: SnapshotMark,
        is_set: bool,
    ) -> Result<()> {
        let id = snapshot.first_id();
        let path = format!("{}/{id}", mark.directory());
        if is_set {
            self.write_checked(&path, id.as_bytes())
        } else {
            Ok(self.store.remove(&path)?)
        }
    }

    /// Lets restic open the repository with these passwords, by their names. Passwords must be
    /// random, and earlier ones stay valid.
    ///
    /// # Errors
    /// Fails if the store does.
    pub fn add_passwords(&self, mut passwords: BTreeMap<String, String>) -> Result<()> {
        // A password whose name has an intact key file needs no other.
        for id in self.list("keys")?.into_keys() {
            let path = format!("keys/{id}");
            let bytes = self.read(&path, None)?;
            let is_intact = ContentId::of(&bytes) == id;
            match serde_json::from_slice::<Value>(&bytes) {
                Ok(key) if is_intact => passwords.retain(|name, _| key["username"] != *name),
                _ => self.set_aside(&path, &bytes)?,
            }
        }

        for (name, password) in &passwords {
            let key_file = self.key.to_key_file(name, password);
            self.write_by_id("keys", key_file.to_string().as_bytes())?;
        }
        Ok(())
    }

    /// Creates the repository, or checks that it belongs to the key.
    pub(super) fn create(&self) -> Result<()> {
        let sealed = match self.store.read("config", None) {
            Ok(sealed) => sealed,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return self.write_config(),
            Err(error) => return Err(error.into()),
        };

        if self.key.open(&sealed).is_none() {
            return Err(CopyError::Damaged("config".to_owned()));
        }
        Ok(())
    }

    fn write_config(&self) -> Result<()> {
        // Sealing draws a random nonce, so this id is random.
        let id = ContentId::of(&self.key.seal(&[]));
        let config = json!({"version": 2, "id": id, "chunker_polynomial": CHUNKER_POLYNOMIAL});
        self.write_checked("config", &self.key.seal(config.to_string().as_bytes()))?;
        tracing::info!(repository = %id, "created a backup repository");
        Ok(())
    }

    /// Returns the ids and sizes of the files in a directory. Files with other names are ignored.
    pub(super) fn list(&self, directory: &str) -> Result<BTreeMap<ContentId, u64>> {
        let files = self.store.list(directory)?.into_iter();
        Ok(files.filter_map(|(name, size)| Some((ContentId::parse(&name)?, size))).collect())
    }

    /// Reads a file or a part of it. A missing file is [`CopyError::Damaged`].
    pub(super) fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Vec<u8>> {
        self.cancellation.check()?;
        self.store.read(path, range).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => CopyError::Damaged(path.to_owned()),
            _ => error.into(),
        })
    }

    /// Lists the blobs of a pack of this size by reading its end, unless its header is damaged.
    pub(super) fn read_pack_header(
        &self,
        id: ContentId,
        size: u64,
    ) -> Result<Option<Vec<PackedBlob>>> {
        let read_end = |bytes: u64| -> Result<Vec<u8>> {
            let end = self.read(&pack_path(id), Some(size.saturating_sub(bytes)..size));
            Ok(tolerate_damage(end)?.unwrap_or_default())
        };

        let mut end = read_end(USUAL_HEADER_BYTES)?;
        if let Some(needed) = measure_header(&end)
            && (USUAL_HEADER_BYTES + 1..=size).contains(&needed)
        {
            end = read_end(needed)?;
        }
        Ok(read_header(&self.key, &end))
    }

    /// Reads an encrypted file, which may be compressed.
    pub(super) fn read_json<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let damaged = || CopyError::Damaged(path.to_owned());
        let sealed = self.read(path, None)?;
        let plain = self.key.open(&sealed).ok_or_else(damaged)?;

        let json = match &plain[..] {
            [COMPRESSED, compressed @ ..] => decompress_json(compressed).ok_or_else(damaged)?,
            _ => plain,
        };
        serde_json::from_slice(&json).map_err(|_| damaged())
    }

    /// Writes a compressed and encrypted file, and returns the id that is its name.
    pub(super) fn write_json(&self, directory: &str, value: &impl Serialize) -> Result<ContentId> {
        self.write_by_id(directory, &self.seal_json(value)?)
    }

    /// Writes a snapshot with its second copy, and returns its id.
    pub(super) fn write_snapshot(&self, snapshot: &Value) -> Result<ContentId> {
        let sealed = self.seal_json(snapshot)?;
        self.write_by_id(ORIGINALS, &sealed)?;
        self.write_by_id("snapshots", &sealed)
    }

    pub(super) fn seal_json(&self, value: &impl Serialize) -> Result<Vec<u8>> {
        let json = serde_json::to_vec(value).map_err(io::Error::from)?;
        let mut plain = vec![COMPRESSED];
        plain.extend(zstd::bulk::compress(&json, zstd::DEFAULT_COMPRESSION_LEVEL)?);
        Ok(self.key.seal(&plain))
    }

    fn write_by_id(&self, directory: &str, bytes: &[u8]) -> Result<ContentId> {
        let id = ContentId::of(bytes);
        self.write_checked(&format!("{directory}/{id}"), bytes)?;
        Ok(id)
    }

    /// Writes a file and reads it back.
    ///
    /// # Errors
    /// [`CopyError::NotStored`], or the error of the store.
    pub fn write_checked(&self, path: &str, bytes: &[u8]) -> Result<()> {
        self.write_and_compare(path, bytes, 0)
    }

    /// Writes a pack, and reads back as much of it as the store's price allows.
    pub(super) fn write_pack(&self, bytes: &[u8]) -> Result<ContentId> {
        let id = ContentId::of(bytes);
        let start = match self.budget {
            Some(_) => bytes.len().saturating_sub(COMPARED_PACK_BYTES),
            None => 0,
        };
        self.write_and_compare(&pack_path(id), bytes, start)?;
        Ok(id)
    }

    /// Writes a file, and reads it back from an offset to its end.
    fn write_and_compare(&self, path: &str, bytes: &[u8], start: usize) -> Result<()> {
        self.cancellation.check()?;
        self.store.write(path, bytes)?;

        // The further byte shows whether the stored file is longer.
        let range = (start > 0).then(|| start as u64..bytes.len() as u64 + 1);
        let stored = tolerate_damage(self.read(path, range))?;
        if stored.as_deref() == Some(&bytes[start..]) {
            return Ok(());
        }

        // The mismatch is the error to report, even if the file cannot be removed.
        let _ = self.store.remove(path);
        Err(CopyError::NotStored(path.to_owned()))
    }

    /// Moves a damaged file out of restic's sight. A person may still get something out of it.
    pub(super) fn set_aside(&self, path: &str, bytes: &[u8]) -> Result<()> {
        self.write_checked(&format!("damaged/{path}"), bytes)?;
        self.store.remove(path)?;
        tracing::warn!(path, "moved a file of the backup repository to its directory `damaged`");
        Ok(())
    }
}

/// Returns `None` if the bytes are damaged or expand beyond the limit.
fn decompress_json(compressed: &[u8]) -> Option<Vec<u8>> {
    let mut decoder = zstd::Decoder::with_buffer(compressed).ok()?.take(MAX_JSON_BYTES);
    let mut json = Vec::new();
    decoder.read_to_end(&mut json).ok()?;
    if decoder.limit() == 0 { None } else { Some(json) }
}

/// Returns `None` for damage, which another attempt would meet again.
pub(super) fn tolerate_damage<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(CopyError::Damaged(_)) => Ok(None),
        other => other.map(Some),
    }
}
