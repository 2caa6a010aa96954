//! Decides which nodes can take a replica. Each filter checks one property and explains its refusals.
//!
//! In: the requirements of a service and one node. Out: nothing, or the first [`Refusal`]. [`explain`] counts the
//! refusals of all nodes: `3 nodes: 1 cordoned, 2 lack label disk=ssd`.

use std::collections::BTreeMap;

use jaco_model::model::{
    Node, NodeDisk, NodeId, NodeName, NodeStatus, Placement, ServiceDefinition,
};

use super::constraint::{Constraint, Subject, runs_on};

/// The requirements of a service for its nodes.
#[derive(Debug, Clone, Copy)]
pub struct PlacementRequirements<'a> {
    /// The service's schedule.
    pub schedule: &'a ServiceDefinition,
    /// Its placement, or the default placement of the cluster.
    pub placement: &'a Placement,
    /// The nodes of its existing volumes.
    pub pins: &'a [Pin],
}

/// A volume and the node that has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pin {
    /// The volume's name in the engine.
    pub volume: String,
    /// The node.
    pub node: NodeId,
    /// Its name; absent if it is no longer a member.
    pub name: Option<NodeName>,
}

/// The reason why a node cannot take a replica.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refusal {
    /// It takes no new work.
    Status(NodeStatus),
    /// It is not among the hosts of the placement.
    NotAHost,
    /// A label is missing or has another value.
    LacksLabel(String),
    /// It has a label that is excluded.
    HasLabel(String),
    /// Another constraint does not hold, or cannot be read.
    Constraint(String),
    /// Its engine is of another platform.
    Platform(String),
    /// A volume of the service is on another node.
    Volume {
        /// The volume's name in the engine, or a path of the host.
        volume: String,
        /// The node that has it; absent if it is no longer a member.
        on: Option<NodeName>,
    },
    /// It has the maximum number of replicas of the service.
    Full(u32),
    /// Too little unreserved CPU time is left.
    Cpu,
    /// Too little unreserved memory is left.
    Memory,
    /// It needs a block of addresses, but none is free.
    Addresses {
        /// Total number of blocks.
        capacity: u64,
        /// Blocks in use.
        used: u64,
        /// Blocks in quarantine.
        quarantined: u64,
    },
}

impl Refusal {
    /// Describes the problem of `n` nodes, to follow their number: `lack label disk=ssd`.
    #[must_use]
    pub fn explain(&self, n: u32) -> String {
        let verb = |one: &str, many: &str| if n == 1 { one.to_owned() } else { many.to_owned() };
        match self {
            Self::Status(status) => match status {
                NodeStatus::Ready => "ready".into(),
                NodeStatus::Joining => "joining".into(),
                NodeStatus::Cordoned => "cordoned".into(),
                NodeStatus::Draining => "draining".into(),
                NodeStatus::Degraded => "without a working container engine".into(),
                NodeStatus::IsolationUnavailable => "unable to isolate deployments".into(),
                NodeStatus::Down => "down".into(),
                NodeStatus::Leaving => "leaving".into(),
            },
            Self::NotAHost => "not among the hosts of the placement".into(),
            Self::LacksLabel(l) => format!("{} label {l}", verb("lacks", "lack")),
            Self::HasLabel(l) => format!("{} label {l}", verb("has", "have")),
            Self::Constraint(c) => format!("{} not satisfy {c}", verb("does", "do")),
            Self::Platform(p) => format!("not of platform {p}"),
            Self::Volume { volume, on: Some(on) } => {
                format!("{} volume {volume}, which is on {on}", verb("lacks", "lack"))
            }
            Self::Volume { volume, on: None } => {
                format!("{} volume {volume}, whose node has left", verb("lacks", "lack"))
            }
            Self::Full(limit) => format!("at max_replicas_per_node {limit}"),
            Self::Cpu => "short of unreserved cpu".into(),
            Self::Memory => "short of unreserved memory".into(),
            Self::Addresses { capacity, used, quarantined } => format!(
                "without a free address block: {used} of {capacity} in use, \
                 {quarantined} in quarantine"
            ),
        }
    }
}

/// The condition that a node with a full disk does not satisfy.
const FREE_SPACE: &str = "the minimum of 5 % free disk space";

