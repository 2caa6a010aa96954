//! Decides the next step for one replica. Pure.
//!
//! Inputs: the desired state, the containers, the state of the worker and the time. Output: one step. The worker takes
//! it and looks again, so a step never relies on the success of an earlier one.

use std::time::Duration;

use jaco_model::model::{AssignedReplica, ContainerLabels, ContainerSpec, Intent, Mode};

use super::{
    images::{ImageStep, NodeImage},
    memory::WorkerMemory,
    sidecar::MainContainer,
    volumes::wait::{ends_previous, read_volume_facts},
};
use crate::{
    container::{Container, ContainerStatus, ImageRef, label},
    health::Verdict,
};

/// The desired state of a replica's containers.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Desired<'a> {
    /// Unknown: no step may be taken, because the assignment has not caught up.
    Unknown,
    /// No container. Contains the last document of the replica, if it is known.
    Gone(Option<&'a AssignedReplica>),
    /// No running container, without a graceful stop.
    Killed {
        /// True if no container may remain, not even one that has ended.
        removed: bool,
    },
    /// A running container of this generation.
    Running(&'a AssignedReplica, &'a ContainerSpec),
}

/// One step of a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WorkerStep {
    /// Wait for a change, or until this time.
    Wait(Option<Duration>),
    /// Check whether the engine has an image.
    LookForImage(ImageRef),
    /// Begin to fetch an image.
    Fetch(ImageRef),
    /// Create the container with its networks and volumes.
    Create,
    /// Start a container.
    Start(String),
    /// Run the hooks after the start of a container.
    PostStart(String),
    /// Run the hooks before the stop of a container.
    PreStop(String),
    /// Wait for the hooks before the stop of a container.
    AwaitPreStop(String),
    /// Stop a container.
    Stop(String),
    /// Stop a container within the rest of its grace period.
    StopWithin(String, Duration),
    /// Remove a container.
    Remove(String),
}

/// Returns the desired state of a replica. `last` is the last known version of a replica that is no longer assigned.
pub(crate) fn choose_desired<'a>(
    replica: Option<&'a AssignedReplica>,
    last: Option<&'a AssignedReplica>,
    caught_up: bool,
) -> Desired<'a> {
    match replica {
        Some(r) if r.fenced => Desired::Killed { removed: caught_up && r.intent == Intent::Remove },
        _ if !caught_up => Desired::Unknown,
        Some(r) if r.intent == Intent::Run => match &r.spec {
            Some(spec) => Desired::Running(r, spec),
            None => Desired::Unknown,
        },
        // Replicas that depend on this one stop first.
        Some(r) if !r.waiting_on.is_empty() => Desired::Unknown,
        assigned => Desired::Gone(assigned.or(last)),
    }
}

/// Returns whether a replica may be kept running by an assignment that may be outdated: it is a service, and the node
/// has run exactly this generation last. Older containers must not start on newer data.
pub(crate) fn may_resume(
    replica: &AssignedReplica,
    current: Option<&Container>,
    others: &[&Container],
) -> bool {
    let is_service = replica.mode == Mode::Service && replica.tick.is_none();
    is_service && replica.intent == Intent::Run && current.is_some() && others.is_empty()
}

/// Splits the containers of a replica into the one to keep and the others.
///
/// Of several containers of the present generation, a running one is kept, else the one with the right name, else the
/// newest.
pub(crate) fn split<'a>(
    generation: u64,
    name: &str,
    containers: &'a [Container],
) -> (Option<&'a Container>, Vec<&'a Container>) {
    let is_current = |c: &Container| {
        c.labels.get(label::GENERATION).and_then(|g| g.parse().ok()) == Some(generation)
            && c.status != ContainerStatus::Removing
    };
    let rank = |c: &Container| (c.status.is_alive(), c.name == name, c.created_at, c.id.clone());
    let kept = containers.iter().filter(|c| is_current(c)).max_by_key(|c| rank(c));
    let others = containers.iter().filter(|c| kept.is_none_or(|k| !std::ptr::eq(k, *c))).collect();
    (kept, others)
}

