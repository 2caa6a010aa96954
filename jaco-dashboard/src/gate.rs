//! Refuses requests that another site has caused.
//!
//! `SameSite` cookies alone would trust applications on sibling names and on other ports.

use std::net::IpAddr;

use http::{Method, Request, uri::Authority};

/// The reason why a request does not reach the dashboard.
#[derive(Debug, Clone, Copy)]
pub(crate) enum GateRefusal {
    UnknownHost,
    OtherSite,
}

impl GateRefusal {
    pub(crate) fn message(self) -> &'static str {
        match self {
            Self::UnknownHost => {
                "The dashboard does not have this name. \
                 Use its IP address, or set `dashboard_domain` in jacod.yaml."
            }
            Self::OtherSite => "The request did not come from the dashboard.",
        }
    }
}

/// Checks that a request is meant for the dashboard, and comes from it or from the user.
pub(crate) fn check<B>(
    request: &Request<B>,
    scheme: &str,
    hosts: &[String],
) -> Result<(), GateRefusal> {
    // A header that is not text counts as present and empty, which matches nothing below.
    let header = |name| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());

    let host = header("host").unwrap_or_default();
    if !is_own_host(host, hosts) {
        return Err(GateRefusal::UnknownHost);
    }

    // Browsers send `Origin` with every form, but not when they follow a link.
    let only_reads = matches!(*request.method(), Method::GET | Method::HEAD);
    let is_own_origin = match header("origin") {
        Some(origin) => origin.split_once("://") == Some((scheme, host)),
        None => only_reads,
    };

    // Another site may link to a page, but must not embed or fetch it.
    let is_own_site = matches!(header("sec-fetch-site"), None | Some("same-origin" | "none"));
    let is_link = only_reads && header("sec-fetch-dest") == Some("document");

    if is_own_origin && (is_own_site || is_link) { Ok(()) } else { Err(GateRefusal::OtherSite) }
}

/// Returns whether a `Host` header names the dashboard. Any other name may be DNS rebinding.
fn is_own_host(header: &str, hosts: &[String]) -> bool {
    let Ok(authority) = header.parse::<Authority>() else {
        return false;
    };
    let name = authority.host();

    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    is_address
        || name.eq_ignore_ascii_case("localhost")
        || hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
}
