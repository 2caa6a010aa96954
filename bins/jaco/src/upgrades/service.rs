//! Restarts the daemon through its service manager.

use std::{process::Stdio, time::Duration};

use tokio::{process::Command, time::timeout};

use super::{
    error::UpgradeError,
    process::{DaemonProcess, is_running},
    program::{end, run},
};
use crate::systemd;

/// Maximum time for an answer of systemd, or for the restart command. One that runs the daemon itself does not end.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// The program that starts the daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DaemonStarter {
    /// systemd, with the unit of the daemon.
    Systemd(String),
    /// Another one, with the command that restarts the daemon.
    Other(String),
}

impl DaemonStarter {
    /// Finds the unit of a daemon. Nothing else in the unit may be restarted with it.
    pub(super) async fn find(daemon: Option<&DaemonProcess>) -> Result<Self, UpgradeError> {
        let Some(daemon) = daemon else {
            let unit = systemd::find_daemon_unit().await;
            return unit.map(Self::Systemd).ok_or(UpgradeError::NoService);
        };
        let unit = daemon.unit.clone().ok_or(UpgradeError::NoService)?;
        let is_main_process = property(&unit, "MainPID").await? == daemon.pid.to_string();
        // One that has just crashed is started again by its service.
        if is_main_process || !is_running(daemon.pid) {
            Ok(Self::Systemd(unit))
        } else {
            Err(UpgradeError::NoService)
        }
    }

    /// Restarts the daemon. `pid` is its process, if that is known.
    pub(super) async fn restart(&self, pid: Option<i32>) -> Result<(), UpgradeError> {
        match self {
            Self::Systemd(unit) => {
                // After many crashes, systemd would refuse to start it.
                let _ = systemctl(&["reset-failed", unit]).await;
                systemctl(&["restart", "--no-block", unit]).await?;
                Ok(())
            }
            Self::Other(line) => run_line(line, pid).await,
        }
    }

    /// Returns how often the service manager has started the daemon again by itself.
    pub(super) async fn automatic_restarts(&self) -> u32 {
        match self {
            Self::Systemd(unit) => {
                let count = property(unit, "NRestarts").await;
                count.ok().and_then(|count| count.parse().ok()).unwrap_or_default()
            }
            Self::Other(_) => 0,
        }
    }
}

async fn property(unit: &str, name: &str) -> Result<String, UpgradeError> {
    systemctl(&["show", "--value", "--property", name, unit]).await
}

/// Returns the output of `systemctl`.
async fn systemctl(arguments: &[&str]) -> Result<String, UpgradeError> {
    let problem = match run(Command::new("systemctl").args(arguments), COMMAND_TIMEOUT).await {
        Ok(Some(output)) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        Ok(Some(output)) => end(&output),
        Ok(None) => format!("no answer within {} s", COMMAND_TIMEOUT.as_secs()),
        Err(error) => error.to_string(),
    };
    Err(UpgradeError::Restart { command: format!("systemctl {}", arguments.join(" ")), problem })
}

/// Runs a command of the operator. It may leave the daemon behind, which must not wait for a reader of its output.
async fn run_line(line: &str, pid: Option<i32>) -> Result<(), UpgradeError> {
    let failed = |problem: String| UpgradeError::Restart { command: line.to_owned(), problem };
    let mut command = Command::new("sh");
    command.arg("-c").arg(line).stdin(Stdio::null()).stdout(Stdio::null());
    command.env("JACOD_PID", pid.map(|pid| pid.to_string()).unwrap_or_default());
    let mut child = command.spawn().map_err(|error| failed(error.to_string()))?;
    match timeout(COMMAND_TIMEOUT, child.wait()).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(failed(status.to_string())),
        Ok(Err(error)) => Err(failed(error.to_string())),
        Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_gets_the_process_and_its_failure_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        let line = format!("echo \"$JACOD_PID\" >{}", file.display());
        DaemonStarter::Other(line).restart(Some(42)).await.unwrap();
        assert_eq!(std::fs::read_to_string(file).unwrap(), "42\n");
        let error = DaemonStarter::Other("exit 3".to_owned()).restart(None).await.unwrap_err();
        assert!(error.to_string().contains("exit 3") && error.to_string().contains("status: 3"));
    }
}
