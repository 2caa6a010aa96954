//! Implements `jaco wait`, with which scripts wait for a deployment.

use std::time::Duration;

use clap::{Args, ValueEnum};
use jaco_client::{Client, Goal, Wait};
use serde::Serialize;

use super::apply::DEFAULT_WAIT;
use crate::{
    args::{change, complete, target::Target},
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// The state to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum GoalArg {
    /// All replicas are up to date and running.
    Running,
    /// The deployment or service has been removed.
    Removed,
    /// The latest rollout has succeeded.
    Rollout,
}

/// The arguments of `jaco wait`.
#[derive(Debug, Args)]
#[command(after_help = "Waits up to 5m; use --timeout to change this.")]
pub struct WaitArgs {
    /// Deployment or service to wait for.
    #[arg(value_name = "DEPLOYMENT[/SERVICE]", add = complete::targets())]
    pub target: String,
    /// State to wait for.
    #[arg(long = "for", value_enum, value_name = "GOAL")]
    pub goal: GoalArg,
}

#[derive(Serialize)]
struct WaitReport {
    target: String,
    reached: String,
}

/// Waits for at most `timeout`.
///
/// # Errors
/// When the goal is not reached, with the reasons.
pub async fn run(
    args: &WaitArgs,
    project: &ProjectArgs,
    timeout: Option<Duration>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let goal = match args.goal {
        GoalArg::Running => Goal::Running,
        GoalArg::Removed => Goal::Removed,
        GoalArg::Rollout => Goal::Rollout,
    };
    let target: Target = project.resolve(&args.target, client).await?;
    let wait = Wait {
        deployment: target.deployment.clone(),
        service: target.service.clone(),
        goal,
        revision: None,
        timeout: timeout.unwrap_or(DEFAULT_WAIT),
    };
    let mut result = change::wait(&wait, client, out).await;
    if let Err(Error::NotInTime { follows_change, .. }) = &mut result {
        *follows_change = false;
    }
    result?;
    let report = WaitReport { target: target.to_string(), reached: goal.to_string() };
    // Scripts read the bare goal.
    let suffix = if goal == Goal::Rollout && out.terminal.is_some() { " completed" } else { "" };
    out.result(&report, |out| out.line(&format!("{target}: {goal}{suffix}")))
}
