//! Handles one request: finds its route, checks access, rewrites headers and bodies, and builds the response.
//! [`upstream::forward`] sends the request to a replica.

pub(super) mod access;
mod auth;
pub(super) mod authority;
pub(super) mod body;
pub(super) mod check;
pub(super) mod compress;
mod cors;
pub(super) mod forwarded;
pub(super) mod hashes;
pub(super) mod headers;
mod policy;
pub(super) mod response;
pub(super) mod upgrade;

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderValue, Method, Request, Response, StatusCode, Uri, Version, header,
    request::Parts,
    uri::{self, PathAndQuery, Scheme},
};
use http_body::Body as _;
use hyper::{body::Incoming, upgrade::OnUpgrade};
use jaco_model::{model::WEBHOOK_PREFIX, sync::LockExt as _};

use self::{
    authority::{INVALID_HOST, RequestAuthority},
    body::RequestBody,
    forwarded::{ClientInfo, ForwardingContext},
    response::{ProxyRefusal, RequestRecord, ResponseBody, redirect, text_response},
    upgrade::ProtocolUpgrade,
};
use super::{
    HTTPS_PORT,
    downstream::{
        connection::{ConnectedPeer, HttpServer},
        stream_counts::StreamGuard,
    },
    health::HEALTH_PATH,
    live::LiveRoute,
    upstream::{self, Outbound},
    webhooks::{self, WebhookReceiver},
};
use crate::route::{UpstreamProtocol, normal, strip_literal, strip_prefix};

const CHALLENGE_PREFIX: &str = "/.well-known/acme-challenge/";
const AMBIGUOUS_PATH: ProxyRefusal = ProxyRefusal::BadRequest("ambiguous path");
/// A gRPC stream sends its head with its first message, and its client sets the deadline. This time stands for no limit.
const GRPC_RESPONSE_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Returns the response to a request.
pub(super) async fn handle_request(
    server: Arc<HttpServer>,
    peer: Arc<ConnectedPeer>,
    stream: Option<StreamGuard>,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    let (head, body) = request.into_parts();
    // Boxed because it is moved often.
    let head = Box::new(head);
    let mut response = match match_request(&server, &peer, &head) {
        Ok(MatchedRequest::Local(response)) => *response,
        Ok(MatchedRequest::Webhook(receiver)) => {
            Box::pin(webhooks::respond(receiver, head, body)).await
        }
        Err(refusal) => {
            tracing::debug!(peer = %peer.address, uri = %head.uri, ?refusal, "request refused");
            refusal.response()
        }
        Ok(MatchedRequest::Route(route, authority)) => {
            route.counters.begin();
            let limits = &server.shared.limits;
            let client =
                forwarded::resolve_client(&head.headers, peer.address.ip(), peer.secure, |ip| {
                    limits.trusts(ip)
                });
            let mut record = Box::new(RequestRecord::new(&route, client.address, authority, head));
            let context = RequestContext { server: &server, peer: &peer, client };
            let mut response = if !client.secure && route.requires_https {
                redirect_to_https(
                    &record.authority,
                    context.https_port(&record.authority),
                    &record.request.uri,
                )
            } else {
                context.serve(&route, body, &mut record).await
            };
            record.conclude(response.status());
            response.body_mut().attach_record(record);
            response
        }
    };
    match stream {
        Some(stream) => response.body_mut().attach_stream(stream),
        None if server.shared.retirement.asks_to_close()
            && response.status() != StatusCode::SWITCHING_PROTOCOLS =>
        {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(header::CONNECTION, close);
        }
        None => {}
    }
    response
}

enum MatchedRequest {
    /// The route, with the authority of the request.
    Route(Arc<LiveRoute>, Arc<RequestAuthority>),
    /// The response to an HTTP-01 challenge or a health check. Such a request is never forwarded.
    Local(Box<Response<ResponseBody>>),
    /// The webhook of a Git repository. It arrives even if the site is broken or guarded.
    Webhook(Arc<dyn WebhookReceiver>),
}

