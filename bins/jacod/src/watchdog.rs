//! Makes sure that a daemon which hangs or fails does not leave a second writer behind.
//!
//! The daemon turns systemd's watchdog on by itself. `WatchdogSec` in the unit would kill an earlier
//! version to which the node is rolled back.

use std::{env, io, path::Path, process::ExitCode, time::Duration};

use jaco_engine::node::{Watchdog, fence_after_failure};
use jaco_raft::clock::SystemClock;
use jaco_runtime::DockerRuntime;

use crate::{config, fail, notifier::NOTIFY_SOCKET, systemd};

/// The time after which a daemon that stands still is killed, unless it must fence sooner.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_FEED_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which the engine may take to kill the containers.
const FENCE_TIMEOUT: Duration = Duration::from_secs(10);

/// Feeds the service manager's watchdog for as long as the node's main loops respond.
pub(crate) async fn feed(watchdog: Watchdog) {
    if env::var_os(NOTIFY_SOCKET).is_none() {
        return;
    }

    let longest = sd_notify::watchdog_enabled().unwrap_or(DEFAULT_TIMEOUT);
    loop {
        let timeout = choose_timeout(watchdog.probe().await, longest);
        systemd::keep_alive(timeout);
        tokio::time::sleep(MAX_FEED_INTERVAL.min(timeout / 5)).await;
    }
}

fn choose_timeout(fence_delay: Option<Duration>, longest: Duration) -> Duration {
    fence_delay.map_or(longest, |delay| delay.max(MIN_TIMEOUT).min(longest))
}

/// Kills the containers that another node may take over before the next daemon could fence them.
pub(crate) fn fence(config: &Path, is_explicit: bool) -> ExitCode {
    // A daemon that ends in good order has told the cluster, or has stopped them itself.
    if env::var("SERVICE_RESULT").is_ok_and(|result| result == "success") {
        return ExitCode::SUCCESS;
    }

    // The journal must say why containers are killed that do not fail over.
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
    match kill_overdue(config, is_explicit) {
        Ok(killed) => {
            for container in killed {
                eprintln!("Killed {container}, because another node may be about to take over.");
            }
            ExitCode::SUCCESS
        }
        Err(error) => fail(&*error),
    }
}

fn kill_overdue(
    config: &Path,
    is_explicit: bool,
) -> Result<Vec<String>, Box<dyn std::error::Error>> {
    let config = config::load(config, is_explicit)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;

    runtime.block_on(async {
        let engine = DockerRuntime::lazy(&config.engine_socket)?;
        let fencing = fence_after_failure(&config.data_dir, &engine, &SystemClock);
        Ok(tokio::time::timeout(FENCE_TIMEOUT, fencing).await??)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watchdog_fires_when_the_fence_would_close() {
        let seconds = Duration::from_secs;
        let cases = [(None, 60), (Some(108), 60), (Some(18), 18), (Some(3), 5)];

        for (fence_delay, timeout) in cases {
            assert_eq!(choose_timeout(fence_delay.map(seconds), DEFAULT_TIMEOUT), seconds(timeout));
        }
    }
}
