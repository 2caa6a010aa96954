//! Destroys data and lets time leap, and tells the ledger.

use std::time::Duration;

use jaco_engine::testing::cluster::host_name;
use jaco_model::model::MountSource;
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};

use super::{Upheaval, World, fault_steps::FaultStep, faults::STEP_TIMEOUT};
use crate::{invariants::Checked, ledger::files};

impl World {
    pub(super) async fn destroy_disk(&mut self, at: usize) {
        self.site.switch_off(at).await;
        let mut lost = files::collect(&self.site.locate_host(at));
        lost.extend(files::collect(&self.site.locate_unmounted(at)));
        self.site.destroy_disk(at).await;
        self.commits[at] = 0;

        self.round.upheavals.insert(Upheaval::Loss);
        self.ledger.backups.release_node(&host_name(at), self.site.latest_time());
        self.ledger.note_destroyed(&self.site, &lost);
    }

    pub(super) async fn unmount_disk(&mut self, at: usize, time: Duration) {
        // Members of the last release cannot tell a directory from its mount point.
        if self.site.has_unmounted_disk() || !self.is_upgraded() {
            return self.note(format_args!("... which is left out"));
        }

        self.site.switch_off(at).await;
        self.site.unmount_disk(at).await;
        self.round.upheavals.insert(Upheaval::Loss);
        self.plan(time, FaultStep::MountDisk(at));
        self.start(at).await;
    }

    pub(super) async fn mount_disk(&mut self, at: usize) {
        // The disk may have been destroyed meanwhile.
        if !self.site.has_unmounted_disk() {
            return;
        }

        self.site.switch_off(at).await;
        let mut lost = files::collect(&self.site.locate_host(at));
        self.site.mount_disk(at).await;
        let returned = files::collect(&self.site.locate_host(at));
        lost.retain(|write| !returned.contains(write));
        if !lost.is_empty() {
            self.ledger.note_destroyed(&self.site, &lost);
        }
        self.start(at).await;
    }

    /// Lists the hosts and the names of the recorded volumes that an engine would delete.
    pub(crate) fn list_unmounted_volumes(&self) -> Vec<(usize, String)> {
        let state = self.site.state();
        let mut unmounted = Vec::new();
        for volume in state.volumes().filter(|volume| !volume.removing) {
            let at = self.site.find_host(&state.node_name(volume.node));
            let engine = self.site.cluster.host(at).engine();
            let containers = engine.containers();
            let mut mounts = containers.iter().flat_map(|container| engine.mounts(&container.id));
            let is_mounted = mounts.any(
                |mount| matches!(&mount.source, MountSource::Volume { name, .. } if **name == *volume.name),
            );

            let name = volume.name.to_string();
            if !is_mounted && engine.volume_names().contains(&name) {
                unmounted.push((at, name));
            }
        }
        unmounted
    }

    pub(super) async fn delete_volume(&mut self, drawn: u32, is_created_again: bool) -> Checked {
        // A transfer could be reading the volume, which would leave its copy without the file.
        let is_idle =
            |world: &Self| world.site.state().transfers().all(|transfer| transfer.has_ended());
        self.wait_until(STEP_TIMEOUT, is_idle).await?;

        let volumes = self.list_unmounted_volumes();
        let Some((at, name)) = volumes.get(drawn as usize % volumes.len().max(1)) else {
            return Ok(());
        };
        let lost = files::collect(&self.site.locate_host(*at).join(name));
        let engine = self.site.cluster.host(*at).engine().clone();
        if engine.remove_volume(name).await.is_err() {
            return Ok(());
        }

        self.note(format_args!("... {name} on {}", host_name(*at)));
        self.observer.record_vanished_volumes(host_name(*at).as_str());
        if is_created_again {
            let request = VolumeRequest { name: name.clone(), ..VolumeRequest::default() };
            engine.create_volume(&request).await.expect("an engine in memory creates it");
            self.namesakes.insert(name.clone());
        }
        self.round.upheavals.insert(Upheaval::Loss);
        self.ledger.note_destroyed(&self.site, &lost);
        Ok(())
    }

    pub(super) async fn leap(&mut self, time: Duration) {
        self.site.skip(time);
        self.round.upheavals.insert(Upheaval::Leap);
        let state = self.site.state();
        let mut rollouts = state.deployments().flat_map(|row| &row.rollout);
        if rollouts.any(|rollout| rollout.ended_at.is_none()) {
            self.round.upheavals.insert(Upheaval::DisturbedRollout);
        }

        // An idle node looks at its clock when the state changes.
        let label = [("time".to_owned(), self.site.now().0.to_string())].into();
        if let Some(node) = self.site.state().nodes().next() {
            let result = self.site.client().label_node(&node.name, label, Vec::new()).await;
            self.accept(result);
        }
    }
}