/// Returns the next step.
pub(crate) fn next(
    desired: Desired<'_>,
    current: Option<&Container>,
    others: &[&Container],
    main: MainContainer<'_>,
    memory: &WorkerMemory,
    at: Duration,
) -> WorkerStep {
    if let Some(until) = memory.pause_until.filter(|until| at < *until)
        && !matches!(desired, Desired::Killed { .. })
    {
        return WorkerStep::Wait(Some(until));
    }
    match desired {
        Desired::Unknown => WorkerStep::Wait(None),
        Desired::Gone(known) => {
            let first = current.into_iter().chain(others.iter().copied()).next();
            first.map_or(WorkerStep::Wait(None), |c| end_container(known, c, memory, at))
        }
        Desired::Killed { removed } => {
            let all = || current.into_iter().chain(others.iter().copied());
            // One that has ended does no harm, and shows how it ended. But a node that was down is not ready again before
            // it has removed what it no longer owns.
            let ended = || all().find(|c| removed && c.status != ContainerStatus::Removing);
            let first = all().find(|c| c.status.is_alive()).or_else(ended);
            first.map_or(WorkerStep::Wait(None), |c| WorkerStep::Remove(c.id.clone()))
        }
        Desired::Running(replica, spec) => {
            let step = match current {
                Some(current) => step_with_container(replica, current, others, main, memory, at),
                None => step_without_container(replica, spec, others, main, memory, at),
            };
            match (&step, &replica.prepare) {
                (WorkerStep::Wait(until), Some(next)) => {
                    prefetch_images(replica, next, memory, at, *until)
                }
                _ => step,
            }
        }
    }
}

/// Returns the next step to stop and remove a container.
fn end_container(
    replica: Option<&AssignedReplica>,
    c: &Container,
    memory: &WorkerMemory,
    at: Duration,
) -> WorkerStep {
    match c.status {
        ContainerStatus::Removing => WorkerStep::Wait(None),
        status if status.is_alive() => memory.hooks.next_stop_step(replica, c, at),
        _ => WorkerStep::Remove(c.id.clone()),
    }
}

/// Returns the next step when the present generation has a container.
fn step_with_container(
    replica: &AssignedReplica,
    current: &Container,
    others: &[&Container],
    main: MainContainer<'_>,
    memory: &WorkerMemory,
    at: Duration,
) -> WorkerStep {
    if let Some(other) = others.iter().find(|c| c.status != ContainerStatus::Removing) {
        return end_container(Some(replica), other, memory, at);
    }
    let id = || current.id.clone();
    if memory.end.is_none()
        && let Some(step) = reattach(replica, current, main, memory, at)
    {
        return step;
    }
    if current.status.is_alive() {
        // The connection to the client of this task has ended with the daemon that started it.
        let is_attached = replica.tick.is_some() && ContainerLabels(&current.labels).is_attached();
        if is_attached && !memory.made.contains(&current.id) {
            return WorkerStep::Stop(id());
        }
        return match memory.verdict(replica, current, at) {
            // The failure is counted. The container is stopped now and started after the delay.
            Verdict::Unhealthy if memory.is_counted(current) => {
                memory.hooks.next_stop_step(Some(replica), current, at)
            }
            Verdict::Starting(_) if memory.is_start_due(replica, current) => {
                WorkerStep::PostStart(id())
            }
            Verdict::Starting(Some(left)) => WorkerStep::Wait(Some(at + left)),
            _ => WorkerStep::Wait(None),
        };
    }
    if memory.end.is_some() || !replica.waiting_on.is_empty() {
        return WorkerStep::Wait(None);
    }
    if memory.completes_at.is_some() {
        return WorkerStep::Wait(memory.completes_at);
    }
    // Another daemon created the container and did not start it, so it may lack a network.
    let is_unknown =
        current.status == ContainerStatus::Created && !memory.made.contains(&current.id);
    if is_unknown || memory.incomplete.as_ref() == Some(&current.id) {
        return WorkerStep::Remove(id());
    }
    match wait_before_start(memory, at) {
        Some(until) => WorkerStep::Wait(Some(until)),
        None => WorkerStep::Start(id()),
    }
}

/// Returns the end of the delay after a failure, of the wait for dependencies after an outage, or of the wait for data.
fn wait_before_start(memory: &WorkerMemory, at: Duration) -> Option<Duration> {
    let retry = memory.retry_at.filter(|retry| at < *retry);
    let retry = retry.map(|retry| memory.dependencies.next_look(retry));
    let data = memory.volume_wait.as_ref().map(|wait| wait.until).filter(|until| at < *until);
    retry.or_else(|| memory.dependencies.awaited(at).map(|(_, until)| until)).or(data)
}

