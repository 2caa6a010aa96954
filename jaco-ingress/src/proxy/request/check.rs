//! Sends the check of a route to a replica, in the same way as the request of a client.
//!
//! It skips the route's guards, because the cluster has no credentials for them. It can reach only
//! the service of its own route, and only the status of the response is read.

use std::{sync::Arc, time::Duration};

use http::{HeaderValue, Request, StatusCode, header};
use jaco_model::model::RouteCheck;

use super::{
    RequestContext,
    body::RequestBody,
    forwarded::ClientInfo,
    response::{ProxyRefusal, RequestRecord},
    upstream_protocol,
};
use crate::proxy::{
    Ingress,
    downstream::connection::{ConnectedPeer, HttpServer},
    live::LiveRoute,
    outcomes::RequestOutcome,
    upstream::{self, Outbound},
};

/// The time for a response, unless the route allows less.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why the check of a route has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CheckFailure {
    /// The replica has sent another status than expected.
    #[error("the status is {0}")]
    Status(StatusCode),
    /// No replica has responded.
    #[error("{0}")]
    NoResponse(&'static str),
}

/// Returns a host that a route for this domain matches.
fn choose_host(domain: &str) -> String {
    if domain.is_empty() { "localhost".to_owned() } else { domain.replace('*', "check") }
}

impl Ingress {
    /// Runs the check of the route for a domain and a path. Returns `None` if this node does not
    /// serve the route.
    #[doc(hidden)]
    pub async fn check_route(
        &self,
        domain: &str,
        path: &str,
        check: &RouteCheck,
    ) -> Option<Result<(), CheckFailure>> {
        let live = self.shared.live.load_full();
        let (_, route) =
            live.routes.iter().find(|(key, _)| key.domain == domain && key.path == path)?;

        let server = Arc::new(HttpServer::without_listener(Arc::clone(&self.shared)));
        let peer = Arc::new(ConnectedPeer::for_check(&self.shared)?);
        // An application that expects HTTPS would redirect a request that seems to be plain.
        let client = ClientInfo { address: peer.address.ip(), secure: route.has_certificate };

        let request = Request::get(&check.path)
            .header(header::HOST, choose_host(domain))
            .header(header::USER_AGENT, HeaderValue::from_static("jaco-check"));
        let (head, ()) = request.body(()).ok()?.into_parts();
        let authority = peer.authority.resolve(&head, peer.local_address).ok()?;

        route.counters.begin();
        let mut record = RequestRecord::new(route, client.address, authority, Box::new(head));
        let context = RequestContext { server: &server, peer: &peer, client };
        let status = context.send_check(route, &mut record).await;
        record.status = status.unwrap_or_else(ProxyRefusal::status);

        let result = match status {
            Ok(status) if check.accepts(status.as_u16()) => Ok(()),
            Ok(status) => Err(CheckFailure::Status(status)),
            Err(refusal) => Err(CheckFailure::NoResponse(refusal.message())),
        };

        // A rollout judges replicas by checks too. The route's own counters are about clients.
        record.count_for_replica(match result {
            Ok(()) => RequestOutcome::Served,
            Err(_) => RequestOutcome::Error,
        });
        Some(result)
    }
}

impl RequestContext<'_> {
    async fn send_check(
        &self,
        route: &LiveRoute,
        record: &mut RequestRecord,
    ) -> Result<StatusCode, ProxyRefusal> {
        let options = &route.options;
        let mut outbound = Outbound {
            target: self.rewrite(route, record, None)?,
            body: RequestBody::EMPTY,
            repeatable: true,
            progress: None,
            upgrade: None,
            protocol: upstream_protocol(route, None),
            response_timeout: options
                .timeout
                .map_or(CHECK_TIMEOUT, |timeout| timeout.min(CHECK_TIMEOUT)),
            timers: self.peer.timers.clone(),
        };
        let response = upstream::forward(self.server, route, &mut outbound, record).await?;
        Ok(response.status())
    }
}
