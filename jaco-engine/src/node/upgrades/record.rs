//! The record of the last upgrade, which `jaco self-upgrade` writes. Ends it if that program was killed.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::Path,
};

use jaco_model::model::{NodeVersion, Timestamp, UpgradeOutcome, UpgradeRecord};
use serde::{Deserialize, Serialize};

use super::write_json;

/// The content of `record.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RecordFile {
    #[serde(flatten)]
    pub(super) upgrade: UpgradeRecord,
    /// True if the node is held at an earlier version after the upgrade.
    #[serde(default)]
    pub(super) held: bool,
    /// True if it was held before. This counts if the other version never runs.
    #[serde(default)]
    held_before: bool,
    /// The user who has run the command. `None` if the cluster has requested the upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) user: Option<String>,
}

/// Returns the last upgrade. One that cannot be read counts as none.
pub(super) fn read_record(directory: &Path) -> Option<RecordFile> {
    serde_json::from_slice(&fs::read(directory.join("record.json")).ok()?).ok()
}

/// Keeps upgrades of this host out while the returned file is open. The error may be that one runs. Returns `None` if there
/// was never one.
pub(super) fn lock_out_upgrades(directory: &Path) -> Result<Option<File>, TryLockError> {
    match File::open(directory.join("lock")) {
        // An upgrade has an exclusive lock until it ends. It waits for a shared one, instead of taking it for another upgrade.
        Ok(lock) => {
            lock.try_lock_shared()?;
            Ok(Some(lock))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(TryLockError::Error(error)),
    }
}

/// Ends the record of an upgrade whose program was killed, because the cluster waits for the end. `own` is the version of this
/// daemon, which is ready.
pub(super) fn end_interrupted(
    directory: &Path,
    own: &NodeVersion,
    now: Timestamp,
) -> io::Result<()> {
    if !read_record(directory).is_some_and(|record| is_running(&record)) {
        return Ok(());
    }
    let Ok(Some(_lock)) = lock_out_upgrades(directory) else { return Ok(()) };
    // It may have ended properly just now.
    let Some(mut record) = read_record(directory).filter(is_running) else { return Ok(()) };
    let upgrade = &mut record.upgrade;
    let (outcome, runs) = if upgrade.to == own.running() {
        (UpgradeOutcome::Succeeded, "runs now")
    } else {
        record.held = record.held_before;
        (UpgradeOutcome::Refused, "still runs")
    };
    upgrade.outcome = outcome;
    upgrade.message = format!("jaco {} {runs}: the upgrade was interrupted", own.describe());
    upgrade.finished_at = Some(now);
    write_json(&directory.join("record.json"), &record)
}

fn is_running(record: &RecordFile) -> bool {
    record.upgrade.outcome == UpgradeOutcome::Running
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_can_tell_that_the_daemon_has_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let upgrade = File::create(dir.path().join("lock")).unwrap();
        let _lock = lock_out_upgrades(dir.path()).unwrap().unwrap();
        assert!(matches!(upgrade.try_lock(), Err(TryLockError::WouldBlock)));
        upgrade.try_lock_shared().unwrap();
    }

    #[test]
    fn an_upgrade_ends_with_its_program() {
        let dir = tempfile::tempdir().unwrap();
        let begin = |to: &str| {
            let text = format!(r#"{{"from": "0.1.0", "to": "{to}", "outcome": "running"}}"#);
            fs::write(dir.path().join("record.json"), text).unwrap();
        };
        let outcome = || {
            end_interrupted(dir.path(), &NodeVersion::from("0.1.1"), Timestamp(0)).unwrap();
            read_record(dir.path()).unwrap().upgrade.outcome
        };
        begin("0.1.1");
        assert_eq!(outcome(), UpgradeOutcome::Running);
        let lock = File::create(dir.path().join("lock")).unwrap();
        lock.lock().unwrap();
        assert_eq!(outcome(), UpgradeOutcome::Running);
        drop(lock);
        assert_eq!(outcome(), UpgradeOutcome::Succeeded);
        begin("0.1.2");
        assert_eq!(outcome(), UpgradeOutcome::Refused);
        let record = read_record(dir.path()).unwrap();
        assert!(record.upgrade.message.starts_with("jaco 0.1.1 still runs"), "{record:?}");
        assert_eq!(record.upgrade.finished_at, Some(Timestamp(0)));
        assert!(!record.held);
    }

    #[test]
    fn an_interrupted_way_back_leaves_the_node_held() {
        let dir = tempfile::tempdir().unwrap();
        File::create(dir.path().join("lock")).unwrap();
        let text = r#"{"from": "0.1.1", "to": "0.1.0", "outcome": "running", "held": false, "held_before": true}"#;
        fs::write(dir.path().join("record.json"), text).unwrap();
        end_interrupted(dir.path(), &NodeVersion::from("0.1.1"), Timestamp(0)).unwrap();
        let record = read_record(dir.path()).unwrap();
        assert_eq!((record.upgrade.outcome, record.held), (UpgradeOutcome::Refused, true));
    }
}
