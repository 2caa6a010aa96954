//! restic's cryptography: SHA-256 for names, AES-256-CTR with Poly1305-AES for content, and scrypt
//! for passwords.

use std::{fmt, ops::Range};

use aws_lc_rs::{
    cipher::{AES_128, AES_256, EncryptingKey, EncryptionContext, UnboundCipherKey},
    constant_time::verify_slices_are_equal,
    digest::{self, SHA256},
};
use base64::prelude::*;
use poly1305::{Poly1305, universal_hash::KeyInit as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zeroize::Zeroizing;

/// The length of the nonce before a ciphertext, and of the tag after it.
const BLOCK: usize = 16;
/// Passwords are random, so the cost of scrypt is nominal.
const SCRYPT_LOG_N: u8 = 10;
const LENGTHS_FIT: &str = "keys and blocks have the length of their algorithm";

// The parts of a key. restic calls the last two `k` and `r`.
const CIPHER_KEY: Range<usize> = 0..32;
const MAC_NONCE_KEY: Range<usize> = 32..48;
const MAC_MULTIPLIER: Range<usize> = 48..64;

/// The SHA-256 of a file of a repository, or of the plain content of a blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ContentId(#[serde(with = "hex")] pub(super) [u8; 32]);

impl ContentId {
    pub(super) fn of(bytes: &[u8]) -> Self {
        digest::digest(&SHA256, bytes).into()
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        hex::FromHex::from_hex(name).ok().map(Self)
    }
}

impl From<digest::Digest> for ContentId {
    fn from(digest: digest::Digest) -> Self {
        Self(digest.as_ref().try_into().expect(LENGTHS_FIT))
    }
}

impl fmt::Display for ContentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

fn draw_random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the kernel has random numbers");
    bytes
}

/// The key for AES-256, followed by the two halves of the key for Poly1305-AES.
#[derive(Clone)]
pub(super) struct RepositoryKey(Zeroizing<[u8; 64]>);

impl fmt::Debug for RepositoryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RepositoryKey")
    }
}

impl RepositoryKey {
    pub(super) fn from_secret(secret: &[u8; 32]) -> Self {
        let mut key = Zeroizing::new([0; 64]);
        blake3::Hasher::new_derive_key("jaco-volumes repository key")
            .update(secret)
            .finalize_xof()
            .fill(&mut *key);
        Self(key)
    }

    /// Returns a secret seed for the chunker, so that the sizes of chunks do not identify known
    /// files.
    pub(super) fn chunker_seed(&self) -> u64 {
        let derived = blake3::derive_key("jaco-volumes chunker", &*self.0);
        u64::from_le_bytes(*derived.first_chunk().expect(LENGTHS_FIT))
    }

    /// Encrypts or decrypts bytes, which is the same in counter mode.
    fn apply_stream(&self, nonce: [u8; BLOCK], bytes: &mut [u8]) {
        let key = UnboundCipherKey::new(&AES_256, &self.0[CIPHER_KEY]).expect(LENGTHS_FIT);
        let cipher = EncryptingKey::ctr(key).expect(LENGTHS_FIT);
        cipher.less_safe_encrypt(bytes, EncryptionContext::Iv128(nonce.into())).expect(LENGTHS_FIT);
    }

    /// Computes Poly1305-AES: the encrypted nonce is the second half of the one-time key.
    fn authenticate(&self, mut nonce: [u8; BLOCK], ciphertext: &[u8]) -> poly1305::Tag {
        let key = UnboundCipherKey::new(&AES_128, &self.0[MAC_NONCE_KEY]).expect(LENGTHS_FIT);
        let cipher = EncryptingKey::ecb(key).expect(LENGTHS_FIT);
        cipher.encrypt(&mut nonce).expect(LENGTHS_FIT);

        let one_time_key = Zeroizing::new([&self.0[MAC_MULTIPLIER], &nonce].concat());
        Poly1305::new_from_slice(&one_time_key).expect(LENGTHS_FIT).compute_unpadded(ciphertext)
    }

    /// Appends the encrypted form of `plain`.
    pub(super) fn seal_into(&self, plain: &[u8], to: &mut Vec<u8>) {
        let nonce = draw_random();
        let start = to.len() + BLOCK;
        to.reserve(plain.len() + 2 * BLOCK);
        to.extend_from_slice(&nonce);
        to.extend_from_slice(plain);

        self.apply_stream(nonce, &mut to[start..]);
        let tag = self.authenticate(nonce, &to[start..]);
        to.extend_from_slice(&tag);
    }

    pub(super) fn seal(&self, plain: &[u8]) -> Vec<u8> {
        let mut sealed = Vec::new();
        self.seal_into(plain, &mut sealed);
        sealed
    }

    /// Decrypts bytes, unless they are damaged or belong to another key.
    pub(super) fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk()?;
        let (ciphertext, tag) = rest.split_last_chunk::<BLOCK>()?;
        verify_slices_are_equal(&self.authenticate(*nonce, ciphertext), tag).ok()?;

        let mut plain = ciphertext.to_vec();
        self.apply_stream(*nonce, &mut plain);
        Some(plain)
    }

    /// Returns a key file with which a password opens this key.
    pub(super) fn to_key_file(&self, name: &str, password: &str) -> Value {
        let salt = draw_random::<64>();
        let cost = scrypt::Params::new(SCRYPT_LOG_N, 8, 1).expect(LENGTHS_FIT);
        let mut password_key = Self(Zeroizing::new([0; 64]));
        scrypt::scrypt(password.as_bytes(), &salt, &cost, &mut *password_key.0).expect(LENGTHS_FIT);

        let encode = |part: Range<usize>| BASE64_STANDARD.encode(&self.0[part]);
        let master_key = json!({
            "mac": {"k": encode(MAC_NONCE_KEY), "r": encode(MAC_MULTIPLIER)},
            "encrypt": encode(CIPHER_KEY),
        });
        let sealed = password_key.seal(master_key.to_string().as_bytes());

        json!({
            "created": jiff::Timestamp::now().to_string(),
            "username": name,
            "hostname": "jaco",
            "kdf": "scrypt",
            "N": 1 << SCRYPT_LOG_N,
            "r": cost.r(),
            "p": cost.p(),
            "salt": BASE64_STANDARD.encode(salt),
            "data": BASE64_STANDARD.encode(sealed),
        })
    }
}
