//! Shows routes, their certificates, and published ports.

use jaco_client::{
    Error, StatusQuery,
    model::{
        CertificateSummary, DeploymentName, DeploymentState, DeploymentStatus, Hidden, PortSummary,
        ProblemSubject, RouteDefinition, ServiceName,
    },
};
use maud::{Html, html};

use crate::{
    html::{Tone, badge, explain_link, layout::Page, note, plain, table, time},
    visit::Visit,
};

/// What the clients of a route get, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RouteState {
    Down,
    Failing,
    Certificate,
    Maintenance,
    Unknown,
    Serving,
    Redirect,
    Stopped,
}

impl RouteState {
    pub(super) fn assess(
        visit: &Visit,
        deployment: &DeploymentStatus,
        route: &RouteDefinition<Hidden>,
    ) -> Self {
        let service = deployment.services.iter().find(|service| service.name == route.service);
        let has_problem = |subject| visit.find_problem(&subject).is_some();
        let is_redirect = route.options.redirect_to.is_some();

        if visit.is_outdated() {
            Self::Unknown
        } else if deployment.state == DeploymentState::Stopped {
            Self::Stopped
        } else if visit.is_in_maintenance(&deployment.name) {
            Self::Maintenance
        } else if !is_redirect && service.is_none_or(|service| service.running == 0) {
            Self::Down
        } else if has_problem(ProblemSubject::from_route(&route.domain, &route.path)) {
            Self::Failing
        } else if has_problem(ProblemSubject::Certificate { domain: route.domain.clone() }) {
            Self::Certificate
        } else if is_redirect {
            Self::Redirect
        } else {
            Self::Serving
        }
    }

    /// Returns its colour and its label.
    pub(super) fn rate(self) -> (Tone, &'static str) {
        match self {
            Self::Down => (Tone::Bad, "down"),
            Self::Failing => (Tone::Bad, "failing"),
            Self::Certificate => (Tone::Warning, "certificate"),
            Self::Maintenance => (Tone::Warning, "maintenance"),
            Self::Unknown => (Tone::Idle, "unknown"),
            Self::Serving => (Tone::Good, "serving"),
            Self::Redirect => (Tone::Idle, "redirect"),
            Self::Stopped => (Tone::Idle, "stopped"),
        }
    }
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let status = visit.client.status(&StatusQuery::default()).await?;
    let ports = visit.client.ports().await?;

    let mut routes = Vec::new();
    for deployment in status.deployments() {
        routes.extend(deployment.routes.iter().map(|route| list_route(visit, deployment, route)));
    }
    let routes = table(
        ["Route", "State", "Target", "Healthy", "Guards"],
        routes,
        "There are no routes. Add `routes` to jaco.yaml to serve a domain.",
    );

    let certificates = table(
        ["Domain", "State", "Expires", "Issuer", "Details"],
        status.certificates().map(|row| list_certificate(visit, row)),
        "No route uses TLS.",
    );

    let ports =
        table(["Port", "Target"], ports.iter().map(list_port), "No service publishes a port.");

    let body = html! {
        (routes)
        section { h2 { "Certificates" } (certificates) }
        section { h2 { "Published ports" } (ports) }
    };
    Ok(Page::new("Routes and certificates", body))
}

/// Shows the address of a route, as a link unless it has a wildcard.
pub(super) fn route_link(route: &RouteDefinition<Hidden>) -> Html {
    let address = format!("{}{}", route.domain, route.path.trim_end_matches('/'));
    if route.domain.contains('*') {
        return plain(address);
    }

    // The referrer would reveal the path of the session to the application.
    html! { a.name href=(route.url()) rel="noreferrer" { (address) } }
}

fn render_target(deployment: &DeploymentName, service: &ServiceName, port: u16) -> Html {
    html! { (explain_link(&format!("{deployment}/{service}"))) ":" (port) }
}

fn list_route(
    visit: &Visit,
    deployment: &DeploymentStatus,
    route: &RouteDefinition<Hidden>,
) -> [Html; 5] {
    let service = deployment.services.iter().find(|service| service.name == route.service);
    let healthy = service.map_or(0, |service| service.running);

    let (tone, label) = RouteState::assess(visit, deployment, route).rate();
    let target = match &route.options.redirect_to {
        Some(redirect) => plain(&redirect.url),
        None => render_target(&deployment.name, &route.service, route.port),
    };
    let guards = route.describe_guards();

    [route_link(route), tone.badge(label), target, plain(healthy), plain(guards)]
}

fn list_certificate(visit: &Visit, row: &CertificateSummary) -> [Html; 5] {
    let served = row.certificate.as_ref();
    let expiry = served.map(|served| time(visit.now, served.not_after)).unwrap_or_default();
    let issuer = served.map(|served| plain(&served.issuer)).unwrap_or_default();

    [plain(&row.domain), badge(&row.phase), expiry, issuer, note(row.reason.as_ref())]
}

fn list_port(row: &PortSummary) -> [Html; 2] {
    let port = html! { (row.port) "/" (row.protocol) };
    [port, render_target(&row.deployment, &row.service, row.target)]
}
