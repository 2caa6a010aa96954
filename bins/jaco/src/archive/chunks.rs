//! Streams a tar archive in chunks between the connection and the threads that pack and unpack it.

use std::io::{self, Read, Write};

use bytes::{Bytes, BytesMut};
use futures::{Stream, stream};
use indicatif::{ProgressBar, ProgressStyle};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    sync::mpsc,
};

use crate::output::Output;

/// Bytes in one chunk of an archive.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;

/// Reads an incoming archive. Blocks, so it needs its own thread.
pub(crate) struct Incoming {
    pub(crate) receiver: mpsc::Receiver<io::Result<Bytes>>,
    pub(crate) rest: Bytes,
}

impl Read for Incoming {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.receiver.blocking_recv() {
                Some(piece) => self.rest = piece?,
                None => return Ok(0),
            }
        }
        let n = self.rest.len().min(into.len());
        into[..n].copy_from_slice(&self.rest.split_to(n));
        Ok(n)
    }
}

/// Writes an outgoing archive. Blocks, so it needs its own thread.
pub(crate) struct OutgoingArchive {
    pub(crate) sender: mpsc::Sender<io::Result<Bytes>>,
}

impl Write for OutgoingArchive {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = Bytes::copy_from_slice(bytes);
        self.sender.blocking_send(Ok(piece)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns an input as a stream of chunks.
pub(crate) fn read_chunks(
    input: impl AsyncRead + Unpin + Send + 'static,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    stream::unfold(input, |mut input| async move {
        let mut piece = BytesMut::with_capacity(CHUNK_BYTES);
        match input.read_buf(&mut piece).await {
            Ok(0) => None,
            Ok(_) => Some((Ok(piece.freeze()), input)),
            Err(error) => Some((Err(error), input)),
        }
    })
}

/// Shows on terminals how many bytes were copied.
pub(crate) struct CopyProgress(ProgressBar);

impl CopyProgress {
    pub(crate) fn new(out: &Output) -> Self {
        if !out.draws {
            return Self(ProgressBar::hidden());
        }
        let style = ProgressStyle::with_template("{spinner} {bytes} {bytes_per_sec} {msg}");
        let bar = ProgressBar::new_spinner();
        Self(style.map_or(bar.clone(), |style| bar.with_style(style)))
    }
    pub(crate) fn counter(&self) -> ProgressBar {
        self.0.clone()
    }
    pub(crate) fn add(&self, bytes: usize) {
        self.0.inc(bytes as u64);
    }
}

impl Drop for CopyProgress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
