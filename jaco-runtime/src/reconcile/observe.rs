//! Derives the reported state of one replica. Pure.
//!
//! Inputs: the assigned replica, its containers, the state of its worker. Output: an observation of the assigned
//! generation. It is equal whenever nothing has changed.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use jaco_model::model::{
    AssignedReplica, ContainerSpec, Health, Intent, NetworkName, NetworkSpec, Observation, Reason,
    ReplicaState,
};

use super::{
    images::NodeImage,
    masking::{mask, mask_reason},
    memory::{End, WorkerMemory, health_of},
    sidecar::MainContainer,
    volumes::wait::ends_previous,
};
use crate::{
    container::{Container, ContainerStatus, ImageRef},
    health::{SETTLED, Verdict},
};

/// Returns the observation of a replica. `None` when the replica was to be removed and is gone.
pub(crate) fn observation(
    replica: &AssignedReplica,
    current: Option<&Container>,
    others: &[&Container],
    main: MainContainer<'_>,
    memory: &WorkerMemory,
    at: Duration,
) -> Option<Observation> {
    let started = current.filter(|c| c.status != ContainerStatus::Created);
    let blank = Observation {
        generation: replica.generation,
        container: started.map(|c| c.id.clone()),
        started_at: started.and_then(|c| c.started_at),
        health: started.map_or(Health::None, health_of),
        exit_code: memory.last_exit.0,
        oom_killed: memory.last_exit.1,
        restarts: memory.restarts,
        addresses: current.map(|c| addresses(replica, c)).unwrap_or_default(),
        ..Observation::default()
    };
    if replica.intent == Intent::Remove {
        let left = current.or(others.first().copied())?;
        let container = Some(left.id.clone());
        let waits = (!replica.waiting_on.is_empty()).then(|| waiting(&replica.waiting_on));
        let reason =
            memory.hooks.stop_failure().cloned().or(waits).or_else(|| memory.engine_error.clone());
        let reason = reason.map(|reason| mask_reason(replica, reason));
        return Some(Observation { state: ReplicaState::Stopping, container, reason, ..blank });
    }
    let (state, reason) = state(replica, current, others, main, memory, at);
    let reason =
        reason.or_else(|| memory.engine_error.clone().filter(|_| state != ReplicaState::Running));
    let reason = reason.map(|reason| mask_reason(replica, reason));
    let image = replica.spec.as_deref().and_then(|spec| find_awaited_image(spec, memory));
    let pull_failures = if started.is_some() { 0 } else { image.map_or(0, |i| i.failures) };
    let previous_is_gone = started.is_none() && others.is_empty() && ends_previous(replica);
    Some(Observation { state, reason, pull_failures, previous_is_gone, ..blank })
}

/// Returns the addresses of a running container by network.
fn addresses(replica: &AssignedReplica, current: &Container) -> BTreeMap<NetworkName, IpAddr> {
    if !current.status.is_alive() {
        return BTreeMap::new();
    }
    let attachments = replica.spec.iter().flat_map(|spec| &spec.networks);
    let networks = attachments.map(|a| &a.network);
    networks
        .filter_map(|network| {
            let engine_name = NetworkSpec::engine_name(&replica.id.deployment, network);
            Some((network.clone(), *current.addresses.get(&engine_name)?))
        })
        .collect()
}

/// Returns the state of a replica and its reason.
fn state(
    replica: &AssignedReplica,
    current: Option<&Container>,
    others: &[&Container],
    main: MainContainer<'_>,
    memory: &WorkerMemory,
    at: Duration,
) -> (ReplicaState, Option<Reason>) {
    match &memory.end {
        Some(End::Completed) => return (ReplicaState::Completed, None),
        Some(End::Failed(why)) => return (ReplicaState::Failed, Some(why.clone())),
        None => {}
    }
    if replica.fenced && !current.is_some_and(|c| c.status.is_alive()) {
        return (ReplicaState::Pending, Some(fenced()));
    }
    if replica.waiting_on.is_empty()
        && let Some(wait) = memory.volume_wait.as_ref()
    {
        return (ReplicaState::Pending, Some(wait.reason.clone()));
    }
    let failure = memory.failure.clone();
    let is_healthy =
        |c: &Container| c.status.is_alive() && memory.verdict(replica, c, at) == Verdict::Healthy;
    if let Some(why) = &memory.repeated_failure
        && !current.is_some_and(is_healthy)
    {
        return (ReplicaState::Failed, Some(why.clone()));
    }
    match current {
        Some(c) if c.status.is_alive() && !main.still_shares_with(c) => {
            (ReplicaState::Degraded, Some(main.detached_reason()))
        }
        Some(c) if c.status == ContainerStatus::Paused => (ReplicaState::Degraded, Some(frozen())),
        Some(c) if c.status.is_alive() => match memory.verdict(replica, c, at) {
            Verdict::Healthy => (
                ReplicaState::Running,
                killed_processes(memory).or_else(|| useless_check(replica, c)),
            ),
            Verdict::Starting(_) => (ReplicaState::Starting, closed_ports(replica, c, memory, at)),
            Verdict::Unhealthy => (ReplicaState::Degraded, failure),
        },
        _ if !replica.waiting_on.is_empty() => {
            (ReplicaState::Pending, Some(waiting(&replica.waiting_on)))
        }
        _ if memory.dependencies.is_after_outage() && failure.is_none() => {
            (ReplicaState::Pending, Some(after_outage(memory, at)))
        }
        Some(c) if c.status != ContainerStatus::Created => (ReplicaState::Degraded, failure),
        _ if failure.is_some() => (ReplicaState::Degraded, failure),
        Some(_) => (ReplicaState::Pending, None),
        None => observe_missing(replica, others, memory),
    }
}

