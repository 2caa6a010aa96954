//! Tests sequences of ordinary commands that could delete data, on real files.

mod advice;
mod any_service;
mod applications;
mod backups;
mod commits;
mod deletions;
mod directories;
mod drills;
mod dumps;
mod exposure;
mod failover;
mod groups;
mod hazards;
mod images;
mod installations;
mod losses;
mod protection;
mod regrouping;
mod restored_cluster;
mod rollouts;
mod sequels;
mod spares;
mod substitutes;
mod trash;

use std::{fs, path::PathBuf, time::Duration};

use futures::stream;
use jaco_backup::RecoveryKey;
use jaco_client::{
    Applied, Apply, Client, Error, Hazard, ImportOptions, RestoreOptions, StartedTransfer,
    VolumeBackupOptions, VolumeHandle,
};
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{
    DeploymentName, Intent, MountSource, NodeName, VolumeBackup, VolumeCopy, VolumeTransfer,
    transferred_volume_name,
};
use jaco_runtime::container::{ContainerStatus, label};
use jaco_sim::{
    site::{ClusterBackup, Site, SitePlan},
    upgrade::UpgradePlan,
};
use jaco_state::{
    assignment::waiting_on,
    state::{Rules, State},
};
use serde_json::{Value, json};
use tokio::time::sleep;

const DAY: Duration = Duration::from_hours(24);
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A seed whose site has a fourth host.
const FOUR_HOSTS: u64 = 4;

/// Returns the compose file of a database whose volumes are mounted at `/<key>`.
fn database(keys: &[&str]) -> Value {
    let mounts: Vec<_> = keys.iter().map(|key| format!("{key}:/{key}")).collect();
    let mut compose = json!({"services": {"db": {"image": "postgres:15", "volumes": mounts}}});
    for key in keys {
        compose["volumes"][key] = json!({});
    }
    compose
}

fn pinned(mut compose: Value, node: &str) -> Value {
    let constraints = [format!("node.hostname == {node}")];
    compose["services"]["db"]["deploy"] = json!({"placement": {"constraints": constraints}});
    compose
}

fn name(deployment: &str) -> DeploymentName {
    deployment.parse().unwrap()
}

