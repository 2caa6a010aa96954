//! Implements `jaco status`, which shows deployments, replicas, routes and certificates once or after each change.

use std::ops::ControlFlow;

use clap::Args;
use jaco_client::{Client, StatusQuery, StatusView};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        CertificateSummary, CopyRole, DeploymentStatus, EdgeStatus, ReplicaStatus, RepoStatus,
        VolumeCopy,
    },
};
use serde::Serialize;

use super::problems;
use crate::{
    args::{complete, target::Target},
    error::Error,
    output::{Output, table::Table},
    project::ProjectArgs,
    resources::{
        backups, certs, copies, edge, replicas, repos,
        routes::{self, RouteRow},
        runs,
    },
};

/// The arguments of `jaco status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Filter by deployment or service.
    #[arg(value_name = "DEPLOYMENT[/SERVICE]", add = complete::targets())]
    pub target: Option<String>,
    /// Watch for changes.
    #[arg(short, long)]
    pub watch: bool,
    /// Show the leader's committed state instead of the connected node's local copy, which may lag
    /// behind.
    #[arg(long)]
    pub consistent: bool,
}

#[derive(Serialize)]
struct Snapshot<'a> {
    deployments: Vec<&'a DeploymentStatus>,
    replicas: Vec<&'a ReplicaStatus>,
    routes: Vec<RouteRow<'a>>,
    certificates: Vec<&'a CertificateSummary>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    copies: &'a [VolumeCopy],
    #[serde(skip_serializing_if = "Option::is_none")]
    edge: Option<&'a EdgeStatus>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    repos: &'a [RepoStatus],
    index: u64,
    stale: bool,
}

/// Prints the status.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`.
pub async fn run(
    args: &StatusArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let target: Option<Target> = project.resolve_filter(args.target.as_deref(), client).await?;
    let target = target.as_ref();
    let query = StatusQuery {
        deployment: target.map(|t| t.deployment.clone()),
        service: target.and_then(|t| t.service.clone()),
        consistent: args.consistent,
    };
    if !args.watch {
        let view = client.status(&query).await?;
        known(target, &view)?;
        let mut copies = client.volume_copies().await?;
        copies.retain(|copy| {
            copy.role == CopyRole::Standing
                && copy.volumes.iter().any(|volume| view.deployment(&volume.deployment).is_some())
        });
        let edge = client.edge_status().await?;
        let edge = edge.is_configured().then_some(&edge);
        let mut repos = client.repos().await?;
        if query.deployment.is_some() {
            repos.retain_mut(|repo| {
                repo.stacks.retain(|stack| stack.deployment == query.deployment);
                !repo.stacks.is_empty()
            });
        }
        out.result(&Snapshot { copies: &copies, edge, repos: &repos, ..snapshot(&view) }, |out| {
            print(target, &view, &copies, edge, &repos, out)
        })?;
        problems::warn_of_problems(query.deployment.as_ref(), client, out).await?;
        return backups::warn_of_gaps(|name| view.deployment(name).is_some(), client, out).await;
    }
    client
        .follow(&query, |view| {
            let drawn = draw(target, view, out);
            if drawn.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(drawn) }
        })
        .await?
}

/// Checks that the named deployment and service exist.
fn known(target: Option<&Target>, view: &StatusView) -> Result<(), Error> {
    let Some(target) = target else { return Ok(()) };
    let missing =
        |code, what: String| Err(jaco_client::Error::Api(ApiError::new(code, what)).into());
    let Some(deployment) = view.deployment(&target.deployment) else {
        return missing(
            ErrorCode::DeploymentNotFound,
            format!("there is no deployment {}", target.deployment),
        );
    };
    match &target.service {
        Some(service) if !deployment.services.iter().any(|s| s.name == *service) => missing(
            ErrorCode::ServiceNotFound,
            format!("deployment {} has no service {service}", target.deployment),
        ),
        _ => Ok(()),
    }
}

fn snapshot(view: &StatusView) -> Snapshot<'_> {
    Snapshot {
        deployments: view.deployments().collect(),
        replicas: view.replicas().collect(),
        routes: routes::rows(view),
        certificates: view.certificates().collect(),
        copies: &[],
        edge: None,
        repos: &[],
        index: view.index(),
        stale: view.is_stale(),
    }
}

/// Prints one snapshot while watching: in place on a terminal, otherwise after the previous one.
fn draw(target: Option<&Target>, view: &StatusView, out: &mut Output) -> Result<(), Error> {
    let in_place = out.terminal.is_some();
    out.item(&snapshot(view), |out| {
        if in_place {
            out.clear_screen()?;
        }
        if view.is_stale() {
            out.line("(no contact with the leader: this status may be outdated)")?;
        }
        print(target, view, &[], None, &[], out)?;
        if in_place { Ok(()) } else { out.line("") }
    })
}

fn print(
    target: Option<&Target>,
    view: &StatusView,
    standing: &[VolumeCopy],
    addresses: Option<&EdgeStatus>,
    followed: &[RepoStatus],
    out: &mut Output,
) -> Result<(), Error> {
    out.outdated.set(view.is_stale());
    let service = target.and_then(|t| t.service.as_ref());
    let now = out.now();
    let mut sections = vec![("Deployments", replicas::deployment_table(view.deployments(), now))];
    sections.push(("Commits", repos::build_stack_table(followed)));
    if target.is_some() {
        let services = view
            .deployments()
            .flat_map(|d| &d.services)
            .filter(|s| service.is_none_or(|name| s.name == *name));
        sections.push(("Services", replicas::service_table(services)));
    }
    if target.is_some() {
        let runs = runs::rows(view.deployments(), service);
        sections.push(("Runs", runs::table(&runs, now)));
    }
    sections.push(("Replicas", replicas::replica_table(replicas::replicas_of(view, service), now)));
    sections.push(("Routes", routes::table(&routes::rows(view))));
    if let Some(addresses) = addresses {
        sections.push(("Addresses", edge::build_table(addresses)));
    }
    sections.push(("Certs", certs::table(view.certificates(), now)));
    sections.push(("Copies", copies::build_table(standing, now)));
    if view.deployments().len() == 0 && followed.is_empty() {
        out.say("No deployments. `jaco apply jaco.yaml` creates one.");
    }
    let mut first = true;
    for (title, table) in sections {
        // Skips empty sections except the first one.
        if table.is_empty() && !first {
            continue;
        }
        if !std::mem::take(&mut first) {
            out.line("")?;
        }
        section(title, table, out)?;
    }
    out.flush()?;
    replicas::explain_missing_volumes(replicas::replicas_of(view, service), out);
    Ok(())
}

fn section(title: &'static str, table: Table, out: &mut Output) -> Result<(), Error> {
    let text = table.titled(title).render(out);
    out.text(&text)
}