/// Returns the state of a replica that has no container of this generation yet.
fn observe_missing(
    replica: &AssignedReplica,
    others: &[&Container],
    memory: &WorkerMemory,
) -> (ReplicaState, Option<Reason>) {
    match replica.spec.as_deref().and_then(|spec| find_awaited_image(spec, memory)) {
        Some(image) if image.reason.is_some() => (ReplicaState::Pulling, image.reason.clone()),
        Some(image) if image.is_fetching() => (ReplicaState::Pulling, None),
        _ if !others.is_empty() => (ReplicaState::Updating, memory.hooks.stop_failure().cloned()),
        _ => (ReplicaState::Pending, None),
    }
}

/// Returns the reason for a replica that its node has killed or does not start. That is not a failure.
fn fenced() -> Reason {
    let message = "it is fenced: its node has no quorum, and another node may take over";
    Reason { code: None, message: message.to_owned() }
}

/// Returns the reason for a paused container. It accepts connections but does not answer. That is not a failure,
/// because the container may be resumed.
fn frozen() -> Reason {
    Reason { code: None, message: "its container is paused in the engine".to_owned() }
}

/// Returns the reason for a container that takes unusually long to listen.
fn closed_ports(
    replica: &AssignedReplica,
    c: &Container,
    memory: &WorkerMemory,
    at: Duration,
) -> Option<Reason> {
    let ports: Vec<_> = memory.awaited_ports(replica, c, at).iter().map(u16::to_string).collect();
    let message = format!("it accepts no connections on port {}", ports.join(" or "));
    (!ports.is_empty() && memory.age(at) >= SETTLED).then_some(Reason { code: None, message })
}

/// Returns a warning when a container has survived the loss of processes. Each further one changes it, and so is an event.
fn killed_processes(memory: &WorkerMemory) -> Option<Reason> {
    let message = match memory.oom_kills.as_ref()?.1 {
        1 => "a process was killed: out of memory".to_owned(),
        count => format!("{count} processes were killed: out of memory"),
    };
    Some(Reason { code: None, message })
}

/// Returns a warning when the health check cannot run. Such a check is ignored.
fn useless_check(replica: &AssignedReplica, c: &Container) -> Option<Reason> {
    let output = c.health_output.as_deref().filter(|_| c.health == Health::None)?;
    let output = mask(replica, output.trim());
    let message = format!("its health check cannot run and is ignored: {output}");
    Some(Reason { code: None, message })
}

fn waiting(conditions: &[String]) -> Reason {
    Reason { code: None, message: format!("waiting for {}", conditions.join(", ")) }
}

/// Returns the reason for a container that has ended with its host or container engine. That is not a failure.
fn after_outage(memory: &WorkerMemory, at: Duration) -> Reason {
    match memory.dependencies.awaited(at) {
        Some((unmet, _)) => waiting(unmet),
        None => {
            let message = "is started again: its host or container engine was down";
            Reason { code: None, message: message.to_owned() }
        }
    }
}

/// Returns the image that the replica waits for: the first missing one, or else its own.
fn find_awaited_image<'m>(spec: &ContainerSpec, memory: &'m WorkerMemory) -> Option<&'m NodeImage> {
    let mut all = ImageRef::all(spec).map(|image| memory.images.get(&image));
    let own = all.clone().next().flatten();
    all.find(|image| image.is_none_or(|i| !i.is_present())).unwrap_or(own)
}

/// Returns the result of fetching the images of the next generation, if there is one.
pub(crate) fn prepared(
    replica: &AssignedReplica,
    memory: &WorkerMemory,
) -> Option<Result<(), Reason>> {
    let image = find_awaited_image(replica.prepare.as_deref()?, memory)?;
    match &image.reason {
        _ if image.is_present() => Some(Ok(())),
        Some(why) if NodeImage::is_given_up(image) => Some(Err(why.clone())),
        _ => None,
    }
}