fn match_request(
    server: &HttpServer,
    peer: &ConnectedPeer,
    request: &Parts,
) -> Result<MatchedRequest, ProxyRefusal> {
    // Load balancers send any host, or none.
    if request.uri.path() == HEALTH_PATH {
        return Ok(MatchedRequest::Local(Box::new(server.shared.health.respond())));
    }
    if request.uri.path().starts_with(WEBHOOK_PREFIX)
        && let Some(receiver) = server.shared.webhooks.lock_anyway().clone()
    {
        return Ok(MatchedRequest::Webhook(receiver));
    }

    let authority = peer.authority.resolve(request, peer.local_address)?;
    if matches!(request.method, Method::CONNECT | Method::TRACE) {
        return Err(ProxyRefusal::Method);
    }
    let written = match request.uri.path() {
        "*" => "/",
        path => path,
    };
    let path = normal(written);
    let live = server.shared.live.load();
    let route = live.find_route(&authority.host, &path);
    match path.strip_prefix(CHALLENGE_PREFIX).map(|token| live.config.challenges.get(token)) {
        Some(Some(answer)) => {
            return Ok(MatchedRequest::Local(Box::new(challenge_response(answer))));
        }
        // A service that terminates TLS obtains its own certificates.
        Some(None) if !route.is_some_and(|route| route.passes_tls()) => {
            return Err(ProxyRefusal::NoChallenge);
        }
        _ => {}
    }
    let route = route.ok_or(ProxyRefusal::NoRoute)?;

    // Servers disagree on whether `/admin/.` is `/admin` or `/admin/`.
    let has_gained_slash = path.ends_with('/') && !written.ends_with('/');
    if (has_gained_slash && live.depends_on_final_slash(route, &authority.host, &path))
        || live.bypasses_other_route(route, &authority.host, &path)
    {
        return Err(AMBIGUOUS_PATH);
    }
    Ok(MatchedRequest::Route(Arc::clone(route), authority))
}

fn challenge_response(text: &str) -> Response<ResponseBody> {
    let mut response = text_response(StatusCode::OK, "");
    *response.body_mut() = ResponseBody::from_bytes(Bytes::from(text.to_owned()));
    let octets = HeaderValue::from_static("application/octet-stream");
    response.headers_mut().insert(header::CONTENT_TYPE, octets);
    response
}

struct RequestContext<'a> {
    server: &'a Arc<HttpServer>,
    peer: &'a Arc<ConnectedPeer>,
    client: ClientInfo,
}

/// The way in which a request is answered. It is decided without waiting, so that the state of a waiting request stays
/// small.
enum RequestPlan {
    /// Sends this response without asking a replica.
    Respond(Box<Response<ResponseBody>>),
    /// Forwards the request to a replica. `gzip` is true if the response may be compressed.
    Forward { outbound: Outbound, gzip: bool },
}

