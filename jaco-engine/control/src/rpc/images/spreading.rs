//! Gives an image that a client has sent to other members.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_model::{
    error::ApiError,
    model::{Digest, Node, NodeStatus, runs_on},
    pb,
};
use tokio::sync::oneshot;

use super::members::{FoundImage, ImageSearch, ask, client, others};
use crate::{
    contents::holders,
    rpc::{Api, Membership, nodes::ask::with_time_limit, relay::relayed},
};

/// Time limit for a member to fetch an image from this node.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3600);
/// Number of nodes that have an image after a client has sent it.
const MIN_COPIES: usize = 2;
/// A node sends to no more members at a time.
const MAX_EARLY_COPIES: usize = 2;

/// The copies of one image on other members.
pub(super) struct ImageCopies<'a> {
    pub(super) api: &'a Api,
    pub(super) membership: &'a Membership,
    pub(super) name: &'a str,
    pub(super) platform: &'a str,
}

impl ImageCopies<'_> {
    /// Lets the first members load the image at the same time as this node. They get it under the
    /// name of its `build`, so that its tag moves nowhere if this node's engine refuses it.
    pub(super) async fn start_early(&self, id: &str, build: oneshot::Receiver<String>) {
        let Ok(build) = build.await else { return };
        let ImageSearch { found, silent } = self.search().await;

        let nodes: Vec<_> = if found.is_empty() {
            self.rank_candidates(&silent).into_iter().take(MIN_COPIES - 1).collect()
        } else {
            // A node that has built the image must not get a tag that no cleanup would remove.
            let outdated = found.into_iter().filter(|found| found.image.id != id);
            outdated.map(|found| found.node).take(MAX_EARLY_COPIES).collect()
        };

        let offers = nodes.iter().map(|node| self.request_fetch(node, &build));
        for error in join_all(offers).await.into_iter().filter_map(Result::err) {
            // The member may lack layers that only this node's engine has. `spread` tries again.
            tracing::debug!(image = build, %error, "cannot share an image before it is loaded");
        }
    }

    /// Gives the image to the members that have another one with its name, and to one more if no
    /// other member has it. Returns the nodes that have it, and those that may have another one.
    pub(super) async fn spread(&self) -> Result<pb::PushImageResponse, ApiError> {
        let own = self.api.images()?.find(self.name, self.platform).await?.unwrap_or_default();
        let ImageSearch { found, mut silent } = self.search().await;
        let (same, outdated): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|found| found.image.id == own.id);
        let mut nodes = vec![self.membership.name.to_string()];
        nodes.extend(same.iter().map(|found| found.node.name.to_string()));

        let offers = outdated.iter().map(|found| self.offer(&found.node));
        for (FoundImage { node, .. }, is_taken) in outdated.iter().zip(join_all(offers).await) {
            if is_taken {
                nodes.push(node.name.to_string());
            } else {
                silent.push(Arc::clone(node));
            }
        }

        for node in self.rank_candidates(&silent) {
            if nodes.len() < MIN_COPIES && self.offer(&node).await {
                nodes.push(node.name.to_string());
            }
        }

        let silent_nodes = silent.iter().map(|node| node.name.to_string()).collect();
        Ok(pb::PushImageResponse { nodes, silent_nodes })
    }

    async fn search(&self) -> ImageSearch {
        ask(self.api, others(self.membership), self.name, self.platform).await
    }

    /// Returns the members that can store a copy, in an order that depends on the image's name.
    fn rank_candidates(&self, silent: &[Arc<Node>]) -> Vec<Arc<Node>> {
        let mut candidates = others(self.membership);
        candidates.retain(|node| {
            node.status == NodeStatus::Ready
                && !node.is_ready_without_space()
                && runs_on(self.platform, &node.facts.platform)
                && silent.iter().all(|other| other.id != node.id)
        });

        let ids = candidates.iter().map(|node| node.id).collect();
        let ranked = holders(&Digest::of(self.name.as_bytes()), &ids).into_iter();
        ranked.filter_map(|id| candidates.iter().find(|node| node.id == id).cloned()).collect()
    }

    /// Makes a member fetch the image. Returns false if that fails.
    async fn offer(&self, node: &Node) -> bool {
        let Err(error) = self.request_fetch(node, self.name).await else { return true };
        let image = self.name;
        tracing::warn!(node = %node.name, image, %error, "cannot give an image to a node");
        false
    }

    async fn request_fetch(&self, node: &Node, name: &str) -> Result<(), ApiError> {
        let image = pb::RelayImage { name: name.to_owned(), platform: self.platform.to_owned() };
        let request =
            pb::RelayFetchImage { image: Some(image), node: self.membership.name.to_string() };
        let fetching = async {
            let response = client(self.api, node)?.fetch_image(request).await;
            response.map(drop).map_err(|status| relayed(&node.name, status))
        };
        with_time_limit(FETCH_TIMEOUT, node, fetching).await
    }
}
