//! The sending end of a copy.

use std::{
    fmt,
    fs::{self, File},
    io::{self, Read, Seek as _, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Instant,
};

use crate::{
    diff::TreeDiff,
    error::{CopyError, Result},
    format::{CHUNK_BYTES, CopyRecord, VERSION, append, decode, encode, read_frame, write_frame},
    index::{self, IndexReader, IndexRecord, IndexWriter},
    inode::Inode,
    mirror::{Mirror, lock_directory},
    quiet::QuietFiles,
    space::require_space,
    walk::{Roots, StampPolicy, TreeWalk, WalkedEntry},
    worker::Cancellation,
};

/// The file that keeps the index of the last sent pass while a capture replaces the index.
const SENT_INDEX: &str = "sent";

/// The role of a pass over the files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PassKind {
    /// Sends changes in advance, while applications write. A complete mirror does not show them
    /// yet.
    Preliminary,
    /// Sends the rest, and commits the copy. The copy is of one instant if nothing writes during
    /// this pass.
    Final,
}

/// A message for [`Mirror::receive`].
#[derive(Debug)]
#[non_exhaustive]
pub struct CopyMessage {
    /// Its content.
    pub bytes: Vec<u8>,
    /// True if [`CopySource::accept`] must get the response before the next message.
    pub needs_response: bool,
}

/// The steps by which the source learns what the mirror has.
enum Handshake {
    Greeting,
    FetchingIndex(File),
    Done,
}

enum PassState {
    Requested(PassKind),
    Reading(PassKind, Box<TreeDiff>),
    Spooled(File),
}

/// The files that the current capture leaves out.
struct Omission {
    files: Arc<QuietFiles>,
    /// True once they were found unchanged after the capture.
    is_confirmed: bool,
}

/// Sends directories to one [`Mirror`]. Its methods block.
pub struct CopySource {
    roots: Roots,
    cache: PathBuf,
    directory: Inode,
    handshake: Handshake,
    pass: Option<PassState>,
    omission: Option<Omission>,
    /// The number of entries that the latest walk has found so far.
    entries: Arc<AtomicUsize>,
    entries_before_capture: usize,
    cancellation: Cancellation,
}

impl fmt::Debug for CopySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CopySource").field("roots", &self.roots).finish_non_exhaustive()
    }
}

impl CopySource {
    /// Prepares a copy. The directory `cache` keeps block hashes between copies; without them, all
    /// files are read again. It must be outside the roots, and on their file system for reflinks to
    /// work.
    ///
    /// # Errors
    /// [`CopyError::Busy`], or an error of the file system.
    pub fn open(roots: Roots, cache: &Path) -> Result<Self> {
        let directory = lock_directory(cache)?;
        Ok(Self {
            roots,
            cache: cache.to_owned(),
            directory,
            handshake: Handshake::Greeting,
            pass: None,
            omission: None,
            entries: Arc::default(),
            entries_before_capture: 0,
            cancellation: Cancellation::default(),
        })
    }

    /// Lets another thread cancel the source's work.
    #[must_use]
    pub fn with_cancellation(mut self, cancellation: Cancellation) -> Self {
        self.cancellation = cancellation;
        self
    }

    /// Begins a pass. The previous one must have been sent completely.
    pub fn begin_pass(&mut self, kind: PassKind) {
        self.pass = Some(PassState::Requested(kind));
        self.omission = None;
    }

    /// Lets the next [`capture`](Self::capture) look only at directories, at changed files, and at
    /// this number of the most recently changed ones in each root. That capture is valid only if
    /// [`confirm_capture`](Self::confirm_capture) says so.
    ///
    /// # Errors
    /// Fails if the cache cannot be read or written.
    #[doc(hidden)]
    pub fn narrow_capture(&mut self, watched_files: usize) -> Result<()> {
        let quiet = QuietFiles::separate(&self.index(), watched_files)?;
        self.omission = quiet.map(|files| Omission { files: Arc::new(files), is_confirmed: false });
        Ok(())
    }

    /// Checks that the files which a capture has left out are unchanged. Applications may write
    /// meanwhile. If one has changed, it discards the capture and returns false.
    ///
    /// # Errors
    /// Fails if the cache cannot be read.
    #[doc(hidden)]
    pub fn confirm_capture(&mut self) -> Result<bool> {
        let Some(omission) = &mut self.omission else { return Ok(true) };
        omission.is_confirmed = omission.files.are_unchanged(&self.roots, &self.cancellation)?;
        if omission.is_confirmed {
            return Ok(true);
        }

        self.discard_capture()?;
        Ok(false)
    }

    /// Returns whether the capture has fewer entries than the pass before it. Somebody may then be
    /// in the middle of deleting the roots.
    #[doc(hidden)]
    #[must_use]
    pub fn has_shrunk(&self) -> bool {
        let omitted = self.omission.as_ref().map_or(0, |omission| omission.files.count());
        self.entries.load(Ordering::Relaxed) + omitted < self.entries_before_capture
    }

