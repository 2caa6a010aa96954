//! Sends the volumes of a transfer: in advance while their services run, and then the rest of one
//! instant.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use jaco_control::rpc::{VolumeChunks, reach_volume_data};
use jaco_model::{
    error::ErrorCode,
    model::{CopyPolicy, Timestamp},
};
use jaco_runtime::reconcile::PauseError;
use jaco_state::{
    command::TransferEvent,
    state::{CopyOrigin, SafetyStage, State, Transfer},
};
use jaco_volumes::{CopySource, Mirror, PassKind};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    NodeTransfers,
    error::TransferError,
    files::FileWorker,
    origin::OpenOrigin,
    progress::ProgressTable,
    step::{LastPass, SendPlan},
    store::name_cache,
};

const MAX_PRELIMINARY_PASSES: usize = 3;
/// After a pass that has sent less, another one would save no time.
const SMALL_PASS_BYTES: u64 = 32 << 20;
/// The number of a volume's most recently changed files that a pause examines. The others are
/// checked afterwards.
const WATCHED_FILES: usize = 5000;
/// The number of such pauses before one that examines all files.
const MAX_NARROW_PAUSES: usize = 2;
/// The number of pauses that a standing copy repeats because files are vanishing. The application
/// itself may be deleting them.
const MAX_SHRUNK_PAUSES: usize = 3;
const MAX_STOP_TIME: Duration = Duration::from_hours(1);
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(30);
const MAX_QUEUED_MESSAGES: usize = 4;

/// The start of a transfer's phase. It dates later instants without comparing two clocks.
#[derive(Clone, Copy)]
pub(super) struct PhaseStart {
    /// The time of its log entry.
    pub(super) logged_at: Timestamp,
    /// The instant at which this node saw that entry.
    pub(super) seen: Instant,
}

/// The timing of a last pass.
struct CopyTiming {
    /// The instant that the copy shows.
    instant: Instant,
    /// The time for which the writers were interrupted.
    pause: Duration,
}

/// A source and its stream to the mirror.
struct CopySession {
    transfer: String,
    progress: ProgressTable,
    source: FileWorker<CopySource>,
    requests: mpsc::Sender<Bytes>,
    responses: VolumeChunks,
    origin: OpenOrigin,
}

/// Returns the next response of a mirror.
async fn read_response(responses: &mut VolumeChunks) -> Result<Bytes, TransferError> {
    let response = responses.try_next().await.map_err(TransferError::from_peer)?;
    response.ok_or_else(report_closed_stream)
}

fn report_closed_stream() -> TransferError {
    TransferError::retry(ErrorCode::NodeUnreachable, "the target has closed the stream")
}

impl CopySession {
    /// Sends a new pass, and returns its size.
    async fn send_pass(&mut self, kind: PassKind) -> Result<u64, TransferError> {
        self.send_messages(Some(kind)).await
    }

    /// Saves the changes since the last pass on this node's disk, while the writers wait.
    async fn capture(&mut self, limit: Duration) -> Result<(), TransferError> {
        self.source.is_urgent = true;
        let captured =
            self.source.run(move |source| source.capture(std::time::Instant::now() + limit)).await;
        self.source.is_urgent = false;
        captured
    }

    async fn has_shrunk(&mut self) -> Result<bool, TransferError> {
        self.source.run(|source| Ok(source.has_shrunk())).await
    }

    async fn send_captured(&mut self) -> Result<u64, TransferError> {
        self.send_messages(None).await
    }

    /// Sends messages until the source has no more, and returns their size.
    async fn send_messages(
        &mut self,
        mut new_pass: Option<PassKind>,
    ) -> Result<u64, TransferError> {
        let mut sent_bytes = 0;
        let mut response = None;
        while let Some(sent) = self.send_message(new_pass.take(), response.take()).await? {
            sent_bytes += sent.bytes;
            self.progress.add_sent_bytes(&self.transfer, sent.bytes);
            self.progress.show_error(&self.transfer, None);

            if sent.needs_response {
                response = Some(read_response(&mut self.responses).await?);
            }
        }
        Ok(sent_bytes)
    }

