//! The released form of a service's schedule, and its conversion to and from [`ServiceDefinition`].
//!
//! Programs construct [`ServiceSchedule`] field by field, so it cannot grow. Manifests and responses contain it, but the engine does
//! not use it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    ACCESS, BOUND_PORTS, COPY_POLICY, FILE_VOLUME, IMAGE_PLATFORMS, INGRESS, INITIAL_CONTENT,
    MOUNTED_CONTENTS, NETWORK_ADDRESS, NODES_WITH_PATH, PAGE, RELATIVE_PATH, STORAGE,
    encode_policy,
};
use crate::model::{
    BoundPort, CopyPolicy, CronSchedule, DependencyCondition, Digest, EndpointMode, FileId, Mode,
    NetworkName, NodeName, Placement, PublishedPort, Replica, RestartPolicy, RevisionOrigin,
    ServiceDefinition, ServiceName, Span, UpdateConfig,
    container::is_default,
    service::definition::{has_virtual_address, select_update},
};

/// The part of a service that the scheduler uses.
///
/// A change here never restarts a container; a change of the
/// [`ContainerSpec`](crate::model::ContainerSpec) always does.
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
    #[serde(default, skip_serializing_if = "is_default")]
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

impl From<ServiceSchedule> for ServiceDefinition {
    fn from(schedule: ServiceSchedule) -> Self {
        let ServiceSchedule {
            image,
            replicas,
            placement,
            constraints,
            max_replicas_per_node,
            mode,
            restart,
            update,
            rollback,
            depends_on,
            volumes,
            stateful,
            files,
            networks,
            networks_beside,
            endpoint,
            ports,
            platform,
            singleton,
            reschedule_after,
            spread_over,
            reserved_cpu_millis,
            reserved_memory_bytes,
            cron,
            beside,
            service_labels,
        } = schedule;
        let mut definition = Self {
            image,
            replicas,
            placement,
            constraints,
            max_replicas_per_node,
            mode,
            restart,
            update,
            rollback,
            depends_on,
            volumes,
            stateful,
            files,
            networks,
            networks_beside,
            endpoint,
            ports,
            platform,
            singleton,
            reschedule_after,
            spread_over,
            reserved_cpu_millis,
            reserved_memory_bytes,
            cron,
            beside,
            labels: service_labels,
            ..Self::new("")
        };
        definition.read_reserved_labels();
        definition
    }
}

impl From<ServiceDefinition> for ServiceSchedule {
    fn from(definition: ServiceDefinition) -> Self {
        let service_labels = definition.list_all_labels();
        let ServiceDefinition {
            image,
            replicas,
            placement,
            constraints,
            max_replicas_per_node,
            mode,
            restart,
            update,
            rollback,
            depends_on,
            volumes,
            stateful,
            files,
            networks,
            networks_beside,
            endpoint,
            ports,
            platform,
            singleton,
            reschedule_after,
            spread_over,
            reserved_cpu_millis,
            reserved_memory_bytes,
            cron,
            beside,
            ..
        } = definition;
        Self {
            image,
            replicas,
            placement,
            constraints,
            max_replicas_per_node,
            mode,
            restart,
            update,
            rollback,
            depends_on,
            volumes,
            stateful,
            files,
            networks,
            networks_beside,
            endpoint,
            ports,
            platform,
            singleton,
            reschedule_after,
            spread_over,
            reserved_cpu_millis,
            reserved_memory_bytes,
            cron,
            beside,
            service_labels,
        }
    }
}

impl ServiceSchedule {
    /// The label with the image's platforms.
    pub const IMAGE_PLATFORMS_LABEL: &str = IMAGE_PLATFORMS;

    fn to_definition(&self) -> ServiceDefinition {
        self.clone().into()
    }

    fn edit(&mut self, change: impl FnOnce(&mut ServiceDefinition)) {
        let mut definition = self.to_definition();
        change(&mut definition);
        *self = definition.into();
    }

    fn labels_below(&self, prefix: &'static str) -> impl Iterator<Item = (&str, &str)> {
        let labels = self.service_labels.iter();
        labels.filter_map(move |(label, value)| Some((label.strip_prefix(prefix)?, value.as_str())))
    }

    /// Returns the name of the service label that holds the digest of a volume's initial content.
    #[must_use]
    pub fn content_label(volume: &str) -> String {
        format!("{INITIAL_CONTENT}{volume}")
    }

    /// Lists the volumes with initial content, by their name in the engine, with the digests.
    pub fn volume_contents(&self) -> impl Iterator<Item = (&str, Digest)> {
        self.service_labels.iter().filter_map(|(label, digest)| {
            Some((label.strip_prefix(INITIAL_CONTENT)?, digest.parse().ok()?))
        })
    }

    /// Returns the service label that lists the digests of the content which its containers mount.
    #[must_use]
    pub fn mounted_label(contents: &BTreeSet<Digest>) -> (String, String) {
        let contents: Vec<String> = contents.iter().map(Digest::to_string).collect();
        (MOUNTED_CONTENTS.to_owned(), contents.join(","))
    }

