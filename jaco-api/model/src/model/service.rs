//! The part of a service that the scheduler uses. It contains no secrets and is stored unencrypted.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};

use super::{
    CronSchedule, Digest, FileId, NetworkName, NodeName, Replica, RevisionOrigin, ServiceName, Span,
};

/// The distribution of a service's replicas over nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    /// As evenly as possible.
    #[default]
    Spread,
    /// On as few nodes as possible.
    Pack,
    /// As evenly as possible over these nodes only.
    Hosts(Vec<NodeName>),
    /// One on every eligible node.
    Global,
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Spread => "spread",
            Self::Pack => "pack",
            Self::Hosts(_) => "hosts",
            Self::Global => "global",
        })
    }
}

/// The kind of a service: a long-running one, or a job.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Runs until it is stopped.
    #[default]
    Service,
    /// Runs to completion: a container that exits successfully is `completed`.
    Job,
}

/// The addresses that the name of a service resolves to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndpointMode {
    /// One virtual address, which distributes connections over the replicas.
    #[default]
    Vip,
    /// The addresses of the replicas (DNS round robin).
    Dnsrr,
}

/// The exits after which a container restarts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartCondition {
    /// Every exit.
    #[default]
    Any,
    /// Exits with a code other than zero.
    OnFailure,
    /// None.
    None,
}

/// The rules by which a node restarts an exited container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    /// The exits after which it restarts.
    pub condition: RestartCondition,
    /// Consecutive failures after which the replica is `failed` and not restarted any more; 0 means no limit.
    pub max_attempts: u32,
    /// First delay before a restart. It doubles with every failure, up to a minute.
    pub delay: Span,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self { condition: RestartCondition::Any, max_attempts: 3, delay: Span::secs(1) }
    }
}

impl RestartPolicy {
    /// Returns true if the number of restarts is not limited.
    #[must_use]
    pub const fn never_gives_up(&self) -> bool {
        self.max_attempts == 0 && !matches!(self.condition, RestartCondition::None)
    }
}

/// The order in which a replica is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateOrder {
    /// The old container stops when the new one is healthy.
    StartFirst,
    /// The new container starts when the old one has stopped.
    StopFirst,
}

/// The reaction to a failed step of a rollout.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureAction {
    /// Restores the previous revision.
    #[default]
    Rollback,
    /// Pauses the rollout.
    Pause,
    /// Records the failure and continues the rollout.
    Continue,
}

/// The options of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateConfig {
    /// Number of replicas that are replaced at a time; 0 means all.
    pub parallelism: u32,
    /// Pause between steps.
    pub delay: Span,
    /// Order in which a replica is replaced.
    pub order: UpdateOrder,
    /// Time for which a new replica must stay healthy. Zero selects the default, which depends on its health check.
    pub monitor: Span,
    /// Share of replicas that may fail, in thousandths.
    pub max_failure_permille: u32,
    /// Reaction if more fail.
    pub failure_action: FailureAction,
}

impl UpdateConfig {
    /// Returns the defaults for a service with or without data.
    #[must_use]
    pub fn default_for(stateful: bool) -> Self {
        Self {
            parallelism: 1,
            delay: Span(0),
            order: if stateful { UpdateOrder::StopFirst } else { UpdateOrder::StartFirst },
            monitor: Span(0),
            max_failure_permille: 0,
            failure_action: FailureAction::Rollback,
        }
    }
}

/// The condition that another service must meet before a replica starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DependencyCondition {
    /// One of its replicas has started.
    Started,
    /// One of its replicas is healthy.
    Healthy,
    /// One of its replicas has completed.
    Completed,
}

/// Transport protocol of a published port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        })
    }
}

/// Version of the PROXY protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyProtocol {
    /// A line of text.
    V1,
    /// Binary.
    V2,
}

/// A port that every node listens on for this service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    /// Port on the nodes; absent when the cluster chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published: Option<u16>,
    /// Port in the container.
    pub target: u16,
    /// Transport protocol.
    pub protocol: Protocol,
    /// Version of the PROXY protocol header that begins each TCP connection to a replica and contains the client's
    /// address; absent for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<ProxyProtocol>,
}

