//! Contains the replicated state: an immutable value of typed tables and their indexes.
//!
//! Applying a command returns a new [`State`]. Readers may keep an `Arc<State>` as long as they need it. Only
//! `command` changes the state, through a transaction.

mod addresses;
mod certificates;
#[cfg(any(test, feature = "testing"))]
mod compare;
mod digest;
mod edge;
mod entrances;
mod failed_replicas;
mod fence;
mod gaps;
mod guards;
mod history;
mod incarnation;
mod index;
mod listeners;
mod local_view;
mod modes;
mod monitoring;
mod node_names;
mod owners;
mod repos;
mod revision;
mod rollout;
pub mod row;
mod rules;
mod runs;
mod shared;
pub mod snapshot;
mod subnets;
mod table;
mod tasks;
mod traefik;
mod transaction;
mod updates;
mod view;
mod volumes;

use std::{net::IpAddr, sync::Arc};

use imbl::{OrdMap, OrdSet};
use ipnet::IpNet;
use jaco_model::model::{
    AccessSettings, AuditEvent, BackupSettings, ClusterId, CopyId, Deployment, DeploymentName,
    Digest, Domain, FileId, Identity, JoinToken, NamedFile, NetworkName, Node, NodeId, NodeName,
    OperatorToken, Protocol, Replica, ReplicaEvent, ReplicaId, RepoName, Sealed, ServiceName,
    Settings, StorageName, StoredCertificate, Subnet, SubnetKey, Timestamp, UpdateSettings,
    VirtualAddress, VirtualAddressKey, VolumeBackupStatus, VolumeCopy,
};

pub use addresses::AddressCount;
pub(crate) use addresses::ReleasedAddress;
pub use certificates::{Issuance, Published};
pub use digest::StateDigest;
pub use edge::{AddressAssignment, AddressTenure, EdgeReport, EdgeState, FloatingReport};
pub use entrances::ServedEntrance;
pub use fence::{JOB_FENCE_DELAY, is_cut_off};
pub use guards::{WeakenedAddress, list_weakened_addresses};
pub use history::has_same_content;
pub(crate) use incarnation::first_position;
pub use listeners::{ClosedListeners, port_name};
pub(crate) use modes::DeploymentMode;
pub use modes::PreviewLease;
pub use monitoring::{
    EntranceFailure, FailingEntrance, MonitoringState, OpenProblem, StateDifference, StoredTarget,
    WrongClock,
};
pub(crate) use owners::list_claims;
pub use owners::{ResourceUsers, covers};
pub use repos::{
    AppliedCommit, BranchRecord, BuildRecord, CommitApproval, Intervention, RefusalKind,
    RepoSettings, StackFingerprint, StackKey, StackProgress, StackRecord, StoredRepo,
};
pub(crate) use revision::{RevisionContent, UndoneUpdate};
pub use revision::{StoredRevision, StoredService};
pub use rollout::{RolloutFloor, rollout_floor};
pub use rollout::{needed_revisions, was_rolled_back};
pub use rules::Rules;
pub use table::{RowChange, Table};
pub use tasks::{InactiveServices, TaskDefinition};
pub use traefik::StoredTraefikConfig;
pub use transaction::{Transaction, payload};
pub use updates::{
    CandidateBuild, CheckFailure, ImageFinding, OpenDataRollback, PendingSafetyPoint,
    RevisionUpdate, SafetyPointPart, SafetyStage, StoredSafetyPoint, TagVerdict, UpdateRecord,
};
pub use view::TokenMatch;
pub use volumes::copies::Tombstone;
pub use volumes::deletion::FULL_DISK_GRACE;
pub(crate) use volumes::exposure::{BackupPlace, find_coverage};
pub use volumes::history::{DataHistory, DataWriter, SavedVersion, ServiceImages};
pub use volumes::instant::InstantGroup;
pub use volumes::of_replicas::ReplicaVolume;
pub(crate) use volumes::protection::VolumeProtection;
pub use volumes::protection::{find_retention_rule, keeps_fewer};
pub use volumes::transfer::{
    BackupOperation, CloneDestination, CopyOrigin, FailoverOperation, RestoreOperation, Transfer,
    TransferOperation,
};
pub use volumes::transfers::unbind_from_paths;
pub(crate) use volumes::transfers::unbind_from_replaced_paths;
pub use volumes::transfers::{DataGroup, misses_volume};
pub use volumes::{DataLoss, Disposal, RestoreCheck, StorageCondition, VolumeRecord};
pub use volumes::{
    ServiceInForce, host_path_name, is_anonymous_name, is_host_path, key_in_revision,
    parse_anonymous_id,
};

