//! State that a worker keeps between two inspections of its containers. Pure.
//!
//! All times are relative to the start of the worker. This module reads no clock. `seed` derives the first state from
//! the replicated state, and `end` judges containers that have ended.

mod end;
mod seed;
mod start;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use jaco_model::{
    delay::backoff,
    error::ErrorCode,
    model::{
        AssignedReplica, ContainerLabels, DependencyStatus, Health, Mode, Reason, RestartCondition,
        Timestamp,
    },
};

use super::{
    dependencies::DependencyMemory,
    hooks::{self, Hooks},
    images::NodeImage,
    sidecar::MainContainer,
    volumes::{MountedVolumes, wait::VolumeWait},
};
use crate::{
    container::{Container, ContainerStatus, ImageRef},
    health::{SETTLED, Verdict},
};

/// Number of failures in a row after which a replica is reported as failed, even if it is retried.
const MIN_REPORTED_FAILURES: u32 = 3;
/// Longest delay between two starts.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(60);
/// Exit code of a process that was ended by SIGKILL.
pub(super) const SIGKILL_EXIT_CODE: i64 = 137;

/// The present time on two clocks.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Now {
    /// Time since the worker began.
    pub(crate) at: Duration,
    /// Time on the engine's host, for containers that ran before the worker began.
    pub(crate) wall: Timestamp,
}

impl Now {
    /// Returns the time of the host at `at`, in whole seconds.
    fn wall_at(self, at: Duration) -> String {
        let wall = self.wall.after(at.saturating_sub(self.at));
        let text = Timestamp(wall.0 / 1000 * 1000).to_string();
        text.replace(".000Z", "Z")
    }
}

/// Returns true when a container is restarted because its health check fails. Compose does not restart it.
fn restarts_when_unhealthy(replica: &AssignedReplica) -> bool {
    let spec = replica.spec.as_deref();
    spec.is_some_and(|spec| ContainerLabels(&spec.labels).restarts_when_unhealthy())
}

/// One run of a container, from a start to its end: the container's id and the time of the start.
pub(crate) type RunId = (String, Option<Timestamp>);

/// The run that was seen last.
#[derive(Debug, Clone, PartialEq, Eq)]
struct LastRun {
    id: RunId,
    /// Age of the run when it was first seen, and the time of that.
    age: Duration,
    first_seen: Duration,
    /// Start of the present healthy time, and the age of the run before it.
    healthy: Option<(Duration, Duration)>,
    alive: bool,
}

/// The final result of a generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// The service has ended successfully.
    Completed,
    /// The service has failed and is not retried.
    Failed(Reason),
}