/// The part of a service that the scheduler uses.
///
/// A change here never restarts a container; a change of the
/// [`ContainerSpec`](super::ContainerSpec) always does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSchedule {
    /// The image, for display.
    pub image: String,
    /// Number of replicas; not used by `global` services.
    pub replicas: u32,
    /// Their placement; absent means the cluster's `default_placement`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    /// Placement constraints as Compose writes them, for example `node.labels.disk == ssd`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constraints: Vec<String>,
    /// Limit of replicas of the service on one node; 0 means no limit.
    #[serde(default)]
    pub max_replicas_per_node: u32,
    /// Service or job: runs until it is stopped, or to completion.
    pub mode: Mode,
    /// The rules by which a node restarts its containers.
    pub restart: RestartPolicy,
    /// Options of rollouts.
    pub update: UpdateConfig,
    /// Options of rollouts that restore an earlier revision; absent means the same as `update`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<UpdateConfig>,
    /// Conditions that other services must meet before a replica starts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub depends_on: BTreeMap<ServiceName, DependencyCondition>,
    /// Names of the volumes that it mounts. Replicas with [local volumes](Self::local_volumes) stay on their node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// True if it has a volume or a bind mount.
    #[serde(default)]
    pub stateful: bool,
    /// Secrets and configs of the cluster that its containers use.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub files: BTreeSet<FileId>,
    /// Networks of the deployment that its nodes need a block of addresses for.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub networks: BTreeSet<NetworkName>,
    /// Those of `networks` that only its sidecars use.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub networks_beside: BTreeSet<NetworkName>,
    /// The addresses that its name resolves to.
    #[serde(default)]
    pub endpoint: EndpointMode,
    /// Published ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PublishedPort>,
    /// Platform the image needs, for example `linux/arm64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
    /// True if two copies must never run at the same time, not even during a network partition.
    #[serde(default, skip_serializing_if = "is_false")]
    pub singleton: bool,
    /// Time after the loss of a node until its replicas are placed on other nodes; absent means the cluster's
    /// `node_down_grace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reschedule_after: Option<Span>,
    /// Node labels, for example `zone`: replicas are first distributed evenly over their values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spread_over: Vec<String>,
    /// Labels of the service itself. Its containers do not get them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service_labels: BTreeMap<String, String>,
    /// Reserved processor time in thousandths of a core.
    #[serde(default)]
    pub reserved_cpu_millis: u64,
    /// Reserved memory in bytes.
    #[serde(default)]
    pub reserved_memory_bytes: u64,
    /// Its schedule, if it does not run all the time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron: Option<CronSchedule>,
    /// The main service, if this one is a sidecar. Each replica of a sidecar runs on the node of its replica of the
    /// main service, whose schedule also contains the requirements of the sidecar for nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside: Option<ServiceName>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde wants a reference")]
fn is_false(value: &bool) -> bool {
    !value
}

/// Number of starts of a scheduled run whose restart policy has no limit.
const MAX_RUN_ATTEMPTS: u32 = 3;
/// Prefix of the service label that holds the digest of a volume's initial content.
const CONTENT_LABEL: &str = "jaco.io/content-of.";
/// Service label that lists the digests of the content which its containers mount.
const MOUNTED_LABEL: &str = "jaco.io/contents";
/// Prefix of the service label that lists the nodes which have a path.
const PATH_LABEL: &str = "jaco.io/nodes-with.";

impl ServiceSchedule {
    /// Returns the name of the service label that holds the digest of a volume's initial content.
    #[must_use]
    pub fn content_label(volume: &str) -> String {
        format!("{CONTENT_LABEL}{volume}")
    }

    /// Lists the volumes with initial content, by their name in the engine, with the digests.
    pub fn volume_contents(&self) -> impl Iterator<Item = (&str, Digest)> {
        self.service_labels.iter().filter_map(|(label, digest)| {
            Some((label.strip_prefix(CONTENT_LABEL)?, digest.parse().ok()?))
        })
    }

    /// Returns the service label that lists the digests of the content which its containers mount.
    #[must_use]
    pub fn mounted_label(contents: &BTreeSet<Digest>) -> (String, String) {
        let contents: Vec<String> = contents.iter().map(Digest::to_string).collect();
        (MOUNTED_LABEL.to_owned(), contents.join(","))
    }

    /// Lists the digests of all content that its containers need: mounted content and initial content of volumes.
    pub fn contents(&self) -> impl Iterator<Item = Digest> {
        let mounted = self.service_labels.get(MOUNTED_LABEL).into_iter();
        let mounted =
            mounted.flat_map(|all| all.split(',')).filter_map(|digest| digest.parse().ok());
        mounted.chain(self.volume_contents().map(|(_, digest)| digest))
    }

    /// Returns the service label by which replicas are placed only on nodes that have a path.
    #[must_use]
    pub fn path_label(path: &str, nodes: &BTreeSet<NodeName>) -> (String, String) {
        let nodes: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
        (format!("{PATH_LABEL}{path}"), nodes.join(","))
    }

