//! Compares the volumes on this node's disks with their rows, and keeps their marks and histories.

use std::{
    io,
    path::{Path, PathBuf},
};

use jaco_control::admission::{list_started_writers, observe_data};
use jaco_model::model::{Lineage, VolumeRef, is_in_memory};
use jaco_runtime::container::{Capability, EngineVolume, identify_directory};
use jaco_state::{
    command::{Command, ExamineVolumes, VolumeFinding},
    state::{DataHistory, RestoreCheck, Rules, State, StorageCondition, VolumeRecord},
};

use super::{
    NodeTransfers,
    error::TransferError,
    examination::{
        Circumstances, FoundDirectory, NoteVerdict, Storage, Verdict, contradicts, judge,
        judge_note,
    },
    mark_file::{Mark, locate_directory_mark, locate_replacement_note},
};
use crate::node::containers::volumes::inventory::has_files;

/// What the engine says about the place of a row.
#[derive(Clone, Copy)]
struct Place<'a> {
    volume: Option<&'a EngineVolume>,
    /// The directory of the store of copies.
    store: Option<&'a Path>,
    /// True if it is a path of the host that does not exist.
    is_absent: bool,
}

fn inspect_directory(path: &str, is_bound: bool) -> io::Result<Storage> {
    let identity = match identify_directory(path) {
        Ok(identity) => identity,
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            return Ok(Storage::Uncopyable);
        }
        // The engine sees a path that this process does not.
        Err(_) => return Ok(Storage::Unreachable),
    };

    let has_files = has_files(path)?;
    Ok(Storage::Directory(FoundDirectory { identity, is_bound, has_files }))
}

fn inspect(
    location: &str,
    volume: Option<&EngineVolume>,
    mark: Option<&Mark>,
) -> io::Result<Storage> {
    if location.starts_with('/') {
        return inspect_directory(location, false);
    }
    let Some(volume) = volume else { return Ok(Storage::Absent) };
    if volume.lineage_file.is_some() {
        return Ok(mark.map_or(Storage::Unmarked, |mark| Storage::Marked(mark.lineage.clone())));
    }
    if let Some(directory) = volume.find_bound_directory() {
        return inspect_directory(&directory.to_string_lossy(), true);
    }

    let is_local = matches!(volume.driver.as_str(), "" | "local");
    let has_device = ["device", "type"].iter().any(|option| volume.options.contains_key(*option));
    Ok(if is_local && is_in_memory(&volume.options) {
        Storage::Memory
    } else if has_device || !is_local {
        Storage::Uncopyable
    } else if volume.is_out_of_reach {
        Storage::Unreachable
    } else {
        Storage::Unmarkable
    })
}

fn locate_mark(
    record: &VolumeRecord,
    volume: Option<&EngineVolume>,
    store: Option<&Path>,
) -> Option<PathBuf> {
    let store = store.filter(|_| record.directory.is_some());
    let in_store = || Some(locate_directory_mark(store?, &record.volume.name));
    volume.and_then(|volume| volume.lineage_file.clone()).or_else(in_store)
}

fn concerns_directory(record: &VolumeRecord) -> bool {
    record.directory.is_some() || record.is_replaced_path()
}

/// Notes on disk whether a transfer has replaced the directory of a row. Returns true if a restored
/// state lacks that.
fn follow_replacement(record: &VolumeRecord, store: &Path) -> io::Result<bool> {
    let note = locate_replacement_note(store, &record.volume.name);
    let written = match judge_note(record, note.try_exists()?) {
        NoteVerdict::Agrees => return Ok(false),
        NoteVerdict::IsAhead => return Ok(true),
        NoteVerdict::Write => jaco_durable::write_file(&note, 0o600, b""),
        NoteVerdict::Remove => jaco_durable::remove_file(&note).map(drop),
    };

    // A full disk must not keep the volume from being copied. The next examination tries again.
    if let Err(error) = written {
        tracing::warn!(note = %note.display(), %error, "cannot update the note of a directory");
    }
    Ok(false)
}

