//! Connects a client to a task of this node, and stops the task if the client goes away.

use std::{sync::Arc, time::Duration};

use futures::stream::BoxStream;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Actor, Intent, Reason, Replica, ReplicaId},
    pb,
};
use jaco_state::{
    command::{Command, StopTask},
    state::State,
};
use tokio::time::timeout;
use tonic::Response;

use crate::rpc::{
    Api, CommandInput, Membership,
    exec::{announce, send_exit_code, send_output},
    transport::stream::{Answers, Gone, StreamClient, answers},
};

/// Time within which a change to a task reaches this node's state.
const STATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the error for a task that does not exist, with its last problem if that is known.
pub(super) fn describe_missing(state: &State, id: &ReplicaId) -> ApiError {
    match state.events_of(id).rev().find_map(|event| event.reason.as_ref()) {
        Some(reason) => describe_failure(id, reason),
        None => ApiError::new(ErrorCode::ReplicaNotFound, format!("there is no task {id}")),
    }
}

fn describe_failure(id: &ReplicaId, reason: &Reason) -> ApiError {
    let code = reason.code.filter(|code| *code != ErrorCode::RestartExhausted);
    ApiError::new(
        code.unwrap_or(ErrorCode::ExecFailed),
        format!("task {id} did not start: {}", reason.message),
    )
}

/// Returns the replica of a task. Another node may have created the task a moment ago.
pub(in crate::rpc) async fn find_task(
    membership: &Membership,
    id: &ReplicaId,
) -> Result<Arc<Replica>, ApiError> {
    let mut states = membership.state.subscribe();
    let is_known =
        |state: &State| state.replica(id).is_some() || state.events_of(id).next().is_some();
    let _ = timeout(STATE_TIMEOUT, states.wait_until(is_known)).await;

    let state = states.newest();
    match state.replica(id) {
        Some(replica) if state.task(id).is_some() => Ok(Arc::clone(replica)),
        _ => Err(describe_missing(&state, id)),
    }
}

/// Returns whether a task has started or never will, or `None` while that is open.
fn judge_start(state: &State, id: &ReplicaId) -> Option<Result<(), ApiError>> {
    let Some(task) = state.replica(id).filter(|task| task.intent == Intent::Run) else {
        return Some(Err(describe_missing(state, id)));
    };
    if task.observed.container.is_some() {
        return Some(Ok(()));
    }

    let reason = task.observed.reason.as_ref()?;
    if let Some(writer) = state.find_writer_ahead_of(task) {
        let message = format!("{} has started, and writes to the data of task {id}", writer.id);
        return Some(Err(
            ApiError::new(ErrorCode::Conflict, message).with("hint", "run the task again")
        ));
    }

    let is_final = task.has_ended() || reason.code == Some(ErrorCode::VolumeMissing);
    is_final.then(|| Err(describe_failure(id, reason)))
}

async fn wait_for_start(membership: &Membership, id: &ReplicaId) -> Result<(), ApiError> {
    let mut states = membership.state.subscribe();
    let state = states.wait_until(|state| judge_start(state, id).is_some()).await;
    let stopping = || Err(ApiError::new(ErrorCode::NoLeader, "this node is shutting down"));
    state.ok().and_then(|state| judge_start(&state, id)).unwrap_or_else(stopping)
}

/// Streams the output and the exit code of a task of this node. For a detached task, the stream
/// only reports the start.
pub(in crate::rpc) async fn attach(
    api: &Arc<Api>,
    id: ReplicaId,
    inputs: BoxStream<'static, CommandInput>,
) -> Result<Response<Answers<pb::ExecOutput>>, ApiError> {
    let membership = api.membership()?;
    let has_started = find_task(&membership, &id).await?.observed.container.is_some();
    let is_attached = membership.state.newest().task(&id).is_some_and(|task| task.is_attached);
    if is_attached && has_started {
        return Err(ApiError::new(ErrorCode::Conflict, format!("task {id} has another client")));
    }

    let own = Arc::clone(api);
    Ok(answers(api, move |client| {
        Box::pin(async move {
            let served = if is_attached {
                serve(&own, &membership, &id, inputs, &client).await
            } else {
                match wait_for_start(&membership, &id).await {
                    Ok(()) => return announce(&own, &id, &client).await,
                    Err(error) => Ok(Err(error)),
                }
            };

            if !matches!(served, Ok(Ok(()))) {
                stop_task(&membership, id).await;
            }
            if let Err(error) = served? {
                client.fail(error).await;
            }
            Ok(())
        })
    }))
}

async fn stop_task(membership: &Membership, id: ReplicaId) {
    let actor = Actor::system(Some(membership.name.clone()));
    let stop = Command::StopTask(StopTask { replica: id });
    let submitting = Box::pin(membership.submitter.submit(actor, None, stop));
    // Without a leader, the node still stops the container, and reports that later.
    let _ = timeout(STATE_TIMEOUT, submitting).await;
}

async fn serve(
    api: &Api,
    membership: &Membership,
    id: &ReplicaId,
    inputs: BoxStream<'static, CommandInput>,
    client: &StreamClient<pb::ExecOutput>,
) -> Result<Result<(), ApiError>, Gone> {
    let started = tokio::select! {
        biased;
        started = api.containers.attach(id, inputs) => started,
        Err(error) = wait_for_start(membership, id) => Err(error),
        () = client.gone() => return Err(Gone),
    };
    let exited = match started {
        Ok(running) => send_output(api, id, running, client).await?,
        Err(error) => Err(error),
    };
    let code = match exited {
        Ok(code) => code,
        Err(error) => return Ok(Err(error)),
    };

    // The client's next command must not find the task still running.
    let is_settled = |state: &State| {
        let task = state.deployment(&id.deployment).zip(state.replica(id));
        task.is_none_or(|(row, task)| task.has_ended() && state.is_kept_run(row, task))
    };
    let _ = timeout(STATE_TIMEOUT, membership.state.subscribe().wait_until(is_settled)).await;
    send_exit_code(code, client).await?;
    Ok(Ok(()))
}