    /// Lists the paths that only some nodes have, with these nodes.
    pub fn paths_of_nodes(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = &str>)> {
        let paths = self.service_labels.iter();
        paths.filter_map(|(label, nodes)| Some((label.strip_prefix(PATH_LABEL)?, nodes.split(','))))
    }

    /// Replaces the labels that list the nodes with its paths.
    pub fn set_paths_of_nodes(&mut self, labels: impl IntoIterator<Item = (String, String)>) {
        self.service_labels.retain(|label, _| !label.starts_with(PATH_LABEL));
        self.service_labels.extend(labels);
    }

    /// Returns true if it has one replica on every eligible node.
    #[must_use]
    pub fn is_global(&self) -> bool {
        self.placement == Some(Placement::Global)
    }

    /// Returns true if a replica that exited successfully is completed and not restarted.
    #[must_use]
    pub fn may_complete(&self) -> bool {
        self.mode == Mode::Job || self.restart.condition != RestartCondition::Any
    }

    /// Returns true if a replica must certainly have ended before its successor starts on another node.
    #[must_use]
    pub fn never_runs_twice(&self) -> bool {
        self.singleton || self.mode == Mode::Job
    }

    /// Returns true if a replica has completed or failed for good: only a change by an operator starts it again.
    #[must_use]
    pub fn has_ended(&self, replica: &Replica) -> bool {
        replica.is_completed()
            || (replica.has_ended() && !self.restart_of(replica).never_gives_up())
    }

    /// Returns the restart policy of one replica. The attempts of a scheduled run are always limited, because it must end.
    #[must_use]
    pub fn restart_of(&self, replica: &Replica) -> RestartPolicy {
        let is_endless_run = replica.tick.is_some() && self.restart.max_attempts == 0;
        let max_attempts =
            if is_endless_run { MAX_RUN_ATTEMPTS } else { self.restart.max_attempts };
        RestartPolicy { max_attempts, ..self.restart.clone() }
    }

    /// Lists the networks of its own containers, without those that only its sidecars use.
    pub fn own_networks(&self) -> impl Iterator<Item = &NetworkName> {
        self.networks.difference(&self.networks_beside)
    }

    /// Lists the networks on which it has a virtual address. Jobs, services with a schedule and services with
    /// `endpoint_mode: dnsrr` have none.
    pub fn virtual_networks(&self) -> impl Iterator<Item = &NetworkName> {
        let has =
            self.endpoint == EndpointMode::Vip && self.mode == Mode::Service && self.cron.is_none();
        self.own_networks().filter(move |_| has)
    }

    /// Returns the rollout options for a revision of this origin.
    #[must_use]
    pub fn update_for(&self, origin: RevisionOrigin) -> &UpdateConfig {
        let back = matches!(origin, RevisionOrigin::Rollback(_) | RevisionOrigin::AutoRollback(_));
        self.rollback.as_ref().filter(|_| back).unwrap_or(&self.update)
    }

    /// Returns true if a rollout keeps a replica and raises its generation, which holds for stop-first and global
    /// services and for sidecars. Otherwise it creates a new replica.
    #[must_use]
    pub fn replaces_in_place(&self) -> bool {
        self.is_global() || self.beside.is_some() || self.update.order == UpdateOrder::StopFirst
    }

    /// Returns true if replicas are bound to their node by data or because the service is global. Only an operator
    /// can move them.
    #[must_use]
    pub fn is_tied(&self) -> bool {
        self.stateful || self.local_volumes().next().is_some() || self.is_global()
    }

    /// Returns true if a replica may be moved to balance nodes: it starts on another node before it stops here.
    #[must_use]
    pub fn moves_start_first(&self) -> bool {
        self.mode == Mode::Service
            && !self.is_tied()
            && !self.singleton
            && !self.replaces_in_place()
            && !matches!(self.placement, Some(Placement::Hosts(_)))
    }

    /// Returns the number of `desired` replicas that keep running during a rollout: all for start-first, all but
    /// `parallelism` for stop-first, none for a job.
    #[must_use]
    pub fn floor(&self, desired: u32, origin: RevisionOrigin) -> u32 {
        match (self.mode, self.replaces_in_place(), self.update_for(origin).parallelism) {
            (Mode::Job, ..) | (Mode::Service, true, 0) => 0,
            (Mode::Service, true, parallelism) => desired.saturating_sub(parallelism),
            (Mode::Service, false, _) => desired,
        }
    }
}
