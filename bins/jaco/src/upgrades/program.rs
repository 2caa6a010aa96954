//! Asks the programs of another version what they can do, before they replace the installed ones.

use std::{
    ffi::OsString,
    io,
    path::PathBuf,
    process::{Output, Stdio},
    time::Duration,
};

use jaco_model::model::NodeVersion;
use tokio::{process::Command, time::timeout};

use super::{error::UpgradeError, install::PROGRAMS, version::parse_output};
use crate::daemon_start::DaemonStart;

/// Number of attempts to run a program that another process may still have open, because it was just written.
const MAX_STARTS: u32 = 20;
const START_RETRY_DELAY: Duration = Duration::from_millis(10);

/// How the daemon is started. Another version is started in the same way.
#[derive(Debug, Clone, Default)]
pub(crate) struct DaemonCommand {
    pub(crate) start: DaemonStart,
    /// The data directory.
    pub(crate) data_dir: PathBuf,
}

/// The programs of another version in their directory.
pub(super) struct OtherVersion<'a> {
    pub(super) directory: PathBuf,
    pub(super) daemon: &'a DaemonCommand,
    pub(super) time_limit: Duration,
}

impl OtherVersion<'_> {
    /// Returns the version of both programs.
    pub(super) async fn version(&self) -> Result<NodeVersion, UpgradeError> {
        let mut versions = Vec::new();
        for program in PROGRAMS {
            let output = self.run(program, &["--version".into()]).await?;
            let text = String::from_utf8_lossy(&output.stdout);
            let version = parse_output(&text).filter(|_| output.status.success());
            let problem =
                || failed(program, format!("does not report its version: {}", end(&output)));
            versions.push(version.ok_or_else(problem)?);
        }
        if versions.iter().any(|version| *version != versions[0]) {
            Err(failed("jacod", "has a different version than jaco".to_owned()))
        } else {
            Ok(versions.swap_remove(0))
        }
    }

    /// Checks that the daemon accepts the configuration.
    pub(super) async fn check_config(&self) -> Result<(), UpgradeError> {
        let output = self.run("jacod", &self.with("--check-config")).await?;
        if output.status.success() {
            Ok(())
        } else {
            Err(failed("jacod", format!("refuses the configuration: {}", end(&output))))
        }
    }

    /// Checks that the daemon can read the data.
    pub(super) async fn check_data(&self) -> Result<(), UpgradeError> {
        let output = self.run("jacod", &self.with("--check-data")).await?;
        if output.status.success() {
            Ok(())
        } else {
            Err(failed("jacod", format!("refuses the data: {}", end(&output))))
        }
    }

    fn with(&self, flag: &str) -> Vec<OsString> {
        self.daemon.start.arguments.iter().cloned().chain([flag.into()]).collect()
    }

    async fn run(&self, program: &str, arguments: &[OsString]) -> Result<Output, UpgradeError> {
        let path = self.directory.join(program);
        let mut command = Command::new(&path);
        command.args(arguments).env("JACO_DATA_DIR", &self.daemon.data_dir);
        let DaemonStart { directory, config, .. } = &self.daemon.start;
        // The configuration may have a relative path. A directory that was deleted cannot be entered.
        if directory.is_dir() {
            command.current_dir(directory);
        }
        match config {
            Some(config) => command.env("JACO_CONFIG", config),
            None => command.env_remove("JACO_CONFIG"),
        };
        match run(&mut command, self.time_limit).await {
            Ok(Some(output)) => Ok(output),
            Ok(None) => {
                let seconds = self.time_limit.as_secs();
                Err(failed(program, format!("does not answer within {seconds} s")))
            }
            Err(error) => Err(failed(program, format!("cannot be run: {error}"))),
        }
    }
}

/// Runs a program until it ends. After the time limit, kills it and returns `None`.
pub(super) async fn run(command: &mut Command, limit: Duration) -> io::Result<Option<Output>> {
    command.stdin(Stdio::null()).kill_on_drop(true);
    let mut starts = 1;
    loop {
        match timeout(limit, command.output()).await {
            Err(_) => return Ok(None),
            Ok(Err(error))
                if error.kind() == io::ErrorKind::ExecutableFileBusy && starts < MAX_STARTS =>
            {
                starts += 1;
                tokio::time::sleep(START_RETRY_DELAY).await;
            }
            Ok(output) => return output.map(Some),
        }
    }
}

/// Returns how a program has ended: its last message, or else its exit status.
pub(super) fn end(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr);
    let message = text.lines().map(str::trim).rfind(|line| !line.is_empty());
    let message = message.map(|line| line.trim_start_matches("Error: ").to_owned());
    message.unwrap_or_else(|| output.status.to_string())
}

fn failed(program: &str, problem: String) -> UpgradeError {
    UpgradeError::Program { program: format!("the other {program}"), problem }
}
