//! Derives the first state of a worker from the replicated state. Pure.

use jaco_model::{
    error::ErrorCode,
    model::{AssignedReplica, Health, Observation, ReplicaState, RestartCondition},
};

use super::{End, MIN_REPORTED_FAILURES, WorkerMemory, reason};

impl WorkerMemory {
    /// Returns the initial state, taken from what the replicated state shows of the present generation.
    pub(crate) fn seeded(replica: &AssignedReplica) -> Self {
        let seen = &replica.observed;
        let mut memory =
            Self { generation: replica.generation, fresh_look: true, ..Self::default() };
        if seen.generation != replica.generation {
            return memory;
        }
        memory.restarts = seen.restarts;
        memory.last_exit = (seen.exit_code, seen.oom_killed);
        memory.was_running = shows_running(seen);
        memory.was_starting = seen.state == ReplicaState::Starting;
        // A replica that was killed because its node had lost the cluster is started again.
        let is_lost = seen.state == ReplicaState::Lost && replica.tick.is_none();
        memory.started = seen.container.is_some() && !is_lost;
        let run = seen.container.clone().map(|container| (container, seen.started_at));
        memory.settled = run.clone().filter(|_| seen.state == ReplicaState::Running);
        if seen.reason.as_ref().is_some_and(|why| why.code == Some(ErrorCode::VolumeMissing)) {
            // An earlier agent has judged the end of this run, and was about to start the container again.
            memory.reported_end = run;
        } else if shows_end(seen) {
            // The state does not contain the number of failures. These are the least that it can be.
            memory.failures =
                if seen.state == ReplicaState::Failed { MIN_REPORTED_FAILURES } else { 1 };
            memory.reported_end = run;
            memory.failure = seen.reason.clone();
        }
        memory.end = match seen.state {
            ReplicaState::Completed => Some(End::Completed),
            // The cluster counts a failed run as ended, and may have started the next one.
            ReplicaState::Failed if is_retried(replica) && replica.tick.is_none() => {
                memory.repeated_failure = seen.reason.clone();
                None
            }
            ReplicaState::Failed => {
                let given_up = || reason(ErrorCode::RestartExhausted, "failed too often in a row");
                Some(End::Failed(seen.reason.clone().unwrap_or_else(given_up)))
            }
            _ => None,
        };
        memory
    }
}

/// Returns true when the state shows a container that runs, or that ran when its node was lost.
fn shows_running(seen: &Observation) -> bool {
    matches!(seen.state, ReplicaState::Running | ReplicaState::Lost) || seen.health != Health::None
}

/// Returns true when the state shows that the last run has failed.
fn shows_end(seen: &Observation) -> bool {
    matches!(seen.state, ReplicaState::Degraded | ReplicaState::Failed)
        && seen.health == Health::None
        && seen.exit_code.is_some()
}

/// Returns true when a replica that is reported as failed is still restarted.
fn is_retried(replica: &AssignedReplica) -> bool {
    let code = replica.observed.reason.as_ref().and_then(|reason| reason.code);
    let is_given_up = code.is_none() || code == Some(ErrorCode::RestartExhausted);
    replica.restart.never_gives_up()
        || (replica.restart.condition != RestartCondition::None && !is_given_up)
}
