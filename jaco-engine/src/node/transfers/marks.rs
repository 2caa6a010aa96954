//! Compares the volumes on this node's disks with their rows, and marks their lineages.
//!
//! A mark is a file beside the volume's data: the id of the lineage in the first line, which the
//! runtime compares before it starts a container, and the whole lineage as JSON in the second.

use std::{fs, io, path::Path};

use jaco_model::model::{Lineage, VolumeRef, is_in_memory};
use jaco_runtime::container::{Capability, EngineVolume};
use jaco_state::{
    command::{Command, ExamineVolumes, VolumeFinding},
    state::{State, StorageCondition, VolumeRecord},
};

use super::{NodeTransfers, error::TransferError};

/// What is at the place of a recorded volume.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Storage {
    Absent,
    /// A tmpfs.
    Memory,
    /// Something else that is not a directory, such as a file of the host.
    Uncopyable,
    /// A directory of the host, to which a volume is bound.
    Bound,
    /// A directory beside which nothing can be stored.
    Unmarkable,
    Unmarked,
    Marked(Lineage),
}

/// What a node does about a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Verdict {
    /// The storage has the row's data, and gets its mark.
    Mark,
    /// The row gets the lineage on disk.
    Adopt(Lineage),
    Report(StorageCondition),
}

/// Compares a row with its storage. Pure.
fn judge(record: &VolumeRecord, storage: Storage, is_restored: bool) -> Verdict {
    let recorded = record.data_lineage();
    match storage {
        Storage::Absent => Verdict::Report(StorageCondition::Missing),
        Storage::Uncopyable => Verdict::Report(StorageCondition::Uncopyable),
        Storage::Memory => Verdict::Report(StorageCondition::Memory),
        Storage::Bound => Verdict::Report(StorageCondition::Bound),
        Storage::Unmarkable => Verdict::Report(StorageCondition::Present),
        // A volume that vanished before it was marked is not back just because its name is.
        Storage::Unmarked if record.is_marked || !record.has_data() => {
            Verdict::Report(StorageCondition::Missing)
        }
        Storage::Unmarked => Verdict::Mark,
        // The data may have been replaced since the backup from which the state was restored.
        Storage::Marked(mark) if mark.id == recorded.id || !record.is_marked || is_restored => {
            Verdict::Adopt(mark)
        }
        Storage::Marked(_) => Verdict::Report(StorageCondition::Missing),
    }
}

pub(super) fn write_mark(file: &Path, lineage: &Lineage) -> io::Result<()> {
    let mark = format!("{}\n{}\n", lineage.id, serde_json::json!(lineage));
    jaco_durable::write_file(file, 0o600, mark.as_bytes())
}

fn read_mark(file: &Path) -> io::Result<Storage> {
    let mark = match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Storage::Unmarked),
        read => read?,
    };
    let lineage = serde_json::from_str(mark.lines().nth(1).unwrap_or_default())?;
    Ok(Storage::Marked(lineage))
}

