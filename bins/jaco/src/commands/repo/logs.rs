//! Implements `jaco repo logs`.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, ErrorCode};
use jaco_model::model::{BuildLog, DeploymentName, RepoName, StackState};
use serde_json::json;

use super::find;
use crate::{args::complete, error::Error, output::Output};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The arguments of `jaco repo logs`.
#[derive(Debug, Args)]
pub struct BuildLogArgs {
    /// Name of the repository.
    name: RepoName,
    /// Name of the deployment (default: all that have been built).
    #[arg(add = complete::deployments())]
    deployment: Option<DeploymentName>,
    /// Keep printing until the build has ended.
    #[arg(long, short)]
    follow: bool,
}

pub(super) async fn run(
    args: &BuildLogArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let stacks = find(&args.name, client).await?.stacks;
    let built = stacks.into_iter().filter(|stack| stack.builder.is_some());
    let deployments = match &args.deployment {
        Some(name) => vec![name.clone()],
        None => built.filter_map(|stack| stack.deployment).collect(),
    };
    if deployments.is_empty() {
        out.say(&format!("Nothing has been built from repository {}.", args.name));
    }
    for deployment in &deployments {
        print_log(args, deployment, client, out).await?;
    }
    Ok(())
}

async fn print_log(
    args: &BuildLogArgs,
    name: &DeploymentName,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut shown = BuildLog::default();
    loop {
        let stacks = find(&args.name, client).await?.stacks;
        let stack = stacks.iter().find(|stack| stack.deployment.as_ref() == Some(name));
        let waits = args.follow && stack.is_some_and(|stack| stack.state == StackState::Building);

        match client.build_log(name).await {
            // The build may be waiting for its turn.
            Err(error) if waits && error.code() == Some(ErrorCode::ContentMissing) => {}
            Ok(log) if waits && !log.is_running => {}
            result => {
                let log = result?;
                print_new_lines(name, &shown, &log, out)?;
                shown = log;
            }
        }
        if !waits {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print_new_lines(
    name: &DeploymentName,
    shown: &BuildLog,
    log: &BuildLog,
    out: &mut Output,
) -> Result<(), Error> {
    let mut next = shown.dropped_lines + shown.lines.len() as u64;
    if log.started_at != shown.started_at {
        out.say(&format!("Build of {name} for {}", log.commit));
        next = 0;
    }
    if log.dropped_lines > next {
        out.say(&format!("({} lines were not kept)", log.dropped_lines - next));
    }

    for line in log.lines.iter().skip(next.saturating_sub(log.dropped_lines) as usize) {
        let item = json!({"deployment": name, "commit": log.commit.id, "line": line});
        out.item(&item, |out| out.line(line))?;
    }
    Ok(())
}
