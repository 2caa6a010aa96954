//! Carries out the commands for nodes, and the faults of their hosts.

use std::{collections::BTreeSet, path::Path};

use jaco_client::EvacuateOptions;
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{Availability, CopyRole, NodeName, VolumeDetails, VolumeState};
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};
use rand::RngExt as _;

use super::{Attempt, Checked, Operator};
use crate::ledger::files;

/// A smaller cluster has no quorum without one of its nodes.
const MIN_NODES_FOR_OUTAGE: usize = 3;

impl Operator {
    /// Chooses a node of a cluster that can do without one. Nodes with data are more likely.
    pub(super) fn choose_dispensable(&mut self) -> Option<NodeName> {
        let state = self.site.state();
        if !self.site.is_whole() || state.nodes().count() < MIN_NODES_FOR_OUTAGE {
            return None;
        }

        let with_data = || state.volumes().map(|volume| state.node_name(volume.node));
        let nodes = state.nodes().map(|node| node.name.clone());
        self.choose(nodes.chain(with_data()).chain(with_data()))
    }

    fn find_switched_off(&self) -> Option<usize> {
        self.site.hosts().find(|at| self.site.is_listed(*at) && !self.site.is_up(*at))
    }

    async fn list_volumes_on(&self, node: &NodeName) -> Vec<VolumeDetails> {
        let mut volumes = self.list_volumes().await;
        volumes.retain(|volume| volume.summary.node == *node);
        volumes
    }

    /// Lets the services of the volumes that are out of reach start on older data.
    pub(super) async fn allow_failovers(&mut self) {
        if !self.may_fail_over {
            return;
        }
        for volume in self.list_volumes().await {
            if !self.site.is_up(self.site.find_host(&volume.summary.node)) {
                self.writes.open(|other| volume.id == other);
            }
        }
    }

    pub(super) async fn switch_off(&mut self) -> Checked {
        let Some(node) = self.choose_dispensable() else { return Ok(Attempt::Skipped) };

        self.cut_power(&node).await?;
        Ok(Attempt::Made)
    }

    pub(super) async fn cut_power(&mut self, node: &NodeName) -> Checked<()> {
        self.note(format_args!("{node} loses power"));
        self.faults += 1;
        self.site.switch_off(self.site.find_host(node)).await;
        self.wait_until(|run| run.site.state().is_down(node)).await?;
        self.allow_failovers().await;
        Ok(())
    }

    pub(super) async fn destroy_disk(&mut self) -> Checked {
        let Some(at) = self.find_switched_off().filter(|at| !self.site.is_blank(*at)) else {
            return Ok(Attempt::Skipped);
        };

        self.destroy_disk_of(at).await;
        Ok(Attempt::Made)
    }

    pub(super) async fn destroy_disk_of(&mut self, at: usize) {
        self.note(format_args!("{} loses its disk", host_name(at)));
        let directory = self.site.locate_host(at);
        let lost = files::collect(&directory);
        self.site.destroy_disk(at).await;

        self.backups.release_node(&host_name(at));
        self.note_destroyed(&lost);
    }

    /// Claims the standing copies of the volumes whose newest writes a fault has destroyed.
    fn note_destroyed(&mut self, lost: &BTreeSet<files::Write>) {
        let state = self.site.state();
        let volumes = self.writes.destroy(lost);

        for copy in state.copies().filter(|copy| copy.role == CopyRole::Standing) {
            for volume in copy.volumes.iter().filter(|volume| volumes.contains(volume.id.as_str()))
            {
                let last = files::read(&self.site.locate_in_copy(copy, &volume.name)).pop();
                let is_of_lost_data = |last: &files::Write| {
                    let record = state.volume(&volume.name);
                    let live = record.map(|record| {
                        self.site.locate_volume(&state.node_name(record.node), &record.name)
                    });
                    lost.contains(last) && live.is_none_or(|live| is_empty(&live))
                };
                if let Some(last) = last.filter(is_of_lost_data)
                    && copy.taken_at.is_some()
                {
                    self.writes.claim(&volume.id, last);
                    for open in &mut self.transfers {
                        open.note_survivor(&volume.id, last);
                    }
                }
            }
        }
    }

    pub(super) async fn delete_volume_on_host(&mut self) -> Checked {
        let mut volumes = self.list_volumes().await;
        volumes.retain(|volume| volume.state != VolumeState::Removing);
        let Some(volume) = self.choose(volumes) else { return Ok(Attempt::Skipped) };
        let name = &volume.summary.name;
        let node = &volume.summary.node;

        // A transfer could be reading the volume, which would leave its copy without the file.
        self.wait_until(|run| run.site.state().transfers().all(|t| t.has_ended())).await?;
        let lost = files::collect(&self.site.locate_volume(node, name));
        let engine = self.site.cluster.host(self.site.find_host(node)).engine().clone();
        if engine.remove_volume(name).await.is_err() {
            return Ok(Attempt::Skipped);
        }
        self.faults += 1;

        let is_created_again = self.rng.random_bool(0.5);
        self.note(format_args!("{name} is deleted on {node}, created again: {is_created_again}"));
        if is_created_again {
            let request = VolumeRequest { name: name.to_string(), ..VolumeRequest::default() };
            engine.create_volume(&request).await.expect("an engine in memory creates it");
        }
        self.note_destroyed(&lost);
        Ok(Attempt::Made)
    }

