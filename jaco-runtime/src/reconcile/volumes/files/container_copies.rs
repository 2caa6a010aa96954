//! Rescues the changes that a container has made to its own copy of a sent file.
//!
//! Containers that were created without file volumes have such copies, which are deleted with them. By the time a container
//! is replaced, the assignment describes its successor. The agent therefore records what a container was sent while its
//! generation is still assigned: one line for each writable file, with container, version, volume and path.

use std::io::Write as _;

use futures::StreamExt as _;
use jaco_model::model::{AssignedReplica, AssignedVolumes, ClusterId, ReplicaId};

use super::{
    access_files,
    file::{FileVolume, name_version},
    handle::DirectoryHandle,
    is_file_volume,
};
use crate::{
    container::{Container, RuntimeError},
    reconcile::{engine::SharedEngine, volumes::wait::read_volume_facts},
};

const RECORD_OPERATION: &str = "access the record of a container's files";

impl SharedEngine {
    /// Records the sent files that the container of a replica's current generation may change.
    pub(in crate::reconcile) fn record_writable_files(
        &self,
        replica: &AssignedReplica,
        container: &str,
    ) {
        let facts = read_volume_facts(replica).unwrap_or_default();
        let mounts = replica.spec.iter().flat_map(|spec| &spec.mounts);
        let writable = mounts.filter(|mount| !mount.read_only && mount.as_content().is_some());
        let lines = writable.filter_map(|mount| {
            let target = &mount.target;
            let file = replica.files.iter().find(|f| f.target == *target && !f.is_directory())?;
            let volume = facts.files.get(target).map_or("", String::as_str);
            Some(format!("{container} {} {volume} {target}\n", name_version(file)))
        });
        let record: String = lines.collect();
        let copies = &self.deliveries.copies;
        let key = replica.id.to_string();
        let save = || match copies.load(&key)? {
            // A replica that is being removed has no facts any more.
            Some(old) if facts.files.is_empty() && old.starts_with(container) => Ok(()),
            _ => copies.save(&key, &record),
        };
        if !record.is_empty()
            && let Err(error) = access_files(RECORD_OPERATION, save)
        {
            tracing::warn!(replica = %replica.id, %error, "changes to its sent files may be lost");
        }
    }

    /// Moves the changed copies of a container into their volumes before the container is removed. `replica` is the newest
    /// known version of its replica.
    pub(in crate::reconcile) async fn rescue_changed_copies(
        &self,
        cluster: ClusterId,
        (key, replica): (&str, Option<&AssignedReplica>),
        container: &Container,
    ) -> Result<(), RuntimeError> {
        let Some(record) = self.load_copies(key)? else { return Ok(()) };
        let Ok(id) = key.parse::<ReplicaId>() else { return Ok(()) };
        if !record.starts_with(&container.id) {
            return Ok(());
        }
        // A container that is removed alive is fenced, and nothing may delay that.
        if !container.status.is_alive() {
            let facts = replica.and_then(read_volume_facts).unwrap_or_default();
            self.rescue_recorded(cluster, &id, &record, |recorded, target| {
                let known = [Some(recorded), facts.files.get(target).map(String::as_str)];
                known.into_iter().flatten().find(|volume| is_file_volume(volume)).map(str::to_owned)
            })
            .await?;
        }
        access_files(RECORD_OPERATION, || self.deliveries.copies.remove(key))
    }

    /// Moves the changed copies of other replicas into the volumes that a new container is about to mount. In a start-first
    /// update, these replicas still run.
    pub(super) async fn rescue_for_successor(
        &self,
        cluster: ClusterId,
        successor: &ReplicaId,
        facts: &AssignedVolumes,
    ) -> Result<(), RuntimeError> {
        let Some(assignment) = self.newest().filter(|_| !facts.files.is_empty()) else {
            return Ok(());
        };
        for id in assignment
            .replicas
            .keys()
            .filter(|id| id.deployment == successor.deployment && *id != successor)
        {
            let Some(record) = self.load_copies(&id.to_string())? else { continue };
            let select = |recorded: &str, _: &str| {
                facts.files.values().find(|volume| *volume == recorded).cloned()
            };
            match self.rescue_recorded(cluster, id, &record, select).await {
                Err(error) if error.is_not_found() => {}
                rescued => rescued?,
            }
        }
        Ok(())
    }

    fn load_copies(&self, key: &str) -> Result<Option<String>, RuntimeError> {
        access_files(RECORD_OPERATION, || self.deliveries.copies.load(key))
    }

    /// Rescues the files of a record if its container has copies. `select` returns the volume for a file, from the recorded
    /// volume and the path.
    async fn rescue_recorded(
        &self,
        cluster: ClusterId,
        id: &ReplicaId,
        record: &str,
        select: impl Fn(&str, &str) -> Option<String>,
    ) -> Result<(), RuntimeError> {
        for line in record.lines() {
            let [container, version, volume, target] = line.splitn(4, ' ').collect::<Vec<_>>()[..]
            else {
                continue;
            };
            let Some(volume) = select(volume, target) else { continue };
            if self.runtime.mounted_volumes(container).await?.values().any(|v| is_file_volume(v)) {
                break;
            }
            match self.rescue_copy(cluster, (id, container), (target, version), &volume).await {
                Err(
                    error @ (RuntimeError::NoSuchPath { .. }
                    | RuntimeError::Refused { .. }
                    | RuntimeError::Unsupported { .. }),
                ) => {
                    tracing::warn!(replica = %id, target, %error, "cannot read the container's file")
                }
                rescued => rescued?,
            }
        }
        Ok(())
    }

    async fn rescue_copy(
        &self,
        cluster: ClusterId,
        (id, container): (&ReplicaId, &str),
        (target, version): (&str, &str),
        volume: &str,
    ) -> Result<(), RuntimeError> {
        const OPERATION: &str = "keep a changed file";
        let _guard = self.deliveries.lock(volume).await;
        let facts = AssignedVolumes::default();
        let Some(path) = self.ensure_file_volume(cluster, id, volume, &facts).await? else {
            return Ok(());
        };
        let files = FileVolume(access_files(OPERATION, || DirectoryHandle::open(&path))?);
        let mut spool = access_files(OPERATION, || files.create_spool())?;
        let mut pieces = self.runtime.copy_out(container, target).await?;
        while let Some(piece) = pieces.next().await.transpose()? {
            access_files(OPERATION, || spool.write_all(&piece))?;
        }
        if let Some(file) = access_files(OPERATION, || files.keep_copy(spool, version, container))?
        {
            tracing::info!(replica = %id, target, volume, file, "kept a file that a container has changed");
        }
        Ok(())
    }
}
