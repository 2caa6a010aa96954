//! Reads transfers and copies, and finds what they involve.

use std::sync::Arc;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        CopyConsistency, CopyRole, DeploymentName, DeploymentPhase, Intent, Mode, NodeId, NodeName,
        Replica, ServiceDefinition, StorageName, TransferPhase, VolumeKind, VolumeRef,
    },
};

use super::{ServiceInForce, StorageCondition, VolumeRecord};
use crate::state::{Rules, State, Transfer, TransferOperation, is_cut_off};

/// The volumes of a node that shared mounts and sidecars tie together, with their services.
#[derive(Debug)]
pub struct DataGroup<'a> {
    /// The volumes, by name.
    pub volumes: Vec<VolumeRef>,
    /// The services.
    pub services: Vec<ServiceInForce<'a>>,
}

impl DataGroup<'_> {
    /// Lists the services as `deployment/service`.
    #[must_use]
    pub fn service_ids(&self) -> Vec<String> {
        self.services
            .iter()
            .map(|(deployment, service, _)| format!("{deployment}/{service}"))
            .collect()
    }
}

impl State {
    /// Returns whether a node is a member that is down.
    pub fn is_down(&self, node: &NodeName) -> bool {
        self.node_named(node).is_some_and(|node| is_cut_off(self, node.id))
    }

    /// Lists the running and recent transfers.
    pub fn transfers(&self) -> impl Iterator<Item = &Transfer> {
        self.transfers.iter().map(|(_, transfer)| &**transfer)
    }

    /// Returns whether a transfer is replacing or retiring a volume, whose storage then says
    /// nothing.
    pub fn is_in_transit(&self, record: &VolumeRecord) -> bool {
        self.transfers().any(|transfer| {
            let is_affected = match transfer.phase {
                TransferPhase::Installing => true,
                TransferPhase::Retiring => record.spare,
                _ => false,
            };
            is_affected && transfer.all_volumes().any(|volume| volume.name == record.volume.name)
        })
    }

    /// Finds a transfer.
    pub fn transfer(&self, id: &str) -> Option<&Transfer> {
        self.transfers.find(id).map(|transfer| &**transfer)
    }

    /// Returns the row of a volume that services use on a node, unless it is being removed.
    pub fn live_volume(&self, name: &StorageName, node: &NodeName) -> Option<&VolumeRecord> {
        let record = self.volume_record(name, self.node_named(node)?.id)?;
        (!record.spare && !record.volume.removing).then_some(record)
    }

    /// Returns whether the deletion of a deployment with its volumes is under way. It may wait for
    /// days, if a node is down.
    pub fn is_deleting_volumes(&self, deployment: &DeploymentName) -> bool {
        let phase = self.deployment(deployment).map(|deployment| &deployment.phase);
        phase == Some(&DeploymentPhase::Deleting { volumes: true })
    }

