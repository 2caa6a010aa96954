//! Decides about an upgrade, and tells in one line what runs after it. Pure.

use jaco_model::model::{NodeVersion, UpgradeOutcome, UpgradeRecord};

use super::{
    error::UpgradeError,
    host::RunningDaemon,
    version::{is_older, is_same_build},
};

/// Decides if a version may replace the running one.
pub(super) fn permit(
    offered: &NodeVersion,
    running: &NodeVersion,
    allow_downgrade: bool,
) -> Result<(), UpgradeError> {
    if is_older(&offered.version, &running.version) && !allow_downgrade {
        return Err(UpgradeError::Older { offered: offered.describe() });
    }
    Ok(())
}

/// Returns the version that the node must report until the upgrade has succeeded. Then nothing is written that the present
/// version could not read.
pub(super) fn version_to_hold(running: &NodeVersion, held: Option<&str>) -> String {
    let earlier = held.filter(|held| is_older(held, &running.version));
    earlier.unwrap_or(&running.version).to_owned()
}

/// Returns whether a held node stays held after an upgrade. Going back ends that when the node has reached the held version.
pub(super) fn stays_held(
    held: &str,
    version: &NodeVersion,
    running: &NodeVersion,
    is_way_back: bool,
) -> bool {
    let goes_back = is_way_back || is_older(&version.version, &running.version);
    !goes_back || is_older(held, &version.version)
}

/// Checks the daemon that answers after a restart. `former` is the process that had to end, and `was_member` tells if its node
/// belonged to a cluster. The error is what is still to come.
pub(super) fn judge(
    daemon: &Result<RunningDaemon, String>,
    former: Option<i32>,
    expected: &NodeVersion,
    was_member: bool,
) -> Result<(), String> {
    match daemon {
        Err(reason) => Err(reason.clone()),
        Ok(daemon) if Some(daemon.pid) == former => {
            Err("the previous daemon has not exited".to_owned())
        }
        Ok(daemon) if !is_same_build(&daemon.version, expected) => {
            Err(format!("the daemon that was started has version {}", daemon.version.running()))
        }
        Ok(daemon) if was_member && !daemon.is_member => {
            Err("it does not know the cluster of this node".to_owned())
        }
        Ok(daemon) => daemon.not_ready.clone().map_or(Ok(()), Err),
    }
}

