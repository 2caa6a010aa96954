//! Defines the context of one call of `plan`: the state, the time, measurements and what was placed so far.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{DeploymentName, NodeId, Replica, StorageName, Timestamp};

use super::{
    Readings, addresses,
    blocks::BlockReservations,
    filter::{Pin, Refusal},
    input::ServiceInput,
    successors,
    volumes::VolumeGroup,
};
use crate::{
    assignment::depend::has_started,
    command::binds_added_volumes,
    state::{State, StoredService},
    traffic::RequestTrials,
};

/// The context of one call of `plan`.
pub(super) struct Pass<'a> {
    pub(super) state: &'a State,
    pub(super) now: Timestamp,
    pub(super) readings: &'a Readings,
    /// The requests to the services that rollouts change, if they are known.
    pub(super) trials: Option<&'a RequestTrials>,
    /// A node to ignore for placement, to find out if others can take its replicas.
    pub(super) ignored_node: Option<NodeId>,
    /// The time at which the current deployment must be planned again.
    pub(super) wake_at: Option<Timestamp>,
    /// Blocks of addresses that are left.
    pub(super) blocks: BlockReservations,
    /// Virtual addresses that are left.
    pub(super) addresses: addresses::AddressReservations,
    /// True if room is kept for the successors of replicas that have not stopped yet.
    keeps_room: bool,
    /// Number of replicas that this call has placed, by node.
    placed: BTreeMap<NodeId, u32>,
    /// The same by deployment and node.
    shares: BTreeMap<(&'a DeploymentName, NodeId), usize>,
    /// Resources that this call has reserved, by node.
    newly_reserved: BTreeMap<NodeId, Reserved>,
    /// Resources that existing replicas have reserved, for the nodes that were checked.
    reserved: BTreeMap<NodeId, Reserved>,
    /// Volumes that this call has placed on a node.
    pinned: BTreeMap<StorageName, NodeId>,
}

/// Reserved resources.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Reserved {
    pub(super) cpu_millis: u64,
    pub(super) memory_bytes: u64,
}

impl Reserved {
    fn of(service: &StoredService) -> Self {
        Self {
            cpu_millis: service.schedule.reserved_cpu_millis,
            memory_bytes: service.schedule.reserved_memory_bytes,
        }
    }
    fn add(&mut self, other: Self) {
        self.cpu_millis = self.cpu_millis.saturating_add(other.cpu_millis);
        self.memory_bytes = self.memory_bytes.saturating_add(other.memory_bytes);
    }
    fn subtract(&mut self, other: Self) {
        self.cpu_millis = self.cpu_millis.saturating_sub(other.cpu_millis);
        self.memory_bytes = self.memory_bytes.saturating_sub(other.memory_bytes);
    }
}

impl<'a> Pass<'a> {
    pub(super) fn new(state: &'a State, now: Timestamp, readings: &'a Readings) -> Self {
        Self {
            state,
            now,
            readings,
            trials: None,
            ignored_node: None,
            wake_at: None,
            blocks: BlockReservations::new(state),
            addresses: addresses::AddressReservations::new(state),
            keeps_room: false,
            placed: BTreeMap::new(),
            shares: BTreeMap::new(),
            newly_reserved: BTreeMap::new(),
            reserved: BTreeMap::new(),
            pinned: BTreeMap::new(),
        }
    }

    /// Requests another call at `at`, unless that time has passed.
    pub(super) fn wake(&mut self, at: Timestamp) {
        if at > self.now {
            self.wake_at = Some(self.wake_at.map_or(at, |present| present.min(at)));
        }
    }

    /// Returns the number of replicas that a node must run, including those of this call.
    pub(super) fn load(&self, node: NodeId) -> u32 {
        self.state.load(node) + self.placed.get(&node).copied().unwrap_or(0)
    }

    /// Resources reserved on a node, including those of this call. O(replicas of the node), once
    /// per call.
    pub(super) fn reserved(&mut self, node: NodeId) -> Reserved {
        let state = self.state;
        let mut sum = *self.reserved.entry(node).or_insert_with(|| {
            let mut sum = Reserved::default();
            let replicas = state.replicas_on(node).filter(|r| r.tick.is_none() || r.takes_room());
            for service in replicas.filter_map(|r| state.service_of_replica(r)) {
                sum.add(Reserved::of(service));
            }
            sum
        });
        sum.add(self.newly_reserved.get(&node).copied().unwrap_or_default());
        sum
    }

    /// Records a replica that will run on a node.
    pub(super) fn note_placed(&mut self, service: &ServiceInput<'a>, node: NodeId) {
        *self.placed.entry(node).or_default() += 1;
        *self.shares.entry((&service.deployment.name, node)).or_default() += 1;
        self.reserve(service.planned, node);
        self.pin_volumes(service.planned, node);
    }