    /// Refuses to put data into a volume whose deletion is under way. The deletion would take that
    /// data too, although nobody has named it.
    ///
    /// # Errors
    /// A conflict that names the volume.
    pub fn check_pending_deletion(&self, transfer: &Transfer) -> Result<(), ApiError> {
        let filled = if transfer.operation.is_restore() {
            &transfer.volumes
        } else {
            transfer.filled_volumes()
        };
        let target = self.node_named(&transfer.to);

        for VolumeRef { id, name, deployment } in filled {
            let replaced = target.and_then(|node| self.volume_on(name, node.id));
            if self.is_deleting_volumes(deployment)
                || replaced.is_some_and(|volume| volume.removing)
            {
                let message = format!("{id} is still being deleted");
                let hint = "try again when `jaco ls` and `jaco volume list` no longer show it";
                return Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint));
            }
        }
        Ok(())
    }

    /// Describes a volume for a transfer.
    pub fn volume_ref(&self, record: &VolumeRecord) -> VolumeRef {
        VolumeRef {
            id: self.volume_id(record),
            name: record.volume.name.clone(),
            deployment: record.volume.deployment.clone(),
        }
    }

    /// Lists the volumes whose data is on a node.
    pub fn local_volumes_on(&self, node: NodeId) -> impl Iterator<Item = &VolumeRecord> {
        let there = self
            .volume_records()
            .map(|record| &**record)
            .filter(move |r| r.volume.node == node && !r.spare && !r.volume.removing);
        there.filter(|record| self.volume_kind(record) != VolumeKind::Network)
    }

    /// Finds the group of a volume, without the volumes in memory, which need no transfer.
    pub fn data_group<'a>(&'a self, seed: &'a VolumeRecord) -> DataGroup<'a> {
        let mut group = self.placement_group(seed);
        if !group.volumes.iter().all(|volume| self.is_in_memory(volume)) {
            group.volumes.retain(|volume| !self.is_in_memory(volume));
        }
        group
    }

    /// Returns whether a volume is known to be a tmpfs.
    pub(crate) fn is_in_memory(&self, volume: &VolumeRef) -> bool {
        self.used_volume(&volume.name)
            .is_some_and(|record| record.condition == StorageCondition::Memory)
    }

    /// Finds all that is placed with a volume. O(volumes of its node × services).
    pub(crate) fn placement_group<'a>(&'a self, seed: &'a VolumeRecord) -> DataGroup<'a> {
        let node = seed.volume.node;
        let find_main = |(deployment, name, planned): ServiceInForce<'a>| {
            (deployment, planned.schedule.beside.as_ref().unwrap_or(name))
        };
        let list_mains = |record: &'a VolumeRecord| -> Vec<_> {
            // An outdated replica may mount other volumes than its service.
            let replicas = self
                .replicas_on(node)
                .filter(|r| r.tick.is_none() && self.mounts_volume(r, &record.volume.name));
            let of_replicas = replicas.filter_map(|r| {
                Some((&r.id.deployment, &r.id.service, self.service_of_replica(r)?))
            });
            self.volume_users(record).chain(of_replicas).map(find_main).collect()
        };
        let mut others: Vec<_> = self
            .local_volumes_on(node)
            .filter(|record| *record != seed)
            .map(|record| (record, list_mains(record)))
            .collect();
        let mut volumes = vec![self.volume_ref(seed)];
        let mut mains = list_mains(seed);
        while let Some(at) =
            others.iter().position(|(_, users)| users.iter().any(|user| mains.contains(user)))
        {
            let (record, users) = others.swap_remove(at);
            volumes.push(self.volume_ref(record));
            mains.extend(users);
        }
        volumes.sort_by(|a, b| a.name.cmp(&b.name));
        DataGroup {
            volumes,
            services: self
                .services_in_force()
                .filter(|service| mains.contains(&find_main(*service)))
                .collect(),
        }
    }

    /// Finds the volumes in the group of a volume that its copies contain. Those of other deployments are left out: a
    /// manifest must not pause or stop the writers of a volume that it only borrows.
    pub(crate) fn owned_group<'a>(&'a self, seed: &'a VolumeRecord) -> DataGroup<'a> {
        let mut group = self.data_group(seed);
        group.volumes.retain(|volume| {
            // The copy of a volume that cannot be copied fails, and says why.
            let is_copied = volume.name == seed.volume.name
                || !(self.is_uncopyable(volume) || self.is_disposable(volume));
            volume.deployment == seed.volume.deployment && is_copied
        });
        group
    }

    /// Returns whether a replica stops for a transfer.
    fn is_interrupted(&self, replica: &Replica, transfer: &Transfer) -> bool {
        let (node, volumes) = transfer.interrupted_volumes();
        self.node_name(replica.node) == *node && self.is_tied_to(replica, volumes)
    }

    /// Returns whether a replica, its main replica or one of their sidecars mounts one of these volumes.
    pub(super) fn is_tied_to(&self, replica: &Replica, volumes: &[VolumeRef]) -> bool {
        let mounts = |replica: &Replica| {
            volumes.iter().any(|volume| self.mounts_volume(replica, &volume.name))
        };
        let main = self.main_replica_of(replica).map_or(replica, |main| main);
        mounts(replica)
            || mounts(main)
            || self.sidecars_of(&main.id).iter().any(|sidecar| mounts(sidecar))
    }

    /// Lists the replicas that stop for a transfer, including completed jobs. Ended runs and tasks are left out.
    pub fn interrupted_replicas(&self, transfer: &Transfer) -> Vec<Arc<Replica>> {
        let there = self
            .node_named(transfer.interrupted_volumes().0)
            .into_iter()
            .flat_map(|node| self.replicas_on(node.id));
        there
            .filter(|r| !(r.tick.is_some() && r.has_ended()) && self.is_interrupted(r, transfer))
            .cloned()
            .collect()
    }

    /// Returns whether a replica has completed or failed for good, so that a transfer does not run it again.
    pub fn stays_ended(&self, replica: &Replica, transfer: &Transfer) -> bool {
        // A service may have failed because of the very data that is being replaced.
        let is_missing = |volume: &VolumeRef| {
            self.used_volume(&volume.name)
                .is_some_and(|record| record.condition == StorageCondition::Missing)
        };
        let replaces_data = transfer.operation.is_restore()
            || (transfer.operation.is_failover() && transfer.volumes.iter().any(is_missing))
            || transfer.is_filling_volumes();
        let includes_services = !replaces_data && self.follows(Rules::V0_1_3);

        let has_ended = |definition: &ServiceDefinition| {
            (definition.mode == Mode::Job || includes_services) && definition.has_ended(replica)
        };
        replica.is_completed()
            || self.service_of_replica(replica).is_some_and(|s| has_ended(&s.schedule))
    }

    /// Returns the transfer that keeps a replica from starting.
    pub fn holding_transfer(&self, replica: &Replica) -> Option<&Transfer> {
        self.transfers().find(|t| {
            matches!(t.phase, TransferPhase::Stopped | TransferPhase::Installing)
                && self.is_interrupted(replica, t)
        })
    }

    /// Returns whether a service of a deployment cannot start until its data or the node with it is back.
    fn waits_for_data(&self, deployment: &DeploymentName) -> bool {
        let mut missing = Vec::from_iter(self.volume_records());
        missing.retain(|record| record.condition == StorageCondition::Missing);

        let waits = |replica: &Arc<Replica>| {
            let has_data = self.service_of_replica(replica).is_some_and(|s| s.schedule.has_data());
            let is_stranded = has_data && is_cut_off(self, replica.node);
            let mounts_missing = missing.iter().any(|record| {
                record.volume.node == replica.node
                    && self.mounts_volume(replica, &record.volume.name)
            });
            let lacks_data = mounts_missing
                || misses_volume(replica)
                || self.find_awaited_volume(replica).is_some()
                || self.find_volume_ahead(deployment).is_some();

            let has_work = replica.intent == Intent::Run && !replica.has_ended();
            has_work && (is_stranded || lacks_data)
        };
        self.follows(Rules::V0_1_3) && self.replicas_of(deployment).any(waits)
    }

    /// Returns what a transfer must wait for before it stops services: it interrupts no job, task or rollout. During a
    /// recovery, or while a deployment waits for data or a safety point, only running jobs count: everything else may be waiting for this
    /// transfer, or for one that is queued behind it.
    pub fn find_stop_obstacle(&self, transfer: &Transfer) -> Option<String> {
        self.interrupted_replicas(transfer).iter().filter(|r| r.intent == Intent::Run).find_map(
            |replica| {
                let is_job = replica.tick.is_some()
                    || self
                        .service_of_replica(replica)
                        .is_some_and(|s| s.schedule.mode == Mode::Job);
                let is_running_job =
                    is_job && replica.is_running() && !is_cut_off(self, replica.node);
                let may_be_stalled = transfer.operation.is_recovery()
                    || self.waits_for_data(&replica.id.deployment)
                    || self.is_using_safety_point(&replica.id.deployment);
                if may_be_stalled && !is_running_job {
                    return None;
                }
                if is_job && !replica.has_ended() {
                    return Some(format!("waiting for {} to end", replica.id));
                }
                let row = self.deployment(&replica.id.deployment)?;
                // A rollout that finds no node may be waiting for this very move.
                let rollout = row.rollout.as_ref().filter(|_| row.unplaced.is_empty())?;
                rollout
                    .ended_at
                    .is_none()
                    .then(|| format!("waiting for the rollout of {}", replica.id.deployment))
            },
        )
    }

    /// Returns a transfer for which a queued one must wait.
    pub fn find_earlier_transfer(&self, transfer: &Transfer) -> Option<&Transfer> {
        let is_ahead = |other: &Transfer| {
            other.phase != TransferPhase::Queued
                || (other.started_at, &other.id) < (transfer.started_at, &transfer.id)
        };
        self.transfers().find(|other| {
            other.is_undecided() && is_ahead(other) && self.yields_to(transfer, other)
        })
    }

    /// Returns whether a transfer waits for another one that is ahead of it. Apart from the urgent
    /// kinds, a deployment has one transfer at a time, and a node one outgoing move.
    fn yields_to(&self, transfer: &Transfer, other: &Transfer) -> bool {
        // A safety point begins when nothing is in its way, and its copies wait for each other.
        if transfer.operation.is_safety_point() {
            return false;
        }
        let is_independent = self.follows(Rules::V0_1_3);
        if is_independent && transfer.operation.is_standing_copy() {
            return self.blocks_standing_copy(other, transfer);
        }

        let overtakes = other.operation.is_standing_copy()
            || (transfer.operation.is_restore() && other.operation.writes_backup());
        if transfer.operation.is_failover() || (is_independent && overtakes) {
            return transfer.overlaps(other);
        }

        let are_moves = [transfer, other].iter().all(|t| t.operation.is_move());
        (are_moves && other.from == transfer.from)
            || other
                .all_volumes()
                .any(|a| transfer.all_volumes().any(|b| a.deployment == b.deployment))
    }

    /// Returns whether the update of a standing copy cannot run beside another transfer.
    pub(crate) fn blocks_standing_copy(&self, other: &Transfer, update: &Transfer) -> bool {
        if !other.is_undecided() || !other.overlaps(update) {
            return false;
        }
        if other.operation.is_standing_copy() {
            return true;
        }
        if other.phase == TransferPhase::Queued {
            return false;
        }

        // Stopping the services would end a dump, and spoil the pause of another transfer.
        let stops_services = update.consistency == CopyConsistency::Stop;
        let is_written = |volume: &VolumeRef| {
            other.filled_volumes().iter().any(|filled| filled.name == volume.name)
        };
        match other.operation {
            TransferOperation::Dump(_) => stops_services,
            // A backup updates the standing copy itself, and then only reads it.
            TransferOperation::Backup(_) if other.phase == TransferPhase::Archiving => false,
            TransferOperation::Backup(_) => {
                let copy = self.copy(&other.copy);
                stops_services
                    || other.consistency == CopyConsistency::Stop
                    || copy.is_some_and(|copy| copy.role == CopyRole::Standing)
            }
            TransferOperation::Export
            | TransferOperation::Clone { .. }
            | TransferOperation::SafetyPoint
                if !update.volumes.iter().any(is_written) =>
            {
                other.source_copy().is_none()
                    && (stops_services || other.consistency == CopyConsistency::Stop)
            }
            _ => true,
        }
    }
}

