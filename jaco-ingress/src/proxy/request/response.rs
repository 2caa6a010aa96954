//! Defines response bodies and the responses that the proxy generates itself.

use std::{
    fmt,
    future::Future as _,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header, request::Parts};
use http_body::{Body, Frame, SizeHint};
use tokio::time::Instant;
use tokio_util::{sync::WaitForCancellationFutureOwned, task::AbortOnDropHandle};

use super::{
    authority::RequestAuthority,
    body::{BodyFault, UploadProgress},
    compress::Gzip,
    forwarded::ForwardingHeaders,
};
use crate::proxy::{
    ACCESS_LOG, UpstreamEndpoint,
    downstream::stream_counts::StreamGuard,
    live::LiveRoute,
    outcomes::RequestOutcome,
    upstream::{endpoint::InFlight, http1, http2},
};

/// A client that disconnects sooner has just changed its mind.
const MIN_ABANDONED_TIME: Duration = Duration::from_millis(1500);

/// The body of a response to a client.
pub(crate) struct ResponseBody {
    source: BodySource,
    /// Boxed because the body is moved often.
    record: Option<Box<RequestRecord>>,
    /// Counts the request on its HTTP/2 connection.
    stream: Option<StreamGuard>,
}

enum BodySource {
    /// A body that the proxy generated.
    Local(Option<Bytes>),
    /// The body of a replica's response.
    Upstream(Exchange),
    /// The body of a replica's response, compressed while it is forwarded.
    Compressed(Exchange, Box<Gzip>),
}

impl fmt::Debug for ResponseBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseBody").finish_non_exhaustive()
    }
}

/// The body of a replica's response.
#[derive(Debug)]
pub(crate) enum UpstreamBody {
    Http1(http1::Http1Body),
    Http2(http2::Http2Body),
}

