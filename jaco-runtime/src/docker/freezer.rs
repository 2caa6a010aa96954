//! Thaws a container even if the engine has deadlocked or died.
//!
//! With containerd 1.6, a command or health check that starts during the freeze is frozen halfway.
//! The request to unpause then waits for it for 30 seconds or longer, and so does every inspection.
//! The kernel's freezer lets the container run meanwhile.

use std::{fs, path::Path, pin::pin, time::Duration};

use tokio::{task::spawn_blocking, time::timeout};

use super::{DockerRuntime, counters::find_group, error::EngineResult as _, processes::ID_LENGTH};
use crate::container::{ContainerStatus, RuntimeError};

const UNPAUSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The file that freezes a control group.
struct FreezerFile {
    controller: &'static str,
    name: &'static str,
    frozen: &'static str,
    thawed: &'static str,
}

/// The files of versions 1 and 2 of control groups.
const FREEZER_FILES: [FreezerFile; 2] = [
    FreezerFile {
        controller: "freezer",
        name: "freezer.state",
        frozen: "FROZEN",
        thawed: "THAWED",
    },
    FreezerFile { controller: "", name: "cgroup.freeze", frozen: "1", thawed: "0" },
];

/// Freezes or thaws a container without the engine, and returns whether that has worked.
async fn set_frozen(id: &str, is_frozen: bool) -> bool {
    if id.len() != ID_LENGTH {
        return false;
    }
    let id = id.to_owned();
    spawn_blocking(move || write_freezer(&id, is_frozen)).await.unwrap_or(false)
}

/// Searches all processes for the container's control group, because the engine may not respond.
fn write_freezer(id: &str, is_frozen: bool) -> bool {
    let Ok(processes) = fs::read_dir("/proc") else { return false };
    for process in processes.flatten() {
        for file in &FREEZER_FILES {
            let state = if is_frozen { file.frozen } else { file.thawed };
            if let Some(group) = find_group(Path::new("/"), &process.path(), id, file.controller)
                && fs::write(group.join(file.name), state).is_ok()
            {
                return true;
            }
        }
    }
    false
}

impl DockerRuntime {
    pub(super) async fn unpause(&self, id: &str) -> Result<(), RuntimeError> {
        let Err(error) = self.request_unpause(id).await else { return Ok(()) };
        if self.inspect_container(id).await?.status != ContainerStatus::Paused {
            return Err(error);
        }

        // The engine refuses to unpause what the kernel has thawed, yet keeps it marked as paused.
        let is_frozen_again = set_frozen(id, true).await;
        if !is_frozen_again {
            return Err(error);
        }

        let result = self.request_unpause(id).await;
        if result.is_err() {
            set_frozen(id, false).await;
        }
        result
    }

    async fn request_unpause(&self, id: &str) -> Result<(), RuntimeError> {
        let mut request =
            pin!(async { self.client().await?.unpause_container(id).await.engine(self, "pause") });
        if let Ok(result) = timeout(UNPAUSE_TIMEOUT, &mut request).await {
            // Containers outlive an engine that has crashed.
            if result.as_ref().is_err_and(RuntimeError::is_unreachable) {
                let is_thawed = set_frozen(id, false).await;
                tracing::debug!(container = id, is_thawed, "thawing without the engine");
            }
            return result;
        }

        let is_thawed = set_frozen(id, false).await;
        tracing::warn!(
            container = id,
            is_thawed,
            "the engine does not unpause a container; trying the kernel's freezer"
        );
        request.await
    }
}
