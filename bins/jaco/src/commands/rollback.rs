//! Implements `jaco rollback`, which restores an earlier revision as a new revision.

use clap::Args;
use jaco_api::model::DeploymentName;
use jaco_client::{Client, Goal, Hazard};

use crate::{
    args::{
        change::{self, WaitFlag},
        complete, hazards,
    },
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// The arguments of `jaco rollback`.
#[derive(Debug, Args)]
pub struct RollbackArgs {
    /// Deployment to roll back (default: the project).
    #[arg(add = complete::deployments())]
    pub deployment: Option<DeploymentName>,
    /// Revision to roll back to (default: the most recent earlier revision that ran and differs
    /// from the current revision).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub to: Option<u64>,
    /// Accept a hazard that puts data at risk (see `jaco apply --help`).
    #[arg(
        long,
        value_name = "HAZARD",
        value_delimiter = ',',
        ignore_case = true,
        value_parser = hazards::parser()
    )]
    pub allow: Vec<Hazard>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

/// Rolls back. With `--wait`, waits until the restored revision runs.
///
/// # Errors
/// `no_previous_revision`, `confirmation_required`.
pub async fn run(
    args: &RollbackArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let deployment = project.deployment(args.deployment.as_ref(), client).await?;
    let (done, warnings) = client.rollback_with_warnings(&deployment, args.to, &args.allow).await?;
    out.data_warnings(&warnings);
    out.result(&done, |out| {
        out.line(&format!(
            "Rolled back to revision {} (now revision {})",
            done.restored, done.revision
        ))
    })?;
    out.flush()?;
    change::announce("Changed", &deployment, out);
    match args.wait.limit() {
        None => Ok(()),
        Some(limit) => {
            let revision = Some(done.revision);
            let goal = change::build_wait(&deployment, Goal::Running, revision, limit);
            change::wait(&goal, client, out).await
        }
    }
}