/// The reason for which the body of a replica's response is incomplete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpstreamBodyError {
    #[error(transparent)]
    Http1(#[from] http1::Http1Error),
    #[error(transparent)]
    Http2(#[from] hyper::Error),
}

/// The receiving half of an exchange with a replica.
pub(crate) struct Exchange {
    body: UpstreamBody,
    in_flight: InFlight,
    /// Sends the rest of the request. Dropping it after the response cancels the upload, which is not needed any more.
    _upload: Option<AbortOnDropHandle<()>>,
    /// Ends the body before the replica does. `None` for most responses.
    early_end: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

impl Exchange {
    pub(crate) fn new(
        body: UpstreamBody,
        in_flight: InFlight,
        upload: Option<AbortOnDropHandle<()>>,
    ) -> Self {
        let mut exchange = Self { body, in_flight, _upload: upload, early_end: None };
        exchange.release_connection();
        exchange
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, UpstreamBodyError>>> {
        if let Some(end) = &mut self.early_end
            && end.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(None);
        }
        Poll::Ready(match &mut self.body {
            UpstreamBody::Http1(body) => {
                let frame = ready!(body.poll(cx));
                self.release_connection();
                frame.map(|frame| frame.map_err(Into::into))
            }
            UpstreamBody::Http2(body) => {
                let frame = ready!(Pin::new(&mut body.incoming).poll_frame(cx));
                frame.map(|frame| frame.map_err(Into::into))
            }
        })
    }

    /// Returns the connection to the pool as soon as the whole response was read.
    fn release_connection(&mut self) {
        if let UpstreamBody::Http1(body) = &mut self.body
            && let Some(connection) = body.take_connection()
        {
            self.in_flight.0.release_connection(connection);
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.body {
            UpstreamBody::Http1(body) => body.has_ended(),
            UpstreamBody::Http2(body) => body.incoming.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.body {
            UpstreamBody::Http1(body) => body.size_hint(),
            UpstreamBody::Http2(body) => body.incoming.size_hint(),
        }
    }
}

/// Describes one request. Counts and logs it when it is dropped, after its response was sent or cancelled.
pub(crate) struct RequestRecord {
    pub(crate) route: Arc<LiveRoute>,
    pub(crate) began: Instant,
    pub(crate) client: std::net::IpAddr,
    pub(crate) authority: Arc<RequestAuthority>,
    /// The request. Its headers are removed when a response arrives.
    pub(crate) request: Box<Parts>,
    /// The forwarding headers that the replica gets.
    pub(crate) forwarding_headers: ForwardingHeaders,
    pub(crate) replica: Option<std::net::SocketAddr>,
    /// The replica for which the outcome counts, until it has been counted.
    pub(crate) endpoint: Option<Arc<UpstreamEndpoint>>,
    /// True while the client can expect a response soon.
    pub(crate) is_awaited: bool,
    /// The progress of the request's body, if it has one.
    pub(crate) upload: Option<Arc<UploadProgress>>,
    pub(crate) status: StatusCode,
    pub(crate) bytes: u64,
}

impl RequestRecord {
    pub(crate) fn new(
        route: &Arc<LiveRoute>,
        client: std::net::IpAddr,
        authority: Arc<RequestAuthority>,
        request: Box<Parts>,
    ) -> Self {
        Self {
            route: Arc::clone(route),
            began: Instant::now(),
            client,
            authority,
            request,
            forwarding_headers: ForwardingHeaders::default(),
            replica: None,
            endpoint: None,
            is_awaited: false,
            upload: None,
            // This status is logged if the client disconnects before there is a response.
            status: StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
            bytes: 0,
        }
    }

    /// Records the status of the response, and counts the outcome. That must not wait for the end
    /// of the body, because a stream may last for hours.
    pub(crate) fn conclude(&mut self, status: StatusCode) {
        self.status = status;
        self.is_awaited = false;

        // A redirect or a refusal of the ingress itself says nothing about the service, unless the
        // reason is that it has no replica.
        let is_maintenance = || self.route.policy.rules.is_closed_to(self.client);
        let concerns_service =
            self.replica.is_some() || (status.is_server_error() && !is_maintenance());
        if concerns_service && let Some(outcome) = RequestOutcome::from_status(status) {
            self.count(outcome);
        }
    }

    fn count(&mut self, outcome: RequestOutcome) {
        self.route.counters.outcomes.count(outcome);
        self.count_for_replica(outcome);
    }

    pub(crate) fn count_for_replica(&mut self, outcome: RequestOutcome) {
        if let Some(endpoint) = self.endpoint.take() {
            endpoint.outcomes.count(outcome);
        }
    }
}

impl Drop for RequestRecord {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        self.route.counters.end(self.status, took);

        // Most clients give up long before the timeout of a route.
        let is_uploading = self.upload.as_ref().is_some_and(|upload| upload.awaits_client());
        if self.is_awaited && !is_uploading && took >= MIN_ABANDONED_TIME {
            self.count(RequestOutcome::Timeout);
        }

        tracing::info!(
            target: ACCESS_LOG,
            deployment = %self.route.deployment,
            service = %self.route.service,
            client = %self.client,
            id = std::str::from_utf8(self.forwarding_headers.id()).ok().filter(|id| !id.is_empty()),
            host = self.authority.host,
            method = %self.request.method,
            path = self.request.uri.path(),
            status = self.status.as_u16(),
            bytes = self.bytes,
            took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX),
            replica = self.replica.map(tracing::field::display),
            "request"
        );
    }
}

impl ResponseBody {
    pub(crate) fn from_exchange(exchange: Exchange) -> Self {
        Self { source: BodySource::Upstream(exchange), record: None, stream: None }
    }

    pub(crate) fn into_compressed(self) -> Self {
        let source = match self.source {
            BodySource::Upstream(exchange) => BodySource::Compressed(exchange, Box::default()),
            other => other,
        };
        Self { source, record: self.record, stream: self.stream }
    }

    pub(crate) fn from_bytes(bytes: Bytes) -> Self {
        Self {
            source: BodySource::Local((!bytes.is_empty()).then_some(bytes)),
            record: None,
            stream: None,
        }
    }

    /// Ends the body properly when `end` is ready, as if the replica had done so.
    pub(crate) fn end_early(&mut self, end: WaitForCancellationFutureOwned) {
        if let BodySource::Upstream(exchange) = &mut self.source {
            exchange.early_end = Some(Box::pin(end));
        }
    }

    pub(crate) fn attach_stream(&mut self, stream: StreamGuard) {
        self.stream = Some(stream);
    }

    pub(crate) fn attach_record(&mut self, record: Box<RequestRecord>) {
        self.record = Some(record);
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = UpstreamBodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, UpstreamBodyError>>> {
        let this = &mut *self;
        let frame = match &mut this.source {
            BodySource::Local(bytes) => bytes.take().map(|bytes| Ok(Frame::data(bytes))),
            BodySource::Upstream(exchange) => ready!(exchange.poll(cx)),
            BodySource::Compressed(exchange, gzip) => ready!(gzip.poll(|| exchange.poll(cx))),
        };
        if let Some(record) = &mut this.record {
            match &frame {
                Some(Ok(frame)) => {
                    record.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
                }
                Some(Err(_)) => {
                    record.route.counters.upstream_errors.fetch_add(1, Relaxed);
                }
                None => {}
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            BodySource::Local(bytes) => bytes.is_none(),
            BodySource::Upstream(exchange) => exchange.is_end_stream(),
            BodySource::Compressed(..) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            BodySource::Local(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, |b| b.len() as u64))
            }
            BodySource::Upstream(exchange) => exchange.size_hint(),
            BodySource::Compressed(..) => SizeHint::default(),
        }
    }
}

/// The reason for which a request was not forwarded or got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProxyRefusal {
    BadRequest(&'static str),
    NoRoute,
    NoChallenge,
    Method,
    NotAllowed,
    Unauthorized,
    TooMany,
    TooLarge,
    TooSlow,
    NoReplica,
    Unreachable,
    /// The TLS handshake with the replica failed.
    NoTls,
    Broken,
    TimedOut,
    /// The service that authenticates the request gave no answer.
    NoAuth,
    Maintenance,
}

impl From<BodyFault> for ProxyRefusal {
    fn from(fault: BodyFault) -> Self {
        match fault {
            BodyFault::TooLarge => Self::TooLarge,
            BodyFault::TooSlow => Self::TooSlow,
            BodyFault::Broken => Self::BadRequest("the request body is incomplete"),
        }
    }
}

impl ProxyRefusal {
    pub(crate) fn status(self) -> StatusCode {
        match self {
            Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::NoRoute | Self::NoChallenge => StatusCode::NOT_FOUND,
            Self::Method => StatusCode::METHOD_NOT_ALLOWED,
            Self::NotAllowed => StatusCode::FORBIDDEN,
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::TooMany => StatusCode::TOO_MANY_REQUESTS,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::TooSlow => StatusCode::REQUEST_TIMEOUT,
            Self::NoReplica | Self::NoAuth | Self::Maintenance => StatusCode::SERVICE_UNAVAILABLE,
            Self::Unreachable | Self::NoTls | Self::Broken => StatusCode::BAD_GATEWAY,
            Self::TimedOut => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    pub(crate) fn message(self) -> &'static str {
        match self {
            Self::BadRequest(reason) => reason,
            Self::NoRoute => "no route for this host and path",
            Self::NoChallenge => "no ACME challenge with this token",
            Self::Method => "method not allowed",
            Self::NotAllowed => "access denied from this address",
            Self::Unauthorized => "authentication required",
            Self::TooMany => "too many requests",
            Self::TooLarge => "the request body is too large",
            Self::TooSlow => "timed out while reading the request body",
            Self::NoReplica => "no healthy replica",
            Self::NoAuth => "the authentication service is unavailable",
            Self::Maintenance => "down for maintenance",
            Self::Unreachable => "cannot connect to the replica",
            Self::NoTls => "the TLS handshake with the replica failed",
            Self::Broken => "invalid or incomplete response from the replica",
            Self::TimedOut => "the replica did not respond in time",
        }
    }

    pub(crate) fn response(self) -> Response<ResponseBody> {
        let mut response = text_response(self.status(), self.message());
        let headers = response.headers_mut();
        match self {
            Self::Maintenance => {
                headers.insert(header::RETRY_AFTER, HeaderValue::from_static("60"));
            }
            Self::NoReplica | Self::NoAuth | Self::TooMany => {
                headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
            }
            Self::Unauthorized => {
                let ask = HeaderValue::from_static("Basic realm=\"restricted\", charset=\"UTF-8\"");
                headers.insert(header::WWW_AUTHENTICATE, ask);
            }
            // The rest of the body is not read, so the connection cannot take another request.
            Self::BadRequest(_) | Self::TooLarge | Self::TooSlow => {
                headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            _ => {}
        }
        response
    }
}

/// Creates a response with a plain text body.
pub(crate) fn text_response(status: StatusCode, text: &str) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::from_bytes(Bytes::from(format!("{text}\n"))));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::SERVER, HeaderValue::from_static("jaco"));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Creates a redirect.
pub(crate) fn redirect(status: StatusCode, to: &str) -> Response<ResponseBody> {
    let Ok(location) = HeaderValue::from_bytes(to.as_bytes()) else {
        return ProxyRefusal::BadRequest("this URL cannot be redirected").response();
    };
    let mut response = text_response(status, "moved");
    response.headers_mut().insert(header::LOCATION, location);
    response
}
