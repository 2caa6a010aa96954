//! The files of images that clients and other nodes are sending to this node.
//!
//! They stay on the disk after an interruption, so that the sender continues where it was. A file has a digest, with which it
//! is compared when it is complete. The files of a transfer are [kept](super::kept) once the engine has the image, and
//! deleted a day after an interruption.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, OpenOptions},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use flate2::read::DeflateDecoder;
use jaco_model::{
    convert::parse_digest,
    error::{ApiError, ErrorCode},
    model::Digest,
    pb::{self, image_piece::Piece},
    sync::LockExt as _,
};
use sha2::{Digest as _, Sha256};
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;

/// Space that must stay free for everything else on the disk.
pub(super) const RESERVED_BYTES: u64 = 1 << 30;
/// Maximum number of bytes of a compressed piece, after its expansion.
const MAX_PIECE_BYTES: u64 = 1 << 20;
/// Time after which the files of an interrupted transfer are deleted.
const LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// The directory with the files of all transfers. Each transfer has a directory of its own in it.
#[derive(Debug)]
pub(super) struct ReceivedImages {
    directory: PathBuf,
    transfers: Mutex<BTreeMap<PathBuf, Arc<Transfer>>>,
}

/// A transfer with an identity. Several attempts may belong to it, of which only the newest one writes files.
#[derive(Debug, Default)]
struct Transfer {
    /// Cancelled when another attempt begins.
    newest: Mutex<CancellationToken>,
    writing: Arc<tokio::sync::Mutex<()>>,
}

impl ReceivedImages {
    /// Returns the files below a directory. The first transfer creates the directory.
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, transfers: Mutex::default() }
    }

    fn path(&self, transfer: &str) -> PathBuf {
        self.directory.join(Digest::of(transfer.as_bytes()).to_string())
    }

    /// Returns the lengths of the files that a transfer has left.
    pub(super) fn lengths(&self, transfer: &str) -> BTreeMap<Digest, u64> {
        lengths(&self.path(transfer))
    }

    /// Begins an attempt, and ends the one before. Returns its files, and the token that the next one cancels.
    pub(super) async fn begin(&self, transfer: &str) -> (ReceivedFiles, CancellationToken) {
        let directory = self.path(transfer);
        let transfer = {
            let mut transfers = self.transfers.lock_anyway();
            transfers.retain(|_, transfer| Arc::strong_count(transfer) > 1);
            Arc::clone(transfers.entry(directory.clone()).or_default())
        };
        let replaced = CancellationToken::new();
        std::mem::replace(&mut *transfer.newest.lock_anyway(), replaced.clone()).cancel();
        let writing = Arc::clone(&transfer.writing).lock_owned().await;
        let files = ReceivedFiles {
            directory,
            current: None,
            complete: BTreeSet::new(),
            _transfer: transfer,
            _writing: writing,
        };
        (files, replaced)
    }

    /// Deletes the files of transfers that were interrupted long ago.
    pub(super) fn tidy(&self) -> io::Result<()> {
        let directories = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            directories => directories?,
        };
        for directory in directories {
            let directory = directory?;
            let is_transfer =
                !directory.file_name().to_string_lossy().starts_with(super::kept::PREFIX);
            let directory = directory.path();
            if is_transfer && last_change(&directory)?.elapsed().is_ok_and(|age| age > LIFETIME) {
                fs::remove_dir_all(&directory)?;
            }
        }
        Ok(())
    }
}

/// Returns the last time at which a directory or one of its files was changed.
fn last_change(directory: &Path) -> io::Result<SystemTime> {
    let mut newest = fs::metadata(directory)?.modified()?;
    for file in fs::read_dir(directory)? {
        newest = newest.max(file?.metadata()?.modified()?);
    }
    Ok(newest)
}

fn lengths(directory: &Path) -> BTreeMap<Digest, u64> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    let length = |file: fs::DirEntry| {
        let digest: Digest = file.file_name().to_str()?.parse().ok()?;
        Some((digest, file.metadata().ok()?.len()))
    };
    files.filter_map(length).collect()
}

/// The files of one transfer, while it is in progress. Its methods block the thread.
#[derive(Debug)]
pub(super) struct ReceivedFiles {
    directory: PathBuf,
    current: Option<CurrentFile>,
    /// The files that are complete and have the right content.
    complete: BTreeSet<Digest>,
    _transfer: Arc<Transfer>,
    /// Keeps other attempts from writing. A thread that still writes holds it, too.
    _writing: OwnedMutexGuard<()>,
}

