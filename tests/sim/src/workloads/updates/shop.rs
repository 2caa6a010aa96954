//! Runs a shop whose images have moving tags, and whose harmful builds damage its data.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    fs,
    io::Write as _,
    path::PathBuf,
};

use jaco_client::{Applied, Apply, Error};
use jaco_model::model::{
    DeploymentName, DeploymentState, DeploymentUpdates, Digest, Intent, MountSource, NodeName,
};
use jaco_runtime::container::{Container, ContainerStatus, label};
use jaco_state::summary;
use serde_json::{Value, json};

use crate::{site::Site, workloads::named};

/// The line that a harmful build leaves in place of all rows.
pub const DAMAGE: &str = "damaged";
/// The image of the service `db`, which writes to the volume `data`.
pub const DATABASE: &str = "postgres:17";
/// The image of the services `web` and `worker`, which have no volumes.
pub const APPLICATION: &str = "app:1";
/// The image of the service `files`, which writes to the volume `uploads`.
pub const FILES: &str = "files:latest";

/// A deployment, its registry and its containers.
pub struct MovingShop {
    /// The deployment.
    pub name: DeploymentName,
    /// The number of rows that the database has acknowledged. Each row is its own number.
    pub last_row: Cell<u32>,
    /// The last row before a harmful build first ran.
    pub last_good_row: Cell<Option<u32>>,
    harmful: RefCell<BTreeSet<String>>,
    builds: Cell<u32>,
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

impl MovingShop {
    /// Publishes the first builds.
    pub fn new(site: &Site, deployment: &str) -> Self {
        let shop = Self {
            name: named(deployment),
            last_row: Cell::default(),
            last_good_row: Cell::default(),
            harmful: RefCell::default(),
            builds: Cell::default(),
        };
        for image in [DATABASE, APPLICATION, FILES] {
            shop.publish(site, image);
        }
        shop
    }

    /// Applies a compose file, by default as the shop.
    pub async fn apply(
        &self,
        site: &Site,
        compose: &Value,
        jaco: &Value,
    ) -> Result<Applied, Error> {
        let mut jaco = jaco.clone();
        if jaco["deployment"].is_null() {
            jaco["deployment"] = json!(self.name);
        }
        let files =
            Apply { jaco: jaco.to_string(), compose: compose.to_string(), ..Apply::default() };
        site.client().apply(files).await
    }

    /// Moves a tag to a new build, and returns its digest.
    pub fn publish(&self, site: &Site, image: &str) -> String {
        self.builds.set(self.builds.get() + 1);
        let digest = format!("sha256:{}", Digest::of(&self.builds.get().to_be_bytes()));
        self.move_tag(site, image, &digest);
        digest
    }

    /// Moves a tag to a build that destroys the rows of the database, and then crashes.
    pub fn publish_harmful(&self, site: &Site, image: &str) -> String {
        let digest = self.publish(site, image);
        self.harmful.borrow_mut().insert(digest.clone());
        digest
    }

    /// Moves a tag to a digest.
    pub fn move_tag(&self, site: &Site, image: &str, digest: &str) {
        for host in site.cluster.hosts() {
            host.engine().move_tag(image, digest);
        }
    }

    /// Lists the running containers of a service of the shop, each with its host.
    pub fn list_containers(&self, site: &Site, service: &str) -> Vec<(usize, Container)> {
        let mut found = Vec::new();
        for at in site.hosts() {
            for container in site.cluster.host(at).engine().containers() {
                let has =
                    |key, value| container.labels.get(key).is_some_and(|label| label == value);
                if container.status == ContainerStatus::Running
                    && has(label::DEPLOYMENT, self.name.as_str())
                    && has(label::SERVICE, service)
                {
                    found.push((at, container));
                }
            }
        }
        found
    }

    /// Returns whether a service runs, and only with this digest.
    pub fn runs(&self, site: &Site, service: &str, digest: &str) -> bool {
        let containers = self.list_containers(site, service);
        !containers.is_empty()
            && containers.iter().all(|container| self.has_digest(site, container, digest))
    }

