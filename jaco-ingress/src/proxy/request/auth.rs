//! Forward authentication: asks another service about a request, and keeps clients from claiming an
//! identity.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use http::{
    HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header, request::Parts,
};
use http_body::Body as _;
use jaco_model::model::LOGIN_URL_PLACEHOLDER;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{
    RequestContext,
    body::RequestBody,
    forwarded::{self, ForwardingContext},
    headers,
    response::{ProxyRefusal, RequestRecord, ResponseBody, redirect},
};
use crate::{
    proxy::{
        live::LiveRoute,
        upstream::{self, Outbound},
    },
    route::{AuthEndpoint, UpstreamProtocol, normal},
};

const AUTH_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of frames of an unwanted body that are read in order to reuse its connection.
const MAX_DRAINED_FRAMES: usize = 4;

/// The characters that are escaped in a URL within another URL.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Authentication services and their applications trust the headers that begin like this.
const TRUSTED_PREFIXES: [&str; 9] = [
    "remote-",
    "x-auth-request-",
    "x-authentik-",
    "x-forwarded-",
    "x-original-",
    "x-real-ip",
    "x-remote-",
    "x-rewrite-url",
    "x-webauth-",
];

/// Removes the headers with which a client could claim an identity: the `copied` ones and the usual
/// ones. CGI and its heirs read `Remote_User` and `Remote.User` as `Remote-User`, so all
/// punctuation counts as a hyphen.
pub(super) fn remove_identity(map: &mut HeaderMap, copied: &[HeaderName]) {
    let simplify =
        |name: &HeaderName| name.as_str().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let copied: Vec<String> = copied.iter().map(simplify).collect();

    let mut claims = Vec::new();
    for name in map.keys() {
        // The forwarding headers are rewritten anyway, with the values of trusted proxies.
        if headers::is_forwarding_header(name) {
            continue;
        }
        let simplified = simplify(name);
        let is_trusted = TRUSTED_PREFIXES.iter().any(|prefix| simplified.starts_with(prefix));
        if is_trusted || copied.contains(&simplified) {
            claims.push(name.clone());
        }
    }

    for name in claims {
        map.remove(name);
    }
}

/// Returns whether a path needs no authentication. One that the application could read as another
/// path always needs it.
pub(super) fn is_exempt(auth: &AuthEndpoint, path: &str) -> bool {
    let is_below = |prefix: &String| {
        let rest = path.strip_prefix(prefix.trim_end_matches('/'));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let is_unambiguous =
        || normal(path).eq_ignore_ascii_case(path) && !path.contains("..") && !path.contains("%25");
    auth.except.iter().any(is_below) && is_unambiguous()
}

/// Returns the head of the request that asks an authentication service about the `original` one.
fn build_auth_request(auth: &AuthEndpoint, original: &Parts) -> Result<Parts, ProxyRefusal> {
    let request = Request::get(&auth.path).body(()).map_err(|_| ProxyRefusal::NoAuth)?;
    let (mut head, ()) = request.into_parts();

    // The service gets the client's headers, but no body.
    let map = &mut head.headers;
    map.clone_from(&original.headers);
    headers::strip_hop_by_hop(map);
    headers::join_cookies(map);
    headers::remove_matching(map, |name| {
        matches!(*name, header::CONTENT_LENGTH | header::TE | header::TRAILER)
    });

    // The service needs the credentials, even if it replaces them.
    let mut copied = auth.copy_headers.clone();
    copied.retain(|name| !matches!(*name, header::AUTHORIZATION | header::COOKIE));
    remove_identity(map, &copied);

    let to_value = |value: &str| {
        HeaderValue::from_bytes(value.as_bytes())
            .map_err(|_| ProxyRefusal::BadRequest("invalid path"))
    };
    let uri = original.uri.path_and_query().map_or("/", |target| target.as_str());
    map.insert("x-forwarded-method", to_value(original.method.as_str())?);
    map.insert("x-forwarded-uri", to_value(uri)?);
    Ok(head)
}

impl RequestContext<'_> {
    /// Sends the head of a request to the service that authenticates it, and returns the response.
    pub(super) async fn ask_auth(
        &self,
        auth: &AuthEndpoint,
        route: &Arc<LiveRoute>,
        asked: &RequestRecord,
    ) -> Result<Response<ResponseBody>, ProxyRefusal> {
        let mut head = build_auth_request(auth, &asked.request)?;

        // Not even a trusted proxy may name another host than the one that has chosen the route.
        let context = ForwardingContext {
            peer: &forwarded::format_address(self.client.address),
            trusted: false,
            client: self.client,
            authority: &asked.authority.raw,
            prefix: None,
            random: rand::random(),
        };
        let forwarding_headers = forwarded::write_forwarding_headers(&mut head.headers, &context);
        let mut record =
            RequestRecord::new(route, asked.client, Arc::clone(&asked.authority), Box::new(head));
        record.forwarding_headers = forwarding_headers;

        let mut outbound = Outbound {
            target: None,
            body: RequestBody::EMPTY,
            repeatable: true,
            progress: None,
            upgrade: None,
            protocol: UpstreamProtocol::Http1,
            response_timeout: AUTH_TIMEOUT,
            timers: self.peer.timers.clone(),
        };
        let result = upstream::forward(self.server, route, &mut outbound, &mut record).await;
        record.status = match &result {
            Ok(response) => response.status(),
            Err(refusal) => refusal.status(),
        };
        result.map_err(|_| ProxyRefusal::NoAuth)
    }

    /// Turns the authentication service's `refusal` of a request into a redirect to the login page.
    pub(super) fn redirect_to_login(
        &self,
        login_url: &str,
        asked: &RequestRecord,
        refusal: Response<ResponseBody>,
    ) -> Response<ResponseBody> {
        let scheme = if self.client.secure { "https" } else { "http" };
        let origin =
            format!("{scheme}://{}", String::from_utf8_lossy(asked.authority.raw.as_bytes()));
        let uri = &asked.request.uri;

        // A login page that is itself behind the authentication would redirect for ever.
        let page = login_url.split(['?', '#']).next().unwrap_or(login_url);
        if page.strip_prefix(&origin).unwrap_or(page) == uri.path() {
            return refusal;
        }

        let url = format!("{origin}{}", uri.path_and_query().map_or("/", |target| target.as_str()));
        let encoded = utf8_percent_encode(&url, RESERVED).to_string();
        let location = login_url.replace(LOGIN_URL_PLACEHOLDER, &encoded);
        let mut response = redirect(StatusCode::FOUND, &location);

        // The service may have deleted an expired session.
        for cookie in into_headers(refusal).get_all(header::SET_COOKIE) {
            response.headers_mut().append(header::SET_COOKIE, cookie.clone());
        }
        response
    }
}

/// Returns the headers of a response. Reads a body that has already arrived, so that its connection
/// can be reused.
pub(super) fn into_headers(response: Response<ResponseBody>) -> HeaderMap {
    let (head, mut body) = response.into_parts();
    for _ in 0..MAX_DRAINED_FRAMES {
        let frame = Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop()));
        if !matches!(frame, Poll::Ready(Some(Ok(_)))) {
            break;
        }
    }
    head.headers
}