/// Returns whether the history on a disk has changes that a restored state lacks. The state's
/// position also rises when it selects a spare, so the last writers count too.
fn knows_more(found: &DataHistory, known: &DataHistory) -> bool {
    found.position > known.position || found.writers.last() != known.writers.last()
}

impl NodeTransfers {
    /// Lists the rows of this node whose storage can be compared with them now.
    pub(super) fn list_examinable<'a>(&self, state: &'a State) -> Vec<&'a VolumeRecord> {
        if !self.runtime.capabilities().contains(&Capability::ExposeVolumes) {
            return Vec::new();
        }

        let own = state.volume_records().filter(|record| record.volume.node == self.membership.id);
        own.map(|record| &**record)
            .filter(|record| record.confirmed && !record.volume.removing)
            .filter(|record| !state.is_in_transit(record))
            .collect()
    }

    /// Examines the selected volumes, and returns when this node's state has the result.
    pub(super) async fn examine(
        &self,
        selects: impl Fn(&VolumeRecord) -> bool,
    ) -> Result<(), TransferError> {
        // An installation must not write its mark between a look and a mark of this function.
        let turn = self.marking.lock().await;
        let state = self.state();
        let mut records = self.list_examinable(&state);
        records.retain(|record| selects(record));
        if records.is_empty() {
            return Ok(());
        }

        let has_directory = records.iter().any(|record| concerns_directory(record));
        // The marks of directories are in the store.
        let mut store = None;
        if has_directory {
            store = self.find_store().await?;
        }
        // A store that cannot be created has no marks either.
        if has_directory && store.is_none() {
            store = self.open_store().await.ok();
        }
        let volumes = self.runtime.volumes().await?;
        let mut findings = Vec::new();
        let mut result = Ok(());
        for record in records {
            let location = record.location();
            let volume = volumes.iter().find(|volume| volume.name == location);
            let is_absent = location.starts_with('/')
                && !Path::new(&location).exists()
                && !self.runtime.has_host_path(&location).await?;
            let place = Place { volume, store: store.as_deref(), is_absent };
            match self.examine_one(&state, record, place) {
                Ok(finding) => findings.extend(finding),
                // The services of the other volumes may be waiting for their findings.
                Err(error) => {
                    let id = state.volume_id(record);
                    result = Err(TransferError::fail(format!(
                        "{}: cannot examine {id}: {error}",
                        self.api.node
                    )));
                }
            }
        }
        drop(turn);

        if !findings.is_empty() {
            self.submit(Command::ExamineVolumes(ExamineVolumes {
                node: self.membership.id,
                findings,
            }))
            .await?;
        }
        result
    }

    /// Returns what the state must learn about a volume, if anything.
    fn examine_one(
        &self,
        state: &State,
        record: &VolumeRecord,
        Place { volume, store, is_absent }: Place<'_>,
    ) -> io::Result<Option<VolumeFinding>> {
        let recorded = record.data_lineage();
        let file = locate_mark(record, volume, store);
        let mut mark = file.as_deref().map(Mark::read).transpose()?.flatten();
        let is_left_behind = match store {
            Some(store) if concerns_directory(record) => follow_replacement(record, store)?,
            _ => false,
        };
        let storage = if is_absent || is_left_behind {
            Storage::Absent
        } else {
            inspect(&record.location(), volume, mark.as_ref())?
        };

        let mut finding = VolumeFinding { is_ahead: is_left_behind, ..VolumeFinding::new(record) };
        let mut write_mark = |lineage: Lineage| -> io::Result<Option<Lineage>> {
            let Some(file) = &file else { return Ok(None) };
            mark.insert(Mark { lineage: lineage.clone(), history: None }).write(file)?;
            Ok(Some(lineage))
        };
        match judge(record, storage, Circumstances::new(state, record)) {
            Verdict::Mark => finding.mark = write_mark(recorded.clone())?,
            Verdict::Begin => {
                let seed = format!("after {} {}", recorded.id, state.index());
                finding.mark = write_mark(Lineage::new(&seed, self.api.clock.now(), None))?;
            }
            Verdict::Adopt(lineage) => finding.mark = Some(lineage),
            Verdict::Recognise(found) => {
                if found.is_bound {
                    finding.condition = StorageCondition::Bound;
                }
                // Until a service has written there, it is no data, and people may replace it.
                let is_data =
                    record.directory.is_some() || !list_started_writers(state, record).is_empty();
                finding.directory =
                    (is_data && state.follows(Rules::V0_1_4)).then_some(found.identity);
            }
            Verdict::Report(condition) => finding.condition = condition,
        }

        let revised = finding.revise(record);
        let has_history = !record.spare && state.follows(Rules::V0_1_4);
        if has_history && revised.has_data() {
            let on_disk = mark.and_then(|mark| mark.history);
            self.follow_history(state, record, &mut finding, on_disk, file.as_deref());
        } else if has_history && state.data_history(&recorded).is_none() {
            let first =
                observe_data(state, &self.membership.keyring, &revised, self.api.clock.now());
            finding.history = first.map(Box::new);
        }

        if finding.revise(record) == *record
            && finding.history.is_none()
            && state.find_heir(record).is_none()
        {
            return Ok(None);
        }
        if finding.condition == StorageCondition::Missing {
            tracing::warn!(volume = %state.volume_id(record), "the data of a volume is missing");
        }
        Ok(Some(finding))
    }

    /// Gives the state what the disk or the replicas know about some data, and the disk what the
    /// state knows.
    fn follow_history(
        &self,
        state: &State,
        record: &VolumeRecord,
        finding: &mut VolumeFinding,
        on_disk: Option<DataHistory>,
        file: Option<&Path>,
    ) {
        let keyring = &self.membership.keyring;
        let revised = finding.revise(record);
        let lineage = revised.data_lineage();
        let known = state.data_history(&lineage);
        let position = known.map_or(0, |known| known.position);
        let on_disk = on_disk.filter(|found| found.lineage == lineage.id);

        let is_due = record.check == RestoreCheck::Due;
        let is_unrelated = record.is_marked && !lineage.is_related_to(&record.data_lineage());
        let is_cache = state.is_disposable(&state.volume_ref(record));
        finding.is_ahead = is_due && is_unrelated && !is_cache;
        if let Some(found) = on_disk
            .as_ref()
            .filter(|found| known.is_none_or(|known| is_due && knows_more(found, known)))
        {
            finding.is_ahead |= is_due && contradicts(state, keyring, record, found);
            finding.is_recovered = true;
            finding.history =
                Some(Box::new(DataHistory { position, ..found.continue_in(state, &revised) }));
            return;
        }

        // The finding of a changed row causes another examination.
        if record.check != RestoreCheck::Passed || lineage.id != finding.expected {
            return;
        }
        let observed = observe_data(state, keyring, &revised, self.api.clock.now());
        finding.history = observed.filter(|observed| Some(observed) != known).map(Box::new);

        // A full disk must not keep the volume from being copied.
        if let Some(file) = file.filter(|_| on_disk.as_ref() != known)
            && let Err(error) = (Mark { lineage, history: known.cloned() }).write(file)
        {
            let volume = state.volume_id(record);
            tracing::warn!(%volume, %error, "cannot update the mark of a volume");
        }
    }

    /// Examines these volumes of this node.
    pub(super) async fn examine_named(&self, volumes: &[VolumeRef]) -> Result<(), TransferError> {
        self.examine(|record| volumes.iter().any(|volume| volume.name == record.volume.name)).await
    }

    /// Fails unless these volumes of this node still have their recorded data.
    pub(super) async fn require_data(&self, volumes: &[VolumeRef]) -> Result<(), TransferError> {
        self.examine_named(volumes).await?;

        let state = self.state();
        for volume in volumes {
            let record = state.volume_record(&volume.name, self.membership.id);
            if record.is_some_and(|record| record.condition == StorageCondition::Missing) {
                return Err(self.report_missing(volume));
            }
        }
        Ok(())
    }

    pub(super) fn report_missing(&self, volume: &VolumeRef) -> TransferError {
        TransferError::fail(format!("{} is missing on {}", volume.id, self.api.node))
    }
}
