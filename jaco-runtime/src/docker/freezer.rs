//! Thaws a container even if the engine has deadlocked.
//!
//! With containerd 1.6, a command or health check that starts during the freeze is frozen halfway. The request to unpause then waits for
//! it for 30 seconds or longer, and so does every inspection. The kernel's freezer lets the container run meanwhile.

use std::{fs, path::Path, pin::pin, time::Duration};

use tokio::{task::spawn_blocking, time::timeout};

use super::{DockerRuntime, counters::find_group, error::EngineResult as _};
use crate::container::{ContainerStatus, RuntimeError};

const UNPAUSE_TIMEOUT: Duration = Duration::from_secs(1);
/// A shorter id, or a name, could also occur in another control group.
const ID_LENGTH: usize = 64;

/// Freezes or thaws a container without the engine, and returns whether that has worked.
async fn set_frozen(id: &str, is_frozen: bool) -> bool {
    let id = id.to_owned();
    let write = move || {
        let versions =
            [("freezer", "freezer.state", ["THAWED", "FROZEN"]), ("", "cgroup.freeze", ["0", "1"])];
        id.len() == ID_LENGTH
            && fs::read_dir("/proc").into_iter().flatten().flatten().any(|process| {
                versions.iter().any(|(controller, file, states)| {
                    find_group(Path::new("/"), &process.path(), &id, controller).is_some_and(
                        |group| fs::write(group.join(file), states[usize::from(is_frozen)]).is_ok(),
                    )
                })
            })
    };
    spawn_blocking(write).await.unwrap_or(false)
}

impl DockerRuntime {
    pub(super) async fn unpause(&self, id: &str) -> Result<(), RuntimeError> {
        let Err(error) = self.request_unpause(id).await else { return Ok(()) };
        // The engine refuses to unpause what the kernel has thawed, yet keeps it marked as paused.
        if self.inspect_container(id).await?.status != ContainerStatus::Paused
            || !set_frozen(id, true).await
        {
            return Err(error);
        }
        let result = self.request_unpause(id).await;
        if result.is_err() {
            set_frozen(id, false).await;
        }
        result
    }

    async fn request_unpause(&self, id: &str) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let mut request = pin!(client.unpause_container(id));
        if let Ok(result) = timeout(UNPAUSE_TIMEOUT, &mut request).await {
            return result.engine(self, "pause");
        }
        let is_thawed = set_frozen(id, false).await;
        tracing::warn!(
            container = id,
            is_thawed,
            "the engine does not unpause a container; trying the kernel's freezer"
        );
        request.await.engine(self, "pause")
    }
}
