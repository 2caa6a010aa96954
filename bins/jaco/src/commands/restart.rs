//! Implements `jaco restart`, which recreates containers, one step at a time.

use clap::Args;
use jaco_client::{Client, Goal, Wait};

use crate::{
    args::{
        change::{self, WaitFlag},
        complete,
    },
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// The arguments of `jaco restart`.
#[derive(Debug, Args)]
pub struct RestartArgs {
    /// Deployment or services to restart (default: the project).
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|SERVICE", add = complete::targets())]
    pub names: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

/// Starts the restart. With `--wait`, waits until the new containers run.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`.
pub async fn run(
    args: &RestartArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let (deployment, services) = project.resolve_services(&args.names, client).await?;
    let changed = client.restart(&deployment, &services).await?;
    let done = format!("Restarting {}", change::name_services(&deployment, &services));
    change::report(&deployment, changed, &done, out)?;
    match args.wait.limit() {
        None => Ok(()),
        Some(timeout) => {
            let goal = Wait {
                deployment,
                service: services.first().cloned().filter(|_| services.len() == 1),
                goal: Goal::Running,
                revision: Some(changed.revision),
                timeout,
            };
            change::wait(&goal, client, out).await
        }
    }
}
