//! Tracks the hooks of containers: which are due, how far they are and how they failed. Pure.
//!
//! The state belongs to one run of a container, from a start to its end. A container that is started again runs its
//! hooks again. The worker runs the hooks.

use std::{fmt, sync::Arc, time::Duration};

use jaco_model::{
    error::ErrorCode,
    model::{AssignedReplica, ContainerSpec, Hook, Reason, Span},
};

use super::{
    memory::{RunId, SIGKILL_EXIT_CODE, reason},
    step::{Desired, WorkerStep},
};
use crate::{
    container::{Container, ContainerStatus, label},
    health::Verdict,
};

/// Time after which the failure of a hook counts. A container that ends also ends its hooks, but is seen as ended a
/// little later. Only a hook that fails in a running container has failed itself.
const FAILURE_DELAY: Duration = Duration::from_millis(500);
/// The same for a hook that was killed or could not be started, which is how hooks fail when their container ends. A busy
/// engine reports that end seconds later.
const INTERRUPTED_FAILURE_DELAY: Duration = Duration::from_secs(5);
/// Least time for a container to stop after its hooks, unless its own grace period is shorter.
const MIN_STOP_TIME: Duration = Duration::from_secs(2);

/// The moments at which hooks run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Point {
    /// After the start of a container.
    PostStart,
    /// Before the stop of a container.
    PreStop,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PostStart => "post_start",
            Self::PreStop => "pre_stop",
        })
    }
}

/// The way in which a hook failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HookFailure {
    /// The hook ended with this exit code.
    Code(i64),
    /// The hook could not be started. Contains the engine's message.
    NotStarted(String),
    /// The hooks exceeded their common time limit.
    TimedOut(Duration),
}

impl HookFailure {
    /// Returns the time after which the failure counts, if the container still runs then.
    fn delay(&self) -> Duration {
        match self {
            Self::Code(SIGKILL_EXIT_CODE) | Self::NotStarted(_) => INTERRUPTED_FAILURE_DELAY,
            Self::Code(_) | Self::TimedOut(_) => FAILURE_DELAY,
        }
    }
}

/// A failed hook with the end of its output, in which secrets are masked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FailedHook {
    /// Position in the list, from 1.
    pub(crate) number: usize,
    pub(crate) failure: HookFailure,
    pub(crate) output: String,
}

impl fmt::Display for FailedHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "hook {} ", self.number)?;
        match &self.failure {
            HookFailure::Code(code) => write!(f, "ended with code {code}"),
            HookFailure::NotStarted(why) => write!(f, "could not be run: {}", why.trim()),
            HookFailure::TimedOut(limit) => {
                write!(f, "timed out after {}", Span::from(*limit))
            }
        }
    }
}

impl FailedHook {
    /// Returns the failure as a reason, with the end of the output.
    pub(crate) fn reason(&self, point: impl fmt::Display) -> Reason {
        let output = &self.output;
        let message = if output.is_empty() {
            format!("{point} {self}")
        } else {
            format!("{point} {self}: {output}")
        };
        reason(ErrorCode::HookFailed, &message)
    }
}

/// Progress of the hooks after a start.
#[derive(Debug, Clone, PartialEq, Eq)]
enum StartHooks {
    Running,
    Ended,
    Failed { why: Reason, counts_at: Duration },
}

/// Progress of the hooks before a stop.
#[derive(Debug, Clone, PartialEq, Eq)]
struct StopHooks {
    since: Duration,
    has_ended: bool,
    failure: Option<Reason>,
}

/// Progress of the hooks of a replica's containers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Hooks {
    start: Option<(RunId, StartHooks)>,
    stop: Option<(RunId, StopHooks)>,
}

impl Hooks {
    /// Records that an earlier daemon has run all hooks of this start.
    pub(crate) fn mark_already_ended(&mut self, run: &RunId) {
        self.start = Some((run.clone(), StartHooks::Ended));
    }

    /// Records that the hooks are running.
    pub(crate) fn mark_begun(&mut self, point: Point, run: &RunId, at: Duration) {
        match point {
            Point::PostStart => self.start = Some((run.clone(), StartHooks::Running)),
            Point::PreStop => {
                let begun = StopHooks { since: at, has_ended: false, failure: None };
                self.stop = Some((run.clone(), begun));
            }
        }
    }

    /// Records that the hooks were cancelled, so they have to run again.
    pub(crate) fn cancel(&mut self, point: Point) {
        match point {
            Point::PostStart => self.start = None,
            Point::PreStop => self.stop = None,
        }
    }

    /// Records the result of the hooks.
    pub(crate) fn mark_ended(
        &mut self,
        point: Point,
        result: Result<(), FailedHook>,
        at: Duration,
    ) {
        let failed = result.err();
        match (point, &mut self.start, &mut self.stop) {
            (Point::PostStart, Some((_, start)), _) => {
                *start = failed.map_or(StartHooks::Ended, |failed| StartHooks::Failed {
                    why: failed.reason(point),
                    counts_at: at + failed.failure.delay(),
                });
            }
            (Point::PreStop, _, Some((_, stop))) => {
                stop.has_ended = true;
                stop.failure = failed.map(|failed| failed.reason(point));
            }
            _ => {}
        }
    }

