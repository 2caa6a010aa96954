//! openraft behind the traits `RaftStorage` and `PeerTransport`.
//!
//! In: encoded commands from `submit` and calls of other members. Out: states on the `watch`, outcomes for the proposers,
//! the [`RaftStatus`]. It must not decide anything about the cluster or depend on the meaning of commands.

mod addresses;
mod contacts;
mod digests;
mod enrol;
mod error;
mod follow;
pub(crate) mod format;
mod grpc;
mod hand_over;
mod handle;
mod log_store;
mod machine;
mod network;
mod options;
mod peer_requests;
mod replay;
mod running;
mod seed;
mod server;
mod service;
mod snapshots;
mod status;
pub mod storage;
mod transport;
mod types;
pub mod voters;
mod wire;
mod writer;

#[doc(hidden)]
pub use digests::StateDigester;
pub use error::{FormatError, RaftError};
pub use grpc::GrpcTransport;
pub use handle::Raft;
pub use options::{RaftOptions, RaftTiming};
pub use peer_requests::{NoPeerRequests, PeerAnswer, PeerQuery, PeerRequestHandler};
pub use replay::read_stopped;
pub use running::read_running_state;
pub use seed::seed;
pub use server::{Identify, PeerServer};
pub use service::PeerService;
pub use status::{MemberStatus, RaftStatus};
pub use storage::{DiskStorage, MemoryStorage, RaftStorage};
pub use transport::{Admits, PeerReply, PeerRequest, PeerTransport, TransportError};
pub use types::{Member, Peer};
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
