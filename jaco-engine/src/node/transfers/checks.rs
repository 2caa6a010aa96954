//! Checks a transfer before it starts.

use std::{fs, sync::Arc, time::Duration};

use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{
        ContainerSpec, CopyConsistency, FILE_VOLUME_PREFIX, MountSource, TransferKind,
        TransferPhase, VolumeRef, VolumeTransfer, path_below, transferred_volume_name,
        volume_location,
    },
};
use jaco_runtime::container::Capability;

use super::{
    NodeTransfers, convert_pause_error,
    files::{FileWorker, convert_copy_error},
    refuse,
};
use crate::node::containers::documents::OpenedDocuments;

const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);
/// The assumptions behind the expected downtime: a container restarts, and both nodes list all files and read the active ones.
const RESTART_SECONDS: u64 = 3;
const BYTES_PER_SECOND: u64 = 500 << 20;
const FILES_PER_SECOND: u64 = 50_000;

impl NodeTransfers {
    /// Checks that the writers of the source can be held still.
    pub(super) async fn check_writers(&self, transfer: &VolumeTransfer) -> Result<(), ApiError> {
        if transfer.source_copy.is_some() {
            return Ok(());
        }
        let writers = self
            .files
            .list_writers(&self.list_locations(&transfer.volumes))
            .await
            .map_err(convert_pause_error)?;
        if transfer.consistency == CopyConsistency::Pause && !writers.is_empty() {
            self.require(Capability::Pause, "set `consistency: stop` for the volume in jaco.yaml")?;
        }
        Ok(())
    }

    pub(super) async fn measure_source(
        &self,
        mut transfer: VolumeTransfer,
    ) -> Result<VolumeTransfer, ApiError> {
        let store = self.open_store().await?;
        self.check_writers(&transfer).await?;
        if transfer.kind != TransferKind::Import {
            let (roots, _copy) = self.open_roots(&transfer).await?;
            let worker = FileWorker::open(&self.api.node, |_| Ok(())).await?;
            let size =
                worker.run(move |()| jaco_volumes::measure(roots, &store, MEASURE_TIMEOUT)).await?;
            let reading = if transfer.kind == TransferKind::Move {
                size.active_bytes / BYTES_PER_SECOND + size.files / FILES_PER_SECOND
            } else {
                0
            };
            transfer.total_bytes = size.bytes;
            transfer.expected_downtime = Duration::from_secs(if transfer.services.is_empty() {
                0
            } else {
                RESTART_SECONDS + reading
            })
            .into();
            transfer.reason = size.is_partial.then(|| {
                "it has too many files to measure, so the figures are lower bounds".to_owned()
            });
        }
        Ok(transfer)
    }

    /// Returns the containers that will use the data on the target.
    pub(super) fn list_containers(&self, transfer: &VolumeTransfer) -> Vec<Arc<ContainerSpec>> {
        let state = self.state();
        let mut installing = transfer.clone();
        installing.phase = TransferPhase::Installing;
        let services = state.services_in_force().filter(|(deployment, service, _)| {
            transfer.services.contains(&format!("{deployment}/{service}"))
        });
        let replicas =
            state.interrupted_replicas(&installing).into_iter().map(|replica| replica.container);
        let digests: Vec<_> =
            services.map(|(.., planned)| planned.container).chain(replicas).collect();
        OpenedDocuments::new(self.membership.keyring.clone()).project_with(&state, |documents| {
            digests.iter().filter_map(|digest| documents.container(digest)).collect()
        })
    }

    pub(super) async fn check_as_target(&self, transfer: &VolumeTransfer) -> Result<(), ApiError> {
        let node = &self.api.node;
        let state = self.state();
        let store = self.open_store().await?;
        let is_move = transfer.kind == TransferKind::Move;
        self.require_recovery_key(transfer)?;
        if transfer.kind.is_backup() {
            self.targets.open(&self.name_target())?;
        }
        let has_copy = (is_move || transfer.kind == TransferKind::Backup)
            && state
                .standing_copies(&transfer.volumes)
                .any(|copy| copy.node == *node && copy.taken_at.is_some());
        let usable =
            jaco_volumes::usable_bytes(&store).map_err(|error| convert_copy_error(node, error))?;
        if !has_copy
            && !matches!(transfer.kind, TransferKind::Dump | TransferKind::Failover)
            && usable <= transfer.total_bytes
        {
            let message = format!(
                "{} needs {} MiB, but {node} can spare only {} MiB",
                VolumeRef::join(&transfer.volumes),
                transfer.total_bytes.div_ceil(1 << 20),
                usable >> 20
            );
            return Err(ApiError::new(ErrorCode::DiskFull, message).with(
                "hint",
                "free some space; `jaco volume copies` lists the copies that take some",
            ));
        }
        for volume in if is_move || transfer.kind.is_recovery() {
            &transfer.volumes[..]
        } else {
            transfer.destination.as_slice()
        } {
            self.check_name(volume).await?;
            let is_inside = |source: &MountSource| match source {
                MountSource::Bind { path, .. } => path_below(path, volume_location(&volume.name))
                    .is_some_and(|rest| !rest.is_empty()),
                MountSource::Volume { name, subpath, .. } => {
                    *name == volume.name && subpath.is_some()
                }
                _ => false,
            };
            if !self.runtime.mounts_subpaths()
                && self
                    .list_containers(transfer)
                    .iter()
                    .flat_map(|spec| &spec.mounts)
                    .any(|mount| is_inside(&mount.source))
            {
                return Err(refuse(format!(
                    "a service mounts a part of {}, which needs Docker 26 or later on {node}",
                    volume.id
                )));
            }
        }
        Ok(())
    }

    /// Refuses to replace data that is not this volume's. An unrecorded sent file is not data.
    pub(super) async fn check_name(&self, volume: &VolumeRef) -> Result<(), ApiError> {
        let node = &self.api.node;
        let name = transferred_volume_name(&volume.name);
        if self.find_volume(&name).await?.is_none() {
            return Ok(());
        }
        let is_empty = fs::read_dir(self.locate(&name).await?)
            .is_ok_and(|mut entries| entries.next().is_none());
        if is_empty
            || name.starts_with(FILE_VOLUME_PREFIX)
            || self.state().live_volume(&volume.name, node).is_some()
        {
            return Ok(());
        }
        Err(refuse(format!(
            "{node} already has a volume {name} with other data; `docker volume rm {name}` there deletes it"
        )))
    }
}
