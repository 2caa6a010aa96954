//! Runs a shop whose images have moving tags, and whose harmful builds damage its data.

use std::{collections::BTreeSet, fs, io::Write as _, path::PathBuf, time::Duration};

use jaco_client::{Applied, Apply, Error};
use jaco_model::model::{
    ClusterProblem, DeploymentName, DeploymentState, DeploymentUpdates, Digest, Intent,
    MountSource, NodeName,
};
use jaco_runtime::container::{Container, ContainerStatus, label};
use jaco_state::{state::State, summary};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::{ledger::Site, repos::named, run::scratch, upgrade::UpgradePlan};

const TICK: Duration = Duration::from_millis(200);
const WAIT_TIMEOUT: Duration = Duration::from_mins(5);
/// The line that a harmful build leaves in place of all rows.
pub const DAMAGE: &str = "damaged";
/// The image of the service `db`, which writes to `shop/data`.
pub const DATABASE: &str = "postgres:17";
/// The image of the services `web` and `worker`, which have no volumes.
pub const APPLICATION: &str = "app:1";
/// The image of the service `files`, which writes to `shop/uploads`.
pub const FILES: &str = "files:latest";

/// Hosts on which the deployment `shop` runs.
pub struct UpdateSite {
    /// The hosts.
    pub site: Site,
    /// The deployment.
    pub shop: DeploymentName,
    /// The number of rows that the database has acknowledged. Each row is its own number.
    pub last_row: u32,
    /// The last row before a harmful build first ran.
    pub last_good_row: Option<u32>,
    harmful: BTreeSet<String>,
    builds: u32,
    _directory: TempDir,
}

/// Returns the compose file of the shop.
#[must_use]
pub fn describe_shop() -> Value {
    json!({
        "services": {
            "db": {"image": DATABASE, "volumes": ["data:/data"]},
            "files": {"image": FILES, "volumes": ["uploads:/uploads"]},
            "web": {"image": APPLICATION, "deploy": {"replicas": 2}},
            "worker": {"image": APPLICATION},
        },
        "volumes": {"data": {}, "uploads": {}},
    })
}

impl UpdateSite {
    /// Starts the hosts, and applies the shop with these keys of jaco.yaml.
    pub async fn start(seed: u64, upgrade: UpgradePlan, jaco: &Value) -> Self {
        let directory = scratch();
        let site = Box::pin(Site::start(directory.path(), seed, upgrade)).await;
        let mut own = Self {
            site,
            shop: named("shop"),
            last_row: 0,
            last_good_row: None,
            harmful: BTreeSet::new(),
            builds: 0,
            _directory: directory,
        };
        for image in [DATABASE, APPLICATION, FILES] {
            own.publish(image);
        }
        own.wait_until(|shop| shop.site.is_whole()).await;
        own.apply(&describe_shop(), jaco).await.expect("the shop is valid");
        assert!(own.wait_until(Self::is_healthy).await, "the shop starts");
        own.pass(Duration::from_secs(3)).await;
        own
    }

    /// Applies a compose file, by default as the shop.
    pub async fn apply(&self, compose: &Value, jaco: &Value) -> Result<Applied, Error> {
        let mut jaco = jaco.clone();
        if jaco["deployment"].is_null() {
            jaco["deployment"] = json!("shop");
        }
        let files =
            Apply { jaco: jaco.to_string(), compose: compose.to_string(), ..Apply::default() };
        self.site.client().apply(files).await
    }

    /// Moves a tag to a new build, and returns its digest.
    pub fn publish(&mut self, image: &str) -> String {
        self.builds += 1;
        let digest = format!("sha256:{}", Digest::of(&self.builds.to_be_bytes()));
        self.move_tag(image, &digest);
        digest
    }

    /// Moves a tag to a build that destroys the rows of the database, and then crashes.
    pub fn publish_harmful(&mut self, image: &str) -> String {
        let digest = self.publish(image);
        self.harmful.insert(digest.clone());
        digest
    }

    /// Moves a tag to a digest.
    pub fn move_tag(&self, image: &str, digest: &str) {
        for host in self.site.cluster.hosts() {
            host.engine().move_tag(image, digest);
        }
    }

    /// Lists the running containers of a service of the shop, each with its host.
    pub fn list_containers(&self, service: &str) -> Vec<(usize, Container)> {
        let mut found = Vec::new();
        for at in self.site.hosts() {
            for container in self.site.cluster.host(at).engine().containers() {
                let has =
                    |key, value| container.labels.get(key).is_some_and(|label| label == value);
                if container.status == ContainerStatus::Running
                    && has(label::DEPLOYMENT, "shop")
                    && has(label::SERVICE, service)
                {
                    found.push((at, container));
                }
            }
        }
        found
    }

    /// Returns whether a service runs, and only with this digest.
    pub fn runs(&self, service: &str, digest: &str) -> bool {
        let containers = self.list_containers(service);
        !containers.is_empty()
            && containers.iter().all(|container| self.has_digest(container, digest))
    }

