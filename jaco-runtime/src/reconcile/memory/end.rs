//! Judges containers that have ended: by themselves, or with their host or container engine. Pure.

use std::time::Duration;

use jaco_model::{
    error::ErrorCode,
    model::{AssignedReplica, Mode, Reason, RestartCondition, units},
};

use super::{
    End, MAX_RESTART_DELAY, MIN_REPORTED_FAILURES, Now, RunId, SIGKILL_EXIT_CODE, WorkerMemory,
    backoff, reason,
};
use crate::{
    container::{Container, RuntimeError},
    health::PROVEN,
    reconcile::sidecar::MainContainer,
};

/// Time between the successful end of a service and its completion. If the host or the engine goes down in this time,
/// the service was stopped with them and is started again.
const COMPLETION_DELAY: Duration = Duration::from_secs(2);
/// Lowest exit code of a process that was ended by a signal. Docker also has such a code for a container that a power
/// failure has ended.
const MIN_SIGNAL_EXIT_CODE: i64 = 128;

impl WorkerMemory {
    /// Updates the state with a container that has ended.
    pub(super) fn saw_ended(
        &mut self,
        replica: &AssignedReplica,
        c: &Container,
        (main, fresh): (MainContainer<'_>, bool),
        now: Now,
    ) {
        let id = (c.id.clone(), c.started_at);
        // Any other verdict on this run ends the wait for its completion.
        let due_at = self.completes_at.take();
        if let Some(run) = &mut self.run {
            run.alive = false;
        }
        if self.counted.as_ref() == Some(&id) || self.end.is_some() {
            return;
        }
        if fresh && self.reported_end.as_ref() == Some(&id) {
            self.counted = Some(id);
            self.retry_at = Some(now.at);
            return;
        }
        self.last_exit = (c.exit_code, c.oom_killed);
        let limit = replica.spec.as_ref().map_or(0, |spec| spec.resources.memory_bytes);
        let failure = exit_reason(c, limit);
        let code = c.exit_code.unwrap_or_default();
        let condition = replica.restart.condition;
        let finished =
            code == 0 && (replica.mode == Mode::Job || condition != RestartCondition::Any);
        self.ended_with_main = !main.still_shares_with(c) && condition != RestartCondition::None;
        if self.ended_with_main {
            self.counted = Some(id);
            self.retry_at = Some(now.at);
            self.failure = Some(main.detached_reason());
        } else if fresh && self.ended_with_host(replica, c) {
            self.counted = Some(id);
            self.retry_at = Some(now.at);
            // The failures of a job always count.
            if replica.mode == Mode::Service {
                self.failures = 0;
            }
            self.failure = None;
            self.repeated_failure = None;
            self.dependencies.mark_outage(now.at);
        } else if finished {
            let completes_at = match replica.mode {
                Mode::Job => now.at,
                Mode::Service => due_at.unwrap_or(now.at + COMPLETION_DELAY),
            };
            if completes_at <= now.at {
                self.counted = Some(id);
                self.end = Some(End::Completed);
            } else {
                self.completes_at = Some(completes_at);
            }
        } else if condition == RestartCondition::None {
            self.counted = Some(id);
            self.end = Some(End::Failed(failure));
        } else {
            let lasted = match (c.started_at, c.finished_at) {
                (Some(from), Some(to)) if fresh => to.since(from),
                _ => Duration::ZERO,
            };
            if has_proven_itself(replica, lasted) {
                self.failures = 0;
            }
            self.count(replica, id, failure, now.at);
        }
    }

    /// Returns true when the host or the container engine has most likely ended a container, which then has not failed.
    fn ended_with_host(&self, replica: &AssignedReplica, c: &Container) -> bool {
        let is_killed = !ended_for_lack_of_memory(c)
            && c.exit_code.is_none_or(|code| code >= MIN_SIGNAL_EXIT_CODE);
        let may_restart =
            replica.tick.is_none() || replica.restart.condition != RestartCondition::None;
        may_restart
            && match replica.mode {
                Mode::Service => self.was_running || (self.was_starting && is_killed),
                // The exit code of a job is its result.
                Mode::Job => (self.was_running || self.was_starting) && is_killed,
            }
    }

    /// Counts a run as failed, once.
    pub(super) fn count(
        &mut self,
        replica: &AssignedReplica,
        id: RunId,
        why: Reason,
        at: Duration,
    ) {
        if self.counted.as_ref() == Some(&id) {
            return;
        }
        self.counted = Some(id);
        let healthy = self.run.as_mut().and_then(|r| r.healthy.take());
        let lasted = healthy.map(|(since, before)| before + at.saturating_sub(since));
        if lasted.is_some_and(|lasted| has_proven_itself(replica, lasted)) {
            self.failures = 0;
        }
        self.failed(replica, why, at);
    }

    /// Records that the engine refused to create or start the container.
    pub(crate) fn refused(
        &mut self,
        replica: &AssignedReplica,
        error: &RuntimeError,
        at: Duration,
    ) {
        self.failed(replica, reason(ErrorCode::EngineError, &error.to_string()), at);
    }

    fn failed(&mut self, replica: &AssignedReplica, why: Reason, at: Duration) {
        let policy = &replica.restart;
        self.dependencies.mark_failure();
        self.failures = self.failures.saturating_add(1);
        if policy.max_attempts > 0 && self.failures >= policy.max_attempts {
            let times = if self.failures == 1 { "once" } else { "times in a row" };
            let message = match self.failures {
                1 => format!("failed {times}: {}", why.message),
                n => format!("failed {n} {times}: {}", why.message),
            };
            self.end = Some(End::Failed(reason(ErrorCode::RestartExhausted, &message)));
            self.retry_at = None;
        } else {
            let pause = backoff(policy.delay.to_std(), self.failures - 1, MAX_RESTART_DELAY);
            self.retry_at = Some(at + pause);
            // A job fails with its own limit, if it has one.
            let fails_later = replica.mode == Mode::Job && policy.max_attempts > 0;
            if self.failures >= MIN_REPORTED_FAILURES && !fails_later {
                let next = self.last_look.wall_at(at + pause);
                let message = format!(
                    "failed {} times in a row: {}; next try at {next}",
                    self.failures, why.message
                );
                self.repeated_failure = Some(Reason { code: why.code, message });
            }
        }
        self.failure = Some(why);
    }
}

/// Returns true when earlier failures do not count after a run of this length. They always count for a job: it works only
/// if it completes.
fn has_proven_itself(replica: &AssignedReplica, lasted: Duration) -> bool {
    replica.mode == Mode::Service && lasted >= PROVEN
}

/// Returns true when the kernel ended the container for lack of memory. Engines also set `oom_killed` when it ended one
/// of several processes, and the container went on.
fn ended_for_lack_of_memory(c: &Container) -> bool {
    c.oom_killed && c.exit_code.is_none_or(|code| code == SIGKILL_EXIT_CODE)
}

/// Returns the reason why a container ended. `memory_limit` is in bytes, 0 for none.
fn exit_reason(c: &Container, memory_limit: u64) -> Reason {
    let code = c.exit_code.map_or_else(|| "an unknown code".to_owned(), |n| format!("code {n}"));
    let words = c.error.as_deref().filter(|e| !e.is_empty());
    let message = match (ended_for_lack_of_memory(c), words) {
        (true, _) if memory_limit > 0 => format!(
            "killed for lack of memory ({code}); raise its memory limit of {}",
            units::bytes(memory_limit)
        ),
        (true, _) => format!("killed for lack of memory ({code})"),
        (false, words) if c.oom_killed => {
            let words = words.map_or_else(String::new, |words| format!(": {words}"));
            format!("exited with {code} after one of its processes ran out of memory{words}")
        }
        (false, Some(words)) => format!("exited with {code}: {words}"),
        // An engine under load does not always notice the reason.
        (false, None) if c.exit_code == Some(SIGKILL_EXIT_CODE) && memory_limit > 0 => {
            format!("killed ({code}), likely at its memory limit of {memory_limit} bytes")
        }
        (false, None) => format!("exited with {code}"),
    };
    reason(ErrorCode::ContainerExited, &message)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use jaco_model::model::Health;

    use super::*;
    use crate::container::ContainerStatus;

    #[test]
    fn a_lack_of_memory_is_the_reason_only_if_it_ended_the_container() {
        let mut container = Container {
            id: "1".to_owned(),
            name: "jaco.shop.web.1".to_owned(),
            labels: BTreeMap::new(),
            status: ContainerStatus::Exited,
            health: Health::None,
            health_output: None,
            exit_code: None,
            oom_killed: true,
            error: None,
            created_at: None,
            started_at: None,
            finished_at: None,
            addresses: BTreeMap::new(),
        };
        for (code, error, expected) in [
            (137, None, "killed for lack of memory (code 137)"),
            (1, None, "exited with code 1 after one of its processes ran out of memory"),
            (
                1,
                Some("no database"),
                "exited with code 1 after one of its processes ran out of memory: no database",
            ),
        ] {
            container.exit_code = Some(code);
            container.error = error.map(str::to_owned);
            assert_eq!(exit_reason(&container, 0).message, expected);
        }
    }
}
