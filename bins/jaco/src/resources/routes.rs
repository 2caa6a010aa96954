//! Implements `jaco get routes` and `jaco get route`, which asks each node for the routes it serves.

use std::collections::BTreeSet;

use jaco_client::{Client, StatusQuery, StatusView};
use jaco_model::model::{
    CertificatePhase, DeploymentName, Hidden, NodeRoutes, RouteDefinition, RouteDetail, RouteMatch,
    ServedDomain, TlsMode,
};
use serde::Serialize;

use super::{certs, route_options};
use crate::{
    commands::problems::read_report_for_warnings,
    error::Error,
    output::{
        Output,
        style::upper,
        table::{Field, Table},
    },
};

/// A route with its deployment and the state of its service.
#[derive(Debug, Serialize)]
pub(crate) struct RouteRow<'a> {
    /// The deployment.
    pub deployment: &'a DeploymentName,
    /// The route.
    #[serde(flatten)]
    pub route: &'a RouteDefinition<Hidden>,
    /// The number of running replicas of its service.
    pub healthy: u32,
    /// The number of replicas that its service must have.
    pub backends: u32,
    /// The state of the certificate that secures the route; absent without TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificatePhase>,
}

/// Returns the routes of all deployments in the view.
#[must_use]
pub(crate) fn rows(view: &StatusView) -> Vec<RouteRow<'_>> {
    let of_deployment = view.deployments().flat_map(|d| {
        d.routes.iter().map(|route| {
            let service = d.services.iter().find(|s| s.name == route.service);
            let certificate = match &route.tls {
                TlsMode::Auto => view.certificate(&route.domain),
                TlsMode::Imported(name) => view.certificate(name),
                TlsMode::Off => None,
            };
            RouteRow {
                deployment: &d.name,
                route,
                healthy: service.map_or(0, |s| s.running),
                backends: service.map_or(0, |s| s.desired),
                certificate: certificate.map(|c| c.phase),
            }
        })
    });
    of_deployment.collect()
}

