//! Upgrades of the fake cluster. A node runs the new version as soon as it is asked to.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NodeVersion,
    pb::{upgrade_change_request::Change, *},
};
use tonic::Request;

use super::{FakeCluster, Tables, members::find_node, services::Answer};

#[tonic::async_trait]
impl upgrades_server::Upgrades for FakeCluster {
    async fn status(&self, r: Request<UpgradeStatusRequest>) -> Answer<NodeUpgrade> {
        let node = r.get_ref().node.clone();
        self.answer(&r, format!("upgrade of {node}"), |t| find_upgrade(t, &node).cloned())
    }

    async fn change(&self, r: Request<UpgradeChangeRequest>) -> Answer<NodeUpgrade> {
        let UpgradeChangeRequest { node, change } = r.get_ref().clone();
        self.answer(&r, format!("change upgrade of {node}: {change:?}"), |t| {
            let starts = matches!(change, Some(Change::Start(_)));
            let next = if starts { t.next_versions.pop_front() } else { None };
            let upgrade = find_upgrade(t, &node)?;
            let version = NodeVersion::from(upgrade.version.as_str());
            let version = match change {
                Some(Change::Start(start)) => {
                    let next = next.ok_or_else(|| {
                        let message = format!("nothing on the host of {node} upgrades it");
                        ApiError::new(ErrorCode::UpgradeUnavailable, message)
                    })?;
                    let (outcome, message) = if next == upgrade.version {
                        (UpgradeOutcome::Reverted, "the new version was not ready in time")
                    } else {
                        (UpgradeOutcome::Succeeded, "")
                    };
                    if start.back {
                        upgrade.mode = UpgradeMode::Unspecified.into();
                    }
                    upgrade.last = Some(UpgradeRecord {
                        from: version.running(),
                        to: NodeVersion::from(next.as_str()).running(),
                        url: Some(start.url).filter(|url| !url.is_empty()),
                        outcome: outcome.into(),
                        message: message.to_owned(),
                        finished_at: Some(1_000),
                    });
                    next
                }
                Some(Change::Finish(_)) => {
                    upgrade.mode = UpgradeMode::Unspecified.into();
                    version.running()
                }
                Some(Change::Mode(mode)) => {
                    upgrade.mode = mode;
                    upgrade.version.clone()
                }
                None => return Err(ApiError::new(ErrorCode::VersionMismatch, "unknown change")),
            };
            upgrade.version.clone_from(&version);
            let status = upgrade.clone();
            if let Some(facts) = find_node(t, &node)?.node.as_mut().and_then(|n| n.facts.as_mut()) {
                facts.version = version;
            }
            Ok(status)
        })
    }
}

/// Finds the status of a node. Nodes without one run a version that does not know the call.
fn find_upgrade<'a>(t: &'a mut Tables, node: &str) -> Result<&'a mut NodeUpgrade, ApiError> {
    find_node(t, node)?;
    t.upgrades.get_mut(node).ok_or_else(|| {
        let message = format!("node {node} runs a version that cannot do this");
        ApiError::new(ErrorCode::VersionMismatch, message)
    })
}
