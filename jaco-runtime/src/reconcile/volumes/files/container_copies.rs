//! Rescues the changes that a container has made to its own copy of a sent file.
//!
//! Containers that were created without file volumes have such copies, which are deleted with them.
//! By the time a container is replaced, the assignment describes its successor. The agent therefore
//! records what a container was sent while its generation is still assigned: one line for each
//! writable file, with container, version, volume and path.

use std::{
    fmt,
    io::{self, Write as _},
};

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

/// A line of a record: a sent file that a container may change.
struct RecordedFile<'a> {
    container: &'a str,
    version: &'a str,
    /// Empty if the replica had no volume for the file.
    volume: &'a str,
    /// The path in the container. It is last, because it may contain spaces.
    target: &'a str,
}

impl<'a> RecordedFile<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (container, rest) = line.split_once(' ')?;
        let (version, rest) = rest.split_once(' ')?;
        let (volume, target) = rest.split_once(' ')?;
        Some(Self { container, version, volume, target })
    }
}

impl fmt::Display for RecordedFile<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { container, version, volume, target } = self;
        write!(f, "{container} {version} {volume} {target}")
    }
}

impl SharedEngine {
    /// Records the sent files that the container of a replica's current generation may change.
    pub(in crate::reconcile) fn record_writable_files(
        &self,
        replica: &AssignedReplica,
        container: &str,
    ) {
        let facts = read_volume_facts(replica).unwrap_or_default();
        let mut record = String::new();
        for mount in replica.spec.iter().flat_map(|spec| &spec.mounts) {
            if mount.read_only || mount.as_content().is_none() {
                continue;
            }
            let target = &mount.target;
            let file =
                replica.files.iter().find(|file| file.target == *target && !file.is_directory());
            let Some(file) = file else { continue };

            let volume = facts.files.get(target).map_or("", String::as_str);
            let line = RecordedFile { container, version: &name_version(file), volume, target };
            record.push_str(&format!("{line}\n"));
        }
        if record.is_empty() {
            return;
        }

        let copies = &self.deliveries.copies;
        let key = replica.id.to_string();
        let save = || -> io::Result<()> {
            match copies.load(&key)? {
                // A replica that is being removed has no facts any more.
                Some(old) if facts.files.is_empty() && old.starts_with(container) => Ok(()),
                _ => copies.save(&key, &record),
            }
        };
        if let Err(error) = access_files(RECORD_OPERATION, save) {
            tracing::warn!(replica = %replica.id, %error, "changes to its sent files may be lost");
        }
    }

    /// Moves the changed copies of a container into their volumes before the container is removed.
    /// `replica` is the newest known version of its replica.
    pub(in crate::reconcile) async fn rescue_changed_copies(
        &self,
        cluster: ClusterId,
        key: &str,
        replica: Option<&AssignedReplica>,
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
            let select = |file: &RecordedFile<'_>| {
                if is_file_volume(file.volume) {
                    return Some(file.volume.to_owned());
                }
                facts.files.get(file.target).filter(|volume| is_file_volume(volume)).cloned()
            };
            self.rescue_recorded(cluster, &id, &record, select).await?;
        }
        access_files(RECORD_OPERATION, || self.deliveries.copies.remove(key))
    }

    /// Moves the changed copies of other replicas into the volumes that a new container is about to
    /// mount. In a start-first update, these replicas still run.
    pub(super) async fn rescue_for_successor(
        &self,
        cluster: ClusterId,
        successor: &ReplicaId,
        facts: &AssignedVolumes,
    ) -> Result<(), RuntimeError> {
        if facts.files.is_empty() {
            return Ok(());
        }
        let Some(assignment) = self.newest() else { return Ok(()) };

        for id in assignment.replicas.keys() {
            if id.deployment != successor.deployment || id == successor {
                continue;
            }
            let Some(record) = self.load_copies(&id.to_string())? else { continue };

            let select = |file: &RecordedFile<'_>| {
                facts.files.values().find(|volume| *volume == file.volume).cloned()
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

    /// Rescues the files of a record if its container has copies. `select` returns the volume for a
    /// file.
    async fn rescue_recorded(
        &self,
        cluster: ClusterId,
        id: &ReplicaId,
        record: &str,
        select: impl Fn(&RecordedFile<'_>) -> Option<String>,
    ) -> Result<(), RuntimeError> {
        for line in record.lines() {
            let Some(file) = RecordedFile::parse(line) else { continue };
            let Some(volume) = select(&file) else { continue };

            // A container that mounts file volumes has no copies.
            let mounted = self.runtime.mounted_volumes(file.container).await?;
            if mounted.values().any(|name| is_file_volume(name)) {
                break;
            }

            let target = file.target;
            match self.rescue_copy(cluster, id, &file, &volume).await {
                Err(
                    error @ (RuntimeError::NoSuchPath { .. }
                    | RuntimeError::Refused { .. }
                    | RuntimeError::Unsupported { .. }),
                ) => {
                    tracing::warn!(
                        replica = %id,
                        target,
                        %error,
                        "cannot read the container's file"
                    )
                }
                rescued => rescued?,
            }
        }
        Ok(())
    }

    async fn rescue_copy(
        &self,
        cluster: ClusterId,
        id: &ReplicaId,
        &RecordedFile { container, version, target, .. }: &RecordedFile<'_>,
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

        let kept = access_files(OPERATION, || files.keep_copy(spool, version, container))?;
        if let Some(file) = kept {
            tracing::info!(
                replica = %id,
                target,
                volume,
                file,
                "kept a file that a container has changed"
            );
        }
        Ok(())
    }
}
