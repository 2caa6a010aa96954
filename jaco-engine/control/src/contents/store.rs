//! The contents of one node, sealed on its disk.

use std::{
    collections::{BTreeMap, VecDeque},
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
    time::{Duration, SystemTime},
};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, Identity, Sealed},
    sync::LockExt as _,
};
use jaco_state::seal::{self, Keyring, SealError};
use tokio::sync::watch;
use zeroize::Zeroizing;

/// Bytes before the sealed archive: the id of its data key.
const KEY_ID_BYTES: usize = 4;
/// Maximum bytes of all archives of a node, so that files without a manifest cannot fill its disk.
const MAX_TOTAL_BYTES: u64 = 4 << 30;
/// Maximum number of contents that a node remembers for each sender.
const MAX_SENT_CONTENTS: usize = 10_000;

/// Stores archives under their digests.
#[derive(Debug)]
pub struct ContentStore {
    directory: PathBuf,
    /// Counts the archives that were added.
    added: watch::Sender<u64>,
    /// Allows one write at a time. Two writes of the same content would share their temporary file.
    write_lock: Mutex<()>,
    /// The latest contents that each caller has sent since the daemon started.
    sent: Mutex<BTreeMap<Identity, VecDeque<Digest>>>,
}

impl ContentStore {
    /// Returns the store in a directory. The first content creates the directory.
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            added: watch::Sender::new(0),
            write_lock: Mutex::default(),
            sent: Mutex::default(),
        }
    }

    /// Remembers that a caller has sent a content, and therefore has it.
    pub(crate) fn note_sender(&self, sender: &Identity, content: Digest) {
        let mut all = self.sent.lock_anyway();
        let sent = all.entry(sender.clone()).or_default();
        sent.truncate(MAX_SENT_CONTENTS - 1);
        sent.push_front(content);
    }

    /// Lists the latest contents that a caller has sent.
    pub(crate) fn list_sent_by(&self, sender: &Identity) -> VecDeque<Digest> {
        self.sent.lock_anyway().get(sender).cloned().unwrap_or_default()
    }

    /// Returns a receiver that changes when a content is added.
    pub fn added(&self) -> watch::Receiver<u64> {
        self.added.subscribe()
    }

    fn path(&self, content: &Digest) -> PathBuf {
        self.directory.join(hex::encode(content.0))
    }

    /// Returns true if this node has a content.
    pub fn has(&self, content: &Digest) -> bool {
        self.path(content).exists()
    }

    /// Marks a content as used now. Returns false if this node does not have it.
    pub(crate) fn touch(&self, content: &Digest) -> bool {
        let file = fs::File::options().append(true).open(self.path(content));
        file.is_ok_and(|file| file.set_modified(SystemTime::now()).is_ok())
    }

    /// Stores an archive under its digest.
    ///
    /// # Errors
    /// `internal` when the archive cannot be written, `rate_limited` when the store is full.
    pub(crate) fn put(
        &self,
        keyring: &Keyring,
        content: &Digest,
        archive: &[u8],
    ) -> Result<(), ApiError> {
        let total: u64 = self.list().unwrap_or_default().iter().map(|(_, found)| found.len()).sum();
        if total + archive.len() as u64 > MAX_TOTAL_BYTES {
            let message = "the store for manifest files on this node is full (4 GiB)";
            return Err(ApiError::new(ErrorCode::RateLimited, message));
        }
        let Sealed { key_id, bytes } = keyring.seal(seal::CONTENT, archive);
        let file = [&key_id.to_be_bytes()[..], &bytes].concat();
        self.put_sealed(content, &file).map_err(|error| {
            let message = format!("cannot store a file of the manifest: {error}");
            ApiError::new(ErrorCode::Internal, message)
        })?;
        self.added.send_modify(|count| *count += 1);
        Ok(())
    }

    /// Opens an archive. Returns `None` if it is missing or damaged. Deletes a damaged one, so that it is fetched
    /// again.
    pub fn read(&self, keyring: &Keyring, content: &Digest) -> Option<Zeroizing<Vec<u8>>> {
        let path = self.path(content);
        let file = fs::read(&path)
            .inspect_err(|error| {
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::error!(path = %path.display(), %error, "cannot read a manifest file");
                }
            })
            .ok()?;
        let opened = file.split_first_chunk::<KEY_ID_BYTES>().map(|(key, bytes)| {
            let sealed = Sealed { key_id: u32::from_be_bytes(*key), bytes: bytes.into() };
            keyring.open(seal::CONTENT, &sealed)
        });
        match opened {
            Some(Ok(archive)) if Digest::of(&archive) == *content => Some(archive),
            Some(Err(error @ SealError::UnknownKey { .. })) => {
                tracing::warn!(%content, %error, "cannot decrypt a manifest file yet");
                None
            }
            _ => {
                tracing::error!(path = %path.display(), "a damaged manifest file is fetched again");
                self.discard(content);
                None
            }
        }
    }

    /// Reads an archive for a backup, as it is encrypted on the disk.
    pub(crate) fn read_sealed(&self, content: &Digest) -> io::Result<Vec<u8>> {
        fs::read(self.path(content))
    }

    /// Stores an encrypted archive, such as one of a backup. Its data key must be in the keyring when it is read.
    pub fn put_sealed(&self, content: &Digest, sealed: &[u8]) -> io::Result<()> {
        let _guard = self.write_lock.lock_anyway();
        jaco_durable::create_private_directory(&self.directory)?;
        jaco_durable::write_file(&self.path(content), 0o600, sealed)
    }

    /// Deletes the contents that are not needed and have not been used for `idle`.
    pub fn tidy(&self, idle: Duration, is_needed: impl Fn(&Digest) -> bool) {
        for (content, found) in self.list().unwrap_or_default() {
            let used = found.modified().and_then(|at| at.elapsed().map_err(io::Error::other));
            if used.is_ok_and(|since| since >= idle) && !is_needed(&content) {
                self.discard(&content);
            }
        }
    }

    fn discard(&self, content: &Digest) {
        let path = self.path(content);
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %path.display(), %error, "cannot delete a manifest file");
        }
    }

    /// Lists the contents with their files.
    fn list(&self) -> io::Result<Vec<(Digest, fs::Metadata)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            if let Some(content) = digest_of(&entry.path()) {
                found.push((content, entry.metadata()?));
            }
        }
        Ok(found)
    }
}

