//! Streams dumps: from their command to the node that stores them, and from a repository to a
//! client or back into a database.

mod format;
mod load;
mod loader;
mod scripts;
mod writer;

use std::{
    future::ready,
    io::{self, Read},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use jaco_control::rpc::{
    CommandOutput, RunningCommand, VolumeChunks, VolumeStreamItem, interrupt_chunks,
    reach_volume_data, require_end,
};
use jaco_model::{
    error::ApiError,
    model::{DumpPreset, Hook, VolumeBackup},
};
use jaco_runtime::reconcile::{KnownSecrets, OutputTail};
use jaco_state::state::Transfer;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::{io::StreamReader, sync::CancellationToken};

use self::writer::WritingService;
use super::{NodeTransfers, error::TransferError, files::BlockingStream, streams::stream_output};

/// A command that writes nothing for this time is hanging.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(30);

/// A dump command, and the container in which it runs.
struct DumpCommand {
    container: String,
    hook: Hook,
    /// Its name in messages.
    program: String,
    secrets: KnownSecrets,
}

/// Turns the output of a dump command into a stream that only exit code 0 completes.
struct DumpOutput {
    program: String,
    secrets: KnownSecrets,
    /// The end of standard error so far.
    errors: OutputTail,
}

impl DumpOutput {
    fn accept(&mut self, output: CommandOutput) -> Result<Option<VolumeStreamItem>, TransferError> {
        let program = &self.program;
        match output {
            CommandOutput::Stdout(bytes) if bytes.is_empty() => Ok(None),
            CommandOutput::Stdout(bytes) => Ok(Some(VolumeStreamItem::Data(bytes))),
            CommandOutput::Stderr(bytes) => {
                self.errors.push(&bytes);
                Ok(None)
            }
            CommandOutput::Exited(0) => Ok(Some(VolumeStreamItem::End)),
            CommandOutput::Exited(code) => {
                let errors = self.errors.quote(&self.secrets);
                Err(TransferError::fail(match code {
                    126 | 127 if errors.is_empty() => {
                        format!("the container cannot run `{program}`")
                    }
                    _ => format!("`{program}` has exited with code {code}: {errors}"),
                }))
            }
        }
    }
}

impl NodeTransfers {
    /// Runs the dump command in the writer of a transfer's volume, and returns its output.
    pub(super) async fn start_dump(
        &self,
        transfer: &Transfer,
    ) -> Result<VolumeChunks, TransferError> {
        let DumpCommand { container, hook, program, secrets } =
            self.find_dump_command(transfer).await?;
        let no_input = stream::pending().boxed();
        let started = self.api.containers.run(&container, hook.to_exec(), no_input).await;
        let RunningCommand { output, work } = started.map_err(TransferError::Retry)?;
        self.api.streams.spawn(work);

        let output = tokio_stream::StreamExt::timeout(ReceiverStream::new(output), SILENCE_TIMEOUT);
        let output = output.map(|timed| match timed {
            Ok(output) => output,
            Err(_elapsed) => Err(TransferError::fail("the dump has stopped writing").into()),
        });

        let mut dump = DumpOutput { program, secrets, errors: OutputTail::default() };
        let items =
            output.try_filter_map(move |output| ready(dump.accept(output).map_err(ApiError::from)));
        Ok(require_end(items))
    }

    async fn find_dump_command(&self, transfer: &Transfer) -> Result<DumpCommand, TransferError> {
        let writers = self.list_writers(&transfer.volumes).await?;
        let state = self.state();
        let Some(volume) = transfer.volumes.first() else {
            return Err(TransferError::fail("the dump has no volume"));
        };

        let not_running =
            || TransferError::fail("the service with the `dump` command is not running; start it");
        let service = self.find_writing_service(volume)?.ok_or_else(not_running)?;
        let dump = service.dump.as_ref().ok_or_else(not_running)?;

        // A task has the volumes of its service, but not its server.
        let mut replicas = state.replicas_of_service(&service.deployment, &service.name);
        let container = replicas.find_map(|replica| {
            let id = replica.observed.container.as_ref().filter(|_| replica.tick.is_none())?;
            writers.iter().any(|writer| writer.id == *id).then(|| id.clone())
        });

        let hook = match DumpPreset::from_hook(dump) {
            Some(preset) => scripts::dump(preset, dump, &service),
            None => dump.clone(),
        };

        let assignment = self.assignments.borrow().clone();
        let WritingService { deployment, name, .. } = &service;
        let secrets =
            KnownSecrets::from_service(assignment.as_deref(), deployment.as_str(), name.as_str())
                .with_hook(dump);
        let program = secrets.mask(dump.command.first().map_or("", String::as_str));
        Ok(DumpCommand { container: container.ok_or_else(not_running)?, hook, program, secrets })
    }

    /// Returns the dump of a transfer's source. The command starts with the first read, and reading
    /// fails once the work has `ended`.
    pub(super) fn request_dump(
        &self,
        transfer: &Transfer,
        ended: CancellationToken,
    ) -> impl Read + Send + use<> {
        let api = Arc::clone(&self.api);
        let from = transfer.from.clone();
        let id = transfer.id.clone();
        let request = async move {
            let source = reach_volume_data(&api, &from)?;
            source.run_dump(&id).await
        };

        let output = stream::once(request).try_flatten().boxed();
        let cancelled = TransferError::fail("the dump was cancelled");
        let output = interrupt_chunks(output, ended, cancelled.into())
            .map_err(|error| io::Error::other(error.message));
        BlockingStream::new(StreamReader::new(output))
    }

    /// Returns the content of a backup that is a dump.
    pub(super) async fn open_dump(
        &self,
        backup: &VolumeBackup,
    ) -> Result<VolumeChunks, TransferError> {
        let repository = self.open_repository(backup).await?;
        let id = backup.id.clone();
        Ok(stream_output(repository, move |repository, mut output| {
            let snapshot = repository.snapshot(&id)?;
            repository.read_stream(&snapshot, &mut output)
        }))
    }
}
