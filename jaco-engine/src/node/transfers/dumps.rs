//! Streams dumps: from their command to the node that stores them, and from a repository to a client.

use std::{
    future::ready,
    io::{self, Read},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use jaco_api::{
    error::ApiError,
    model::{BackupPolicy, VolumeBackup, VolumeTransfer},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::{io::StreamReader, sync::CancellationToken};

use super::{
    NodeTransfers, convert_pause_error, files::BlockingStream, refuse, streams::stream_output,
};
use crate::rpc::{
    CommandOutput, RunningCommand, VolumeChunks, VolumeStreamItem, interrupt_chunks,
    reach_volume_data, require_end,
};

/// A command that writes nothing for this time is hanging.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(30);
/// The length of the end of standard error that explains a failure.
const MAX_QUOTED_BYTES: usize = 300;

impl NodeTransfers {
    /// Runs the dump command in the writer of a transfer's volume. Only exit code 0 completes the stream.
    pub(super) async fn start_dump(
        &self,
        transfer: &VolumeTransfer,
    ) -> Result<VolumeChunks, ApiError> {
        let writers = self
            .files
            .list_writers(&self.list_locations(&transfer.volumes))
            .await
            .map_err(convert_pause_error)?;
        let state = self.state();
        // A task has the labels of its service, but not its server.
        let is_replica = |id: &String| {
            state
                .replicas_on(self.membership.id)
                .any(|r| r.tick.is_none() && r.observed.container.as_ref() == Some(id))
        };
        let found = writers.iter().filter(|c| is_replica(&c.id)).find_map(|c| {
            Some((&c.id, BackupPolicy::find_dump(&transfer.volumes.first()?.name, &c.labels)?))
        });
        let (container, hook) =
            found.ok_or_else(|| refuse("the service with the `dump` command is not running"))?;
        let RunningCommand { output, work } =
            self.api.containers.run(container, hook.to_exec(), stream::pending().boxed()).await?;
        self.api.streams.spawn(work);
        let mut errors = Vec::new();
        let program = hook.command.first().cloned().unwrap_or_default();
        let events = tokio_stream::StreamExt::timeout(ReceiverStream::new(output), SILENCE_TIMEOUT);
        let events =
            events.map(|event| event.map_err(|_| refuse("the dump has stopped writing"))?);
        Ok(require_end(events.try_filter_map(move |event| {
            ready(match event {
                CommandOutput::Stdout(bytes) => {
                    Ok((!bytes.is_empty()).then_some(VolumeStreamItem::Data(bytes)))
                }
                CommandOutput::Stderr(bytes) => {
                    errors.extend(bytes);
                    errors.drain(..errors.len().saturating_sub(MAX_QUOTED_BYTES));
                    Ok(None)
                }
                CommandOutput::Exited(0) => Ok(Some(VolumeStreamItem::End)),
                CommandOutput::Exited(126 | 127) if errors.is_empty() => {
                    Err(refuse(format!("the container cannot run `{program}`")))
                }
                CommandOutput::Exited(code) => Err(refuse(format!(
                    "`{program}` has exited with code {code}: {}",
                    String::from_utf8_lossy(&errors).trim()
                ))),
            })
        })))
    }

    /// Returns the dump of a transfer's source. The command starts with the first read, and is given up when the work has `ended`.
    pub(super) fn request_dump(
        &self,
        transfer: &VolumeTransfer,
        ended: CancellationToken,
    ) -> impl Read + Send + use<> {
        let api = Arc::clone(&self.api);
        let from = transfer.from.clone();
        let id = transfer.id.clone();
        let output =
            stream::once(async move { reach_volume_data(&api, &from)?.run_dump(&id).await });
        let output =
            interrupt_chunks(output.try_flatten().boxed(), ended, refuse("the dump was cancelled"));
        BlockingStream::new(StreamReader::new(
            output.map_err(|error| io::Error::other(error.message)),
        ))
    }

    pub(super) async fn open_dump(&self, backup: VolumeBackup) -> Result<VolumeChunks, ApiError> {
        Ok(stream_output(self.open_repository(&backup).await?, move |repository, mut to| {
            repository.read_stream(&repository.snapshot(&backup.id)?, &mut to)
        }))
    }
}
