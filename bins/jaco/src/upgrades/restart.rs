//! Restarts the daemon, and waits until the installed version is ready.

use jaco_model::model::NodeVersion;
use tokio::time::Instant;

use super::{
    decide::judge,
    host::{RunningDaemon, TimeLimits, UpgradedHost},
};

/// Number of crashes after which a daemon is given up before its time is over.
const MAX_CRASHES: u32 = 3;

/// Starts the installed version. `was_member` tells if the node belonged to a cluster before. The error is the reason why the
/// version is not ready.
pub(super) async fn start<H: UpgradedHost>(
    host: &H,
    limits: TimeLimits,
    version: &NodeVersion,
    was_member: bool,
) -> Result<(), String> {
    let former = host.restart().await.map_err(|error| error.to_string())?;
    let mut deadline = Instant::now() + limits.stop;
    let mut has_stopped = false;
    loop {
        if !has_stopped && !former.is_some_and(|former| host.is_running(former)) {
            has_stopped = true;
            deadline = Instant::now() + limits.ready;
        }
        let judged = judge(&host.daemon().await, former, version, was_member);
        let Err(reason) = judged else { return Ok(()) };
        if host.crashes().await >= MAX_CRASHES {
            return Err(format!("it has exited {MAX_CRASHES} times"));
        }
        if Instant::now() >= deadline {
            return Err(reason);
        }
        tokio::time::sleep(limits.poll).await;
    }
}

/// Starts the installed version again, unless `daemon`, which had it before, still runs and is ready.
pub(super) async fn start_again<H: UpgradedHost>(
    host: &H,
    limits: TimeLimits,
    daemon: &RunningDaemon,
) -> Result<(), String> {
    let present = host.daemon().await;
    let was_member = daemon.is_member;
    // The daemon of a wrong release can report the same version. One that did not answer before may do so now.
    let is_same_process =
        present.as_ref().is_ok_and(|present| [0, present.pid].contains(&daemon.pid));
    match judge(&present, None, &daemon.version, was_member) {
        Ok(()) if is_same_process => Ok(()),
        _ => start(host, limits, &daemon.version, was_member).await,
    }
}
