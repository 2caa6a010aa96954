//! The version that this node reports to its cluster.
//!
//! After an upgrade of the cluster, the file `held-version` names the version that the node can still return to. The node
//! reports that one, so that no member writes anything that it could not read. Finishing the upgrade removes the file.

use std::{fs, io, path::PathBuf};

use jaco_model::{build, model::NodeVersion};
use tokio::sync::watch;

use crate::node::error::NodeError;

/// Holds this node at an earlier version while its upgrade is not finished.
pub(crate) struct VersionHold {
    file: PathBuf,
    reported: watch::Sender<String>,
}

impl VersionHold {
    /// Reads the file, which may be missing.
    pub(crate) fn load(file: PathBuf) -> Result<Self, NodeError> {
        let own = build::full_version();
        let reported = match fs::read_to_string(&file) {
            Ok(held) => NodeVersion::from(own).held_at(held.trim()).ok_or_else(|| {
                let problem =
                    "it contains no version; remove it to finish the upgrade of this node";
                io::Error::new(io::ErrorKind::InvalidData, problem)
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(own.into()),
            Err(error) => Err(error),
        };
        match reported {
            Ok(version) => {
                let reported = watch::Sender::new(version.to_string());
                Ok(Self { file, reported })
            }
            Err(source) => Err(NodeError::DataDirectory { operation: "read", path: file, source }),
        }
    }

    /// Returns the reported version.
    pub(crate) fn reported(&self) -> String {
        self.reported.borrow().clone()
    }

    /// Returns a receiver for the reported version.
    pub(crate) fn subscribe(&self) -> watch::Receiver<String> {
        self.reported.subscribe()
    }

    /// Returns whether there is a hold to end, for this process or for the next one.
    pub(crate) fn exists(&self) -> bool {
        self.reported() != build::full_version() || self.file.exists()
    }

    /// Ends the hold: from now on, the node reports the version that it runs.
    pub(crate) fn release(&self) -> Result<(), NodeError> {
        jaco_durable::remove_file(&self.file).map(drop).map_err(|source| {
            NodeError::DataDirectory { operation: "write to", path: self.file.clone(), source }
        })?;
        self.reported.send_replace(build::full_version().to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_held_node_reports_the_earlier_version_until_its_upgrade_is_finished() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("held-version");
        let load = || VersionHold::load(file.clone());
        let hold = load().unwrap();
        assert_eq!((hold.reported().as_str(), hold.exists()), (build::full_version(), false));
        fs::write(&file, "0.1.0\n").unwrap();
        assert!(hold.exists(), "the next process would be held");
        let hold = load().unwrap();
        let reported = NodeVersion::from(hold.reported().as_str());
        assert_eq!(reported.held.as_deref(), Some("0.1.0"));
        assert_eq!(reported.running(), build::full_version());
        hold.release().unwrap();
        assert_eq!(hold.reported(), build::full_version());
        assert!(!file.exists() && !hold.exists());
        hold.release().unwrap();
        fs::write(&file, "latest").unwrap();
        let error = load().map(|hold| hold.reported()).unwrap_err();
        assert!(matches!(error, NodeError::DataDirectory { operation: "read", .. }), "{error}");
    }
}
