//! Carries out the commands for nodes, and the faults of their hosts.

use std::time::Duration;

use jaco_client::EvacuateOptions;
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{Availability, NodeName, VolumeDetails};
use rand::RngExt as _;

use super::operator::{Attempt, Checked, Operator, TICK};
use crate::{
    fault::{FaultKind, UNTIL_REPAIRED},
    invariants::require,
    ledger::files,
    site::Site,
    world::World,
};

/// A smaller cluster has no quorum without one of its nodes.
const MIN_NODES_FOR_OUTAGE: usize = 3;

/// Describes a volume that JACO has created, that has writes, and that lacks a row.
fn find_unlisted(site: &Site) -> Option<String> {
    let state = site.state();
    for node in state.nodes() {
        let at = site.find_host(&node.name);
        for name in site.cluster.host(at).engine().volume_names() {
            let has_writes = !files::read(&site.locate_host(at).join(&name)).is_empty();
            let has_row = state.volume_record(&name.as_str().into(), node.id).is_some();
            if name.starts_with("jaco_") && has_writes && !has_row {
                return Some(format!("{} has {name}", node.name));
            }
        }
    }
    None
}

impl Operator<'_> {
    /// Chooses a node of a cluster that can do without one. Nodes with data are more likely.
    pub(super) fn choose_dispensable(&mut self) -> Option<NodeName> {
        let state = self.world.site.state();
        if !self.world.site.is_whole() || state.nodes().count() < MIN_NODES_FOR_OUTAGE {
            return None;
        }

        let with_data = || state.volumes().map(|volume| state.node_name(volume.node));
        let nodes = state.nodes().map(|node| node.name.clone());
        self.choose(nodes.chain(with_data()).chain(with_data()))
    }

    fn find_switched_off(&self) -> Option<usize> {
        self.world
            .site
            .hosts()
            .find(|at| self.world.site.is_listed(*at) && !self.world.site.is_up(*at))
    }

    async fn list_volumes_on(&self, node: &NodeName) -> Vec<VolumeDetails> {
        let mut volumes = self.list_volumes().await;
        volumes.retain(|volume| volume.summary.node == *node);
        volumes
    }

    pub(super) async fn switch_off(&mut self) -> Checked {
        let Some(node) = self.choose_dispensable() else { return Ok(Attempt::Skipped) };

        self.cut_power(&node).await?;
        Ok(Attempt::Made)
    }

    pub(super) async fn cut_power(&mut self, node: &NodeName) -> Checked<()> {
        self.world
            .inject(FaultKind::PowerLoss.on(self.world.site.find_host(node), UNTIL_REPAIRED))
            .await?;
        self.wait_until(|world| world.site.state().is_down(node)).await?;
        Ok(())
    }

    pub(super) async fn destroy_disk(&mut self) -> Checked {
        let Some(at) = self.find_switched_off().filter(|at| !self.world.site.is_blank(*at)) else {
            return Ok(Attempt::Skipped);
        };

        self.destroy_disk_of(at).await?;
        Ok(Attempt::Made)
    }

    pub(super) async fn destroy_disk_of(&mut self, at: usize) -> Checked<()> {
        self.world.inject(FaultKind::DestroyedDisk.on(at, UNTIL_REPAIRED)).await
    }

    pub(super) async fn delete_volume_on_host(&mut self) -> Checked {
        if self.world.list_unmounted_volumes().is_empty() {
            return Ok(Attempt::Skipped);
        }

        let kind = FaultKind::DeletedVolume(self.own.rng.random(), self.own.rng.random());
        self.world.inject(kind.on(0, Duration::ZERO)).await?;
        Ok(Attempt::Made)
    }

    /// Moves the data off a node, as `--move-data` does. Returns false if that is refused.
    async fn evacuate(&mut self, node: &NodeName) -> Checked<bool> {
        let client = self.world.site.client();
        let cordoned = client.set_availability(node, Availability::Cordoned, false).await;
        self.accept(cordoned);

        let moves = client.start_evacuation(node, &EvacuateOptions::new()).await;
        if self.accept(moves).is_none() {
            return Ok(false);
        }
        self.wait_until(|world| world.site.state().transfers().all(|t| t.has_ended())).await
    }

    async fn uncordon(&mut self, node: &NodeName) {
        let result =
            self.world.site.client().set_availability(node, Availability::Active, false).await;
        self.accept(result);
    }

    pub(super) async fn drain(&mut self) -> Checked {
        let Some(node) = self.choose_dispensable() else { return Ok(Attempt::Skipped) };

        self.note(format_args!("drain {node}"));
        let is_forced = self.own.rng.random_bool(0.5) || !self.evacuate(&node).await?;
        let client = self.world.site.client();
        let result = client.set_availability(&node, Availability::Draining, is_forced).await;
        self.accept(result);

        self.pass(TICK * 8).await?;
        self.uncordon(&node).await;
        Ok(Attempt::Made)
    }

    pub(super) async fn remove_node(&mut self) -> Checked {
        let Some(node) = self.choose_dispensable() else { return Ok(Attempt::Skipped) };

        self.note(format_args!("remove {node}"));
        self.evacuate(&node).await?;
        self.check_ledger().await?;
        let left = self.list_volumes_on(&node).await;

        let result = self.world.site.client().remove_node(&node, false).await;
        let is_gone = |world: &World| world.site.state().node_named(&node).is_none();
        if self.accept(result).is_none() || !self.wait_until(is_gone).await? {
            self.uncordon(&node).await;
            return Ok(Attempt::Made);
        }

        // The command has listed the unused volumes that stay on the host.
        left.iter().for_each(|volume| self.world.ledger.writes.open_volume(&volume.id));
        self.world.site.switch_off(self.world.site.find_host(&node)).await;
        self.world.ledger.backups.check_departure(&node, self.world.site.latest_time())?;
        Ok(Attempt::Made)
    }

    pub(super) async fn remove_node_by_force(&mut self, restores: bool) -> Checked {
        let Some(at) = self.find_switched_off() else { return Ok(Attempt::Skipped) };
        let node = host_name(at);
        let given_up = self.list_volumes_on(&node).await;

        self.note(format_args!("remove {node} by force"));
        let result = self.world.site.client().remove_node(&node, true).await;
        if self.accept(result).is_none() {
            return Ok(Attempt::Made);
        }
        self.world.ledger.backups.release_node(&node, self.world.site.latest_time());

        if restores && let Some(volume) = self.choose(given_up) {
            self.restore(&volume.id).await?;
        }
        self.wait_until(|world| !world.site.is_listed(at)).await?;
        Ok(Attempt::Made)
    }

    pub(super) async fn repair(&mut self) -> Checked {
        let hosts =
            self.world.site.hosts().filter(|at| !self.world.site.is_up(*at)).collect::<Vec<_>>();
        let Some(at) = self.choose(hosts) else { return Ok(Attempt::Skipped) };

        if !self.world.site.is_listed(at) {
            return self.join(at, false).await;
        }
        if self.world.site.is_blank(at) {
            return self.remove_node_by_force(false).await;
        }

        self.note(format_args!("{} is switched on", host_name(at)));
        self.world.switch_on(at).await;
        self.wait_until(|world| world.site.is_whole()).await?;
        Ok(Attempt::Made)
    }

    /// Joins a host that has left as a witness, unless the cluster has one.
    pub(super) async fn add_witness(&mut self) -> Checked {
        let state = self.world.site.state();
        let has_witness = state.nodes().any(|node| state.is_witness(node.id));
        let left = self.world.site.hosts().find(|at| !self.world.site.is_listed(*at));
        match left.filter(|_| !has_witness && self.world.site.is_whole()) {
            Some(at) => self.join(at, true).await,
            None => Ok(Attempt::Skipped),
        }
    }

    /// Lets a fault strike the disk of a host with data, and waits for its end.
    pub(super) async fn disturb_disk(&mut self, kind: FaultKind) -> Checked {
        let Some(node) = self.choose_dispensable() else { return Ok(Attempt::Skipped) };
        let time = TICK * self.own.rng.random_range(10..80);

        self.world.inject(kind.on(self.world.site.find_host(&node), time)).await?;
        self.pass(time).await?;
        self.wait_until(|world| world.site.is_whole()).await?;
        self.check_listed().await?;
        Ok(Attempt::Made)
    }

    /// Checks that the cluster lists each volume with writes that its nodes have.
    async fn check_listed(&mut self) -> Checked<()> {
        let is_listed = self.wait_until(|world| find_unlisted(&world.site).is_none()).await?;
        require(is_listed || !self.world.is_upgraded(), "storage that turns up is listed", || {
            find_unlisted(&self.world.site).unwrap_or_default()
        })
    }

    async fn join(&mut self, at: usize, is_witness: bool) -> Checked {
        self.world.join(at, is_witness).await;

        let is_ready =
            |world: &World| world.site.is_up(at) && !world.site.state().is_down(&host_name(at));
        self.wait_until(is_ready).await?;
        self.pass(TICK * 4).await?;
        Ok(Attempt::Made)
    }

    pub(super) fn back_up_cluster(&mut self) -> Attempt {
        if self.world.site.cluster.leader().is_none() {
            return Attempt::Skipped;
        }

        self.note(format_args!("back up the cluster"));
        self.world.old_backup = self.world.site.back_up_cluster();
        Attempt::Made
    }

    pub(super) async fn restore_cluster(&mut self) -> Checked {
        if self.world.old_backup.is_none() {
            return Ok(Attempt::Skipped);
        }

        let first = self.choose(self.world.site.hosts()).expect("there are hosts");
        self.world.inject(FaultKind::OldRestore.on(first, Duration::ZERO)).await?;
        for at in self.world.site.hosts().filter(|at| *at != first) {
            self.join(at, false).await?;
        }
        self.wait_until(|world| world.site.is_whole()).await?;

        self.renew_target().await;
        Ok(Attempt::Made)
    }
}