impl RequestContext<'_> {
    async fn respond(
        &self,
        route: &LiveRoute,
        mut plan: RequestPlan,
        record: &mut RequestRecord,
    ) -> Result<Response<ResponseBody>, ProxyRefusal> {
        match plan {
            RequestPlan::Respond(response) => Ok(*response),
            RequestPlan::Forward { ref mut outbound, gzip } => {
                let response = upstream::forward(self.server, route, outbound, record).await?;
                Ok(finish_response(self.server, route, &record.request.method, gzip, response))
            }
        }
    }

    /// Prepares a request that has passed all checks of access.
    fn plan(
        &self,
        route: &LiveRoute,
        body: Incoming,
        record: &mut RequestRecord,
    ) -> Result<RequestPlan, ProxyRefusal> {
        let options = &*route.options;
        let head = &mut record.request;
        if let Some(to) = &options.redirect {
            let path = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
            let path = if to.keep_path { path } else { "" };
            let status = if to.permanent {
                StatusCode::PERMANENT_REDIRECT
            } else {
                StatusCode::TEMPORARY_REDIRECT
            };
            let response = redirect(status, &format!("{}{path}", to.to));
            return Ok(RequestPlan::Respond(Box::new(response)));
        }
        if options.max_body.is_some_and(|most| body.size_hint().lower() > most) {
            return Err(ProxyRefusal::TooLarge);
        }
        let on_upgrade = head.extensions.remove::<OnUpgrade>();
        let upgrade = (head.version == Version::HTTP_11)
            .then(|| headers::requested_upgrade(&head.headers).zip(on_upgrade))
            .flatten()
            .map(|(protocol, on_upgrade)| {
                Box::new(ProtocolUpgrade { protocol, on_upgrade, peer: Arc::clone(self.peer) })
            });
        let gzip = options.compress && compress::accepts_gzip(&head.headers);
        let target = self.rewrite(route, record, upgrade.as_deref())?;
        let limits = &self.server.shared.limits;
        let protocol = upstream_protocol(route, upgrade.as_deref());
        // In a gRPC call both sides may be silent before the first response.
        let is_grpc =
            protocol == UpstreamProtocol::H2c && headers::is_grpc(&record.request.headers);
        let pause = (!is_grpc).then_some(limits.body_time);
        let mut body = RequestBody::new(body, options.max_body, pause);
        if route.policy.identity_headers.is_some() {
            body.drop_trailers();
        }
        let outbound = Outbound {
            target,
            repeatable: record.request.method.is_idempotent()
                && body.is_empty()
                && upgrade.is_none(),
            progress: body.progress(),
            body,
            protocol,
            upgrade,
            response_timeout: options.timeout.unwrap_or(if is_grpc {
                GRPC_RESPONSE_TIMEOUT
            } else {
                limits.answer_time
            }),
            timers: self.peer.timers.clone(),
        };

        // Without a timeout, the service may be silent on purpose.
        record.is_awaited = outbound.response_timeout < GRPC_RESPONSE_TIMEOUT;
        record.upload.clone_from(&outbound.progress);
        Ok(RequestPlan::Forward { outbound, gzip })
    }

    /// Returns the port at which the client reaches HTTPS.
    fn https_port(&self, authority: &RequestAuthority) -> u16 {
        let shared = &self.server.shared;
        // If the client has written another port than that of the listener, something in front of this node translates
        // ports, and those of this node mean nothing to the client.
        let is_direct = authority.port() == Some(self.peer.local_address.port());
        let found = || if is_direct { shared.https_port.load(Relaxed) } else { HTTPS_PORT };
        shared.limits.https_port.unwrap_or_else(found)
    }

    /// Rewrites the request for the replica. Returns the request target if it differs from the client's.
    fn rewrite(
        &self,
        route: &LiveRoute,
        record: &mut RequestRecord,
        upgrade: Option<&ProtocolUpgrade>,
    ) -> Result<Option<Uri>, ProxyRefusal> {
        let options = &*route.options;
        let RequestRecord { request, authority, forwarding_headers, .. } = record;
        let strips = options.strip_path && !route.prefix.is_empty();
        let http2 = upstream_protocol(route, upgrade) == UpstreamProtocol::H2c;
        let strip = strips.then_some(route);
        let target = rewrite_target(&request.uri, authority, strip, http2)?;
        request.extensions.clear();
        let map = &mut request.headers;
        let takes_trailers = headers::strip_hop_by_hop(map);
        *forwarding_headers = forwarded::write_forwarding_headers(
            map,
            &ForwardingContext {
                peer: &self.peer.address_value,
                trusted: self.peer.trusted,
                client: self.client,
                authority: &authority.raw,
                prefix: strip.map(|route| &*route.prefix),
                random: rand::random(),
            },
        );
        if route.access.requires_password() && !route.forwards_password() {
            map.remove(header::AUTHORIZATION);
        }
        if !http2 {
            headers::join_cookies(map);
            if takes_trailers {
                map.insert(header::CONNECTION, HeaderValue::from_static("te"));
            }
            if let Some(upgrade) = upgrade {
                map.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
                map.insert(header::UPGRADE, upgrade.protocol.clone());
            }
        }
        if http2 || !options.request_headers.is_empty() {
            forwarding_headers.move_into(map);
        }
        if http2 {
            map.remove(header::HOST);
        }
        options.request_headers.apply(map);
        Ok(target)
    }
}

