//! Converts rows and their values to and from protobuf, for the log and for snapshots.
//!
//! Values of the manifest language and some rows of the first releases are stored as JSON, so their
//! serde form is a stored format. New data is declared in protobuf.

mod address;
mod certificates;
mod cluster;
mod cron;
mod deployment;
mod file;
mod history;
mod replica;
mod subnet;
mod tasks;
mod volumes;

use std::{collections::BTreeMap, fmt::Display, str::FromStr};

use jaco_model::{
    convert::{InvalidMessage, parse},
    json::decode_stored,
    model::{Digest, Sealed},
    pb,
};
use serde::{Serialize, de::DeserializeOwned};

/// Converts a value to and from protobuf. Reading checks all rules of the model.
pub trait Row: Sized {
    /// The stored form.
    type Message;
    /// Converts the value into its stored form.
    fn write(&self) -> Self::Message;
    /// Converts the stored form back.
    ///
    /// # Errors
    /// [`InvalidMessage`] if it breaks a rule of the model.
    fn read(message: Self::Message) -> Result<Self, InvalidMessage>;
}

impl<T: Row> Row for Box<T> {
    type Message = T::Message;
    fn write(&self) -> T::Message {
        T::write(self)
    }
    fn read(message: T::Message) -> Result<Self, InvalidMessage> {
        T::read(message).map(Self::new)
    }
}

/// Encodes a manifest value as JSON.
pub(crate) fn json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("a manifest value has only string keys and finite numbers")
}
/// Decodes the output of [`json`]. Refuses a field that this version does not know.
pub(crate) fn from_json<T: Serialize + DeserializeOwned>(
    field: &'static str,
    bytes: &[u8],
) -> Result<T, InvalidMessage> {
    decode_stored(bytes).map_err(|e| InvalidMessage::new(field, e))
}
/// Decodes a digest.
pub(crate) fn digest(field: &'static str, bytes: &[u8]) -> Result<Digest, InvalidMessage> {
    bytes.try_into().map(Digest).map_err(|_| InvalidMessage::new(field, "is not 32 bytes"))
}
/// Unwraps a required field.
pub(crate) fn required<T>(field: &'static str, value: Option<T>) -> Result<T, InvalidMessage> {
    value.ok_or_else(|| InvalidMessage::new(field, "is missing"))
}
/// Decodes an optional row.
pub(crate) fn optional<T: Row>(message: Option<T::Message>) -> Result<Option<T>, InvalidMessage> {
    message.map(T::read).transpose()
}
/// Converts the keys of a map to text.
pub(crate) fn text_keys<K: Display, V, W>(
    map: &BTreeMap<K, V>,
    value: impl Fn(&V) -> W,
) -> BTreeMap<String, W> {
    map.iter().map(|(k, v)| (k.to_string(), value(v))).collect()
}
/// Parses the keys that [`text_keys`] converted.
pub(crate) fn named_keys<K: FromStr<Err: Display> + Ord, V, W>(
    field: &'static str,
    map: BTreeMap<String, V>,
    value: impl Fn(V) -> Result<W, InvalidMessage>,
) -> Result<BTreeMap<K, W>, InvalidMessage> {
    map.into_iter().map(|(k, v)| Ok((parse(field, &k)?, value(v)?))).collect()
}
/// Decodes an enumeration. Refuses a number that this version does not know.
pub(crate) fn enumeration<P: TryFrom<i32>>(
    field: &'static str,
    number: i32,
) -> Result<P, InvalidMessage> {
    P::try_from(number).map_err(|_| InvalidMessage::new(field, format!("{number} is not known")))
}

impl Row for Sealed {
    type Message = pb::SealedValue;
    fn write(&self) -> pb::SealedValue {
        pb::SealedValue { key_id: self.key_id, bytes: self.bytes.to_vec() }
    }
    fn read(m: pb::SealedValue) -> Result<Self, InvalidMessage> {
        Ok(Self { key_id: m.key_id, bytes: m.bytes.into() })
    }
}

impl Row for (Digest, Sealed) {
    type Message = pb::DocumentRow;
    fn write(&self) -> pb::DocumentRow {
        pb::DocumentRow { digest: self.0.0.to_vec(), sealed: Some(self.1.write()) }
    }
    fn read(m: pb::DocumentRow) -> Result<Self, InvalidMessage> {
        Ok((digest("digest", &m.digest)?, Sealed::read(required("sealed", m.sealed)?)?))
    }
}
