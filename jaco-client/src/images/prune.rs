//! Removes images that no deployment needs any more.

use futures::TryStreamExt as _;
use jaco_model::{
    model::{NodeName, PrunedNode},
    pb,
};

use super::service;
use crate::{Client, Error, retry::Idempotent};

/// # Unneeded images
impl Client {
    /// Removes the images that nothing needs from one node or from all nodes. Returns all images of each node, sorted
    /// by node. With `dry_run`, it removes nothing. A node that does not answer has a report that says so.
    ///
    /// # Errors
    /// `unknown_node`; `permission_denied` unless the caller is an administrator; `version_mismatch` when the node that
    /// answers runs a version without this call.
    pub async fn prune_images(
        &self,
        node: Option<&NodeName>,
        dry_run: bool,
    ) -> Result<Vec<PrunedNode>, Error> {
        let node = node.map(NodeName::to_string).unwrap_or_default();
        let request = pb::PruneImagesRequest { node, dry_run };
        let reports = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).prune(r).await })
            .await?;
        let read = |report: pb::PrunedNode| PrunedNode::try_from(report).map_err(Error::answer);
        let mut reports: Vec<_> = reports
            .map_err(Error::from)
            .and_then(async |report| read(report))
            .try_collect()
            .await?;
        reports.sort_by(|a, b| a.node.cmp(&b.node));
        Ok(reports)
    }
}
