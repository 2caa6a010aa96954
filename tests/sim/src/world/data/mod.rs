//! Adds data to the simulation: tokens for the storage of the hosts, manifests that mount it, and a record of the commands
//! that may change it.

pub mod commands;
pub mod manifest;
pub(super) mod operate;
pub mod tokens;

use jaco_model::model::{NodeName, volume_location};
use jaco_runtime::container::{ContainerRuntime as _, VolumeRequest};

use super::World;
use crate::{sabotage::Sabotage, scenario::Deployment};

impl World {
    /// Lists the scenario's volumes that have existed, and that the engines of their nodes no longer have. The API would
    /// also measure directories, on another thread, which makes a run unrepeatable.
    pub(crate) fn list_missing_volumes(&self) -> Vec<(String, NodeName)> {
        let state = self.newest_state();
        let mut missing = Vec::new();
        let own =
            state.volume_records().filter(|r| Deployment::exists(r.volume.deployment.as_str()));
        for record in own.filter(|r| r.confirmed && !r.volume.removing) {
            let name = &record.volume.name.to_string();
            let node = state.node(record.volume.node);
            let mut hosts = self.site.cluster.hosts().iter();
            let host = hosts.find(|host| node.is_some_and(|node| node.name == *host.name()));
            let is_replaced = self.namesakes.contains(name) && !record.has_data();
            let host = host.filter(|host| {
                let is_gone = is_replaced || !host.engine().volume_names().contains(name);
                volume_location(name) == name && is_gone
            });
            missing.extend(host.map(|host| (name.clone(), host.name().clone())));
        }
        missing
    }

    /// Deletes a random volume of a deployment without its node, like `docker volume prune`. The engine refuses that while
    /// a container mounts the volume.
    pub(super) async fn lose_volume(&mut self, deployment: Deployment, drawn: u32) {
        let state = self.newest_state();
        let mut recorded = Vec::new();
        for row in state.volumes().filter(|row| row.deployment.as_str() == deployment.name()) {
            let node = state.node(row.node).map(|node| &node.name);
            let host = self.site.cluster.hosts().iter().find(|host| Some(host.name()) == node);
            recorded.extend(host.map(|host| (host, &row.name)));
        }
        let Some(&(host, name)) = recorded.get(drawn as usize % recorded.len().max(1)) else {
            return;
        };
        let engine = host.engine().clone();
        let host = host.name().to_string();
        let Ok(Some(volume)) = engine.volume(name).await else { return };
        if engine.remove_volume(name).await.is_err() {
            return;
        }
        self.observer.record_vanished_volumes(&host);
        self.note(format_args!("... {name} on {host}"));
        if self.sabotage == Some(Sabotage::EmptiedVolumes) {
            let name = volume.name;
            let labels = volume.labels;
            let request = VolumeRequest { name, labels, ..VolumeRequest::default() };
            engine.create_volume(&request).await.expect("the engine has just responded");
        }
    }
}