    /// Lists the digests of all content that its containers need: mounted content and initial content of volumes.
    pub fn contents(&self) -> impl Iterator<Item = Digest> {
        let mounted = self.service_labels.get(MOUNTED_CONTENTS).into_iter();
        let mounted =
            mounted.flat_map(|all| all.split(',')).filter_map(|digest| digest.parse().ok());
        mounted.chain(self.volume_contents().map(|(_, digest)| digest))
    }

    /// Returns the service label by which replicas are placed only on nodes that have a path.
    #[must_use]
    pub fn path_label(path: &str, nodes: &BTreeSet<NodeName>) -> (String, String) {
        let nodes: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
        (format!("{NODES_WITH_PATH}{path}"), nodes.join(","))
    }

    /// Lists the paths that only some nodes have, with these nodes.
    pub fn paths_of_nodes(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = &str>)> {
        let paths = self.service_labels.iter();
        paths.filter_map(|(label, nodes)| {
            Some((label.strip_prefix(NODES_WITH_PATH)?, nodes.split(',')))
        })
    }

    /// Replaces the labels that list the nodes with its paths.
    pub fn set_paths_of_nodes(&mut self, labels: impl IntoIterator<Item = (String, String)>) {
        self.service_labels.retain(|label, _| !label.starts_with(NODES_WITH_PATH));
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
        self.to_definition().may_complete()
    }

    /// Returns true if a replica must certainly have ended before its successor starts on another node.
    #[must_use]
    pub fn never_runs_twice(&self) -> bool {
        self.to_definition().never_runs_twice()
    }

    /// Returns true if a replica has completed or failed for good: only a change by an operator starts it again.
    #[must_use]
    pub fn has_ended(&self, replica: &Replica) -> bool {
        self.to_definition().has_ended(replica)
    }

    /// Returns the restart policy of one replica. The attempts of a scheduled run are always limited, because it must end.
    #[must_use]
    pub fn restart_of(&self, replica: &Replica) -> RestartPolicy {
        self.to_definition().restart_of(replica)
    }

    /// Lists the networks of its own containers, without those that only its sidecars use.
    pub fn own_networks(&self) -> impl Iterator<Item = &NetworkName> {
        self.networks.difference(&self.networks_beside)
    }

    /// Lists the networks on which it has a virtual address. Jobs, services with a schedule and services with
    /// `endpoint_mode: dnsrr` have none.
    pub fn virtual_networks(&self) -> impl Iterator<Item = &NetworkName> {
        let has_address = has_virtual_address(self.endpoint, self.mode, self.cron.as_ref());
        self.own_networks().filter(move |_| has_address)
    }

    /// Returns the rollout options for a revision of this origin.
    #[must_use]
    pub fn update_for(&self, origin: RevisionOrigin) -> &UpdateConfig {
        select_update(origin, &self.update, self.rollback.as_ref())
    }

    /// Returns true if a rollout keeps a replica and raises its generation, which holds for stop-first and global
    /// services and for sidecars. Otherwise it creates a new replica.
    #[must_use]
    pub fn replaces_in_place(&self) -> bool {
        self.to_definition().replaces_in_place()
    }

    /// Returns true if replicas are bound to their node by data or because the service is global. Only an operator
    /// can move them.
    #[must_use]
    pub fn is_tied(&self) -> bool {
        self.to_definition().is_tied()
    }

    /// Returns true if a replica may be moved to balance nodes: it starts on another node before it stops here.
    #[must_use]
    pub fn moves_start_first(&self) -> bool {
        self.to_definition().moves_start_first()
    }

    /// Returns the number of `desired` replicas that keep running during a rollout: all for start-first, all but
    /// `parallelism` for stop-first, none for a job.
    #[must_use]
    pub fn floor(&self, desired: u32, origin: RevisionOrigin) -> u32 {
        self.to_definition().floor(desired, origin)
    }

    /// Returns whether a service label describes storage. Manifests cannot set such labels.
    #[must_use]
    pub fn is_storage_label(label: &str) -> bool {
        label.starts_with(STORAGE)
    }

    /// Returns whether the schedule describes the service's mounts.
    #[must_use]
    pub fn describes_storage(&self) -> bool {
        self.to_definition().describes_storage()
    }

    /// Records a mount of a volume or of an absolute path. One writable mount makes the service a writer.
    pub fn describe_mount(&mut self, source: &str, writes: bool) {
        self.edit(|definition| definition.describe_mount(source, writes));
    }

    /// Records a path in the container at which a named volume or a host path is mounted.
    pub fn describe_target(&mut self, target: &str) {
        self.edit(|definition| definition.describe_target(target));
    }

    /// Records that a volume is on a network file system, at this address.
    pub fn describe_network_volume(&mut self, volume: &str, address: &str) {
        self.edit(|definition| definition.describe_network_volume(volume, address));
    }

    /// Records the relative path that a volume stores.
    pub fn describe_path(&mut self, volume: &str, path: &str) {
        self.edit(|definition| definition.describe_path(volume, path));
    }