/// Returns a tar archive with these paths and contents.
fn archive(files: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(rustix::process::geteuid().as_raw().into());
        header.set_gid(rustix::process::getegid().as_raw().into());
        archive.append_data(&mut header, path, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}

#[track_caller]
fn assert_warns(applied: &Applied, part: &str) {
    let messages: Vec<_> = applied.warnings.iter().map(|warning| &warning.message).collect();
    assert!(messages.iter().any(|message| message.contains(part)), "{messages:?}");
}

#[track_caller]
fn assert_asks<T: std::fmt::Debug>(result: Result<T, Error>, hazard: Hazard, part: &str) {
    let error = result.unwrap_err();
    assert_eq!(error.hazards(), [hazard], "{error}");
    assert!(format!("{error:?}").contains(part), "{error:?}");
}

/// Three hosts, on which the deployment `shop` runs.
struct Shop {
    site: Site,
}

impl Shop {
    async fn start() -> Self {
        Self::start_with_seed(1).await
    }

    async fn start_with_seed(seed: u64) -> Self {
        Self::start_with_plan(SitePlan::new(seed, UpgradePlan::Finished)).await
    }

    /// Starts hosts that are held at the last release.
    async fn start_held() -> Self {
        let held = UpgradePlan::Held { seed: 1, deadline: DAY };
        Self::start_with_plan(SitePlan::new(1, held)).await
    }

    async fn finish_upgrade(&self) {
        for at in self.site.hosts() {
            self.site.cluster.client(at).finish_upgrade(&host_name(at)).await.unwrap();
        }
        self.wait_until("the upgrade", |state| state.follows(Rules::V0_1_4)).await;
        self.settle().await;
    }

    async fn start_with_plan(plan: SitePlan) -> Self {
        let plan = SitePlan { has_forge: true, ..plan };
        let shop = Self { site: Site::start(plan).await };
        shop.wait_until("a whole cluster", |_| shop.site.is_whole()).await;

        let key = RecoveryKey::generate().recipient().to_string();
        shop.client().set_setting("recovery_key", &key).await.unwrap();
        shop
    }

    /// Starts the hosts, and applies a compose file and the `volumes` of a jaco.yaml.
    async fn with(compose: &Value, volumes: &Value) -> Self {
        let shop = Self::start().await;
        shop.apply(compose, volumes).await;
        shop
    }

    fn client(&self) -> Client {
        self.site.client()
    }

    fn volume(&self, id: &str) -> VolumeHandle {
        self.client().volume(id)
    }

    async fn wait_until(&self, goal: &str, holds: impl Fn(&State) -> bool) {
        let began = tokio::time::Instant::now();
        while !holds(&self.site.state()) {
            let state = self.site.state();
            assert!(
                began.elapsed() < WAIT_TIMEOUT,
                "waited in vain for {goal}: {:#?}\n{:#?}",
                Vec::from_iter(
                    state.replicas().map(|replica| (&replica.id, &replica.observed.reason))
                ),
                Vec::from_iter(state.transfers().map(|transfer| (
                    transfer.kind(),
                    transfer.phase,
                    &transfer.reason
                ))),
            );
            sleep(POLL_INTERVAL).await;
            self.site.connect();
        }
    }

    /// Lets the nodes do what is due, and waits until all replicas run and no transfer does.
    async fn settle(&self) {
        // The time is simulated.
        sleep(Duration::from_secs(3)).await;
        self.wait_until("running replicas", |state| {
            let runs = state.replicas().all(|replica| {
                replica.intent == Intent::Run && replica.is_running() && state.is_current(replica)
            });
            runs && state.transfers().all(|transfer| !transfer.is_undecided())
        })
        .await;
        sleep(Duration::from_secs(2)).await;
    }

    /// Sets the clocks forward, and lets the nodes do what has become due.
    async fn skip(&mut self, time: Duration) {
        self.site.skip(time);
        // An idle node looks at its clock when the state changes.
        let label = [("time".to_owned(), self.site.now().0.to_string())].into();
        let node = self.site.state().nodes().next().unwrap().name.clone();
        self.client().label_node(&node, label, Vec::new()).await.unwrap();
        sleep(Duration::from_secs(8)).await;
    }

    async fn try_apply(
        &self,
        deployment: &str,
        compose: &Value,
        volumes: &Value,
        allow: &[Hazard],
    ) -> Result<Applied, Error> {
        let jaco = json!({"deployment": deployment, "volumes": volumes}).to_string();
        let files =
            Apply { jaco, compose: compose.to_string(), allow: allow.to_vec(), ..Apply::default() };
        self.client().apply(files).await
    }

    async fn apply(&self, compose: &Value, volumes: &Value) -> Applied {
        let applied = self.try_apply("shop", compose, volumes, &[]).await.unwrap();
        self.settle().await;
        applied
    }

    /// Applies a manifest that is refused with a hazard, and confirms it.
    async fn confirm(&self, compose: &Value, volumes: &Value, hazard: Hazard) -> Applied {
        assert_asks(self.try_apply("shop", compose, volumes, &[]).await, hazard, "");
        let applied = self.try_apply("shop", compose, volumes, &[hazard]).await.unwrap();
        self.settle().await;
        applied
    }

    /// Waits until a replica says why it does not start.
    async fn wait_for_reason(&self, part: &str) {
        let says = |state: &State| {
            state.replicas().any(|replica| {
                let reasons = (&replica.observed.reason, waiting_on(state, replica));
                !replica.is_running() && format!("{reasons:?}").contains(part)
            })
        };
        self.wait_until(part, says).await;
    }

    async fn delete(&self, with_volumes: bool) {
        self.client().delete(&name("shop"), with_volumes).await.unwrap();
        self.wait_until("the deletion", |state| state.deployment(&name("shop")).is_none()).await;
    }

    /// Returns the host and the directory of the volume that a running container has at `/<key>`.
    fn locate(&self, id: &str) -> (usize, PathBuf) {
        let (deployment, key) = id.split_once('/').unwrap();
        for at in self.site.hosts() {
            let engine = self.site.cluster.host(at).engine();
            let running = engine.containers().into_iter().filter(|container| {
                container.status == ContainerStatus::Running
                    && container
                        .labels
                        .get(label::DEPLOYMENT)
                        .is_some_and(|name| name == deployment)
            });
            for mount in running.flat_map(|container| engine.mounts(&container.id)) {
                if let MountSource::Volume { name, .. } | MountSource::Bind { path: name, .. } =
                    &mount.source
                    && mount.target == format!("/{}", key.trim_start_matches("./"))
                {
                    return (at, self.site.locate_host(at).join(name));
                }
            }
        }
        panic!("no running container mounts {id}");
    }

    fn node_of(&self, id: &str) -> NodeName {
        host_name(self.locate(id).0)
    }

    fn write(&self, id: &str, content: &str) {
        fs::write(self.locate(id).1.join("file"), content).unwrap();
    }

    /// Returns what a running container finds in a volume, or an empty string.
    fn read(&self, id: &str) -> String {
        fs::read_to_string(self.locate(id).1.join("file")).unwrap_or_default()
    }

    /// Returns what a copy has of its first volume, or an empty string.
    fn read_copy(&self, copy: &VolumeCopy) -> String {
        let name = transferred_volume_name(&copy.volumes[0].name);
        let directory = self.site.locate_copy(&copy.node, &copy.id).join(name.as_str());
        fs::read_to_string(directory.join("file")).unwrap_or_default()
    }

    async fn find_copy_with(&self, content: &str) -> VolumeCopy {
        let copies = self.client().volume_copies().await.unwrap();
        let found = copies.iter().find(|copy| self.read_copy(copy) == content).cloned();
        found.unwrap_or_else(|| panic!("no copy has {content:?}: {copies:#?}"))
    }

    async fn finish(&self, started: Result<StartedTransfer, Error>) -> VolumeTransfer {
        let done = started.unwrap().wait_at_most(WAIT_TIMEOUT).await.unwrap();
        self.settle().await;
        done
    }

    async fn back_up(&self, id: &str) -> VolumeBackup {
        let started = self.volume(id).start_backup(&VolumeBackupOptions::new()).await;
        *self.finish(started).await.backup.unwrap()
    }

    async fn list_backups(&self, id: &str) -> Vec<VolumeBackup> {
        self.volume(id).backups().await.unwrap().backups
    }

    async fn restore(&self, id: &str) -> VolumeTransfer {
        self.finish(self.volume(id).start_restore(&RestoreOptions::new()).await).await
    }

    async fn import(
        &self,
        id: &str,
        archive: Vec<u8>,
        options: &ImportOptions,
    ) -> Result<StartedTransfer, Error> {
        self.volume(id).start_import(stream::iter([Ok(archive.into())]), options).await
    }

    /// Switches the host of a node off, and waits until the cluster has noticed.
    async fn lose(&mut self, node: &NodeName) {
        self.site.switch_off(self.site.find_host(node)).await;
        self.wait_until("the outage", |state| state.is_down(node)).await;
    }

    async fn give_up(&self, node: &NodeName) {
        self.client().remove_node(node, true).await.unwrap();
        self.wait_until("the removal", |state| state.node_named(node).is_none()).await;
    }

    /// Destroys the disks of some hosts, and forms the cluster again from a backup.
    async fn restore_cluster(&mut self, backup: ClusterBackup, destroyed: &[usize]) {
        for at in self.site.hosts() {
            self.site.switch_off(at).await;
        }
        for at in destroyed {
            self.site.destroy_disk(*at).await;
        }

        self.site.restore_cluster(0, backup).await;
        self.wait_until("a leader", |_| self.site.cluster.leader().is_some()).await;
        for at in self.site.hosts().skip(1) {
            self.site.join(at).await.unwrap();
        }
        self.wait_until("a whole cluster", |_| self.site.is_whole()).await;
        sleep(Duration::from_secs(10)).await;
    }

    async fn join(&mut self, node: &NodeName) {
        self.site.join(self.site.find_host(node)).await.unwrap();
        self.wait_until("a whole cluster", |_| self.site.is_whole()).await;
    }
}