/// Returns the content that is stored in a file.
fn digest_of(path: &Path) -> Option<Digest> {
    let bytes = hex::decode(path.file_name()?.to_str()?).ok()?;
    bytes.try_into().ok().map(Digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_are_sealed_on_disk_and_damaged_ones_are_gone() {
        let dir = tempfile::tempdir().unwrap();
        let store = ContentStore::new(dir.path().join("contents"));
        let keyring = Keyring::ephemeral();
        let archive = b"server { listen 80; }";
        let content = Digest::of(archive);
        assert!(!store.has(&content) && store.read(&keyring, &content).is_none());
        store.put(&keyring, &content, archive).unwrap();
        assert!(store.has(&content));
        assert_eq!(**store.read(&keyring, &content).unwrap(), *archive);
        let mut file = fs::read(store.path(&content)).unwrap();
        assert!(!file.windows(6).any(|part| part == b"server"), "the disk never holds it open");
        *file.last_mut().unwrap() ^= 1;
        fs::write(store.path(&content), file).unwrap();
        assert!(store.read(&keyring, &content).is_none() && !store.has(&content));
        store.put(&keyring, &content, b"something else").unwrap();
        assert!(store.read(&keyring, &content).is_none(), "it is what its name says, or nothing");
    }

    #[test]
    fn the_same_content_can_arrive_twice_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let store = ContentStore::new(dir.path().to_owned());
        let keyring = Keyring::ephemeral();
        let content = Digest::of(b"same");
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..10 {
                        store.put(&keyring, &content, b"same").unwrap();
                    }
                });
            }
        });
        assert_eq!(**store.read(&keyring, &content).unwrap(), *b"same");
    }

    #[test]
    fn only_contents_that_nobody_needs_are_discarded_and_not_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let store = ContentStore::new(dir.path().to_owned());
        let keyring = Keyring::ephemeral();
        let [kept, idle] = [b"kept", b"idle"].map(|archive| {
            store.put(&keyring, &Digest::of(archive), archive).unwrap();
            Digest::of(archive)
        });
        store.tidy(Duration::from_secs(3600), |_| false);
        assert!(store.has(&kept) && store.has(&idle), "an apply may need them soon");
        store.tidy(Duration::ZERO, |content| *content == kept);
        assert!(store.has(&kept) && !store.has(&idle));
    }
}
