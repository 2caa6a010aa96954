//! The gRPC services.
//!
//! In: requests over the local socket, TLS, or in process. Out: answers and streams. The gate authorizes a request
//! before its handler runs. Handlers translate between messages and the model, get a command from
//! [`admission`](crate::admission) and pass it to [`submit`](jaco_raft::submit). They must not decide anything themselves
//! or depend on container engines.

mod access;
mod api;
mod backups;
mod certificates;
mod cluster;
mod deployments;
mod edge;
mod exec;
mod files;
mod images;
mod local_view;
mod logs;
mod monitoring;
mod networks;
mod nodes;
mod relay;
mod repos;
mod routes;
mod status;
mod tasks;
mod transport;
mod updates;
mod upgrades;
mod volumes;

pub use api::{Api, ClusterInit, CreatedCluster, Joined, Membership};
pub use backups::prepare as prepare_backup;
pub use cluster::rekey::ClusterKeys;
#[doc(hidden)]
pub(crate) use deployments::{apply::AllowedHazards, revisions::ReviewedCommand};
pub use edge::OwnEdge;
pub use exec::containers::{
    Archive, CommandInput, CommandOutput, Containers, Duplex, IncomingArchive, Measurement,
    RunningCommand,
};
pub use files::contents::fetch as fetch_content;
pub use images::fetch as fetch_image;
pub(crate) use images::is_on_any_node;
pub use images::list_unregistered as list_unregistered_images;
pub use images::{ImagePieces, IncomingImage, MissingParts, OwnImages};
pub use local_view::{LocalView, UnreportedObservations};
pub use logs::{LogSource, ReplicaLogLine, ReplicaLogQuery, ReplicaOutput};
pub use monitoring::{
    OwnMonitoring,
    notifications::open_channel,
    problems::{MissingLeader, find_missing_leader, list_symptoms},
    remedies::check_remedies_for_message,
};
pub use networks::doctor::Doctor;
pub use networks::mesh::OwnMesh;
pub use nodes::join::Gate;
pub use relay::JoinedPeers;
pub use relay::Peers;
pub(crate) use relay::relayed;
pub use routes::serving::OwnServing;
pub use routes::serving::{ask_if_drained, is_drained};
pub use status::outdated::silent_for;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub use transport::connection::from_member;
pub use transport::connection::{Accepted, duplex, from_visitors, local, remote};
pub(crate) use transport::gate::Delegation;
pub use transport::server::{Server, client};
pub use transport::unix::{SocketError, UnixSocket};
pub use upgrades::{OwnUpgrade, UpgradeChange};
pub use volumes::backups::read_reachable_repositories;
pub use volumes::data::{
    BackupListQuery, ProposedTarget, ReportedProgress, TransferEstimate, VolumeChunks, VolumeData,
    chunks::{VolumeStreamItem, interrupt_chunks, poll_in_background, require_end},
    reach_volume_data,
};
pub use volumes::drills::run_drill;
