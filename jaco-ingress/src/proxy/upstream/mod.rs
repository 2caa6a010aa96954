//! Sends a request to a replica: chooses the replica, takes a connection from its pool, and retries after a failure.
//!
//! Retries a request only if nothing was sent yet, or if it is idempotent and has no body. At most two other replicas
//! are tried.

pub(super) mod choose;
pub(super) mod endpoint;
pub(super) mod http1;
pub(super) mod http2;
pub(super) mod pool;
mod tls;

use std::{
    future::Future,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use http::{HeaderValue, Request, Response, StatusCode, Uri, Version, header, request::Parts};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use self::{
    endpoint::{InFlight, UpstreamReplica},
    http2::{Http2Body, Http2Connection},
    pool::{ConnectError, ConnectionRequirements, UpstreamConnection},
};
use super::{
    deadline_timer::TimerPool,
    downstream::connection::HttpServer,
    live::LiveRoute,
    outcomes::RequestOutcome,
    request::{
        body::{RequestBody, UploadProgress},
        headers,
        response::{Exchange, ProxyRefusal, RequestRecord, ResponseBody, UpstreamBody},
        upgrade::{self, ProtocolUpgrade},
    },
};
use crate::route::{Sticky, UpstreamProtocol};

/// The largest number of replicas that are tried for one request or connection.
const MAX_REPLICAS: usize = 3;
/// The largest number of retries with one replica after it had closed an idle connection.
const MAX_STALE_RETRIES: usize = 2;

/// A request that is ready to be sent to a replica.
pub(super) struct Outbound {
    /// The request target, if it differs from the client's.
    pub(super) target: Option<Uri>,
    /// The body. It is taken when the request is sent and put back if nothing was sent.
    pub(super) body: RequestBody,
    /// True if the request can be sent twice without harm.
    pub(super) repeatable: bool,
    pub(super) progress: Option<Arc<UploadProgress>>,
    pub(super) upgrade: Option<Box<ProtocolUpgrade>>,
    pub(super) protocol: UpstreamProtocol,
    pub(super) response_timeout: Duration,
    pub(super) timers: TimerPool,
}

/// A failed attempt to send a request.
struct FailedAttempt {
    /// True if the request can be sent to another replica.
    retryable: bool,
    refusal: ProxyRefusal,
}

impl endpoint::UpstreamReplicas {
    /// Opens a TCP connection to one of the replicas. Calls `on_error` for each one that cannot be reached.
    pub(crate) async fn connect(
        &self,
        timeout: Duration,
        on_error: impl Fn(),
    ) -> Option<(tokio::net::TcpStream, InFlight)> {
        let mut tried = Vec::new();
        while tried.len() < MAX_REPLICAS {
            let (_, in_flight) = self.choose(&tried)?;
            match in_flight.0.dial(timeout).await {
                Ok(stream) => return Some((stream, in_flight)),
                Err(error) => {
                    on_error();
                    let upstream = in_flight.0.address;
                    let reason = &error as &dyn std::error::Error;
                    tracing::debug!(%upstream, reason, "cannot connect to the replica");
                    tried.push(upstream);
                }
            }
        }
        None
    }
}

/// Sends the request to a replica of the route and returns its response.
pub(super) async fn forward(
    server: &Arc<HttpServer>,
    route: &LiveRoute,
    outbound: &mut Outbound,
    record: &mut RequestRecord,
) -> Result<Response<ResponseBody>, ProxyRefusal> {
    if route.replicas.is_empty() {
        return Err(ProxyRefusal::NoReplica);
    }
    let cookie_tag =
        route.sticky_cookie().and_then(|name| find_cookie(&record.request.headers, name));
    let mut tried: Vec<SocketAddr> = Vec::new();
    let mut refusal = ProxyRefusal::NoReplica;
    let mut pending_tag = cookie_tag.clone();
    while tried.len() < MAX_REPLICAS {
        let sticky_replica = pending_tag.take().and_then(|tag| {
            route.replicas.find_reachable(|replica| replica.tag.as_deref() == Some(&*tag))
        });
        let chosen = sticky_replica.or_else(|| match route.options.sticky {
            Some(Sticky::Address) => route.replicas.choose_for_client(record.client, &tried),
            _ => route.replicas.choose(&tried),
        });
        let Some((replica, in_flight)) = chosen else { break };
        let address = replica.endpoint.address;
        record.replica = Some(address);
        record.endpoint = Some(Arc::clone(&replica.endpoint));
        if !tried.is_empty() {
            route.counters.retries.fetch_add(1, Relaxed);
        }
        let tag = replica.tag.clone().filter(|tag| cookie_tag.as_deref() != Some(tag));
        let can_move = outbound.repeatable && !replica.local;
        let result = {
            let attempt =
                pin!(send_to_replica(server, route, replica, in_flight, outbound, record));
            if can_move {
                replica.endpoint.unless_avoided(attempt).await
            } else {
                Some(attempt.await)
            }
        };
        match result
            .unwrap_or(Err(FailedAttempt { retryable: true, refusal: ProxyRefusal::Unreachable }))
        {
            Ok(mut response) => {
                if let (Some(name), Some(tag)) = (route.sticky_cookie(), tag) {
                    set_sticky_cookie(&mut response, name, &tag, route);
                }
                return Ok(response);
            }
            Err(failed) => {
                refusal = failed.refusal;
                // The network or the replica's node may be at fault, which says nothing about
                // its version.
                if refusal == ProxyRefusal::Unreachable {
                    record.endpoint = None;
                }
                if !failed.retryable {
                    break;
                }
                record.count_for_replica(RequestOutcome::Error);
                tried.push(address);
            }
        }
    }
    Err(refusal)
}

/// Sends the request to one replica.
async fn send_to_replica(
    server: &Arc<HttpServer>,
    route: &LiveRoute,
    replica: &UpstreamReplica,
    in_flight: InFlight,
    outbound: &mut Outbound,
    record: &mut RequestRecord,
) -> Result<Response<ResponseBody>, FailedAttempt> {
    let limits = &server.shared.limits;
    let endpoint = &replica.endpoint;
    for stale in 0..=MAX_STALE_RETRIES {
        let requirements = ConnectionRequirements {
            protocol: outbound.protocol,
            tls: route.has_upstream_tls(),
            // An upgrade cannot be retried, so it gets a new connection.
            fresh: stale > 0 || outbound.upgrade.is_some(),
            verify_open: !outbound.repeatable,
        };
        let (connection, reused) = match endpoint.acquire(requirements, limits.connect_time).await {
            Ok(connection) => connection,
            Err(error) => {
                route.counters.upstream_errors.fetch_add(1, Relaxed);
                let reason = &error as &dyn std::error::Error;
                tracing::debug!(
                    replica = %replica.id,
                    node = %replica.node,
                    reason,
                    "cannot connect to the replica"
                );
                let refusal = match error {
                    ConnectError::Tls(_) => ProxyRefusal::NoTls,
                    _ => ProxyRefusal::Unreachable,
                };
                return Err(FailedAttempt { retryable: true, refusal });
            }
        };
        let mut failed = match send(server, connection, outbound, record).await {
            Ok((response, upload)) => {
                if let Some(progress) = &outbound.progress {
                    progress.mark_answered();
                }
                let upgrade = outbound.upgrade.take();
                return accept_response(server, response, upload, in_flight, upgrade)
                    .map_err(|refusal| FailedAttempt { retryable: false, refusal });
            }
            Err(failed) => failed,
        };
        if let Some(fault) = outbound.progress.as_ref().and_then(|progress| progress.fault()) {
            return Err(FailedAttempt { retryable: false, refusal: fault.into() });
        }
        failed.retryable |= outbound.repeatable && failed.refusal != ProxyRefusal::TimedOut;
        // A replica may close an idle connection at any time. That is not a failure of the replica.
        if !(failed.retryable && reused && stale < MAX_STALE_RETRIES) {
            route.counters.upstream_errors.fetch_add(1, Relaxed);
            return Err(failed);
        }
    }
    Err(FailedAttempt { retryable: false, refusal: ProxyRefusal::Broken })
}

/// Sends the rest of the request body after the response has started.
type UploadTask = Option<AbortOnDropHandle<()>>;

/// Sends the request over a connection and waits for the head of the response.
async fn send(
    server: &HttpServer,
    connection: UpstreamConnection,
    outbound: &mut Outbound,
    record: &mut RequestRecord,
) -> Result<(Response<UpstreamBody>, UploadTask), FailedAttempt> {
    match connection {
        UpstreamConnection::Http1(connection) => {
            let head = &mut *record.request;
            let request = http1::RequestHead {
                method: &head.method,
                target: outbound.target.as_ref().unwrap_or(&head.uri),
                headers: &mut head.headers,
                forwarding_headers: record.forwarding_headers.lines(),
            };
            let exchange = pin!(http1::exchange(connection, request, &mut outbound.body));
            let limit = (&outbound.timers, outbound.response_timeout);
            match await_response(exchange, outbound.progress.as_deref(), limit).await? {
                Ok(http1::StartedResponse { response, upload }) => {
                    let upload = upload.map(|upload| server.spawn_upload(upload));
                    Ok((response.map(UpstreamBody::Http1), upload))
                }
                Err(failure) => Err(fail_exchange(failure.unsent, &failure.error)),
            }
        }
        // Boxed: otherwise every request would reserve memory that few requests need.
        UpstreamConnection::Http2(connection) => {
            let response = Box::pin(send_http2(connection, outbound, &record.request)).await?;
            Ok((response.map(UpstreamBody::Http2), None))
        }
    }
}

async fn send_http2(
    connection: Http2Connection,
    outbound: &mut Outbound,
    head: &Parts,
) -> Result<Response<Http2Body>, FailedAttempt> {
    let Http2Connection { mut sender, stream } = connection;
    let mut body = std::mem::replace(&mut outbound.body, RequestBody::EMPTY);
    body.hold_stream(stream.clone());
    let mut request = Request::from_parts(head.clone(), body);
    *request.version_mut() = Version::HTTP_2;
    if let Some(target) = &outbound.target {
        request.uri_mut().clone_from(target);
    }
    let response = pin!(sender.try_send_request(request));
    let limit = (&outbound.timers, outbound.response_timeout);
    match await_response(response, outbound.progress.as_deref(), limit).await? {
        Ok(response) => Ok(response.map(|body| Http2Body::new(body, stream))),
        Err(mut error) => {
            let unsent = error.take_message();
            let retryable = unsent.is_some();
            if let Some(request) = unsent {
                outbound.body = request.into_body();
            }
            Err(fail_exchange(retryable, error.error()))
        }
    }
}

fn fail_exchange(retryable: bool, reason: &(dyn std::error::Error + 'static)) -> FailedAttempt {
    tracing::debug!(reason, retryable, "request to the replica failed");
    FailedAttempt { retryable, refusal: ProxyRefusal::Broken }
}

/// Waits for a response. Fails if it does not arrive within `response_timeout` after the last part of the request was
/// sent. The time in which the client does not send is not counted: [`RequestBody`] limits it.
async fn await_response<T>(
    mut response: Pin<&mut impl Future<Output = T>>,
    progress: Option<&UploadProgress>,
    (timers, response_timeout): (&TimerPool, Duration),
) -> Result<T, FailedAttempt> {
    let mut last = Instant::now();
    loop {
        tokio::select! {
            biased;
            response = response.as_mut() => return Ok(response),
            () = timers.start(last + response_timeout) => {}
        }
        match progress {
            Some(progress) if progress.awaits_client() => last = Instant::now(),
            Some(progress) if progress.last_activity() > last => last = progress.last_activity(),
            _ => return Err(FailedAttempt { retryable: false, refusal: ProxyRefusal::TimedOut }),
        }
    }
}

/// Converts the response of a replica into the response for the client.
fn accept_response(
    server: &Arc<HttpServer>,
    response: Response<UpstreamBody>,
    upload: UploadTask,
    in_flight: InFlight,
    upgrade: Option<Box<ProtocolUpgrade>>,
) -> Result<Response<ResponseBody>, ProxyRefusal> {
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let upgrade = upgrade.ok_or(ProxyRefusal::Broken)?;
        return upgrade::switch_protocols(server, response, in_flight, *upgrade);
    }
    let mut response =
        response.map(|body| ResponseBody::from_exchange(Exchange::new(body, in_flight, upload)));
    headers::strip_hop_by_hop(response.headers_mut());
    Ok(response)
}

/// Sets the cookie that keeps the client on this replica.
fn set_sticky_cookie(
    response: &mut Response<ResponseBody>,
    name: &str,
    tag: &str,
    route: &LiveRoute,
) {
    let path = route.cookie_path();
    let secure = if route.has_certificate { "; Secure" } else { "" };
    let cookie = format!("{name}={tag}; Path={path}; HttpOnly; SameSite=Lax{secure}");
    if let Ok(cookie) = HeaderValue::from_bytes(cookie.as_bytes()) {
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
}

fn find_cookie(headers: &http::HeaderMap, name: &str) -> Option<String> {
    let lines = headers.get_all(header::COOKIE).into_iter();
    let mut pairs = lines.filter_map(|v| v.to_str().ok()).flat_map(|line| line.split(';'));
    pairs.find_map(|pair| {
        let (key, value) = pair.trim().split_once('=')?;
        (key == name).then(|| value.to_owned())
    })
}
