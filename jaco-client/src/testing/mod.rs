//! A fake cluster in memory. It serves the whole API from plain tables, without a node.
//!
//! [`FakeCluster::edit`] changes the tables, and open streams receive every change. A call that changes something is
//! recorded and changes the tables in the simplest way. The fake does not schedule replicas: the services of a new
//! deployment run at once. A deleted deployment is gone at once, unless the tables have replicas of it.

mod absent;
mod backups;
mod certificates;
mod containers;
mod deployments;
mod files;
mod images;
mod members;
mod modes;
mod monitoring;
mod networks;
mod protection;
mod recovery;
mod serve;
#[cfg(feature = "tls")]
mod serve_tls;
mod services;
mod streams;
mod transfers;
mod upgrades;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex},
};

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::ApiError,
    model::{
        AuditEvent, ClusterStatus, DeploymentName, DeploymentStatus, OperatorToken, ReplicaEvent,
        ReplicaId, ReplicaStatus,
    },
    sync::LockExt as _,
};
pub use monitoring::MonitoringTables;
use tokio::sync::watch;
pub use transfers::TransferTables;

pub use jaco_model::pb;

/// The state of the fake cluster.
#[derive(Debug, Default)]
pub struct Tables {
    /// Response of `cluster_status`.
    pub cluster: ClusterStatus,
    /// Nodes.
    pub nodes: Vec<pb::NodeSummary>,
    /// State of the mesh interface of each node.
    pub meshes: BTreeMap<String, pb::MeshStatus>,
    /// The reason why no node reports its mesh.
    pub silent: Option<String>,
    /// Deployments.
    pub deployments: BTreeMap<DeploymentName, DeploymentStatus>,
    /// Replicas.
    pub replicas: BTreeMap<ReplicaId, ReplicaStatus>,
    /// Revisions by deployment, newest first.
    pub history: BTreeMap<DeploymentName, Vec<pb::RevisionSummary>>,
    /// Manifests by deployment, as JSON.
    pub documents: BTreeMap<DeploymentName, String>,
    /// Manifests of specific revisions, which take precedence over `documents`.
    pub revision_documents: BTreeMap<(DeploymentName, u64), String>,
    /// Differences that an apply returns.
    pub differences: Vec<pb::Difference>,
    /// Warnings that an apply, a rollback and a scale return. An apply fails with `confirmation_required` if they describe
    /// a hazard ([`Hazard::to_warning`](crate::Hazard::to_warning)) that it does not allow.
    pub warnings: Vec<Diagnostic>,
    /// The request of the last apply, also of a dry run or a refused apply.
    pub last_apply: Option<pb::ApplyRequest>,
    /// State transitions of replicas.
    pub events: Vec<ReplicaEvent>,
    /// Log lines.
    pub logs: Vec<pb::LogBatch>,
    /// Audit events.
    pub audit: Vec<AuditEvent>,
    /// Tokens.
    pub tokens: Vec<OperatorToken>,
    /// Secrets and configs, by kind and name.
    pub files: BTreeMap<(i32, String), pb::FileSummary>,
    /// Logins at registries, by registry.
    pub registry_logins: BTreeMap<String, pb::RegistryLoginRequest>,
    /// Networks.
    pub networks: Vec<pb::NetworkSummary>,
    /// Volumes. Their sizes are reported only to a call that measures.
    pub volumes: Vec<pb::VolumeSummary>,
    /// Published ports.
    pub ports: Vec<pb::PortSummary>,
    /// Compose file of the last apply.
    pub compose: String,
    /// Files that were sent with manifests, by digest.
    pub contents: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Images.
    pub images: Vec<pb::ImageSummary>,
    /// Images of nodes, as a prune returns them.
    pub pruned_images: Vec<pb::PrunedNode>,
    /// Ids of the images that need not be sent.
    pub image_ids: BTreeSet<String>,
    /// Digests of the layers that need not be sent.
    pub image_layers: BTreeSet<Vec<u8>>,
    /// Received files of images, by digest.
    pub image_files: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Breaks the next push after this number of bytes.
    pub push_breaks_after: Option<usize>,
    /// Nodes that do not answer calls for images.
    pub silent_nodes: Vec<String>,
    /// Certificates, by domain.
    pub certificates: BTreeMap<String, pb::CertificateSummary>,
    /// Routes that nodes report for a domain.
    pub served: Vec<pb::NodeRoutes>,
    /// Listeners of every node.
    pub listeners: Vec<pb::Listener>,
    /// Settings.
    pub settings: BTreeMap<String, String>,
    /// The archive of a backup.
    pub backup: Vec<u8>,
    /// Status of scheduled backups.
    pub backup_schedule: pb::BackupStatusResponse,
    /// Errors for the next calls, in order.
    pub refusals: VecDeque<ApiError>,
    /// Every call with its name and main arguments.
    pub calls: Vec<String>,
    /// The `authorization` header of every call.
    pub authorizations: Vec<Option<String>>,
    /// Resource usage of nodes and replicas.
    pub usage: Vec<pb::UsageReport>,
    /// Status of each node for upgrades. A node without one runs a version that does not know the call.
    pub upgrades: BTreeMap<String, pb::NodeUpgrade>,
    /// The versions that nodes report after their next upgrades, in order. An upgrade to the present one was reverted.
    /// Without one, a node cannot upgrade itself.
    pub next_versions: VecDeque<String>,
    /// Diagnostic reports of nodes.
    pub reports: Vec<pb::DoctorReport>,
    /// Output of commands, in order. Without an exit code the command keeps running.
    pub command: Vec<pb::ExecOutput>,
    /// Input that commands received: standard input as text, other inputs as words.
    pub typed: Vec<String>,
    /// Files of every container, by path.
    pub paths: BTreeMap<String, pb::PathInfo>,
    /// Archives of the paths of every container. Copying into a container adds one.
    pub archives: BTreeMap<String, Vec<u8>>,
    /// True when streams with `follow` stay open until `cut` changes.
    pub stays: bool,
    /// Breaks every open stream when it changes.
    pub cut: u64,
}