/// The file that is being received.
#[derive(Debug)]
struct CurrentFile {
    digest: Digest,
    file: File,
    /// Number of bytes that are still to come.
    remaining: u64,
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::ValidationFailed, message)
}

/// Returns the error for a part that the sender must send again.
pub(super) fn lost(what: &str) -> ApiError {
    let message = format!("this node does not have {what} of the image any more");
    ApiError::new(ErrorCode::ContentMissing, message).with("hint", "send the image again")
}

pub(super) fn storage_error(error: io::Error) -> ApiError {
    let code = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorCode::DiskFull,
        _ => ErrorCode::Internal,
    };
    ApiError::new(code, format!("cannot store a layer of the image: {error}"))
}

impl ReceivedFiles {
    fn path(&self, file: &Digest) -> PathBuf {
        self.directory.join(file.to_string())
    }

    /// Returns the lengths of all files.
    pub(super) fn lengths(&self) -> BTreeMap<Digest, u64> {
        lengths(&self.directory)
    }

    /// Returns the path of a complete file.
    pub(super) fn complete(&self, file: &Digest) -> Option<PathBuf> {
        self.complete.contains(file).then(|| self.path(file))
    }

    /// Stores a piece.
    pub(super) fn write(&mut self, piece: &Piece) -> Result<(), ApiError> {
        match piece {
            Piece::Start(_) => Err(invalid("the image has begun already")),
            Piece::File(file) => {
                self.finish_file()?;
                self.begin_file(file)
            }
            Piece::Data(data) => self.append(data),
            Piece::Deflated(deflated) => {
                let mut data = Vec::new();
                let mut decoder = DeflateDecoder::new(&**deflated).take(MAX_PIECE_BYTES);
                decoder.read_to_end(&mut data).map_err(|error| invalid(error.to_string()))?;
                self.append(&data)
            }
            Piece::End(_) => self.finish_file(),
        }
    }

    fn begin_file(&mut self, announced: &pb::ImageFile) -> Result<(), ApiError> {
        let digest = parse_digest("digest", &announced.digest)?;
        let remaining = announced.size.checked_sub(announced.offset);
        let remaining = remaining.ok_or_else(|| invalid("a file begins after its end"))?;
        jaco_durable::create_private_directory(&self.directory).map_err(storage_error)?;
        self.check_space(remaining)?;
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(self.path(&digest))
            .map_err(storage_error)?;
        if file.metadata().map_err(storage_error)?.len() < announced.offset {
            return Err(lost("the beginning of a layer"));
        }
        file.set_len(announced.offset).map_err(storage_error)?;
        file.seek(SeekFrom::End(0)).map_err(storage_error)?;
        self.current = Some(CurrentFile { digest, file, remaining });
        Ok(())
    }

    fn check_space(&self, bytes: u64) -> Result<(), ApiError> {
        let free = free_bytes(&self.directory).map_err(storage_error)?;
        if free >= bytes.saturating_add(RESERVED_BYTES) {
            return Ok(());
        }
        let mib = |bytes: u64| bytes >> 20;
        let message = format!(
            "a layer of {} MiB does not fit on the disk with {}, which has {} MiB free; \
             {} MiB are reserved",
            mib(bytes),
            self.directory.display(),
            mib(free),
            mib(RESERVED_BYTES)
        );
        Err(ApiError::new(ErrorCode::DiskFull, message))
    }

    fn append(&mut self, data: &[u8]) -> Result<(), ApiError> {
        let Some(current) = &mut self.current else { return Err(invalid("data without a file")) };
        let remaining = current.remaining.checked_sub(data.len() as u64);
        current.remaining = remaining.ok_or_else(|| invalid("a file is larger than announced"))?;
        current.file.write_all(data).map_err(storage_error)
    }

    /// Compares a complete file with its digest. Deletes a damaged one, so that it is sent again.
    fn finish_file(&mut self) -> Result<(), ApiError> {
        let Some(CurrentFile { digest, remaining, .. }) = self.current.take() else {
            return Ok(());
        };
        if remaining > 0 {
            return Err(invalid("a file is smaller than announced"));
        }
        let path = self.path(&digest);
        if digest_of(&path).map_err(storage_error)? != digest {
            fs::remove_file(&path).map_err(storage_error)?;
            return Err(lost("an undamaged copy of a layer"));
        }
        self.complete.insert(digest);
        Ok(())
    }