    /// Refuses a replica on a node that has reached `node_replica_limit`, not counting the `replaced` ones. A tenth of the limit
    /// stays open to every deployment, so that a large one cannot take the room of all others.
    pub(super) fn refuse_crowded(
        &self,
        service: &ServiceInput<'a>,
        node: NodeId,
        replaced: u32,
    ) -> Option<Refusal> {
        let limit = self.state.access_settings().node_replica_limit;
        let name = &service.deployment.name;
        if self.load(node) < limit {
            return None;
        }
        // A service that lacks replicas would use the room for those, and keep the old ones too.
        let is_complete = service.present().count() >= service.planned.schedule.replicas as usize;
        let replaced = if is_complete { replaced } else { 0 };
        if self.load(node).saturating_sub(replaced) < limit {
            return None;
        }
        let existing =
            self.state.replicas_of_on(name, node).filter(|replica| replica.takes_room()).count();
        let share = existing + self.shares.get(&(name, node)).copied().unwrap_or_default();
        let is_large = share >= (limit / 10 + replaced) as usize;
        is_large.then(|| Refusal::Constraint(format!("node_replica_limit {limit}")))
    }

    /// Keeps room for successors that must wait, before the first check of a node's resources.
    pub(super) fn keep_room(&mut self) {
        if !std::mem::replace(&mut self.keeps_room, true) {
            successors::keep_room(self);
        }
    }

    /// Reserves resources on a node for one replica.
    pub(super) fn reserve(&mut self, service: &StoredService, node: NodeId) {
        self.newly_reserved.entry(node).or_default().add(Reserved::of(service));
    }

    /// Releases what was reserved on a node for one replica.
    pub(super) fn release(&mut self, service: &StoredService, node: NodeId) {
        self.newly_reserved.entry(node).or_default().subtract(Reserved::of(service));
    }

    /// Records that a replica gets its next container, and with it the volumes that an update has added.
    pub(super) fn note_advanced(&mut self, service: &StoredService, node: NodeId) {
        if binds_added_volumes(self.state) {
            self.pin_volumes(service, node);
        }
    }

    fn pin_volumes(&mut self, service: &StoredService, node: NodeId) {
        for volume in service.schedule.local_volumes() {
            self.pinned.entry(volume.clone()).or_insert(node);
        }
    }

    /// Returns the node that has a volume, or that gets it in this call.
    pub(super) fn node_of_volume(&self, volume: &StorageName) -> Option<NodeId> {
        let planned = || self.state.node_of_host_path(volume).or(self.pinned.get(volume).copied());
        self.state.volume(volume).map(|row| row.node).or_else(planned)
    }

    /// Returns whether the next container of a replica needs a volume that is on another node, or that must be created on
    /// another node: new volumes follow their group and its placement.
    pub(super) fn lacks_volume(&self, replica: &Replica) -> bool {
        let next = self.state.active_service(&replica.id.deployment, &replica.id.service);
        let next = next
            .filter(|next| next.schedule.beside.is_none() && next.container != replica.container);
        let group = next.and_then(|next| VolumeGroup::of_unplaced(self, &next.schedule));
        self.state.lacks_volume(replica, &self.pinned)
            || group.is_some_and(|group| match group.find_data(self) {
                Some((_, node)) => node != replica.node,
                None => {
                    group.common_nodes(self).is_some_and(|nodes| !nodes.contains(&replica.node))
                }
            })
    }

    /// Returns whether a sidecar of a replica cannot start, because its data is on another node.
    pub(super) fn must_follow_sidecar(&self, replica: &Replica, service: &StoredService) -> bool {
        // A service lists its sidecars' volumes too, which is cheaper than finding the sidecars.
        let mut volumes = service.schedule.local_volumes();
        if volumes.all(|volume| self.state.has_volume_on(volume, replica.node)) {
            return false;
        }

        self.state.sidecars_of(&replica.id).iter().any(|sidecar| {
            !has_started(sidecar) && self.state.find_distant_volume(sidecar).is_some()
        })
    }

    /// Returns the nodes of a service's existing volumes, or else the node on which its group has data. Empty for a global
    /// service, which has a volume on every node.
    pub(super) fn pins(&self, service: &StoredService) -> Vec<Pin> {
        let schedule = &service.schedule;
        let own = schedule.local_volumes().filter(|_| !schedule.is_global());
        let own = own.filter_map(|volume| Some((volume.to_string(), self.node_of_volume(volume)?)));
        let of_group =
            VolumeGroup::of_unplaced(self, schedule).and_then(|group| group.find_data(self));
        own.chain(of_group).map(|found| self.pin(found)).collect()
    }

    pub(super) fn pin(&self, (volume, node): (String, NodeId)) -> Pin {
        Pin { volume, node, name: self.state.node(node).map(|n| n.name.clone()) }
    }

    /// Returns the nodes to which the other members of its group restrict a service that has no data yet.
    pub(super) fn nodes_of_group(&self, service: &StoredService) -> Option<BTreeSet<NodeId>> {
        VolumeGroup::of_unplaced(self, &service.schedule)
            .filter(|group| group.find_data(self).is_none())?
            .common_nodes(self)
    }
}