    /// Moves the data off a node, as `--move-data` does. Returns false if that is refused.
    async fn evacuate(&mut self, node: &NodeName) -> Checked<bool> {
        let client = self.site.client();
        let cordoned = client.set_availability(node, Availability::Cordoned, false).await;
        self.accept(cordoned);

        let moves = client.start_evacuation(node, &EvacuateOptions::new()).await;
        if self.accept(moves).is_none() {
            return Ok(false);
        }
        self.wait_until(|run| run.site.state().transfers().all(|t| t.has_ended())).await
    }

    async fn uncordon(&mut self, node: &NodeName) {
        let result = self.site.client().set_availability(node, Availability::Active, false).await;
        self.accept(result);
    }

    pub(super) async fn drain(&mut self) -> Checked {
        let Some(node) = self.choose_dispensable() else { return Ok(Attempt::Skipped) };

        self.note(format_args!("drain {node}"));
        let is_forced = self.rng.random_bool(0.5) || !self.evacuate(&node).await?;
        let client = self.site.client();
        let result = client.set_availability(&node, Availability::Draining, is_forced).await;
        self.accept(result);

        self.pass(super::TICK * 8).await?;
        self.uncordon(&node).await;
        Ok(Attempt::Made)
    }

    pub(super) async fn remove_node(&mut self) -> Checked {
        let Some(node) = self.choose_dispensable() else { return Ok(Attempt::Skipped) };

        self.note(format_args!("remove {node}"));
        self.evacuate(&node).await?;
        self.check_ledger().await?;
        let left = self.list_volumes_on(&node).await;

        let result = self.site.client().remove_node(&node, false).await;
        let is_gone = |run: &Self| run.site.state().node_named(&node).is_none();
        if self.accept(result).is_none() || !self.wait_until(is_gone).await? {
            self.uncordon(&node).await;
            return Ok(Attempt::Made);
        }

        // The command has listed the unused volumes that stay on the host.
        self.writes.open(|volume| left.iter().any(|left| left.id == volume));
        self.site.switch_off(self.site.find_host(&node)).await;
        self.backups.check_departure(&node)?;
        Ok(Attempt::Made)
    }

    pub(super) async fn remove_node_by_force(&mut self, restores: bool) -> Checked {
        let Some(at) = self.find_switched_off() else { return Ok(Attempt::Skipped) };
        let node = host_name(at);
        let given_up = self.list_volumes_on(&node).await;

        self.note(format_args!("remove {node} by force"));
        let result = self.site.client().remove_node(&node, true).await;
        if self.accept(result).is_none() {
            return Ok(Attempt::Made);
        }
        self.backups.release_node(&node);
        self.writes.open(|volume| given_up.iter().any(|given_up| given_up.id == volume));

        if restores && let Some(volume) = self.choose(given_up) {
            self.restore(&volume.id).await?;
        }
        self.wait_until(|run| !run.site.is_listed(at)).await?;
        Ok(Attempt::Made)
    }

    pub(super) async fn repair(&mut self) -> Checked {
        let hosts = self.site.hosts().filter(|at| !self.site.is_up(*at)).collect::<Vec<_>>();
        let Some(at) = self.choose(hosts) else { return Ok(Attempt::Skipped) };

        if !self.site.is_listed(at) {
            return self.join(at).await;
        }
        if self.site.is_blank(at) {
            return self.remove_node_by_force(false).await;
        }

        self.note(format_args!("{} is switched on", host_name(at)));
        self.site.switch_on(at).await;
        self.wait_until(|run| run.site.is_whole()).await?;
        Ok(Attempt::Made)
    }

    async fn join(&mut self, at: usize) -> Checked {
        self.note(format_args!("{} joins", host_name(at)));
        let result = self.site.join(at).await;
        self.accept(result);

        let is_ready = |run: &Self| run.site.is_up(at) && !run.site.state().is_down(&host_name(at));
        self.wait_until(is_ready).await?;
        self.pass(super::TICK * 4).await?;
        Ok(Attempt::Made)
    }

    pub(super) fn back_up_cluster(&mut self) -> Attempt {
        if self.site.cluster.leader().is_none() {
            return Attempt::Skipped;
        }

        self.note(format_args!("back up the cluster"));
        self.cluster_backup = self.site.back_up_cluster();
        Attempt::Made
    }

    pub(super) async fn restore_cluster(&mut self) -> Checked {
        // The same backup may be restored again.
        let Some(backup) = self.cluster_backup.clone() else { return Ok(Attempt::Skipped) };
        let first = self.choose(self.site.hosts()).expect("there are hosts");

        self.note(format_args!("restore the cluster on {}", host_name(first)));
        self.faults += 1;
        self.transfers.clear();
        self.writes.open(|_| true);
        self.backups.note_cluster_restore();
        self.site.restore_cluster(first, backup).await;
        self.wait_until(|run| run.site.cluster.leader().is_some()).await?;

        for at in self.site.hosts().filter(|at| *at != first) {
            self.join(at).await?;
        }
        self.wait_until(|run| run.site.is_whole()).await?;

        // The restored state may be from before the target was set.
        if self.uses_share {
            self.set_share_as_target().await;
        }
        Ok(Attempt::Made)
    }
}

fn is_empty(volume: &Path) -> bool {
    files::read(volume).is_empty()
}