fn inspect(location: &str, volume: Option<&EngineVolume>) -> io::Result<Storage> {
    if location.starts_with('/') {
        // The runtime may see paths that this process does not, so absence proves nothing.
        let is_file = fs::metadata(location).is_ok_and(|status| !status.is_dir());
        return Ok(if is_file { Storage::Uncopyable } else { Storage::Unmarkable });
    }

    let Some(volume) = volume else { return Ok(Storage::Absent) };
    let is_local = matches!(volume.driver.as_str(), "" | "local");
    let has_device = ["device", "type"].iter().any(|option| volume.options.contains_key(*option));
    match &volume.lineage_file {
        Some(file) => read_mark(file),
        None if volume.find_bound_directory().is_some() => Ok(Storage::Bound),
        None if is_local && is_in_memory(&volume.options) => Ok(Storage::Memory),
        None if has_device || !is_local => Ok(Storage::Uncopyable),
        None => Ok(Storage::Unmarkable),
    }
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

        let volumes = self.runtime.volumes().await?;
        let mut findings = Vec::new();
        for record in records {
            let location = record.location();
            let volume = volumes.iter().find(|volume| volume.name == location);
            let finding = self.examine_one(&state, record, volume).map_err(|error| {
                let id = state.volume_id(record);
                TransferError::fail(format!("{}: cannot examine {id}: {error}", self.api.node))
            });
            findings.extend(finding?);
        }
        drop(turn);

        if findings.is_empty() {
            return Ok(());
        }
        self.submit(Command::ExamineVolumes(ExamineVolumes { node: self.membership.id, findings }))
            .await
    }

    /// Returns what the state must learn about a volume, if anything.
    fn examine_one(
        &self,
        state: &State,
        record: &VolumeRecord,
        volume: Option<&EngineVolume>,
    ) -> io::Result<Option<VolumeFinding>> {
        let recorded = record.data_lineage();
        let storage = inspect(&record.location(), volume)?;
        let is_restored = state.incarnation() > 0;

        let mut finding = VolumeFinding {
            name: record.volume.name.clone(),
            expected: recorded.id.clone(),
            mark: None,
            condition: StorageCondition::Present,
        };
        let verdict = match storage {
            // The agent has created the cache again, or is about to.
            Storage::Unmarked if state.is_disposable(&state.volume_ref(record)) => Verdict::Mark,
            Storage::Absent if state.is_disposable(&state.volume_ref(record)) => return Ok(None),
            _ => judge(record, storage, is_restored),
        };
        match verdict {
            Verdict::Mark => {
                if let Some(file) = volume.and_then(|volume| volume.lineage_file.as_ref()) {
                    write_mark(file, &recorded)?;
                    finding.mark = Some(recorded.clone());
                }
            }
            Verdict::Adopt(mark) => finding.mark = Some(mark),
            Verdict::Report(condition) => finding.condition = condition,
        }

        let has_new_mark = |mark: &Lineage| !record.is_marked || mark.id != recorded.id;
        if finding.condition == record.condition && !finding.mark.as_ref().is_some_and(has_new_mark)
        {
            return Ok(None);
        }
        if finding.condition == StorageCondition::Missing {
            tracing::warn!(volume = %state.volume_id(record), "the data of a volume is missing");
        }
        Ok(Some(finding))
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
                let node = &self.api.node;
                return Err(TransferError::fail(format!("{} is missing on {node}", volume.id)));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::NodeId;

    use super::{StorageCondition::*, *};

    #[test]
    fn storage_without_the_recorded_lineage_is_missing() {
        let own = Lineage::inherited(&"data".into());
        let other = Lineage::inherited(&"other".into());
        let cases = [
            // Is the row marked, is the state restored, what is on disk?
            (false, false, Storage::Unmarked, Verdict::Mark),
            (true, false, Storage::Unmarked, Verdict::Report(Missing)),
            (true, true, Storage::Unmarked, Verdict::Report(Missing)),
            (true, false, Storage::Absent, Verdict::Report(Missing)),
            (true, false, Storage::Marked(own.clone()), Verdict::Adopt(own)),
            (true, false, Storage::Marked(other.clone()), Verdict::Report(Missing)),
            (false, false, Storage::Marked(other.clone()), Verdict::Adopt(other.clone())),
            (true, true, Storage::Marked(other.clone()), Verdict::Adopt(other)),
            (false, false, Storage::Unmarkable, Verdict::Report(Present)),
        ];

        for (is_marked, is_restored, storage, expected) in cases {
            let new = VolumeRecord::new(&"data".into(), NodeId(1), &"shop".parse().unwrap(), false);
            let record = VolumeRecord { confirmed: true, is_marked, ..new };
            assert_eq!(judge(&record, storage.clone(), is_restored), expected, "{storage:?}");
        }
    }
}
