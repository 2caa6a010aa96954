//! Keeps the row of a copy in its directory, so that a node can report the copy without the state.

use std::{fs, io, path::Path};

use jaco_model::model::{CopyId, CopyRole, Lineage, VolumeCopy, VolumeRef};
use jaco_state::state::{State, VolumeRecord};

const FILE_NAME: &str = "copy.json";

pub(super) fn write_description(directory: &Path, copy: &VolumeCopy) -> io::Result<()> {
    let file = directory.join(FILE_NAME);
    let description = serde_json::to_vec(copy)?;
    if copy.role == CopyRole::Temporary || fs::read(&file).is_ok_and(|old| old == description) {
        return Ok(());
    }
    jaco_durable::write_file(&file, 0o600, &description)
}

/// Returns `None` for a copy of 0.1.2. The data matters more than a description that is damaged.
pub(super) fn read_description(directory: &Path) -> Option<VolumeCopy> {
    let file = directory.join(FILE_NAME);
    let description = fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    if let Err(error) = &description
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(file = %file.display(), %error, "the description of a copy cannot be read");
    }
    description.ok()
}

/// A volume whose data is moved into a copy. That copy gets its row only afterwards, and the node
/// may be lost before it sees the row.
pub(super) struct Arrival {
    /// The description of the copy before its first volume.
    empty: VolumeCopy,
    volume: VolumeRef,
    lineage: Lineage,
}

impl Arrival {
    pub(super) fn new(state: &State, record: &VolumeRecord, copy: &CopyId, role: CopyRole) -> Self {
        Self {
            empty: VolumeCopy::new(copy, role, &state.node_name(record.volume.node), &[]),
            volume: state.volume_ref(record),
            lineage: record.data_lineage(),
        }
    }

    /// Adds the volume to the description of the copy, whose directory must exist in the store.
    pub(super) fn describe(self, store: &Path) -> io::Result<()> {
        let directory = store.join(self.empty.id.as_str());
        let mut copy = read_description(&directory).unwrap_or(self.empty);
        // An earlier attempt may have added it.
        if copy.find_volume(&self.volume.name).is_none() {
            copy.lineages.0.insert(self.volume.name.clone(), self.lineage);
            copy.volumes.push(self.volume);
        }
        write_description(&directory, &copy)
    }
}
