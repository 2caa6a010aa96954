//! Sealing of secrets at rest.
//!
//! In: plain bytes and their context. Out: `Sealed` values, the only form in which the log, snapshots and backups
//! contain secrets. The data keys of the cluster are in memory and, wrapped by the node's own key, on disk. Keys and
//! plain values must never be printed, not even for debugging.

mod cipher;
mod keyring;
mod text;

pub use keyring::{DataKey, Keyring};

use std::path::PathBuf;

/// Context of container documents.
pub const CONTAINER: &str = "container";
/// Context of the manifests that define inactive services.
pub const MANIFEST: &str = "manifest";
/// Context of secrets and configs of the cluster.
pub const FILE: &str = "file";
/// Context of logins at image registries.
pub const REGISTRY_LOGIN: &str = "registry-login";
/// Context of the files that are sent with manifests.
pub const CONTENT: &str = "content";
/// Context of the private keys of certificates that are served to clients.
pub const CERTIFICATE: &str = "certificate";
/// Context of credentials of accounts at CAs.
pub const ACCOUNT: &str = "acme-account";
/// Context of the passwords that routes require from clients.
pub const ROUTE_PASSWORD: &str = "route-password";
/// Context of the options of drivers, and of the values of headers.
pub const OPTION: &str = "option";
/// Context of the CA's private key.
pub const CA: &str = "ca";
/// Context of the last output of failed containers.
pub const LOG_TAIL: &str = "log-tail";
/// Context of the addresses and keys of notification targets.
pub const NOTIFICATION: &str = "notification";
/// Context of the setting `traefik_config`.
pub const TRAEFIK_CONFIG: &str = "traefik-config";
/// Context of the credentials, keys and variables of a Git repository.
pub const REPO: &str = "repo";

/// An error of sealing or opening a value, or of storing a key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SealError {
    /// A key file cannot be read or written.
    #[error("cannot {operation} {path}", path = path.display())]
    Io {
        /// `read`, `write`, `list` or `create`.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// A file does not contain a key.
    #[error("{path} is not a key file, or is damaged", path = path.display())]
    BadKeyFile {
        /// The file.
        path: PathBuf,
    },
    /// A wrapped data key was not wrapped by this node's key.
    #[error("{path} was not wrapped by this node's key", path = path.display())]
    ForeignKeyFile {
        /// The file.
        path: PathBuf,
    },
    /// The value is sealed with a data key that this node does not have.
    #[error("data key {key_id} is not available on this node")]
    UnknownKey {
        /// The id of the key.
        key_id: u32,
    },
    /// This node has another data key with the same id.
    #[error("data key {key_id} differs from the key with the same id on this node")]
    KeyMismatch {
        /// The id of the key.
        key_id: u32,
    },
    /// The bytes were changed, or belong to another context.
    #[error("a sealed value of context {context:?} cannot be decrypted: it was changed or moved")]
    DoesNotOpen {
        /// The requested context.
        context: String,
    },
}
