//! The content of a request, with the digests that its signature covers.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Seek as _},
};

use bytes::Bytes;
use jaco_https::reqwest::Body;
use jaco_model::model::Digest;
use md5::Md5;
use sha2::{Digest as _, Sha256};
use tokio_util::io::ReaderStream;

/// The size of the pieces in which a file is read from the disk.
const PIECE_BYTES: usize = 256 << 10;

/// What a store must know about content before it receives it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContentSummary {
    pub(crate) bytes: u64,
    pub(crate) sha256: Digest,
    /// Buckets with Object Lock require it.
    pub(crate) md5: [u8; 16],
}

/// The body of a request that stores a file.
pub(crate) struct UploadBody {
    pub(crate) body: Body,
    pub(crate) summary: ContentSummary,
}

/// A local file that is ready to be sent.
#[derive(Debug)]
pub struct UploadFile {
    file: File,
    summary: ContentSummary,
}

impl UploadBody {
    pub(crate) fn from_bytes(content: Bytes) -> Self {
        let summary = ContentSummary {
            bytes: content.len() as u64,
            sha256: Digest::of(&content),
            md5: Md5::digest(&content).into(),
        };
        Self { body: content.into(), summary }
    }
}

impl UploadFile {
    /// Reads a whole file to compute its digests, which blocks. The file must not change afterwards.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn from_file(mut file: File) -> io::Result<Self> {
        let mut bytes = 0;
        let mut sha256 = Sha256::new();
        let mut md5 = Md5::new();

        file.rewind()?;
        let mut reader = BufReader::with_capacity(PIECE_BYTES, &file);
        loop {
            let piece = reader.fill_buf()?;
            let length = piece.len();
            if length == 0 {
                break;
            }
            sha256.update(piece);
            md5.update(piece);
            bytes += length as u64;
            reader.consume(length);
        }
        file.rewind()?;

        let sha256 = Digest(sha256.finalize().into());
        Ok(Self { file, summary: ContentSummary { bytes, sha256, md5: md5.finalize().into() } })
    }

    /// Returns the length of the file.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.summary.bytes
    }

    pub(crate) fn into_body(self) -> UploadBody {
        let pieces = ReaderStream::with_capacity(tokio::fs::File::from_std(self.file), PIECE_BYTES);
        UploadBody { body: Body::wrap_stream(pieces), summary: self.summary }
    }
}