/// Returns the protocol that is used with the replica.
fn upstream_protocol(route: &LiveRoute, upgrade: Option<&ProtocolUpgrade>) -> UpstreamProtocol {
    if upgrade.is_some() || route.has_upstream_tls() {
        UpstreamProtocol::Http1
    } else {
        route.options.protocol
    }
}

fn redirect_to_https(authority: &RequestAuthority, port: u16, uri: &Uri) -> Response<ResponseBody> {
    let path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let path = if path == "*" { "/" } else { path };
    let host = &authority.host;
    // An IPv6 address needs brackets in a URL.
    let (open, close) = if host.contains(':') { ("[", "]") } else { ("", "") };
    let port = if port == HTTPS_PORT { String::new() } else { format!(":{port}") };
    let to = format!("https://{open}{host}{close}{port}{path}");
    redirect(StatusCode::PERMANENT_REDIRECT, &to)
}

/// Returns the request target for the replica, if it differs from the client's. Only HTTP/2 includes the authority.
fn rewrite_target(
    uri: &Uri,
    authority: &RequestAuthority,
    strip: Option<&LiveRoute>,
    http2: bool,
) -> Result<Option<Uri>, ProxyRefusal> {
    let path = match (uri.path_and_query(), strip) {
        (Some(path), Some(route)) => strip_route_prefix(path, route)?,
        _ if !http2 => return Ok(None),
        (Some(path), None) => path.clone(),
        (None, _) => PathAndQuery::from_static("/"),
    };
    if !http2 {
        return Ok(Some(Uri::from(path)));
    }
    let mut parts = uri::Parts::default();
    parts.scheme = Some(Scheme::HTTP);
    parts.authority =
        Some(uri::Authority::try_from(authority.raw.as_bytes()).map_err(|_| INVALID_HOST)?);
    parts.path_and_query = Some(path);
    let target = Uri::from_parts(parts);
    target.map(Some).map_err(|_| ProxyRefusal::BadRequest("invalid path"))
}

/// Turns the response of a replica into the response for the client.
fn finish_response(
    server: &HttpServer,
    route: &LiveRoute,
    method: &Method,
    gzip: bool,
    mut response: Response<ResponseBody>,
) -> Response<ResponseBody> {
    let options = &*route.options;
    // The client of an event stream opens it again by itself. A stream that answers a `POST` is different: it has an end.
    if method == Method::GET
        && response.body().size_hint().exact().is_none()
        && headers::is_event_stream(response.headers())
    {
        response.body_mut().end_early(server.stopping());
    }
    if gzip {
        let length = response.body().size_hint().exact();
        let status = response.status();
        let headers = response.headers_mut();
        if compress::is_compressible(method, status, headers, length) {
            compress::mark_compressed(headers);
            response = response.map(ResponseBody::into_compressed);
        }
    }
    if options.compress {
        response.headers_mut().append(header::VARY, HeaderValue::from_static("accept-encoding"));
    }
    options.response_headers.apply(response.headers_mut());
    response
}

fn strip_route_prefix(
    path: &PathAndQuery,
    route: &LiveRoute,
) -> Result<PathAndQuery, ProxyRefusal> {
    let rest = if route.literal_path().is_some() {
        strip_literal(path.path(), &route.prefix).ok_or(AMBIGUOUS_PATH)?
    } else {
        strip_prefix(path.path(), &route.prefix)
    };
    let text = match path.query() {
        Some(query) => format!("{rest}?{query}"),
        None => rest.into_owned(),
    };
    text.try_into().map_err(|_| ProxyRefusal::BadRequest("invalid path"))
}