/// The state that a worker keeps for one generation.
#[derive(Debug, Clone, Default)]
pub(crate) struct WorkerMemory {
    generation: u64,
    run: Option<LastRun>,
    counted: Option<RunId>,
    failures: u32,
    /// True until the first look at the containers, and after the engine was down.
    fresh_look: bool,
    /// True when the container ran, or was being started, before that.
    was_running: bool,
    was_starting: bool,
    /// The last run, if the replicated state shows that it has ended. An earlier agent has counted its end.
    reported_end: Option<RunId>,
    /// True when a container of this generation was started, even if it no longer exists.
    started: bool,
    /// The last run that was healthy, here or in the replicated state. It counts as settled, whatever the clocks say.
    settled: Option<RunId>,
    /// The last run that has accepted a connection.
    pub(crate) listening: Option<RunId>,
    /// The last run in which the kernel has killed processes for lack of memory, with their number.
    pub(crate) oom_kills: Option<(RunId, u32)>,
    /// True once the worker has taken this generation up before its assignment had caught up.
    pub(crate) is_resumed: bool,
    /// Number of restarts in this generation.
    pub(crate) restarts: u32,
    /// Exit code of the last run, and whether it ran out of memory.
    pub(crate) last_exit: (Option<i64>, bool),
    /// The last failure. Cleared when the replica is healthy again.
    pub(crate) failure: Option<Reason>,
    /// The reason for reporting the replica as failed although it is retried. Cleared when it is healthy again.
    pub(crate) repeated_failure: Option<Reason>,
    /// Time at which the replica completes, because its last run ended successfully.
    pub(crate) completes_at: Option<Duration>,
    /// Time of the last look at the containers.
    last_look: Now,
    /// The container is not created or started again before this time.
    pub(crate) retry_at: Option<Duration>,
    /// No step is taken before this time, because the engine has failed unexpectedly.
    pub(crate) pause_until: Option<Duration>,
    pauses: u32,
    /// The unexpected error of the engine, once it has occurred several times in a row.
    pub(crate) engine_error: Option<Reason>,
    /// True when the last run ended because of the main container. The next start does not count as a restart.
    pub(crate) ended_with_main: bool,
    /// The final result, if there is one.
    pub(crate) end: Option<End>,
    /// The services that decide when the replica is started again.
    pub(crate) dependencies: DependencyMemory,
    /// Images by reference.
    pub(crate) images: BTreeMap<ImageRef, NodeImage>,
    /// True when the replicated state has the result of fetching the images of the next generation.
    has_prepared: bool,
    /// True when an image was gone at the last attempt to create the container.
    pub(crate) lacked_image: bool,
    /// Hooks of the containers.
    pub(crate) hooks: Hooks,
    /// Volumes of the last removed container, for the next one.
    pub(crate) inherited: MountedVolumes,
    /// Present while the container is not created or started because of its data.
    pub(crate) volume_wait: Option<VolumeWait>,
    /// The volumes of the last created container that have their sent directory already.
    pub(crate) delivered: BTreeSet<String>,
    /// Containers that this worker created. Any other container that never started may be incomplete.
    pub(crate) made: BTreeSet<String>,
    /// The container that could not be started, because something that it needs no longer exists.
    pub(crate) incomplete: Option<String>,
}

impl WorkerMemory {
    /// Starts over when the replica has a new generation, and returns true then. Fetched images, the progress of hooks
    /// and the volumes are kept. Also forgets images that are requested again.
    pub(crate) fn align(&mut self, replica: &AssignedReplica) -> bool {
        let other = self.generation != replica.generation;
        if other {
            let images = take(&mut self.images);
            let hooks = take(&mut self.hooks);
            let inherited = take(&mut self.inherited);
            *self = Self { images, hooks, inherited, ..Self::seeded(replica) };
            self.images.retain(|_, image| image.is_present());
        } else if self.has_prepared && replica.prepared.is_none() {
            // The state has forgotten the result, so that the images are fetched again.
            self.images.retain(|_, image| !image.is_given_up());
        }
        self.has_prepared = replica.prepared.is_some();
        self.allow_start_after_fencing(replica);
        other
    }

    /// Lets another container follow that of a fenced replica, because JACO itself removes it. That also happens before
    /// the assignment has caught up.
    fn allow_start_after_fencing(&mut self, replica: &AssignedReplica) {
        self.started &= !replica.fenced || replica.tick.is_some();
    }

    /// Records that the engine was down. Containers that ended in the meantime ended with it.
    pub(crate) fn engine_was_away(&mut self) {
        if !self.fresh_look {
            self.fresh_look = true;
            let completes = self.completes_at.take().is_some();
            self.was_running = completes || self.run.as_ref().is_some_and(|r| r.alive);
            self.was_starting = false;
        }
    }

