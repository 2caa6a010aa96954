//! Implements `jaco delete`, which removes a deployment, and its volumes only with `--volumes`.

use clap::Args;
use jaco_api::model::DeploymentName;
use jaco_client::{Client, Goal};
use serde::Serialize;

use crate::{
    args::{
        change::{self, WaitFlag},
        complete,
    },
    error::Error,
    output::Output,
};

/// The arguments of `jaco delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// The deployment.
    #[arg(add = complete::deployments())]
    pub deployment: DeploymentName,
    /// Also remove its volumes with all data; works as well after the deployment was deleted.
    #[arg(long)]
    pub volumes: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

#[derive(Serialize)]
struct DeletionReport<'a> {
    deployment: &'a DeploymentName,
    volumes: &'a [String],
    volumes_removed: bool,
}

/// Deletes the deployment. With `--wait`, waits until it is gone.
///
/// # Errors
/// `deployment_not_found`.
pub async fn run(args: &DeleteArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let deleted = client.delete(&args.deployment, args.volumes).await?;
    let report = DeletionReport {
        deployment: &args.deployment,
        volumes: &deleted.volumes,
        volumes_removed: args.volumes,
    };
    out.result(&report, |out| out.line(&format!("Deleting {}", args.deployment)))?;
    out.flush()?;
    if !deleted.volumes.is_empty() {
        let names = deleted.volumes.join(", ");
        out.say(&match args.volumes {
            true => format!("Volumes are removed: {names}"),
            false => format!(
                "Volumes are kept: {names}; to remove them, run `jaco delete {} --volumes`",
                args.deployment
            ),
        });
    }
    match args.wait.limit() {
        None => Ok(()),
        Some(limit) => {
            let goal = change::build_wait(&args.deployment, Goal::Removed, None, limit);
            change::wait(&goal, client, out).await
        }
    }
}
