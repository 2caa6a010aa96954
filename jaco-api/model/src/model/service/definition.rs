//! The schedule of a service, with a field for each of its properties.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    BoundPort, DependencyCondition, EndpointMode, Mode, Placement, PublishedPort, RestartCondition,
    RestartPolicy, UpdateConfig, UpdateOrder, storage::ServiceStorage, stored::UnreadableSettings,
};
use crate::model::{
    AnonymousPolicies, CopyPolicy, CronSchedule, Digest, FileId, NetworkName, NodeName, Replica,
    RevisionOrigin, ServiceName, Span, StorageName, UpdateRules, container::is_default, runs_on,
};

/// Number of starts of a scheduled run whose restart policy has no limit.
const MAX_RUN_ATTEMPTS: u32 = 3;

/// The part of a service that the scheduler uses.
///
/// A change here never restarts a container; a change of the
/// [`ContainerSpec`](crate::model::ContainerSpec) always does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
// The derived code becomes two functions, which the traits in `stored.rs` call.
#[serde(remote = "Self")]
pub struct ServiceDefinition {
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
    pub volumes: Vec<StorageName>,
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
    #[serde(default, skip_serializing_if = "is_default")]
    pub singleton: bool,
    /// Time after the loss of a node until its replicas are placed on other nodes; absent means the cluster's
    /// `node_down_grace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reschedule_after: Option<Span>,
    /// Node labels, for example `zone`: replicas are first distributed evenly over their values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spread_over: Vec<String>,
    /// The user's labels of the service itself. Its containers do not get them.
    #[serde(default, rename = "service_labels", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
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
    /// The encrypted labels with the commands that dump and load its volumes. Only the cluster sets this.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed_dumps: Option<String>,
    /// The rules for copies, backups and failover of its anonymous volumes.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "is_default")]
    pub anonymous_policies: AnonymousPolicies,
    /// True if its rollouts do not compare the failed requests of the new and the old replicas.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignores_requests: bool,
    /// The rules for updates of its image.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "is_default")]
    pub updates: UpdateRules,

    // Earlier releases read the following fields from reserved labels, so `stored.rs` stores them there. A new field goes above.
    /// The facts about its mounts that the state machine and the scheduler need.
    #[serde(skip)]
    pub storage: ServiceStorage,
    /// The rules for copies, backups and failover, by the engine names of the volumes that have any.
    #[serde(skip)]
    pub copy_policies: BTreeMap<StorageName, CopyPolicy>,
    /// The ports that it publishes on single addresses.
    #[serde(skip)]
    pub bound_ports: Vec<BoundPort>,
    /// The HTML of the pages that it stores for its whole deployment, by name.
    #[serde(skip)]
    pub pages: BTreeMap<String, String>,
    /// The platforms of its image; empty if they are unknown.
    #[serde(skip)]
    pub image_platforms: BTreeSet<String>,
    /// The digests of the initial content of volumes, by their engine names.
    #[serde(skip)]
    pub initial_contents: BTreeMap<StorageName, Digest>,
    /// The digests of the content that its containers mount.
    #[serde(skip)]
    pub mounted_contents: BTreeSet<Digest>,
    /// The mounted host paths that only some nodes have, with these nodes. Replicas are placed only there.
    #[serde(skip)]
    pub nodes_with_path: BTreeMap<String, BTreeSet<NodeName>>,
    /// The stored settings that cannot be read. The cluster reports them as a problem.
    #[serde(skip)]
    pub unreadable: UnreadableSettings,
}

