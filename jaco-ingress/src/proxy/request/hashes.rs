//! Checks passwords against hashes of `htpasswd`.
//!
//! A hash is slow on purpose. Correct passwords are therefore remembered, and guesses share a single thread.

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
        if is_remembered() {
            return Ok(());
        }
        // The thread keeps the turn, even if the client disconnects.
        let checked =
            tokio::task::spawn_blocking(move || (verify(&given[colon + 1..], &hash), turn));
        let (Ok((true, _turn)), Some(_)) = (checked.await, user) else { return Err(refusal) };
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
    const DIGITS: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut input = [password, b"$apr1$", salt.as_bytes()].concat();
    input.extend(
        Md5::digest([password, salt.as_bytes(), password].concat())
            .iter()
            .cycle()
            .take(password.len()),
    );
    let bits = 0..usize::BITS - password.len().leading_zeros();
    input.extend(bits.map(|bit| if password.len() >> bit & 1 == 1 { 0 } else { password[0] }));
    let mut digest = Md5::digest(input);
    for round in 0..1000 {
        let (first, last) =
            if round % 2 == 1 { (password, &digest[..]) } else { (&digest[..], password) };
        let salted = if round % 3 == 0 { &[] } else { salt.as_bytes() };
        digest = Md5::digest(
            [first, salted, if round % 7 == 0 { &[] } else { password }, last].concat(),
        );
    }
    let mut text = format!("$apr1${salt}$");
    for group in [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11].chunks(3) {
        let number =
            group.iter().fold(0, |number, at: &usize| number << 8 | usize::from(digest[*at]));
        text.extend((0..=group.len()).map(|digit| char::from(DIGITS[number >> (6 * digit) & 63])));
    }
    text
}
