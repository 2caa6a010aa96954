//! Judges how far the upgrade of each node is. Pure.
//!
//! In: the status of a node, the goal of the command, and whom the command has asked to upgrade the node. The nodes remember
//! the rest on their disks, so any other command can continue.

use jaco_model::model::{NodeName, NodeUpgrade, UpgradeOutcome, UpgradeRecord};

use super::release::ReleaseUrl;

/// The version that all nodes should run.
#[derive(Debug, Clone)]
pub(super) enum UpgradeGoal {
    /// These nodes still need their package.
    Packages(Vec<NodeName>),
    /// A release.
    Release { url: ReleaseUrl, allow_downgrade: bool },
    /// On each node, the version to which it can still return.
    VersionBefore,
}

/// Whom the command has asked to upgrade a node.
#[derive(Debug, Clone)]
pub(super) enum UpgradeExecutor {
    /// The node itself. This was its last upgrade before.
    Node(Option<UpgradeRecord>),
    /// The operator, because nothing on its host carries out the requests of the node.
    Operator,
}

/// The progress of a node's upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NodeUpgradeProgress {
    /// It has not begun.
    Open,
    /// The node upgrades itself.
    Running,
    /// The operator has to upgrade the node.
    Manual,
    /// It has failed with this message.
    Failed(String),
    /// The node runs the intended version.
    Done,
}

impl UpgradeGoal {
    /// Returns how far the upgrade of a node to this goal is.
    pub(super) fn progress(
        &self,
        node: &NodeUpgrade,
        asked: Option<&UpgradeExecutor>,
    ) -> NodeUpgradeProgress {
        let is_manual = matches!(asked, Some(UpgradeExecutor::Operator));
        let is_running =
            node.last.as_ref().is_some_and(|last| last.outcome == UpgradeOutcome::Running);
        match (asked, &node.last) {
            _ if !is_running && self.is_reached(node, is_manual) => NodeUpgradeProgress::Done,
            _ if is_manual => NodeUpgradeProgress::Manual,
            _ if is_running => NodeUpgradeProgress::Running,
            (Some(UpgradeExecutor::Node(before)), Some(last)) if before.as_ref() != Some(last) => {
                NodeUpgradeProgress::Failed(last.message.clone())
            }
            // It has not written a record yet, or does not answer while it restarts.
            (Some(_), _) => NodeUpgradeProgress::Running,
            (None, _) => NodeUpgradeProgress::Open,
        }
    }

