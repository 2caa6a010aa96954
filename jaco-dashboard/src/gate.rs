//! Refuses requests that another site has caused.

use std::net::IpAddr;

use http::{Method, Request, uri::Authority};

/// The headers of every response.
pub(crate) const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Returns the reason why a request is refused. `SameSite` alone would trust applications on sibling names and other ports.
pub(crate) fn find_refusal<B>(
    request: &Request<B>,
    scheme: &str,
    hosts: &[String],
) -> Option<&'static str> {
    let header = |name| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
    let host = header("host").unwrap_or_default();
    let is_known = |name: &str| {
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || hosts
                .iter()
                .map(String::as_str)
                .chain(["localhost"])
                .any(|own| own.eq_ignore_ascii_case(name))
    };
    if !host.parse().is_ok_and(|host: Authority| is_known(host.host())) {
        return Some(
            "The dashboard does not have this name. Use its IP address, or set `dashboard_domain` in jacod.yaml.",
        );
    }
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    let is_own_origin =
        header("origin").map_or(reads, |origin| origin.split_once("://") == Some((scheme, host)));
    let is_own_site = matches!(header("sec-fetch-site"), None | Some("same-origin" | "none"))
        || (reads && header("sec-fetch-dest") == Some("document"));
    (!is_own_origin || !is_own_site).then_some("The request did not come from the dashboard.")
}
