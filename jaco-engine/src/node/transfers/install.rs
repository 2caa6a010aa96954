//! Exchanges the data of volumes and copies by renaming their directories. Each step may be repeated after a crash.

use std::{fs, io, os::unix::fs::symlink, path::Path, time::Duration};

use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{FILE_VOLUME_PREFIX, TransferKind, VolumeRef, VolumeTransfer, transferred_volume_name},
};
use jaco_runtime::{
    container::{RuntimeError, VolumeRequest, label},
    spec::cluster_labels,
};
use jaco_volumes::Mirror;

use super::{NodeTransfers, STOP_POLL_INTERVAL, convert_pause_error, convert_runtime_error};
use crate::{admission::document_of, state::is_host_path};

/// The time in which the agent removes the containers of ended jobs and runs.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);

fn sync_parent(path: &Path) -> io::Result<()> {
    fs::File::open(path.parent().unwrap_or(path))?.sync_all()
}

impl NodeTransfers {
    /// Turns the copy of a transfer into volumes. The data that they had goes to a copy with the id of the transfer.
    pub(super) async fn install(&self, transfer: &VolumeTransfer) -> Result<(), ApiError> {
        let retry = |error: ApiError| ApiError::new(ErrorCode::Internal, error.message);
        let store = self.open_store().await.map_err(retry)?;
        self.exchange(transfer, &store).await.map_err(|error| {
            // Once a volume has given its data away, the only way is forward.
            let has_begun = fs::read_dir(store.join(&transfer.id).join("data"))
                .is_ok_and(|mut roots| roots.next().is_some());
            match error.code {
                _ if has_begun => retry(error),
                ErrorCode::DiskFull => super::refuse(error.message),
                _ => error,
            }
        })
    }

    async fn exchange(&self, transfer: &VolumeTransfer, store: &Path) -> Result<(), ApiError> {
        let mut mirror = self.open_mirror(&transfer.copy).await?;
        mirror.is_urgent = true;
        let is_move = transfer.kind == TransferKind::Move;
        for source in &transfer.volumes {
            let volume = transfer.destination.as_ref().unwrap_or(source);
            let [root, name] = [source, volume].map(|volume| transferred_volume_name(&volume.name));
            // The engine does not report the directory of a volume between the two renames.
            let note = store.join(&transfer.copy).join(format!("{root}.target"));
            let staged = mirror.run(move |mirror| mirror.root(&root)).await?;
            if !note.is_symlink() {
                if !is_move {
                    self.wait_until_stopped(transfer).await?;
                }
                self.check_name(volume).await?;
                self.runtime
                    .create_volume(&self.describe_volume(volume))
                    .await
                    .map_err(convert_runtime_error)?;
                let directory = self.locate(&name).await?;
                let note = note.clone();
                mirror
                    .run(move |_| Ok(symlink(directory, &note).and_then(|()| sync_parent(&note))?))
                    .await?;
            }
            let previous = store.join(&transfer.id);
            let exchange = mirror.run(move |_| {
                let directory = fs::read_link(note)?;
                if staged.try_exists()? {
                    if !is_move || name.starts_with(FILE_VOLUME_PREFIX) {
                        Mirror::open(&previous)?.take_over(&name, &directory)?;
                    }
                    fs::rename(staged, &directory)?;
                }
                Ok(sync_parent(&directory)?)
            });
            exchange.await?;
        }
        Ok(())
    }

    /// Describes a volume as the agent would create it. Without the cluster's labels, an adopted volume stays adopted.
    fn describe_volume(&self, VolumeRef { name, deployment, .. }: &VolumeRef) -> VolumeRequest {
        let state = self.state();
        let mut request =
            VolumeRequest { name: transferred_volume_name(name), ..VolumeRequest::default() };
        let document = state.revision_in_force(deployment).and_then(|revision| {
            document_of(&state, &self.membership.keyring, deployment, revision).ok()
        });
        if let Some(spec) = document
            .into_iter()
            .flat_map(|document| document.volumes.into_values())
            .find(|spec| spec.engine_name == *name)
        {
            request.driver = spec.driver;
            request.driver_opts = spec.driver_opts;
            request.labels = spec.labels;
        }
        if is_host_path(name)
            || state
                .volume_records_named(name)
                .all(|record| record.spare || !(record.adopted || record.volume.external))
        {
            request.labels.extend(cluster_labels(self.membership.cluster));
            request.labels.insert(label::DEPLOYMENT.to_owned(), deployment.to_string());
        }
        request
    }

    /// Takes the volumes that have moved out of the engine, so that nothing can start on their outdated data.
    pub(super) async fn retire(&self, transfer: &VolumeTransfer) -> Result<(), ApiError> {
        let state = self.state();
        let previous = self.open_mirror(&transfer.id).await?;
        // A node that returns after a recovery may still run the old containers.
        while !self
            .files
            .list_writers(&self.list_locations(&transfer.volumes))
            .await
            .map_err(convert_pause_error)?
            .is_empty()
        {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
        for volume in &transfer.volumes {
            let Some(record) = state
                .volume_record(&volume.name, self.membership.id)
                .filter(|record| record.may_retire())
            else {
                continue;
            };
            let name = record.location();
            let root = record.location();
            // Only a volume whose data is in the copy already lacks a directory.
            let directory = match self.find_volume(&name).await? {
                None if !self
                    .open_store()
                    .await?
                    .join(&transfer.id)
                    .join("data")
                    .join(&root)
                    .exists() =>
                {
                    continue;
                }
                found => found.and_then(|volume| volume.path).unwrap_or_default(),
            };
            previous
                .run(move |previous| {
                    previous.take_over(&root, &directory)?;
                    Ok(fs::create_dir_all(directory)?)
                })
                .await?;
            let removal = async {
                while let Err(RuntimeError::Conflict { .. }) =
                    self.runtime.remove_volume(&name).await
                {
                    tokio::time::sleep(STOP_POLL_INTERVAL).await;
                }
            };
            if tokio::time::timeout(RELEASE_TIMEOUT, removal).await.is_err() {
                tracing::warn!(
                    volume = name,
                    "a stopped container keeps the empty volume that a move has left"
                );
            }
        }
        Ok(())
    }
}
