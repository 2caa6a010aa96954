//! Tests deploying from a fake Git repository.

mod builds;
mod harm;
mod month;
mod permissions;
mod pitfalls;
mod previews;
mod site;
mod updates;

use std::{collections::BTreeSet, time::Duration};

use jaco_client::{RepoOptions, SyncOptions};
use jaco_model::model::{GitCommit, StackState};
use jaco_sim::{upgrade::UpgradePlan, workloads::named};

use self::site::RepoSite;

/// Simulated time for two polls, and for a problem to be listed.
const POLLS: Duration = Duration::from_secs(130);
const SHOP: &str = "shop/compose.yaml";
const DATABASE: &str = "services: {db: {image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data']}}\nvolumes: {data: {}}";

fn render_web(version: u32) -> String {
    format!("services: {{web: {{image: 'app:{version}'}}}}")
}

async fn start(options: RepoOptions, files: &[(&str, &str)]) -> RepoSite {
    jaco_sim::runner::lower_priority();
    let git = Box::pin(RepoSite::start(1, UpgradePlan::Finished, options)).await;
    push(&git, files).await;
    git
}

async fn push(git: &RepoSite, files: &[(&str, &str)]) -> GitCommit {
    let commit = git.forge.push("main", files);
    git.sync(SyncOptions::new()).await;
    commit
}

async fn configure(git: &RepoSite, options: RepoOptions) {
    git.site.client().update_repo(&git.repo, &options).await.unwrap();
    git.sync(SyncOptions::new()).await;
}

fn list_containers(git: &RepoSite) -> BTreeSet<String> {
    let hosts = git.site.cluster.hosts().iter();
    let all = hosts.flat_map(|host| {
        host.engine().containers().into_iter().map(move |container| (host, container))
    });
    let alive = all.filter(|(_, container)| container.status.is_alive());
    alive.map(|(host, container)| format!("{} {}", host.name(), container.id)).collect()
}

/// Returns a deployment's manifest with its secrets.
async fn show(git: &RepoSite, deployment: &str) -> String {
    let fetched = git.site.client().deployment(&named(deployment), None, true).await.unwrap();
    serde_json::to_string(&fetched.document).unwrap()
}

#[track_caller]
fn assert_state(git: &RepoSite, label: &str, state: StackState, reason: &str) {
    let stack = git.stack(label);
    let has_reason = stack.reason.as_deref().unwrap_or_default().contains(reason);
    assert!(stack.state == state && has_reason, "{label}: {:#?}", git.list_stacks());
}
