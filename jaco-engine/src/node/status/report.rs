//! Reports this node's facts and condition to the replicated state.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::{
    model::{
        Actor, DiskFault, DiskFaultKind, Intent, MeshFacts, Node, NodeCondition, NodeDisk,
        NodeFacts, NodeId,
    },
    sync::replace_if_different,
};
use jaco_raft::retry::Backoff;
use jaco_runtime::reconcile::EngineStatus;
use jaco_state::{
    command::{Command, UpdateNode},
    state::State,
};
use tokio::sync::watch;

use super::{host, readiness::Readiness};
use crate::node::network::{
    firewall::Isolation, mesh_key::MeshAnnouncement, self_test::NetworkCheck,
};

const FULL_IMAGE_DISK: DiskFault = DiskFault { disk: NodeDisk::Images, kind: DiskFaultKind::Full };

/// The inputs for the node's facts and condition.
pub(crate) struct NodeStatusReporter {
    /// Addresses of this node: operator API and raft. `None` until the leader has accepted them: another host may run as
    /// this node.
    pub(crate) addresses: watch::Receiver<Option<(SocketAddr, SocketAddr)>>,
    /// The version to report. It changes when an upgrade is finished.
    pub(crate) version: watch::Receiver<String>,
    /// Facts of the mesh interface. `None` if the node has none.
    pub(crate) mesh: watch::Receiver<Option<MeshAnnouncement>>,
    pub(crate) engine: watch::Receiver<EngineStatus>,
    pub(crate) isolation: watch::Receiver<Isolation>,
    pub(crate) network_check: watch::Receiver<NetworkCheck>,
    pub(crate) caught_up: watch::Receiver<bool>,
    /// Receives the readiness of the node.
    pub(crate) readiness: watch::Sender<Readiness>,
    /// The replicas with a container on this node. `None` until the container engine has listed them.
    pub(crate) present_replicas: watch::Receiver<Option<BTreeSet<String>>>,
    /// True while the disk of the container engine has too little space for another image.
    pub(crate) disk_full: watch::Receiver<bool>,
    /// Any other fault of the engine's disks.
    pub(crate) engine_disk_fault: watch::Receiver<Option<DiskFault>>,
    pub(crate) data_disk_fault: watch::Receiver<Option<DiskFault>>,
}

/// The inputs that can change while the node runs.
#[derive(Debug, Clone)]
struct HostStatus {
    addresses: Option<(SocketAddr, SocketAddr)>,
    mesh: Option<MeshAnnouncement>,
    engine: EngineStatus,
    isolation: Isolation,
    network_check: NetworkCheck,
    disk_fault: Option<DiskFault>,
}

/// Submits a change whenever the node's facts or condition in the state are out of date, until the state
/// machine stops.
pub(crate) async fn report_node_status(
    membership: Arc<Membership>,
    mut reporter: NodeStatusReporter,
) {
    let mut state = membership.state.subscribe();
    let mut pauses = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
    loop {
        let newest = state.newest();
        let engine_fault = *reporter.engine_disk_fault.borrow_and_update();
        let disk_faults = [
            *reporter.data_disk_fault.borrow_and_update(),
            // A failover depends on this one, and a disk that has failed may look full too.
            engine_fault.filter(|fault| fault.kind == DiskFaultKind::Failed),
            reporter.disk_full.borrow_and_update().then_some(FULL_IMAGE_DISK),
            engine_fault,
        ];
        let status = HostStatus {
            addresses: *reporter.addresses.borrow_and_update(),
            mesh: reporter.mesh.borrow_and_update().clone(),
            engine: reporter.engine.borrow_and_update().clone(),
            isolation: reporter.isolation.borrow_and_update().clone(),
            network_check: reporter.network_check.borrow_and_update().clone(),
            disk_fault: disk_faults.into_iter().flatten().next(),
        };
        let caught_up = *reporter.caught_up.borrow_and_update();
        let readiness = Readiness::of(caught_up, &status.isolation, &status.network_check);
        reporter.readiness.send_if_modified(|current| replace_if_different(current, readiness));
        let is_tidy = {
            let present_replicas = reporter.present_replicas.borrow_and_update();
            has_only_own_replicas(&newest, membership.id, present_replicas.as_ref())
        };
        let update = match newest.node(membership.id) {
            Some(node) => required_update(node, &reporter, &status, is_tidy),
            None => address_update(&membership, &reporter, &status),
        };
        if let Some(update) = update {
            let actor = mesh_key_actor(newest.node(membership.id), &update, status.mesh)
                .unwrap_or_else(|| Actor::system(Some(membership.name.clone())));
            match membership.submitter.submit(actor, None, Command::UpdateNode(update)).await {
                Ok(_) => pauses.reset(),
                Err(error) => {
                    tracing::warn!(%error,
                        "cannot update this node's facts and condition in the state; trying again");
                    tokio::time::sleep(pauses.pause()).await;
                    continue;
                }
            }
        }
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            Ok(()) = reporter.addresses.changed() => {}
            Ok(()) = reporter.engine.changed() => {}
            Ok(()) = reporter.isolation.changed() => {}
            Ok(()) = reporter.network_check.changed() => {}
            Ok(()) = reporter.caught_up.changed() => {}
            Ok(()) = reporter.present_replicas.changed() => {}
            Ok(()) = reporter.mesh.changed() => {}
            Ok(()) = reporter.version.changed() => {}
            Ok(()) = reporter.disk_full.changed() => {}
            Ok(()) = reporter.engine_disk_fault.changed() => {}
            Ok(()) = reporter.data_disk_fault.changed() => {}
        }
    }
}

