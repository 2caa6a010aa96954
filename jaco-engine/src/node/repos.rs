//! Connects the part that deploys from Git repositories with the API and the ingress.

use std::{
    io,
    sync::{Arc, Weak},
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use http::{HeaderMap, StatusCode};
use jaco_control::{repos::NodeRepos, rpc::Membership};
use jaco_ingress::proxy::WebhookReceiver;

use super::{parts::NodeParts, tasks::BackgroundTasks};

pub(super) fn start(node: &NodeParts, membership: &Arc<Membership>, background: &BackgroundTasks) {
    let repos = Arc::new(NodeRepos::new(
        Arc::clone(&node.api),
        Arc::clone(membership),
        node.server.clone(),
        Arc::clone(&node.dependencies.repo_tools),
        node.data_dir.build_logs(),
    ));
    node.dependencies.repos.send_replace(Arc::downgrade(&repos));

    let receiver = Arc::new(RepoWebhooks(Arc::downgrade(&repos)));
    node.dependencies.node_ingress.ingress.set_webhook_receiver(receiver);
    background.spawn(repos.run());
}

#[derive(Debug)]
struct RepoWebhooks(Weak<NodeRepos>);

#[async_trait]
impl WebhookReceiver for RepoWebhooks {
    async fn receive(
        &self,
        repo: &str,
        headers: &HeaderMap,
        body: BoxStream<'static, io::Result<Bytes>>,
    ) -> StatusCode {
        match self.0.upgrade() {
            Some(repos) => repos.receive_webhook(repo, headers, body).await,
            None => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}
