//! Hosts with a shop whose images have moving tags.

use std::{path::PathBuf, time::Duration};

use jaco_client::{Applied, Error};
use jaco_model::model::{ClusterProblem, DeploymentName, DeploymentUpdates, Intent, NodeName};
use jaco_runtime::container::Container;
use jaco_sim::{
    site::{Site, SitePlan},
    upgrade::UpgradePlan,
    workloads::updates::{MovingShop, describe_shop},
};
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};

const TICK: Duration = Duration::from_millis(200);
const WAIT_TIMEOUT: Duration = Duration::from_mins(5);

/// Hosts on which the deployment `shop` runs.
pub(super) struct Shop {
    pub(super) site: Site,
    pub(super) shop: DeploymentName,
    pub(super) moving: MovingShop,
}

impl Shop {
    /// Starts the hosts, and applies the shop with these keys of jaco.yaml.
    pub(super) async fn start(jaco: Value) -> Self {
        let site = Site::start(SitePlan::new(1, UpgradePlan::Finished)).await;
        let moving = MovingShop::new(&site, "shop");
        let own = Self { site, shop: moving.name.clone(), moving };
        own.wait_until(|shop| shop.site.is_whole()).await;
        own.apply(&describe_shop(), &jaco).await.unwrap();
        assert!(own.wait_until(Self::is_healthy).await, "the shop starts");
        own.pass(Duration::from_secs(3)).await;
        own
    }

    pub(super) async fn apply(&self, compose: &Value, jaco: &Value) -> Result<Applied, Error> {
        self.moving.apply(&self.site, compose, jaco).await
    }

    pub(super) fn publish(&self, image: &str) -> String {
        self.moving.publish(&self.site, image)
    }

    pub(super) fn publish_harmful(&self, image: &str) -> String {
        self.moving.publish_harmful(&self.site, image)
    }

    pub(super) fn move_tag(&self, image: &str, digest: &str) {
        self.moving.move_tag(&self.site, image, digest);
    }

    pub(super) fn list_containers(&self, service: &str) -> Vec<(usize, Container)> {
        self.moving.list_containers(&self.site, service)
    }

    pub(super) fn runs(&self, service: &str, digest: &str) -> bool {
        self.moving.runs(&self.site, service, digest)
    }

    pub(super) fn locate_rows(&self, service: &str) -> Option<PathBuf> {
        self.moving.locate_rows(&self.site, service)
    }

    pub(super) fn read_rows(&self) -> Vec<String> {
        self.moving.read_rows(&self.site)
    }

    pub(super) fn find_home(&self) -> NodeName {
        self.moving.find_home(&self.site)
    }

    pub(super) fn describe(&self) -> DeploymentUpdates {
        self.moving.describe(&self.site)
    }

    pub(super) fn explain(&self) -> String {
        self.moving.explain(&self.site)
    }

    /// Returns whether no rollout and no transfer is under way.
    pub(super) fn is_settled(&self) -> bool {
        let state = self.site.state();
        let mut rollouts = state.deployments().flat_map(|row| &row.rollout);
        rollouts.all(|rollout| rollout.ended_at.is_some()) && self.moving.is_settled(&self.site)
    }

    /// Returns whether everything has settled, and all replicas run.
    pub(super) fn is_healthy(&self) -> bool {
        self.is_settled()
            && self.site.state().replicas().all(|replica| replica.intent == Intent::Run)
            && self.moving.is_healthy(&self.site)
    }

    /// Lets the containers work until a condition holds. Returns false if that takes too long.
    pub(super) async fn wait_until(&self, holds: impl Fn(&Self) -> bool) -> bool {
        let began = Instant::now();
        while began.elapsed() < WAIT_TIMEOUT {
            self.site.connect();
            sleep(TICK).await;
            self.moving.tick(&self.site);
            if holds(self) {
                return true;
            }
        }
        false
    }

    /// Lets the containers work for some time.
    pub(super) async fn pass(&self, time: Duration) {
        let until = Instant::now() + time;
        if time > TICK {
            self.wait_until(|_| Instant::now() + TICK >= until).await;
        }
        sleep_until(until).await;
    }

    /// Lists the problems whose subjects have not recovered.
    pub(super) async fn list_problems(&self) -> Vec<ClusterProblem> {
        let mut problems = self.site.client().problems().await.unwrap();
        problems.retain(|problem| problem.recovered_at.or(problem.ended_at).is_none());
        problems
    }
}
