//! Sends the volumes of a transfer: in advance while their services run, and then the rest of one instant.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{CopyConsistency, CopyPolicy, TransferKind, VolumeTransfer},
};
use jaco_runtime::reconcile::PauseError;
use jaco_volumes::{CopySource, PassKind};
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    NodeTransfers, convert_pause_error, convert_runtime_error, files::FileWorker, refuse,
    store::name_cache,
};
use crate::{
    command::TransferEvent,
    rpc::{VolumeChunks, reach_volume_data},
};

const MAX_PRELIMINARY_PASSES: usize = 3;
/// After a pass that has sent less, another one would save no time.
const SMALL_PASS_BYTES: u64 = 32 << 20;
/// The number of times that a transfer stops its services.
const MAX_STOPS: u32 = 3;
const MAX_STOP_TIME: Duration = Duration::from_hours(1);
const MAX_QUEUED_MESSAGES: usize = 4;

/// A source and its stream to the mirror.
struct CopySession<'a> {
    node: &'a NodeTransfers,
    id: String,
    source: FileWorker<CopySource>,
    requests: mpsc::Sender<Bytes>,
    responses: VolumeChunks,
}

impl CopySession<'_> {
    /// Sends a new pass, or else the captured one. Returns its size.
    async fn send_pass(&mut self, mut kind: Option<PassKind>) -> Result<u64, ApiError> {
        let closed =
            || ApiError::new(ErrorCode::NodeUnreachable, "the target has closed the stream");
        let mut sent = 0;
        let mut response = None::<Bytes>;
        loop {
            let kind = kind.take();
            let last = response.take();
            let next = async {
                let read = self.source.run(move |source| {
                    kind.into_iter().for_each(|kind| source.begin_pass(kind));
                    last.iter().try_for_each(|response| source.accept(response))?;
                    source.next_message()
                });
                let Some(message) = read.await? else { return Ok(None) };
                let length = message.bytes.len() as u64;
                if self.requests.send(message.bytes.into()).await.is_err() {
                    // The response has the reason.
                    std::future::pending::<()>().await;
                }
                Ok::<_, ApiError>(Some((length, message.needs_response)))
            };
            let next = tokio::select! {
                biased;
                next = next => next?,
                ended = self.responses.try_next() => return Err(ended.err().unwrap_or_else(closed)),
            };
            let Some((length, needs_response)) = next else { return Ok(sent) };
            sent += length;
            self.node.update_progress(&self.id, |progress| {
                (progress.sent_bytes, progress.reason) = (progress.sent_bytes + length, None)
            });
            if needs_response {
                response = Some(self.responses.try_next().await?.ok_or_else(closed)?);
            }
        }
    }

    async fn capture(&mut self, limit: Duration) -> Result<(), ApiError> {
        self.source.is_urgent = true;
        let captured =
            self.source.run(move |source| source.capture(std::time::Instant::now() + limit)).await;
        self.source.is_urgent = false;
        captured
    }
}

impl NodeTransfers {
    /// Fills the copy of a transfer, and returns the report.
    pub(super) async fn send(
        &self,
        transfer: &mut VolumeTransfer,
    ) -> Result<TransferEvent, ApiError> {
        if transfer.step > 2 * MAX_STOPS {
            return Err(refuse(format!(
                "the last pass was interrupted {MAX_STOPS} times; check the network and the daemons' logs"
            )));
        }
        let cache = self.open_store().await?.join(name_cache(&transfer.copy));
        self.require_recovery_key(transfer)?;
        self.check_writers(transfer).await?;
        let (roots, copy) = self.open_roots(transfer).await?;
        let source = FileWorker::open(&self.api.node, move |cancellation| {
            Ok(CopySource::open(roots.clone(), &cache)?.with_cancellation(cancellation))
        })
        .await?;
        let (requests, messages) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let id = transfer.id.clone();
        let target = reach_volume_data(&self.api, &transfer.to)?;
        let responses =
            target.fill_copy(&id, ReceiverStream::new(messages).map(Ok).boxed()).await?;
        let mut session = CopySession { node: self, id, source, requests, responses };
        for _ in 0..MAX_PRELIMINARY_PASSES {
            if session.send_pass(Some(PassKind::Preliminary)).await? < SMALL_PASS_BYTES {
                break;
            }
        }
        let (instant, pause) = if copy.is_some() {
            session
                .send_pass(Some(PassKind::Final))
                .await
                .map(|_| (Instant::now(), Duration::ZERO))?
        } else if transfer.consistency == CopyConsistency::Stop {
            self.finish_stopped(transfer, &mut session).await?
        } else {
            self.finish_running(transfer, &mut session).await?
        };
        let bytes = self.update_progress(&transfer.id, |progress| progress.sent_bytes);
        Ok(TransferEvent::Copied { age: instant.elapsed().into(), pause: pause.into(), bytes })
    }

