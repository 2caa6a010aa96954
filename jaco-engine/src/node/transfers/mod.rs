//! Carries out this node's part of the transfers in the state.
//!
//! Each open transfer has a task on its source and on its target, which does what the current phase asks of the node, and then
//! reports it. Any step may be repeated, so a restarted daemon simply continues.

mod backups;
mod checks;
mod dumps;
mod files;
mod install;
mod receive;
mod recovery;
mod repositories;
mod schedule;
mod send;
mod store;
mod streams;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{
        Actor, Assignment, DeploymentName, Intent, TransferKind, TransferPhase, VolumeTransfer,
    },
    sync::LockExt as _,
};
use jaco_runtime::{
    ContainerRuntime,
    reconcile::{PauseError, VolumeFiles},
    spec::replica_labels,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{backups::BackupTargets, containers::api::convert_runtime_error};
use crate::{
    command::{AdvanceTransfer, Command, Outcome, TransferEvent},
    retry::Backoff,
    rpc::{Api, Membership},
    state::State,
};

/// The time for which a transfer is retried without progress. It covers a reboot.
const RETRY_TIMEOUT: Duration = Duration::from_mins(10);
/// The time for which stopped services wait for the target to install their data.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which an import waits for its archive.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The facts about an open transfer that are not worth a log entry.
#[derive(Default)]
struct TransferProgress {
    sent_bytes: u64,
    reason: Option<String>,
    /// Cancelled when the stream that fills the copy has ended, or must give way to a newer one.
    session: Option<CancellationToken>,
}

/// The transfers and copies of a member.
pub(crate) struct NodeTransfers {
    api: Arc<Api>,
    membership: Arc<Membership>,
    runtime: Arc<dyn ContainerRuntime>,
    files: Arc<VolumeFiles>,
    assignments: watch::Receiver<Option<Arc<Assignment>>>,
    targets: BackupTargets,
    /// Held while a thread writes to the repository of a deployment. That thread may outlive its transfer for a moment.
    writers: Mutex<BTreeMap<DeploymentName, Arc<tokio::sync::Mutex<()>>>>,
    progress: Mutex<BTreeMap<String, TransferProgress>>,
}

/// Returns an error that ends the transfer.
fn refuse(message: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::TransferFailed, message.to_string())
}

fn convert_pause_error(error: PauseError) -> ApiError {
    match error {
        PauseError::Engine(error) => convert_runtime_error(error),
        other => refuse(other),
    }
}

impl NodeTransfers {
    pub(crate) fn new(
        api: Arc<Api>,
        membership: Arc<Membership>,
        runtime: Arc<dyn ContainerRuntime>,
        files: Arc<VolumeFiles>,
        assignments: watch::Receiver<Option<Arc<Assignment>>>,
        data_dir: PathBuf,
    ) -> Self {
        let targets =
            BackupTargets { api: Arc::clone(&api), membership: Arc::clone(&membership), data_dir };
        Self {
            api,
            membership,
            runtime,
            files,
            assignments,
            targets,
            writers: Mutex::default(),
            progress: Mutex::default(),
        }
    }