/// The row that exists once a cluster is initialised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// The ID of the cluster.
    pub id: ClusterId,
    /// CA certificate, PEM.
    pub ca_pem: String,
    /// CA private key, sealed.
    pub ca_key: Sealed,
    /// Creation time.
    pub created_at: Timestamp,
    /// Stored for compatibility, and never consulted: [`State::rules`] decides from the versions of the nodes.
    pub feature_level: u32,
    /// Highest node number ever given out.
    pub last_node: u64,
    /// Highest sequence of an audit event ever given out.
    pub last_audit: u64,
    /// Highest sequence of a replica event ever given out.
    pub last_event: u64,
    /// The data key that new values are sealed with.
    pub data_key: u32,
    /// True if a node was removed since that key was created. The key must then be replaced.
    pub key_due: bool,
    /// Highest number of a data key ever given out.
    pub last_key: u32,
    /// Time of the last restoration from a backup, in seconds since 1970; 0 if there was none.
    pub incarnation: u64,
}

/// A sealed container document and how many revisions and replicas refer to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Document {
    /// The ciphertext.
    pub sealed: Sealed,
    /// Number of references. The document is deleted with the last one.
    pub references: u32,
}

/// The hash of a token that was replaced by `rotate` or issued again after it was revoked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetiredToken {
    /// Its former holder.
    pub identity: Identity,
    /// Raft index at which it was retired. The oldest are deleted first.
    pub index: u64,
}

