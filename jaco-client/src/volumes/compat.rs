//! The volume calls of 0.1.2, on top of the handles.

#![allow(deprecated, reason = "this module defines the deprecated items")]

use std::io;

use bytes::Bytes;
use futures::{Stream, stream::BoxStream};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{CopyId, NodeName, Timestamp, VolumeId, VolumeTransfer},
};

use super::{
    CloneOptions, DumpOptions, EvacuateOptions, ExportOptions, ForgetVolumeOptions, ImportOptions,
    MoveOptions, PromoteOptions, RemoveVolumeOptions, RestoreOptions, VolumeBackupOptions,
};
use crate::{Client, Error};

/// The options of a transfer. A call refuses those that it does not honour with
/// `validation_failed`.
#[deprecated(since = "0.1.3", note = "each call of `VolumeHandle` has its own options")]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferOptions {
    /// The source node, if several nodes have the volume.
    pub from: Option<NodeName>,
    /// The target node. By default, the cluster chooses.
    pub to: Option<NodeName>,
    /// The id of a copy that an export or a clone reads instead of the volume.
    pub copy: Option<String>,
    /// Only checks and measures the transfer. An export has no dry run.
    pub dry_run: bool,
    /// Makes a restore take the newest backup up to this time.
    pub at: Option<Timestamp>,
    /// Lets a restore leave out damaged files.
    pub partial: bool,
}

impl TransferOptions {
    /// Returns the options for a transfer to this node.
    #[must_use]
    pub fn with_target(node: NodeName) -> Self {
        Self { to: Some(node), ..Self::default() }
    }

    /// Refuses every option that is set, except the `honoured` ones.
    fn allow_only(&self, call: &str, honoured: &[&str]) -> Result<(), Error> {
        let Self { from, to, copy, dry_run, at, partial } = self;
        let options = [
            ("from", from.is_some()),
            ("to", to.is_some()),
            ("copy", copy.is_some()),
            ("dry_run", *dry_run),
            ("at", at.is_some()),
            ("partial", *partial),
        ];

        for (option, is_set) in options {
            if is_set && !honoured.contains(&option) {
                return Err(refuse(format!("the option `{option}` does not apply to `{call}`")));
            }
        }
        Ok(())
    }
}

fn refuse(message: String) -> Error {
    ApiError::new(ErrorCode::ValidationFailed, message).into()
}

