//! Chooses the node for a replica.
//!
//! In: a service with its replicas and the load of the nodes. Out: one node at a time, or the reason why there is
//! none.
//!
//! Nodes with a spare of its volumes, or with a nearly full disk, are the last choice.
//! Replicas are first spread over the values of the labels that the service prefers. Then `spread` and `hosts` take
//! the node with the fewest replicas of the service, and of these the one with the fewest replicas in total. `pack`
//! takes the fullest node that still has room. Among equal nodes, the one under the least pressure is taken. If
//! they are still equal, a hash of service and node decides, so that not all services start on the same node.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
};

use jaco_model::{
    hash::{FNV_START, fnv1a},
    model::{Node, NodeId, NodeName, Placement, Replica, StorageName},
};

use super::{
    filter::{Refusal, explain, find_refusal},
    input::ServiceInput,
    pass::Pass,
    successors::reserves,
};
use crate::state::ReplicaVolume;

/// The condition that a node does not satisfy if another member of a group may not run there.
const GROUP_PLACEMENT: &str = "the placement of the services that share its volumes";

/// The nodes that can take replicas of one service, and why the others cannot.
pub(super) struct CandidateNodes<'a> {
    candidates: Vec<Candidate<'a>>,
    groups: Groups<'a>,
    /// Positions of the candidates that still have room, best first.
    best: BinaryHeap<Reverse<(Rank, usize)>>,
    refusals: BTreeMap<Refusal, u32>,
    pack: bool,
    limit: u32,
    /// Volumes of removed replicas. New replicas take them over, the last entry first.
    left_volumes: Vec<&'a ReplicaVolume>,
    /// A volume of the service that is being removed. No replica can be created before it is gone.
    removed_volume: Option<&'a StorageName>,
    /// The nodes with a spare of one of its volumes. A volume that begins there would have old data.
    nodes_with_spares: Vec<NodeId>,
}

/// A node that can take replicas.
struct Candidate<'a> {
    node: &'a Node,
    /// Replicas with the service's current content on the node.
    current: u32,
    /// All replicas of the service on the node, including those that are being replaced.
    all: u32,
    /// Replicas of the service that are being replaced there. New replicas can use the resources
    /// reserved for them.
    outgoing: u32,
    /// The groups that contain the node, the largest first.
    groups: Vec<usize>,
    hash: u64,
}

/// Lower is better: a spare, a full disk, replicas in the groups of the node, the counts for the placement, pressure,
/// and the hash.
type Rank = (bool, bool, Vec<(u32, u32)>, [u64; 3], u32, u64);

/// Groups of nodes with the same values of the first labels, among the labels that replicas are spread over. Nodes
/// without a label have the same value.
#[derive(Default)]
struct Groups<'a> {
    labels: &'a [String],
    known: BTreeMap<Vec<Option<&'a str>>, usize>,
    /// Replicas with the current content, and all replicas, in each group.
    counts: Vec<(u32, u32)>,
}

impl<'a> Groups<'a> {
    /// Returns the groups that contain a node, the largest first.
    fn of(&mut self, node: &'a Node) -> Vec<usize> {
        let values: Vec<_> =
            self.labels.iter().map(|label| node.labels.get(label).map(String::as_str)).collect();
        (1..=values.len())
            .map(|depth| {
                let next = self.counts.len();
                let at = *self.known.entry(values[..depth].to_vec()).or_insert(next);
                if at == next {
                    self.counts.push((0, 0));
                }
                at
            })
            .collect()
    }
}

