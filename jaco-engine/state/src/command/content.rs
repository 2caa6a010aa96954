//! Contains what the commands on deployments share: finds deployments, refuses conflicts and puts content in force.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::{
    error::ErrorCode,
    model::{
        Deployment, DeploymentName, DeploymentPhase, Intent, Replica, RevisionOrigin, Rollout,
        RolloutPhase, ServiceName, Timestamp, Volume,
    },
};

use super::{
    cron,
    delete::can_remove_left_volumes,
    rejection::Rejection,
    volumes::{findings::accept_newer_data, owners::settle_owners, records::name_volumes},
};
use crate::state::{
    RevisionContent, Rules, State, StoredRevision, StoredService, Transaction, was_rolled_back,
};

/// Returns the deployment with this name.
pub(super) fn find_deployment(
    state: &State,
    name: &DeploymentName,
) -> Result<Arc<Deployment>, Rejection> {
    state.deployment(name).cloned().ok_or_else(|| {
        Rejection::new(ErrorCode::DeploymentNotFound, format!("there is no deployment {name}"))
    })
}

/// Returns the revision in force of a deployment.
pub(super) fn in_force(
    state: &State,
    deployment: &Deployment,
) -> Result<Arc<StoredRevision>, Rejection> {
    state.stored_revision(&deployment.name, deployment.revision).cloned().ok_or_else(|| {
        Rejection::new(
            ErrorCode::Internal,
            format!("revision {} of {} is missing", deployment.revision, deployment.name),
        )
    })
}

pub(super) fn no_service(deployment: &DeploymentName, service: &ServiceName) -> Rejection {
    Rejection::new(
        ErrorCode::ServiceNotFound,
        format!("deployment {deployment} has no service {service}"),
    )
}

pub(super) fn refuse_deleting(deployment: &Deployment) -> Result<(), Rejection> {
    match deployment.phase {
        DeploymentPhase::Deleting { .. } => {
            Err(Rejection::conflict(format!("{} is being deleted", deployment.name))
                .hint("wait until it is deleted"))
        }
        DeploymentPhase::Running | DeploymentPhase::Stopped => Ok(()),
    }
}

/// Refuses routes and ports that another deployment owns, different TLS settings for one domain, and volumes that are
/// being removed.
pub(super) fn refuse_taken(
    state: &State,
    name: &DeploymentName,
    content: &RevisionContent,
) -> Result<(), Rejection> {
    for route in &content.routes {
        let shown = format!("{}{}", route.domain, route.path);
        if let Some(owner) = state.route_owner(&route.domain, &route.path).filter(|o| *o != name) {
            return Err(Rejection::new(
                ErrorCode::RouteConflict,
                format!("route {shown} belongs to deployment {owner}"),
            )
            .with("route", shown)
            .with("owner", owner));
        }
        for (owner, other) in
            state.active_routes_of_domain(&route.domain).filter(|(o, _)| *o != name)
        {
            if other.tls != route.tls {
                return Err(Rejection::new(
                    ErrorCode::RouteTlsMixed,
                    format!(
                        "route {shown} has another tls setting than {}{} of deployment {owner}",
                        other.domain, other.path
                    ),
                )
                .with("route", shown)
                .with("owner", owner));
            }
        }
    }
    for port in content.services.values().flat_map(|s| &s.schedule.ports) {
        let Some(published) = port.published else { continue };
        if let Some(owner) = state.port_owner(published, port.protocol).filter(|o| *o != name) {
            return Err(Rejection::new(
                ErrorCode::PortConflict,
                format!("port {published} is published by deployment {owner}"),
            )
            .with("port", published)
            .with("owner", owner));
        }
    }
    refuse_removed_volumes(state, content)
}

/// Refuses volumes that are being removed: their data would be deleted later, when no replica runs. Members of an
/// earlier version do not refuse them, so this is left out while there are any.
fn refuse_removed_volumes(state: &State, content: &RevisionContent) -> Result<(), Rejection> {
    let is_used = |volume: &&Arc<Volume>| {
        content.services.values().any(|s| s.schedule.volumes.contains(&volume.name))
    };
    let volumes =
        state.volume_records().filter(|record| !record.spare).map(|record| &record.volume);
    match volumes.filter(|volume| volume.removing).find(is_used) {
        Some(volume) if can_remove_left_volumes(state) => {
            let name = &volume.name;
            let node = state.node_name(volume.node);
            Err(Rejection::conflict(format!("volume {name} is being removed from {node}"))
                .hint("try again when `jaco get volumes` no longer shows it"))
        }
        _ => Ok(()),
    }
}

