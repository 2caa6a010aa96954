//! Checks this node's data plane for the API.
//!
//! A trait for the part of the node that knows its firewall, mesh and bridges.

use async_trait::async_trait;
use jaco_model::model::Finding;

/// Checks the data plane of this node.
#[async_trait]
pub trait Doctor: Send + Sync {
    /// Checks everything and reports what is broken, with its cause and a fix. With `repair`, repairs what it can and
    /// checks it again. Takes some seconds at most, even if something does not answer. A check of something that this
    /// node does not have is reported as skipped.
    async fn diagnose(&self, repair: bool) -> Vec<Finding>;
}