impl<'a> CandidateNodes<'a> {
    /// Finds the nodes for a service. Only its replicas that `stay` count.
    pub(super) fn new(
        pass: &Pass<'a>,
        service: &ServiceInput<'a>,
        stay: impl Fn(&Replica) -> bool,
    ) -> Self {
        let mut pins = pass.pins(service.planned);
        // A service whose data is on two nodes waits, instead of starting without a part of it.
        let stranded = pins.first().and_then(|pin| {
            pass.state.find_stranded_volume(&service.deployment.name, service.name, pin.node)
        });
        pins.extend(stranded.map(|row| pass.pin((row.name.to_string(), row.node))));
        let requirements = service.requirements(&pins);
        let is_removed = |name: &&StorageName| match pass.state.volume(name) {
            Some(row) => row.removing,
            None => pass.state.volume_records_named(name).any(|spare| spare.volume.removing),
        };
        let volumes = service.planned.schedule.volumes.iter();
        let records = volumes.flat_map(|name| pass.state.volume_records_named(name));
        let spares = records.filter(|record| record.spare);
        let mut nodes = Self {
            candidates: Vec::new(),
            groups: Groups { labels: &service.planned.schedule.spread_over, ..Groups::default() },
            best: BinaryHeap::new(),
            refusals: BTreeMap::new(),
            pack: *service.placement == Placement::Pack,
            limit: service.planned.schedule.max_replicas_per_node,
            left_volumes: pass.state.list_left_volumes(&service.deployment.name, service.name),
            removed_volume: service.planned.schedule.volumes.iter().find(is_removed),
            nodes_with_spares: spares.map(|spare| spare.volume.node).collect(),
        };
        nodes.left_volumes.reverse();
        // Otherwise, volumes with a name decide: a replica cannot follow both.
        nodes.left_volumes.retain(|left| pins.iter().all(|pin| pin.node == left.node));
        let of_group = pass.nodes_of_group(service.planned);
        let refuse_for_group = |node: &Node| {
            let is_excluded = of_group.as_ref().is_some_and(|nodes| !nodes.contains(&node.id));
            is_excluded.then(|| Refusal::Constraint(GROUP_PLACEMENT.to_owned()))
        };
        for node in pass.state.servers().filter(|n| pass.ignored_node != Some(n.id)) {
            match find_refusal(&requirements, node).or_else(|| refuse_for_group(node)) {
                Some(refusal) => *nodes.refusals.entry(refusal).or_default() += 1,
                None => {
                    let groups = nodes.groups.of(node);
                    nodes.candidates.push(Candidate::new(node, service, groups));
                }
            }
        }
        for replica in service.current.iter().filter(|r| stay(r)) {
            nodes.count(replica.node, |candidate| candidate.current += 1);
        }
        for outgoing in service.outgoing.iter().filter(|o| stay(o.replica)) {
            nodes.count(outgoing.replica.node, |candidate| candidate.outgoing += 1);
        }
        for replica in service.present().filter(|r| stay(r)) {
            nodes.count(replica.node, |candidate| candidate.all += 1);
        }
        nodes.count_groups(pass, service, stay);
        let ranked = |at: usize| Reverse((nodes.rank(pass, &nodes.candidates[at]), at));
        nodes.best = (0..nodes.candidates.len()).map(ranked).collect();
        nodes
    }

    /// Counts the replicas in each group, including those on nodes that take no more.
    fn count_groups(
        &mut self,
        pass: &Pass<'a>,
        service: &ServiceInput<'a>,
        stay: impl Fn(&Replica) -> bool,
    ) {
        if self.groups.labels.is_empty() {
            return;
        }
        let current = service.current.iter().map(|r| (*r, 1));
        let outgoing = service.outgoing.iter().map(|o| (o.replica, 0));
        for (replica, of_present) in current.chain(outgoing).filter(|(r, _)| stay(r)) {
            let Some(node) = pass.state.node(replica.node) else { continue };
            for at in self.groups.of(node) {
                self.groups.counts[at].0 += of_present;
                self.groups.counts[at].1 += 1;
            }
        }
    }

