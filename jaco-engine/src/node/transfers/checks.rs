//! Checks a transfer before it starts, on its source and on its target.

use std::{fs, path::Path, sync::Arc, time::Duration};

use jaco_control::rpc::TransferEstimate;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        ContainerSpec, FILE_VOLUME_PREFIX, MountSource, Span, TransferPhase, VolumeRef, path_below,
        transferred_volume_name, volume_location,
    },
};
use jaco_state::state::{Transfer, TransferOperation};
use jaco_volumes::TreeSize;

use super::{
    NodeTransfers, error::TransferError, files::FileWorker, needs::SpaceNeed,
    restore_plan::RestorePlan,
};
use crate::node::containers::documents::OpenedDocuments;

const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);

// The assumptions behind the expected downtime: a container restarts, and both nodes list all files
// and read the active ones.
const RESTART_SECONDS: u64 = 3;
const BYTES_PER_SECOND: u64 = 500 << 20;
const FILES_PER_SECOND: u64 = 50_000;

fn estimate(planned: &Transfer, size: &TreeSize) -> TransferEstimate {
    let mut seconds = 0;
    if !planned.services.is_empty() {
        seconds += RESTART_SECONDS;
        // Only the services of a move stay stopped while the last pass is sent.
        if planned.operation.is_move() {
            seconds += size.active_bytes / BYTES_PER_SECOND + size.files / FILES_PER_SECOND;
        }
    }

    let warning = "it has too many files to measure, so the figures are lower bounds";
    TransferEstimate {
        total_bytes: size.bytes,
        expected_downtime: Span::secs(seconds),
        warning: size.is_partial.then(|| warning.to_owned()),
    }
}

/// Returns whether a mount shows only a directory or a file inside a volume.
fn mounts_part_of(source: &MountSource, volume: &VolumeRef) -> bool {
    match source {
        MountSource::Bind { path, .. } => {
            path_below(path, volume_location(&volume.name)).is_some_and(|rest| !rest.is_empty())
        }
        MountSource::Volume { name, subpath, .. } => {
            volume.name == name.as_str() && subpath.is_some()
        }
        _ => false,
    }
}

impl NodeTransfers {
    /// Checks that this node can be the source of a transfer, and estimates the transfer's cost.
    pub(super) async fn check_as_source(
        &self,
        planned: &Transfer,
    ) -> Result<TransferEstimate, TransferError> {
        let store = self.open_store().await?;

        let Some(origin) = planned.origin() else {
            // There is nothing to measure, but a foreign writer could not be stopped later.
            self.list_writers(&planned.volumes).await?;
            return Ok(TransferEstimate::default());
        };
        self.check_writers(&planned.volumes, &origin).await?;
        if planned.operation.is_move() {
            self.refuse_bound(&planned.volumes).await?;
        }

        let origin = self.open_origin(&planned.volumes, &origin).await?;
        let roots = origin.roots.clone();
        let worker = FileWorker::start(&self.api.node).await?;
        let size =
            worker.run(move |()| jaco_volumes::measure(roots, &store, MEASURE_TIMEOUT)).await?;
        Ok(estimate(planned, &size))
    }

    /// Checks that this node can copy volumes to its own disk.
    pub(super) async fn check_local_copy(&self, transfer: &Transfer) -> Result<(), TransferError> {
        let mut measured = transfer.clone();
        measured.total_bytes = self.check_as_source(transfer).await?.total_bytes;
        self.check_as_target(&measured).await
    }

    /// Refuses to take volumes away from the directories that their owner has chosen for them.
    async fn refuse_bound(&self, volumes: &[VolumeRef]) -> Result<(), TransferError> {
        for volume in volumes {
            if let Some(directory) = self.find_binding(&volume.name).await? {
                return Err(TransferError::fail(format!(
                    "{} is bound to {} on {}; clone it into a volume without a `device`, or copy \
                     the directory and run `jaco volume adopt`",
                    volume.id,
                    directory.display(),
                    self.api.node
                )));
            }
        }
        Ok(())
    }

    /// Checks that this node can be the target of a transfer.
    pub(super) async fn check_as_target(&self, planned: &Transfer) -> Result<(), TransferError> {
        let store = self.open_store().await?;

        if planned.operation.writes_backup() {
            self.require_recovery_key()?;
            self.open_target(&self.name_target())?;
        }
        let restore = match &planned.operation {
            TransferOperation::Restore(restore) => {
                Some(RestorePlan::new(restore, &planned.volumes)?)
            }
            _ => None,
        };
        self.check_space(planned, restore.as_ref(), &store).await?;
        if let Some(plan) = &restore {
            self.check_dumps(plan).await?;
        }

        // Whether the replaced data is missing decides what becomes of its copies.
        self.examine_named(planned.installed_volumes()).await?;
        for volume in planned.installed_volumes() {
            self.check_name(volume).await?;
            self.check_partial_mounts(planned, volume)?;
        }
        Ok(())
    }

