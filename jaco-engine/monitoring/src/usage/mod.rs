//! Keeps a week of the resource usage of a node and its services, in memory and in one file.

mod rings;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use jaco_durable::{create_private_directory, directory_of};
use jaco_model::{
    model::{Timestamp, UsageHistory, UsagePoint},
    pb,
    sync::LockExt as _,
};

use self::rings::UsageRings;

/// The version of the format, which is the extension of the file.
const FORMAT: &str = "1";

/// The time series of one node.
#[derive(Debug)]
pub struct UsageStore {
    file: PathBuf,
    rings: Mutex<UsageRings>,
}

impl UsageStore {
    /// Creates an empty store with a name in a directory, which need not exist yet.
    #[must_use]
    pub fn new(directory: &Path, name: &str) -> Self {
        Self { file: directory.join(name).with_extension(FORMAT), rings: Mutex::default() }
    }

    /// Replaces the series with the saved ones, which blocks. If they cannot be read, it logs that
    /// and starts a new history, because graphs are not worth stopping a node for.
    pub fn load(&self) {
        let rings = self.read_file().unwrap_or_else(|error| {
            let file = self.file.display();
            tracing::warn!(%file, %error, "cannot read the history of usage; starting a new one");
            UsageRings::default()
        });
        *self.rings.lock_anyway() = rings;
    }

    /// Saves the series, which blocks. It only logs a failure, because the next call tries again.
    pub fn save(&self) {
        if let Err(error) = self.write_file() {
            tracing::debug!(%error, "cannot save the history of usage");
        }
    }

    /// Adds a sample of the node, and of its share of each `deployment/service`.
    pub fn record(&self, at: Timestamp, node: UsagePoint, services: &BTreeMap<String, UsagePoint>) {
        self.rings.lock_anyway().record(at, node, services);
    }

    /// Drops the series of deployments that no longer exist.
    pub fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.rings.lock_anyway().retain(exists);
    }

    /// Returns the averages that a request selects. The node's series has an empty name.
    #[must_use]
    pub fn read(&self, request: &pb::UsageHistoryRequest) -> UsageHistory {
        self.rings.lock_anyway().read(request)
    }

    fn read_file(&self) -> io::Result<UsageRings> {
        match fs::read(&self.file) {
            Ok(bytes) => postcard::from_bytes(&bytes).map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(UsageRings::default()),
            Err(error) => Err(error),
        }
    }

    fn write_file(&self) -> io::Result<()> {
        create_private_directory(directory_of(&self.file))?;
        let bytes = postcard::to_vec(&*self.rings.lock_anyway()).map_err(io::Error::other)?;
        jaco_durable::write_file(&self.file, 0o644, &bytes)
    }
}
