//! Implements `jaco get …`, which lists resources of one kind or shows one in detail.

use clap::{Args, Subcommand};
use jaco_client::{Client, StatusQuery};
use jaco_model::model::{
    AnonymousPolicies, DeploymentName, ReplicaId, ReplicaStatus, ServiceDefinition, ServiceName,
    UpdateRules,
};

use super::history;
use crate::{
    args::complete,
    error::Error,
    output::{Output, style::upper},
    project::ProjectArgs,
    resources::{
        certs, networks, ports, replicas, routes,
        runs::{self, RunsArgs},
        volumes,
    },
};

/// The subcommands of `jaco get`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List deployments.
    Deployments,
    /// Show the status and stored specification of a deployment.
    Deployment(DeploymentArgs),
    /// List replicas.
    Replicas {
        /// Filter by deployment.
        #[arg(add = complete::deployments())]
        deployment: Option<DeploymentName>,
    },
    /// Show the details of a replica, including its last log lines if it failed.
    Replica {
        /// Replica ID, in the form DEPLOYMENT.SERVICE.INDEX.
        #[arg(add = complete::replicas())]
        id: ReplicaId,
    },
    /// List routes.
    Routes,
    /// Show a domain's configured routes and what each node is serving.
    Route {
        /// Domain name, or `*` for routes without a domain.
        #[arg(add = complete::domains())]
        domain: String,
    },
    /// List networks and their services, including shared networks.
    Networks,
    /// List volumes and their nodes, including volumes left by deleted deployments.
    Volumes,
    /// List the service ports that are published on every node.
    Ports,
    /// List scheduled services and their next run times.
    Schedules(RunsArgs),
    /// List scheduled runs and their results, newest first.
    Runs(RunsArgs),
    /// Show the revision history of a deployment.
    Revisions(history::HistoryArgs),
    /// List each domain's certificate, or the reason it is missing.
    Certs,
}

/// The arguments of `jaco get deployment`.
#[derive(Debug, Args)]
pub struct DeploymentArgs {
    /// Name of the deployment.
    #[arg(add = complete::deployments())]
    pub name: DeploymentName,
    /// Show the specification of this revision instead of the current one.
    #[arg(long, value_name = "N")]
    pub revision: Option<u64>,
    /// Show secret values.
    #[arg(long)]
    pub show_secrets: bool,
}

/// Runs a subcommand.
///
/// # Errors
/// `…_not_found`.
pub async fn run(
    command: Command,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    match command {
        Command::Deployments => deployments(client, out).await,
        Command::Deployment(args) => deployment(&args, client, out).await,
        Command::Replicas { deployment } => replicas(deployment, &[], client, out).await,
        Command::Replica { id } => replica(&id, client, out).await,
        Command::Routes => routes::all(client, out).await,
        Command::Route { domain } => routes::one(&domain, client, out).await,
        Command::Networks => networks::run(client, out).await,
        Command::Volumes => volumes::run(client, out).await,
        Command::Ports => ports::run(client, out).await,
        Command::Schedules(args) => runs::schedules(&args, client, out).await,
        Command::Runs(args) => runs::runs(&args, client, out).await,
        Command::Revisions(args) => history::run(&args, project, client, out).await,
        Command::Certs => certs::run(client, out).await,
    }
}

async fn deployments(client: &Client, out: &mut Output) -> Result<(), Error> {
    let view = client.status(&StatusQuery::default()).await?;
    let all: Vec<_> = view.deployments().collect();
    out.result(&all, |out| {
        let table = replicas::deployment_table(view.deployments(), out.now()).render(out);
        out.text(&table)
    })
}

async fn deployment(args: &DeploymentArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let mut got = client.deployment(&args.name, args.revision, args.show_secrets).await?;
    for (schedule, _) in got.document.services.values_mut() {
        omit_cluster_rules(schedule);
    }

    out.result(&got, |out| {
        let table = replicas::deployment_table([&got.status], out.now()).render(out);
        out.text(&table)?;
        out.line("")?;
        let table = replicas::service_table(&got.status.services).render(out);
        out.text(&table)?;
        out.line("")?;
        out.line(&format!("# specification of revision {}", got.revision))?;
        out.yaml(&got.document)
    })
}

/// Removes the fields that are not part of the output, which scripts compare with earlier output.
fn omit_cluster_rules(schedule: &mut ServiceDefinition) {
    schedule.sealed_dumps = None;
    schedule.anonymous_policies = AnonymousPolicies::default();
    schedule.ignores_requests = false;
    schedule.updates = UpdateRules::default();
}

/// Prints the replicas of these services, or of all services if there are none.
pub(super) async fn replicas(
    deployment: Option<DeploymentName>,
    services: &[ServiceName],
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let query = StatusQuery { deployment, ..StatusQuery::default() };
    let view = client.status(&query).await?;
    let all: Vec<_> = view
        .replicas()
        .filter(|r| services.is_empty() || services.contains(&r.id.service))
        .collect();
    out.result(&all, |out| {
        let table = replicas::replica_table(all.iter().copied(), out.now()).render(out);
        out.text(&table)?;
        out.flush()?;
        replicas::explain_missing_volumes(all.iter().copied(), out);
        Ok(())
    })
}

async fn replica(id: &ReplicaId, client: &Client, out: &mut Output) -> Result<(), Error> {
    let replica = client.replica(id).await?;
    out.result(&replica, |out| print_replica(&replica, out))
}

fn print_replica(r: &ReplicaStatus, out: &mut Output) -> Result<(), Error> {
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let pairs = [
        ("Replica:", r.id.to_string()),
        ("Node:", r.node.to_string()),
        ("State:", upper(&r.state)),
        ("Health:", upper(&r.health)),
        ("Reason:", or_dash(Some(replicas::reason(r)).filter(|t| !t.is_empty()))),
        ("Image:", r.image.clone()),
        ("Revision:", r.revision.to_string()),
        ("Generation:", r.generation.to_string()),
        ("Container:", or_dash(r.container.clone())),
        ("Restarts:", r.restarts.to_string()),
        ("Exit code:", or_dash(r.exit_code.map(|c| c.to_string()))),
        ("Started:", or_dash(r.started_at.map(|t| t.to_string()))),
        ("Since:", r.since.to_string()),
    ];
    for (name, value) in pairs {
        out.line(&format!("{name:<12}{value}"))?;
    }
    if !r.log_tail.is_empty() {
        out.line("")?;
        out.line("Last output:")?;
        for line in &r.log_tail {
            out.line(&format!("  {line}"))?;
        }
    }
    out.flush()?;
    replicas::explain_missing_volumes([r], out);
    Ok(())
}
