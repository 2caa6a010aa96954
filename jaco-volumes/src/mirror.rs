//! The receiving end of a copy.
//!
//! | in its directory | content |
//! |---|---|
//! | `data/` | a directory for each root |
//! | `complete` | exists once `data/` was verified; from then on, changes go through the journal |
//! | `received/` | the journal while it is written: a file for each pass |
//! | `committed/` | the same after the last pass was synced. It is replayed after a crash |
//! | `index` | describes `data/` |
//! | `chunks/` | lists the chunks of the last backup |

use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use crate::{
    apply::TreeWriter,
    archive::{self, ArchiveOutline, UnpackOptions},
    diff::TreeDiff,
    error::{CopyError, Result},
    format::{
        CHUNK_BYTES, CopyRecord, TreeDigest, VERSION, decode, encode, read_frame, write_frame,
    },
    index,
    inode::Inode,
    rewrites::TreeRewrites,
    space::{require_inodes, require_space},
    walk::{Roots, StampPolicy, TreeWalk},
    worker::Cancellation,
};

/// Creates a private directory, and locks it while the returned handle exists.
pub(crate) fn lock_directory(path: &Path) -> Result<Inode> {
    jaco_durable::create_private_directory(path)?;
    let directory = File::open(path)?;
    match directory.try_lock() {
        Ok(()) => Ok(Inode(directory)),
        Err(TryLockError::WouldBlock) => Err(CopyError::Busy),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

/// Roots of a complete mirror, for a backup. The mirror must stay open meanwhile.
#[doc(hidden)]
#[derive(Debug)]
pub struct MirrorSelection {
    pub(crate) mirror: PathBuf,
    /// The names of the roots in the mirror, by their names in the backup.
    pub(crate) names: BTreeMap<String, String>,
    pub(crate) roots: Roots,
}

/// A directory that receives copies from a [`CopySource`](crate::CopySource). Its methods block.
#[derive(Debug)]
pub struct Mirror {
    path: PathBuf,
    directory: Inode,
    writer: TreeWriter,
    is_complete: bool,
    passes: u32,
    journal_bytes: u64,
    /// The writes since the last scan; absent if some are unknown.
    rewrites: Option<TreeRewrites>,
    cancellation: Cancellation,
}

impl Mirror {
    /// Opens or creates a mirror, and finishes a commit that was interrupted.
    ///
    /// # Errors
    /// [`CopyError::Busy`], or an error of the file system.
    pub fn open(path: &Path) -> Result<Self> {
        let directory = lock_directory(path)?;
        fs::create_dir_all(path.join("data"))?;
        // A journal that was not committed belongs to a copy that has failed.
        directory.remove("received")?;

        let writer = TreeWriter::open(&path.join("data"))?;
        let is_complete = path.join("complete").try_exists()?;
        let mut mirror = Self {
            path: path.to_owned(),
            directory,
            writer,
            is_complete,
            passes: 0,
            journal_bytes: 0,
            rewrites: None,
            cancellation: Cancellation::default(),
        };

        mirror.replay()?;
        Ok(mirror)
    }

    /// Deletes a mirror, or the cache of a source. It does not return after a power cut.
    ///
    /// # Errors
    /// [`CopyError::Busy`] while it is open, or an error of the file system.
    pub fn delete(path: &Path) -> Result<()> {
        let directory = lock_directory(path)?;
        // If the deletion is interrupted, the remains must not pass for a complete copy.
        directory.remove("complete")?;
        directory.0.sync_all()?;

        fs::remove_dir_all(path)?;
        Ok(jaco_durable::flush_directory_of(path)?)
    }

    /// Lets another thread cancel the mirror's work.
    #[must_use]
    pub fn with_cancellation(mut self, cancellation: Cancellation) -> Self {
        self.cancellation = cancellation;
        self
    }

    /// Returns the directory with the copy of a root.
    ///
    /// # Errors
    /// [`CopyError::Incomplete`] unless a copy was committed.
    pub fn root(&self, name: &str) -> Result<PathBuf> {
        if !self.is_complete {
            return Err(CopyError::Incomplete);
        }
        Ok(self.path.join("data").join(name))
    }

    /// Selects roots for a backup. `names` maps their names in the backup to those in the mirror.
    ///
    /// # Errors
    /// [`CopyError::Incomplete`] unless a copy was committed.
    #[doc(hidden)]
    pub fn select(&self, names: BTreeMap<String, String>) -> Result<MirrorSelection> {
        let mut roots = Roots::new();
        for (stored, own) in &names {
            roots.insert(stored.clone(), self.root(own)?);
        }

        index::verify(&self.path.join("index"))?;
        Ok(MirrorSelection { mirror: self.path.clone(), names, roots })
    }

    /// Moves a directory of the same file system into the mirror, unless the mirror has this root
    /// already.
    ///
    /// # Errors
    /// Fails if its files cannot be flushed, or the directory cannot be renamed.
    pub fn take_over(&mut self, name: &str, directory: &Path) -> Result<()> {
        // Its last writer may have left files unflushed, and a complete copy must stay complete.
        self.sync()?;

        let root = self.path.join("data").join(name);
        if !root.try_exists()? {
            fs::rename(directory, root)?;
        }
        jaco_durable::flush_directory(&self.path.join("data"))?;
        self.set_complete(true)?;
        Ok(())
    }

    /// Replaces a root with the content of a tar archive, which may be compressed with gzip.
    /// Directories that the archive does not list get the owner and mode of the directory
    /// `template`.
    ///
    /// # Errors
    /// [`CopyError::Archive`], or an error of the file system. The mirror is then incomplete.
    pub fn unpack(&mut self, name: &str, tar: impl Read, template: Option<&Path>) -> Result<()> {
        self.unpack_with(name, tar, UnpackOptions { template, strip_components: 0 })?;
        Ok(())
    }

    /// Works like [`unpack`](Self::unpack), and describes the archive.
    ///
    /// # Errors
    /// The same as `unpack`.
    #[doc(hidden)]
    pub fn unpack_with(
        &mut self,
        name: &str,
        tar: impl Read,
        options: UnpackOptions<'_>,
    ) -> Result<ArchiveOutline> {
        self.fill(|writer, may_write| archive::unpack(tar, name, options, writer, may_write))
    }

    /// Writes roots without a journal. `write` gets a function that checks for cancellation and
    /// free space.
    pub(crate) fn fill<T>(
        &mut self,
        write: impl FnOnce(&mut TreeWriter, &dyn Fn() -> Result<()>) -> Result<T>,
    ) -> Result<T> {
        self.set_complete(false)?;
        self.rewrites = None;

        let may_write = || -> Result<()> {
            self.cancellation.check()?;
            require_space(&self.path, 0)?;
            require_inodes(&self.path)?;
            Ok(())
        };
        let written = write(&mut self.writer, &may_write)?;

        self.sync()?;
        self.set_complete(true)?;
        Ok(written)
    }

    /// Handles the messages of a stream until it ends.
    ///
    /// # Errors
    /// The errors of the stream and of [`receive`](Self::receive).
    pub fn serve(&mut self, stream: &mut (impl Read + Write)) -> Result<()> {
        while let Some(message) = read_frame(stream)? {
            if let Some(response) = self.receive(&message)? {
                write_frame(stream, &response)?;
                stream.flush()?;
            }
        }
        Ok(())
    }

    /// Returns whether a message ends the last pass, for which a stopped application may be
    /// waiting.
    #[must_use]
    pub fn is_commit(message: &[u8]) -> bool {
        decode(message).is_ok_and(|records| {
            matches!(records.last(), Some(CopyRecord::End { commit: Some(_) }))
        })
    }

    /// Handles a message, and returns its response if it needs one.
    ///
    /// # Errors
    /// Fails if the message is invalid, the disk is almost full, or a committed copy differs from
    /// its source.
    pub fn receive(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>> {
        let records = decode(message)?;
        match records[..] {
            [CopyRecord::Hello] => {
                let digest = self.scan()?;
                return Ok(Some(encode(&CopyRecord::Digest(digest))));
            }
            [CopyRecord::ReadIndex { offset }] => {
                let mut chunk = vec![0; CHUNK_BYTES];
                let length = File::open(self.path.join("index"))?.read_at(&mut chunk, offset)?;
                return Ok(Some(encode(&CopyRecord::Index(&chunk[..length]))));
            }
            _ => {}
        }

        // Replaying the journal may take as much space again.
        require_space(&self.path, self.journal_bytes + message.len() as u64)?;
        require_inodes(&self.path)?;
        if self.is_complete {
            self.append_to_journal(message)?;
        } else {
            // An incomplete mirror has no content to protect.
            self.apply_all(&records)?;
        }

        let Some(CopyRecord::End { commit }) = records.last() else { return Ok(None) };
        self.end_pass(*commit)?;
        // A message without records acknowledges the pass.
        Ok(Some(vec![VERSION]))
    }

    fn append_to_journal(&mut self, message: &[u8]) -> io::Result<()> {
        fs::create_dir_all(self.path.join("received"))?;
        // Leading zeros make the names sort in the order of the passes.
        let pass = self.path.join(format!("received/{:010}", self.passes));
        let mut journal = File::options().create(true).append(true).open(pass)?;
        write_frame(&mut journal, message)?;
        self.journal_bytes += message.len() as u64;
        Ok(())
    }

    fn apply_all(&mut self, records: &[CopyRecord<'_>]) -> Result<()> {
        for record in records {
            if let Some(rewrites) = &mut self.rewrites {
                rewrites.note(record);
            }
            self.writer.apply(record)?;
        }
        Ok(())
    }

    /// Makes a pass durable. With the digest of the source, it also commits and verifies the copy.
    fn end_pass(&mut self, commit: Option<TreeDigest>) -> Result<()> {
        self.passes += 1;
        self.sync()?;

        if self.is_complete {
            if commit.is_none() {
                return Ok(());
            }
            // This rename is the commit: from here on, `open` finishes the copy after a crash.
            fs::rename(self.path.join("received"), self.path.join("committed"))?;
            self.directory.0.sync_all()?;
            self.replay()?;
        }

        // Reading back a preliminary pass leaves less to read after the last one.
        if commit.is_none() && self.rewrites.as_ref().is_some_and(TreeRewrites::is_empty) {
            return Ok(());
        }
        let found = self.scan()?;
        let Some(expected) = commit else { return Ok(()) };

        let is_equal = found == expected;
        self.set_complete(is_equal)?;
        if !is_equal {
            return Err(CopyError::Mismatch);
        }
        Ok(())
    }

    /// Applies the committed journal, if there is one.
    fn replay(&mut self) -> Result<()> {
        let committed = self.path.join("committed");
        if !committed.try_exists()? {
            return Ok(());
        }

        let passes = list(&committed)?;
        let replayed = passes.values().try_for_each(|pass| self.replay_pass(&committed, pass));
        match &replayed {
            // The journal stays for an attempt with more free space.
            Err(error) if error.is_disk_full() => return replayed,
            // Another attempt would fail again. The next copy repairs the tree instead.
            Err(error) => {
                let mirror = self.path.display();
                tracing::warn!(%mirror, %error, "cannot apply a commit; the copy is incomplete");
                self.set_complete(false)?;
            }
            Ok(()) => self.journal_bytes = 0,
        }

        self.directory.remove("committed")?;
        replayed
    }

    /// Applies one file of the journal in the directory `committed`, and deletes the file.
    fn replay_pass(&mut self, committed: &Path, pass: &Path) -> Result<()> {
        let mut journal = File::open(pass)?;
        while let Some(message) = read_frame(&mut journal)? {
            self.apply_all(&decode(&message)?)?;
        }

        // A pass must not be repeated once the next one has begun.
        self.sync()?;
        fs::remove_file(pass)?;
        jaco_durable::flush_directory(committed)?;
        Ok(())
    }

    /// Updates the index from the files.
    fn scan(&mut self) -> Result<TreeDigest> {
        let index = self.path.join("index");
        index::verify(&index)?;

        let roots = list(&self.path.join("data"))?;
        let walk = TreeWalk::new(roots, &self.path).with_index(&index, StampPolicy::Mirror)?;
        let rewrites = self.rewrites.take().unwrap_or_default();
        let mut diff = TreeDiff::new(walk, &index)?.with_rewrites(rewrites);
        loop {
            self.cancellation.check()?;
            if let Some(digest) = diff.step()? {
                self.rewrites = Some(TreeRewrites::default());
                return Ok(digest);
            }
        }
    }

    fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(&self.directory.0)?)
    }

    fn set_complete(&mut self, is_complete: bool) -> io::Result<()> {
        if is_complete {
            File::create(self.path.join("complete"))?;
        } else {
            self.directory.remove("complete")?;
        }
        self.is_complete = is_complete;
        self.directory.0.sync_all()
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        let _ = self.directory.remove("received");
    }
}

/// Returns the paths of the entries of a directory, by their names.
fn list(directory: &Path) -> io::Result<Roots> {
    let mut paths = Roots::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        paths.insert(entry.file_name().display().to_string(), entry.path());
    }
    Ok(paths)
}