    /// Updates the state with the present container of the current generation.
    pub(crate) fn look(
        &mut self,
        replica: &AssignedReplica,
        seen: Option<&Container>,
        main: MainContainer<'_>,
        now: Now,
    ) {
        let fresh = take(&mut self.fresh_look);
        self.last_look = now;
        let once = replica.restart.condition == RestartCondition::None;
        let has_ended =
            |c: &Container| matches!(c.status, ContainerStatus::Exited | ContainerStatus::Dead);
        if !seen.is_some_and(has_ended) {
            self.completes_at = None;
        }
        match seen {
            None if once && self.started && self.end.is_none() => {
                let why = "its container was removed, and its restart policy does not replace it";
                self.run = None;
                self.end = Some(End::Failed(reason(ErrorCode::ContainerExited, why)));
            }
            Some(c) if c.status.is_alive() => self.saw_alive(replica, c, main, now),
            Some(c) if has_ended(c) => {
                self.saw_ended(replica, c, (main, fresh), now);
            }
            _ => {
                if fresh && self.was_running && seen.is_none() && self.end.is_none() {
                    self.dependencies.mark_outage(now.at);
                }
                self.run = None;
            }
        }
        self.allow_start_after_fencing(replica);
    }

    /// Updates the services that decide when the replica is started again. `status` is `None` until it is known.
    pub(crate) fn look_at_dependencies(
        &mut self,
        replica: &AssignedReplica,
        status: Option<&DependencyStatus>,
        at: Duration,
    ) {
        let waits = self.waits_for_retry(at);
        if self.dependencies.update(&replica.id, status, waits, at) {
            // A job fails with its own limit.
            if replica.mode == Mode::Service {
                self.failures = 0;
                self.repeated_failure = None;
            }
            self.retry_at = Some(at);
        }
    }

    fn waits_for_retry(&self, at: Duration) -> bool {
        self.end.is_none() && self.retry_at.is_some_and(|retry| at < retry)
    }

    /// Returns true when other services decide when the replica is started again.
    pub(crate) fn needs_dependencies(&self, at: Duration) -> bool {
        self.dependencies.is_after_outage() || self.waits_for_retry(at)
    }

    fn saw_alive(
        &mut self,
        replica: &AssignedReplica,
        c: &Container,
        main: MainContainer<'_>,
        now: Now,
    ) {
        let id = (c.id.clone(), c.started_at);
        self.started = true;
        self.volume_wait = None;
        if self.run.as_ref().is_none_or(|r| r.id != id) {
            let age = match c.started_at {
                Some(started) if !self.made.contains(&c.id) => now.wall.since(started),
                _ => Duration::ZERO,
            };
            let age = if self.settled.as_ref() == Some(&id) { age.max(SETTLED) } else { age };
            let first_seen = now.at;
            let alive = true;
            self.run = Some(LastRun { id: id.clone(), age, first_seen, healthy: None, alive });
            self.dependencies = DependencyMemory::default();
        }
        if self.counted.as_ref() != Some(&id) {
            // The container was started again, so decisions about earlier runs are void.
            self.retry_at = None;
            self.end = None;
        }
        match self.verdict(replica, c, now.at) {
            Verdict::Healthy => {
                self.failure = None;
                self.repeated_failure = None;
                let run = self.run.as_mut().expect("the run was set above");
                let before = run.age;
                run.healthy.get_or_insert((now.at, before));
                // An engine that restarts may not show it for a moment.
                self.settled = Some(id);
            }
            Verdict::Starting(_) => {}
            // The main container is gone, so the sidecar has not failed itself.
            Verdict::Unhealthy if !main.still_shares_with(c) => {}
            Verdict::Unhealthy => {
                let output = c.health_output.as_deref().map(str::trim).filter(|o| !o.is_empty());
                let message = format!("health check fails: {}", output.unwrap_or("no output"));
                let unhealthy = reason(ErrorCode::HealthcheckFailed, &message);
                let hook = self.hooks.start_failure(&id).cloned();
                let restarts = hook.is_some() || restarts_when_unhealthy(replica);
                let why = with_last_line(hook.unwrap_or(unhealthy), c);
                if restarts {
                    self.count(replica, id, why.clone(), now.at);
                    if replica.restart.condition == RestartCondition::None {
                        self.end = Some(End::Failed(why.clone()));
                    }
                }
                self.failure = Some(why);
            }
        }
    }

