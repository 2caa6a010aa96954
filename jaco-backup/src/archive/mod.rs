//! The archive of a backup.
//!
//! ```text
//! gzip member 1   the mark `JB` and the format in its header
//!   tar           meta.json, keys.json, snapshot.bin, contents/<digest> …
//! gzip member 2   empty, with the SHA-256 of everything before it in its header
//! ```
//! Every program that reads gzipped tar files can unpack it. In format 2, `snapshot.bin` and the contents are encrypted.

mod cipher;
mod frame;
mod meta;
mod read;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(test)]
pub(crate) mod tests;
mod write;

pub use frame::{FORMAT, check_archive};
pub use meta::{BackupMeta, BackupPart};
pub use read::BackupArchive;
pub use write::{BackupWriter, write_backup};

/// Name of the description of the backup.
const META: &str = "meta.json";
/// Name of the encrypted data keys.
const KEYS: &str = "keys.json";
/// Name of the state.
const SNAPSHOT: &str = "snapshot.bin";

/// Returns the name of a file of a manifest.
fn content_name(content: &jaco_model::model::Digest) -> String {
    format!("contents/{content}")
}
