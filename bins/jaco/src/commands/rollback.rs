//! Implements `jaco rollback`, which restores an earlier revision as a new revision.

use std::time::Duration;

use clap::Args;
use jaco_client::{ApiError, Client, DataRollback, DataRollbackOptions, ErrorCode, Goal, Hazard};
use jaco_model::model::{DeploymentName, DeploymentState};
use tokio::time::{Instant, sleep};

use crate::{
    args::{
        change::{self, WaitFlag},
        complete, hazards,
    },
    error::Error,
    output::{Output, style::age},
    project::{ProjectArgs, find_deployment},
    resources::updates::read_updates,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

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
    /// Also restore the data, from the safety point of the last update or of revision N. Later
    /// writes are set aside and kept. There is no further confirmation.
    #[arg(long)]
    pub with_data: bool,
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
    if args.with_data {
        return Box::pin(roll_back_with_data(args, &deployment, client, out)).await;
    }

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

async fn roll_back_with_data(
    args: &RollbackArgs,
    name: &DeploymentName,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let options = DataRollbackOptions::new().with_revision(args.to).allowing(args.allow.clone());
    let done = client.rollback_with_data(name, &options).await?;
    out.data_warnings(&done.warnings);
    out.result(&done, |out| print_data_rollback(&done, out))?;
    out.flush()?;
    change::announce("Changed", name, out);

    let Some(limit) = args.wait.limit() else { return Ok(()) };
    let status = find_deployment(name, true, client).await?;
    if status.is_some_and(|status| status.state == DeploymentState::Stopped) {
        return wait_for_data(name, limit, client).await;
    }
    change::wait(&change::build_wait(name, Goal::Running, Some(done.revision), limit), client, out)
        .await
}

fn print_data_rollback(done: &DataRollback, out: &mut Output) -> Result<(), Error> {
    let DataRollback { restored, revision, .. } = done;
    out.line(&format!(
        "Rolling back to revision {restored} with its data (now revision {revision})"
    ))?;
    if done.set_aside.is_empty() {
        return Ok(());
    }

    let taken_at = done.safety_point.taken_at;
    let age = age(out.now(), taken_at);
    out.line(&format!(
        "The writes since {taken_at} ({age} ago) are set aside, and kept until you delete them:"
    ))?;
    for (volume, place) in &done.set_aside {
        out.line(&format!("  {volume}: {place}"))?;
    }
    Ok(())
}

/// Waits for the data of a stopped deployment, which has no rollout to wait for.
async fn wait_for_data(
    name: &DeploymentName,
    limit: Duration,
    client: &Client,
) -> Result<(), Error> {
    let began = Instant::now();
    loop {
        let updates = read_updates(name, client).await?;
        match (updates.activity, updates.failure) {
            (None, None) => return Ok(()),
            (None, Some(reason)) => {
                return Err(Error::Client(ApiError::new(ErrorCode::TransferFailed, reason).into()));
            }
            (Some(activity), _) if began.elapsed() >= limit => {
                return Err(Error::NotInTime {
                    what: name.to_string(),
                    goal: Goal::Rollout,
                    after: limit,
                    reasons: vec![activity],
                    follows_change: true,
                });
            }
            (Some(_), _) => sleep(POLL_INTERVAL).await,
        }
    }
}
