//! Compares the directories in this node's store with the state.
//!
//! This is the only module that deletes copies. It deletes a directory with data only for a
//! [`Permit`], and reports every directory that the state does not know.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use jaco_model::model::{
    CopyId, CopyRole, DeletionCause, DeploymentName, Digest, NodeName, Timestamp, VolumeCopy,
    VolumeId, VolumeRef, transferred_volume_name,
};
use jaco_state::{
    command::{Command, ReportStore},
    state::State,
};
use jaco_volumes::{CopyError, Mirror};

use super::{
    NodeTransfers,
    description::{read_description, write_description},
    error::TransferError,
    files::FileWorker,
    store::CACHE_SUFFIX,
};

/// The owner of found data whose name does not tell one.
const UNKNOWN_OWNER: &str = "unknown";

/// The directories that a sweep could not handle, with the reasons.
pub(super) type SweepFailures = BTreeMap<PathBuf, CopyError>;

/// The instants that the copies of a node had when its process started. A description lags behind
/// any later update, and then proves nothing about the files.
#[derive(Debug, Clone, Default)]
pub(super) struct InheritedInstants(BTreeMap<CopyId, Timestamp>);

impl InheritedInstants {
    pub(super) fn from_state(state: &State, node: &NodeName) -> Self {
        let own = state.copies().filter(|copy| copy.node == *node);
        Self(own.filter_map(|copy| Some((copy.id.clone(), copy.taken_at?))).collect())
    }

    fn includes(&self, copy: &VolumeCopy) -> bool {
        copy.taken_at.is_some_and(|at| self.0.get(&copy.id) == Some(&at))
    }
}

/// The reason why a directory may be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Permit {
    Tombstone(DeletionCause),
    /// It has only block hashes, or no file at all.
    NoData,
}

/// What a node does with a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict<'a> {
    /// It is this copy.
    Describe(&'a VolumeCopy),
    Keep,
    Delete(Permit),
    Unknown,
}

/// Decides about the directory with this name. Pure.
fn judge<'a>(state: &'a State, node: &NodeName, name: &str) -> Verdict<'a> {
    if let Some(copy) = name.strip_suffix(CACHE_SUFFIX) {
        return if state.copy(&copy.into()).is_some() {
            Verdict::Keep
        } else {
            Verdict::Delete(Permit::NoData)
        };
    }

    let id = CopyId::from(name);
    if let Some(copy) = state.copy(&id).filter(|copy| copy.node == *node) {
        return Verdict::Describe(copy);
    }
    if let Some(tombstone) = state.tombstones_on(node).find(|row| row.directory == id) {
        return Verdict::Delete(Permit::Tombstone(tombstone.cause));
    }

    // The data that is being set aside gets its row only afterwards.
    let is_of_transfer = state.transfer(name).is_some_and(|transfer| !transfer.has_ended());
    if is_of_transfer || state.volumes_bound_for(&id).next().is_some() {
        return Verdict::Keep;
    }
    Verdict::Unknown
}

/// One pass over a store.
struct Sweep<'a> {
    state: &'a State,
    now: Timestamp,
    inherited: &'a InheritedInstants,
    report: ReportStore,
}

impl Sweep<'_> {
    /// Returns the report, and the directories that need another pass.
    fn run(mut self, directories: &[PathBuf]) -> (ReportStore, SweepFailures) {
        let mut failures = SweepFailures::new();
        for directory in directories {
            if let Err(error) = self.visit(directory) {
                failures.insert(directory.clone(), error);
            }
        }
        (self.report, failures)
    }

    fn visit(&mut self, directory: &Path) -> Result<(), CopyError> {
        let name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        match judge(self.state, &self.report.node, &name) {
            Verdict::Describe(copy) => match self.find_other_instant(directory, copy) {
                Some(found) => self.report.found.push(found),
                None => write_description(directory, copy)?,
            },
            Verdict::Keep => {}
            Verdict::Delete(permit) => delete(directory, permit)?,
            Verdict::Unknown => self.report_unknown(directory, name.into())?,
        }
        Ok(())
    }

    /// Returns the description of a copy, if its row has the wrong instant.
    fn find_other_instant(&self, directory: &Path, row: &VolumeCopy) -> Option<VolumeCopy> {
        let mut found = read_description(directory)?;
        found.attempted_at = row.attempted_at;
        let is_behind = self.inherited.includes(row) && self.state.has_lost_update(&found);
        (is_behind || self.state.has_missed_update(&found)).then_some(found)
    }

    fn report_unknown(&mut self, directory: &Path, mut id: CopyId) -> Result<(), CopyError> {
        // Opening it finishes an interrupted update, and fails while a transfer still has it open.
        let is_complete = Mirror::open(directory)?.root("").is_ok();
        let roots = list_roots_with_files(directory)?;
        if roots.is_empty() {
            return delete(directory, Permit::NoData);
        }

        let mut copy = self.describe_found(directory, &roots)?;
        if !is_complete {
            copy.taken_at = None;
        }

        // Both nodes of a transfer name a directory after it.
        if self.state.copy(&id).is_some() {
            id = Digest::of(format!("{id} {}", self.report.node).as_bytes()).short().into();
            jaco_durable::rename(directory, &directory.with_file_name(id.as_str()))?;
        }
        copy.id = id;

        let volumes = VolumeRef::join(&copy.volumes);
        tracing::warn!(copy = %copy.id, volumes, "found a copy that the cluster does not know");
        self.report.found.push(copy);
        Ok(())
    }

    /// Returns the row of a found copy. It stays until a person removes it.
    fn describe_found(&self, directory: &Path, roots: &[String]) -> io::Result<VolumeCopy> {
        let node = &self.report.node;
        let described = read_description(directory);
        let mut copy = described.unwrap_or(VolumeCopy::new("", CopyRole::Previous, node, &[]));

        let described = std::mem::take(&mut copy.volumes);
        for root in roots {
            let known = described.iter().find(|v| transferred_volume_name(&v.name) == *root);
            copy.volumes.push(known.cloned().unwrap_or_else(|| guess_volume(self.state, root)));
        }
        if copy.taken_at.is_none() {
            let modified = fs::metadata(directory.join("data"))?.modified()?;
            let age = modified.elapsed().unwrap_or_default();
            let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
            copy.taken_at = Some(Timestamp(self.now.0.saturating_sub(age)));
        }

        if copy.role != CopyRole::Diverged {
            copy.role = CopyRole::Previous;
        }
        copy.node = node.clone();
        copy.attempted_at = self.now;
        copy.expires_at = None;
        copy.error = None;
        copy.reason = Some(format!("{node} had it without the cluster's knowledge"));
        Ok(copy)
    }
}

