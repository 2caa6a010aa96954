//! Reads and writes marks.
//!
//! A mark is a file beside a volume's data: the id of the lineage in the first line, which the
//! runtime compares before it starts a container, the whole lineage as JSON in the second, and the
//! history of the data in Base64 in the third, once there is one.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use jaco_model::model::{Digest, Lineage, StorageName};
use jaco_state::state::DataHistory;

/// What a disk knows about its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::node) struct Mark {
    pub(in crate::node) lineage: Lineage,
    pub(in crate::node) history: Option<DataHistory>,
}

/// Returns the file for the mark of a host's directory. It is in the store of copies, because
/// containers would see it inside.
pub(in crate::node) fn locate_directory_mark(store: &Path, name: &StorageName) -> PathBuf {
    store.join(format!("{}.mark", Digest::of(name.as_bytes()).short()))
}

/// Returns the file that exists while the data of a host's directory is elsewhere. The directory
/// stays in place, so that a restored cluster would take it for the data.
pub(super) fn locate_replacement_note(store: &Path, name: &StorageName) -> PathBuf {
    locate_directory_mark(store, name).with_extension("replaced")
}

impl Mark {
    pub(in crate::node) fn write(&self, file: &Path) -> io::Result<()> {
        let mut lines = vec![self.lineage.id.clone(), serde_json::json!(self.lineage).to_string()];
        lines.extend(
            self.history.as_ref().map(|history| BASE64_STANDARD.encode(history.to_bytes())),
        );
        jaco_durable::write_file(file, 0o600, (lines.join("\n") + "\n").as_bytes())
    }

    pub(in crate::node) fn read(file: &Path) -> io::Result<Option<Self>> {
        let text = match fs::read_to_string(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let lineage = serde_json::from_str(text.lines().nth(1).unwrap_or_default())?;

        // The state has the history too, so damage to this line must not stop the data's services.
        let bytes = text.lines().nth(2).and_then(|line| BASE64_STANDARD.decode(line).ok());
        let history = bytes.and_then(|bytes| DataHistory::from_bytes(&bytes).ok());
        Ok(Some(Self { lineage, history }))
    }
}
