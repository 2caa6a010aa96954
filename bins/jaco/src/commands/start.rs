//! Implements `jaco start`, which starts a stopped deployment or some of its services.

use std::collections::BTreeMap;

use clap::Args;
use jaco_client::{Client, Goal};
use jaco_model::model::{DeploymentName, DeploymentState, ServiceName};

use super::scale::scale;
use crate::{
    args::hazards::AllowFlag,
    args::{
        change::{self, WaitFlag},
        complete,
    },
    error::Error,
    output::Output,
    project::{ProjectArgs, check_services, find_deployment},
};

/// The arguments of `jaco start`.
#[derive(Debug, Args)]
pub struct StartArgs {
    /// Deployment or services to start (default: the project). Services return to their last
    /// replica count.
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|SERVICE", add = complete::targets())]
    pub names: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub allow: AllowFlag,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

/// Starts the deployment or services. With `--wait`, waits until they run.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`.
pub async fn run(
    args: &StartArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let (deployment, services) = project.resolve_services(&args.names, client).await?;
    let done = format!("Starting {}", change::name_services(&deployment, &services));
    if !services.is_empty() {
        let replicas = find_last_counts(&deployment, &services, client).await?;
        return scale(&deployment, &replicas, &done, &args.allow, &args.wait, client, out).await;
    }
    let changed = client.start(&deployment).await?;
    change::report(&deployment, changed, &done, out)?;
    // The status is only for a hint, so its failure is no error.
    if let Ok(Some(status)) = find_deployment(&deployment, true, client).await {
        for service in status.services.iter().filter(|s| s.desired == 0 && s.cron.is_none()) {
            let name = &service.name;
            out.hint(&format!(
                "{name} has no replicas; to start it, run `jaco start {deployment}/{name}`"
            ));
        }
    }
    let Some(limit) = args.wait.limit() else { return Ok(()) };
    change::wait(&change::build_wait(&deployment, Goal::Running, None, limit), client, out).await
}

/// Returns each service's replica count from the newest revision in which it had replicas.
async fn find_last_counts(
    deployment: &DeploymentName,
    services: &[ServiceName],
    client: &Client,
) -> Result<BTreeMap<ServiceName, u32>, Error> {
    if check_services(deployment, services, client).await?.state == DeploymentState::Stopped {
        let message =
            format!("deployment {deployment} is stopped, so its services cannot start separately");
        return Err(Error::refused(message, format!("run `jaco start {deployment}`")));
    }
    let mut revisions = client.history(deployment).await?.into_iter();
    let mut counts = BTreeMap::new();
    while let Some(service) = services.iter().find(|service| !counts.contains_key(*service)) {
        let Some(revision) = revisions.next() else {
            let message = format!("{deployment}/{service} has no replicas in any stored revision");
            return Err(Error::refused(
                message,
                format!("run `jaco scale {deployment}/{service}=1`"),
            ));
        };
        let document = client.deployment(deployment, Some(revision.number), false).await?.document;
        for (name, (schedule, _)) in document.services {
            if schedule.replicas > 0 && services.contains(&name) {
                counts.entry(name).or_insert(schedule.replicas);
            }
        }
    }
    Ok(counts)
}
