//! Encrypts the parts of an archive of format 2. The key follows from the data keys, which only the
//! recovery keys open.

use std::io::{self, Read as _, Write as _};

use aws_lc_rs::{aead, hmac};
use flate2::{Compression, read::DeflateDecoder, write::DeflateEncoder};
use jaco_model::model::Digest;

use crate::{error::BackupError, keys::DataKeys};

/// Random bytes that give each archive its own key. `snapshot.bin` begins with them.
pub(super) type Salt = [u8; 32];

/// The key of one archive.
pub(super) struct ArchiveKey(hmac::Key);

impl std::fmt::Debug for ArchiveKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ArchiveKey")
    }
}

impl ArchiveKey {
    /// Derives the key from all data keys, so that a removed node cannot open an archive that has a
    /// newer data key.
    pub(super) fn derive(salt: &Salt, keys: &DataKeys) -> Self {
        let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, salt));
        for key in keys.values() {
            context.update(&key[..]);
        }
        Self(hmac::Key::new(hmac::HMAC_SHA256, context.sign().as_ref()))
    }

    /// Returns the name of a file of a manifest in the archive. Its digest would confirm a guess of
    /// the file.
    pub(super) fn disguise(&self, content: &Digest) -> Digest {
        Digest::of(hmac::sign(&self.0, &[b"name ", &content.0[..]].concat()).as_ref())
    }

    /// Returns the cipher of one part. Each part has a key of its own and is encrypted once, so the
    /// nonce is constant.
    fn cipher(&self, part: &str) -> (aead::LessSafeKey, aead::Nonce) {
        let key = hmac::sign(&self.0, format!("part {part}").as_bytes());
        let key = aead::UnboundKey::new(&aead::CHACHA20_POLY1305, key.as_ref());
        let key = aead::LessSafeKey::new(key.expect("SHA-256 gives the 32 bytes of a key"));
        (key, aead::Nonce::assume_unique_for_key([0; aead::NONCE_LEN]))
    }

    pub(super) fn encrypt(&self, part: &str, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let (key, nonce) = self.cipher(part);
        key.seal_in_place_append_tag(nonce, aead::Aad::empty(), &mut bytes)
            .map_err(io::Error::other)?;
        Ok(bytes)
    }

    pub(super) fn decrypt(&self, part: &str, mut bytes: Vec<u8>) -> Result<Vec<u8>, BackupError> {
        let (key, nonce) = self.cipher(part);
        let plain = key
            .open_in_place(nonce, aead::Aad::empty(), &mut bytes)
            .map_err(|_| BackupError::Unexpected { found: format!("another {part}") })?;
        let length = plain.len();
        bytes.truncate(length);
        Ok(bytes)
    }
}

/// Compresses the state, which is no longer possible once it is encrypted.
pub(super) fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes)?;
    encoder.finish()
}

pub(super) fn decompress(bytes: &[u8], max_bytes: u64) -> Result<Vec<u8>, BackupError> {
    let mut plain = Vec::new();
    DeflateDecoder::new(bytes)
        .take(max_bytes + 1)
        .read_to_end(&mut plain)
        .map_err(BackupError::Unpack)?;
    if plain.len() as u64 > max_bytes {
        return Err(BackupError::Unexpected {
            found: format!("a state of more than {max_bytes} bytes"),
        });
    }
    Ok(plain)
}
