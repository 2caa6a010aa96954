//! Passes the webhooks of Git forges to the node, which verifies them.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use http::{HeaderMap, Method, Response, StatusCode, request::Parts};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use jaco_model::model::WEBHOOK_PREFIX;

use super::request::response::{ResponseBody, text_response};

/// Forges give up after this time.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// The receiver of webhooks.
#[async_trait]
pub trait WebhookReceiver: Send + Sync + std::fmt::Debug {
    /// Handles the webhook of a repository, and returns the status of the response.
    async fn receive(
        &self,
        repo: &str,
        headers: &HeaderMap,
        body: BoxStream<'static, io::Result<Bytes>>,
    ) -> StatusCode;
}

pub(super) async fn respond(
    receiver: Arc<dyn WebhookReceiver>,
    head: Box<Parts>,
    body: Incoming,
) -> Response<ResponseBody> {
    let repo = head.uri.path().trim_start_matches(WEBHOOK_PREFIX).trim_end_matches('/');
    let body = body.into_data_stream().map_err(io::Error::other).boxed();
    let status = if head.method == Method::POST {
        let handled =
            tokio::time::timeout(WEBHOOK_TIMEOUT, receiver.receive(repo, &head.headers, body));
        handled.await.unwrap_or(StatusCode::REQUEST_TIMEOUT)
    } else {
        StatusCode::METHOD_NOT_ALLOWED
    };

    // Forges show this text in their list of deliveries.
    let text = match status {
        StatusCode::UNAUTHORIZED => "wrong secret, or no such repository",
        _ => status.canonical_reason().unwrap_or_default(),
    };
    text_response(status, text)
}