/// Builds the table of routes.
#[must_use]
pub(crate) fn table(rows: &[RouteRow<'_>]) -> Table {
    let mut table =
        Table::new(&["DOMAIN", "PATH", "SERVICE", "TLS", "BACKENDS", "CERT", "OPTIONS"])
            .with_optional(&["OPTIONS", "TLS"]);
    for row in rows {
        let route = row.route;
        table.row([
            format_domain(&route.domain).into(),
            route.path.as_str().into(),
            leads_to(row.deployment, route).into(),
            tls(route).into(),
            Field::counted(format!("{}/{}", row.healthy, row.backends)),
            Field::state(row.certificate.map_or_else(|| "-".to_owned(), |phase| upper(&phase))),
            route_options::format_options(&route.options).into(),
        ]);
    }
    table
}

/// Returns the domain as people write it.
fn format_domain(domain: &str) -> &str {
    if domain.is_empty() { "*" } else { domain }
}

fn leads_to(deployment: &DeploymentName, route: &RouteDefinition<Hidden>) -> String {
    format!("{deployment}/{}:{}", route.service, route.port)
}

fn tls(route: &RouteDefinition<Hidden>) -> String {
    match &route.tls {
        TlsMode::Off if route.has_https() => "PASSTHROUGH".to_owned(),
        TlsMode::Auto => "AUTO".to_owned(),
        TlsMode::Off => "OFF".to_owned(),
        TlsMode::Imported(name) => format!("IMPORTED {name}"),
    }
}

/// Prints all routes.
///
/// # Errors
/// When no node answers.
pub(crate) async fn all(client: &Client, out: &mut Output) -> Result<(), Error> {
    let view = client.status(&StatusQuery::default()).await?;
    let rows = rows(&view);
    out.result(&rows, |out| {
        let table = table(&rows).render(out);
        out.text(&table)
    })?;
    warn_of_maintenance(rows.iter().map(|row| row.deployment).collect(), client, out).await
}

/// Prints the routes of one domain and what each node serves for it.
///
/// # Errors
/// `route_not_found`.
pub(crate) async fn one(domain: &str, client: &Client, out: &mut Output) -> Result<(), Error> {
    let asked = if domain == "*" { "" } else { domain };
    let detail = client.route(asked).await?;
    out.result(&detail, |out| print(&detail, out))?;
    let owners = detail.stored.routes.iter().map(|stored| &stored.deployment);
    warn_of_maintenance(owners.collect(), client, out).await
}

/// Names the deployments whose routes do not lead to the backends that the tables show.
async fn warn_of_maintenance(
    shown: BTreeSet<&DeploymentName>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    out.flush()?;
    let report = read_report_for_warnings(client, out).await;
    for name in report.in_maintenance.iter().filter(|name| shown.contains(name)) {
        out.warn(&format!("the routes of {name} show the maintenance page"));
    }
    Ok(())
}

fn print(detail: &RouteDetail, out: &mut Output) -> Result<(), Error> {
    let stored = &detail.stored;
    let now = out.now();
    let mut pair = |name: &str, value: &str| match value {
        "" => Ok(()),
        _ => out.line(&format!("{:<14}{value}", format!("{name}:"))),
    };
    pair("Domain", format_domain(&stored.domain))?;
    match &stored.certificate {
        None => pair("Certificate", "none")?,
        Some(row) => {
            pair("Certificate", &upper(&row.phase))?;
            pair("Reason", &certs::reason(row, now))?;
            if let Some(served) = &row.certificate {
                pair("Issuer", &served.issuer)?;
                pair("Expires", &served.not_after.to_string())?;
                pair("Fingerprint", &served.fingerprint.to_string())?;
            }
        }
    }
    for (title, table) in [
        ("Routes", stored_table(detail)),
        ("Nodes", nodes(&detail.nodes)),
        ("Upstreams", upstreams(&detail.nodes)),
    ] {
        if !table.is_empty() {
            out.line("")?;
            let text = table.titled(title).render(out);
            out.text(&text)?;
        }
    }
    out.line("")?;
    out.line("# specification")?;
    out.yaml(&stored.routes)
}

fn stored_table(detail: &RouteDetail) -> Table {
    let mut table = Table::new(&["PATH", "SERVICE", "TLS", "OPTIONS"]);
    for stored in &detail.stored.routes {
        table.row([
            stored.route.path.as_str().into(),
            leads_to(&stored.deployment, &stored.route).into(),
            tls(&stored.route).into(),
            route_options::format_options(&stored.route.options).into(),
        ]);
    }
    table
}

/// Builds the table of what each node serves and how it differs from the stored routes.
fn nodes(nodes: &[NodeRoutes]) -> Table {
    let mut table =
        Table::new(&["NODE", "STATE", "HTTP", "HTTPS", "CERTIFICATE", "IN FLIGHT", "DIFFERS"])
            .with_optional(&["IN FLIGHT", "CERTIFICATE"]);
    for node in nodes {
        let served = node.served.as_ref();
        let in_flight = |served: &ServedDomain| {
            served.routes.iter().map(|route| route.in_flight).sum::<u64>().to_string()
        };
        let leaf = served.and_then(|served| served.leaf).map(|leaf| leaf.short());
        let state = match node.matches {
            RouteMatch::NotReached => "NOT REACHED".to_owned(),
            other => upper(&other),
        };
        table.row([
            node.node.as_str().into(),
            Field::state(state),
            served.map(|served| listener(served, "http")).unwrap_or_default().into(),
            served.map(|served| listener(served, "https")).unwrap_or_default().into(),
            leaf.unwrap_or_default().into(),
            served.map(in_flight).unwrap_or_default().into(),
            node.differences.join("; ").into(),
        ]);
    }
    table
}

fn listener(served: &ServedDomain, name: &str) -> &'static str {
    match served.listeners.iter().find(|listener| listener.name == name) {
        Some(listener) if listener.closed.is_none() => "open",
        Some(_) => "closed",
        None => "off",
    }
}

/// Builds the table of the replicas that each node forwards requests to.
fn upstreams(nodes: &[NodeRoutes]) -> Table {
    let mut table = Table::new(&["NODE", "PATH", "REPLICA", "ON", "ADDRESS", "STATE", "IN FLIGHT"])
        .with_optional(&["IN FLIGHT", "ADDRESS"]);
    for node in nodes {
        for route in node.served.iter().flat_map(|served| &served.routes) {
            for upstream in &route.upstreams {
                let state = match (upstream.draining, upstream.passed_over) {
                    (true, _) => "DRAINING",
                    (false, true) => "EJECTED",
                    (false, false) => "ACTIVE",
                };
                table.row([
                    node.node.as_str().into(),
                    route.path.as_str().into(),
                    upstream.replica.to_string().into(),
                    upstream.node.as_str().into(),
                    upstream.address.to_string().into(),
                    Field::state(state.to_owned()),
                    upstream.in_flight.to_string().into(),
                ]);
            }
        }
    }
    table
}
