//! The files about upgrades in the data directory of the daemon. The daemon reads them, too.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_client::write_private;
use jaco_model::model::{UpgradeOutcome, UpgradeRecord, release_numbers};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::error::UpgradeError;

/// Maximum time until the daemon withdraws a request. It waits ten seconds for another program.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time for which an upgrade waits for the lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10 * 60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The content of `record.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredUpgradeRecord {
    #[serde(flatten)]
    pub(crate) upgrade: UpgradeRecord,
    /// True if the node is held at an earlier version after the upgrade, so that the cluster can return to it.
    #[serde(default)]
    pub(crate) held: bool,
    /// True if it was held before. This counts if the other version never runs.
    #[serde(default)]
    pub(crate) held_before: bool,
    /// The user who has run the command. `None` if the cluster has requested the upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
}

impl StoredUpgradeRecord {
    /// Returns whether the node is held after this upgrade. `running` is the version that runs now; empty if that is unknown.
    fn is_held(&self, running: &str) -> bool {
        let UpgradeRecord { from, to, outcome, .. } = &self.upgrade;
        match outcome {
            // It was interrupted. The version that runs tells on which side.
            UpgradeOutcome::Running if running == from => self.held_before,
            UpgradeOutcome::Running if running != to => self.held || self.held_before,
            _ => self.held,
        }
    }
}

/// The content of `request.json`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct ReceivedUpgradeRequest {
    #[serde(default)]
    pub(crate) url: String,
    #[serde(default)]
    pub(crate) allow_downgrade: bool,
    #[serde(default)]
    pub(crate) back: bool,
}

/// The reaction to another upgrade of this host that is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IfBusy {
    Fail,
    Wait,
}

enum LockOwner {
    This,
    /// Another upgrade, whose lock is exclusive.
    Upgrade,
    /// The daemon, whose lock is shared.
    Daemon,
}

/// Takes the lock if it is free, and returns its owner.
fn take_lock(file: &File) -> io::Result<LockOwner> {
    let is_taken = |attempt| match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    };
    if is_taken(file.try_lock())? {
        Ok(LockOwner::This)
    } else if is_taken(file.try_lock_shared())? {
        file.unlock()?;
        Ok(LockOwner::Daemon)
    } else {
        Ok(LockOwner::Upgrade)
    }
}

/// Keeps other upgrades of this host out until it is dropped.
#[derive(Debug)]
pub(super) struct UpgradeLock(File);

impl Drop for UpgradeLock {
    fn drop(&mut self) {
        // Closing the file is not enough while a process that is being started shares it. If this
        // fails, the lock still ends with the last descriptor.
        let _ = self.0.unlock();
    }
}

/// The directory `upgrade` in the data directory.
#[derive(Debug, Clone)]
pub(crate) struct UpgradeState {
    directory: PathBuf,
}

