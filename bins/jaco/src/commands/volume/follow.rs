//! Follows a transfer until its services run again.

use std::{
    ops::ControlFlow,
    slice,
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use jaco_client::{Client, StatusQuery};
use jaco_model::model::{ReplicaState, ReplicaStatus, TransferPhase, VolumeTransfer};

use crate::{
    error::Error,
    output::{Output, style},
};

const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The time in which services must be healthy on their new data.
const START_TIMEOUT: Duration = Duration::from_mins(5);
/// The time for which a command that has stopped waiting still asks about its transfers.
const LAST_LOOK_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns a function that shows a transfer as a bar on a terminal, and as occasional lines
/// elsewhere.
pub(crate) fn show_progress(out: &Output) -> impl FnMut(&VolumeTransfer) + use<> {
    let bar = if out.draws { ProgressBar::no_length() } else { ProgressBar::hidden() }
        .with_finish(ProgressFinish::AndClear);
    bar.set_style(
        ProgressStyle::with_template("{msg} {wide_bar} {bytes}/{total_bytes} {eta}")
            .expect("the template is valid"),
    );

    let stderr = out.stderr();
    let mut logged = Instant::now();
    let mut reason = None;
    move |transfer| {
        bar.set_length(transfer.total_bytes.max(transfer.sent_bytes));
        bar.set_position(transfer.sent_bytes);
        bar.set_message(if transfer.phase == TransferPhase::Stopped {
            "last pass"
        } else {
            transfer.phase.as_str()
        });

        if let Some(new) = &transfer.reason
            && transfer.reason != reason
        {
            bar.suspend(|| stderr.say(new));
            reason = Some(new.clone());
        }

        if bar.is_hidden() && logged.elapsed() > LOG_INTERVAL {
            logged = Instant::now();
            stderr.say(&format!(
                "{}: {} of {}",
                transfer.phase,
                style::bytes(transfer.sent_bytes),
                // The total is the size of the files, and an archive adds headers.
                style::bytes(transfer.total_bytes.max(transfer.sent_bytes))
            ));
        }
    }
}

/// Waits without a time limit until a transfer has succeeded and its services run.
pub(super) async fn wait_for(
    transfer: &VolumeTransfer,
    client: &Client,
    out: &Output,
) -> Result<VolumeTransfer, Error> {
    let handle = client.transfer(transfer.transfer_id());
    let done = handle.wait_with_progress(Duration::MAX, show_progress(out)).await?;

    wait_for_services(&done, client).await?;
    Ok(done)
}

/// Waits until a time limit or Ctrl-C. The signal no longer ends the process, so this must be the
/// last wait of a command.
pub(super) async fn follow(
    transfer: &VolumeTransfer,
    limit: Option<Duration>,
    client: &Client,
    out: &Output,
) -> Result<VolumeTransfer, Error> {
    limit_wait(wait_for(transfer, client, out), slice::from_ref(transfer), limit, client).await
}

/// Ends the wait for some transfers and their services in the same way.
pub(super) async fn limit_wait<T>(
    waiting: impl Future<Output = Result<T, Error>>,
    transfers: &[VolumeTransfer],
    limit: Option<Duration>,
    client: &Client,
) -> Result<T, Error> {
    let cause = tokio::select! {
        done = waiting => return done,
        () = tokio::time::sleep(limit.unwrap_or(Duration::MAX)) => "the time limit has expired",
        Ok(()) = tokio::signal::ctrl_c() => "stopped waiting",
    };
    let Some(transfer) = find_unfinished(transfers, client).await else {
        return Err(Error::Refused {
            message: format!("{cause}; the transfer has ended, but its services may not run yet"),
            hint: "`jaco status` shows whether they do, or what they wait for".to_owned(),
        });
    };
    Err(Error::Refused {
        message: format!("{cause}, but the {} continues", transfer.kind),
        hint: format!(
            "`jaco volume transfers --wait` follows it, and `jaco volume cancel {}` cancels it",
            transfer.id
        ),
    })
}

/// Returns a transfer that is not known to have ended.
async fn find_unfinished<'a>(
    transfers: &'a [VolumeTransfer],
    client: &Client,
) -> Option<&'a VolumeTransfer> {
    let Ok(Ok(listed)) = tokio::time::timeout(LAST_LOOK_TIMEOUT, client.transfers()).await else {
        return transfers.first();
    };
    let has_ended = |transfer: &VolumeTransfer| {
        listed.iter().any(|other| other.id == transfer.id && other.has_ended())
    };
    transfers.iter().find(|transfer| !has_ended(transfer))
}

/// Lists the replicas that have to start on the data of a transfer, and do not run yet.
fn list_awaited<'a>(
    replicas: impl Iterator<Item = &'a ReplicaStatus>,
    transfer: &VolumeTransfer,
) -> Vec<&'a ReplicaStatus> {
    let name_service =
        |status: &ReplicaStatus| format!("{}/{}", status.id.deployment, status.id.service);
    let affected = replicas.filter(|replica| {
        let is_scheduled_run = replica.tick.is_some();
        !is_scheduled_run && transfer.services.contains(&name_service(replica))
    });
    let (mut awaited, mut elsewhere): (Vec<_>, Vec<_>) =
        affected.partition(|replica| replica.node == transfer.to);

    // A replica that has waited for lost data is placed on the target only after the recovery.
    elsewhere.retain(|replica| {
        let has_arrived =
            awaited.iter().any(|status| name_service(status) == name_service(replica));
        transfer.kind.is_recovery() && replica.state == ReplicaState::Pending && !has_arrived
    });
    awaited.append(&mut elsewhere);

    awaited
        .retain(|status| !matches!(status.state, ReplicaState::Running | ReplicaState::Completed));
    awaited
}

fn describe_replica(replica: &ReplicaStatus) -> String {
    match &replica.reason {
        Some(reason) => format!("{}: {}", replica.id, reason.message),
        None => format!("{}: {}", replica.id, replica.state.as_str()),
    }
}

pub(super) async fn wait_for_services(
    transfer: &VolumeTransfer,
    client: &Client,
) -> Result<(), Error> {
    let query = StatusQuery::default();
    let mut waiting = Vec::new();
    let settled = client.follow(&query, |view| {
        let awaited = list_awaited(view.replicas(), transfer);
        waiting = awaited.iter().copied().map(describe_replica).collect();

        if awaited.is_empty() || awaited.iter().any(|r| r.state == ReplicaState::Failed) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    });

    // When the time is over, the last view has the replicas that do not run.
    if let Ok(result) = tokio::time::timeout(START_TIMEOUT, settled).await {
        result?;
    }
    if waiting.is_empty() {
        return Ok(());
    }

    Err(Error::Refused {
        message: format!(
            "the data is on {}, but its services are not running: {}",
            transfer.to,
            waiting.join("; ")
        ),
        hint: "`jaco logs` shows their output, and `jaco volume copies` the previous data"
            .to_owned(),
    })
}
