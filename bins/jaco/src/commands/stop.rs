//! Implements `jaco stop`, which stops a deployment or some of its services and keeps everything else.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, Goal};
use jaco_model::model::{DeploymentName, ReplicaId, ReplicaState, ReplicaStatus};

use super::scale::scale;
use crate::{
    args::hazards::AllowFlag,
    args::{
        change::{self, WaitFlag},
        complete,
    },
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// Time between two checks of a task that is stopping.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The arguments of `jaco stop`.
#[derive(Debug, Args)]
pub struct StopArgs {
    /// Deployment, services or tasks to stop (default: the project). Services are scaled to zero.
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|SERVICE|TASK", add = complete::targets())]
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
    let tasks: Vec<ReplicaId> = args.names.iter().filter_map(|name| name.parse().ok()).collect();
    if !tasks.is_empty() && tasks.len() == args.names.len() {
        return stop_tasks(&tasks, &args.wait, client, out).await;
    }
    let (deployment, services) = project.resolve_services(&args.names, client).await?;
    if services.is_empty() {
        return stop_deployment(&deployment, &args.wait, client, out).await;
    }
    let done = format!("Stopping {}", change::name_services(&deployment, &services));
    let replicas = services.into_iter().map(|service| (service, 0)).collect();
    scale(&deployment, &replicas, &done, &AllowFlag::default(), &args.wait, client, out).await
}

async fn stop_tasks(
    tasks: &[ReplicaId],
    wait: &WaitFlag,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    for task in tasks {
        client.stop_task(task).await?;
        out.say(&format!("Stopping {task} of {}.", out.locate(&task.deployment)));
    }
    out.result(&tasks, |_| Ok(()))?;
    let Some(limit) = wait.limit() else { return Ok(()) };
    let stopped = async {
        for task in tasks {
            let deployment = client.deployment_named(&task.deployment);
            let is_stopping = |r: &ReplicaStatus| {
                r.id == *task && !matches!(r.state, ReplicaState::Completed | ReplicaState::Failed)
            };
            while deployment.replicas().await?.iter().any(is_stopping) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    };
    let late =
        |_| Error::refused("a task has not stopped in time", "`jaco status` shows the reason");
    tokio::time::timeout(limit, stopped).await.map_err(late)?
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
