//! Upgrades of this node. The daemon can neither replace programs nor restart itself, so another program of its host
//! does that: `jaco self-upgrade`. The two talk through files in the data directory.
//!
//! | file in `upgrade/` | written by | content |
//! |---|---|---|
//! | `request.json` | the daemon | the desired version; the program that carries the request out removes the file first |
//! | `record.json` | `jaco self-upgrade` | the [last upgrade](record) |
//! | `lock` | `jaco self-upgrade` | nothing; it is locked while an upgrade runs |
//! | `held-version` | `jaco self-upgrade` | the version that the node [reports](version) until the upgrade is finished |
//! | `audited` | the daemon | the end of the last upgrade that is in the [audit log](audit) |
//! | `mode.json` | the daemon | whether an operator has paused or aborted the upgrade of the cluster |

pub(crate) mod audit;
pub(crate) mod pause;
mod record;
pub(crate) mod version;

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jaco_control::rpc::{OwnUpgrade, UpgradeChange};
use jaco_model::{
    convert::InvalidMessage,
    error::{ApiError, ErrorCode},
    model::{NodeName, NodeUpgrade, NodeVersion, UpgradeMode},
    pb,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{sync::Mutex, time::Instant};

use super::metrics::NodeObserver;
use record::lock_out_upgrades;
use version::VersionHold;

/// Time limit for another program to take a request.
const TAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for an upgrade to end that is about to.
const END_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between the checks for both.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Answers the API's questions about upgrades of this node, and passes requests on.
pub(crate) struct NodeUpgrades {
    node: NodeName,
    /// The directory with the files.
    directory: PathBuf,
    version: Arc<VersionHold>,
    observer: Arc<NodeObserver>,
    /// Allows one request at a time.
    request_lock: Arc<Mutex<()>>,
}

/// The content of `request.json`.
#[derive(Serialize)]
struct UpgradeRequest {
    url: String,
    allow_downgrade: bool,
    back: bool,
}

#[async_trait]
impl OwnUpgrade for NodeUpgrades {
    fn status(&self) -> Result<NodeUpgrade, ApiError> {
        let mode = self.mode_file();
        let mode = read_json(&mode).map_err(|error| self.file_error("read", &mode, &error))?;
        let record = self.directory.join("record.json");
        // Another version may have written it, so that it may be unreadable.
        let last = read_json(&record).unwrap_or_else(|error| {
            tracing::warn!(%error, path = %record.display(), "cannot read the last upgrade");
            None
        });
        Ok(NodeUpgrade {
            node: self.node.clone(),
            version: NodeVersion::from(self.version.reported().as_str()),
            not_ready: self.observer.check_ready().err().map(|reason| reason.to_string()),
            mode: mode.unwrap_or_default(),
            last,
        })
    }

    async fn change(&self, change: UpgradeChange) -> Result<(), ApiError> {
        match change {
            UpgradeChange::Start(request) => self.start(request).await,
            UpgradeChange::Finish(pb::FinishUpgrade {}) => {
                let _lock = wait_for_lock(&self.directory).await.map_err(|error| match error {
                    TryLockError::WouldBlock => {
                        let message = format!("an upgrade of {} is running", self.node);
                        ApiError::new(ErrorCode::Conflict, message)
                    }
                    TryLockError::Error(error) => self.file_error("lock", &self.directory, &error),
                })?;
                self.set_mode(UpgradeMode::Normal)?;
                self.version.release().map_err(ApiError::from)
            }
            UpgradeChange::Mode(mode) => {
                let unknown = |_| InvalidMessage::new("mode", "is unknown to this version");
                let mode = pb::UpgradeMode::try_from(mode).map_err(unknown)?;
                self.set_mode(mode.try_into()?)
            }
        }
    }
}

impl NodeUpgrades {
    pub(crate) fn new(
        node: NodeName,
        directory: PathBuf,
        version: Arc<VersionHold>,
        observer: Arc<NodeObserver>,
    ) -> Self {
        // The former process may have ended before it could withdraw its request.
        if let Err(error) = jaco_durable::remove_file(&directory.join("request.json")) {
            tracing::warn!(%error, "cannot withdraw a former request for an upgrade");
        }
        Self { node, directory, version, observer, request_lock: Arc::default() }
    }

    async fn start(&self, request: pb::StartUpgrade) -> Result<(), ApiError> {
        let pb::StartUpgrade { url, allow_downgrade, back } = request;
        if back != url.is_empty() {
            let message =
                "specify either the URL of a release or a rollback to the previous version";
            return Err(ApiError::new(ErrorCode::ValidationFailed, message));
        }
        let Ok(guard) = Arc::clone(&self.request_lock).try_lock_owned() else {
            let message = format!("another upgrade of {} was requested just now", self.node);
            return Err(ApiError::new(ErrorCode::Conflict, message));
        };
        if back {
            // The version before could not end the mode.
            self.set_mode(UpgradeMode::Normal)?;
        }
        let path = self.directory.join("request.json");
        let request = UpgradeRequest { url, allow_downgrade, back };
        write_json(&path, &request).map_err(|error| self.file_error("write", &path, &error))?;
        // The request must not stay if the caller disconnects: it could be carried out much later.
        let taken = tokio::spawn(async move {
            let taken = wait_until_taken(&path).await;
            drop(guard);
            taken
        });
        match taken.await {
            Ok(Ok(true)) => Ok(()),
            Ok(Ok(false)) => {
                let message = format!("nothing on the host of {} upgrades it", self.node);
                Err(ApiError::new(ErrorCode::UpgradeUnavailable, message))
            }
            Ok(Err(error)) => Err(self.file_error("remove", &self.directory, &error)),
            Err(error) => Err(ApiError::new(ErrorCode::Internal, error.to_string())),
        }
    }

    fn mode_file(&self) -> PathBuf {
        self.directory.join("mode.json")
    }

    fn set_mode(&self, mode: UpgradeMode) -> Result<(), ApiError> {
        let path = self.mode_file();
        let changed = match mode {
            UpgradeMode::Normal => jaco_durable::remove_file(&path).map(drop),
            UpgradeMode::Paused | UpgradeMode::Aborted => write_json(&path, &mode),
        };
        changed.map_err(|error| self.file_error("write", &path, &error))
    }

    fn file_error(&self, operation: &str, path: &Path, error: &io::Error) -> ApiError {
        let message = format!("node {} cannot {operation} {}", self.node, path.display());
        ApiError::new(ErrorCode::Internal, message).with("cause", error)
    }
}

/// Waits until no upgrade of this host runs, and keeps others out while the returned file is open. An upgrade that runs has
/// read at which version the node is held, and relies on it.
async fn wait_for_lock(directory: &Path) -> Result<Option<File>, TryLockError> {
    let deadline = Instant::now() + END_TIMEOUT;
    loop {
        match lock_out_upgrades(directory) {
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {}
            locked => return locked,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until another program has removed the request. After the time limit, removes it and returns false.
async fn wait_until_taken(path: &Path) -> io::Result<bool> {
    let deadline = Instant::now() + TAKE_TIMEOUT;
    while Instant::now() < deadline {
        if !path.exists() {
            return Ok(true);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    // If the file is gone now, it was taken at the last moment.
    jaco_durable::remove_file(path).map(|removed| !removed)
}

/// Reads a file, which may be missing.
fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write_json<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        jaco_durable::create_private_directory(directory)?;
    }
    jaco_durable::write_file(path, 0o600, &serde_json::to_vec(value)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn nothing_is_finished_while_an_upgrade_runs() {
        let dir = tempfile::tempdir().unwrap();
        assert!(wait_for_lock(dir.path()).await.unwrap().is_none());
        let lock = File::create(dir.path().join("lock")).unwrap();
        lock.lock().unwrap();
        let refused = wait_for_lock(dir.path()).await;
        assert!(matches!(refused, Err(TryLockError::WouldBlock)), "{refused:?}");
        let (locked, ()) = tokio::join!(wait_for_lock(dir.path()), async { drop(lock) });
        assert!(locked.unwrap().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_nobody_takes_does_not_stay() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("upgrade/request.json");
        write_json(&path, &UpgradeMode::Paused).unwrap();
        assert!(!wait_until_taken(&path).await.unwrap());
        assert!(!path.exists());
        assert!(wait_until_taken(&path).await.unwrap(), "another program has removed it");
    }
}
