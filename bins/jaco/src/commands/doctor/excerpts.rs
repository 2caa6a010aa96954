//! Selects what a support bundle says about applications.
//!
//! Reasons and errors may quote a container or a hook, and these can print secrets. The types here
//! therefore list what is included, so that a new field stays out until it is added.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::{
    error::ErrorCode,
    model::{
        ClusterProblem, CopyRole, DeploymentName, DeploymentState, DeploymentStatus, Health,
        NodeName, ProblemKind, ReplicaId, ReplicaState, ReplicaStatus, RolloutPhase, ServiceName,
        ServiceStatus, Timestamp, TransferKind, TransferPhase, VolumeCopy, VolumeDetails,
        VolumeKind, VolumeOrigin, VolumeRef, VolumeState, VolumeTransfer,
    },
};
use serde::Serialize;

/// The settings whose values cannot carry a secret, unlike URLs and free text.
const SHOWN_SETTINGS: &[&str] = &[
    "address_pools",
    "audit_retention",
    "backup_keep",
    "backup_s3_style",
    "backup_schedule",
    "default_placement",
    "dns_name",
    "drill_schedule",
    "floating_address",
    "load_balancer_delay",
    "mesh_pool",
    "node_down_grace",
    "node_replica_limit",
    "protected_ports",
    "revision_retention",
    "rollout_step_timeout",
    "safety_point_retention",
    "service_pool",
    "updates",
    "updates_min_age",
    "updates_timezone",
    "volume_backup_download_budget",
    "volume_backup_schedule",
    "voter_replace_after",
];

/// Reduces all other settings to whether they are set.
pub(super) fn mask_settings(mut settings: BTreeMap<String, String>) -> BTreeMap<String, String> {
    for (key, value) in &mut settings {
        if !value.is_empty() && !SHOWN_SETTINGS.contains(&key.as_str()) {
            "(set)".clone_into(value);
        }
    }
    settings
}

#[derive(Serialize)]
pub(super) struct ProblemExcerpt {
    id: String,
    kind: ProblemKind,
    critical: bool,
    title: String,
    /// Only for problems of the cluster itself.
    cause: Option<String>,
    effects: BTreeSet<String>,
    since: Timestamp,
    recovered_at: Option<Timestamp>,
    ended_at: Option<Timestamp>,
}

impl From<ClusterProblem> for ProblemExcerpt {
    fn from(problem: ClusterProblem) -> Self {
        let is_of_cluster = matches!(
            problem.kind,
            ProblemKind::NoLeader
                | ProblemKind::NodeDown
                | ProblemKind::DiskFilling
                | ProblemKind::Clock
                | ProblemKind::StateDiffers
        );
        Self {
            id: problem.id,
            kind: problem.kind,
            critical: problem.is_critical,
            title: problem.title,
            cause: is_of_cluster.then_some(problem.cause),
            effects: problem.effect_ids,
            since: problem.since,
            recovered_at: problem.recovered_at,
            ended_at: problem.ended_at,
        }
    }
}

#[derive(Serialize)]
pub(super) struct DeploymentExcerpt {
    name: DeploymentName,
    revision: u64,
    state: DeploymentState,
    rollout: Option<RolloutPhase>,
    updated_at: Timestamp,
    services: Vec<ServiceExcerpt>,
}

impl From<DeploymentStatus> for DeploymentExcerpt {
    fn from(status: DeploymentStatus) -> Self {
        Self {
            name: status.name,
            revision: status.revision,
            state: status.state,
            rollout: status.rollout.map(|rollout| rollout.phase),
            updated_at: status.updated_at,
            services: status.services.into_iter().map(ServiceExcerpt::from).collect(),
        }
    }
}

#[derive(Serialize)]
struct ServiceExcerpt {
    name: ServiceName,
    image: String,
    state: DeploymentState,
    desired: u32,
    running: u32,
    updated: u32,
}

impl From<ServiceStatus> for ServiceExcerpt {
    fn from(status: ServiceStatus) -> Self {
        let ServiceStatus { name, image, state, desired, running, updated, .. } = status;
        Self { name, image, state, desired, running, updated }
    }
}

#[derive(Serialize)]
pub(super) struct ReplicaExcerpt {
    id: ReplicaId,
    node: NodeName,
    state: ReplicaState,
    health: Health,
    error_code: Option<ErrorCode>,
    generation: u64,
    revision: u64,
    restarts: u32,
    exit_code: Option<i64>,
    oom_killed: bool,
    since: Timestamp,
}

impl From<ReplicaStatus> for ReplicaExcerpt {
    fn from(status: ReplicaStatus) -> Self {
        Self {
            id: status.id,
            node: status.node,
            state: status.state,
            health: status.health,
            error_code: status.reason.and_then(|reason| reason.code),
            generation: status.generation,
            revision: status.revision,
            restarts: status.restarts,
            exit_code: status.exit_code,
            oom_killed: status.oom_killed,
            since: status.since,
        }
    }
}

#[derive(Serialize)]
pub(super) struct VolumeExcerpt {
    id: String,
    node: NodeName,
    kind: VolumeKind,
    origin: VolumeOrigin,
    state: VolumeState,
    copies: Vec<CopyExcerpt>,
    backed_up_at: Option<Timestamp>,
    backup_failed: bool,
}

impl From<VolumeDetails> for VolumeExcerpt {
    fn from(volume: VolumeDetails) -> Self {
        Self {
            id: volume.id.into(),
            node: volume.summary.node,
            kind: volume.kind,
            origin: volume.origin,
            state: volume.state,
            copies: volume.copies.into_iter().map(CopyExcerpt::from).collect(),
            backed_up_at: volume.backup.as_ref().and_then(|backup| backup.taken_at),
            backup_failed: volume.backup.is_some_and(|backup| backup.error.is_some()),
        }
    }
}

#[derive(Serialize)]
struct CopyExcerpt {
    id: String,
    role: CopyRole,
    node: NodeName,
    taken_at: Option<Timestamp>,
    failed: bool,
}

impl From<VolumeCopy> for CopyExcerpt {
    fn from(copy: VolumeCopy) -> Self {
        let VolumeCopy { id, role, node, taken_at, error, .. } = copy;
        Self { id: id.into(), role, node, taken_at, failed: error.is_some() }
    }
}

#[derive(Serialize)]
pub(super) struct TransferExcerpt {
    id: String,
    kind: TransferKind,
    phase: TransferPhase,
    from: NodeName,
    to: NodeName,
    volumes: Vec<VolumeRef>,
    started_at: Timestamp,
    changed_at: Timestamp,
}

impl From<VolumeTransfer> for TransferExcerpt {
    fn from(transfer: VolumeTransfer) -> Self {
        let VolumeTransfer { id, kind, phase, from, to, volumes, started_at, changed_at, .. } =
            transfer;
        Self { id, kind, phase, from, to, volumes, started_at, changed_at }
    }
}
