//! Shows routes, their certificates, and published ports.

use jaco_client::{
    Error, StatusQuery,
    model::{Hidden, RouteSpec},
};
use maud::{Markup, html};

use crate::{
    html::{badge, explain_link, layout::Page, note, plain, table, time},
    visit::Visit,
};

pub(super) fn route_link(route @ RouteSpec { domain, path, .. }: &RouteSpec<Hidden>) -> Markup {
    let address = format!("{domain}{}", path.trim_end_matches('/'));
    html! { @if domain.contains('*') { (address) } @else { a.name href=(route.url()) rel="noreferrer" { (address) } } }
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let status = visit.client.status(&StatusQuery::default()).await?;
    let ports = visit.client.ports().await?;
    let routes = status.deployments().flat_map(|deployment| deployment.routes.iter().map(|route| {
        let healthy = deployment.services.iter().find(|service| service.name == route.service).map_or(0, |service| service.running);
        let (state, target) = match &route.options.redirect_to {
            Some(redirect) => ("redirect", plain(&redirect.url)),
            None => (if healthy > 0 { "serving" } else { "down" }, html! { (explain_link(&format!("{}/{}", deployment.name, route.service))) ":" (route.port) }),
        };
        [route_link(route), badge(state), target, plain(healthy), plain(if route.has_https() { "on" } else { "off" })]
    }));
    let certificates = status.certificates().map(|row| {
        let (expiry, issuer) = row
            .certificate
            .as_ref()
            .map(|served| (time(visit.now, served.not_after), plain(&served.issuer)))
            .unwrap_or_default();
        [
            plain(&row.domain),
            badge(format!("{:?}", row.phase)),
            expiry,
            issuer,
            note(row.reason.as_ref()),
        ]
    });
    let ports = ports.iter().map(|row| [html! { (row.port) "/" (row.protocol) }, html! { (explain_link(&format!("{}/{}", row.deployment, row.service))) ":" (row.target) }]);
    let body = html! {
        (table(["Route", "State", "Target", "Healthy", "TLS"], routes, "There are no routes. Add `routes` to jaco.yaml to serve a domain."))
        section { h2 { "Certificates" } (table(["Domain", "State", "Expires", "Issuer", "Details"], certificates, "No route uses TLS.")) }
        section { h2 { "Published ports" } (table(["Port", "Target"], ports, "No service publishes a port.")) }
    };
    Ok(Page::new("Routes and certificates", html! {}, body))
}
