//! Turns a dump into the files of a volume.
//!
//! A database loads its dump in a container of its own, without a network and on a scratch volume.
//! The services keep their old data meanwhile, and no client ever sees an empty database.

use std::io;

use futures::{StreamExt as _, TryStreamExt as _};
use jaco_control::{admission::starts_database, rpc::VolumeChunks};
use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{Hook, VolumeBackup, transferred_volume_name},
};
use jaco_state::state::Transfer;
use jaco_volumes::Mirror;
use tokio_util::{io::StreamReader, sync::CancellationToken};

use super::{
    format::{DumpFormat, HEAD_BYTES},
    scripts,
    writer::WritingService,
};
use crate::node::transfers::{
    NodeTransfers,
    error::TransferError,
    files::{BlockingStream, FileWorker},
    recovery::ByteCounter,
    restore_plan::{RestorePart, RestorePlan},
};

/// The way in which a dump becomes files.
enum LoadMethod {
    /// It is an archive of them.
    Unpack,
    /// A container of the service reads it.
    Run(Box<LoadJob>),
}

/// A command that loads a dump, and the service in whose container it runs.
pub(super) struct LoadJob {
    pub(super) service: WritingService,
    pub(super) command: Hook,
    /// True if the container is known to start a server, which the command needs.
    pub(super) needs_server: bool,
}

fn refuse_dump(message: String, hint: String) -> TransferError {
    let error = ApiError::from_subcode(ErrorSubcode::BackupIsDump, message);
    TransferError::Fail(error.with("hint", hint))
}

impl NodeTransfers {
    /// Checks that the dumps of a restore can be loaded.
    pub(in crate::node::transfers) async fn check_dumps(
        &self,
        plan: &RestorePlan,
    ) -> Result<(), TransferError> {
        for part in plan.parts.iter().filter(|part| part.backup.is_dump) {
            self.choose_method(part).await?;
        }
        Ok(())
    }

    /// Fills the root of a copy from a dump.
    pub(in crate::node::transfers) async fn load_dump(
        &self,
        transfer: &Transfer,
        part: &RestorePart,
        mirror: &FileWorker<Mirror>,
        count: ByteCounter,
    ) -> Result<(), TransferError> {
        let root = transferred_volume_name(&part.volumes[0].name);
        let method = self.choose_method(part).await?;
        // Nothing is read until the stream is polled.
        let dump = self.open_dump(&part.backup).await?;
        let dump = dump.inspect_ok(move |chunk| count(chunk.len() as u64)).boxed();

        match method {
            LoadMethod::Unpack => unpack(dump, root, mirror).await,
            LoadMethod::Run(job) => self.run_loader(transfer, &job, dump, root, mirror).await,
        }
    }

    async fn choose_method(&self, part: &RestorePart) -> Result<LoadMethod, TransferError> {
        let ([stored], [volume]) = (&part.backup.volumes[..], &part.volumes[..]) else {
            return Err(TransferError::fail("a dump must have exactly one volume"));
        };
        // A volume that no service mounts yet is loaded by the service whose dump it gets.
        let service = match self.find_writing_service(volume)? {
            Some(own) => Some(own),
            None => self.find_writing_service(&stored.volume)?,
        };

        let mut command = service.as_ref().and_then(|service| service.load.clone());
        let is_custom = command.is_some();
        let id = &stored.volume.id;
        if !is_custom {
            let head = self.read_head(&part.backup).await?;
            let format = DumpFormat::recognize(&head).ok_or_else(|| {
                let hint = format!(
                    "add `load` beside `dump` in jaco.yaml, apply that, and restore again; or \
                     load `jaco volume export {id} --dump` yourself"
                );
                refuse_dump(format!("the backup of {id} is a dump of an unknown format"), hint)
            })?;
            let dump = service.as_ref().and_then(|service| service.dump.as_ref());
            command = scripts::load(&format, dump);
        }

        let Some(command) = command else { return Ok(LoadMethod::Unpack) };
        let service = service.ok_or_else(|| {
            let message = format!("the backup of {id} is a dump, and no service can load it");
            refuse_dump(message, "apply its deployment with `dump` first".to_owned())
        })?;
        let needs_server = !is_custom || starts_database(&service.container);
        Ok(LoadMethod::Run(Box::new(LoadJob { service, command, needs_server })))
    }

    async fn read_head(&self, backup: &VolumeBackup) -> Result<Vec<u8>, TransferError> {
        let mut dump = self.open_dump(backup).await?;
        let mut head = Vec::new();
        while head.len() < HEAD_BYTES
            && let Some(chunk) = dump.try_next().await.map_err(TransferError::from_peer)?
        {
            head.extend(chunk);
        }
        head.truncate(HEAD_BYTES);
        Ok(head)
    }
}

async fn unpack(
    dump: VolumeChunks,
    root: String,
    mirror: &FileWorker<Mirror>,
) -> Result<(), TransferError> {
    // The worker's thread blocks on the stream, which must therefore end with this future.
    let ended = CancellationToken::new();
    let _end = ended.clone().drop_guard();
    let chunks =
        dump.map_err(|error| io::Error::other(error.message)).take_until(ended.cancelled_owned());

    let archive = BlockingStream::new(StreamReader::new(chunks.boxed()));
    mirror.run(move |mirror| mirror.unpack(&root, archive, None)).await
}
