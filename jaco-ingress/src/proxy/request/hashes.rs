//! Checks passwords against hashes of `htpasswd`.
//!
//! A hash is slow on purpose. Correct passwords are therefore remembered, and guesses share a
//! single thread.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::HeaderMap;
use jaco_model::{model::PasswordScheme, sync::LockExt as _};
use md5::Md5;
use sha1::Sha1;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use super::{access::read_credentials, response::ProxyRefusal};
use crate::route::Credential;

const MAX_REMEMBERED: usize = 16_384;
/// A user name, a colon and a password.
const MAX_CREDENTIAL_BYTES: usize = 511;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct HashVerifier {
    /// Digests of hashes together with the credentials that have matched them.
    verified: Mutex<HashSet<[u8; 32]>>,
    /// Held while a hash is computed.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl HashVerifier {
    pub(super) async fn check(
        &self,
        users: &[Credential],
        headers: &HeaderMap,
    ) -> Result<(), ProxyRefusal> {
        let refusal = ProxyRefusal::Unauthorized;
        let given = read_credentials(headers)
            .filter(|given| given.len() <= MAX_CREDENTIAL_BYTES)
            .ok_or(refusal)?;
        let colon = given.iter().position(|byte| *byte == b':').ok_or(refusal)?;
        let user = users.iter().find(|known| known.user.as_bytes() == &given[..colon]);

        // An unknown name takes as long as a wrong password.
        let hash = user.or(users.first()).ok_or(refusal)?.password.clone();

        let key: [u8; 32] = Sha256::new_with_prefix(&*hash).chain_update(&given).finalize().into();
        let is_remembered = || user.is_some() && self.verified.lock_anyway().contains(&key);
        if is_remembered() {
            return Ok(());
        }

        let turn = tokio::time::timeout(QUEUE_TIMEOUT, Arc::clone(&self.turn).lock_owned());
        let turn = turn.await.map_err(|_| ProxyRefusal::TooMany)?;
        // A request with the same credentials may have been verified meanwhile.
        if is_remembered() {
            return Ok(());
        }

        // The thread keeps the turn, even if the client disconnects.
        let checked =
            tokio::task::spawn_blocking(move || (verify(&given[colon + 1..], &hash), turn));
        let (is_correct, _turn) = checked.await.map_err(|_| refusal)?;
        if !is_correct || user.is_none() {
            return Err(refusal);
        }

        let mut verified = self.verified.lock_anyway();
        if verified.len() >= MAX_REMEMBERED {
            verified.clear();
        }
        verified.insert(key);
        Ok(())
    }
}

fn verify(password: &[u8], hash: &str) -> bool {
    let computed = match PasswordScheme::from_hash(hash) {
        None => return false,
        Some(PasswordScheme::Bcrypt) => return bcrypt::verify(password, hash).unwrap_or(false),
        Some(PasswordScheme::Apr1) => {
            hash_apr1(password, hash.split('$').nth(2).unwrap_or_default())
        }
        Some(PasswordScheme::Sha1) => format!("{{SHA}}{}", STANDARD.encode(Sha1::digest(password))),
    };
    computed.as_bytes().ct_eq(hash.as_bytes()).into()
}

/// Computes MD5-crypt with Apache's prefix, which is the default of `htpasswd`.
fn hash_apr1(password: &[u8], salt: &str) -> String {
    let alternate = Md5::digest([password, salt.as_bytes(), password].concat());
    let mut input = [password, b"$apr1$", salt.as_bytes()].concat();
    input.extend(alternate.iter().cycle().take(password.len()));

    // Each bit of the password's length adds a byte, the lowest bit first.
    let mut length = password.len();
    while length > 0 {
        input.push(if length & 1 == 1 { 0 } else { password[0] });
        length >>= 1;
    }

    let mut digest = Md5::digest(input);
    for round in 0..1000 {
        let is_odd = round % 2 == 1;
        let mut hasher = Md5::new();
        hasher.update(if is_odd { password } else { &digest[..] });
        if round % 3 != 0 {
            hasher.update(salt);
        }
        if round % 7 != 0 {
            hasher.update(password);
        }
        hasher.update(if is_odd { &digest[..] } else { password });
        digest = hasher.finalize();
    }

    format!("$apr1${salt}${}", encode_apr1(&digest))
}

/// Encodes a digest in the Base64 of MD5-crypt, which has its own digits and order of bytes.
fn encode_apr1(digest: &[u8]) -> String {
    const DIGITS: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    const BYTE_ORDER: [usize; 16] = [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11];

    let mut encoded = String::new();
    for group in BYTE_ORDER.chunks(3) {
        let mut bits = 0;
        for &position in group {
            bits = bits << 8 | usize::from(digest[position]);
        }
        for _ in 0..=group.len() {
            encoded.push(char::from(DIGITS[bits & 63]));
            bits >>= 6;
        }
    }
    encoded
}
