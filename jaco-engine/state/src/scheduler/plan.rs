//! Builds the plan: one batch of actions for each deployment that needs a step, valid for the version it is based
//! on.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{
    Deployment, DeploymentName, DeploymentPhase, Replica, ReplicaId, ServiceName, Timestamp,
};

use super::{
    Readings, check, clients, eviction,
    input::ServiceInput,
    pass::Pass,
    replace, requests, rollout, runs,
    safety_points::{self, SafetyGate},
    successors, tasks,
};
use crate::{
    command::{Action, Reconcile, SafetyStep},
    state::State,
    traffic::RequestTrials,
};

/// The steps to take now. Carrying them out needs no further decisions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// One batch per deployment that needs a step.
    pub batches: Vec<Reconcile>,
    /// The time at which each deployment must be planned again if nothing happens before.
    pub wakes: BTreeMap<DeploymentName, Timestamp>,
}

impl Plan {
    /// Returns the time at which the first deployment must be planned again if nothing happens before.
    #[must_use]
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.wakes.values().min().copied()
    }
}

/// Plans the next steps of the `touched` deployments at the leader's time `now`.
#[must_use]
pub fn plan(state: &State, touched: &BTreeSet<DeploymentName>, now: Timestamp) -> Plan {
    plan_with(state, touched, now, &Readings::default())
}

/// Does the same as [`plan()`], with measurements of the leader.
#[must_use]
pub fn plan_with(
    state: &State,
    touched: &BTreeSet<DeploymentName>,
    now: Timestamp,
    readings: &Readings,
) -> Plan {
    plan_with_trials(state, touched, now, readings, &RequestTrials::new())
}

/// Does the same as [`plan_with`], and lets rollouts heed the requests to their services.
#[must_use]
pub fn plan_with_trials(
    state: &State,
    touched: &BTreeSet<DeploymentName>,
    now: Timestamp,
    readings: &Readings,
    trials: &RequestTrials,
) -> Plan {
    let mut pass = Pass::new(state, now, readings);
    pass.trials = Some(trials);
    let mut batches = Vec::new();
    let mut wakes = BTreeMap::new();
    let mut deployments: Vec<_> =
        touched.iter().filter_map(|name| state.deployment(name)).collect();
    deployments.sort_by_key(|deployment| !successors::are_due(state, deployment));
    for deployment in deployments {
        let actions = deployment_steps(&mut pass, deployment);
        wakes.extend(pass.wake_at.take().map(|at| (deployment.name.clone(), at)));
        if !actions.is_empty() {
            batches.push(Reconcile {
                deployment: deployment.name.clone(),
                version: deployment.version,
                actions,
            });
        }
    }
    let plan = Plan { batches, wakes };
    debug_assert_eq!(check::violations(state, &plan), Vec::<String>::new(), "{plan:?}");
    plan
}