    fn has_digest(&self, site: &Site, (at, container): &(usize, Container), digest: &str) -> bool {
        let image = site.cluster.host(*at).engine().find_image(&container.id);
        // An image from another node has its digest in its tag.
        image.ends_with(digest.trim_start_matches("sha256:"))
    }

    /// Returns the file `rows` in the volume of a running service.
    pub fn locate_rows(&self, site: &Site, service: &str) -> Option<PathBuf> {
        let (at, container) = self.list_containers(site, service).pop()?;
        let mount = site.cluster.host(at).engine().mounts(&container.id).into_iter().next()?;
        let MountSource::Volume { name, .. } = mount.source else { return None };
        Some(site.locate_host(at).join(name).join("rows"))
    }

    /// Returns the rows that the running database has.
    pub fn read_rows(&self, site: &Site) -> Vec<String> {
        let text = self.locate_rows(site, "db").and_then(|file| fs::read_to_string(file).ok());
        text.unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// Returns the node of the database's volume.
    pub fn find_home(&self, site: &Site) -> NodeName {
        let state = site.state();
        let name = format!("jaco_{}_data", self.name).into();
        state.node_name(state.volume(&name).expect("the shop has data").node)
    }

    /// Lets the containers act on the data.
    pub fn tick(&self, site: &Site) {
        let Some(file) = self.locate_rows(site, "db") else { return };
        let mut crashing = [
            self.list_containers(site, "db"),
            self.list_containers(site, "web"),
            self.list_containers(site, "worker"),
        ]
        .concat();
        crashing.retain(|container| {
            self.harmful.borrow().iter().any(|digest| self.has_digest(site, container, digest))
        });
        if !crashing.is_empty() {
            self.last_good_row.update(|row| row.or(Some(self.last_row.get())));
            fs::write(&file, DAMAGE).expect("the volume exists");
        }

        if fs::read_to_string(&file).is_ok_and(|rows| rows == DAMAGE) {
            crashing.extend(self.list_containers(site, "db"));
            crashing.dedup_by(|(_, a), (_, b)| a.id == b.id);
            for (at, container) in crashing {
                site.cluster.host(at).engine().exit(&container.id, 1);
            }
        } else {
            self.last_row.update(|row| row + 1);
            let rows = fs::File::options().create(true).append(true).open(file);
            writeln!(rows.expect("the volume exists"), "{}", self.last_row.get())
                .expect("it has space");
        }
    }

    /// Returns whether neither a rollout of the shop nor any transfer is under way.
    pub fn is_settled(&self, site: &Site) -> bool {
        let state = site.state();
        let rollout = state.deployment(&self.name).and_then(|row| row.rollout.as_ref());
        rollout.is_none_or(|rollout| rollout.ended_at.is_some())
            && self.describe(site).activity.is_none()
            && state.transfers().all(|transfer| !transfer.is_undecided())
    }

    /// Returns whether the shop has settled, and all its replicas run.
    pub fn is_healthy(&self, site: &Site) -> bool {
        let state = site.state();
        self.is_settled(site)
            && state.replicas_of(&self.name).all(|replica| replica.intent == Intent::Run)
            && self.locate_rows(site, "db").is_some()
            && summary::deployment(&state, &self.name)
                .is_some_and(|status| status.state == DeploymentState::Active)
    }

    /// Describes the images and the safety points of the shop.
    pub fn describe(&self, site: &Site) -> DeploymentUpdates {
        summary::updates::describe_updates(&site.state(), &self.name, site.now())
    }

    /// Describes the shop for the message of a failed check.
    pub fn explain(&self, site: &Site) -> String {
        let state = site.state();
        let record = state.updates(&self.name);
        let status =
            summary::deployment(&state, &self.name).map(|status| (status.reason, status.rollout));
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
}