/// Returns the actor who requested a new mesh key, if the update contains one. Otherwise the node itself is the
/// actor.
fn mesh_key_actor(
    row: Option<&Arc<Node>>,
    update: &UpdateNode,
    announcement: Option<MeshAnnouncement>,
) -> Option<Actor> {
    let former = row?.facts.mesh.as_ref()?.public_key;
    let next = update.facts.as_ref()?.mesh.as_ref()?.public_key;
    (former != next).then_some(announcement?.by)
}

/// Returns whether all replicas on this node belong to it. False while this is unknown.
fn has_only_own_replicas(
    state: &State,
    node: NodeId,
    present_replicas: Option<&BTreeSet<String>>,
) -> bool {
    let owned: BTreeSet<String> = state
        .replicas_on(node)
        .filter(|replica| replica.intent == Intent::Run)
        .map(|replica| replica.id.to_string())
        .collect();
    present_replicas.is_some_and(|present_replicas| present_replicas.is_subset(&owned))
}

/// Returns an update with new addresses for a node that has no state yet, if the raft group has old ones. Until
/// it is committed, no leader can reach the node.
fn address_update(
    membership: &Membership,
    reporter: &NodeStatusReporter,
    status: &HostStatus,
) -> Option<UpdateNode> {
    let here = status.addresses?;
    let group = membership.raft.status();
    let group = group.borrow();
    let known = &group.members.get(&membership.id)?.member;
    ((known.api_addr, known.raft_addr) != here).then(|| UpdateNode {
        node: membership.id,
        facts: Some(host::read_host_facts(here.0, here.1, reporter.version.borrow().clone())),
        condition: None,
        closed_listeners: None,
    })
}

/// Returns the necessary changes of the node in the state. `None` while too little is known. Pure.
fn required_update(
    node: &Node,
    reporter: &NodeStatusReporter,
    status: &HostStatus,
    is_tidy: bool,
) -> Option<UpdateNode> {
    let facts = facts(&node.facts, reporter, status);
    let condition = condition(node.condition, status, is_tidy);
    let facts = (facts != node.facts).then_some(facts);
    let condition = condition.filter(|(c, reason)| (*c, reason) != (node.condition, &node.reason));
    (facts.is_some() || condition.is_some()).then_some(UpdateNode {
        node: node.id,
        facts,
        condition,
        closed_listeners: None,
    })
}

fn facts(known: &NodeFacts, reporter: &NodeStatusReporter, status: &HostStatus) -> NodeFacts {
    let (api_addr, raft_addr) = status.addresses.unwrap_or((known.api_addr, known.raft_addr));
    let mesh = status.mesh.as_ref().map(|announcement| {
        let facts = announcement.facts.clone();
        MeshFacts { endpoint: SocketAddr::new(api_addr.ip(), facts.endpoint.port()), ..facts }
    });
    let version = reporter.version.borrow().clone();
    let known = NodeFacts { api_addr, raft_addr, version, mesh, ..known.clone() };
    match &status.engine {
        EngineStatus::Connecting => known,
        EngineStatus::Down { .. } => NodeFacts { engine: None, ..known },
        EngineStatus::Up(found) => NodeFacts {
            engine: Some(format!("{} {}", found.name, found.version)),
            platform: found.platform.clone(),
            cpu_millis: u64::from(found.cpus) * 1_000,
            memory_bytes: found.memory_bytes,
            ..known
        },
    }
}

