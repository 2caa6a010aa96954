//! Generates reproducible data for transfers between the peer and its clients.

use std::sync::LazyLock;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;

/// The length of the repeated block. It is prime, so a lost or repeated buffer of a usual size changes the digest.
const BLOCK: usize = 65_521;

static BYTES: LazyLock<Bytes> = LazyLock::new(|| {
    let mut word = 0x2545_f491_u32;
    let next = std::iter::repeat_with(|| {
        word ^= word << 13;
        word ^= word >> 17;
        word ^= word << 5;
        word.to_le_bytes()[0]
    });
    next.take(BLOCK).collect()
});

/// Returns `bytes` bytes in pieces that share their memory.
pub fn pattern(bytes: u64) -> impl Iterator<Item = Bytes> + Send {
    let whole = BYTES.clone();
    let blocks = bytes / BLOCK as u64;
    let rest = bytes % BLOCK as u64;
    let last = whole.slice(..usize::try_from(rest).unwrap_or(0));
    (0..blocks).map(move |_| whole.clone()).chain(std::iter::once(last).filter(|b| !b.is_empty()))
}

/// Counts bytes and calculates their SHA-256 digest.
#[derive(Clone)]
pub struct TransferDigest {
    bytes: u64,
    digest: Context,
}

impl std::fmt::Debug for TransferDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TransferDigest").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl Default for TransferDigest {
    fn default() -> Self {
        Self { bytes: 0, digest: Context::new(&SHA256) }
    }
}

impl TransferDigest {
    /// Adds a piece.
    pub fn add(&mut self, piece: &[u8]) {
        self.bytes += piece.len() as u64;
        self.digest.update(piece);
    }

    /// Returns the count and digest of `bytes` bytes of the pattern.
    #[must_use]
    pub fn of_pattern(bytes: u64) -> Self {
        let mut counters = Self::default();
        pattern(bytes).for_each(|piece| counters.add(&piece));
        counters
    }
}

/// Formats the number of bytes, a space and the digest in hexadecimal digits, like the response to an upload.
impl std::fmt::Display for TransferDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let digest = self.digest.clone().finish();
        write!(f, "{} {}", self.bytes, hex::encode(digest))
    }
}
