//! Keeps services that write data at their new version when a failed rollout is rolled back. The
//! new version may have converted the data, and the previous one would then refuse or damage it.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{
    DeploymentName, Intent, Replica, ReplicaState, Rollout, ServiceName, StorageName,
};

use crate::state::{RevisionContent, Rules, State, StoredRevision, StoredService};

/// A service that stays at its new version.
struct KeptWriter<'a> {
    /// The revision with that version.
    revision: &'a StoredRevision,
    /// The names of the data that it writes to.
    data: String,
}

/// Changes the content that an automatic rollback restores so that no data is downgraded. Returns a
/// sentence for each service that stays at its new version.
pub(in crate::command) fn keep_writers(
    state: &State,
    deployment: &DeploymentName,
    rollout: &Rollout,
    restored: &mut RevisionContent,
) -> Vec<String> {
    if !state.follows(Rules::V0_1_2) {
        return Vec::new();
    }
    let Some(failed) = state.active_revision(deployment) else { return Vec::new() };

    let mut kept: BTreeMap<&ServiceName, KeptWriter<'_>> = BTreeMap::new();
    for replica in state.replicas_of(deployment).filter(|r| has_started_well(state, rollout, r)) {
        let revision = match state.stored_revision(deployment, replica.revision) {
            Some(own) if !state.is_current(replica) => own,
            _ => failed,
        };
        let name = &replica.id.service;
        if revision.number > rollout.from
            && let Some(service) = revision.services.get(name)
            && let Some(data) = upgraded_data(state, replica, service, restored)
        {
            kept.insert(name, KeptWriter { revision, data });
        }
    }
    for (name, writer) in &kept {
        keep_service(restored, writer.revision, name);
    }

    // A service that has handed its data over to a kept one must not write to it again.
    let mut predecessors = BTreeSet::new();
    for (name, old) in restored.services.iter().filter(|(name, _)| !kept.contains_key(name)) {
        let now = failed.services.get(name).map(|s| s.schedule.written_data()).unwrap_or_default();
        let mut given_up =
            old.schedule.written_data().into_iter().filter(|data| !now.contains(data));
        if given_up.any(|data| kept.keys().any(|other| writes(restored, other, data))) {
            predecessors.insert(name.clone());
        }
    }
    for name in &predecessors {
        keep_service(restored, failed, name);
    }
    if state.follows(Rules::V0_1_4) {
        keep_companions(restored, failed);
    }

    let mut sentences = Vec::new();
    for (name, KeptWriter { data, .. }) in &kept {
        sentences.push(format!("{name} stays at the new version because it writes to {data}"));
    }
    sentences
}

/// Keeps further services until each sidecar has a main service. A kept writer may have become a
/// sidecar, or have got another main service.
fn keep_companions(restored: &mut RevisionContent, failed: &StoredRevision) {
    let mut companions = BTreeSet::new();
    while let Some(name) = find_companion(restored, failed)
        && companions.insert(name.clone())
    {
        keep_service(restored, failed, &name);
    }
}

/// Finds a sidecar whose main service is missing or a sidecar itself. Returns the one of the two
/// that differs from the failed revision.
fn find_companion(restored: &RevisionContent, failed: &StoredRevision) -> Option<ServiceName> {
    restored.services.iter().find_map(|(name, service)| {
        let main = service.schedule.beside.as_ref()?;
        if restored.services.get(main).is_some_and(|main| main.schedule.beside.is_none()) {
            return None;
        }
        let newer_main = failed.services.get(name).and_then(|own| own.schedule.beside.as_ref());
        Some(if newer_main == Some(main) { main } else { name }.clone())
    })
}

fn writes(content: &RevisionContent, service: &ServiceName, data: &StorageName) -> bool {
    content
        .services
        .get(service)
        .is_some_and(|service| service.schedule.written_data().contains(&data))
}