/// Creates a deployment that has no revision yet.
pub(super) fn new_deployment(name: &DeploymentName, at: Timestamp) -> Deployment {
    Deployment {
        name: name.clone(),
        revision: 0,
        last_revision: 0,
        phase: DeploymentPhase::Running,
        rollout: None,
        last_index: BTreeMap::new(),
        version: 0,
        created_at: at,
        unplaced: BTreeMap::new(),
        ticks: BTreeMap::new(),
    }
}

/// Makes this content the revision in force and starts the rollout that it needs. Returns the number of the
/// revision.
pub(super) fn put_in_force(
    tx: &mut Transaction<'_>,
    deployment: Deployment,
    content: RevisionContent,
    origin: RevisionOrigin,
) -> u64 {
    let number = tx.view().next_revision(&deployment);
    let state = tx.view();
    let services = &content.services;
    let at = tx.at();
    let rollout = match origin {
        // An apply also starts the deployment.
        RevisionOrigin::Apply => next_rollout(state, &deployment, services, number, at),
        _ => next_rollout_unless_stopped(state, &deployment, services, number, at),
    };
    put_revision(tx, Deployment { rollout, ..deployment }, content, origin)
}

/// Makes this content the revision in force and keeps the rollout of `deployment`. Returns the number of the
/// revision.
pub(super) fn put_revision(
    tx: &mut Transaction<'_>,
    mut deployment: Deployment,
    content: RevisionContent,
    origin: RevisionOrigin,
) -> u64 {
    let number = tx.view().next_revision(&deployment);
    tx.pin_protection(&deployment.name);
    // The new revision may push the restored one out of the history.
    if let RevisionOrigin::Rollback(restored) | RevisionOrigin::AutoRollback(restored) = origin {
        tx.take_back_weakening(&deployment.name, restored);
    }
    deployment.unplaced.retain(|service, _| content.services.contains_key(service));
    let former = tx.view().stored_revision(&deployment.name, deployment.revision).cloned();
    cron::update_schedules(&mut deployment, former.as_deref(), &content.services, tx.at());
    let mut revision = StoredRevision::new(number, origin, tx.actor().clone(), tx.at(), content);
    if let Some(original) = find_original(tx.view(), &deployment, origin) {
        revision.translated_with = original.translated_with;
        revision.commit.clone_from(&original.commit);
    }
    if tx.view().follows(Rules::V0_1_2) {
        tx.put_owners(tx.view().contested_owners(&deployment.name, &revision));
    }
    tx.put_revision(&deployment.name, revision);
    let name = deployment.name.clone();
    tx.put_deployment(Deployment { revision: number, last_revision: number, ..deployment });
    name_volumes(tx, &name);
    settle_owners(tx, &name);
    super::updates::follow_revision(tx, &name, origin);
    if matches!(origin, RevisionOrigin::Apply | RevisionOrigin::Rollback(_)) {
        accept_newer_data(tx, &name);
    }
    number
}

/// Returns the revision from which a new one copies its content.
fn find_original<'a>(
    state: &'a State,
    deployment: &Deployment,
    origin: RevisionOrigin,
) -> Option<&'a Arc<StoredRevision>> {
    let number = match origin {
        RevisionOrigin::Apply => return None,
        RevisionOrigin::Rollback(number) | RevisionOrigin::AutoRollback(number) => number,
        RevisionOrigin::Scale => deployment.revision,
    };
    state.stored_revision(&deployment.name, number)
}

/// Returns the rollout for a change that leaves a stopped deployment stopped. Its last replicas may still run, but nothing
/// would replace them, so the rollout would never end.
pub(super) fn next_rollout_unless_stopped(
    state: &State,
    deployment: &Deployment,
    services: &BTreeMap<ServiceName, StoredService>,
    number: u64,
    at: Timestamp,
) -> Option<Rollout> {
    let is_stopped = deployment.phase == DeploymentPhase::Stopped;
    if is_stopped && state.follows(Rules::V0_1_1) {
        return None;
    }
    next_rollout(state, deployment, services, number, at)
}

