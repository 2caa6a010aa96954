//! Implements `jaco stop`, which stops a deployment or some of its services and keeps everything else.

use clap::Args;
use jaco_api::model::DeploymentName;
use jaco_client::{Client, Goal};

use super::scale::scale;
use crate::{
    args::{
        change::{self, WaitFlag},
        complete,
    },
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// The arguments of `jaco stop`.
#[derive(Debug, Args)]
pub struct StopArgs {
    /// Deployment or services to stop (default: the project). Services are scaled to zero.
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|SERVICE", add = complete::targets())]
    pub names: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

/// Stops the deployment or services. With `--wait`, waits until no replica runs.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`.
pub async fn run(
    args: &StopArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let (deployment, services) = project.resolve_services(&args.names, client).await?;
    if services.is_empty() {
        return stop_deployment(&deployment, &args.wait, client, out).await;
    }
    let done = format!("Stopping {}", change::name_services(&deployment, &services));
    let replicas = services.into_iter().map(|service| (service, 0)).collect();
    scale(&deployment, &replicas, &done, &args.wait, client, out).await
}

pub(super) async fn stop_deployment(
    deployment: &DeploymentName,
    wait: &WaitFlag,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let changed = client.stop(deployment).await?;
    change::report(deployment, changed, &format!("Stopping {deployment}"), out)?;
    let Some(limit) = wait.limit() else { return Ok(()) };
    change::wait(&change::build_wait(deployment, Goal::Stopped, None, limit), client, out).await
}