    /// Deletes the files.
    pub(super) fn remove(self) {
        if let Err(error) = fs::remove_dir_all(&self.directory)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(
                path = %self.directory.display(),
                %error,
                "cannot delete received layers"
            );
        }
    }
}

pub(super) fn free_bytes(path: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

fn digest_of(path: &Path) -> io::Result<Digest> {
    let mut file = File::open(path)?;
    let mut digest = Sha256::new();
    let mut buffer = vec![0; 256 << 10];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(Digest(digest.finalize().into())),
            length => digest.update(&buffer[..length]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(content: &[u8], offset: u64) -> Piece {
        let digest = Digest::of(content).0.to_vec();
        let size = content.len() as u64;
        Piece::File(pb::ImageFile { digest, size, offset })
    }

    fn data(content: &'static [u8]) -> Piece {
        Piece::Data(content.into())
    }

    /// Stores pieces until one is refused.
    fn write_all(files: &mut ReceivedFiles, pieces: &[Piece]) -> Result<(), ErrorCode> {
        pieces.iter().try_for_each(|piece| files.write(piece)).map_err(|error| error.code)
    }

    #[tokio::test]
    async fn an_interrupted_file_continues_and_is_deleted_with_its_transfer() {
        let scratch = tempfile::tempdir().unwrap();
        let images = ReceivedImages::new(scratch.path().join("images"));
        let (mut files, _) = images.begin("web").await;
        write_all(&mut files, &[file(b"layer", 0), data(b"la")]).unwrap();
        drop(files);
        let digest = Digest::of(b"layer");
        assert_eq!(images.lengths("web"), [(digest, 2)].into());
        assert!(images.lengths("other").is_empty());

        let (mut files, _) = images.begin("web").await;
        let rest = [file(b"layer", 2), data(b"yer"), Piece::End(pb::ImageEnd::default())];
        write_all(&mut files, &rest).unwrap();
        assert_eq!(fs::read(files.complete(&digest).unwrap()).unwrap(), b"layer");
        files.remove();
        assert!(images.lengths("web").is_empty());
    }

    #[tokio::test]
    async fn a_new_attempt_ends_the_one_before_and_waits_for_its_files() {
        let scratch = tempfile::tempdir().unwrap();
        let images = ReceivedImages::new(scratch.path().to_owned());
        let (files, replaced) = images.begin("web").await;
        let second = images.begin("web");
        tokio::pin!(second);
        assert!(futures::poll!(&mut second).is_pending());
        assert!(replaced.is_cancelled());
        drop(files);
        assert!(!second.await.1.is_cancelled());
    }

    #[tokio::test]
    async fn what_does_not_fit_together_is_refused() {
        let end = || Piece::End(pb::ImageEnd::default());
        for (pieces, expected) in [
            (vec![data(b"x")], ErrorCode::ValidationFailed),
            (vec![file(b"one", 0), data(b"four")], ErrorCode::ValidationFailed),
            (vec![file(b"one", 0), data(b"on"), end()], ErrorCode::ValidationFailed),
            (vec![file(b"one", 4)], ErrorCode::ValidationFailed),
            (vec![file(b"one", 2)], ErrorCode::ContentMissing),
            (vec![file(b"one", 0), data(b"two"), end()], ErrorCode::ContentMissing),
            (vec![Piece::Deflated(b"\xff\xff".as_slice().into())], ErrorCode::ValidationFailed),
        ] {
            let scratch = tempfile::tempdir().unwrap();
            let images = ReceivedImages::new(scratch.path().to_owned());
            let (mut files, _) = images.begin("web").await;
            assert_eq!(write_all(&mut files, &pieces), Err(expected), "{pieces:?}");
            assert!(files.complete.is_empty());
        }
    }

    #[tokio::test]
    async fn files_are_deleted_a_day_after_the_interruption() {
        let scratch = tempfile::tempdir().unwrap();
        let images = ReceivedImages::new(scratch.path().to_owned());
        for transfer in ["old", "new"] {
            let (mut files, _) = images.begin(transfer).await;
            write_all(&mut files, &[file(b"layer", 0), data(b"la")]).unwrap();
        }
        let old = images.path("old");
        let yesterday = SystemTime::now() - 2 * LIFETIME;
        for path in [old.join(Digest::of(b"layer").to_string()), old] {
            File::open(path).unwrap().set_modified(yesterday).unwrap();
        }
        images.tidy().unwrap();
        assert_eq!((images.lengths("old").len(), images.lengths("new").len()), (0, 1));
    }
}