/// Deletes a directory of the store.
fn delete(directory: &Path, permit: Permit) -> Result<(), CopyError> {
    Mirror::delete(directory)?;

    let copy = directory.file_name().unwrap_or_default().display();
    match permit {
        Permit::NoData | Permit::Tombstone(DeletionCause::Temporary | DeletionCause::Installed) => {
            tracing::debug!(%copy, ?permit, "deleted the remains of a transfer");
        }
        _ => tracing::info!(%copy, ?permit, "deleted a copy"),
    }
    Ok(())
}

/// Lists the volumes in a copy, without those that are empty.
fn list_roots_with_files(copy: &Path) -> io::Result<Vec<String>> {
    let mut roots = Vec::new();
    for entry in fs::read_dir(copy.join("data"))? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() || fs::read_dir(entry.path())?.next().is_some() {
            roots.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    roots.sort();
    Ok(roots)
}

/// Describes a volume of which only the name in the engine is known.
fn guess_volume(state: &State, name: &str) -> VolumeRef {
    if let Some(record) = state.volume_records().find(|record| record.location() == name) {
        return state.volume_ref(record);
    }

    let parts = name.strip_prefix("jaco_").and_then(|rest| rest.split_once('_'));
    let named = parts.and_then(|(owner, key)| Some((DeploymentName::new(owner).ok()?, key)));
    let (deployment, key) = named
        .unwrap_or_else(|| (DeploymentName::new(UNKNOWN_OWNER).expect("it is a valid name"), name));
    VolumeRef { id: VolumeId::new(&deployment, key), name: name.into(), deployment }
}

fn list_directories(store: &Path) -> io::Result<Vec<PathBuf>> {
    let mut directories = Vec::new();
    for entry in fs::read_dir(store)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            directories.push(entry.path());
        }
    }
    Ok(directories)
}

impl NodeTransfers {
    /// Deletes the directories that have a tombstone, and reports those that the state does not
    /// know.
    pub(super) async fn sweep(
        &self,
        now: Timestamp,
        inherited: &InheritedInstants,
    ) -> Result<SweepFailures, TransferError> {
        let node = self.api.node.clone();
        // A later tombstone may be for a directory that is newer than the list.
        let tombstones: Vec<_> =
            self.state().tombstones_on(&node).map(|row| row.directory.clone()).collect();

        let mut report = ReportStore { deleted: tombstones, ..ReportStore::new(node) };
        let mut failures = SweepFailures::new();
        if let Some(store) = self.find_store().await? {
            self.remove_abandoned_loaders().await?;
            let states = self.membership.state.clone();
            let inherited = inherited.clone();
            let sweep = move |(): &mut ()| {
                // Listing comes first, because a directory is created only after its row.
                let directories = list_directories(&store)?;
                let sweep = Sweep { state: &states.newest(), now, inherited: &inherited, report };
                let (mut report, failures) = sweep.run(&directories);

                report
                    .deleted
                    .retain(|name| store.join(name.as_str()).try_exists().is_ok_and(|is| !is));
                if !report.deleted.is_empty() {
                    // A daemon that was killed may have deleted them without a flush, and the
                    // report ends their tombstones.
                    jaco_durable::flush_directory(&store)?;
                }
                Ok((report, failures))
            };
            (report, failures) = FileWorker::start(&self.api.node).await?.run(sweep).await?;
        }

        if !report.deleted.is_empty() || !report.found.is_empty() {
            self.submit(Command::ReportStore(report)).await?;
        }
        Ok(failures)
    }
}

#[cfg(test)]
mod tests;
