//! Keeps an old replica for the old replicas of other services, if an update takes away the name, port or network by which
//! they reach it.

use std::collections::BTreeSet;

use jaco_model::model::{Deployment, Intent, Mode, Replica, ReplicaState, ServiceName};

use super::{input::ServiceInput, rollout::ReplacementCounters};
use crate::state::State;

/// Returns whether a replica has an old version, and may still open connections.
fn is_old_client(state: &State, replica: &Replica) -> bool {
    let planned = state.active_service(&replica.id.deployment, &replica.id.service);
    planned.is_some_and(|planned| {
        planned.schedule.mode == Mode::Service && planned.schedule.beside.is_none()
    }) && replica.observed.state == ReplicaState::Running
        && !state.is_current(replica)
        && state.node(replica.node).is_some_and(|node| node.condition.holds_replicas())
}

/// Returns whether replaced replicas are still finishing their requests.
pub(super) fn are_draining(
    state: &State,
    deployment: &Deployment,
    goes: impl Fn(&Replica) -> bool,
) -> bool {
    let mut old = state.replicas_of(&deployment.name).filter(|r| is_old_client(state, r));
    old.any(|replica| replica.intent == Intent::Remove || goes(replica))
}

/// Lists the old replicas that serve on a port or network that the new version lacks.
pub(super) fn list_with_dropped_endpoint<'a>(
    state: &State,
    service: &ServiceInput<'a>,
) -> impl Iterator<Item = &'a Replica> {
    let old = service.outgoing.iter().filter(|o| o.outdated).map(|o| o.replica);
    old.filter(|replica| service.serves(replica) && state.has_dropped_endpoint(replica))
}

/// Returns the services whose last old replica must stay for now.
pub(super) fn list_needed<'a>(
    state: &State,
    services: &[(ServiceInput<'a>, ReplacementCounters<'a>)],
) -> BTreeSet<&'a ServiceName> {
    let dropping = services.iter().map(|(service, _)| service).filter(|service| {
        service.rolled
            && !service.replaces_in_place()
            && !service.planned.schedule.has_data()
            && list_with_dropped_endpoint(state, service).next().is_some()
    });
    let dropping: BTreeSet<_> = dropping.map(|service| service.name).collect();
    let needs = |(client, counters): &(ServiceInput<'_>, ReplacementCounters<'_>),
                 server: &ServiceName| {
        let mut replicas = state.replicas_of_service(&client.deployment.name, client.name);
        let makes_progress =
            counters.failures.is_empty() && !client.deployment.unplaced.contains_key(client.name);
        // Two services must not wait for each other, so `depends_on` decides once both are ready.
        let goes_first = !dropping.contains(client.name)
            || client.planned.schedule.depends_on.contains_key(server)
            || counters.settled < client.desired(state);
        client.name != server
            && makes_progress
            && goes_first
            && replicas.any(|r| is_old_client(state, r))
    };
    dropping
        .iter()
        .copied()
        .filter(|server| services.iter().any(|client| needs(client, server)))
        .collect()
}