    fn is_reached(&self, node: &NodeUpgrade, is_manual: bool) -> bool {
        match self {
            Self::Packages(pending) => !pending.contains(&node.node),
            Self::VersionBefore => {
                // A node that was upgraded twice stays held at the first version.
                let has_returned = node.last.as_ref().is_some_and(|last| {
                    last.url.is_none()
                        && last.outcome == UpgradeOutcome::Succeeded
                        && last.to == node.version.running()
                });
                node.version.held.is_none() || has_returned
            }
            Self::Release { url, .. } => {
                // A release can have several builds. The record tells which one this is.
                let is_same = |other: &String| {
                    other.parse::<ReleaseUrl>().is_ok_and(|other| url.is_same_release(&other))
                };
                let is_recorded = node.last.as_ref().is_some_and(|last| {
                    last.to == node.version.running() && last.url.as_ref().is_some_and(is_same)
                });
                node.version.version == url.version && (is_manual || is_recorded)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{NodeVersion, Timestamp, UpgradeMode};

    use super::*;

    const URL: &str = "https://example.com/jaco-0.1.1-linux-x86_64.tar.gz";
    const HELD: &str = "0.1.0+runs.0.1.1.ab12cd34ef56";

    fn upgrade(outcome: UpgradeOutcome, url: Option<&str>) -> UpgradeRecord {
        UpgradeRecord {
            from: "0.1.0".to_owned(),
            to: "0.1.1+ab12cd34ef56".to_owned(),
            url: url.map(str::to_owned),
            outcome,
            message: "it was not ready in time".to_owned(),
            finished_at: Some(Timestamp(2)),
        }
    }

    fn node(version: &str, last: Option<UpgradeRecord>) -> NodeUpgrade {
        NodeUpgrade {
            node: "a".parse().unwrap(),
            version: NodeVersion::from(version),
            not_ready: None,
            mode: UpgradeMode::Normal,
            last,
        }
    }

    #[test]
    fn an_upgrade_to_a_release_is_followed_in_the_record_of_the_node() {
        use UpgradeOutcome::{Refused, Reverted, Running, Succeeded};
        let goal = UpgradeGoal::Release { url: URL.parse().unwrap(), allow_downgrade: false };
        let before = upgrade(Refused, Some(URL));
        let old = UpgradeRecord { finished_at: Some(Timestamp(1)), ..before.clone() };
        let asked = || Some(UpgradeExecutor::Node(Some(old.clone())));
        let failed = || NodeUpgradeProgress::Failed("it was not ready in time".to_owned());
        for (version, last, asked, expected) in [
            ("0.1.0", None, None, NodeUpgradeProgress::Open),
            ("0.1.0", Some(before.clone()), None, NodeUpgradeProgress::Open),
            ("0.1.0", Some(upgrade(Running, Some(URL))), None, NodeUpgradeProgress::Running),
            (HELD, Some(upgrade(Running, Some(URL))), None, NodeUpgradeProgress::Running),
            (HELD, Some(upgrade(Succeeded, Some(URL))), None, NodeUpgradeProgress::Done),
            (
                "0.1.1+ffffffffffff",
                Some(upgrade(Succeeded, Some(URL))),
                None,
                NodeUpgradeProgress::Open,
            ),
            ("0.1.0", Some(old.clone()), asked(), NodeUpgradeProgress::Running),
            ("0.1.0", None, asked(), NodeUpgradeProgress::Running),
            ("0.1.0", Some(before.clone()), asked(), failed()),
            ("0.1.0", Some(upgrade(Reverted, Some(URL))), asked(), failed()),
            // It runs this build already.
            ("0.1.1+ab12cd34ef56", Some(before.clone()), asked(), NodeUpgradeProgress::Done),
            // Another command has returned it to the version before.
            ("0.1.0", Some(upgrade(Succeeded, None)), asked(), failed()),
            ("0.1.0", None, Some(UpgradeExecutor::Operator), NodeUpgradeProgress::Manual),
            (
                HELD,
                Some(upgrade(Running, Some(URL))),
                Some(UpgradeExecutor::Operator),
                NodeUpgradeProgress::Manual,
            ),
            (HELD, None, Some(UpgradeExecutor::Operator), NodeUpgradeProgress::Done),
        ] {
            let case = format!("{version} {last:?} {asked:?}");
            let node = node(version, last);
            assert_eq!(goal.progress(&node, asked.as_ref()), expected, "{case}");
        }
    }

    #[test]
    fn a_node_returns_while_it_is_held_at_the_version_before() {
        let goal = UpgradeGoal::VersionBefore;
        let forward = upgrade(UpgradeOutcome::Succeeded, Some(URL));
        let back = upgrade(UpgradeOutcome::Succeeded, None);
        let asked = Some(UpgradeExecutor::Node(Some(forward.clone())));
        let progress = |version, last: &UpgradeRecord, asked: &Option<UpgradeExecutor>| {
            goal.progress(&node(version, Some(last.clone())), asked.as_ref())
        };
        assert_eq!(progress(HELD, &forward, &None), NodeUpgradeProgress::Open);
        assert_eq!(progress(HELD, &forward, &asked), NodeUpgradeProgress::Running);
        assert_eq!(
            progress(HELD, &forward, &Some(UpgradeExecutor::Operator)),
            NodeUpgradeProgress::Manual
        );
        assert_eq!(progress("0.1.0", &back, &asked), NodeUpgradeProgress::Done);
        for asked in [&asked, &None] {
            assert_eq!(progress(HELD, &back, asked), NodeUpgradeProgress::Done, "0.1.2 ran before");
        }
        assert_eq!(
            progress("0.1.1+ab12cd34ef56", &forward, &None),
            NodeUpgradeProgress::Done,
            "finished"
        );
    }
}