    /// Sends the source's next message, if it has one. `response` answers the previous message.
    async fn send_message(
        &mut self,
        new_pass: Option<PassKind>,
        response: Option<Bytes>,
    ) -> Result<Option<SentMessage>, TransferError> {
        let reading = self.source.run(move |source| {
            if let Some(kind) = new_pass {
                source.begin_pass(kind);
            }
            if let Some(response) = response {
                source.accept(&response)?;
            }
            source.next_message()
        });
        let sending = async {
            let Some(message) = reading.await? else { return Ok(None) };
            // The passes have read by path, so they may have seen something other than the data.
            if message.needs_response && Mirror::is_commit(&message.bytes) {
                self.origin.check()?;
            }

            let bytes = message.bytes.len() as u64;
            if self.requests.send(message.bytes.into()).await.is_err() {
                // The other branch is about to receive the reason.
                std::future::pending::<()>().await;
            }
            Ok(Some(SentMessage { bytes, needs_response: message.needs_response }))
        };

        // No response is due now, so the mirror can only be reporting its end.
        tokio::select! {
            biased;
            sent = sending => sent,
            unexpected = read_response(&mut self.responses) => {
                unexpected?;
                Err(report_closed_stream())
            }
        }
    }
}

struct SentMessage {
    bytes: u64,
    needs_response: bool,
}

impl NodeTransfers {
    /// Fills the copy of a transfer, and returns the report.
    pub(super) async fn send(
        &self,
        transfer: &mut Transfer,
        plan: &SendPlan,
        phase: PhaseStart,
    ) -> Result<TransferEvent, TransferError> {
        if plan.needs_recovery_key {
            self.require_recovery_key()?;
        }
        self.check_writers(&transfer.volumes, &plan.origin).await?;

        let origin = self.open_origin(&transfer.volumes, &plan.origin).await?;
        let store = self.open_store().await?;
        let session = &mut self.open_session(transfer, origin, &store).await?;
        for _ in 0..MAX_PRELIMINARY_PASSES {
            if session.send_pass(PassKind::Preliminary).await? < SMALL_PASS_BYTES {
                break;
            }
        }

        if plan.awaits_rollout {
            self.wait_for_rollout(transfer, session).await?;
        }

        let timing = match plan.last_pass {
            LastPass::WithoutWriters => {
                session.send_pass(PassKind::Final).await?;
                CopyTiming { instant: Instant::now(), pause: Duration::ZERO }
            }
            LastPass::Live => self.finish_live(transfer, session).await?,
            LastPass::Paused => self.finish_paused(transfer, session).await?,
            LastPass::Stopped => self.finish_stopped(transfer, session).await?,
            LastPass::StoppedUntilSwitch => self.finish_for_switch(transfer, session).await?,
        };
        Ok(self.describe_sent_copy(transfer, &timing, phase))
    }

    fn describe_sent_copy(
        &self,
        transfer: &Transfer,
        timing: &CopyTiming,
        phase: PhaseStart,
    ) -> TransferEvent {
        let not_before = phase.logged_at.after(timing.instant.duration_since(phase.seen));
        TransferEvent::Copied {
            age: timing.instant.elapsed().into(),
            not_before: Some(not_before),
            pause: timing.pause.into(),
            bytes: self.progress.sent_bytes(&transfer.id),
        }
    }

    /// Waits until the rollout has stopped the writers that its first step replaces, so that the
    /// safety point contains their last writes.
    async fn wait_for_rollout(
        &self,
        transfer: &mut Transfer,
        session: &mut CopySession,
    ) -> Result<(), TransferError> {
        self.report(transfer, TransferEvent::Primed).await?;
        let is_capturing = |state: &State| {
            let pending = state.find_pending_safety_point(transfer);
            pending.is_some_and(|pending| pending.stage == SafetyStage::Capturing)
        };
        // Other copies may take much longer, and the changes meanwhile must not lengthen the pause.
        while timeout(CATCH_UP_INTERVAL, self.wait_until(is_capturing)).await.is_err() {
            session.send_pass(PassKind::Preliminary).await?;
        }

        let state = self.state();
        for replica in state.interrupted_replicas(transfer) {
            if state.find_safety_hold(&replica).is_some() {
                self.wait_until_removed(&replica).await?;
            }
        }
        Ok(())
    }

