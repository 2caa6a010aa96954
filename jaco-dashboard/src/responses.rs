//! Builds HTTP responses. Each of them has the security headers.

use http::{HeaderName, HeaderValue, Response, StatusCode};
use jaco_client::{Error, ErrorCode};
use maud::Html;

use crate::html::remove_controls;

const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; img-src 'self'; \
    connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; \
    style-src 'self'";
const HTML: (&str, &str) = ("content-type", "text/html; charset=utf-8");
const TEXT: (&str, &str) = ("content-type", "text/plain; charset=utf-8");

const SECURITY_HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", CONTENT_POLICY),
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
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            response.headers_mut().insert(HeaderName::from_static(name), value);
        }
    }

    response
}

pub(crate) fn page(status: StatusCode, markup: Html) -> Response<String> {
    build(status, &[HTML], remove_controls(&markup.into_string()))
}

/// Returns the page of the terminal, whose library creates style sheets.
pub(crate) fn terminal_page(markup: Html) -> Response<String> {
    let policy = format!("{CONTENT_POLICY} 'unsafe-inline'");
    build(
        StatusCode::OK,
        &[HTML, ("content-security-policy", &policy)],
        remove_controls(&markup.into_string()),
    )
}

pub(crate) fn json(value: &serde_json::Value) -> Response<String> {
    build(StatusCode::OK, &[("content-type", "application/json")], value.to_string())
}

/// Returns a text that the browser saves instead of showing it.
pub(crate) fn download(file_name: &str, text: String) -> Response<String> {
    let file_name = file_name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    let disposition = format!("attachment; filename={file_name}");
    build(StatusCode::OK, &[TEXT, ("content-disposition", &disposition)], text)
}

pub(crate) fn switch_to_websocket(accept_key: &str, protocol: &str) -> Response<String> {
    let headers = [
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-accept", accept_key),
        ("sec-websocket-protocol", protocol),
    ];
    build(StatusCode::SWITCHING_PROTOCOLS, &headers, String::new())
}

pub(crate) fn forbidden(message: &str) -> Response<String> {
    build(StatusCode::FORBIDDEN, &[TEXT], message.to_owned())
}

pub(crate) fn redirect(location: &str) -> Response<String> {
    build(StatusCode::SEE_OTHER, &[("location", location)], String::new())
}

pub(crate) fn redirect_with_cookie(location: &str, cookie: &str) -> Response<String> {
    build(StatusCode::SEE_OTHER, &[("location", location), ("set-cookie", cookie)], String::new())
}

/// Returns the static file at a path, if there is one.
pub(crate) fn find_asset(path: &str) -> Option<Response<String>> {
    const STYLE: &str = "text/css; charset=utf-8";
    const SCRIPT: &str = "text/javascript; charset=utf-8";
    const IMAGE: &str = "image/svg+xml";

    macro_rules! bundle {
        ($($file:literal),+) => { concat!($(include_str!(concat!("../assets/", $file)), "\n"),+) };
    }

    let (content_type, content) = match path {
        "/style.css" => (STYLE, bundle!("style.css", "overview.css", "charts.css", "logs.css")),
        "/live.js" => (SCRIPT, bundle!("session.js", "charts.js", "map.js", "live.js")),
        "/xterm.css" => (STYLE, bundle!("vendor/xterm.css")),
        "/terminal.js" => {
            (SCRIPT, bundle!("vendor/xterm.js", "vendor/addon-fit.js", "terminal.js"))
        }
        "/icon.svg" => (IMAGE, bundle!("icon.svg")),
        "/icon-warning.svg" => (IMAGE, bundle!("icon-warning.svg")),
        "/icon-critical.svg" => (IMAGE, bundle!("icon-critical.svg")),
        _ => return None,
    };
    Some(build(StatusCode::OK, &[("content-type", content_type)], content.to_owned()))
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
