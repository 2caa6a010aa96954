//! Derives how a node finds out that a new container is ready for clients.

use jaco_model::model::{ContainerSpec, Mode, Protocol, Replica, Span, StartCheck};

use super::{list_retargeted, network_config::exposed};
use crate::state::State;

/// Maximum number of ports that are tried. A service may publish thousands.
const MAX_PORTS: usize = 8;

/// Time for which a node lets a container run before it counts, unless the check is immediate.
const MIN_RUN_TIME: Span = Span::secs(2);

/// Returns the check for a replica that has not counted as running yet, while its deployment has an unfinished rollout.
pub(super) fn derive(state: &State, replica: &Replica, spec: &ContainerSpec) -> Option<StartCheck> {
    let deployment = &replica.id.deployment;
    let service = &replica.id.service;
    let outgoing = state.outgoing_revision(deployment).filter(|_| !replica.is_running())?;
    let revision = state.defining_revision(replica)?;
    let schedule = &revision.services.get(service)?.schedule;
    if schedule.mode == Mode::Job || spec.networks.is_empty() {
        return None;
    }
    let mut check = StartCheck::default();
    let routes = revision.routes.iter().filter(|route| route.options.redirect_to.is_none());
    // A port that stays must not vouch for a changed one.
    let changed = list_retargeted(outgoing, revision).into_iter().filter(|e| e.from.1 != e.to.1);
    check.ports.extend(changed.filter(|e| e.to.0 == service).map(|e| e.to.1));
    if check.ports.is_empty() {
        check
            .ports
            .extend(routes.filter(|route| route.service == *service).map(|route| route.port));
    }
    // A sidecar may be the one that listens, and wait for this container first.
    let has_sidecars =
        revision.services.values().any(|s| s.schedule.beside.as_ref() == Some(service));
    check.is_routed = !check.ports.is_empty() && !has_sidecars;
    if check.ports.is_empty() {
        let published = schedule.ports.iter().map(|port| (port.target, port.protocol));
        let bound = schedule.bound_ports.iter().map(|port| (port.target, port.protocol));
        let declared =
            published.chain(bound).chain(spec.expose.iter().flat_map(|text| exposed(text)));
        check.ports.extend(
            declared.filter(|(_, protocol)| *protocol == Protocol::Tcp).map(|(port, _)| port),
        );
    }
    check.ports = check.ports.into_iter().take(MAX_PORTS).collect();
    // Without a port to try, only time shows that it is ready for clients.
    let has_no_clients = revision.services.len() == 1
        && schedule.ports.is_empty()
        && !revision.networks.values().any(|network| network.shared_name().is_some());
    let is_later_step = state.replicas_of_service(deployment, service).any(|other| {
        other.is_running() && (other.container, other.epoch) == (replica.container, replica.epoch)
    });
    let has_short_monitor = (1..MIN_RUN_TIME.0).contains(&schedule.update.monitor.0);
    check.is_immediate =
        (is_later_step || has_short_monitor) && (has_no_clients || !check.ports.is_empty());
    Some(check)
}