    /// Forgets a capture of which nothing has been sent.
    ///
    /// # Errors
    /// Fails without a capture, or if the cache cannot be written.
    #[doc(hidden)]
    pub fn discard_capture(&mut self) -> Result<()> {
        self.pass = None;
        self.omission = None;
        Ok(fs::rename(self.cache.join(SENT_INDEX), self.index())?)
    }

    /// Begins the final pass, and saves what it needs on the local disk, so that applications may
    /// write again before it is sent. Changed files are cloned if the file system has reflinks;
    /// otherwise they are read, and their changed blocks are saved.
    ///
    /// # Errors
    /// [`CopyError::Cancelled`] at the deadline. [`CopyError::Protocol`] unless a pass was sent
    /// before.
    pub fn capture(&mut self, deadline: Instant) -> Result<()> {
        if !matches!((&self.handshake, &self.pass), (Handshake::Done, None)) {
            return Err(CopyError::Protocol("a capture must follow a pass"));
        }

        self.entries_before_capture = self.entries.load(Ordering::Relaxed);
        self.directory.remove(SENT_INDEX)?;
        fs::hard_link(self.index(), self.cache.join(SENT_INDEX))?;

        match self.clone_changed_files(deadline) {
            Ok(diff) => {
                self.pass = Some(PassState::Reading(PassKind::Final, Box::new(diff)));
                return Ok(());
            }
            // Cloning fails on a file system without reflinks.
            Err(error) => {
                tracing::debug!(%error, "cannot clone changed files; reading them instead")
            }
        }

        let mut spool = tempfile::tempfile_in(&self.cache)?;
        self.pass = Some(PassState::Requested(PassKind::Final));
        while let Some(CopyMessage { bytes, .. }) = self.continue_pass(Some(deadline))? {
            require_space(&self.cache, 0)?;
            write_frame(&mut spool, &bytes)?;
        }

        spool.rewind()?;
        self.pass = Some(PassState::Spooled(spool));
        Ok(())
    }

    /// Sends the current pass over a stream that leads to [`Mirror::serve`], and returns the number
    /// of bytes sent.
    ///
    /// # Errors
    /// The errors of the stream and of the files.
    pub fn send(&mut self, stream: &mut (impl Read + Write)) -> Result<u64> {
        let mut sent = 0;
        while let Some(CopyMessage { bytes, needs_response }) = self.next_message()? {
            write_frame(stream, &bytes)?;
            sent += bytes.len() as u64;
            if needs_response {
                stream.flush()?;
                let response =
                    read_frame(stream)?.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?;
                self.accept(&response)?;
            }
        }
        Ok(sent)
    }

