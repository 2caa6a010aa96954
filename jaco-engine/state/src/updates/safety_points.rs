//! Decides what a safety point contains, which replicas wait for it, and which one is restored.

use std::collections::BTreeSet;

use jaco_model::model::{
    CopyConsistency, CopyId, CopyRole, DeploymentName, Digest, Intent, NodeCondition, NodeName,
    Replica, RevisionOrigin, ServiceDefinition, ServiceName, StorageName, Timestamp, TransferPhase,
    VolumeKind, VolumeRef,
};

use crate::{
    assignment::depend::has_started,
    state::{
        PendingSafetyPoint, Rules, State, StorageCondition, StoredRevision, StoredSafetyPoint,
        Transfer, TransferOperation, VolumeRecord, is_cut_off,
    },
};

/// The data to which a deployment writes, by its treatment in a safety point.
#[derive(Debug, Default)]
pub struct SafetyScope {
    /// The volumes that are copied, in groups of one instant, each with its node.
    pub groups: Vec<(NodeName, Vec<VolumeRef>)>,
    /// The host paths, network volumes and volumes of other deployments.
    pub uncopyable: BTreeSet<String>,
    /// The volumes that jaco.yaml leaves out.
    pub excepted: BTreeSet<String>,
}

/// The reason why a rollback with data cannot wait for a container of the undone version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stranding {
    /// Nothing can stop it.
    NodeDown,
    /// Its replica may stay in place, and the log of 0.1.3 cannot say that the container is gone.
    UpgradeUnfinished,
}

