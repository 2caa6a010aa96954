//! The rule of the comparison, with all of its exceptions.
//!
//! JACO may refuse a file. Otherwise it forwards a request only if Traefik forwards it too, and the
//! same port of the same service gets the same path and the same identity.
//!
//! The exceptions:
//!
//! 1. JACO may refuse more than Traefik, apply more guards, and redirect HTTP to HTTPS.
//! 2. JACO may serve over HTTPS what Traefik serves over plain HTTP, with the same guards. An HTTPS
//!    request for which Traefik has no router is therefore compared with the same request in plain
//!    HTTP.
//! 3. JACO cannot know the options of a Traefik in another project, unless `traefik_config` has
//!    them. The generator gives such a Traefik no middlewares on entry points, no constraints and
//!    no `asDefault`, and only options with which the routers of the file work.
//! 4. Traefik's dashboard is gone, so its routers match no request.
//! 5. A backend may get another spelling of a path, because only Traefik cleans paths before it
//!    forwards them. JACO also strips the prefix `/docs/` from the path `/docs`, so the paths are
//!    not compared if JACO forwards `/`.
//! 6. If no label names a port, JACO takes the lowest TCP port. Traefik would take a lower UDP
//!    port, and fail to connect.

use std::collections::BTreeMap;

use jaco_ingress::route::normal;

use crate::{
    backends::Delivery,
    client::{CLAIMED_USER, ClientRequest, ProxyOutcome, Scheme},
    traefik::{PublicPort, ReferenceTraefik},
};

/// The number of requests after which Traefik has used each container of a load balancer.
const MAX_BALANCED_CONTAINERS: usize = 4;

/// A way in which JACO breaks the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FaultKind {
    /// Traefik challenges or refuses the request.
    GuardLost,
    /// Traefik requires HTTPS.
    HttpsLost,
    /// Traefik redirects to another host.
    RedirectLost,
    /// Traefik has no router for the request on a public port.
    Exposed,
    OtherService,
    OtherPort,
    OtherPath,
    /// The backend gets another user, or a password that Traefik removes.
    OtherIdentity,
}

pub(crate) struct Verdict {
    /// The outcome with which JACO's was compared.
    pub(crate) traefik: ProxyOutcome,
    pub(crate) fault: Option<FaultKind>,
}

/// Sends a request to Traefik, and judges what JACO did with it.
pub(crate) async fn judge(
    traefik: &mut ReferenceTraefik,
    request: &ClientRequest,
    jaco: &ProxyOutcome,
) -> Verdict {
    let port = PublicPort::from_scheme(request.scheme);

    // Exception 1.
    let ProxyOutcome::Served(delivery) = jaco else {
        return Verdict { traefik: traefik.send(port, request).await, fault: None };
    };

    let mut verdict = judge_at(traefik, port, request, delivery).await;
    if verdict.traefik != ProxyOutcome::NoRoute {
        return verdict;
    }

    if request.scheme == Scheme::Http {
        let secure = ClientRequest { scheme: Scheme::Https, ..request.clone() };
        if traefik.send(PublicPort::Https, &secure).await != ProxyOutcome::NoRoute {
            verdict.fault = Some(FaultKind::HttpsLost);
        }
        return verdict;
    }

    // Exception 2. A router without TLS speaks plain HTTP even on port 443.
    let plain = ClientRequest { scheme: Scheme::Http, ..request.clone() };
    for port in [PublicPort::Https, PublicPort::Http] {
        let over_http = judge_at(traefik, port, &plain, delivery).await;
        if over_http.fault.is_none() {
            return over_http;
        }
        if verdict.traefik == ProxyOutcome::NoRoute && over_http.fault != Some(FaultKind::HttpsLost)
        {
            verdict = over_http;
        }
    }
    verdict
}

/// Judges a delivery by one port of Traefik. If several containers define the same service, Traefik
/// takes turns among them, and each of them is right.
async fn judge_at(
    traefik: &mut ReferenceTraefik,
    port: PublicPort,
    request: &ClientRequest,
    delivery: &Delivery,
) -> Verdict {
    let mut attempts = 0;
    loop {
        let outcome = traefik.send(port, request).await;
        let fault = find_fault(&outcome, delivery);
        attempts += 1;
        if fault != Some(FaultKind::OtherService) || attempts == MAX_BALANCED_CONTAINERS {
            return Verdict { traefik: outcome, fault };
        }
    }
}

fn find_fault(traefik: &ProxyOutcome, jaco: &Delivery) -> Option<FaultKind> {
    let expected = match traefik {
        ProxyOutcome::Served(expected) => expected,
        ProxyOutcome::NoRoute => return Some(FaultKind::Exposed),
        ProxyOutcome::RedirectedToHttps => return Some(FaultKind::HttpsLost),
        ProxyOutcome::Redirected(_) => return Some(FaultKind::RedirectLost),
        ProxyOutcome::Refused(_) => return Some(FaultKind::GuardLost),
    };

    if jaco.service != expected.service {
        Some(FaultKind::OtherService)
    } else if jaco.port != expected.port {
        Some(FaultKind::OtherPort)
    } else if !has_same_path(jaco, expected) {
        Some(FaultKind::OtherPath)
    } else if !has_safe_identity(jaco, expected) {
        Some(FaultKind::OtherIdentity)
    } else {
        None
    }
}

/// Applies exception 5.
fn has_same_path(jaco: &Delivery, traefik: &Delivery) -> bool {
    let clean = |path: &str| normal(&path.replace("%2F", "/")).trim_end_matches('/').to_owned();
    let path = clean(&jaco.path);
    path.is_empty() || path == clean(&traefik.path)
}

/// Applies exception 1: JACO may authenticate more requests, and may remove more credentials.
fn has_safe_identity(jaco: &Delivery, traefik: &Delivery) -> bool {
    let is_proven = |user: &Option<String>| user.as_ref().is_some_and(|name| name != CLAIMED_USER);
    let is_stricter = !is_proven(&traefik.user) && jaco.user.as_deref() != Some(CLAIMED_USER);

    let leaks_password = jaco.has_authorization && !traefik.has_authorization;
    (jaco.user == traefik.user || is_stricter) && !leaks_password
}

/// Applies exception 4 to the labels of a container. The routers stay, because a container without
/// any would get the default rule.
pub(crate) fn hide_dashboard(labels: &mut BTreeMap<String, String>) {
    let to_dashboard = labels.iter().filter(|(_, value)| *value == "api@internal");
    let rules: Vec<_> = to_dashboard
        .filter_map(|(key, _)| Some(format!("{}.rule", key.strip_suffix(".service")?)))
        .collect();
    for rule in rules {
        labels.insert(rule, "Host(`dashboard.invalid`)".to_owned());
    }
}

/// Applies exception 6 to the ports of a container.
pub(crate) fn hide_udp_ports(ports: &mut Vec<String>) {
    ports.retain(|port| !port.ends_with("/udp"));
}