/// Returns the step that attaches a sidecar to its main container again, if one is necessary. A sidecar of an earlier
/// main container is recreated. One that was started before the main container is restarted.
fn reattach(
    replica: &AssignedReplica,
    current: &Container,
    main: MainContainer<'_>,
    memory: &WorkerMemory,
    at: Duration,
) -> Option<WorkerStep> {
    if main.is_missing() {
        return Some(WorkerStep::Wait(None));
    }
    if !main.matches(current) {
        return Some(end_container(Some(replica), current, memory, at));
    }
    let stale = current.status.is_alive() && !main.still_shares_with(current);
    stale.then(|| memory.hooks.next_stop_step(Some(replica), current, at))
}

/// Returns the next step when the present generation has no container.
fn step_without_container(
    replica: &AssignedReplica,
    spec: &ContainerSpec,
    others: &[&Container],
    main: MainContainer<'_>,
    memory: &WorkerMemory,
    at: Duration,
) -> WorkerStep {
    // A container of an earlier generation no longer shares anything, so it is removed early.
    let is_detached = main.is_missing() && !others.is_empty();
    if memory.end.is_some() {
        // A job that a rollback has ended may still run in an earlier version.
        let left = others.first();
        return left
            .map_or(WorkerStep::Wait(None), |c| end_container(Some(replica), c, memory, at));
    }
    if let Some(previous) = others.first().filter(|_| ends_previous(replica)) {
        return end_container(Some(replica), previous, memory, at);
    }
    let releases_data = || {
        !others.is_empty() && read_volume_facts(replica).is_some_and(|facts| facts.releases_data)
    };
    if !replica.waiting_on.is_empty() && !is_detached && !releases_data() {
        return WorkerStep::Wait(None);
    }
    if let Some(until) = wait_before_start(memory, at) {
        return WorkerStep::Wait(Some(until));
    }
    // Images come first, so that a missing one never stops a running container.
    for image in ImageRef::all(spec) {
        let known = memory.images.get(&image).cloned().unwrap_or_default();
        match known.next(spec.pull_policy, at) {
            ImageStep::Look => return WorkerStep::LookForImage(image),
            ImageStep::Fetch => return WorkerStep::Fetch(image),
            ImageStep::Busy => return WorkerStep::Wait(None),
            ImageStep::Wait(until) => return WorkerStep::Wait(Some(until)),
            ImageStep::Use => {}
        }
    }
    match others.first() {
        Some(other) => end_container(Some(replica), other, memory, at),
        None if main.is_missing() => WorkerStep::Wait(None),
        None => WorkerStep::Create,
    }
}

/// Returns the step that fetches the images of the next generation. Called when nothing else is to be done.
fn prefetch_images(
    replica: &AssignedReplica,
    next: &ContainerSpec,
    memory: &WorkerMemory,
    at: Duration,
    until: Option<Duration>,
) -> WorkerStep {
    let own_is_fetched = replica.spec.iter().flat_map(|spec| ImageRef::all(spec)).any(|old| {
        ImageRef::all(next).all(|image| image != old)
            && memory.images.get(&old).is_some_and(NodeImage::is_fetching)
    });
    if own_is_fetched || replica.prepared.is_some() {
        return WorkerStep::Wait(until);
    }
    let earlier = |then: Duration| Some(until.map_or(then, |until| until.min(then)));
    for image in ImageRef::all(next) {
        let known = memory.images.get(&image).cloned().unwrap_or_default();
        match known.next(next.pull_policy, at) {
            _ if known.is_given_up() => return WorkerStep::Wait(until),
            ImageStep::Look => return WorkerStep::LookForImage(image),
            ImageStep::Fetch => return WorkerStep::Fetch(image),
            ImageStep::Wait(then) => return WorkerStep::Wait(earlier(then)),
            ImageStep::Busy => return WorkerStep::Wait(until),
            ImageStep::Use => {}
        }
    }
    WorkerStep::Wait(until)
}

#[cfg(test)]
mod tests;
