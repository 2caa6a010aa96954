//! Encrypts the data keys of a cluster for recovery keys: the content of `keys.json`.

use jaco_model::model::{BackupRecipient, Digest};
use rustls::crypto::{
    aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_CHACHA20_POLY1305 as SUITE,
    hpke::{EncapsulatedSecret, Hpke as _, HpkePrivateKey, HpkePublicKey},
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{DataKeys, RecoverySecret};
use crate::error::BackupError;

/// Separates these messages from others that are encrypted for the same key.
const INFO: &[u8] = b"jaco backup: data keys";
/// Bytes of one data key with its id.
const ENTRY_BYTES: usize = 4 + 32;

/// The data keys of a cluster, encrypted for each recipient of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedKeys {
    recipients: Vec<SealedFor>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct SealedFor {
    recipient: BackupRecipient,
    /// Public key of this message, hexadecimal.
    encapsulated: String,
    /// The encrypted keys, hexadecimal.
    keys: String,
}

impl SealedKeys {
    /// Encrypts the data keys. They can only be opened together with the state that has this digest.
    ///
    /// # Errors
    /// [`BackupError::NoRecipient`] without any recipient, [`BackupError::Seal`].
    pub fn seal(
        keys: &DataKeys,
        recipients: &[BackupRecipient],
        snapshot: &Digest,
    ) -> Result<Self, BackupError> {
        if recipients.is_empty() {
            return Err(BackupError::NoRecipient);
        }
        let mut plain = Zeroizing::new(Vec::with_capacity(keys.len() * ENTRY_BYTES));
        for (id, key) in keys {
            plain.extend_from_slice(&id.to_be_bytes());
            plain.extend_from_slice(&key[..]);
        }
        let seal = |recipient: &BackupRecipient| -> Result<SealedFor, BackupError> {
            let public_key = HpkePublicKey(recipient.public_key.to_vec());
            let (EncapsulatedSecret(encapsulated), keys) =
                SUITE.seal(INFO, &snapshot.0, &plain, &public_key).map_err(BackupError::Seal)?;
            let encapsulated = hex::encode(encapsulated);
            let keys = hex::encode(keys);
            Ok(SealedFor { recipient: recipient.clone(), encapsulated, keys })
        };
        Ok(Self { recipients: recipients.iter().map(seal).collect::<Result<_, _>>()? })
    }

    /// Returns the recovery keys that open the data keys.
    pub(crate) fn recipients(&self) -> impl Iterator<Item = &BackupRecipient> {
        self.recipients.iter().map(|sealed| &sealed.recipient)
    }

    /// Opens the data keys.
    ///
    /// # Errors
    /// [`BackupError::WrongKey`] when the secret belongs to no recipient, [`BackupError::Unexpected`] when the keys
    /// belong to another state.
    pub(crate) fn open(
        &self,
        secret: &RecoverySecret,
        snapshot: &Digest,
    ) -> Result<DataKeys, BackupError> {
        let found = self.recipients.iter().find_map(|s| Some((s, secret.key_of(&s.recipient)?)));
        let Some((sealed, key)) = found else {
            let expected: Vec<_> = self.recipients().map(ToString::to_string).collect();
            let expected = expected.join(" or ");
            return Err(BackupError::WrongKey { expected });
        };
        let foreign = || BackupError::Unexpected { found: "data keys of another state".to_owned() };
        let encapsulated = hex::decode(&sealed.encapsulated).map_err(|_| foreign())?;
        let keys = hex::decode(&sealed.keys).map_err(|_| foreign())?;
        let secret_key = HpkePrivateKey::from(key.secret().to_vec());
        let plain = SUITE
            .open(&EncapsulatedSecret(encapsulated), INFO, &snapshot.0, &keys, &secret_key)
            .map_err(|_| foreign())?;
        read_keys(&Zeroizing::new(plain)).ok_or_else(foreign)
    }
}

fn read_keys(plain: &[u8]) -> Option<DataKeys> {
    let (entries, rest) = plain.as_chunks::<ENTRY_BYTES>();
    let read = |entry: &[u8; ENTRY_BYTES]| {
        let (id, key) = entry.split_first_chunk::<4>()?;
        let key: [u8; 32] = key.try_into().ok()?;
        Some((u32::from_be_bytes(*id), Zeroizing::new(key)))
    };
    if !rest.is_empty() {
        return None;
    }
    entries.iter().map(read).collect()
}
