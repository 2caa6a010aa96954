//! Derives everything that one node must run from the state.
//!
//! In: the state, the node and the container documents that it can decrypt. Out: an [`Assignment`]. Takes time
//! proportional to the node's replicas and their dependencies. This module must not decide anything that the state
//! does not already contain, and must not wait, decrypt or store anything.

mod backends;
mod certificates;
mod content;
pub mod depend;
mod draining;
mod fence;
mod frontends;
mod name_servers;
mod network_config;
mod restored_job;
mod start_check;
#[cfg(test)]
mod tests;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::model::{
    AssignedFile, AssignedNetwork, AssignedReplica, AssignedSubnet, AssignedVolumes, Assignment,
    ContainerSpec, CopyId, DeploymentName, Digest, FileContent, FileSource, Intent, Mode, Mount,
    NamedFile, NetworkName, NetworkSpec, NodeId, Replica, ReplicaId, RestartPolicy,
    ServiceDefinition, StartCheck, StorageName, Subnet, SubnetKey, TransferPhase, Volume,
};

pub(crate) use backends::BackendFinder;
pub use backends::{Entrance, RetargetedEntrance, list_retargeted};
pub use certificates::{ServedCertificates, served_certificates};
pub use content::Content;
pub use draining::{DrainRequest, DrainingReplicas, has_clients, is_published};
pub use fence::{fence, fence_jobs, hold_writers};
pub use frontends::{
    FrontendExtras, NodeFrontends, RouteFrontend, ServedFrontends, served_frontends,
};
pub use name_servers::{NameServers, name_servers};
pub use network_config::node_network_config;
use volumes::writers::UnsettledReplicas;

use crate::{
    command::has_other_user,
    state::{State, VolumeRecord, covers},
};

/// Provides decrypted container documents.
pub trait Documents {
    /// Returns the document with this digest, or `None` if it is unknown or cannot be decrypted.
    fn container(&self, digest: &Digest) -> Option<Arc<ContainerSpec>>;
    /// Returns the content of a secret or config, or `None` if it cannot be decrypted.
    fn file(&self, file: &NamedFile) -> Option<FileContent>;
    /// Returns a file or directory of a manifest, or `None` while it is not on this node.
    fn content(&self, digest: &Digest) -> Option<Content> {
        let _ = digest;
        None
    }
    /// Returns the value of a driver's option as the manifest has it, or `None` if it cannot be decrypted.
    fn option(&self, stored: &str) -> Option<String> {
        Some(stored.to_owned())
    }
}

/// Derives the assignment of `node` from the state. Returns `None` before the cluster is initialised, and if the
/// node is not a member.
#[must_use]
pub fn project(
    state: &State,
    node: NodeId,
    documents: &dyn Documents,
    caught_up: bool,
) -> Option<Assignment> {
    let cluster = state.cluster()?.id;
    let name = state.node(node)?.name.clone();
    let mut replicas = BTreeMap::new();
    let mut networks = BTreeMap::new();
    let unsettled = UnsettledReplicas::find(state, node);
    for replica in state.replicas_on(node) {
        let assigned = assign(state, replica, documents, &unsettled);
        for spec in assigned.spec.iter().chain(&assigned.prepare) {
            for attachment in &spec.networks {
                let network = assign_network(state, replica, &attachment.network, documents);
                let engine_name = NetworkSpec::engine_name(&network.deployment, &network.network);
                networks.insert(engine_name, network);
            }
        }
        replicas.insert(replica.id.clone(), assigned);
    }
    // The agent removes only what JACO has created. The node's task for volumes removes the adopted ones.
    let remove_volumes = volumes_to_remove(state, node, false).map(ToString::to_string).collect();
    Some(Assignment {
        cluster,
        node: name,
        index: state.index(),
        caught_up,
        replicas,
        networks,
        remove_volumes,
    })
}

/// Lists the volumes that a node must remove now, by name: those that JACO has `adopted` or that replace host paths, or the others.
pub fn volumes_to_remove(
    state: &State,
    node: NodeId,
    adopted: bool,
) -> impl Iterator<Item = &StorageName> {
    let volumes = state
        .volume_records()
        .filter(move |record| (record.adopted || record.is_replaced_path()) == adopted)
        .filter(|record| record.disposal.trash.is_none())
        .map(|record| &record.volume);
    volumes
        .filter(move |v| v.node == node && v.removing && !v.external && !in_use(state, v))
        .map(|v| &v.name)
}

/// Lists the ids of the trash into which a node must move volumes now.
pub fn trash_to_fill(state: &State, node: NodeId) -> BTreeSet<&CopyId> {
    let is_free = |record: &VolumeRecord| {
        let is_installed = state.transfers().any(|transfer| {
            transfer.phase == TransferPhase::Installing
                && transfer.all_volumes().any(|volume| volume.name == record.volume.name)
        });
        !is_installed && !in_use(state, &record.volume)
    };

    let own = state.volume_records().filter(|record| record.volume.node == node);
    let mut ids: BTreeSet<_> = own.filter_map(|record| record.disposal.trash.as_ref()).collect();
    ids.retain(|id| state.volumes_bound_for(id).all(is_free));
    ids
}

