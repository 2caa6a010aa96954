//! Finds out what follows this daemon when it stops: a restart, another version, or nothing.

use std::{env, ffi::OsStr, fs, process::Stdio, time::Duration};

use jaco_model::model::Feature;
use tokio::{process::Command, time::timeout};

/// Maximum time for an answer of another program. A busy host needs seconds to start one that was just installed. Clients are
/// served meanwhile, but without an answer they are refused during the restart.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The operation of systemd that stops this daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Job {
    /// The daemon is started again as soon as it has ended.
    Restart,
    /// The daemon stays stopped. This also happens when the host shuts down.
    Stop,
}

/// Returns the operation that stops this daemon. `None` without systemd, or if something else has sent the signal.
pub(crate) async fn find_job() -> Option<Job> {
    let cgroups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let unit = unit(&cgroups)?;
    let listed =
        output("systemctl".as_ref(), &["list-jobs", "--plain", "--no-legend", unit]).await?;
    job(&listed, unit)
}

/// Returns whether systemd is shutting the host down or rebooting it.
pub(crate) async fn is_host_stopping() -> bool {
    let state = output("systemctl".as_ref(), &["is-system-running"]).await;
    state.is_some_and(|state| state.trim() == "stopping")
}

/// Returns the service that a process belongs to, from the list of its control groups.
fn unit(cgroups: &str) -> Option<&str> {
    let mut last_parts = cgroups.lines().filter_map(|path| path.rsplit('/').next());
    last_parts.find(|part| part.ends_with(".service"))
}

/// Finds the job of a unit in lines such as `1234 jaco.service restart running`.
fn job(listed: &str, unit: &str) -> Option<Job> {
    let mut jobs = listed.lines().map(|line| line.split_whitespace().skip(1));
    let kind =
        jobs.find_map(|mut fields| fields.next().filter(|name| *name == unit).and(fields.next()));
    match kind? {
        "restart" => Some(Job::Restart),
        "stop" => Some(Job::Stop),
        _ => None,
    }
}

/// Asks the program at the path of this one whether it takes over open sockets. An upgrade has replaced it before this
/// daemon stops.
pub(crate) async fn next_version_takes_sockets() -> bool {
    let Some(program) = env::args_os().next() else { return false };
    output(&program, &["--version"]).await.is_some_and(|version| takes_sockets(&version))
}

/// Evaluates the output of `jacod --version`, such as `jacod 0.1.1 (ab12cd34ef56)`.
fn takes_sockets(version: &str) -> bool {
    Feature::StoredSockets.is_supported_by(version.split_whitespace().nth(1).unwrap_or_default())
}

/// Returns the output of a program. `None` if it cannot be run or does not end in time.
async fn output(program: &OsStr, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    let output = timeout(ANSWER_TIMEOUT, command.output()).await.ok()?.ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_is_told_from_a_stop() {
        let own = "0::/system.slice/jaco.service\n";
        let cases = [
            ("1234 jaco.service restart running\n", Some(Job::Restart)),
            (
                "  7 docker.service restart waiting\n 12 jaco.service stop running\n",
                Some(Job::Stop),
            ),
            ("7 jaco-upgrade.service start running\n", None),
            ("7 jaco.service reload running\n", None),
            ("", None),
        ];
        for (listed, expected) in cases {
            assert_eq!(unit(own).and_then(|unit| job(listed, unit)), expected, "{listed:?}");
        }
        assert_eq!(unit("0::/user.slice/user-0.slice/session-3.scope\n"), None);
    }

    #[test]
    fn earlier_versions_do_not_take_sockets() {
        for (version, expected) in [
            ("jacod 0.1.0\n", false),
            ("jacod 0.1.1\n", true),
            ("jaco 0.1.1 (ab12cd34ef56)\n", true),
            ("jacod 0.1.2-rc.1\n", true),
            ("jacod 1.0.0+ab12\n", true),
            ("jacod 0.0.9\n", false),
            ("error: unexpected argument\n", false),
            ("", false),
        ] {
            assert_eq!(takes_sockets(version), expected, "{version:?}");
        }
    }
}