impl ServiceDefinition {
    /// Creates the schedule of a service with one replica, no data and the default options.
    #[must_use]
    pub fn new(image: &str) -> Self {
        Self {
            image: image.to_owned(),
            replicas: 1,
            placement: None,
            constraints: Vec::new(),
            max_replicas_per_node: 0,
            mode: Mode::Service,
            restart: RestartPolicy::default(),
            update: UpdateConfig::default_for(false),
            rollback: None,
            depends_on: BTreeMap::new(),
            volumes: Vec::new(),
            stateful: false,
            files: BTreeSet::new(),
            networks: BTreeSet::new(),
            networks_beside: BTreeSet::new(),
            endpoint: EndpointMode::default(),
            ports: Vec::new(),
            platform: None,
            singleton: false,
            reschedule_after: None,
            spread_over: Vec::new(),
            labels: BTreeMap::new(),
            reserved_cpu_millis: 0,
            reserved_memory_bytes: 0,
            cron: None,
            beside: None,
            sealed_dumps: None,
            anonymous_policies: AnonymousPolicies::default(),
            ignores_requests: false,
            updates: UpdateRules::default(),
            storage: ServiceStorage::default(),
            copy_policies: BTreeMap::new(),
            bound_ports: Vec::new(),
            pages: BTreeMap::new(),
            image_platforms: BTreeSet::new(),
            initial_contents: BTreeMap::new(),
            mounted_contents: BTreeSet::new(),
            nodes_with_path: BTreeMap::new(),
            unreadable: UnreadableSettings::default(),
        }
    }

    /// Lists the digests of all content that its containers need: mounted content and initial content of volumes.
    pub fn contents(&self) -> impl Iterator<Item = Digest> {
        self.mounted_contents.iter().chain(self.initial_contents.values()).copied()
    }

    /// Lists the rules of all its volumes that have any.
    #[doc(hidden)]
    pub fn list_policies(&self) -> impl Iterator<Item = &CopyPolicy> {
        let AnonymousPolicies { by_path, default } = &self.anonymous_policies;
        self.copy_policies.values().chain(by_path.values()).chain(default)
    }

    /// Returns whether its image may run on a platform.
    #[must_use]
    pub fn has_image_for(&self, platform: &str) -> bool {
        let known = &self.image_platforms;
        known.is_empty() || known.iter().any(|built_for| runs_on(built_for, platform))
    }

    /// Returns whether it has one replica on every eligible node.
    #[must_use]
    pub fn is_global(&self) -> bool {
        self.placement == Some(Placement::Global)
    }

    /// Returns whether a replica that exited successfully is completed and not restarted.
    #[must_use]
    pub fn may_complete(&self) -> bool {
        self.mode == Mode::Job || self.restart.condition != RestartCondition::Any
    }

    /// Returns whether a replica must certainly have ended before its successor starts on another node.
    #[must_use]
    pub fn never_runs_twice(&self) -> bool {
        self.singleton || self.mode == Mode::Job
    }

    /// Returns whether a replica has completed or failed for good: only a change by an operator starts it again.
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
        let has_address =
            self.endpoint == EndpointMode::Vip && self.mode == Mode::Service && self.cron.is_none();
        self.own_networks().filter(move |_| has_address)
    }

    /// Returns the rollout options for a revision of this origin.
    #[must_use]
    pub fn update_for(&self, origin: RevisionOrigin) -> &UpdateConfig {
        match origin {
            RevisionOrigin::Rollback(_) | RevisionOrigin::AutoRollback(_) => {
                self.rollback.as_ref().unwrap_or(&self.update)
            }
            RevisionOrigin::Apply | RevisionOrigin::Scale => &self.update,
        }
    }

    /// Returns whether a rollout keeps a replica and raises its generation, which holds for stop-first and global
    /// services and for sidecars. Otherwise it creates a new replica.
    #[must_use]
    pub fn replaces_in_place(&self) -> bool {
        self.is_global() || self.beside.is_some() || self.update.order == UpdateOrder::StopFirst
    }

    /// Returns whether replicas are bound to their node by data or because the service is global. Only an operator
    /// can move them.
    #[must_use]
    pub fn is_tied(&self) -> bool {
        self.stateful || self.local_volumes().next().is_some() || self.is_global()
    }

    /// Returns whether a replica may be moved to balance nodes: it starts on another node before it stops here.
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