/// Lists what a replica waits for before the first start of its current generation.
#[must_use]
pub fn waiting_on(state: &State, replica: &Replica) -> Vec<String> {
    if replica.intent == Intent::Remove {
        return Vec::new();
    }
    // A start that the backup knows says nothing about the data that is there now.
    if let Some(awaited) = state.find_restore_hold(replica) {
        return vec![awaited];
    }
    if depend::has_started(replica) {
        return Vec::new();
    }
    if let Some(awaited) = state.find_safety_hold(replica) {
        return vec![awaited.to_owned()];
    }
    if let Some(transfer) = state.holding_transfer(replica) {
        return vec![format!("the {} of its data", transfer.kind())];
    }
    if let Some(volume) = state.find_awaited_volume(replica) {
        return vec![volumes::describe_awaited(state, volume)];
    }
    let distant = state.find_distant_volume(replica);
    if let Some(volume) = distant.or_else(|| state.find_withheld_volume(replica)) {
        return vec![volumes::describe_distant(state, volume)];
    }
    if let Some(volume) = state.find_unplaced_volume(replica) {
        return vec![format!("the placement of {volume}")];
    }
    let own = state.stored_revision(&replica.id.deployment, replica.revision);
    let in_force = state.active_revision(&replica.id.deployment);
    let has = |revision: &Arc<_>| has_service(revision, &replica.id);
    let revision = in_force.filter(|r| has(r)).or(own);
    let unmet = revision.map(|revision| depend::list_unmet(state, revision, &replica.id));
    // The containers of a job never overlap. Scheduled runs follow their `concurrency` instead.
    let manual = state.open_manual_runs(&replica.id.deployment, &replica.id.service);
    let runs = manual.chain(state.removed_jobs_before(replica)).filter(|_| replica.tick.is_none());
    let runs = runs.map(|run| format!("{} to end", run.id));
    let writers = volumes::writers::remote_predecessors(state, replica);
    unmet.into_iter().flatten().chain(runs).chain(writers).collect()
}

fn has_service(revision: &crate::state::StoredRevision, replica: &ReplicaId) -> bool {
    revision.services.contains_key(&replica.service)
}

fn assign(
    state: &State,
    replica: &Replica,
    documents: &dyn Documents,
    unsettled: &UnsettledReplicas<'_>,
) -> AssignedReplica {
    let spec = documents
        .container(&replica.container)
        .map(|spec| with_facts(state, replica, spec, unsettled));
    let mut waiting_on = match replica.intent {
        Intent::Run => waiting_on(state, replica),
        Intent::Remove => depend::dependants(state, replica),
    };
    if spec.is_none() && replica.intent == Intent::Run {
        waiting_on.push("its container document, which this node cannot open".to_owned());
    }
    let (restart, mode) = state
        .service_of_replica(replica)
        .map(|s| (s.schedule.restart_of(replica), s.schedule.mode))
        .unwrap_or((RestartPolicy::default(), Mode::Service));
    let deployment = &replica.id.deployment;
    let (files, missing) = match (&spec, state.service_of_replica(replica)) {
        (Some(spec), Some(own)) => gather_files(state, deployment, spec, &own.schedule, documents),
        _ => files(state, deployment, spec.as_deref(), documents),
    };
    if replica.intent == Intent::Run {
        waiting_on.extend(missing);
    }
    let preparation = replica.preparation.as_ref().filter(|_| replica.intent == Intent::Run);
    AssignedReplica {
        id: replica.id.clone(),
        intent: replica.intent,
        generation: replica.generation,
        revision: replica.revision,
        tick: replica.tick,
        spec,
        files,
        prepare: preparation.and_then(|p| documents.container(&p.container)),
        retired: retired(state, replica, documents),
        start_limit: state.settings().rollout_step_timeout,
        waiting_on,
        beside: replica.beside.clone(),
        restart,
        mode,
        fenced: false,
        observed: restored_job::observed(state, replica),
        prepared: preparation.and_then(|p| p.result.clone()),
    }
}

/// Adds the anonymous volumes that the replica already has, the facts about all its volumes, and its start check.
fn with_facts(
    state: &State,
    replica: &Replica,
    mut spec: Arc<ContainerSpec>,
    unsettled: &UnsettledReplicas<'_>,
) -> Arc<ContainerSpec> {
    let mut kept = state.volumes_of_replica(&replica.id).peekable();
    if kept.peek().is_some() {
        let mounts = kept.map(|volume| Mount::kept(&volume.name, &volume.path));
        Arc::make_mut(&mut spec).mounts.extend(mounts);
    }
    volumes::replace_paths(state, replica, &mut spec);
    let assigned = volumes::assign_volumes(state, replica, &spec, unsettled).unwrap_or_default();
    // The agent must never get facts that a manifest has written.
    if assigned != AssignedVolumes::default() || AssignedVolumes::are_attached(&spec) {
        assigned.attach(Arc::make_mut(&mut spec));
    }
    let check = start_check::derive(state, replica, &spec).unwrap_or_default();
    if check != StartCheck::read(&spec) {
        check.attach(Arc::make_mut(&mut spec));
    }
    spec
}

