//! Selects the replica that executes a call. Pure.

use std::sync::Arc;

use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Intent, NodeId, Replica, ReplicaId, ReplicaState, ServiceName},
    pb,
};
use jaco_state::{state::State, summary};

/// The selection of a caller: one replica, or any replica of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ReplicaSelector {
    Replica(ReplicaId),
    Service(DeploymentName, ServiceName),
}

/// A replica with its container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReplicaContainer {
    pub(super) replica: Arc<Replica>,
    pub(super) container: String,
}

impl ReplicaSelector {
    pub(super) fn parse(target: Option<pb::ReplicaTarget>) -> Result<Self, ApiError> {
        let target = target.unwrap_or_default();
        if !target.replica.is_empty() {
            return Ok(Self::Replica(parse("replica", &target.replica)?));
        }
        let deployment = parse("deployment", &target.deployment)?;
        Ok(Self::Service(deployment, parse("service", &target.service)?))
    }

    pub(super) fn deployment(&self) -> &DeploymentName {
        match self {
            Self::Replica(id) => &id.deployment,
            Self::Service(deployment, _) => deployment,
        }
    }

    /// Returns the replicas that can execute the call, the best one first; never an empty list. `here` is this node.
    pub(super) fn find(
        &self,
        state: &State,
        here: NodeId,
    ) -> Result<Vec<ReplicaContainer>, ApiError> {
        match self {
            Self::Replica(id) => {
                let replica =
                    state.replica(id).ok_or_else(|| summary::missing_replica(state, id))?;
                let container = replica.observed.container.clone();
                let container = container.ok_or_else(|| not_running(replica))?;
                Ok(vec![ReplicaContainer { replica: Arc::clone(replica), container }])
            }
            Self::Service(deployment, service) => of_service(state, here, deployment, service),
        }
    }
}

fn of_service(
    state: &State,
    here: NodeId,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> Result<Vec<ReplicaContainer>, ApiError> {
    let missing = |code, message| Err(ApiError::new(code, message));
    if state.deployment(deployment).is_none() {
        return missing(
            ErrorCode::DeploymentNotFound,
            format!("there is no deployment {deployment}"),
        );
    }
    let all: Vec<_> = state.replicas_of_service(deployment, service).collect();
    if all.is_empty() && state.active_service(deployment, service).is_none() {
        let message = format!("deployment {deployment} has no service {service}");
        return missing(ErrorCode::ServiceNotFound, message);
    }
    let mut running: Vec<ReplicaContainer> = all
        .iter()
        .filter(|replica| has_processes(replica.observed.state))
        .filter_map(|replica| {
            let container = replica.observed.container.clone()?;
            Some(ReplicaContainer { replica: Arc::clone(replica), container })
        })
        .collect();
    // Healthy replicas come first, then those that stay, those of the current revision, and those
    // on this node. The rest keep their order.
    running.sort_by_key(|found| {
        let replica = &found.replica;
        let leaves = replica.intent != Intent::Run;
        (!replica.is_running(), leaves, !state.is_current(replica), replica.node != here)
    });
    match all.first() {
        _ if !running.is_empty() => Ok(running),
        Some(replica) => Err(not_running(replica)),
        None => missing(
            ErrorCode::ReplicaNotRunning,
            format!("service {service} of {deployment} has no replica at the moment"),
        ),
    }
}

/// Returns true if a container in this state has processes, even if it is unhealthy.
fn has_processes(state: ReplicaState) -> bool {
    use ReplicaState::{Degraded, Running, Starting, Stopping, Updating};
    matches!(state, Running | Degraded | Starting | Updating | Stopping)
}

fn not_running(replica: &Replica) -> ApiError {
    let id = &replica.id;
    let seen = &replica.observed;
    let error = ApiError::new(
        ErrorCode::ReplicaNotRunning,
        format!("replica {id} is {} and has no running container", seen.state),
    )
    .with(
        "hint",
        format!("`jaco run {}/{} -- COMMAND` starts a new container", id.deployment, id.service),
    );
    match &seen.reason {
        Some(reason) => error.with("reason", reason),
        None => error,
    }
}