    fn has_digest(&self, (at, container): &(usize, Container), digest: &str) -> bool {
        let image = self.site.cluster.host(*at).engine().find_image(&container.id);
        // An image from another node has its digest in its tag.
        image.ends_with(digest.trim_start_matches("sha256:"))
    }

    /// Returns the file `rows` in the volume of a running service.
    pub fn locate_rows(&self, service: &str) -> Option<PathBuf> {
        let (at, container) = self.list_containers(service).pop()?;
        let mount = self.site.cluster.host(at).engine().mounts(&container.id).into_iter().next()?;
        let MountSource::Volume { name, .. } = mount.source else { return None };
        Some(self.site.locate_host(at).join(name).join("rows"))
    }

    /// Returns the rows that the running database has.
    pub fn read_rows(&self) -> Vec<String> {
        let text = self.locate_rows("db").and_then(|file| fs::read_to_string(file).ok());
        text.unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// Returns the node of the database's volume.
    pub fn find_home(&self) -> NodeName {
        let state = self.site.state();
        state.node_name(state.volume(&"jaco_shop_data".into()).expect("the shop has data").node)
    }

    /// Lets the containers act on the data.
    fn tick(&mut self) {
        let Some(file) = self.locate_rows("db") else { return };
        let mut crashing = [
            self.list_containers("db"),
            self.list_containers("web"),
            self.list_containers("worker"),
        ]
        .concat();
        crashing.retain(|container| {
            self.harmful.iter().any(|digest| self.has_digest(container, digest))
        });
        if !crashing.is_empty() {
            self.last_good_row.get_or_insert(self.last_row);
            fs::write(&file, DAMAGE).expect("the volume exists");
        }

        if fs::read_to_string(&file).is_ok_and(|rows| rows == DAMAGE) {
            crashing.extend(self.list_containers("db"));
            crashing.dedup_by(|(_, a), (_, b)| a.id == b.id);
            for (at, container) in crashing {
                self.site.cluster.host(at).engine().exit(&container.id, 1);
            }
        } else {
            self.last_row += 1;
            let rows = fs::File::options().create(true).append(true).open(file);
            writeln!(rows.expect("the volume exists"), "{}", self.last_row).expect("it has space");
        }
    }

    /// Lets the containers work until a condition holds. Returns false if that takes too long.
    pub async fn wait_until(&mut self, holds: impl Fn(&Self) -> bool) -> bool {
        let began = Instant::now();
        while began.elapsed() < WAIT_TIMEOUT {
            self.site.pass(TICK).await;
            self.site.connect();
            self.tick();
            if holds(self) {
                return true;
            }
        }
        false
    }

    /// Lets the containers work for some time.
    pub async fn pass(&mut self, time: Duration) {
        let until = Instant::now() + time;
        if time > TICK {
            self.wait_until(|_| Instant::now() + TICK >= until).await;
        }
        tokio::time::sleep_until(until).await;
    }

    /// Returns whether no rollout and no transfer is under way.
    pub fn is_settled(&self) -> bool {
        let state: &State = &self.site.state();
        let mut rollouts = state.deployments().filter_map(|row| row.rollout.as_ref());
        rollouts.all(|rollout| rollout.ended_at.is_some())
            && self.describe().activity.is_none()
            && state.transfers().all(|transfer| !transfer.is_undecided())
    }

    /// Returns whether the shop has settled, and all its replicas run.
    pub fn is_healthy(&self) -> bool {
        let state = self.site.state();
        self.is_settled()
            && state.replicas().all(|replica| replica.intent == Intent::Run)
            && self.locate_rows("db").is_some()
            && summary::deployment(&state, &self.shop)
                .is_some_and(|status| status.state == DeploymentState::Active)
    }

    /// Describes the images and the safety points of the shop.
    pub fn describe(&self) -> DeploymentUpdates {
        summary::updates::describe_updates(&self.site.state(), &self.shop, self.site.now())
    }

    /// Describes the shop for the message of a failed check.
    pub fn explain(&self) -> String {
        let state = self.site.state();
        let record = state.updates(&self.shop);
        let status =
            summary::deployment(&state, &self.shop).map(|status| (status.reason, status.rollout));
        let replicas = state.replicas().map(|row| summary::replica(&state, row));
        let replicas = Vec::from_iter(
            replicas.map(|replica| (replica.id.to_string(), replica.state, replica.reason)),
        );
        let transfers = Vec::from_iter(
            state.transfers().map(|transfer| (transfer.kind(), transfer.phase, &transfer.reason)),
        );
        format!(
            "{status:?}\n{replicas:?}\n{transfers:?}\n{:?} {:?}",
            record.pending, record.rollback
        )
    }

    /// Lists the problems whose subjects have not recovered.
    pub async fn list_problems(&self) -> Vec<ClusterProblem> {
        let mut problems = self.site.client().problems().await.expect("the cluster has a quorum");
        problems.retain(|problem| problem.recovered_at.or(problem.ended_at).is_none());
        problems
    }
}