/// A filter: returns the reason if it refuses a node.
type Filter = fn(&PlacementRequirements<'_>, &Node) -> Option<Refusal>;

/// Filters for the node of a new replica.
const NEW_REPLICA_FILTERS: &[Filter] = &[
    takes_new_work,
    is_a_host,
    satisfies_constraints,
    platform,
    has_volumes,
    has_paths,
    has_free_space,
];
/// Filters for the node of an existing replica.
const EXISTING_REPLICA_FILTERS: &[Filter] =
    &[may_keep_work, is_a_host, satisfies_constraints, platform, has_paths];

/// Returns the reason if a node cannot take a new replica, whatever already runs there.
#[must_use]
pub fn find_refusal(requirements: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    NEW_REPLICA_FILTERS.iter().find_map(|filter| filter(requirements, node))
}

/// Returns the reason if a replica cannot stay on its node.
#[must_use]
pub fn find_expulsion(requirements: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    EXISTING_REPLICA_FILTERS.iter().find_map(|filter| filter(requirements, node))
}

/// Summarizes refusals: `3 nodes: 1 cordoned, 2 lack label disk=ssd`.
#[must_use]
pub fn explain(refusals: &BTreeMap<Refusal, u32>) -> String {
    let total: u32 = refusals.values().sum();
    let mut reasons: Vec<_> = refusals.iter().map(|(r, n)| (r.explain(*n), *n)).collect();
    reasons.sort();
    let list: Vec<_> = reasons.iter().map(|(text, n)| format!("{n} {text}")).collect();
    match total {
        0 => "no server is left".into(),
        2.. if refusals.keys().eq([&Refusal::NotAHost]) => {
            format!("its placement lists none of the {total} nodes that could take it")
        }
        1 => format!("1 node: {}", list.join(", ")),
        n => format!("{n} nodes: {}", list.join(", ")),
    }
}

fn takes_new_work(_: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    (node.status != NodeStatus::Ready).then_some(Refusal::Status(node.status))
}

fn may_keep_work(_: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    node.is_being_emptied().then_some(Refusal::Status(node.status))
}

fn is_a_host(requirements: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    match requirements.placement {
        Placement::Hosts(hosts) if !hosts.contains(&node.name) => Some(Refusal::NotAHost),
        _ => None,
    }
}

fn satisfies_constraints(requirements: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    requirements.schedule.constraints.iter().find_map(|text| {
        let Some(constraint) = Constraint::parse(text) else {
            return Some(Refusal::Constraint(format!("{text:?}, which is not a valid constraint")));
        };
        if constraint.holds(node) {
            return None;
        }
        Some(match (constraint.subject, constraint.equal) {
            (Subject::Label(key), true) => {
                Refusal::LacksLabel(format!("{key}={}", constraint.value))
            }
            (Subject::Label(key), false) => {
                Refusal::HasLabel(format!("{key}={}", constraint.value))
            }
            _ => Refusal::Constraint(constraint.to_string()),
        })
    })
}

fn platform(requirements: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    let schedule = requirements.schedule;
    let own = &node.facts.platform;
    match &schedule.platform {
        Some(wanted) if runs_on(wanted, own) => None,
        Some(wanted) => Some(Refusal::Platform(wanted.clone())),
        None if schedule.has_image_for(own) => None,
        None => {
            let platforms = Vec::from_iter(schedule.image_platforms.iter().map(String::as_str));
            Some(Refusal::Platform(platforms.join(" or ")))
        }
    }
}

fn has_volumes(requirements: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    let elsewhere = requirements.pins.iter().find(|pin| pin.node != node.id)?;
    Some(Refusal::Volume { volume: elsewhere.volume.clone(), on: elsewhere.name.clone() })
}

fn has_paths(requirements: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    let mut paths = requirements.schedule.nodes_with_path.iter();
    let (path, nodes) = paths.find(|(_, nodes)| !nodes.contains(&node.name))?;
    Some(Refusal::Volume { volume: path.clone(), on: nodes.first().cloned() })
}

fn has_free_space(_: &PlacementRequirements<'_>, node: &Node) -> Option<Refusal> {
    // A full engine disk only makes a node the last choice, or nothing could free the space.
    let is_last_choice = node.disk_fault().is_some_and(|fault| fault.disk != NodeDisk::Data);
    (node.is_ready_without_space() && !is_last_choice)
        .then(|| Refusal::Constraint(FREE_SPACE.to_owned()))
}