    /// Stops the services for the last pass. Returns the instant of the copy, and the length of the interruption.
    async fn finish_stopped(
        &self,
        transfer: &mut VolumeTransfer,
        session: &mut CopySession<'_>,
    ) -> Result<(Instant, Duration), ApiError> {
        if self.state().find_stop_obstacle(transfer).is_some() {
            self.wait_for_jobs(transfer).await;
            session.send_pass(Some(PassKind::Preliminary)).await?;
        }
        self.advance(transfer, TransferEvent::Stop).await?;
        let began = Instant::now();
        self.wait_until_stopped(transfer).await?;
        if transfer.kind == TransferKind::Move {
            self.refuse_new_files(transfer).await?;
            session.source.is_urgent = true;
            return session
                .send_pass(Some(PassKind::Final))
                .await
                .map(|_| (began, began.elapsed()));
        }
        session.capture(MAX_STOP_TIME).await?;
        self.advance(transfer, TransferEvent::Resume).await?;
        let pause = began.elapsed();
        session.send_pass(None).await.map(|_| (began, pause))
    }

    /// Runs the last pass between the hooks, with frozen writers unless the copy is `live`.
    async fn finish_running(
        &self,
        transfer: &VolumeTransfer,
        session: &mut CopySession<'_>,
    ) -> Result<(Instant, Duration), ApiError> {
        let locations = self.list_locations(&transfer.volumes);
        if transfer.consistency == CopyConsistency::Live {
            let began = Instant::now();
            let (sent, _) = self
                .files
                .pause_writers(locations, None, session.send_pass(Some(PassKind::Final)))
                .await
                .map_err(convert_pause_error)?;
            return sent.map(|_| (began, Duration::ZERO));
        }
        let limit = self
            .state()
            .copy_policy(&transfer.volumes)
            .max_pause
            .unwrap_or(CopyPolicy::DEFAULT_MAX_PAUSE);
        let capture = async {
            let began = Instant::now();
            session.capture(limit.to_std()).await.map(|()| began)
        };
        let (captured, pause) = self.files.pause_writers(locations, Some(limit.to_std()), capture).await.map_err(|error| match error {
            PauseError::Expired => refuse(format!("the last pass needs a pause of more than {limit}; raise `max_pause` in jaco.yaml, or use a file system with reflinks")),
            other => convert_pause_error(other),
        })?;
        let instant = captured?;
        session.send_pass(None).await.map(|_| (instant, pause))
    }

    /// Fails if a container has written to a sent file for the first time, for example while it stopped.
    async fn refuse_new_files(&self, transfer: &VolumeTransfer) -> Result<(), ApiError> {
        let state = self.state();
        for replica in state.interrupted_replicas(transfer) {
            let files: Vec<_> = state
                .service_of(&replica)
                .into_iter()
                .flat_map(|service| service.schedule.file_volumes())
                .collect();
            for (path, name) in files {
                if transfer.volumes.iter().all(|volume| volume.name != name)
                    && self.files.is_written(name, None).await.map_err(convert_runtime_error)?
                {
                    return Err(refuse(format!(
                        "{} has just begun to write to {path}; repeat the move to include that file",
                        replica.id
                    )));
                }
            }
        }
        Ok(())
    }
}
