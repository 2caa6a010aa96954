//! Reads the last lines of a container that has failed, or that runs and does not work.
//!
//! The last line becomes part of the reason of the failure. All of them are reported, because the output is deleted with
//! the container.

use std::time::Duration;

use futures::StreamExt as _;
use jaco_model::{
    error::ErrorCode,
    model::{
        AssignedReplica, Health, Intent, Observation, ReplicaState, RestartCondition, Timestamp,
    },
};

use super::{
    hooks::{Hooks, run_of},
    last_line::{MAX_LINES, choose_cause, clean, explain, keep_last},
    memory::{RunId, SIGKILL_EXIT_CODE},
    step,
};
use crate::container::{
    Container, ContainerLogLine, ContainerLogQuery, ContainerRuntime, ContainerStatus, RuntimeError,
};

/// Time limit for reading the lines.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Engines may record the start of a container after its first output, at most this much later.
const MAX_START_DELAY_MILLIS: u64 = 500;
/// Exit code of a process that was ended by SIGTERM, as by a host that shuts down.
const SIGTERM_EXIT_CODE: i64 = 143;

/// The last lines of the last container of a replica that has failed.
#[derive(Debug, Default)]
pub(crate) struct LastOutput {
    /// The run that wrote the lines, and true if it had ended when they were read.
    read_of: Option<(RunId, bool)>,
    lines: Vec<String>,
    /// The line that most likely says why it has failed.
    cause: Option<String>,
}

impl LastOutput {
    /// Sets the error of the replica's present container to its last line if it has failed without an error of the
    /// engine, or runs and does not work. The reason of the failure contains this error.
    pub(crate) async fn explain_failure(
        &mut self,
        runtime: &dyn ContainerRuntime,
        replica: Option<&AssignedReplica>,
        hooks: Option<&Hooks>,
        containers: &mut [Container],
    ) {
        let Some(replica) = replica.filter(|replica| replica.intent == Intent::Run) else { return };
        let name = format!("jaco.{}", replica.id);
        let (current, _) = step::split(replica.generation, &name, containers);
        let Some(current) = current else { return };
        if !has_failed(replica, current) && !is_stuck(current, hooks) {
            if current.health == Health::Healthy {
                // When it fails again, it has written other lines.
                self.read_of = None;
            }
            return;
        }
        let id = current.id.clone();
        let Some(container) = containers.iter_mut().find(|container| container.id == id) else {
            return;
        };
        self.read(runtime, container).await;
        let is_explained = container.error.as_deref().is_some_and(|error| !error.is_empty());
        // The last line of a killed process does not tell the reason.
        let was_killed =
            !container.status.is_alive() && container.exit_code == Some(SIGKILL_EXIT_CODE);
        if !is_explained && !was_killed {
            container.error = self.cause.as_ref().map(|cause| explain(replica, cause, &self.lines));
        }
    }

    /// Returns the last lines of the present container if it has failed, is unhealthy or was stopped because of a hook.
    pub(crate) async fn of_failure(
        &mut self,
        runtime: &dyn ContainerRuntime,
        replica: &AssignedReplica,
        observation: Option<&Observation>,
        current: Option<&Container>,
    ) -> Vec<String> {
        let (Some(observation), Some(current)) = (observation, current) else { return Vec::new() };
        let has_failed = match observation.state {
            ReplicaState::Failed => true,
            ReplicaState::Degraded => {
                let code = observation.reason.as_ref().and_then(|reason| reason.code);
                observation.health == Health::Unhealthy
                    || code == Some(ErrorCode::HookFailed)
                    || has_failed(replica, current)
            }
            _ => false,
        };
        if !has_failed {
            return Vec::new();
        }
        self.read(runtime, current).await;
        self.lines.clone()
    }

    /// Reads the last lines of a run: once while it runs, and once after its end.
    async fn read(&mut self, runtime: &dyn ContainerRuntime, container: &Container) {
        let run = (run_of(container), !container.status.is_alive());
        if self.read_of.as_ref() == Some(&run) {
            return;
        }
        let reading = tokio::time::timeout(READ_TIMEOUT, read_lines(runtime, container)).await;
        let lines = match reading {
            Ok(Ok(lines)) => lines,
            // Some log drivers cannot be read.
            Ok(Err(_)) | Err(_) => Vec::new(),
        };
        self.cause = choose_cause(&lines);
        self.lines = keep_last(lines.into_iter().map(|line| line.text).collect());
        self.read_of = Some(run);
    }
}

/// Returns true when the container has ended by itself, and not as it should.
fn has_failed(replica: &AssignedReplica, container: &Container) -> bool {
    let has_ended = matches!(container.status, ContainerStatus::Exited | ContainerStatus::Dead);
    let is_failure = match container.exit_code {
        Some(0) => replica.restart.condition == RestartCondition::Any,
        Some(SIGTERM_EXIT_CODE) => false,
        Some(_) | None => true,
    };
    has_ended && is_failure
}

/// Returns true when a container runs, but its health check or a hook after its start has failed.
fn is_stuck(container: &Container, hooks: Option<&Hooks>) -> bool {
    let hook = || hooks.and_then(|hooks| hooks.start_failure(&run_of(container)));
    container.status.is_alive() && (container.health == Health::Unhealthy || hook().is_some())
}

/// Returns the last lines of the present run of a container.
async fn read_lines(
    runtime: &dyn ContainerRuntime,
    container: &Container,
) -> Result<Vec<ContainerLogLine>, RuntimeError> {
    let since =
        container.started_at.map(|at| Timestamp(at.0.saturating_sub(MAX_START_DELAY_MILLIS)));
    let tail = u32::try_from(MAX_LINES).ok();
    let query = ContainerLogQuery { follow: false, since, tail };
    let mut output = runtime.logs(&container.id, &query).await?;
    let mut lines = Vec::new();
    while let Some(line) = output.next().await {
        let line = line?;
        lines.push(ContainerLogLine { text: clean(&line.text), ..line });
    }
    Ok(lines)
}