/// A fake cluster in memory. Clones share its state.
#[derive(Debug, Clone)]
pub struct FakeCluster {
    tables: Arc<Mutex<Tables>>,
    transfers: Arc<Mutex<TransferTables>>,
    /// Wakes the streams that follow a transfer.
    transfer_changes: watch::Sender<()>,
    monitoring: Arc<Mutex<MonitoringTables>>,
    /// The text of the setting `traefik_config`. [`Tables`] cannot grow, because users construct it.
    traefik_config: Arc<Mutex<Option<String>>>,
    version: watch::Sender<u64>,
}

impl Default for FakeCluster {
    fn default() -> Self {
        Self {
            tables: Arc::default(),
            transfers: Arc::default(),
            transfer_changes: watch::Sender::new(()),
            monitoring: Arc::default(),
            traefik_config: Arc::default(),
            version: watch::Sender::new(1),
        }
    }
}

impl FakeCluster {
    /// Changes the tables. Open streams receive the change.
    pub fn edit<T>(&self, change: impl FnOnce(&mut Tables) -> T) -> T {
        let value = change(&mut self.tables.lock_anyway());
        self.version.send_modify(|v| *v += 1);
        value
    }

    /// Reads the tables.
    pub fn read<T>(&self, look: impl FnOnce(&Tables) -> T) -> T {
        look(&self.tables.lock_anyway())
    }

    /// Adds a deployment.
    pub fn insert(&self, deployment: DeploymentStatus) {
        self.edit(|t| t.deployments.insert(deployment.name.clone(), deployment));
    }

    /// Adds a replica.
    pub fn insert_replica(&self, replica: ReplicaStatus) {
        self.edit(|t| t.replicas.insert(replica.id.clone(), replica));
    }

    /// Adds an error for the next call.
    pub fn refuse(&self, error: ApiError) {
        self.edit(|t| t.refusals.push_back(error));
    }

    /// Returns every call so far.
    #[must_use]
    pub fn calls(&self) -> Vec<String> {
        self.read(|t| t.calls.clone())
    }
}
