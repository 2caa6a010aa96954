//! Waits for a node and shows on standard error what it is waiting for.

use std::time::Duration;

use jaco_client::{Client, NodeGoal, Verdict, WaitResult};
use jaco_model::model::NodeName;

use crate::{error::Error, output::Output};

/// Waits until `node` has reached `goal`. Prints each new reason why it has not.
///
/// # Errors
/// When the goal is not reached, with the reasons.
pub(crate) async fn wait(
    node: &NodeName,
    goal: NodeGoal,
    limit: Duration,
    client: &Client,
    out: &Output,
) -> Result<(), Error> {
    let stderr = out.stderr();
    let mut reported = Vec::new();
    let progress = |verdict: &Verdict| {
        if let Verdict::Waiting(reasons) = verdict {
            for r in reasons.iter().filter(|r| !reported.contains(*r)) {
                stderr.say(r);
            }
            reported.clone_from(reasons);
        }
    };
    match client.wait_for_node(node, goal, limit, progress).await? {
        WaitResult::Reached => Ok(()),
        WaitResult::Failed(reasons) => {
            Err(Error::NodeNotReached { node: node.clone(), goal, reasons })
        }
        WaitResult::TimedOut(reasons) => {
            Err(Error::NodeNotInTime { node: node.clone(), goal, after: limit, reasons })
        }
    }
}