/// Returns whether the container of a replica has started and has not failed in this rollout.
fn has_started_well(state: &State, rollout: &Rollout, replica: &Replica) -> bool {
    let is_blamed = state.is_current(replica) && rollout.failures.contains_key(&replica.id.service);
    let is_well = match replica.observed.state {
        ReplicaState::Starting | ReplicaState::Running | ReplicaState::Completed => true,
        ReplicaState::Failed => false,
        // It may have been converting the data when its node was lost.
        _ if state.follows(Rules::V0_1_4) => {
            replica.starting_at.or(replica.running_since).is_some()
        }
        _ => replica.running_since.is_some(),
    };
    replica.intent == Intent::Run && replica.tick.is_none() && is_well && !is_blamed
}

/// Describes the data that a replica writes with a newer version than the restored content has for
/// it.
fn upgraded_data(
    state: &State,
    replica: &Replica,
    service: &StoredService,
    restored: &RevisionContent,
) -> Option<String> {
    let mut written = service.schedule.written_data();
    written.extend(state.volumes_of_replica(&replica.id).map(|volume| &volume.name));

    let old = restored.services.get(&replica.id.service);
    let old_main = old.and_then(|old| old.schedule.beside.as_ref());
    if old_main != service.schedule.beside.as_ref() && !state.follows(Rules::V0_1_4) {
        return None;
    }

    match old {
        Some(old) if old.container == service.container => return None,
        Some(_) => {}
        // An added service goes, unless it has taken over the data of another service, for example
        // under a new name.
        None => {
            let failed =
                state.active_revision(&replica.id.deployment).map(|r| RevisionContent::of(r))?;
            let has_lost = |data: &&StorageName| {
                restored
                    .services
                    .keys()
                    .any(|old| writes(restored, old, data) && !writes(&failed, old, data))
            };
            written.retain(has_lost);
        }
    }

    let names: Vec<String> = written.into_iter().map(|name| state.describe_volume(name)).collect();
    (!names.is_empty()).then(|| names.join(" and "))
}

/// Replaces a service of the restored content by its version in a revision, with its routes,
/// networks and volumes. Removes the service if the revision does not have it.
fn keep_service(restored: &mut RevisionContent, revision: &StoredRevision, name: &ServiceName) {
    let old = restored.services.remove(name);
    restored.routes.retain(|route| route.service != *name);
    let Some(mut service) = revision.services.get(name).cloned() else {
        restored.services.retain(|_, other| other.schedule.beside.as_ref() != Some(name));
        return;
    };

    let schedule = &mut service.schedule;
    // Dependencies from two revisions could form a cycle.
    schedule.depends_on = old.map(|old| old.schedule.depends_on).unwrap_or_default();

    // Ports and routes that a restored service has taken back stay with that service.
    let others = || restored.services.values().flat_map(|other| &other.schedule.ports);
    schedule.ports.retain(|port| {
        port.published.is_none()
            || others()
                .all(|other| (other.published, other.protocol) != (port.published, port.protocol))
    });
    for route in revision.routes.iter().filter(|route| route.service == *name) {
        let conflicts = restored.routes.iter().any(|other| {
            other.domain == route.domain && (other.path == route.path || other.tls != route.tls)
        });
        if !conflicts {
            restored.routes.push(route.clone());
        }
    }

    for (key, network) in
        revision.networks.iter().filter(|(key, _)| schedule.networks.contains(*key))
    {
        restored.networks.entry(key.clone()).or_insert_with(|| network.clone());
    }
    let volumes =
        revision.volumes.iter().filter(|(_, spec)| schedule.volumes.contains(&spec.engine_name));
    restored.volumes.extend(volumes.map(|(key, spec)| (key.clone(), spec.clone())));

    // A main service has the requirements of its sidecars, and decides their number.
    for (other_name, other) in &mut restored.services {
        let (main, sidecar) = match (&schedule.beside, &other.schedule.beside) {
            (Some(main), _) if main == other_name => (&mut other.schedule, &mut *schedule),
            (_, Some(main)) if main == name => (&mut *schedule, &mut other.schedule),
            _ => continue,
        };
        sidecar.replicas = main.replicas;
        main.networks_beside.extend(sidecar.networks.difference(&main.networks).cloned());
        main.networks.extend(sidecar.networks.iter().cloned());
        main.volumes.extend(sidecar.volumes.iter().cloned());
        main.volumes.sort();
        main.volumes.dedup();
    }

    restored.services.insert(name.clone(), service);
}
