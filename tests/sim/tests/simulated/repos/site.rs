//! A cluster that follows a fake repository.

use std::time::Duration;

use jaco_client::{RepoOptions, SyncOptions};
use jaco_git::testing::FakeForge;
use jaco_model::model::{ClusterProblem, RepoName, StackStatus};
use jaco_sim::{
    site::{ClusterBackup, Site, SitePlan},
    upgrade::UpgradePlan,
    workloads::{
        named,
        repos::{FollowedRepo, REPO},
    },
};
use tokio::time::{Instant, sleep};

const WAIT_TIMEOUT: Duration = Duration::from_mins(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The hosts, and their repository.
pub(super) struct RepoSite {
    pub(super) site: Site,
    pub(super) forge: FakeForge,
    pub(super) repo: RepoName,
}

impl RepoSite {
    /// Starts the hosts, and adds the repository while it is empty.
    pub(super) async fn start(seed: u64, upgrade: UpgradePlan, options: RepoOptions) -> Self {
        let site = Site::start(SitePlan { has_forge: true, ..SitePlan::new(seed, upgrade) }).await;
        let git = Self { forge: site.outside.forge.clone(), site, repo: named(REPO) };
        git.wait_until(|| git.site.is_whole()).await;
        git.followed().add(options).await;
        git
    }

    fn followed(&self) -> FollowedRepo<'_> {
        FollowedRepo(&self.site)
    }

    pub(super) async fn label_builders(&self) {
        self.followed().label_builders().await;
    }

    /// Polls, and waits for the rollouts.
    pub(super) async fn sync(&self, options: SyncOptions) {
        self.site.client().sync_repo(&self.repo, &options).await.unwrap();
        assert!(self.wait_until(|| self.is_idle()).await, "{:#?}", self.list_stacks());
    }

    /// Returns whether no commit and no rollout is under way.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.site.state();
        let mut rollouts = state.deployments().flat_map(|row| &row.rollout);
        self.followed().is_idle() && rollouts.all(|rollout| rollout.ended_at.is_some())
    }

    pub(super) fn list_stacks(&self) -> Vec<StackStatus> {
        self.followed().list_stacks()
    }

    pub(super) fn stack(&self, label: &str) -> StackStatus {
        self.followed().stack(label)
    }

    pub(super) fn list_applied(&self, deployment: &str) -> Vec<String> {
        self.followed().list_applied(deployment)
    }

    pub(super) async fn list_problems(&self) -> Vec<ClusterProblem> {
        self.followed().list_problems().await
    }

    pub(super) async fn switch_off_leader(&mut self, time: Duration) {
        let leader = self.site.cluster.leader().unwrap();
        self.site.switch_off(leader).await;
        self.pass(time).await;
        self.site.switch_on(leader).await;
        self.wait_until(|| self.site.is_whole()).await;
    }

    pub(super) async fn isolate_leader(&mut self, time: Duration) {
        let leader = self.site.cluster.leader().unwrap();
        self.site.set_isolated(leader, true);
        self.pass(time).await;
        self.site.set_isolated(leader, false);
        self.wait_until(|| self.site.is_whole()).await;
    }

    /// Restores the cluster from a new backup, and joins the other hosts.
    pub(super) async fn restore(&mut self) {
        self.restore_from(self.site.back_up_cluster().unwrap()).await;
    }

    pub(super) async fn restore_from(&mut self, backup: ClusterBackup) {
        self.site.restore_cluster(0, backup).await;
        self.wait_until(|| self.site.is_up(0)).await;
        for at in self.site.hosts().skip(1) {
            self.site.join(at).await.unwrap();
        }
        self.wait_until(|| self.site.is_whole()).await;
    }

    /// Lets simulated time pass.
    pub(super) async fn pass(&self, time: Duration) {
        self.site.connect();
        sleep(time).await;
    }

    /// Returns false if a condition does not hold in time.
    pub(super) async fn wait_until(&self, holds: impl Fn() -> bool) -> bool {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !holds() && Instant::now() < deadline {
            self.pass(POLL_INTERVAL).await;
        }
        holds()
    }
}