    /// Changes the counts of a candidate. Candidates are sorted by the number of their node.
    fn count(&mut self, node: NodeId, change: impl FnOnce(&mut Candidate<'a>)) {
        if let Ok(at) = self.candidates.binary_search_by_key(&node, |candidate| candidate.node.id) {
            change(&mut self.candidates[at]);
        }
    }

    /// Places one more replica on the best node.
    ///
    /// # Errors
    /// The reason why no node can take it: the filters and their counts.
    pub(super) fn take(
        &mut self,
        pass: &mut Pass<'a>,
        service: &ServiceInput<'a>,
    ) -> Result<NodeId, String> {
        if let Some(volume) = self.removed_volume {
            return Err(format!("volume {volume} is being removed"));
        }
        if let Some(volume) = self.left_volumes.pop() {
            return self.take_for(pass, service, volume);
        }
        while let Some(Reverse((rank, at))) = self.best.pop() {
            let present = self.rank(pass, &self.candidates[at]);
            if present > rank {
                // A replica was placed on another node of the same groups in the meantime.
                self.best.push(Reverse((present, at)));
                continue;
            }
            if let Some(refusal) = self.refuse_if_full(pass, service, at) {
                // A full node stays full: only this call places replicas of the service.
                *self.refusals.entry(refusal).or_default() += 1;
                continue;
            }
            let node = self.occupy(pass, service, at);
            if let Some(volume) = service.planned.schedule.local_volumes().next() {
                self.pin_to(at, volume);
            }
            self.best.push(Reverse((self.rank(pass, &self.candidates[at]), at)));
            return Ok(node);
        }
        if let Placement::Hosts(hosts) = service.placement
            && hosts.iter().all(|host| pass.state.node_named(host).is_none())
        {
            let hosts = Vec::from_iter(hosts.iter().map(NodeName::as_str)).join(", ");
            return Err(format!("its `hosts` in jaco.yaml are no longer in the cluster: {hosts}"));
        }
        Err(explain(&self.refusals))
    }

    /// Reserves memory and processor time for a replica that is created later. Returns the node that has them, if any.
    pub(super) fn keep_room(
        &mut self,
        pass: &mut Pass<'a>,
        service: &ServiceInput<'a>,
    ) -> Option<NodeId> {
        while let Some(Reverse((_, at))) = self.best.pop() {
            if self.refuse_if_full(pass, service, at).is_none() {
                let node = self.candidates[at].node.id;
                self.candidates[at].current += 1;
                self.candidates[at].all += 1;
                pass.reserve(service.planned, node);
                self.best.push(Reverse((self.rank(pass, &self.candidates[at]), at)));
                return Some(node);
            }
        }
        None
    }

    /// Places one more replica on the node that has this volume.
    fn take_for(
        &mut self,
        pass: &mut Pass<'a>,
        service: &ServiceInput<'a>,
        volume: &ReplicaVolume,
    ) -> Result<NodeId, String> {
        let elsewhere = || Refusal::Volume {
            volume: volume.name.to_string(),
            on: pass.state.node(volume.node).map(|node| node.name.clone()),
        };
        let refusal = match self.position_of(volume.node) {
            Some(at) => match self.refuse_if_full(pass, service, at) {
                None => return Ok(self.occupy(pass, service, at)),
                Some(refusal) => refusal,
            },
            None => elsewhere(),
        };
        let nodes = u32::try_from(pass.state.servers().count()).unwrap_or(u32::MAX);
        Err(explain(&BTreeMap::from([(refusal, nodes)])))
    }

    /// Places one more replica on this node, if it has room.
    pub(super) fn take_on(
        &mut self,
        pass: &mut Pass<'a>,
        service: &ServiceInput<'a>,
        node: NodeId,
    ) -> Option<NodeId> {
        let at = self.position_of(node)?;
        self.refuse_if_full(pass, service, at).is_none().then(|| self.occupy(pass, service, at))
    }

    fn position_of(&self, node: NodeId) -> Option<usize> {
        self.candidates.binary_search_by_key(&node, |candidate| candidate.node.id).ok()
    }

    /// Counts one more replica on a node.
    fn occupy(&mut self, pass: &mut Pass<'a>, service: &ServiceInput<'a>, at: usize) -> NodeId {
        let node = self.candidates[at].node.id;
        self.candidates[at].current += 1;
        self.candidates[at].all += 1;
        for group in &self.candidates[at].groups {
            self.groups.counts[*group].0 += 1;
            self.groups.counts[*group].1 += 1;
        }
        pass.note_placed(service, node);
        pass.blocks.reserve(pass.state, service, node);
        node
    }

    /// Returns whether a replica can move from one node to another without making the distribution less
    /// even.
    pub(super) fn may_move(
        &mut self,
        pass: &mut Pass<'a>,
        service: &ServiceInput<'a>,
        from: &'a Node,
        to: NodeId,
    ) -> bool {
        let Ok(at) = self.candidates.binary_search_by_key(&to, |candidate| candidate.node.id)
        else {
            return false;
        };
        let here = service.present().filter(|r| r.node == from.id).count();
        let groups = self.groups.of(from);
        let even = groups.iter().zip(&self.candidates[at].groups).all(|(from, to)| {
            from == to || self.groups.counts[*to].1 < self.groups.counts[*from].1
        });
        let spreads = self.pack || (self.candidates[at].all as usize) < here;
        even && spreads
            && !self.candidates[at].node.is_ready_without_space()
            && self.refuse_if_full(pass, service, at).is_none()
    }

    /// Makes the next replicas follow the volume of the replica that was placed here.
    fn pin_to(&mut self, at: usize, volume: &StorageName) {
        let others = u32::try_from(self.best.len()).unwrap_or(u32::MAX);
        if others > 0 {
            let on = Some(self.candidates[at].node.name.clone());
            self.refusals.insert(Refusal::Volume { volume: volume.to_owned().into(), on }, others);
            self.best.clear();
        }
    }

    fn rank(&self, pass: &Pass<'_>, candidate: &Candidate<'_>) -> Rank {
        let load = u64::from(pass.load(candidate.node.id));
        let current = u64::from(candidate.current);
        let all = u64::from(candidate.all);
        let groups = candidate.groups.iter().map(|at| self.groups.counts[*at]).collect();
        let counts =
            if self.pack { [u64::MAX - load, u64::MAX - all, 0] } else { [current, all, load] };
        (
            self.nodes_with_spares.contains(&candidate.node.id),
            candidate.node.is_ready_without_space(),
            groups,
            counts,
            pass.readings.pressure(candidate.node.id),
            candidate.hash,
        )
    }

    /// Applies the filters that depend on what runs on the node. Returns the reason of a refusal.
    fn refuse_if_full(
        &self,
        pass: &mut Pass<'a>,
        service: &ServiceInput<'a>,
        at: usize,
    ) -> Option<Refusal> {
        let candidate = &self.candidates[at];
        let schedule = &service.planned.schedule;
        if self.limit > 0 && candidate.current >= self.limit {
            return Some(Refusal::Full(self.limit));
        }
        let crowded = pass.refuse_crowded(service, candidate.node.id, candidate.outgoing);
        if let Some(refusal) =
            crowded.or_else(|| pass.blocks.refuse(pass.state, service, candidate.node.id))
        {
            return Some(refusal);
        }
        if !reserves(schedule) {
            return None;
        }
        pass.keep_room();
        let taken = pass.reserved(candidate.node.id);
        let replaced = u64::from(candidate.outgoing);
        let facts = &candidate.node.facts;
        let free = |capacity: u64, taken: u64, each: u64| {
            capacity == 0
                || each == 0
                || taken.saturating_sub(each.saturating_mul(replaced)).saturating_add(each)
                    <= capacity
        };
        if !free(facts.memory_bytes, taken.memory_bytes, schedule.reserved_memory_bytes) {
            return Some(Refusal::Memory);
        }
        (!free(facts.cpu_millis, taken.cpu_millis, schedule.reserved_cpu_millis))
            .then_some(Refusal::Cpu)
    }
}

impl<'a> Candidate<'a> {
    fn new(node: &'a Node, service: &ServiceInput<'_>, groups: Vec<usize>) -> Self {
        let key = [service.deployment.name.as_str(), service.name.as_str(), node.name.as_str()];
        Self { node, current: 0, all: 0, outgoing: 0, groups, hash: rendezvous(&key) }
    }
}

/// Calculates a highest-random-weight hash: FNV-1a over the parts, mixed so that every bit counts.
fn rendezvous(parts: &[&str]) -> u64 {
    let mut hash = fnv1a(FNV_START, parts.iter().flat_map(|p| p.bytes().chain([0])));
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}