/// Returns the line about an upgrade: what runs now, and why. The record of one that still runs belongs to a check, or to one
/// that could not be ended.
pub(super) fn describe(record: &UpgradeRecord, error: Option<&UpgradeError>) -> String {
    let from = NodeVersion::from(record.from.as_str());
    let to = NodeVersion::from(record.to.as_str());
    let is_other = !record.to.is_empty() && !is_same_build(&from, &to);
    let from = from.describe();
    let to = to.describe();
    match (record.outcome, error) {
        (_, Some(error)) if from.is_empty() => format!("jaco was not upgraded: {error}"),
        (UpgradeOutcome::Succeeded, None) if is_other => {
            format!("jaco {to} runs now, instead of {from}")
        }
        (UpgradeOutcome::Running, None) if is_other => {
            format!("jaco {from} runs, and {to} can replace it")
        }
        (_, None) => format!("jaco {from} runs already"),
        (UpgradeOutcome::Reverted, Some(error)) => {
            format!("jaco {from} runs again, instead of {to}: {error}")
        }
        (UpgradeOutcome::Running, Some(error)) if is_other => {
            format!("jaco {to} does not work, and {from} could not be installed again: {error}")
        }
        (_, Some(error)) => format!("jaco {from} still runs: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_version_needs_permission() {
        let permitted = |version: &str, allow_downgrade| {
            permit(&version.into(), &"0.1.1".into(), allow_downgrade).is_ok()
        };
        assert!(permitted("0.1.2", false));
        assert!(permitted("0.1.1+ab12cd34ef56", false), "another build");
        assert!(!permitted("0.1.0", false) && permitted("0.1.0", true));
    }

    #[test]
    fn the_data_stays_readable_for_the_earliest_version_of_an_unfinished_upgrade() {
        let hold = |held| version_to_hold(&NodeVersion::from("0.1.1+ab12cd34ef56"), held);
        assert_eq!((hold(None), hold(Some("0.1.0"))), ("0.1.1".to_owned(), "0.1.0".to_owned()));
        assert_eq!(hold(Some("0.2.0")), "0.1.1", "it is left from another upgrade");
    }

    #[test]
    fn a_hold_ends_when_the_node_is_back_at_that_version() {
        let stays = |version, is_way_back| {
            let running = NodeVersion::from("0.1.2");
            stays_held("0.1.0", &NodeVersion::from(version), &running, is_way_back)
        };
        assert!(stays("0.1.3", false) && stays("0.1.1", true) && stays("0.1.1", false));
        assert!(!stays("0.1.0", true) && !stays("0.1.0", false));
        let build = NodeVersion::from("0.1.1+ab12cd34ef56");
        let other = NodeVersion::from("0.1.1+001122334455");
        assert!(stays_held("0.1.1", &other, &build, false), "the cluster can still go back");
        assert!(!stays_held("0.1.1", &other, &build, true));
    }

    #[test]
    fn a_restart_has_worked_when_another_process_with_the_version_is_ready() {
        let expected = NodeVersion::from("0.1.1+ab12cd34ef56");
        let judged = |pid, version: &str, not_ready: Option<&str>| {
            let version = NodeVersion::from(version);
            let not_ready = not_ready.map(str::to_owned);
            let daemon = RunningDaemon { pid, version, is_member: false, not_ready };
            judge(&Ok(daemon), Some(1), &expected, false)
        };
        assert_eq!(judged(2, "0.1.1+ab12cd34ef56", None), Ok(()));
        assert!(judged(1, "0.1.1+ab12cd34ef56", None).unwrap_err().contains("not exited"));
        assert!(judged(2, "0.1.0", None).unwrap_err().contains("0.1.0"));
        let not_ready = judged(2, "0.1.1+ab12cd34ef56", Some("no leader"));
        assert_eq!(not_ready, Err("no leader".to_owned()));
        let gone = judge(&Err("gone".to_owned()), None, &expected, false);
        assert_eq!(gone, Err("gone".to_owned()));
    }

    #[test]
    fn every_line_says_what_runs() {
        let line = |to: &str, outcome, error: Option<UpgradeError>| {
            let record = UpgradeRecord {
                from: "0.1.0".to_owned(),
                to: to.to_owned(),
                url: None,
                outcome,
                message: String::new(),
                finished_at: None,
            };
            describe(&record, error.as_ref())
        };
        let new = "0.1.1+ab12cd34ef56";
        let never_ready = || Some(UpgradeError::NeverReady("no leader".to_owned()));
        for (line, expected) in [
            (
                line(new, UpgradeOutcome::Succeeded, None),
                "jaco 0.1.1 (ab12cd34ef56) runs now, instead of 0.1.0",
            ),
            (line("0.1.0", UpgradeOutcome::Succeeded, None), "jaco 0.1.0 runs already"),
            (
                line(new, UpgradeOutcome::Running, None),
                "jaco 0.1.0 runs, and 0.1.1 (ab12cd34ef56) can replace it",
            ),
            (
                line(new, UpgradeOutcome::Reverted, never_ready()),
                "jaco 0.1.0 runs again, instead of 0.1.1 (ab12cd34ef56): it was not ready in time: no leader",
            ),
            (
                line("", UpgradeOutcome::Running, Some(UpgradeError::Busy)),
                "jaco 0.1.0 still runs: another upgrade is running",
            ),
        ] {
            assert_eq!(line, expected);
        }
    }
}
