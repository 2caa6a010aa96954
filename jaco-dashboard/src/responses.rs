//! Builds HTTP responses. Each of them has the security headers.

use http::{HeaderName, HeaderValue, Response, StatusCode};
use jaco_client::{Error, ErrorCode};
use maud::Markup;

use crate::html::remove_controls;

const SECURITY_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

fn build(status: StatusCode, headers: &[(&'static str, &str)], body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;

    for (name, value) in SECURITY_HEADERS.iter().chain(headers) {
        // A value may contain parts of the request, and is left out if they make it invalid.
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().append(HeaderName::from_static(name), value);
        }
    }

    response
}

pub(crate) fn page(status: StatusCode, markup: &Markup) -> Response<String> {
    build(status, &[("content-type", "text/html; charset=utf-8")], remove_controls(&markup.0))
}

pub(crate) fn forbidden(message: &str) -> Response<String> {
    let headers = [("content-type", "text/plain; charset=utf-8")];
    build(StatusCode::FORBIDDEN, &headers, message.to_owned())
}

pub(crate) fn redirect(location: &str) -> Response<String> {
    build(StatusCode::SEE_OTHER, &[("location", location)], String::new())
}

pub(crate) fn redirect_with_cookie(location: &str, cookie: &str) -> Response<String> {
    build(StatusCode::SEE_OTHER, &[("location", location), ("set-cookie", cookie)], String::new())
}

/// Returns the static file at a path, if there is one.
pub(crate) fn find_asset(path: &str) -> Option<Response<String>> {
    let asset = |content_type, content: &str| {
        Some(build(StatusCode::OK, &[("content-type", content_type)], content.to_owned()))
    };

    match path {
        "/style.css" => asset("text/css; charset=utf-8", include_str!("../assets/style.css")),
        "/live.js" => asset("text/javascript; charset=utf-8", include_str!("../assets/live.js")),
        "/icon.svg" => asset("image/svg+xml", include_str!("../assets/icon.svg")),
        _ => None,
    }
}

/// Returns the HTTP status for an error of the cluster.
pub(crate) fn choose_status(error: &Error) -> StatusCode {
    use ErrorCode::*;

    match error.code() {
        Some(TokenInvalid | TokenRevoked | TokenExpired) => StatusCode::UNAUTHORIZED,
        Some(PermissionDenied | PrivilegeDenied) => StatusCode::FORBIDDEN,
        Some(
            DeploymentNotFound | ServiceNotFound | ReplicaNotFound | VolumeNotFound | UnknownNode
            | PathNotFound,
        ) => StatusCode::NOT_FOUND,
        Some(ValidationFailed) => StatusCode::BAD_REQUEST,
        None | Some(NoLeader | QuorumLost | NodeUnreachable | Internal) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        Some(_) => StatusCode::CONFLICT,
    }
}