/// Returns the rollout for a new revision or new epochs of these services.
///
/// A rollout starts if there are replicas to replace or services to add. A running rollout starts over if containers
/// change. If only counts and placement change, it continues with the new revision as its target.
fn next_rollout(
    state: &State,
    deployment: &Deployment,
    services: &BTreeMap<ServiceName, StoredService>,
    number: u64,
    at: Timestamp,
) -> Option<Rollout> {
    let under_way = deployment.rollout.as_ref().filter(|r| r.ended_at.is_none());
    if let Some(rollout) = under_way
        && !replaces_containers(
            state.active_revision(&deployment.name).map(|r| &r.services),
            services,
        )
    {
        return Some(Rollout { to: number, ..rollout.clone() });
    }
    let stale =
        stale_replicas(state, deployment, services) || adds_service(state, deployment, services);
    (stale || under_way.is_some()).then(|| Rollout {
        from: last_good_revision(state, deployment),
        to: number,
        phase: RolloutPhase::Rolling,
        started_at: at,
        ended_at: None,
        last_step: BTreeMap::new(),
        failures: BTreeMap::new(),
        reason: None,
    })
}

/// Returns whether a deployment that runs gets another service, which may be a renamed one.
fn adds_service(
    state: &State,
    deployment: &Deployment,
    services: &BTreeMap<ServiceName, StoredService>,
) -> bool {
    let name = &deployment.name;
    state.follows(Rules::V0_1_2)
        && services.iter().any(|(service, planned)| {
            planned.schedule.cron.is_none() && state.active_service(name, service).is_none()
        })
        && state.replicas_of(name).any(|replica| replica.is_running())
}

/// Returns whether a service that stays gets other containers. Scheduled runs never do.
fn replaces_containers(
    old: Option<&BTreeMap<ServiceName, StoredService>>,
    new: &BTreeMap<ServiceName, StoredService>,
) -> bool {
    old.into_iter().flatten().any(|(name, old)| {
        new.get(name).is_some_and(|new| {
            let runs = old.schedule.cron.is_some() && new.schedule.cron.is_some();
            !runs && (new.container, new.epoch) != (old.container, old.epoch)
        })
    })
}

/// Returns whether a replica that must run differs from the revision in force.
pub(super) fn has_stale_replicas(state: &State, deployment: &Deployment) -> bool {
    state
        .active_revision(&deployment.name)
        .is_some_and(|revision| stale_replicas(state, deployment, &revision.services))
}

fn stale_replicas(
    state: &State,
    deployment: &Deployment,
    services: &BTreeMap<ServiceName, StoredService>,
) -> bool {
    let rolled = |r: &&Arc<Replica>| r.intent == Intent::Run && r.tick.is_none();
    state.replicas_of(&deployment.name).filter(rolled).any(|replica| {
        services
            .get(&replica.id.service)
            .filter(|s| s.schedule.cron.is_none())
            .is_some_and(|s| (s.container, s.epoch) != (replica.container, replica.epoch))
    })
}

/// Returns the revision that a failed rollout goes back to: the one in force, unless its own rollout is not
/// finished or was given up.
fn last_good_revision(state: &State, deployment: &Deployment) -> u64 {
    let restored = |number| {
        state
            .stored_revision(&deployment.name, number)
            .is_some_and(|r| matches!(r.origin, RevisionOrigin::AutoRollback(_)))
    };
    let in_force = deployment.revision;
    let good = match &deployment.rollout {
        Some(Rollout { phase: RolloutPhase::Rolling | RolloutPhase::Paused, from, .. }) => *from,
        Some(Rollout { phase: RolloutPhase::Failed, from, .. }) if !restored(in_force) => *from,
        _ => in_force,
    };
    // The rollout of a rollback begins at the revision that failed, and scaling hides where the one in force comes from.
    let has_failed = state.follows(Rules::V0_1_1) && was_rolled_back(state, &deployment.name, good);
    if has_failed { in_force } else { good }
}
