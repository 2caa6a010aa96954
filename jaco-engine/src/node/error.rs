//! Errors that prevent the start of a node.

use std::{io, net::SocketAddr, path::PathBuf};

use jaco_control::rpc::SocketError;
use jaco_model::{
    error::ApiError,
    model::{InvalidName, NodeName},
};
use jaco_raft::pki::PkiError;
use jaco_state::seal::SealError;

/// An error that prevents the start of a node.
///
/// The texts name keys of `jacod.yaml`. In a program, these are the fields of [`NodeConfig`](super::NodeConfig) with the same
/// names; `node_name` is [`NodeConfig::named`](super::NodeConfig::named).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error("cannot {operation} the data directory {} (`data_dir` in jacod.yaml)", path.display())]
    DataDirectory {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// Another process uses the data directory.
    #[error("another daemon uses the data directory {}", .0.display())]
    DataDirectoryInUse(PathBuf),
    /// The host's name is not a valid node name.
    #[error("the host name cannot be used as a node name; set `node_name` in jacod.yaml")]
    HostName(#[source] InvalidName),
    /// The node has another name in its cluster.
    #[error(
        "this node is {member} in its cluster and cannot become {configured}; \
         set `node_name: {member}` in jacod.yaml"
    )]
    Renamed {
        /// The name in the cluster.
        member: NodeName,
        /// The name in the configuration.
        configured: NodeName,
    },
    /// The node cannot listen on a port.
    #[error("cannot listen on {address}; set another address with `{key}` in jacod.yaml")]
    Listen {
        /// The configuration key of the address.
        key: &'static str,
        /// The address.
        address: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
    /// The local socket cannot be opened.
    #[error(transparent)]
    Socket(#[from] SocketError),
    /// A file of the node is damaged.
    #[error("cannot read {}: the file is damaged", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The error of the parser.
        source: serde_json::Error,
    },
    /// The certificate of a member is missing.
    #[error("the certificate of node {node} is missing in {}", directory.display())]
    NoCertificate {
        /// The node.
        node: NodeName,
        /// The directory that should contain it.
        directory: PathBuf,
    },
    /// A certificate cannot be issued.
    #[error(transparent)]
    Enrol(#[from] jaco_raft::enrol::EnrolError),
    /// The private key of the mesh cannot be read or written.
    #[error(transparent)]
    MeshKey(#[from] jaco_net::mesh::KeyFileError),
    /// A certificate cannot be created or used.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// The data keys cannot be read or created.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The builder has no container engine.
    #[error("a node needs a container engine: pass one to `Builder::runtime`")]
    NoRuntime,
    /// The raft log cannot be opened.
    #[error("cannot open the raft log in the data directory")]
    Storage(#[source] jaco_raft::raft::storage::StorageError),
    /// This version cannot read the raft log of another one.
    #[error("this version of JACO cannot read the data of the node")]
    Unreadable(#[source] jaco_raft::raft::RaftError),
    /// Other members of the cluster are too old for a rolling upgrade to this version.
    #[error("cannot upgrade this node yet: {cause}; {advice}")]
    OutdatedMembers {
        /// The members, with their versions.
        cause: String,
        /// What the operator must do first.
        advice: String,
    },
    /// Raft cannot be started.
    #[error("cannot start raft")]
    Raft(#[source] jaco_raft::raft::RaftError),
    /// The backup in the data directory cannot be restored.
    #[error("cannot restore the backup in the data directory")]
    Restore(#[from] super::restore::RestoreError),
    /// The certificate store of the ingress cannot be read.
    #[error("cannot read the certificate store")]
    Certificates(#[source] jaco_ingress::CertStoreError),
}

impl From<NodeError> for ApiError {
    fn from(error: NodeError) -> Self {
        use std::error::Error as _;
        let mut api = Self::new(jaco_model::error::ErrorCode::Internal, error.to_string());
        let mut cause = error.source();
        while let Some(inner) = cause {
            let key = format!("cause{}", "'".repeat(api.details.len()));
            api = api.with(&key, inner);
            cause = inner.source();
        }
        api
    }
}
