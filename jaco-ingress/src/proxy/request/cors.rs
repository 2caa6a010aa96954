//! Responds to CORS preflight requests, and adds the CORS headers to responses. Pure.
//!
//! Browsers enforce the rules: this module only states them, and refuses no request.

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header, request::Parts,
};
use jaco_model::model::CorsPolicy;

use super::{headers, response::ResponseBody};

const PREFLIGHT_VARY: &str =
    "origin, access-control-request-method, access-control-request-headers";

/// Returns whether a browser asks if it may send a request.
pub(super) fn is_preflight(request: &Parts) -> bool {
    request.method == Method::OPTIONS
        && request.headers.contains_key(header::ORIGIN)
        && request.headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

/// Returns the value of `Access-Control-Allow-Origin` for a request, if its origin is allowed.
pub(super) fn find_allowed_origin(cors: &CorsPolicy, request: &HeaderMap) -> Option<HeaderValue> {
    if is_any(&cors.origins) {
        return Some(HeaderValue::from_static(CorsPolicy::ANY));
    }
    let origin = request.get(header::ORIGIN)?;
    cors.origins.iter().any(|allowed| origin == allowed).then(|| origin.clone())
}

/// Returns the response to a preflight request, which [`add_headers`] completes.
pub(super) fn respond_to_preflight(
    cors: &CorsPolicy,
    request: &HeaderMap,
) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::from_bytes(Bytes::new()));
    *response.status_mut() = StatusCode::NO_CONTENT;
    let map = response.headers_mut();
    map.insert(header::VARY, HeaderValue::from_static(PREFLIGHT_VARY));
    if find_allowed_origin(cors, request).is_none() {
        return response;
    }

    // For browsers, a `*` covers neither requests with credentials nor `Authorization`. The
    // response therefore repeats what was asked for.
    let mut allow = |name: HeaderName, allowed: &[String], asked: HeaderName| {
        if is_any(allowed) {
            set_list(map, name, headers::tokens(request, &asked));
        } else {
            set_list(map, name, allowed.iter().map(String::as_str));
        }
    };
    allow(
        header::ACCESS_CONTROL_ALLOW_METHODS,
        &cors.methods,
        header::ACCESS_CONTROL_REQUEST_METHOD,
    );
    allow(
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        &cors.headers,
        header::ACCESS_CONTROL_REQUEST_HEADERS,
    );

    if let Some(max_age) = cors.max_age {
        map.insert(header::ACCESS_CONTROL_MAX_AGE, max_age.to_std().as_secs().into());
    }
    response
}

/// Adds the CORS headers to a response. `origin` comes from [`find_allowed_origin`].
pub(super) fn add_headers(cors: &CorsPolicy, origin: Option<HeaderValue>, map: &mut HeaderMap) {
    // Without this, a cache would give one origin the response for another.
    if !headers::has_token(map, &header::VARY, "origin") {
        map.append(header::VARY, HeaderValue::from_static("origin"));
    }

    // The route decides who may read the response, even if the service would allow more.
    map.remove(header::ACCESS_CONTROL_ALLOW_ORIGIN);
    map.remove(header::ACCESS_CONTROL_ALLOW_CREDENTIALS);
    let Some(origin) = origin else { return };

    let expose = header::ACCESS_CONTROL_EXPOSE_HEADERS;
    if cors.credentials && is_any(&cors.expose_headers) {
        // With credentials, browsers read `*` as the name of a header.
        let present: Vec<HeaderName> = map.keys().cloned().collect();
        set_list(map, expose, present.iter().map(HeaderName::as_str));
    } else {
        set_list(map, expose, cors.expose_headers.iter().map(String::as_str));
    }

    map.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    if cors.credentials {
        map.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
}

fn is_any(list: &[String]) -> bool {
    list.iter().any(|entry| entry == CorsPolicy::ANY)
}

/// Sets a header to a list, unless the list is empty or invalid, which allows nothing.
fn set_list<'a>(map: &mut HeaderMap, name: HeaderName, members: impl Iterator<Item = &'a str>) {
    let list = Vec::from_iter(members).join(", ");
    if !list.is_empty()
        && let Ok(value) = HeaderValue::from_bytes(list.as_bytes())
    {
        map.insert(name, value);
    }
}