/// The whole replicated state at one raft index.
#[derive(Debug, Clone, Default)]
pub struct State {
    /// Raft index of the last applied entry.
    pub(crate) index: u64,
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) backup_settings: Arc<BackupSettings>,
    pub(crate) access_settings: Arc<AccessSettings>,
    pub(crate) traefik_config: Option<Arc<StoredTraefikConfig>>,
    /// The nodes of the cluster.
    pub nodes: Table<NodeId, Node>,
    pub(crate) tokens: Table<Identity, OperatorToken>,
    /// Hashes of replaced tokens. A request with such a token gets `token_revoked`.
    pub(crate) retired_tokens: Table<Digest, RetiredToken>,
    pub(crate) join_tokens: Table<Digest, JoinToken>,
    pub(crate) documents: Table<Digest, Document>,
    /// Secrets and configs of the cluster.
    pub(crate) files: Table<FileId, NamedFile>,
    /// The deployments.
    pub deployments: Table<DeploymentName, Deployment>,
    pub(crate) revisions: Table<(DeploymentName, u64), StoredRevision>,
    /// The replicas of all deployments.
    pub replicas: Table<ReplicaId, Replica>,
    /// The definitions of the replicas that are one-off tasks.
    pub(crate) tasks: Table<ReplicaId, TaskDefinition>,
    pub(crate) inactive_services: Table<DeploymentName, InactiveServices>,
    /// The last states of failed containers that are gone, by replica and generation.
    pub(crate) failed_replicas: Table<(ReplicaId, u64), Replica>,
    /// By name and node: a global service has a volume of the same name on every node.
    pub(crate) volumes: Table<(StorageName, NodeId), VolumeRecord>,
    /// Volumes of one replica each, by their path in its container.
    pub(crate) replica_volumes: Table<(ReplicaId, String), ReplicaVolume>,
    /// The raft index at which each replica with such volumes was told to stop.
    pub(crate) volumes_left_at: Table<ReplicaId, u64>,
    /// Running and recent transfers of volumes, by id.
    pub(crate) transfers: Table<String, Transfer>,
    /// Copies of volumes, by id.
    pub(crate) copies: Table<CopyId, VolumeCopy>,
    /// The results of backups, by the names of their volumes.
    pub(crate) volume_backups: Table<StorageName, VolumeBackupStatus>,
    /// The directories of copies that nodes must delete, by node and name.
    pub(crate) tombstones: Table<(NodeName, CopyId), Tombstone>,
    /// The rules for the copies and backups of volumes, by their owners and their names.
    pub(crate) protections: Table<(DeploymentName, StorageName), VolumeProtection>,
    /// What is known about data, by the id of its lineage.
    pub(crate) data_histories: Table<String, DataHistory>,
    /// Notifications and filling disks.
    pub(crate) monitoring: Arc<MonitoringState>,
    /// The floating address, the DNS records and the witnesses.
    pub(crate) edge: Arc<EdgeState>,
    /// The Git repositories from which the cluster deploys.
    pub(crate) repos: Table<RepoName, StoredRepo>,
    /// The checks of images, and the safety points.
    pub(crate) updates: Table<DeploymentName, UpdateRecord>,
    pub(crate) update_settings: Arc<UpdateSettings>,
    /// The deployments that are in maintenance or are previews.
    pub(crate) modes: Table<DeploymentName, DeploymentMode>,
    /// Data that operators have given up, by service.
    pub(crate) data_losses: Table<(DeploymentName, ServiceName), DataLoss>,
    /// The nodes whose volumes from before they joined are recorded.
    pub(crate) inventoried_nodes: Table<NodeId, ()>,
    /// The owners of the networks, domains and certificates that several deployments use, by names such as `network:proxy`.
    pub(crate) owners: Table<String, DeploymentName>,
    /// Blocks of addresses in use and in quarantine.
    pub(crate) subnets: Table<SubnetKey, Subnet>,
    /// Virtual addresses of services.
    pub(crate) virtual_addresses: Table<VirtualAddressKey, VirtualAddress>,
    /// The virtual addresses that clients may still have cached.
    pub(crate) released_addresses: Table<IpAddr, ReleasedAddress>,
    /// The certificate of each domain.
    pub(crate) certificates: Table<Domain, StoredCertificate>,
    /// The progress of each domain whose certificate a CA issues.
    pub(crate) issuances: Table<Domain, Issuance>,
    /// The credentials of accounts at CAs, by directory and e-mail address.
    pub(crate) acme_accounts: Table<(String, String), Sealed>,
    /// The listeners that each node could not open.
    pub closed_listeners: Table<NodeId, ClosedListeners>,
    pub(crate) events: Table<u64, ReplicaEvent>,
    /// The audit log, by sequence number.
    pub audit: Table<u64, AuditEvent>,
    /// Outcomes of the latest client requests, by request id.
    pub(crate) requests: Table<String, Remembered>,

    // Indexes: derived from the tables and rebuilt from them when a snapshot is read.
    pub(crate) node_names: OrdMap<NodeName, NodeId>,
    /// Hashes of the tokens in the table, also of revoked ones.
    pub(crate) token_hashes: OrdMap<Digest, Identity>,
    pub(crate) replicas_by_node: OrdSet<(NodeId, ReplicaId)>,
    pub(crate) events_by_replica: OrdSet<(ReplicaId, u64)>,
    /// (domain, path) of every route in force.
    pub(crate) routes: OrdMap<(String, String), DeploymentName>,
    /// Published ports in force.
    pub(crate) ports: OrdMap<(u16, Protocol), DeploymentName>,
    /// Number of replicas that each node must run.
    pub(crate) load: OrdMap<NodeId, u32>,
    pub(crate) subnets_by_node: OrdSet<(NodeId, DeploymentName, NetworkName)>,
    /// Blocks by address. They do not overlap.
    pub(crate) subnets_by_address: OrdMap<IpNet, SubnetKey>,
    /// Blocks in quarantine, in the order of their release.
    pub(crate) quarantine: OrdSet<(u64, SubnetKey)>,
    /// The owner of each virtual address. No address has two owners.
    pub(crate) services_by_address: OrdMap<IpAddr, VirtualAddressKey>,
    /// The usage of each configured address pool.
    pub(crate) blocks: subnets::Blocks,
}

/// The outcome of a client request, stored so that a retry changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remembered {
    /// Raft index at which it was applied. The oldest are deleted first.
    pub index: u64,
    /// The outcome.
    pub outcome: crate::command::Outcome,
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod unreadable_tests;