/// Plans the steps of one deployment.
fn deployment_steps<'a>(pass: &mut Pass<'a>, deployment: &'a Deployment) -> Vec<Action> {
    let state = pass.state;
    let name = &deployment.name;
    if let Some(end) = safety_points::end_data_rollback(state, deployment) {
        return vec![end];
    }

    let revision = match deployment.phase {
        DeploymentPhase::Running => state.stored_revision(name, deployment.revision),
        DeploymentPhase::Stopped | DeploymentPhase::Deleting { .. } => None,
    };
    let Some(revision) = revision else {
        // A stopped deployment keeps its ended runs, so that their results can be read.
        let deleting = matches!(deployment.phase, DeploymentPhase::Deleting { .. });
        let stays = |r: &Replica| !deleting && r.has_ended() && state.is_kept_run(deployment, r);
        let replicas = state.replicas_of(name).map(|r| &**r).filter(|r| !stays(r));
        // Removals come last: on a removed node they are immediate, and may finish the deletion.
        let mut actions: Vec<_> = deployment.unplaced.keys().map(placed).collect();
        actions.extend(replace::remove_all(state, replicas));
        actions.extend(tasks::steps(pass, deployment));
        if !deleting {
            actions.extend(runs::steps_of_stopped(state, deployment));
        }
        return actions;
    };
    let mut services: Vec<_> = revision
        .services
        .iter()
        .filter(|(_, planned)| planned.schedule.cron.is_none())
        .map(|(name, planned)| {
            let service = ServiceInput::new(pass, deployment, revision, name, planned);
            let counters = rollout::count_replacements(pass, &service);
            (service, counters)
        })
        .collect();
    // Sidecars follow the actions on their main services, which therefore come first.
    services.sort_by_key(|(service, _)| {
        let ServiceInput { name, planned, .. } = service;
        let is_due = successors::is_due(state, deployment, name, planned);
        (planned.schedule.beside.is_some(), !is_due)
    });
    let gate = safety_points::plan_safety_point(pass, deployment, &services);
    if let SafetyGate::Only(actions) = gate {
        return actions;
    }
    let is_closed = matches!(gate, SafetyGate::Closed);
    let is_held =
        |service: &ServiceInput<'_>| is_closed && safety_points::is_waiting(state, service);

    // While no new container may start, the rollout has neither failed nor succeeded.
    let is_undecided = state.is_using_safety_point(name);
    let (mut actions, end) = if is_undecided {
        (Vec::new(), None)
    } else {
        rollout::failures(pass, deployment, &services)
    };
    if let Some(end) = end {
        // This may put another revision in force, so nothing else is planned with it.
        actions.push(Action::EndRollout(end));
        return actions;
    }
    let needed = clients::list_needed(state, &services);
    for (service, _) in &mut services {
        if needed.contains(service.name) {
            service.for_old_clients = clients::list_with_dropped_endpoint(state, service).collect();
        }
    }
    let mut progress = Vec::new();
    for (service, counters) in services.iter().filter(|(service, _)| !is_held(service)) {
        if let Some(at) = service.wake_at {
            pass.wake(at);
        }
        if service.find_trial(pass).is_some() && service.current.iter().any(|r| r.is_running()) {
            pass.wake(pass.now.after(requests::POLL_INTERVAL));
        }
        let (steps, service_progress) = replace::steps(pass, service, counters, &actions);
        successors::keep_room_after(pass, service);
        actions.extend(steps);
        progress.push(service_progress);
    }
    for (name, planned) in revision.services.iter().filter(|(_, s)| s.schedule.cron.is_some()) {
        let service = ServiceInput::new(pass, deployment, revision, name, planned);
        if !is_held(&service) {
            actions.extend(runs::steps(pass, &service));
        }
    }
    actions.extend(runs::orphans(state, deployment));
    let end = if is_undecided {
        None
    } else {
        rollout::completion(state, deployment, &services, &progress, &actions)
    };
    let rolling =
        end.is_none() && deployment.rollout.as_ref().is_some_and(|r| r.ended_at.is_none());
    if !is_closed {
        let dropped = dropped(state, deployment, &revision.services, rolling, &actions);
        actions.extend(dropped);
    }
    actions.extend(tasks::steps(pass, deployment));
    if matches!(gate, SafetyGate::Opening) {
        actions.push(Action::SafetyPoint(SafetyStep::Capture));
    }
    actions.extend(end.map(Action::EndRollout));
    eviction::explain_removals(state, revision, &mut actions);
    actions
}

/// Removes the replicas of services that the active revision does not have. Most stay until the rollout that
/// removes them has ended: if it fails, nothing that served is missing.
fn dropped<S>(
    state: &State,
    deployment: &Deployment,
    services: &BTreeMap<ServiceName, S>,
    rolling: bool,
    former: &[Action],
) -> Vec<Action> {
    let goes = |main: &ReplicaId| {
        former.iter().any(|a| matches!(a, Action::Remove { replica } if replica == main))
    };
    let follows = |r: &Replica| state.main_replica_id(r).is_some_and(goes);
    let stays = |r: &Replica| {
        let can_finish = state
            .node(r.node)
            .is_some_and(|node| node.condition.holds_replicas() && !node.gives_up_replicas());
        ((state.is_awaited_job(r) || state.find_blocking_job(r).is_some()) && can_finish)
            || (rollout::outlasts_its_service(state, r)
                && (rolling || clients::are_draining(state, deployment, |client| goes(&client.id))))
    };
    let replicas = state
        .replicas_of(&deployment.name)
        .map(|r| &**r)
        .filter(|r| !services.contains_key(&r.id.service) && !stays(r) && !follows(r));
    let mut actions = replace::remove_all(state, replicas);
    let unplaced = deployment.unplaced.keys().filter(|name| !services.contains_key(*name));
    actions.extend(unplaced.map(placed));
    actions
}

/// Clears the reason why replicas of a service could not be placed.
fn placed(service: &ServiceName) -> Action {
    Action::Unplaced { service: service.clone(), reason: None }
}