    /// Checks that the disk of the volumes accepts writes. An installation cannot be taken back, and
    /// its services would wait for that disk.
    pub(super) async fn check_disk(&self) -> Result<(), TransferError> {
        let store = self.open_store().await?;
        let mut worker = FileWorker::start(&self.api.node).await?;
        worker.is_urgent = true;
        worker.run(move |()| Ok(jaco_volumes::probe_disk(&store)?)).await
    }

    async fn check_space(
        &self,
        planned: &Transfer,
        restore: Option<&RestorePlan>,
        store: &Path,
    ) -> Result<(), TransferError> {
        let node = &self.api.node;
        let usable = jaco_volumes::usable_bytes(store)
            .map_err(|error| TransferError::from_copy(node, error.into()))?;

        let needs_space = match SpaceNeed::from_operation(&planned.operation) {
            SpaceNeed::Nothing => false,
            SpaceNeed::WholeCopy => true,
            SpaceNeed::UnlessStandingCopy => !self
                .state()
                .standing_copies(&planned.volumes)
                .any(|copy| copy.node == *node && copy.taken_at.is_some()),
        };
        if !needs_space || usable > planned.total_bytes {
            return Ok(());
        }

        // The size of a backup includes the holes of sparse files, and each of a file's hard links.
        let needed_bytes = match restore {
            Some(plan) => self.measure_restore(plan).await?,
            None => planned.total_bytes,
        };
        if usable > needed_bytes {
            return Ok(());
        }

        let message = format!(
            "{} needs {} MiB, but {node} can spare only {} MiB",
            VolumeRef::join(&planned.volumes),
            needed_bytes.div_ceil(1 << 20),
            usable >> 20
        );
        let state = self.state();
        let hint = match state.standing_copies(&planned.volumes).find(|copy| copy.node == *node) {
            Some(copy) => format!(
                "free some space; `jaco volume remove {}` deletes the standing copy, until the \
                 next backup makes it again",
                copy.id
            ),
            None => "free some space; `jaco volume copies` and `jaco volume list --trash` show \
                     what takes some"
                .to_owned(),
        };
        Err(TransferError::Fail(ApiError::new(ErrorCode::DiskFull, message).with("hint", hint)))
    }

    /// Refuses to replace data that is not this volume's. An unrecorded sent file is not data.
    pub(super) async fn check_name(&self, volume: &VolumeRef) -> Result<(), TransferError> {
        let node = &self.api.node;
        let name = transferred_volume_name(&volume.name);
        if self.find_volume(&name).await?.is_none() {
            return Ok(());
        }

        let directory = self.locate(&name).await?;
        let is_empty = fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none());
        let is_same_volume = self.state().live_volume(&volume.name, node).is_some();
        if is_empty || is_same_volume || name.starts_with(FILE_VOLUME_PREFIX) {
            return Ok(());
        }
        Err(TransferError::fail(format!(
            "{node} already has a volume {name} with other data; `docker volume rm {name}` there \
             deletes it"
        )))
    }

    /// Refuses a volume of which a service mounts a part, if this node's engine cannot do that.
    pub(super) fn check_partial_mounts(
        &self,
        planned: &Transfer,
        volume: &VolumeRef,
    ) -> Result<(), TransferError> {
        if self.runtime.mounts_subpaths() {
            return Ok(());
        }

        let containers = self.list_containers(planned);
        let mut mounts = containers.iter().flat_map(|spec| &spec.mounts);
        if mounts.any(|mount| mounts_part_of(&mount.source, volume)) {
            return Err(TransferError::fail(format!(
                "a service mounts a part of {}, which needs Docker 26 or later on {}",
                volume.id, self.api.node
            )));
        }
        Ok(())
    }

    /// Returns the containers that will use the data on the target.
    pub(super) fn list_containers(&self, transfer: &Transfer) -> Vec<Arc<ContainerSpec>> {
        let state = self.state();
        let mut digests = Vec::new();
        for (deployment, service, planned) in state.services_in_force() {
            if transfer.services.contains(&format!("{deployment}/{service}")) {
                digests.push(planned.container);
            }
        }

        // A replica may be outdated, and so have another container than its service.
        let mut installing = transfer.clone();
        installing.phase = TransferPhase::Installing;
        digests.extend(state.interrupted_replicas(&installing).iter().map(|held| held.container));

        OpenedDocuments::new(self.membership.keyring.clone()).project_with(&state, |documents| {
            digests.iter().filter_map(|digest| documents.container(digest)).collect()
        })
    }
}
