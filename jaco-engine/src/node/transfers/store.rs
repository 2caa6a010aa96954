//! The directories of volumes and copies on this node.
//!
//! Copies are in a volume of the engine, so that renaming a directory turns one into a volume. Each has a directory named after
//! its id, and its source keeps the block hashes in `<id>.cache`.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_api::{
    error::ApiError,
    model::{
        COPIES_VOLUME_PREFIX, NodeName, Timestamp, VolumeRef, VolumeTransfer,
        transferred_volume_name,
    },
};
use jaco_runtime::container::{Capability, EngineVolume, VolumeRequest};
use jaco_volumes::{Mirror, Roots};

use super::{NodeTransfers, convert_runtime_error, files::FileWorker, refuse};
use crate::state::State;

/// The time for which a restored cluster keeps the copies that its backup does not know.
const RESTORE_GRACE: Duration = Duration::from_hours(7 * 24);

impl NodeTransfers {
    pub(super) fn require(&self, capability: Capability, remedy: &str) -> Result<(), ApiError> {
        let lacks = || {
            refuse(format!(
                "the container runtime of {} cannot {capability}; {remedy}",
                self.api.node
            ))
        };
        self.runtime.capabilities().contains(&capability).then_some(()).ok_or_else(lacks)
    }

    pub(super) async fn find_volume(&self, name: &str) -> Result<Option<EngineVolume>, ApiError> {
        Ok(self
            .runtime
            .volumes()
            .await
            .map_err(convert_runtime_error)?
            .into_iter()
            .find(|volume| volume.name == name))
    }

    /// Returns the directory of an engine volume or of a host path.
    pub(super) async fn locate(&self, location: &str) -> Result<PathBuf, ApiError> {
        if location.starts_with('/') {
            if fs::metadata(location).is_ok_and(|status| !status.is_dir()) {
                return Err(refuse(format!(
                    "{location} is not a directory; to transfer it, put it into a directory and mount that"
                )));
            }
            return Ok(location.into());
        }
        let node = &self.api.node;
        let volume = self
            .find_volume(location)
            .await?
            .ok_or_else(|| refuse(format!("the volume {location} does not exist on {node}")))?;
        volume.path.ok_or_else(|| refuse(format!("{node} cannot reach the files of the volume {location}: only local volumes without a `device` can be transferred")))
    }

    pub(super) fn list_locations(&self, volumes: &[VolumeRef]) -> Vec<String> {
        let state = self.state();
        let locate = |volume: &VolumeRef| {
            state
                .volume_record(&volume.name, self.membership.id)
                .map_or_else(|| volume.name.clone(), |record| record.location())
        };
        volumes.iter().map(locate).collect()
    }

    fn name_store(&self) -> String {
        format!("{COPIES_VOLUME_PREFIX}{}", self.membership.cluster)
    }

    pub(super) async fn open_store(&self) -> Result<PathBuf, ApiError> {
        self.require(Capability::ExposeVolumes, "use `jaco cp` instead")?;
        let request = VolumeRequest { name: self.name_store(), ..VolumeRequest::default() };
        self.runtime.create_volume(&request).await.map_err(convert_runtime_error)?;
        self.locate(&request.name).await
    }

    pub(super) async fn open_mirror(&self, copy: &str) -> Result<FileWorker<Mirror>, ApiError> {
        let path = self.open_store().await?.join(copy);
        FileWorker::open(&self.api.node, move |cancellation| {
            Ok(Mirror::open(&path)?.with_cancellation(cancellation))
        })
        .await
    }

    /// Returns the directories that a transfer reads. If they belong to a copy, that stays unchanged while it is open.
    pub(super) async fn open_roots(
        &self,
        transfer: &VolumeTransfer,
    ) -> Result<(Roots, Option<FileWorker<Mirror>>), ApiError> {
        let names: Vec<_> =
            transfer.volumes.iter().map(|volume| transferred_volume_name(&volume.name)).collect();
        if let Some(copy) = &transfer.source_copy {
            let mirror = self.open_mirror(copy).await?;
            let roots = mirror
                .run(|mirror| {
                    names
                        .into_iter()
                        .map(|name| mirror.root(&name).map(|root| (name, root)))
                        .collect()
                })
                .await?;
            return Ok((roots, Some(mirror)));
        }
        let mut roots = Roots::new();
        for (name, location) in names.into_iter().zip(self.list_locations(&transfer.volumes)) {
            roots.insert(name, self.locate(&location).await?);
        }
        Ok((roots, None))
    }

    /// Deletes the directories that the state does not need. Returns false if some are still open.
    pub(super) async fn sweep(&self, now: Timestamp) -> Result<bool, ApiError> {
        if !self.runtime.capabilities().contains(&Capability::ExposeVolumes) {
            return Ok(true);
        }
        let Some(store) = self.find_volume(&self.name_store()).await?.and_then(|store| store.path)
        else {
            return Ok(true);
        };
        let states = self.membership.state.clone();
        let node = self.api.node.clone();
        let worker = FileWorker::open(&self.api.node, |_| Ok(())).await?;
        worker
            .run(move |()| {
                // Listing comes first, because a directory is created only after its row.
                let entries = fs::read_dir(store)?.collect::<io::Result<Vec<_>>>()?;
                let state = states.newest();
                let needed = list_needed(&state, &node);
                let restored = Timestamp(state.incarnation() * 1000);
                let is_needed = |path: &Path| {
                    let is_older = fs::metadata(path)
                        .and_then(|status| status.modified())
                        .is_ok_and(|at| at < restored.to_system_time());
                    needed.contains(&*path.file_name().unwrap_or_default().to_string_lossy())
                        || (is_older && now.since(restored) < RESTORE_GRACE)
                };
                let unused = entries.iter().map(fs::DirEntry::path).filter(|path| !is_needed(path));
                Ok(unused.filter(|path| Mirror::delete(path).is_err()).count() == 0)
            })
            .await
    }
}

/// Lists the directories that a node may keep.
pub(super) fn list_needed(state: &State, node: &NodeName) -> BTreeSet<String> {
    let open = state
        .transfers()
        .filter(|transfer| !transfer.has_ended())
        .map(|transfer| transfer.id.clone());
    let held = state.copies().filter(|copy| copy.node == *node).map(|copy| copy.id.clone());
    state.copies().map(|copy| name_cache(&copy.id)).chain(held).chain(open).collect()
}

pub(super) fn name_cache(copy: &str) -> String {
    format!("{copy}.cache")
}