    /// Updates a standing copy whose writers have stopped, even without the engine.
    pub(super) async fn send_final(
        &self,
        transfer: &Transfer,
        phase: PhaseStart,
    ) -> Result<TransferEvent, TransferError> {
        let (origin, store) = if self.is_engine_down(&self.state()) {
            (self.recall_origin(&transfer.volumes)?, self.recall_directory(&self.name_store())?)
        } else {
            let origin = CopyOrigin::Volumes(transfer.consistency);
            (self.open_origin(&transfer.volumes, &origin).await?, self.open_store().await?)
        };
        let session = &mut self.open_session(transfer, origin, &store).await?;
        session.source.is_urgent = true;

        session.send_pass(PassKind::Preliminary).await?;
        let instant = Instant::now();
        session.capture(MAX_STOP_TIME).await?;

        // A writer that was released meanwhile may have changed what was captured.
        let state = self.state();
        let copy = state.copy(&transfer.copy).filter(|_| state.transfer(&transfer.id).is_some());
        let is_still = match copy {
            Some(copy) => self.have_writers_stopped(&state, copy).await?,
            None => false,
        };
        if !is_still {
            return Err(TransferError::fail("a container has begun to write to the data"));
        }
        if session.has_shrunk().await? {
            return Err(TransferError::fail("a program on the host is deleting the data"));
        }

        session.send_captured().await?;
        let timing = CopyTiming { instant, pause: Duration::ZERO };
        Ok(self.describe_sent_copy(transfer, &timing, phase))
    }

    async fn open_session(
        &self,
        transfer: &Transfer,
        origin: OpenOrigin,
        store: &Path,
    ) -> Result<CopySession, TransferError> {
        let cache = store.join(name_cache(&transfer.copy));
        let roots = origin.roots.clone();
        let source = FileWorker::open(&self.api.node, move |cancellation| {
            Ok(CopySource::open(roots.clone(), &cache)?.with_cancellation(cancellation))
        })
        .await?;

        let (requests, queued) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let messages = ReceiverStream::new(queued).map(Ok).boxed();
        let target = reach_volume_data(&self.api, &transfer.to).map_err(TransferError::Retry)?;
        let responses =
            target.fill_copy(&transfer.id, messages).await.map_err(TransferError::from_peer)?;

        Ok(CopySession {
            transfer: transfer.id.clone(),
            progress: self.progress.clone(),
            source,
            requests,
            responses,
            origin,
        })
    }

    /// Sends the last pass between the hooks, while the writers run.
    async fn finish_live(
        &self,
        transfer: &Transfer,
        session: &mut CopySession,
    ) -> Result<CopyTiming, TransferError> {
        let locations = self.list_locations(&transfer.volumes);
        let instant = Instant::now();

        // Without a limit, only the hooks run, and nothing is frozen.
        let last_pass = session.send_pass(PassKind::Final);
        let (sent, _) = self.files.pause_writers(locations, None, last_pass).await?;
        sent?;
        Ok(CopyTiming { instant, pause: Duration::ZERO })
    }

    /// Captures the last pass while the writers are frozen, and sends it afterwards.
    async fn finish_paused(
        &self,
        transfer: &Transfer,
        session: &mut CopySession,
    ) -> Result<CopyTiming, TransferError> {
        let mut attempts = 0;
        loop {
            if attempts < MAX_NARROW_PAUSES {
                session.source.run(|source| source.narrow_capture(WATCHED_FILES)).await?;
            }
            attempts += 1;

            let timing = self.capture_paused(transfer, session).await?;
            // A directory that is half deleted must not take the place of a whole copy.
            let may_wait = transfer.operation.is_standing_copy() && attempts <= MAX_SHRUNK_PAUSES;
            let reason = if may_wait && session.has_shrunk().await? {
                session.source.run(CopySource::discard_capture).await?;
                "files are being deleted"
            } else if session.source.run(CopySource::confirm_capture).await? {
                session.send_captured().await?;
                return Ok(timing);
            } else {
                "an old file has changed"
            };

            tracing::info!(transfer = transfer.id, reason, "repeating the pause");
            session.send_pass(PassKind::Preliminary).await?;
        }
    }

