//! Derives the history of a volume's data from the replicas that have started on it. Pure.

use std::collections::BTreeMap;

use jaco_model::model::{
    DeploymentName, Intent, MountSource, Replica, ServiceName, Timestamp, Volume,
};
use jaco_state::{
    assignment::depend::has_started,
    seal::Keyring,
    state::{
        DataHistory, DataWriter, RestoreCheck, Rules, SafetyPointPart, SavedVersion, ServiceImages,
        State, StoredRevision, StoredService, VolumeRecord,
    },
};

use super::{access::find_directory, databases::find_pgdata};
use crate::admission::deploy::open_container;

/// The numbers of writers and of rejected builds that a history keeps.
const MAX_WRITERS: usize = 20;
const MAX_REJECTED: usize = 50;

/// Returns whether a replica of a service has run with its present revision.
fn has_run(state: &State, replica: &Replica) -> bool {
    has_started(replica)
        && replica.intent == Intent::Run
        && replica.tick.is_none()
        && state.task(&replica.id).is_none()
}

/// Lists the replicas that have run on a volume, and may write to it, the oldest revision first.
#[must_use]
pub fn list_started_writers<'a>(state: &'a State, record: &VolumeRecord) -> Vec<&'a Replica> {
    let writes = |replica: &&Replica| {
        has_run(state, replica)
            && state.data_written_by(replica).any(|name| *name == record.volume.name)
    };
    let mut writers = Vec::from_iter(
        state.replicas_on(record.volume.node).map(|replica| &**replica).filter(writes),
    );
    writers.sort_by_key(|replica| replica.revision);
    writers
}

/// Returns the history that a volume's data has now, unless no service is known to have written it.
#[must_use]
pub fn observe_data(
    state: &State,
    keyring: &Keyring,
    record: &VolumeRecord,
    now: Timestamp,
) -> Option<DataHistory> {
    let known = state.data_history(&record.data_lineage());
    // The replicas of a restored state say nothing about data that may be newer.
    if !state.follows(Rules::V0_1_4) || record.check != RestoreCheck::Passed {
        return known.cloned();
    }
    // Missing data keeps its history, but needs one if it was lost under an earlier release.
    if !record.has_data() && known.is_some() {
        return known.cloned();
    }

    let mut history = known.cloned().unwrap_or_else(|| DataHistory::new(state, record));
    let observer = Observer { state, keyring, record };
    let mut services = observer.list_started();
    if history.writers.is_empty() && services.is_empty() {
        services = observer.list_resting();
    }
    for service in services {
        let Some(writer) = observer.describe_writer(&service, now) else { continue };
        history.written_at = history.written_at.max(service.applied_at);
        let last = history.writers.iter().rfind(|last| last.service == writer.service);
        if last.is_none_or(|last| *last != DataWriter { since: last.since, ..writer.clone() }) {
            history.writers.push(writer);
        }
    }
    drop_oldest_writers(&mut history.writers);
    if known.is_none() && history.writers.is_empty() {
        return None;
    }

    let owner = &record.volume.deployment;
    history.policy = state.own_policy(owner, &record.volume.name);
    if let Some(active) = state.active_revision(owner).filter(|_| !state.is_abandoned(record)) {
        observer.describe_owner(&mut history, owner, active);
    }
    history.saved.retain(|saved| state.copy(&saved.copy).is_some());
    Some(history)
}

/// Shortens a list of writers. The last entry of each service stays, or it would be added again.
fn drop_oldest_writers(writers: &mut Vec<DataWriter>) {
    while writers.len() > MAX_WRITERS {
        let is_superseded = |at: &usize| {
            writers[at + 1..].iter().any(|later| later.service == writers[*at].service)
        };
        let Some(oldest) = (0..writers.len()).find(is_superseded) else { return };
        writers.remove(oldest);
    }
}

/// A version of a service that has written to a volume.
struct WritingService<'a> {
    name: &'a ServiceName,
    planned: &'a StoredService,
    /// The path in its container, if the volume is an anonymous one.
    anonymous_path: Option<&'a String>,
    /// The time of its revision.
    applied_at: Timestamp,
}

struct Observer<'a> {
    state: &'a State,
    keyring: &'a Keyring,
    record: &'a VolumeRecord,
}

impl<'a> Observer<'a> {
    /// Lists the services whose replicas have run on the volume, each in its newest version.
    fn list_started(&self) -> Vec<WritingService<'a>> {
        let Self { state, record, .. } = *self;
        let replicas = list_started_writers(state, record).into_iter();
        let newest = BTreeMap::from_iter(replicas.map(|replica| (&replica.id.service, replica)));

