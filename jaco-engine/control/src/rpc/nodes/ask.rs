//! Asks nodes within a time limit.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::Node,
};

/// The result of a request to several nodes.
pub(crate) struct NodeAnswers<T> {
    /// The answers, in the order of the nodes.
    pub(crate) answers: Vec<(Arc<Node>, T)>,
    /// The nodes that failed or did not answer in time.
    pub(crate) silent: Vec<Arc<Node>>,
}

/// Asks all these nodes at once. `subject` names the request in the log.
pub(crate) async fn ask_all<'a, T, F: Future<Output = Result<T, ApiError>>>(
    nodes: &'a [Arc<Node>],
    limit: Duration,
    subject: &str,
    ask: impl Fn(&'a Arc<Node>) -> F,
) -> NodeAnswers<T> {
    let asked: Vec<_> = nodes.iter().map(|node| with_time_limit(limit, node, ask(node))).collect();
    let mut answers = Vec::new();
    let mut silent = Vec::new();
    for (node, answer) in nodes.iter().zip(join_all(asked).await) {
        match answer {
            Ok(answer) => answers.push((Arc::clone(node), answer)),
            Err(error) => {
                tracing::debug!(node = %node.name, subject, %error, "a node did not answer");
                silent.push(Arc::clone(node));
            }
        }
    }
    NodeAnswers { answers, silent }
}

/// Waits for the answer of one node.
///
/// # Errors
/// `node_unreachable` after the time limit, or the node's own error.
pub(crate) async fn with_time_limit<T>(
    limit: Duration,
    node: &Node,
    asked: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    tokio::time::timeout(limit, asked).await.unwrap_or_else(|_| {
        let message = format!("node {} did not respond within {} s", node.name, limit.as_secs());
        Err(ApiError::new(ErrorCode::NodeUnreachable, message))
    })
}
