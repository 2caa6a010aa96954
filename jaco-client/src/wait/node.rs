//! Waits until a node has reached a goal.

use std::{fmt, time::Duration};

use jaco_model::model::{NodeName, NodeStatus};

use super::{Verdict, WaitResult};
use crate::{Client, Error, ErrorCode, NodeDetail, node::NodeRemains};

/// Time between two requests.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The goal to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeGoal {
    /// The node is ready.
    Ready,
    /// The node has no replicas that have not ended, and none is moving away from it. [`Client::wait_for_node`] also waits
    /// until the floating address, the DNS records and a load balancer send no more clients to it.
    Empty,
    /// The node no longer belongs to the cluster.
    Gone,
}

impl fmt::Display for NodeGoal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ready => "ready",
            Self::Empty => "empty",
            Self::Gone => "gone",
        })
    }
}

impl NodeGoal {
    /// Judges this goal by the details of the node; `None` when the cluster has no such node.
    #[must_use]
    pub fn judge(self, node: Option<&NodeDetail>) -> Verdict {
        let Some(detail) = node else {
            return match self {
                Self::Gone => Verdict::Reached,
                // The answering node may not know the new node yet.
                Self::Ready => Verdict::Waiting(vec!["it has not reported yet".into()]),
                Self::Empty => Verdict::Failed(vec!["it is not a member".into()]),
            };
        };
        match (self, detail.summary.node.status) {
            (Self::Ready, NodeStatus::Ready | NodeStatus::Cordoned) => Verdict::Reached,
            (Self::Empty, NodeStatus::Ready) => {
                Verdict::Failed(vec!["it was made available again".into()])
            }
            (Self::Empty, _) if detail.replica_ids.is_empty() => Verdict::Reached,
            (Self::Empty | Self::Gone, _) if !detail.replica_ids.is_empty() => {
                Verdict::Waiting(describe_remaining(detail))
            }
            _ => Verdict::Waiting(vec![describe_status(detail)]),
        }
    }
}

fn judge_remains(goal: NodeGoal, remains: Option<NodeRemains>) -> Verdict {
    match remains {
        Some(NodeRemains { detail, traffic: Some(reason) })
            if goal != NodeGoal::Ready && detail.replica_ids.is_empty() =>
        {
            Verdict::Waiting(vec![format!("{}: {reason}", detail.summary.node.name)])
        }
        other => goal.judge(other.as_ref().map(|status| &status.detail)),
    }
}

fn describe_status(detail: &NodeDetail) -> String {
    let node = &detail.summary.node;
    let reason = node.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    format!("{} is {}{reason}", node.name, node.status)
}

/// Lists the obstacles, or else the replicas that are left.
fn describe_remaining(detail: &NodeDetail) -> Vec<String> {
    if detail.obstacles.is_empty() {
        let still = |id: &String| format!("{id} is still there");
        detail.replica_ids.iter().map(still).collect()
    } else {
        detail.obstacles.clone()
    }
}

/// # Wait for a node
impl Client {
    /// Waits for a node. Calls `progress` with every result.
    ///
    /// # Errors
    /// When the cluster does not answer. A goal that is not reached is a [`WaitResult`].
    pub async fn wait_for_node(
        &self,
        node: &NodeName,
        goal: NodeGoal,
        timeout: Duration,
        mut progress: impl FnMut(&Verdict) + Send,
    ) -> Result<WaitResult, Error> {
        let mut last = Vec::new();
        let watching = async {
            loop {
                let verdict = judge_remains(goal, self.member(node, goal).await?);
                progress(&verdict);
                match verdict {
                    Verdict::Reached => return Ok(WaitResult::Reached),
                    Verdict::Failed(reasons) => return Ok(WaitResult::Failed(reasons)),
                    Verdict::Waiting(reasons) => last = reasons,
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let ended = tokio::time::timeout(timeout, watching).await;
        ended.unwrap_or(Ok(WaitResult::TimedOut(last)))
    }

    /// Returns the node, or `None` when it is not a member. A node that removed itself answers that it has no cluster.
    async fn member(&self, node: &NodeName, goal: NodeGoal) -> Result<Option<NodeRemains>, Error> {
        match self.inspect_remains(node).await {
            Ok(detail) => Ok(Some(detail)),
            Err(Error::Api(e)) if e.code == ErrorCode::UnknownNode => Ok(None),
            Err(Error::Api(e))
                if goal == NodeGoal::Gone && e.code == ErrorCode::ClusterUninitialized =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