    fn start(&self, run: &RunId) -> Option<&StartHooks> {
        self.start.as_ref().filter(|(of, _)| of == run).map(|(_, start)| start)
    }
    fn stop(&self, run: &RunId) -> Option<&StopHooks> {
        self.stop.as_ref().filter(|(of, _)| of == run).map(|(_, stop)| stop)
    }

    /// Returns true when the hooks of this start have not begun.
    pub(crate) fn is_start_due(&self, run: &RunId) -> bool {
        self.start(run).is_none()
    }

    /// Judges a container with hooks. `bare` is the verdict without them.
    pub(crate) fn verdict(&self, run: &RunId, bare: Verdict, at: Duration) -> Verdict {
        match self.start(run) {
            _ if bare == Verdict::Unhealthy => bare,
            Some(StartHooks::Ended) => bare,
            Some(StartHooks::Failed { counts_at, .. }) => match counts_at.saturating_sub(at) {
                Duration::ZERO => Verdict::Unhealthy,
                left => Verdict::Starting(Some(left)),
            },
            Some(StartHooks::Running) | None => Verdict::Starting(None),
        }
    }

    /// Returns the reason why the hooks of this start failed.
    pub(crate) fn start_failure(&self, run: &RunId) -> Option<&Reason> {
        match self.start(run) {
            Some(StartHooks::Failed { why, .. }) => Some(why),
            _ => None,
        }
    }

    /// Returns the reason why the hooks of the last stop failed.
    pub(crate) fn stop_failure(&self) -> Option<&Reason> {
        self.stop.as_ref().and_then(|(_, stop)| stop.failure.as_ref())
    }

    /// Returns the next step to stop a running container. The hooks and the stop share the grace period.
    pub(crate) fn next_stop_step(
        &self,
        replica: Option<&AssignedReplica>,
        c: &Container,
        at: Duration,
    ) -> WorkerStep {
        let Some(spec) = replica.and_then(|r| spec_with_pre_stop(r, c)) else {
            return WorkerStep::Stop(c.id.clone());
        };
        let grace = spec.grace().to_std();
        match self.stop(&run_of(c)) {
            None => WorkerStep::PreStop(c.id.clone()),
            Some(stop) if !stop.has_ended => WorkerStep::AwaitPreStop(c.id.clone()),
            Some(stop) => {
                let left = grace.saturating_sub(at.saturating_sub(stop.since));
                WorkerStep::StopWithin(c.id.clone(), left.max(MIN_STOP_TIME.min(grace)))
            }
        }
    }

    /// Returns the hooks that are running or have ended, but are no longer desired.
    pub(crate) fn superseded(
        &self,
        desired: Desired<'_>,
        current: Option<&Container>,
        counted: bool,
        next: &WorkerStep,
    ) -> [Option<Point>; 2] {
        let start = self.start.as_ref().filter(|(run, start)| {
            let goes_on = current.is_some_and(|c| c.status.is_alive() && run_of(c) == *run);
            *start == StartHooks::Running
                && !(goes_on && !counted && matches!(desired, Desired::Running(..)))
        });
        let stop = self.stop.as_ref().filter(|((id, _), _)| match next {
            WorkerStep::PreStop(of)
            | WorkerStep::AwaitPreStop(of)
            | WorkerStep::StopWithin(of, _) => of != id,
            // The container has stopped and is being removed.
            WorkerStep::Remove(of) => of != id,
            _ => true,
        });
        [start.map(|_| Point::PostStart), stop.map(|_| Point::PreStop)]
    }
}

/// Returns the present run of a container.
pub(crate) fn run_of(c: &Container) -> RunId {
    (c.id.clone(), c.started_at)
}

/// Returns the hooks that run after the start of a replica's container.
pub(crate) fn post_start_hooks(replica: &AssignedReplica) -> &[Hook] {
    replica.spec.as_deref().map_or(&[], |spec| &spec.post_start)
}

/// Returns the document of a running container if it has hooks before the stop. A paused container cannot run hooks.
pub(crate) fn spec_with_pre_stop<'r>(
    replica: &'r AssignedReplica,
    c: &Container,
) -> Option<&'r Arc<ContainerSpec>> {
    let number = |key: &str| c.labels.get(key).and_then(|text| text.parse::<u64>().ok());
    let revision = number(label::REVISION);
    let current =
        number(label::GENERATION) == Some(replica.generation) || revision == Some(replica.revision);
    let spec = if current { replica.spec.as_ref() } else { replica.retired.get(&revision?) };
    spec.filter(|spec| !spec.pre_stop.is_empty() && c.status == ContainerStatus::Running)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(failure: HookFailure, output: &str) -> String {
        let output = output.to_owned();
        FailedHook { number: 2, failure, output }.reason(Point::PostStart).message
    }

    #[test]
    fn a_reason_names_the_hook_its_end_and_its_output() {
        assert_eq!(message(HookFailure::Code(3), ""), "post_start hook 2 ended with code 3");
        let not_started = HookFailure::NotStarted("no such file\n".to_owned());
        assert_eq!(message(not_started, ""), "post_start hook 2 could not be run: no such file");
        let timed_out = HookFailure::TimedOut(Duration::from_secs(54));
        assert_eq!(message(timed_out, "x"), "post_start hook 2 timed out after 54s: x");
    }
}
