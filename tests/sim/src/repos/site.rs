//! A cluster that follows a fake repository.

use std::{sync::Arc, time::Duration};

use jaco_client::{RepoOptions, SyncOptions};
use jaco_engine::testing::{Cluster, cluster::host_name};
use jaco_git::testing::FakeForge;
use jaco_model::model::{
    BUILDER_LABEL, ClusterProblem, DeploymentName, Forge, ProblemKind, RepoName, RevisionOrigin,
    StackState, StackStatus,
};
use jaco_state::summary::repos::describe_stacks;
use tokio::time::Instant;

use crate::{ledger::Site, run::scratch, upgrade::UpgradePlan};

/// The URL of the repository, which is never contacted.
pub const URL: &str = "https://git.example/ann/infra.git";
const WAIT_TIMEOUT: Duration = Duration::from_mins(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The hosts, and the repository `infra`, in which each directory is a stack.
pub struct RepoSite {
    /// The hosts.
    pub site: Site,
    /// The server of the repository.
    pub forge: FakeForge,
    /// Its name.
    pub repo: RepoName,
    _directory: tempfile::TempDir,
}

/// Parses the name of a deployment.
#[must_use]
pub fn named(deployment: &str) -> DeploymentName {
    deployment.parse().expect("the name is valid")
}

impl RepoSite {
    /// Starts the hosts, and adds the repository while it is empty.
    pub async fn start(seed: u64, upgrade: UpgradePlan, options: RepoOptions) -> Self {
        let directory = scratch();
        let forge = FakeForge::default();
        let prepare = |cluster: &mut Cluster, at| {
            let engine = cluster.host(at).engine().clone();
            let tools = forge.connect(move |name| engine.add_built_image(name));
            cluster.configure(at, move |builder| builder.repo_tools(Arc::clone(&tools)));
        };
        let site = Box::pin(Site::start_with(directory.path(), seed, upgrade, prepare)).await;
        let repo = "infra".parse().expect("the name is valid");
        let this = Self { site, forge, repo, _directory: directory };
        this.wait_until(|| this.site.is_whole()).await;

        let options = options.with_paths(["*"]).with_forge(Forge::Gitea).with_token("forge-token");
        this.site
            .client()
            .add_repo(&this.repo, URL, &options)
            .await
            .expect("the options are valid");
        this
    }

    /// Lets all nodes build.
    pub async fn label_builders(&self) {
        for at in self.site.hosts() {
            let labels = [(BUILDER_LABEL.to_owned(), "true".to_owned())].into();
            let labelled = self.site.client().label_node(&host_name(at), labels, Vec::new()).await;
            labelled.expect("the node is a member");
        }
    }

    /// Polls, and waits for the rollouts.
    pub async fn sync(&self, options: SyncOptions) {
        let synced = self.site.client().sync_repo(&self.repo, &options).await;
        synced.expect("the repository can be read");
        assert!(self.wait_until(|| self.is_idle()).await, "{:#?}", self.list_stacks());
    }

    /// Returns whether no commit and no rollout is under way.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let state = self.site.state();
        let busy = [StackState::Queued, StackState::Building, StackState::Deploying];
        self.list_stacks().iter().all(|stack| !busy.contains(&stack.state))
            && state
                .deployments()
                .flat_map(|row| &row.rollout)
                .all(|rollout| rollout.ended_at.is_some())
    }

    /// Returns the status of the stacks.
    #[must_use]
    pub fn list_stacks(&self) -> Vec<StackStatus> {
        let state = self.site.state();
        state.repo(&self.repo).map(|repo| describe_stacks(&state, repo)).unwrap_or_default()
    }

    /// Returns the status of a stack, which is empty if there is none.
    #[must_use]
    pub fn stack(&self, label: &str) -> StackStatus {
        self.list_stacks().into_iter().find(|stack| stack.label() == label).unwrap_or_default()
    }

    /// Returns the hashes of the commits that were applied to a deployment, the oldest first.
    #[must_use]
    pub fn list_applied(&self, deployment: &str) -> Vec<String> {
        let state = self.site.state();
        let name = named(deployment);
        let applies = state
            .stored_revisions(&name)
            .filter(|revision| revision.origin == RevisionOrigin::Apply);
        applies.filter_map(|revision| Some(revision.commit.clone()?.id)).collect()
    }

    /// Lists the open problems of repositories.
    pub async fn list_problems(&self) -> Vec<ClusterProblem> {
        let mut problems = self.site.client().problems().await.expect("a node responds");
        problems.retain(|problem| {
            problem.kind == ProblemKind::Repository
                && problem.recovered_at.or(problem.ended_at).is_none()
        });
        problems
    }

    /// Lets simulated time pass.
    pub async fn pass(&self, time: Duration) {
        self.site.pass(time).await;
    }

    /// Returns false if a condition does not hold in time.
    pub async fn wait_until(&self, holds: impl Fn() -> bool) -> bool {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !holds() && Instant::now() < deadline {
            self.pass(POLL_INTERVAL).await;
        }
        holds()
    }
}