impl State {
    /// Lists the volumes and host paths to which a service writes, including anonymous volumes.
    pub fn list_written_data<'a>(
        &'a self,
        name: &'a DeploymentName,
        service: &'a ServiceName,
        schedule: &'a ServiceDefinition,
    ) -> Vec<&'a StorageName> {
        let mut written = schedule.written_data();
        written.extend(self.replica_volumes_of(name, service).map(|volume| &volume.name));
        written
    }

    /// Finds the data that a safety point of a deployment would contain now. All services count,
    /// because an application migrates its database even if the database's image stays.
    pub fn find_safety_scope(&self, name: &DeploymentName) -> SafetyScope {
        let pending = self.updates(name).pending.as_ref();
        let previous =
            pending.and_then(|pending| self.stored_revision(name, pending.point.revision));
        let revisions = previous.into_iter().chain(self.active_revision(name));
        let mut written = BTreeSet::new();
        for (service, planned) in revisions.flat_map(|revision| &revision.services) {
            written.extend(self.list_written_data(name, service, &planned.schedule));
        }

        let mut scope = SafetyScope::default();
        let mut copied: Vec<&VolumeRecord> = Vec::new();
        for data in written {
            if data.starts_with('/') {
                scope.uncopyable.insert(data.to_owned().into());
            }
            let policy = self.own_policy(name, data);
            for record in self.volume_records_named(data).filter(|record| !record.spare) {
                let is_foreign = record.volume.deployment != *name
                    || self.volume_kind(record) == VolumeKind::Network;
                if policy.is_disposable || record.condition == StorageCondition::Memory {
                    continue;
                }
                if policy.skips_safety_points {
                    scope.excepted.insert(self.volume_id(record).into());
                } else if is_foreign || record.condition.is_uncopyable() {
                    scope.uncopyable.insert(self.volume_id(record).into());
                } else if record.confirmed && !record.volume.removing {
                    copied.push(record);
                }
            }
        }

        while let Some(&seed) = copied.first() {
            let node = seed.volume.node;
            let instant = self.instant_group(seed).volumes;
            let group = copied.extract_if(.., |other| {
                other.volume.node == node
                    && instant.iter().any(|volume| volume.name == other.volume.name)
            });
            let volumes = group.map(|record| self.volume_ref(record)).collect();
            scope.groups.push((self.node_name(node), volumes));
        }
        scope
    }

    /// Returns the reason why the data of a deployment cannot be copied now.
    pub fn find_safety_obstacle(&self, name: &DeploymentName) -> Option<String> {
        let groups = self.find_safety_scope(name).groups;
        if let Some((node, volumes)) = groups.iter().find(|(node, _)| self.is_down(node)) {
            return Some(format!("{node}, which has {}, is down", VolumeRef::join(volumes)));
        }

        let mut lost = self.list_restorable(name);
        lost.retain(|volume| self.has_lost_data(volume) && !self.is_disposable(volume));
        (!lost.is_empty()).then(|| format!("the data of {} is missing", VolumeRef::join(&lost)))
    }

    /// Returns a transfer that may stop the writers of a deployment or replace their data.
    pub fn find_disruptive_transfer(&self, name: &DeploymentName) -> Option<&Transfer> {
        let includes =
            |volumes: &[VolumeRef]| volumes.iter().any(|volume| volume.deployment == *name);
        self.transfers().filter(|transfer| transfer.is_undecided()).find(|transfer| {
            let disrupts_source = match transfer.operation {
                TransferOperation::SafetyPoint | TransferOperation::Dump(_) => false,
                TransferOperation::Move
                | TransferOperation::Restore(_)
                | TransferOperation::Reinstate { .. }
                | TransferOperation::Failover(_) => true,
                TransferOperation::StandingCopy { .. }
                | TransferOperation::Export
                | TransferOperation::Clone { .. }
                | TransferOperation::Import { .. }
                | TransferOperation::Backup(_) => {
                    transfer.consistency == CopyConsistency::Stop
                        && transfer.phase != TransferPhase::Archiving
                }
            };
            (disrupts_source && includes(&transfer.volumes)) || includes(transfer.filled_volumes())
        })
    }

    /// Returns a running job for which the rollout waits, and therefore also its safety point.
    pub(crate) fn find_job_before_safety_point<'a>(
        &'a self,
        name: &'a DeploymentName,
    ) -> Option<&'a Replica> {
        let blocking = self.list_blocking_jobs(name).map(|(job, _)| job);
        let changed = self
            .replicas_of(name)
            .map(|replica| &**replica)
            .filter(|replica| self.is_awaited_job(replica));
        blocking.chain(changed).find(|job| has_started(job) && !is_cut_off(self, job.node))
    }

    /// Returns whether a safety point of a deployment is being taken or restored.
    pub fn is_using_safety_point(&self, name: &DeploymentName) -> bool {
        let record = self.updates(name);
        record.pending.is_some() || record.rollback.is_some()
    }

    /// Returns whether a service's container has changed since the pending safety point.
    pub(crate) fn needs_safety_point(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
        container: Digest,
    ) -> bool {
        self.updates(name).pending.as_ref().is_some_and(|pending| {
            let saved = self.stored_revision(name, pending.point.revision);
            let saved = saved.and_then(|revision| revision.services.get(service));
            saved.is_none_or(|saved| saved.container != container)
        })
    }

    /// Returns what keeps a replica from starting while a safety point is taken or restored.
    pub fn find_safety_hold(&self, replica: &Replica) -> Option<&'static str> {
        let name = &replica.id.deployment;
        let record = self.updates(name);
        if replica.intent != Intent::Run || has_started(replica) {
            return None;
        }
        if record.rollback.is_some() {
            return Some("the data of the safety point");
        }

        let is_new = replica.revision > record.pending.as_ref()?.point.revision
            && self.needs_safety_point(name, &replica.id.service, replica.container);
        is_new.then_some("the safety point")
    }

    /// Returns whether a rollback with data needs a node to confirm that a replica's previous
    /// container is gone. Until a generation has its own container, the undone version may still run.
    pub(crate) fn must_end_previous(&self, replica: &Replica) -> bool {
        self.updates(&replica.id.deployment).rollback.is_some()
            && self.follows(Rules::V0_1_4)
            && replica.tick.is_none()
            && replica.observed.container.is_none()
    }

    /// Returns whether a replica's container may still run the version that a rollback with data
    /// undoes. Its row may already describe the restored version.
    pub fn may_run_undone_version(&self, replica: &Replica) -> bool {
        match replica.intent {
            Intent::Remove => self.updates(&replica.id.deployment).rollback.is_some(),
            Intent::Run => self.must_end_previous(replica) && !replica.observed.previous_is_gone,
        }
    }

    /// Returns a replica for which a rollback with data waits. It could migrate the restored
    /// database, also while its node does not answer.
    pub(crate) fn find_undone_replica<'a>(
        &'a self,
        name: &'a DeploymentName,
    ) -> Option<&'a Replica> {
        // The operator has answered only for the nodes that were down when the rollback began.
        let restored = self.stored_revision(name, self.updates(name).restored_as);
        let began_at = restored.map(|revision| revision.at);
        let is_awaited = |replica: &Replica| {
            self.node(replica.node).is_some_and(|node| {
                node.condition != NodeCondition::Down || Some(node.condition_since) > began_at
            })
        };
        let mut replicas = self.replicas_of(name).map(|replica| &**replica);
        replicas.find(|replica| self.may_run_undone_version(replica) && is_awaited(replica))
    }

    /// Returns why a rollback to a safety point could not wait for a replica that may run another
    /// version.
    pub fn find_stranding(
        &self,
        replica: &Replica,
        point: &StoredSafetyPoint,
    ) -> Option<Stranding> {
        let saved = self.stored_revision(&replica.id.deployment, point.revision);
        let planned = saved.and_then(|saved| saved.services.get(&replica.id.service));
        // Until a generation has its own container, the previous one may still run.
        let may_differ = replica.observed.container.is_none()
            || planned.is_none_or(|planned| planned.container != replica.container);
        if !may_differ || self.has_ended_for_good(replica) {
            return None;
        }
        if is_cut_off(self, replica.node) {
            return Some(Stranding::NodeDown);
        }

        // Any other replica may stay in place, if only because it fails in the last moment.
        let is_removed = replica.intent == Intent::Remove || replica.tick.is_some();
        // The transfer of a volume stops its containers itself.
        let is_stopped = point.volumes().any(|volume| self.mounts_volume(replica, &volume.name));
        // Nothing has started since the first attempt of a rollback, which has passed this check.
        let is_held = self.updates(&replica.id.deployment).rollback.is_some();
        let is_awaited = is_removed || is_stopped || is_held || self.follows(Rules::V0_1_4);
        (!is_awaited).then_some(Stranding::UpgradeUnfinished)
    }

    /// Returns the pending safety point for which a transfer makes a copy.
    pub fn find_pending_safety_point(&self, transfer: &Transfer) -> Option<&PendingSafetyPoint> {
        let pending = self.updates(&transfer.volumes.first()?.deployment).pending.as_ref()?;
        pending.point.parts.iter().any(|part| part.copy == transfer.copy).then_some(pending)
    }

    /// Lists the safety points of a deployment of which anything is left, oldest first.
    pub fn list_safety_points(
        &self,
        name: &DeploymentName,
        now: Timestamp,
    ) -> impl DoubleEndedIterator<Item = &StoredSafetyPoint> + use<'_> {
        let record = self.updates(name);
        record.points.iter().filter(move |point| {
            record.rollback.as_ref().is_some_and(|open| open.revision == point.revision)
                || point.parts.iter().any(|part| self.copy(&part.copy).is_some())
                || (point.parts.is_empty() && now < point.expires_at)
        })
    }

    /// Lists the revisions that the safety points of a deployment need.
    pub fn list_saved_revisions(
        &self,
        name: &DeploymentName,
    ) -> impl Iterator<Item = u64> + use<'_> {
        let record = self.updates(name);
        let pending = record.pending.iter().map(|pending| &pending.point);
        record.points.iter().chain(pending).map(|point| point.revision)
    }

    /// Returns the newest revision that an apply or an update has created, even if it was undone.
    pub fn find_last_apply(&self, name: &DeploymentName) -> Option<&StoredRevision> {
        let mut revisions = self.stored_revisions(name).map(|revision| &**revision);
        revisions.rfind(|revision| revision.origin == RevisionOrigin::Apply)
    }

    /// Finds the safety point of a revision. The default is the safety point of the last apply or
    /// update: an older one would set aside more writes than the operator expects.
    pub fn find_safety_point(
        &self,
        name: &DeploymentName,
        revision: Option<u64>,
    ) -> Option<&StoredSafetyPoint> {
        let record = self.updates(name);
        if let Some(wanted) = revision.or(record.rollback.as_ref().map(|open| open.revision)) {
            return record.points.iter().find(|point| point.revision == wanted);
        }

        let last = self.find_last_apply(name)?.number.max(record.restored_as);
        record.points.last().filter(|point| point.guarded >= last)
    }

    /// Finds the safety point from before the failed versions that have directly preceded `point`.
    /// They ran on its data, so that may be damaged already.
    pub fn find_earlier_safety_point(
        &self,
        name: &DeploymentName,
        point: &StoredSafetyPoint,
    ) -> Option<&StoredSafetyPoint> {
        let saved = self.revision_before_scaling(name, point.revision)?;
        let RevisionOrigin::AutoRollback(restored) = saved.origin else { return None };

        let mut points = self.updates(name).points.iter();
        let earlier = points.find(|point| {
            (restored..saved.number).contains(&point.revision) && !point.parts.is_empty()
        })?;
        self.find_earlier_safety_point(name, earlier).or(Some(earlier))
    }

    /// Lists the volumes that only the versions after a safety point have had. Their data does not
    /// fit the data of that safety point.
    pub fn list_added_volumes(
        &self,
        name: &DeploymentName,
        point: &StoredSafetyPoint,
    ) -> Vec<&VolumeRecord> {
        let saved =
            self.stored_revision(name, point.revision).filter(|_| self.follows(Rules::V0_1_4));
        let Some(saved) = saved else { return Vec::new() };

        let is_added = |record: &&VolumeRecord| {
            let data = &record.volume.name;
            let is_saved = point.volumes().any(|volume| volume.name == *data)
                || saved.services.values().any(|service| service.schedule.volumes.contains(data));
            let mut later = self.stored_revisions(name).filter(|later| later.number > saved.number);
            let is_written = later.any(|revision| {
                revision
                    .services
                    .values()
                    .any(|service| service.schedule.written_data().contains(&data))
            });
            is_written && !is_saved && self.volume_users(record).all(|(user, ..)| user == name)
        };
        let own = self.volume_records().filter(|record| {
            record.volume.deployment == *name
                && record.has_data()
                && !record.spare
                && !record.volume.removing
        });
        own.map(|record| &**record).filter(is_added).collect()
    }

    /// Returns whether a copy of a safety point still has a volume.
    fn has_saved(&self, copy: &CopyId, volume: &VolumeRef) -> bool {
        self.copy(copy).is_some_and(|copy| {
            copy.role == CopyRole::Previous && copy.find_volume(&volume.name).is_some()
        })
    }

    /// Returns the node on which a volume is restored from a copy on `source`.
    pub fn choose_restore_node(&self, volume: &VolumeRef, source: &NodeName) -> NodeName {
        // A global service has a volume of this name on every node.
        let record = self.live_volume(&volume.name, source).or(self.used_volume(&volume.name));
        match record {
            Some(record) if self.find_placeholder(&volume.name).is_none() => {
                self.node_name(record.volume.node)
            }
            _ => source.clone(),
        }
    }

    /// Returns the reason why a safety point cannot be restored now.
    pub fn find_restore_obstacle(&self, point: &StoredSafetyPoint) -> Option<String> {
        for part in &point.parts {
            for volume in &part.volumes {
                if !self.has_saved(&part.copy, volume) {
                    return Some(format!("its copy of {} on {} is gone", volume.id, part.node));
                }
                if self
                    .used_volume(&volume.name)
                    .is_some_and(|record| record.volume.deployment != volume.deployment)
                {
                    return Some(format!("{} now belongs to another deployment", volume.id));
                }
                let nodes = [part.node.clone(), self.choose_restore_node(volume, &part.node)];
                if let Some(node) = nodes.iter().find(|node| self.is_down(node)) {
                    return Some(format!("{} needs {node}, which is down", volume.id));
                }
            }
        }
        None
    }
}