    /// Records the volume that holds the sent file at a path in the container.
    pub fn describe_file(&mut self, target: &str, volume: &str) {
        self.edit(|definition| definition.describe_file(target, volume));
    }

    /// Adds what the placement of a main service must know of the storage of its sidecar.
    pub fn describe_sidecar_storage(&mut self, sidecar: &Self) {
        self.edit(|definition| definition.describe_sidecar_storage(&sidecar.to_definition()));
    }

    /// Returns whether it is known that no other data replaces an anonymous volume at this path in the container.
    #[must_use]
    pub fn leaves_uncovered(&self, target: &str) -> bool {
        self.to_definition().leaves_uncovered(target)
    }

    /// Returns whether it mounts an absolute path that may hold data.
    #[must_use]
    pub fn mounts_host_data(&self) -> bool {
        self.to_definition().mounts_host_data()
    }

    /// Returns whether its containers have data on their node or write to a network volume.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.to_definition().has_data()
    }

    /// Returns whether it is the only writer of a network volume, and nothing stops it on a node that is cut off. Its
    /// successor must then wait for that node.
    #[must_use]
    pub fn needs_fencing(&self) -> bool {
        self.to_definition().needs_fencing()
    }

    /// Returns the server and the export of a network volume, or `None` for any other volume.
    #[must_use]
    pub fn network_address(&self, volume: &str) -> Option<&str> {
        self.service_labels.get(&format!("{NETWORK_ADDRESS}{volume}")).map(String::as_str)
    }

    /// Lists the volumes that bind its replicas to a node: all except network volumes.
    pub fn local_volumes(&self) -> impl Iterator<Item = &String> {
        self.volumes.iter().filter(|volume| self.network_address(volume).is_none())
    }

    /// Lists the volumes that store relative paths, with these paths.
    pub fn relative_paths(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels_below(RELATIVE_PATH)
    }

    /// Lists the paths in the container of sent files that may become data, with the volumes that hold them.
    pub fn file_volumes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels_below(FILE_VOLUME)
    }

    /// Lists the volumes and absolute paths to which it writes, without anonymous volumes. Without a description, a service
    /// that stops first counts as a writer of all its volumes.
    #[must_use]
    pub fn written_data(&self) -> Vec<&str> {
        let definition = self.to_definition();
        let written = definition.written_data();

        // The result must borrow from this schedule.
        let mut sources: Vec<&str> = if definition.describes_storage() {
            self.labels_below(ACCESS).map(|(source, _)| source).collect()
        } else {
            self.volumes.iter().map(String::as_str).collect()
        };
        sources.retain(|source| written.contains(source));
        sources
    }

    /// Returns whether a service label configures the ingress. Manifests cannot set such labels.
    #[must_use]
    pub fn is_ingress_label(label: &str) -> bool {
        label.starts_with(INGRESS)
    }

    /// Lists the ports that it publishes on single addresses.
    #[must_use]
    pub fn bound_ports(&self) -> Vec<BoundPort> {
        self.to_definition().bound_ports
    }

    /// Replaces these ports.
    pub fn set_bound_ports(&mut self, ports: &[BoundPort]) {
        self.service_labels.remove(BOUND_PORTS);
        self.edit(|definition| definition.bound_ports = ports.to_vec());
    }

    /// Lists the names and the HTML of the pages that it stores for its whole deployment.
    pub fn pages(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels_below(PAGE)
    }

    /// Stores a page.
    pub fn set_page(&mut self, name: &str, html: &str) {
        self.service_labels.insert(format!("{PAGE}{name}"), html.to_owned());
    }

    /// Records the policy for one of the service's volumes.
    pub fn set_copy_policy(&mut self, volume: &str, policy: &CopyPolicy) {
        self.service_labels.insert(format!("{COPY_POLICY}{volume}"), encode_policy(policy));
    }

    /// Lists the volumes that have a readable policy. The cluster reports an unreadable one as a problem.
    pub fn copy_policies(&self) -> impl Iterator<Item = (&str, CopyPolicy)> {
        let mut policies = self.to_definition().copy_policies;
        self.labels_below(COPY_POLICY)
            .filter_map(move |(volume, _)| Some((volume, policies.remove(volume)?)))
    }

    /// Returns the platforms of the service's image. Empty if they are unknown.
    #[must_use]
    pub fn image_platforms(&self) -> Vec<&str> {
        let label = self.service_labels.get(Self::IMAGE_PLATFORMS_LABEL);
        label.into_iter().flat_map(|list| list.split_whitespace()).collect()
    }

    /// Records the platforms of the service's image.
    pub fn set_image_platforms(&mut self, platforms: &BTreeSet<String>) {
        self.edit(|definition| definition.image_platforms.clone_from(platforms));
    }

    /// Returns whether the service's image may run on a platform.
    #[must_use]
    pub fn has_image_for(&self, platform: &str) -> bool {
        self.to_definition().has_image_for(platform)
    }
}