/// Returns the specifications of containers from earlier revisions that have a hook to run before a stop. Once the
/// current container has been started, no container of an earlier revision is left.
fn retired(
    state: &State,
    replica: &Replica,
    documents: &dyn Documents,
) -> BTreeMap<u64, Arc<ContainerSpec>> {
    if depend::has_started(replica) {
        return BTreeMap::new();
    }
    let id = &replica.id;
    let revisions = state.stored_revisions(&id.deployment).filter(|r| r.number != replica.revision);
    revisions
        .filter_map(|r| Some((r.number, r.services.get(&id.service)?.container)))
        .filter_map(|(number, container)| Some((number, documents.container(&container)?)))
        .filter(|(_, spec)| !spec.pre_stop.is_empty())
        .collect()
}

/// Returns all files that a container of a service gets, and descriptions of those that are missing.
#[must_use]
pub fn gather_files(
    state: &State,
    deployment: &DeploymentName,
    spec: &ContainerSpec,
    schedule: &ServiceDefinition,
    documents: &dyn Documents,
) -> (Vec<AssignedFile>, Vec<String>) {
    let (mut files, mut missing) = files(state, deployment, Some(spec), documents);
    missing.extend(content::add(spec, schedule, documents, &mut files));
    (files, missing)
}

/// Returns the secrets and configs of a container, and descriptions of those that are missing.
fn files(
    state: &State,
    deployment: &DeploymentName,
    spec: Option<&ContainerSpec>,
    documents: &dyn Documents,
) -> (Vec<AssignedFile>, Vec<String>) {
    let mut files = Vec::new();
    let mut missing = Vec::new();
    for mount in spec.into_iter().flat_map(|s| &s.files) {
        let content = match &mount.source {
            FileSource::Content(content) => Some(content.clone()),
            FileSource::Named(id) => {
                // Admission refuses such a use, but not one that an automatic rollback or an older node has begun.
                let is_allowed =
                    |file: &&Arc<NamedFile>| covers(&file.deployments, deployment.as_str());
                let content =
                    state.file(id).filter(is_allowed).and_then(|file| documents.file(file));
                if content.is_none() {
                    let why = match state.file(id) {
                        Some(file) if is_allowed(&file) => "this node cannot open",
                        Some(_) => "its deployment may not use",
                        None => "the cluster does not have",
                    };
                    missing.push(format!("{} {}, which {why}", id.kind, id.name));
                }
                content
            }
        };
        let target = mount.target.clone();
        let uid = mount.uid;
        let gid = mount.gid;
        let mode = mount.mode;
        files.extend(content.map(|content| AssignedFile { target, content, uid, gid, mode }));
    }
    (files, missing)
}

/// Describes a network as in the active revision. Falls back to the replica's revision if the active one has dropped the
/// network, or has sealed its options with a key that this node lacks.
fn assign_network(
    state: &State,
    replica: &Replica,
    name: &NetworkName,
    documents: &dyn Documents,
) -> AssignedNetwork {
    let deployment = &replica.id.deployment;
    let open = |spec: &NetworkSpec| {
        let mut spec = spec.clone();
        for value in spec.driver_opts.values_mut() {
            *value = documents.option(value)?;
        }
        Some(spec)
    };
    let revisions =
        [state.active_revision(deployment), state.stored_revision(deployment, replica.revision)];
    let of_task = state.task(&replica.id).and_then(|task| task.networks.get(name));
    let mut specs =
        revisions.into_iter().flatten().filter_map(|r| r.networks.get(name)).chain(of_task);
    let spec = specs.find_map(open).unwrap_or_default();
    let deployment = deployment.clone();
    let network = name.clone();
    let key = SubnetKey { deployment, network, node: replica.node };
    let subnet = state.subnet(&key).filter(|s| s.released.is_none()).map(|s| assigned_subnet(s));
    AssignedNetwork { deployment: key.deployment, network: key.network, spec, subnet }
}

fn assigned_subnet(subnet: &Subnet) -> AssignedSubnet {
    AssignedSubnet { prefix: subnet.prefix, gateway: subnet.gateway(), bridge: subnet.bridge() }
}

/// Returns whether an existing replica uses a volume, or another deployment may use it again. Members of an earlier version mark
/// such volumes for removal, too.
fn in_use(state: &State, volume: &Volume) -> bool {
    state.replicas_on(volume.node).any(|replica| state.mounts_volume(replica, &volume.name))
        || has_other_user(state, volume)
}