    /// Returns the next message of the current pass, or `None` at its end.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn next_message(&mut self) -> Result<Option<CopyMessage>> {
        let request = match &mut self.handshake {
            Handshake::Greeting => CopyRecord::Hello,
            Handshake::FetchingIndex(file) => {
                CopyRecord::ReadIndex { offset: file.stream_position()? }
            }
            Handshake::Done
                if self.omission.as_ref().is_some_and(|omission| !omission.is_confirmed) =>
            {
                return Err(CopyError::Protocol("a narrow capture must be confirmed"));
            }
            Handshake::Done => match self.continue_pass(None)? {
                None => return self.commit_narrow_capture(),
                message => return Ok(message),
            },
        };
        Ok(Some(CopyMessage { bytes: encode(&request), needs_response: true }))
    }

    /// Takes the mirror's response to the last message.
    ///
    /// # Errors
    /// Fails if the response is invalid.
    pub fn accept(&mut self, response: &[u8]) -> Result<()> {
        let index = self.index();
        match (&mut self.handshake, &decode(response)?[..]) {
            (Handshake::Greeting, [CopyRecord::Digest(digest)]) => {
                // Changes are found against the mirror's index, so a different cache is replaced by
                // it.
                self.handshake = if index::verify(&index)? == *digest {
                    Handshake::Done
                } else {
                    tracing::debug!("fetching the index of the mirror");
                    Handshake::FetchingIndex(File::create(index)?)
                };
            }
            (Handshake::FetchingIndex(_), [CopyRecord::Index([])]) => {
                self.handshake = Handshake::Done;
            }
            (Handshake::FetchingIndex(file), [CopyRecord::Index(bytes)]) => {
                file.write_all(bytes)?;
            }
            // The mirror acknowledges a pass.
            (Handshake::Done, []) => {}
            _ => return Err(CopyError::Protocol("the response does not match its request")),
        }
        Ok(())
    }

    fn index(&self) -> PathBuf {
        self.cache.join("index")
    }

    /// Returns the index that the current pass reads and replaces.
    fn index_of_pass(&self) -> PathBuf {
        self.omission
            .as_ref()
            .map_or_else(|| self.index(), |omission| omission.files.watched_index.clone())
    }

    /// Begins a walk that counts its entries.
    fn walk(
        &self,
        kind: PassKind,
    ) -> io::Result<impl Iterator<Item = Result<WalkedEntry>> + Send + use<>> {
        let entries = Arc::clone(&self.entries);
        entries.store(0, Ordering::Relaxed);
        Ok(self.plan_walk(kind)?.inspect(move |_| {
            entries.fetch_add(1, Ordering::Relaxed);
        }))
    }

    fn plan_walk(&self, kind: PassKind) -> io::Result<TreeWalk> {
        let walk = TreeWalk::new(self.roots.clone(), &self.cache);
        if let Some(omission) = &self.omission {
            return walk.without(Arc::clone(&omission.files));
        }

        let policy = match kind {
            PassKind::Preliminary => StampPolicy::AfterSync,
            PassKind::Final => StampPolicy::Never,
        };
        walk.with_index(&self.index(), policy)
    }

    fn check_time(&self, deadline: Option<Instant>) -> Result<()> {
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(CopyError::Cancelled);
        }
        self.cancellation.check()
    }

    fn continue_pass(&mut self, deadline: Option<Instant>) -> Result<Option<CopyMessage>> {
        let message = match self.pass.take() {
            None => return Ok(None),
            Some(PassState::Requested(kind)) => {
                let diff = TreeDiff::new(self.walk(kind)?, &self.index_of_pass())?;
                self.read_changes(kind, Box::new(diff), deadline)?
            }
            Some(PassState::Reading(kind, diff)) => self.read_changes(kind, diff, deadline)?,
            Some(PassState::Spooled(spool)) => return self.read_spool(spool),
        };
        Ok(Some(message))
    }

    /// Compares files until a message is full or the pass ends.
    fn read_changes(
        &mut self,
        kind: PassKind,
        mut diff: Box<TreeDiff>,
        deadline: Option<Instant>,
    ) -> Result<CopyMessage> {
        diff.records = Some(vec![VERSION]);
        let mut digest = None;
        while digest.is_none()
            && diff.records.as_ref().is_some_and(|records| records.len() < CHUNK_BYTES)
        {
            self.check_time(deadline)?;
            digest = diff.step()?;
        }
        let mut bytes = diff.records.take().unwrap_or_default();

        let Some(digest) = digest else {
            self.pass = Some(PassState::Reading(kind, diff));
            return Ok(CopyMessage { bytes, needs_response: false });
        };

        // The digest of a part of the index commits nothing.
        if self.omission.is_some() {
            return Ok(CopyMessage { bytes, needs_response: false });
        }

        let commit = match kind {
            PassKind::Preliminary => None,
            PassKind::Final => Some(digest),
        };
        append(&mut bytes, &CopyRecord::End { commit });
        Ok(CopyMessage { bytes, needs_response: true })
    }

    /// Returns the next message that [`capture`](Self::capture) has saved.
    fn read_spool(&mut self, mut spool: File) -> Result<Option<CopyMessage>> {
        let bytes = match read_frame(&mut spool)? {
            Some(bytes) => bytes,
            None if self.omission.is_some() => return Ok(None),
            None => return Err(CopyError::Incomplete),
        };

        let is_last = Mirror::is_commit(&bytes);
        if !is_last {
            self.pass = Some(PassState::Spooled(spool));
        }
        Ok(Some(CopyMessage { bytes, needs_response: is_last }))
    }

    /// Returns the last message of a capture that has left out files, if that is what was sent.
    fn commit_narrow_capture(&mut self) -> Result<Option<CopyMessage>> {
        let Some(omission) = self.omission.take() else { return Ok(None) };
        let commit = Some(omission.files.join_into(&self.index())?);
        Ok(Some(CopyMessage { bytes: encode(&CopyRecord::End { commit }), needs_response: true }))
    }

    /// Lists the trees and clones their changed files. Returns a comparison that reads only this
    /// snapshot.
    fn clone_changed_files(&self, deadline: Instant) -> Result<TreeDiff> {
        let clones = self.cache.join("clones");
        self.directory.remove("clones")?;
        fs::create_dir(&clones)?;

        // The listing is on disk, so that memory does not grow with the number of files. A clone is
        // named after its position in it.
        let mut listing = IndexWriter::create(&clones.join("listing"))?;
        for (number, found) in self.walk(PassKind::Final)?.enumerate() {
            self.check_time(Some(deadline))?;
            let WalkedEntry { entry, stamp, content, .. } = found?;
            if let Some(file) = content {
                let clone = File::create(clones.join(number.to_string()))?;
                rustix::fs::ioctl_ficlone(clone, file).map_err(io::Error::from)?;
            }
            listing.write(&IndexRecord::Entry(entry, stamp))?;
        }
        listing.finish()?;

        let mut listing = IndexReader::open(&clones.join("listing"))?;
        let entries = std::iter::from_fn(move || listing.take_entry(|_| true).transpose());
        let snapshot = entries.enumerate().map(move |(number, listed)| {
            let (entry, stamp) = listed?;
            let clone = clones.join(number.to_string());
            let content = if clone.try_exists()? { Some(File::open(clone)?) } else { None };
            Ok(WalkedEntry { entry, stamp, content, shared_inode: None })
        });
        Ok(TreeDiff::new(snapshot, &self.index_of_pass())?)
    }
}

impl Drop for CopySource {
    fn drop(&mut self) {
        let _ = self.directory.remove("clones");
        let _ = self.directory.remove(SENT_INDEX);
    }
}
