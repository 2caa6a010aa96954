//! Implements `jaco repo sync`, which shows the progress of the commits and fails if one is refused.

use std::{collections::BTreeMap, convert::Infallible, slice, time::Duration};

use clap::Args;
use jaco_client::{ApiError, Client, ErrorCode, ErrorSubcode, SyncOptions};
use jaco_model::model::{DeploymentName, OperatorAction, RepoName, RepoStatus, StackState, units};
use tokio::time::{Instant, sleep};

use super::find;
use crate::{
    args::{change::WaitFlag, complete, hazards::AllowFlag},
    error::Error,
    output::Output,
    resources::repos,
};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two attempts while an operator adds the deploy key, or pushes the first commit.
const ACCESS_RETRY_DELAY: Duration = Duration::from_secs(10);

/// The arguments of `jaco repo sync`.
#[derive(Debug, Args)]
pub struct SyncArgs {
    /// Name of the repository.
    name: RepoName,
    /// Limit --allow, --force and the result to this deployment.
    #[arg(add = complete::deployments())]
    deployment: Option<DeploymentName>,
    #[command(flatten)]
    hazards: AllowFlag,
    /// Apply the newest commit again: this undoes manual changes, and looks up all image tags.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    wait: WaitFlag,
}

pub(super) async fn run(args: &SyncArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let repo = sync(args, client, out).await?;
    out.result(&repo, |out| {
        let table = repos::build_stack_table(slice::from_ref(&repo)).render(out);
        out.text(&table)
    })?;
    out.flush()?;
    check_result(args, &repo)
}

/// Waits until a repository can be read, and then until its commits have been rolled out.
pub(super) async fn deploy_first(
    name: &RepoName,
    limit: Duration,
    client: &Client,
    out: &Output,
) -> Result<(), Error> {
    let args = SyncArgs {
        name: name.clone(),
        deployment: None,
        hazards: AllowFlag::default(),
        force: false,
        wait: WaitFlag { wait: Some(limit) },
    };
    let deadline = Instant::now() + limit;
    let mut shown = String::new();
    loop {
        match sync(&args, client, out).await {
            Err(Error::Client(jaco_client::Error::Api(error)))
                if error.subcode() == Some(ErrorSubcode::RepoUnreadable)
                    && Instant::now() < deadline
                    && find(name, client).await?.commit.is_none() =>
            {
                if error.message != shown {
                    out.say(&format!("Waiting: {}", error.message));
                    shown = error.message;
                }
                sleep(ACCESS_RETRY_DELAY.min(deadline - Instant::now())).await;
            }
            result => return check_result(&args, &result?),
        }
    }
}

fn is_under_way(state: StackState) -> bool {
    matches!(state, StackState::Queued | StackState::Building | StackState::Deploying)
}

/// Polls, and returns the selected stacks. The limit of `--wait` begins after the builds.
async fn sync(args: &SyncArgs, client: &Client, out: &Output) -> Result<RepoStatus, Error> {
    let mut options = SyncOptions::new().with_allowed(&args.hazards.allow).with_force(args.force);
    if let Some(deployment) = &args.deployment {
        options = options.with_deployment(deployment);
    }

    let mut progress = StackReporter { args, out, shown: None };
    progress.report(find(&args.name, client).await?);
    let synced = tokio::select! {
        synced = client.sync_repo(&args.name, &options) => synced?,
        never = progress.follow(client) => match never {},
    };

    let mut repo = progress.report(synced);
    let deadline = Instant::now() + args.wait.limit().unwrap_or_default();
    while Instant::now() < deadline && repo.stacks.iter().any(|stack| is_under_way(stack.state)) {
        sleep(PROGRESS_INTERVAL).await;
        repo = progress.report(find(&args.name, client).await?);
    }
    Ok(repo)
}

/// Prints each change of a stack's state, and each new warning.
struct StackReporter<'a> {
    args: &'a SyncArgs,
    out: &'a Output,
    shown: Option<BTreeMap<String, jaco_model::model::StackStatus>>,
}

impl StackReporter<'_> {
    async fn follow(&mut self, client: &Client) -> Infallible {
        loop {
            sleep(PROGRESS_INTERVAL).await;
            // The sync itself reports a cluster that fails.
            if let Ok(repo) = find(&self.args.name, client).await {
                self.report(repo);
            }
        }
    }

    /// Returns the repository with only the selected stacks.
    fn report(&mut self, mut repo: RepoStatus) -> RepoStatus {
        let only = &self.args.deployment;
        repo.stacks.retain(|stack| only.is_none() || stack.deployment == *only);
        let current = repo.stacks.iter().map(|stack| (stack.label(), stack.clone())).collect();
        let Some(before) = self.shown.replace(current) else { return repo };

        for stack in repo.stacks.iter().filter(|stack| stack.state != StackState::Queued) {
            let label = stack.label();
            let old = before.get(&label);
            if old.is_none_or(|old| old.state != stack.state || old.commit != stack.commit) {
                self.out.say(&format!("{label}: {} {}", stack.state, stack.commit));
            }
            for warning in &stack.warnings {
                if old.is_none_or(|old| !old.warnings.contains(warning)) {
                    self.out.warn(&format!("{label}: {warning}"));
                }
            }
        }
        repo
    }
}

/// Fails if a commit is not deployed. A preview counts only if it is named.
fn check_result(args: &SyncArgs, repo: &RepoStatus) -> Result<(), Error> {
    let mut failures = Vec::new();
    for stack in &repo.stacks {
        if stack.preview_branch.is_some() && args.deployment.is_none() {
            continue;
        }
        let message = format!("{}: {}", stack.label(), stack.reason.as_deref().unwrap_or_default());
        failures.push(match (stack.state, args.wait.limit()) {
            (StackState::Failed, _) => ApiError::new(ErrorCode::RolloutFailed, message),
            (StackState::Blocked, _) => {
                let command = stack.to_sync_action(&repo.name);
                ApiError::new(ErrorCode::ConfirmationRequired, message)
                    .with("hint", format!("push a correction, or apply it anyway: `{command}`"))
            }
            (state, Some(limit)) if is_under_way(state) => {
                let message = format!("{message}still {state} after {}", units::span(limit));
                let command = OperatorAction::Explain { name: stack.label() };
                ApiError::new(ErrorCode::RolloutFailed, message)
                    .with("hint", format!("run `{command}`"))
            }
            _ => continue,
        });
    }

    let combined = failures.into_iter().reduce(|mut first, next| {
        first.message = format!("{}; {}", first.message, next.message);
        first
    });
    combined.map_or(Ok(()), |error| Err(Error::Client(error.into())))
}
