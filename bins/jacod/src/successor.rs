//! Finds out what follows this daemon when it stops: a restart, or nothing.

use std::{ffi::OsStr, fs, process::Stdio, time::Duration};

use tokio::{process::Command, time::timeout};

/// Maximum time for a response of `systemctl`. A busy host needs seconds to start it.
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
}
