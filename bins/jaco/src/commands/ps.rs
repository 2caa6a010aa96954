//! Implements `jaco ps`, which lists the replicas of the project.

use clap::Args;
use jaco_client::Client;

use super::get;
use crate::{
    args::complete,
    error::Error,
    output::Output,
    project::{ProjectArgs, check_services},
};

/// The arguments of `jaco ps`.
#[derive(Debug, Args)]
pub struct PsArgs {
    /// Deployment or services to list (default: the project, or everything outside a project).
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|SERVICE", add = complete::targets())]
    pub names: Vec<String>,
    /// Accepted out of Compose habit: replicas that have exited are always listed.
    #[arg(short, long, hide = true)]
    pub all: bool,
}

/// Prints the replicas.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`.
pub async fn run(
    args: &PsArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    if args.names.is_empty() {
        return get::replicas(project.find_name(client).await?, &[], client, out).await;
    }
    let (deployment, services) = project.resolve_services(&args.names, client).await?;
    check_services(&deployment, &services, client).await?;
    get::replicas(Some(deployment), &services, client, out).await
}
