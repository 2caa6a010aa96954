//! Metrics and health checks of a node.
//!
//! In: values that the parts of the node have anyway. Out: a [`MetricsSnapshot`] as text for Prometheus, and whether
//! the node is ready, with the reason if it is not. This module must not change the node. It waits for nothing
//! but the mesh device, and for that only a limited time.

pub(super) mod counters;
mod health;
mod ingress;
mod ready;
mod serve;
mod text;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use jaco_control::rpc::Membership;
use jaco_ingress::proxy::{RouteKey, RouteStats};
use jaco_model::{
    model::{
        CopyRole, DeploymentName, MeshStatus, NodeName, ReplicaState, ServiceName,
        VolumeBackupStatus, VolumeCopy, VolumeExposure,
    },
    pb,
};
use jaco_net::dns::QueryOutcome;
use prometheus_client::metrics::histogram::Histogram;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

pub use ready::NotReady;
pub(super) use serve::{MetricsListener, serve};

use self::{
    counters::NodeCounters,
    ready::{ReadinessInputs, check},
};
use super::{
    ingress::served::NodeIngress, network::mesh_api::MeshControllerWatch,
    status::readiness::Readiness,
};
use crate::backup::schedule::last_backup;

/// Maximum time for an answer of the mesh device.
const MESH_DEVICE_TIMEOUT: Duration = Duration::from_secs(2);

/// The metrics of a node at one moment.
#[derive(Debug)]
struct MetricsSnapshot {
    version: &'static str,
    ready: bool,
    repairs: u64,
    queries: BTreeMap<&'static str, u64>,
    /// Counters of each route.
    routes: BTreeMap<RouteKey, RouteStats>,
    /// `None` if the node has no mesh, or the device does not answer.
    mesh: Option<MeshStatus>,
    /// `None` while the node does not belong to a cluster.
    member: Option<MemberMetrics>,
    health: Vec<health::GaugeFamily>,
}

/// Metrics that only members have.
#[derive(Debug)]
struct MemberMetrics {
    term: u64,
    commit: u64,
    applied: u64,
    leads: bool,
    commits: Histogram,
    replicas: BTreeMap<&'static str, u64>,
    /// Expiry of each domain's certificate, in seconds of Unix time.
    certificates: BTreeMap<String, u64>,
    /// The last scheduled backup. Absent before the first one, and without a schedule.
    backup: Option<pb::ScheduledBackup>,
    /// Number of scheduled backups that have failed in a row on this node.
    backup_failures: u32,
    /// True for each scheduled service whose last run has failed.
    run_failures: BTreeMap<(DeploymentName, ServiceName), bool>,
    standing_copies: Vec<VolumeCopy>,
    volume_backups: Vec<VolumeBackupStatus>,
    exposure: Vec<VolumeExposure>,
}

/// Reads the metrics and the readiness of a node.
pub(crate) struct NodeObserver {
    pub(crate) node: NodeName,
    pub(crate) version: &'static str,
    pub(crate) membership: watch::Receiver<Option<Arc<Membership>>>,
    /// Progress of the node since its start.
    pub(crate) readiness: watch::Receiver<Readiness>,
    pub(crate) mesh: MeshControllerWatch,
    pub(crate) counters: Arc<NodeCounters>,
    pub(crate) monitoring: Arc<super::monitoring::NodeMonitoring>,
    pub(crate) clock: Arc<dyn jaco_raft::clock::Clock>,
    pub(crate) node_ingress: NodeIngress,
}

impl fmt::Debug for NodeObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Observer({})", self.node)
    }
}

impl NodeObserver {
    /// Returns the current metrics in the text format of Prometheus.
    pub(crate) async fn text(&self) -> String {
        text::encode_metrics(self.read().await)
    }

    /// Checks that the node can do its work.
    pub(crate) fn check_ready(&self) -> Result<(), NotReady> {
        let membership = self.membership.borrow().clone();
        let Some(membership) = membership else { return Err(NotReady::NoCluster) };
        let raft = membership.raft.status().borrow().clone();
        let state = membership.state.newest();
        let has_lease = Instant::now() < membership.lease.borrow().fence_at();
        check(&ReadinessInputs {
            start: &self.readiness.borrow(),
            raft: &raft,
            node: state.node(membership.id).map(|node| &**node),
            has_lease,
        })
    }

    async fn read(&self) -> MetricsSnapshot {
        let controller = self.mesh.borrow().clone();
        let mesh = match controller {
            None => None,
            Some(controller) => match timeout(MESH_DEVICE_TIMEOUT, controller.status()).await {
                Ok(Ok(status)) => Some(status),
                Ok(Err(error)) => {
                    tracing::debug!(%error, "cannot read the status of the mesh device");
                    None
                }
                Err(_) => None,
            },
        };
        let queries = &self.counters.queries;
        MetricsSnapshot {
            version: self.version,
            ready: self.check_ready().is_ok(),
            repairs: self.counters.repairs.load(Ordering::Relaxed),
            queries: QueryOutcome::ALL.map(|o| (o.as_str(), queries.of(o))).into(),
            routes: self.node_ingress.ingress.stats(),
            mesh,
            health: self.read_health(),
            member: self.membership.borrow().as_deref().map(read_member),
        }
    }
}

fn read_member(membership: &Membership) -> MemberMetrics {
    let raft = membership.raft.status().borrow().clone();
    let state = membership.state.newest();
    // States without replicas are reported as 0, so that no time series disappears.
    let mut replicas: BTreeMap<_, _> = ReplicaState::ALL.map(|state| (state.as_str(), 0)).into();
    for replica in state.replicas_on(membership.id) {
        *replicas.entry(replica.observed.state.as_str()).or_default() += 1;
    }
    MemberMetrics {
        term: raft.term,
        commit: raft.commit,
        applied: raft.applied,
        leads: raft.is_leader,
        commits: membership.submitter.commits(),
        replicas,
        certificates: (state.certificates().iter())
            .filter(|(domain, _)| !state.is_unused(domain))
            .map(|(domain, certificate)| (domain.to_string(), certificate.not_after.0 / 1000))
            .collect(),
        backup: state.backup_settings().schedule.as_ref().and_then(|_| last_backup(&state)),
        backup_failures: membership.board.backups().map_or(0, |task| task.failures),
        run_failures: jaco_state::summary::last_run_failures(&state),
        volume_backups: state.backup_statuses().cloned().collect(),
        exposure: state.assess_volumes(),
        standing_copies: state
            .copies()
            .filter(|copy| copy.role == CopyRole::Standing)
            .cloned()
            .collect(),
    }
}
