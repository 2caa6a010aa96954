//! Runs the hooks of a container while its worker continues.

use std::{sync::Arc, time::Duration};

use futures::StreamExt as _;
use jaco_model::model::{AssignedReplica, Hook};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::Worker;
use crate::{
    container::{Container, ContainerRuntime, Exec, ExecControl, RuntimeError},
    reconcile::{
        engine::SharedEngine,
        hooks::{self, FailedHook, HookFailure, Point},
        masking::{KnownSecrets, OutputTail},
        memory::{RunId, WorkerMemory},
        report::wait_until,
        step::{Desired, WorkerStep},
    },
};

/// Time to read the remaining output of a hook that has ended. It may leave processes that keep its output open.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of a series of hooks: success, or the hook that failed. The outer error says that the engine is down.
pub(super) type HooksOutcome = Result<Result<(), FailedHook>, RuntimeError>;

/// Hooks that are running.
pub(super) struct RunningHooks {
    point: Point,
    run: RunId,
    pub(super) task: AbortOnDropHandle<HooksOutcome>,
}

impl Worker {
    /// Starts the hooks of a container. Cancels other hooks that are running.
    pub(super) fn begin_hooks(&mut self, point: Point, replica: &AssignedReplica, c: &Container) {
        let (hooks, limit) = match point {
            // The limit is a little shorter than that of a rollout, so that the rollout fails
            // because of the hook instead of the time.
            Point::PostStart => {
                (hooks::post_start_hooks(replica).to_vec(), replica.start_limit.to_std() * 9 / 10)
            }
            Point::PreStop => match hooks::spec_with_pre_stop(replica, c) {
                Some(spec) => (spec.pre_stop.clone(), spec.grace().to_std()),
                None => return,
            },
        };
        let at = self.now().at;
        let run = hooks::run_of(c);
        if let Some(other) = self.hooks.take() {
            self.memory().hooks.cancel(other.point);
        }
        tracing::debug!(replica = self.key, %point, count = hooks.len(), "running hooks");
        let engine = self.engine.clone();
        let of = run.clone();
        let secrets = KnownSecrets::default().with_replica(replica);
        let task =
            tokio::spawn(
                async move { run_all(&engine, point, &of, &hooks, &secrets, limit).await },
            );
        self.memory().hooks.mark_begun(point, &run, at);
        self.hooks = Some(RunningHooks { point, run, task: AbortOnDropHandle::new(task) });
    }

    /// Cancels hooks that are no longer desired.
    pub(super) fn cancel_superseded_hooks(
        &mut self,
        desired: Desired<'_>,
        current: Option<&Container>,
        next: &WorkerStep,
        memory: &mut WorkerMemory,
    ) {
        let counted = current.is_some_and(|c| memory.is_counted(c));
        let superseded = memory.hooks.superseded(desired, current, counted, next);
        for point in superseded.into_iter().flatten() {
            memory.hooks.cancel(point);
            self.hooks.take_if(|running| running.point == point);
        }
    }

    /// Aborts the hooks of a container that is being stopped or removed.
    pub(super) fn abort_hooks(&mut self, id: &str) {
        self.hooks.take_if(|running| running.run.0 == id);
    }

    /// Handles the result of the hooks.
    pub(super) fn handle_hooks_end(&mut self, outcome: HooksOutcome) {
        let at = self.now().at;
        let Some(RunningHooks { point, .. }) = self.hooks.take() else { return };
        match outcome {
            Ok(result) => {
                if let Err(failed) = &result {
                    // The log leaves out the output, which may be confidential.
                    tracing::warn!(replica = self.key, "{point} {failed}");
                }
                self.memory().hooks.mark_ended(point, result, at);
            }
            Err(error) => {
                let memory = self.memory();
                memory.hooks.cancel(point);
                if error.is_unreachable() {
                    self.engine.mark_down(&error.to_string())
                } else {
                    let pause = memory.pause(&error, at);
                    tracing::warn!(replica = self.key, %error, ?pause, "retrying hooks");
                }
            }
        }
    }
}

/// Runs hooks one after the other until one fails or their time is over. When those after a start have ended, the mark
/// is written before the result is returned.
async fn run_all(
    engine: &SharedEngine,
    point: Point,
    run: &RunId,
    hooks: &[Hook],
    secrets: &KnownSecrets,
    limit: Duration,
) -> HooksOutcome {
    let outcome = run_in_order(&*engine.runtime, &run.0, hooks, secrets, limit, &mut None).await?;
    if outcome.is_ok() && point == Point::PostStart {
        engine.marks.set(run);
    }
    Ok(outcome)
}

/// Runs hooks in a container until one fails. `unfinished` keeps the hook whose end was not seen,
/// because the time was over or this future was dropped.
pub(in crate::reconcile) async fn run_in_order(
    runtime: &dyn ContainerRuntime,
    id: &str,
    hooks: &[Hook],
    secrets: &KnownSecrets,
    limit: Duration,
    unfinished: &mut Option<Arc<dyn ExecControl>>,
) -> HooksOutcome {
    let deadline = Instant::now() + limit;
    for (index, hook) in hooks.iter().enumerate() {
        let mut output = OutputTail::default();
        let ended = run_one(runtime, id, hook, &mut output, unfinished);
        let failure = match tokio::time::timeout_at(deadline, ended).await {
            Ok(Ok(0)) => continue,
            Ok(Ok(code)) => HookFailure::Code(code),
            Ok(Err(error)) if error.is_unreachable() => return Err(error),
            Ok(Err(error)) => HookFailure::NotStarted(secrets.mask(&error.to_string())),
            Err(_) => HookFailure::TimedOut(limit),
        };
        let output = output.quote(secrets);
        return Ok(Err(FailedHook { number: index + 1, failure, output }));
    }
    Ok(Ok(()))
}

/// Runs one hook and returns its exit code.
async fn run_one(
    runtime: &dyn ContainerRuntime,
    id: &str,
    hook: &Hook,
    kept: &mut OutputTail,
    unfinished: &mut Option<Arc<dyn ExecControl>>,
) -> Result<i64, RuntimeError> {
    let Exec { input, mut output, control } = runtime.exec(id, &hook.to_exec()).await?;
    drop(input);
    *unfinished = Some(Arc::clone(&control));

    let mut early = None;
    let mut until = None;
    let mut over = std::pin::pin!(ended(control.clone()));
    loop {
        tokio::select! {
            piece = output.next() => match piece {
                Some(Ok(piece)) => kept.push(&piece.bytes),
                Some(Err(error)) if error.is_unreachable() => return Err(error),
                Some(Err(_)) | None => break,
            },
            code = &mut over, if early.is_none() => {
                early = Some(code?);
                until = Some(Instant::now() + OUTPUT_DRAIN_TIMEOUT);
            }
            () = wait_until(until) => break,
        }
    }

    let code = match early {
        Some(code) => Ok(code),
        None => control.wait().await,
    };
    *unfinished = None;
    code
}

/// Returns the exit code of a command even if its output is still open. Waits forever when the command was not
/// started, because the reason follows at the end of the output.
async fn ended(control: Arc<dyn ExecControl>) -> Result<i64, RuntimeError> {
    match control.wait().await {
        Err(RuntimeError::CannotExecute { .. }) => std::future::pending().await,
        other => other,
    }
}