/// Returns whether the node of a replica has reported that a volume or a host path of it is gone.
#[must_use]
pub fn misses_volume(replica: &Replica) -> bool {
    let reason = replica.observed.reason.as_ref();
    reason.is_some_and(|reason| reason.code == Some(ErrorCode::VolumeMissing))
}

/// Lets a service leave the nodes of the directories that volumes have replaced.
pub(crate) fn unbind_from_replaced_paths(state: &State, schedule: &mut ServiceDefinition) {
    // On the other nodes, the replicas of a global service would start on empty directories.
    if !schedule.is_global() || !state.follows(Rules::V0_1_4) {
        unbind_from_paths(schedule, |name| state.is_replaced_path(name));
    }
}

/// Removes the constraints that bind a service to the nodes of its relative directories, as far as these `are_moved`.
pub fn unbind_from_paths(
    schedule: &mut ServiceDefinition,
    are_moved: impl Fn(&StorageName) -> bool,
) {
    let volumes = &schedule.volumes;
    schedule.constraints.retain(|constraint| {
        let node = constraint.strip_prefix("node.hostname == ");
        let mut paths = volumes
            .iter()
            .filter(|name| name.split_once(':').is_some_and(|(prefix, _)| Some(prefix) == node))
            .peekable();
        paths.peek().is_none() || !paths.all(&are_moved)
    });
}