    /// Delays all steps after an unexpected failure of the engine. The delay grows with each failure.
    pub(crate) fn pause(&mut self, error: &dyn std::fmt::Display, at: Duration) -> Duration {
        let pause = backoff(Duration::from_secs(1), self.pauses, MAX_RESTART_DELAY);
        self.pauses += 1;
        let reason = || Reason { code: Some(ErrorCode::EngineError), message: error.to_string() };
        self.engine_error = (self.pauses > 1).then(reason);
        self.pause_until = Some(at + pause);
        pause
    }

    /// Returns true while no step may be taken.
    pub(crate) fn is_paused(&self, at: Duration) -> bool {
        self.pause_until.is_some_and(|until| at < until)
    }

    /// Records that a step succeeded.
    pub(crate) fn clear_pauses(&mut self) {
        self.pauses = 0;
        self.pause_until = None;
        self.engine_error = None;
    }

    /// Records that something that a container needs no longer exists, so that it is replaced. That is mostly a network: the
    /// engine knows it by its id, so that a new one with the same name does not help the container.
    pub(crate) fn mark_incomplete(&mut self, id: &str) {
        self.incomplete = Some(id.to_owned());
        // JACO itself removes the container, so its restart policy does not matter.
        self.started = false;
    }

    /// Adds processes that the kernel has killed in the present run of a container.
    pub(crate) fn count_oom_kills(&mut self, c: &Container, more: u32) {
        let run = hooks::run_of(c);
        let known =
            self.oom_kills.take().filter(|(of, _)| *of == run).map_or(0, |(_, count)| count);
        self.oom_kills = Some((run, known.saturating_add(more))).filter(|(_, count)| *count > 0);
    }

    /// Returns the age of the present run.
    pub(crate) fn age(&self, at: Duration) -> Duration {
        self.run.as_ref().map_or(Duration::ZERO, |r| r.age + at.saturating_sub(r.first_seen))
    }

    /// Judges a running container of the present generation. It is only starting until its hooks have ended.
    pub(crate) fn verdict(
        &self,
        replica: &AssignedReplica,
        c: &Container,
        at: Duration,
    ) -> Verdict {
        let bare = self.judge_start(replica, c, at);
        let run = hooks::run_of(c);
        if hooks::post_start_hooks(replica).is_empty() || self.settled.as_ref() == Some(&run) {
            return bare;
        }
        self.hooks.verdict(&run, bare, at)
    }

    /// Returns true when the hooks of the present run have not begun.
    pub(crate) fn is_start_due(&self, replica: &AssignedReplica, c: &Container) -> bool {
        let run = hooks::run_of(c);
        c.status == ContainerStatus::Running
            && !hooks::post_start_hooks(replica).is_empty()
            && self.settled.as_ref() != Some(&run)
            && self.hooks.is_start_due(&run)
    }

    /// Returns true when the run of this container was counted as failed.
    pub(crate) fn is_counted(&self, c: &Container) -> bool {
        self.counted.as_ref().is_some_and(|(id, at)| *id == c.id && *at == c.started_at)
    }
}

/// Returns a reason with a code.
pub(crate) fn reason(code: ErrorCode, message: &str) -> Reason {
    Reason { code: Some(code), message: message.to_owned() }
}

/// Adds the last line that a running container has printed to the reason why it does not work.
fn with_last_line(why: Reason, c: &Container) -> Reason {
    match c.error.as_deref().filter(|line| !line.is_empty()) {
        Some(line) => Reason { message: format!("{}; last output: {line}", why.message), ..why },
        None => why,
    }
}

/// Returns the health to report for a container.
pub(crate) fn health_of(c: &Container) -> Health {
    if c.status.is_alive() { c.health } else { Health::None }
}