    /// Runs until the state machine stops.
    pub(crate) async fn run(self: Arc<Self>, mut caught_up: watch::Receiver<bool>) {
        if caught_up.wait_for(|is_done| *is_done).await.is_err() {
            return;
        }
        let _keeper = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&self).keep_copies()));
        let mut states = self.membership.state.subscribe();
        let mut tasks = BTreeMap::new();
        loop {
            let state = states.newest();
            let is_open = |id: &String| {
                state
                    .transfer(id)
                    .is_some_and(|t| !t.has_ended() && [&t.from, &t.to].contains(&&self.api.node))
            };
            tasks.retain(|id, _| is_open(id));
            self.progress.lock_anyway().retain(|id, _| is_open(id));
            for id in state.transfers().map(|transfer| &transfer.id).filter(|id| is_open(id)) {
                tasks.entry(id.clone()).or_insert_with(|| {
                    AbortOnDropHandle::new(tokio::spawn(Arc::clone(&self).drive(id.clone())))
                });
            }
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    fn state(&self) -> Arc<State> {
        self.membership.state.newest()
    }

    fn update_progress<T>(&self, id: &str, update: impl FnOnce(&mut TransferProgress) -> T) -> T {
        update(self.progress.lock_anyway().entry(id.to_owned()).or_default())
    }

    /// Returns a function that adds bytes to the progress of a transfer, which starts again from zero.
    fn count_progress(self: &Arc<Self>, transfer: &VolumeTransfer) -> impl Fn(u64) + Send + use<> {
        let node = Arc::clone(self);
        let id = transfer.id.clone();
        self.update_progress(&id, |progress| progress.sent_bytes = 0);
        move |bytes| node.update_progress(&id, |progress| progress.sent_bytes += bytes)
    }

    async fn wait_until(&self, holds: impl Fn(&State) -> bool) {
        let mut states = self.membership.state.subscribe();
        while !holds(&states.newest()) {
            if states.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    async fn wait_for_next_step(&self, transfer: &VolumeTransfer) {
        self.wait_until(|state| {
            state.transfer(&transfer.id).is_none_or(|now| now.step > transfer.step)
        })
        .await;
    }

    async fn submit(&self, command: Command) -> Result<(), ApiError> {
        match self
            .membership
            .submitter
            .submit(Actor::system(Some(self.api.node.clone())), None, command)
            .await?
        {
            Outcome::Rejected(error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Reports an event, and counts the step.
    async fn advance(
        &self,
        transfer: &mut VolumeTransfer,
        event: TransferEvent,
    ) -> Result<(), ApiError> {
        self.submit(Command::AdvanceTransfer(AdvanceTransfer {
            id: transfer.id.clone(),
            step: Some(transfer.step),
            event,
        }))
        .await?;
        self.update_progress(&transfer.id, |progress| progress.reason = None);
        self.wait_for_next_step(transfer).await;
        transfer.step += 1;
        Ok(())
    }

    async fn drive(self: Arc<Self>, id: String) {
        let mut delays = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
        let mut stuck = None;
        while let Some(mut transfer) = self.state().transfer(&id).cloned() {
            let Err(error) = Box::pin(self.take_step(&mut transfer)).await else { continue };
            tracing::warn!(transfer = id, kind = %transfer.kind, %error, "a step of a transfer has failed");
            let position = self.update_progress(&id, |progress| {
                progress.reason = Some(error.message.clone());
                (transfer.step, progress.sent_bytes >> 20)
            });
            stuck.take_if(|(at, _)| *at != position);
            let is_overdue =
                stuck.get_or_insert((position, Instant::now())).1.elapsed() > RETRY_TIMEOUT;
            // A half-finished exchange of a volume's data must be finished. Only a move is worth pausing services again.
            let is_final = match (transfer.kind, transfer.phase) {
                (TransferKind::Failover, TransferPhase::Installing) => false,
                _ if error.code == ErrorCode::TransferFailed => true,
                (TransferKind::Move, _) | (_, TransferPhase::Queued | TransferPhase::Ready) => {
                    is_overdue || error.code == ErrorCode::DiskFull
                }
                (_, phase) => phase != TransferPhase::Installing,
            };
            if is_final && transfer.is_undecided() {
                let _ = self.advance(&mut transfer, TransferEvent::Fail(error.message)).await;
            }
            sleep(delays.pause()).await;
        }
    }

    async fn take_step(self: &Arc<Self>, transfer: &mut VolumeTransfer) -> Result<(), ApiError> {
        let is_source = transfer.from == self.api.node;
        let is_target = transfer.to == self.api.node;
        let is_recovery = transfer.kind.is_recovery();
        let leads = if is_recovery { is_target } else { is_source };
        let event = match transfer.phase {
            TransferPhase::Queued if leads => {
                let describe =
                    |other: &VolumeTransfer| format!("waiting for {} {}", other.kind, other.id);
                self.wait_while(transfer, |state| {
                    state.find_earlier_transfer(transfer).map(describe)
                })
                .await;
                self.prepare_failover(transfer).await?;
                TransferEvent::Begin
            }
            TransferPhase::Copying if transfer.kind == TransferKind::Import => {
                let has_advanced =
                    timeout(UPLOAD_TIMEOUT, self.wait_for_next_step(transfer)).await.is_ok();
                if has_advanced
                    || self.update_progress(&transfer.id, |p| {
                        p.session.as_ref().is_some_and(|s| !s.is_cancelled())
                    })
                {
                    return Ok(());
                }
                TransferEvent::Fail("the upload was interrupted".to_owned())
            }
            TransferPhase::Copying if leads && is_recovery => self.extract(transfer).await?,
            TransferPhase::Copying if leads => self.send(transfer).await?,
            TransferPhase::Archiving if is_target => self.archive(transfer).await?,
            TransferPhase::Stopped if is_source && is_recovery => {
                self.wait_until_stopped(transfer).await.map(|()| TransferEvent::Halted)?
            }
            // The last pass has failed, or the daemon has restarted.
            TransferPhase::Stopped if is_source => TransferEvent::Resume,
            TransferPhase::Ready if is_target => {
                self.wait_for_jobs(transfer).await;
                TransferEvent::Stop
            }
            TransferPhase::Installing if is_target => {
                self.install(transfer).await.map(|()| TransferEvent::Installed)?
            }
            TransferPhase::Installing if transfer.kind == TransferKind::Move => {
                let Err(_) = timeout(INSTALL_TIMEOUT, self.wait_for_next_step(transfer)).await
                else {
                    return Ok(());
                };
                TransferEvent::Fail(format!("{} has not taken over in time", transfer.to))
            }
            TransferPhase::Retiring if is_source => {
                self.retire(transfer).await.map(|()| TransferEvent::Retired)?
            }
            // The deployment's other transfers must not wait for a lost node. Only a move does.
            phase
                if transfer.kind != TransferKind::Move
                    && transfer.is_undecided()
                    && phase != TransferPhase::Installing =>
            {
                let peer = if is_source { &transfer.to } else { &transfer.from };
                tokio::select! {
                    biased;
                    () = self.wait_for_next_step(transfer) => return Ok(()),
                    () = self.wait_until(|state| state.is_down(peer)) => {}
                }
                if is_recovery && is_target {
                    TransferEvent::Halted
                } else {
                    TransferEvent::Fail(format!("{peer} is down"))
                }
            }
            _ => {
                self.wait_for_next_step(transfer).await;
                return Ok(());
            }
        };
        self.advance(transfer, event).await
    }

    /// Waits until the services of a transfer may be stopped.
    async fn wait_for_jobs(&self, transfer: &VolumeTransfer) {
        self.wait_while(transfer, |state| state.find_stop_obstacle(transfer)).await;
    }

    /// Waits as long as there is a reason, and shows it to clients.
    async fn wait_while(
        &self,
        transfer: &VolumeTransfer,
        find_reason: impl Fn(&State) -> Option<String>,
    ) {
        self.wait_until(|state| {
            self.update_progress(&transfer.id, |progress| {
                progress.reason = find_reason(state);
                progress.reason.is_none()
            })
        })
        .await;
    }

    /// Waits until the replicas that a transfer holds have no containers, and the agent knows that it must not start any.
    async fn wait_until_stopped(&self, transfer: &VolumeTransfer) -> Result<(), ApiError> {
        let state = self.state();
        for replica in state.interrupted_replicas(transfer).iter().filter(|r| !state.stays_ended(r))
        {
            let knows = |assignment: &Option<Arc<Assignment>>| {
                let assigned =
                    assignment.as_ref().map(|assignment| assignment.replicas.get(&replica.id));
                assigned.is_some_and(|own| {
                    own.is_none_or(|own| {
                        own.intent == Intent::Remove
                            || (replica.intent == Intent::Run
                                && own.generation >= replica.generation)
                    })
                })
            };
            let _ = self.assignments.clone().wait_for(knows).await;
            let labels = replica_labels(self.membership.cluster, &replica.id.to_string());
            while !self.runtime.list(&labels).await.map_err(convert_runtime_error)?.is_empty() {
                sleep(STOP_POLL_INTERVAL).await;
            }
        }
        let writers = self
            .files
            .list_writers(&self.list_locations(transfer.interrupted_volumes().1))
            .await
            .map_err(convert_pause_error)?;
        writers.first().map_or(Ok(()), |writer| {
            Err(refuse(format!("the container {} also writes to the data", writer.name)))
        })
    }
}