        let describe = |replica: &'a Replica| {
            let revision = state.stored_revision(&replica.id.deployment, replica.revision);
            let mut anonymous = state.volumes_of_replica(&replica.id);
            let anonymous = anonymous.find(|row| row.name == record.volume.name);
            Some(WritingService {
                name: &replica.id.service,
                planned: state.service_of_replica(replica)?,
                anonymous_path: anonymous.map(|row| &row.path),
                applied_at: revision.map_or(replica.created_at, |revision| revision.at),
            })
        };
        newest.into_values().filter_map(describe).collect()
    }

    /// Lists the services that would write to the volume if they ran. They stand in for the unknown
    /// writers of an import or of an earlier release, because they may be renamed before they run.
    fn list_resting(&self) -> Vec<WritingService<'a>> {
        let Volume { name: data, deployment, .. } = &*self.record.volume;
        let Some(active) = self.state.active_revision(deployment) else { return Vec::new() };

        let row = self.state.anonymous_volumes_of(deployment).find(|row| row.name == *data);

        let mut resting = Vec::new();
        for (name, planned) in &active.services {
            let schedule = &planned.schedule;
            let own = row.filter(|row| row.replica.service == *name && !schedule.covers(&row.path));
            if own.is_some() || schedule.written_data().contains(&data) {
                let anonymous_path = own.map(|row| &row.path);
                let applied_at = active.at;
                resting.push(WritingService { name, planned, anonymous_path, applied_at });
            }
        }
        resting
    }

    fn describe_writer(&self, service: &WritingService<'_>, now: Timestamp) -> Option<DataWriter> {
        let WritingService { planned, anonymous_path, .. } = *service;
        let name = &self.record.volume.name;
        // These have many volumes, none of which is the data of the service.
        let schedule = &planned.schedule;
        if schedule.is_global()
            || schedule.network_address(name).is_some()
            || (anonymous_path.is_some() && schedule.replicas > 1)
        {
            return None;
        }

        let container = open_container(self.state, self.keyring, service.name, planned).ok()?;
        let mount = container.mounts.iter().filter(|mount| !mount.read_only).find(|mount| {
            match &mount.source {
                MountSource::Volume { name: own, .. } => name == own.as_str(),
                _ => find_directory(schedule, mount) == Some(name),
            }
        });
        let target =
            anonymous_path.or(mount.map(|mount| &mount.target)).cloned().unwrap_or_default();
        Some(DataWriter {
            service: service.name.clone(),
            target,
            pgdata: find_pgdata(&container).map(str::to_owned),
            image: container.image,
            since: now,
        })
    }

    fn describe_owner(
        &self,
        history: &mut DataHistory,
        owner: &DeploymentName,
        active: &StoredRevision,
    ) {
        let state = self.state;
        history.is_lasting |= !history.policy.is_disposable && state.preview(owner).is_none();
        history.is_from_commit = active.commit.is_some();
        history.revision = active.number;

        history.images.retain(|service, _| active.services.contains_key(service));
        for service in active.services.keys() {
            let replicas =
                state.replicas_of_service(owner, service).filter(|replica| has_run(state, replica));
            let newest = replicas.map(|replica| replica.revision).max();
            // A service that is not running keeps the image with which it has run.
            let number =
                newest.or((!history.images.contains_key(service)).then_some(active.number));
            let image = number
                .and_then(|number| self.find_image(state.stored_revision(owner, number)?, service));
            history.images.extend(image.map(|image| (service.clone(), image)));
        }

        let rejected = &state.updates(owner).rejected;
        if history.rejected.len() > MAX_REJECTED {
            history.rejected.clear();
        }
        history.rejected.extend(rejected.iter().map(|build| build.digest.clone()));

        for point in &state.updates(owner).points {
            let has_volume = |part: &&SafetyPointPart| {
                part.volumes.iter().any(|volume| volume.name == self.record.volume.name)
            };
            if let Some(part) = point.parts.iter().find(has_volume)
                && let Some(revision) = state.stored_revision(owner, point.revision)
                && history.saved.iter().all(|saved| saved.copy != part.copy)
            {
                let images = self.list_images(revision);
                history.saved.push(SavedVersion {
                    copy: part.copy.clone(),
                    taken_at: point.taken_at,
                    images,
                });
            }
        }
    }

    fn find_image(&self, revision: &StoredRevision, service: &ServiceName) -> Option<String> {
        Some(
            open_container(self.state, self.keyring, service, revision.services.get(service)?)
                .ok()?
                .image,
        )
    }

    fn list_images(&self, revision: &StoredRevision) -> ServiceImages {
        let services = revision.services.keys();
        services
            .filter_map(|service| Some((service.clone(), self.find_image(revision, service)?)))
            .collect()
    }
}