impl UpgradeState {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { directory: data_dir.join("upgrade") }
    }

    /// Takes the lock. Waits for the daemon, which has it for a moment when it ends what an upgrade has left.
    pub(super) async fn lock(&self, if_busy: IfBusy) -> Result<UpgradeLock, UpgradeError> {
        let path = self.directory.join("lock");
        let created = jaco_durable::create_private_directory(&self.directory);
        created.map_err(UpgradeError::file("create", &self.directory))?;
        let mut options = OpenOptions::new();
        options.create(true).truncate(false).write(true).mode(0o600);
        let file = options.open(&path).map_err(UpgradeError::file("open", &path))?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match take_lock(&file).map_err(UpgradeError::file("lock", &path))? {
                LockOwner::This => return Ok(UpgradeLock(file)),
                LockOwner::Upgrade if if_busy == IfBusy::Fail => return Err(UpgradeError::Busy),
                _ if Instant::now() >= deadline => return Err(UpgradeError::Busy),
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Returns the record of the last upgrade. One that cannot be read counts as none.
    pub(super) fn record(&self) -> Option<StoredUpgradeRecord> {
        serde_json::from_slice(&fs::read(self.directory.join("record.json")).ok()?).ok()
    }

    pub(super) fn set_record(&self, record: &StoredUpgradeRecord) -> Result<(), UpgradeError> {
        let text = serde_json::to_string(record).expect("a record has only texts and a time");
        self.write("record.json", &text)
    }

    /// Returns the request of the daemon, and removes it, so that it is carried out once.
    pub(crate) fn take_request(&self) -> Result<ReceivedUpgradeRequest, UpgradeError> {
        let path = self.directory.join("request.json");
        let text = fs::read(&path).map_err(UpgradeError::file("read", &path))?;
        fs::remove_file(&path).map_err(UpgradeError::file("remove", &path))?;
        let request = serde_json::from_slice(&text).map_err(io::Error::from);
        request.map_err(UpgradeError::file("read", &path))
    }

    /// Leaves the request of the daemon until that withdraws it. So the cluster knows that nothing here can carry it out.
    pub(crate) async fn decline_request(&self) {
        let path = self.directory.join("request.json");
        let deadline = Instant::now() + WITHDRAWAL_TIMEOUT;
        while path.exists() && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // The daemon has ended. The service manager would start this program again and again.
        let _ = fs::remove_file(path);
    }

    /// Returns whether the cluster holds the node. `running` is the version that runs now; empty if that is unknown.
    pub(super) fn is_held(&self, running: &str) -> bool {
        let has_hold = !matches!(self.held_version(), Ok(None));
        // A crash may have left the file of an upgrade that was to end without a hold.
        has_hold && self.record().is_none_or(|last| last.is_held(running))
    }

    /// Returns the version that the node reports instead of its own.
    pub(super) fn held_version(&self) -> Result<Option<String>, UpgradeError> {
        let path = self.directory.join("held-version");
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(UpgradeError::file("read", &path))?,
        };

        if release_numbers(text.trim()).is_none() {
            let problem = "it contains no version; remove it to finish the upgrade of this node";
            let source = io::Error::new(io::ErrorKind::InvalidData, problem);
            return Err(UpgradeError::file("read", &path)(source));
        }
        Ok(Some(text.trim().to_owned()))
    }

    /// Sets the version that the node reports instead of its own. `None` ends that, for daemons that start later.
    pub(super) fn hold(&self, version: Option<&str>) -> Result<(), UpgradeError> {
        let path = self.directory.join("held-version");
        match version {
            Some(version) => self.write("held-version", &format!("{version}\n")),
            None => {
                jaco_durable::remove_file(&path).map_err(UpgradeError::file("remove", &path))?;
                Ok(())
            }
        }
    }

    fn write(&self, name: &str, text: &str) -> Result<(), UpgradeError> {
        let path = self.directory.join(name);
        write_private(&path, text).map_err(UpgradeError::file("write", &path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_daemon_is_not_taken_for_another_upgrade() {
        let dir = tempfile::tempdir().unwrap();
        let state = UpgradeState::new(dir.path());
        let upgrade = state.lock(IfBusy::Fail).await.unwrap();
        assert!(matches!(state.lock(IfBusy::Fail).await, Err(UpgradeError::Busy)));
        drop(upgrade);

        let daemon = File::open(dir.path().join("upgrade/lock")).unwrap();
        daemon.lock_shared().unwrap();
        let release = async { daemon.unlock().unwrap() };
        let (locked, ()) = tokio::join!(biased; state.lock(IfBusy::Fail), release);
        let _lock = locked.unwrap();
        assert!(matches!(daemon.try_lock_shared(), Err(TryLockError::WouldBlock)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_lock_ends_although_its_file_is_still_shared() {
        let dir = tempfile::tempdir().unwrap();
        let state = UpgradeState::new(dir.path());
        let lock = state.lock(IfBusy::Fail).await.unwrap();
        let _inherited = lock.0.try_clone().unwrap();

        drop(lock);

        state.lock(IfBusy::Fail).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_declined_request_stays_for_the_daemon_but_not_forever() {
        let dir = tempfile::tempdir().unwrap();
        let state = UpgradeState::new(dir.path());
        state.write("request.json", "{}").unwrap();
        let path = dir.path().join("upgrade/request.json");
        let declined = tokio::spawn(async move { state.decline_request().await });
        tokio::time::sleep(Duration::from_secs(11)).await;
        assert!(path.exists() && !declined.is_finished());
        declined.await.unwrap();
        assert!(!path.exists());
    }
}