/// Returns the node's current condition. `None` while too little is known. A node that was marked as down must
/// first stop all replicas that it no longer owns.
fn condition(
    current: NodeCondition,
    status: &HostStatus,
    is_tidy: bool,
) -> Option<(NodeCondition, Option<String>)> {
    let engine_is_down = matches!(status.engine, EngineStatus::Down { .. });
    if current == NodeCondition::Down && !is_tidy && !engine_is_down {
        return None;
    }
    match (&status.isolation, &status.engine, &status.network_check) {
        (Isolation::Unavailable(why), _, _) => {
            Some((NodeCondition::IsolationUnavailable, Some(why.clone())))
        }
        (_, EngineStatus::Down { reason }, _) => {
            Some((NodeCondition::Degraded, Some(reason.clone())))
        }
        (Isolation::Loaded(_), EngineStatus::Up(_), NetworkCheck::Passed) => {
            Some((NodeCondition::Ready, status.disk_fault.map(DiskFault::to_reason)))
        }
        // Replicas on this node keep running, because some nodes may still reach them.
        (Isolation::Loaded(_), EngineStatus::Up(_), NetworkCheck::Failing(missing)) => {
            Some((NodeCondition::Joining, Some(missing.clone())))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use jaco_model::model::{Availability, MeshKey, MeshKind, NodeStatus, Timestamp};
    use jaco_runtime::container::EngineVersion;

    use super::*;

    fn version() -> EngineVersion {
        EngineVersion {
            name: "Docker".to_owned(),
            version: "20.10".to_owned(),
            api: "1.41".to_owned(),
            platform: "linux/amd64".to_owned(),
            cpus: 2,
            memory_bytes: 8,
        }
    }

    fn row(condition: NodeCondition) -> Node {
        Node {
            id: NodeId(1),
            name: "a".parse().unwrap(),
            status: NodeStatus::Joining,
            condition,
            condition_since: Timestamp(0),
            reason: None,
            availability: Availability::Active,
            forced: false,
            labels: BTreeMap::new(),
            facts: NodeFacts {
                api_addr: "10.0.0.1:7000".parse().unwrap(),
                raft_addr: "10.0.0.1:7001".parse().unwrap(),
                version: "1".to_owned(),
                engine: Some("Docker 20.10".to_owned()),
                platform: "linux/amd64".to_owned(),
                cpu_millis: 2_000,
                memory_bytes: 8,
                mesh: None,
            },
            joined_at: Timestamp(0),
            mesh_address: None,
        }
    }

    fn reporter() -> NodeStatusReporter {
        NodeStatusReporter {
            addresses: watch::channel(None).1,
            version: watch::channel("1".to_owned()).1,
            mesh: watch::channel(None).1,
            engine: watch::channel(EngineStatus::Connecting).1,
            isolation: watch::channel(Isolation::Loaded(BTreeSet::new())).1,
            network_check: watch::channel(NetworkCheck::Passed).1,
            caught_up: watch::channel(true).1,
            readiness: watch::Sender::default(),
            present_replicas: watch::channel(None).1,
            disk_full: watch::channel(false).1,
            engine_disk_fault: watch::channel(None).1,
            data_disk_fault: watch::channel(None).1,
        }
    }

    fn up() -> HostStatus {
        HostStatus {
            addresses: None,
            mesh: None,
            engine: EngineStatus::Up(version()),
            isolation: Isolation::Loaded(BTreeSet::new()),
            network_check: NetworkCheck::Passed,
            disk_fault: None,
        }
    }

    fn down() -> HostStatus {
        HostStatus { engine: EngineStatus::Down { reason: "no socket".to_owned() }, ..up() }
    }

    #[test]
    fn a_true_row_is_left_alone() {
        let ready = row(NodeCondition::Ready);
        assert_eq!(required_update(&ready, &reporter(), &up(), true), None);
        let joining = row(NodeCondition::Joining);
        let unknown = HostStatus { engine: EngineStatus::Connecting, ..up() };
        assert_eq!(required_update(&joining, &reporter(), &unknown, true), None);
    }

    #[test]
    fn another_mesh_key_is_reported_in_the_name_of_its_operator() {
        let facts = |key| MeshFacts {
            public_key: MeshKey([key; 32]),
            endpoint: "10.0.0.1:51820".parse().unwrap(),
            device: MeshKind::Fake,
            reason: None,
        };
        let boss = Actor { identity: "boss".parse().unwrap(), uid: None, node: None };
        let announcement = MeshAnnouncement { facts: facts(2), by: boss.clone() };
        let status = HostStatus { mesh: Some(announcement), ..up() };
        let mut current = row(NodeCondition::Ready);
        let update = |row: &Node| required_update(row, &reporter(), &status, true).unwrap();
        let by = |row: &Node, update: &UpdateNode| {
            mesh_key_actor(Some(&Arc::new(row.clone())), update, status.mesh.clone())
        };
        let first = update(&current);
        assert_eq!(first.facts.as_ref().unwrap().mesh, Some(facts(2)));
        assert_eq!(by(&current, &first), None, "the node itself reports its first key");
        current.facts.mesh = Some(facts(1));
        assert_eq!(by(&current, &update(&current)), Some(boss));
        let same = UpdateNode { facts: Some(current.facts.clone()), ..update(&current) };
        assert_eq!(by(&current, &same), None);
    }

    #[test]
    fn the_engine_and_the_firewall_decide_what_the_node_can_do() {
        let isolation = Isolation::Unavailable("no nftables".to_owned());
        let broken = HostStatus { isolation, ..up() };
        let condition = |current, status: &HostStatus| {
            required_update(&row(current), &reporter(), status, false).and_then(|u| u.condition)
        };
        assert_eq!(condition(NodeCondition::Joining, &up()), Some((NodeCondition::Ready, None)));
        assert_eq!(
            condition(NodeCondition::Ready, &down()),
            Some((NodeCondition::Degraded, Some("no socket".to_owned())))
        );
        assert_eq!(
            condition(NodeCondition::Degraded, &broken),
            Some((NodeCondition::IsolationUnavailable, Some("no nftables".to_owned())))
        );
        assert_eq!(condition(NodeCondition::Down, &up()), None);
        let back = required_update(&row(NodeCondition::Down), &reporter(), &up(), true);
        assert_eq!(back.and_then(|u| u.condition), Some((NodeCondition::Ready, None)));
        let ready = row(NodeCondition::Ready);
        let update = required_update(&ready, &reporter(), &down(), false).unwrap();
        assert_eq!(update.facts.unwrap().engine, None);
    }

    #[test]
    fn a_node_with_a_full_disk_is_ready_and_says_that_it_gets_no_new_replicas() {
        let full = HostStatus { disk_fault: Some(FULL_IMAGE_DISK), ..up() };
        let ready = row(NodeCondition::Ready);
        let update = required_update(&ready, &reporter(), &full, true).unwrap();
        let (condition, reason) = update.condition.unwrap();
        assert_eq!(condition, NodeCondition::Ready);
        let reported = Node { reason, ..ready };
        assert_eq!(reported.disk_fault(), Some(FULL_IMAGE_DISK));
        assert!(reported.is_ready_without_space());
        assert_eq!(required_update(&reported, &reporter(), &full, true), None);
        let update = required_update(&reported, &reporter(), &up(), true).unwrap();
        assert_eq!(update.condition, Some((NodeCondition::Ready, None)));
    }

    #[test]
    fn a_node_is_ready_once_its_network_is_proved() {
        let missing = "probe of b: nothing came back".to_owned();
        let outstanding = HostStatus { network_check: NetworkCheck::Pending, ..up() };
        let failing = HostStatus { network_check: NetworkCheck::Failing(missing.clone()), ..up() };
        for current in [NodeCondition::Joining, NodeCondition::Ready, NodeCondition::Down] {
            let condition = |status| condition(current, status, true);
            assert_eq!(condition(&outstanding), None);
            assert_eq!(condition(&failing), Some((NodeCondition::Joining, Some(missing.clone()))));
            assert_eq!(condition(&up()), Some((NodeCondition::Ready, None)));
        }
    }
}