impl Client {
    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::start_move` or `plan_move`")]
    #[doc(hidden)]
    pub async fn move_volume(
        &self,
        volume: &str,
        options: &TransferOptions,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("move_volume", &["from", "to", "dry_run"])?;
        let typed = MoveOptions::new()
            .with_source_node(options.from.clone())
            .with_target_node(options.to.clone());

        let volume = self.volume(volume);
        if options.dry_run {
            return volume.plan_move(&typed).await;
        }
        Ok(volume.start_move(&typed).await?.accepted)
    }

    #[deprecated(since = "0.1.3", note = "use `Client::start_evacuation` or `plan_evacuation`")]
    #[doc(hidden)]
    pub async fn move_volumes_from(
        &self,
        node: &NodeName,
        options: &TransferOptions,
    ) -> Result<Vec<VolumeTransfer>, Error> {
        options.allow_only("move_volumes_from", &["from", "to", "dry_run"])?;
        if let Some(from) = &options.from
            && from != node
        {
            return Err(refuse(format!("the option `from` names {from} instead of {node}")));
        }
        let typed = EvacuateOptions::new().with_target_node(options.to.clone());

        if options.dry_run {
            return self.plan_evacuation(node, &typed).await;
        }
        let moves = self.start_evacuation(node, &typed).await?;
        Ok(moves.into_iter().map(|started| started.accepted).collect())
    }

    #[deprecated(since = "0.1.3", note = "use `start_clone_from` on the destination's handle")]
    #[doc(hidden)]
    pub async fn clone_volume(
        &self,
        volume: &str,
        destination: &str,
        options: &TransferOptions,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("clone_volume", &["from", "to", "copy", "dry_run"])?;
        let typed = CloneOptions::new()
            .with_source_node(options.from.clone())
            .with_target_node(options.to.clone())
            .with_copy(options.copy.clone().map(CopyId::from));

        let destination = self.volume(destination);
        if options.dry_run {
            return destination.plan_clone_from(volume, &typed).await;
        }
        Ok(destination.start_clone_from(volume, &typed).await?.accepted)
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::start_export`")]
    #[doc(hidden)]
    pub async fn export_volume(
        &self,
        volume: &str,
        options: &TransferOptions,
        mut on_progress: impl FnMut(&VolumeTransfer),
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        options.allow_only("export_volume", &["from", "copy"])?;
        let typed = ExportOptions::new()
            .with_source_node(options.from.clone())
            .with_copy(options.copy.clone().map(CopyId::from));

        let export = self.volume(volume).start_export(&typed).await?;
        if let Some(transfer) = export.transfer() {
            on_progress(transfer.accepted());
            transfer.follow(on_progress).await?;
        }
        export.download().await
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::start_import` or `plan_import`")]
    #[doc(hidden)]
    pub async fn import_volume(
        &self,
        volume: &str,
        options: &TransferOptions,
        tar: impl Stream<Item = io::Result<Bytes>> + Send,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("import_volume", &["to", "dry_run"])?;
        let typed = ImportOptions::new().with_target_node(options.to.clone());

        let volume = self.volume(volume);
        if options.dry_run {
            return volume.plan_import(&typed).await;
        }
        Ok(volume.start_import(tar, &typed).await?.accepted)
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::start_backup`")]
    #[doc(hidden)]
    pub async fn back_up_volume(&self, volume: &str) -> Result<VolumeTransfer, Error> {
        Ok(self.volume(volume).start_backup(&VolumeBackupOptions::new()).await?.accepted)
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::start_restore` or `plan_restore`")]
    #[doc(hidden)]
    pub async fn restore_volume(
        &self,
        volume: &str,
        destination: Option<&str>,
        options: &TransferOptions,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("restore_volume", &["to", "dry_run", "at", "partial"])?;
        let mut typed = RestoreOptions::new()
            .with_target_node(options.to.clone())
            .with_latest_time(options.at)
            .with_partial(options.partial);
        if destination.is_some() {
            typed = typed.with_backup_of(VolumeId::from(volume));
        }

        let replaced = self.volume(destination.unwrap_or(volume));
        if options.dry_run {
            return replaced.plan_restore(&typed).await;
        }
        Ok(replaced.start_restore(&typed).await?.accepted)
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::read_dump`")]
    #[doc(hidden)]
    pub async fn read_dump(
        &self,
        volume: &str,
        at: Option<Timestamp>,
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        self.volume(volume).read_dump(&DumpOptions::new().with_latest_time(at)).await
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::start_promotion` or `plan_promotion`")]
    #[doc(hidden)]
    pub async fn promote_volume(
        &self,
        volume: &str,
        options: &TransferOptions,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("promote_volume", &["dry_run"])?;

        let volume = self.volume(volume);
        if options.dry_run {
            return volume.plan_promotion(&PromoteOptions::new()).await;
        }
        Ok(volume.start_promotion(&PromoteOptions::new()).await?.accepted)
    }

    #[deprecated(
        since = "0.1.3",
        note = "use `TransferHandle::cancel` or `VolumeHandle::cancel_transfer`"
    )]
    #[doc(hidden)]
    pub async fn cancel_transfer(&self, id: &str) -> Result<(), Error> {
        self.send_cancellation(id).await
    }

    #[deprecated(since = "0.1.3", note = "use `TransferHandle::wait` or `wait_with_progress`")]
    #[doc(hidden)]
    pub async fn wait_for_transfer(
        &self,
        id: &str,
        on_progress: impl FnMut(&VolumeTransfer),
    ) -> Result<VolumeTransfer, Error> {
        self.transfer(id).follow(on_progress).await
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::remove` or `Client::remove_copy`")]
    #[doc(hidden)]
    pub async fn remove_volume(&self, name: &str, force: bool) -> Result<(), Error> {
        self.volume(name).remove(&RemoveVolumeOptions::new().with_force(force)).await
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::remove`")]
    #[doc(hidden)]
    pub async fn remove_volume_from(
        &self,
        name: &str,
        node: &NodeName,
        force: bool,
    ) -> Result<(), Error> {
        let options = RemoveVolumeOptions::new().with_node(node.clone()).with_force(force);
        self.volume(name).remove(&options).await
    }

    #[deprecated(since = "0.1.3", note = "use `VolumeHandle::forget`")]
    #[doc(hidden)]
    pub async fn forget_volume(&self, name: &str, node: Option<&NodeName>) -> Result<(), Error> {
        self.volume(name).forget(&ForgetVolumeOptions::new().with_node(node.cloned())).await
    }
}