    async fn capture_paused(
        &self,
        transfer: &Transfer,
        session: &mut CopySession,
    ) -> Result<CopyTiming, TransferError> {
        let locations = self.list_locations(&transfer.volumes);
        let policy = self.state().copy_policy(&transfer.volumes);
        let mut limit = policy.max_pause.unwrap_or(CopyPolicy::DEFAULT_MAX_PAUSE);
        // A database that has stopped for its update may have written much, and nobody is paused.
        let is_awaited = self.state().find_pending_safety_point(transfer).is_some();
        if is_awaited && self.list_writers(&transfer.volumes).await?.is_empty() {
            limit = MAX_STOP_TIME.into();
        }

        let capture = async {
            let instant = Instant::now();
            session.capture(limit.to_std()).await?;
            Ok::<_, TransferError>(instant)
        };
        let paused = self.files.pause_writers(locations, Some(limit.to_std()), capture).await;
        let (captured, pause) = paused.map_err(|error| match error {
            PauseError::Expired => TransferError::fail(format!(
                "the last pass needs a pause of more than {limit}; raise `max_pause` in \
                 jaco.yaml, or use a file system with reflinks"
            )),
            other => other.into(),
        })?;
        Ok(CopyTiming { instant: captured?, pause })
    }

    /// Captures the last pass while the services are stopped, and sends it once they may run again.
    async fn finish_stopped(
        &self,
        transfer: &mut Transfer,
        session: &mut CopySession,
    ) -> Result<CopyTiming, TransferError> {
        let instant = self.stop_services(transfer, session).await?;
        session.capture(MAX_STOP_TIME).await?;
        self.report(transfer, TransferEvent::Resume).await?;
        let pause = instant.elapsed();

        session.send_captured().await?;
        Ok(CopyTiming { instant, pause })
    }

    /// Sends the last pass while the services are stopped. They wait for it, so it is urgent.
    async fn finish_for_switch(
        &self,
        transfer: &mut Transfer,
        session: &mut CopySession,
    ) -> Result<CopyTiming, TransferError> {
        let instant = self.stop_services(transfer, session).await?;
        self.refuse_new_files(transfer).await?;

        session.source.is_urgent = true;
        session.send_pass(PassKind::Final).await?;
        Ok(CopyTiming { instant, pause: instant.elapsed() })
    }

    /// Stops the services as soon as that is allowed. Returns the start of the interruption.
    async fn stop_services(
        &self,
        transfer: &mut Transfer,
        session: &mut CopySession,
    ) -> Result<Instant, TransferError> {
        if self.state().find_stop_obstacle(transfer).is_some() {
            self.wait_for_jobs(transfer).await;
            // The changes that were made during the wait must not lengthen the interruption.
            session.send_pass(PassKind::Preliminary).await?;
        }

        self.report(transfer, TransferEvent::Stop).await?;
        let began = Instant::now();
        self.wait_until_stopped(transfer).await?;
        Ok(began)
    }

    /// Fails if a container has written to a sent file for the first time, for example while it
    /// stopped. That file has become data, but is not part of the transfer.
    async fn refuse_new_files(&self, transfer: &Transfer) -> Result<(), TransferError> {
        let state = self.state();
        for replica in state.interrupted_replicas(transfer) {
            let Some(service) = state.service_of_replica(&replica) else { continue };
            let files: Vec<_> = service.schedule.file_volumes().collect();

            for (path, name) in files {
                let is_included = transfer.volumes.iter().any(|volume| volume.name == *name);
                if !is_included && self.files.is_written(name, None).await? {
                    return Err(TransferError::fail(format!(
                        "{} has just begun to write to {path}; repeat the move to include that \
                         file",
                        replica.id
                    )));
                }
            }
        }
        Ok(())
    }
}
