//! Defines which replicas fail over. The node that fences them and the node that takes over must agree.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{
    CopyRole, DiskFault, DiskFaultKind, FailoverPolicy, Node, NodeDisk, NodeId, Replica, ReplicaId,
    Span, StorageName, VolumeCopy, VolumeRef, WriterStatus,
};

use crate::state::{Rules, State, Transfer, VolumeRecord};

impl State {
    /// Returns the conditions under which services start on a copy by themselves, if they ever do.
    pub fn failover_policy(&self, copy: &VolumeCopy) -> Option<FailoverPolicy> {
        let is_possible =
            copy.role == CopyRole::Standing && self.nodes().count() >= FailoverPolicy::MIN_NODES;
        is_possible.then(|| self.copy_policy(&copy.volumes).failover)?
    }

    /// Returns whether a node is up, but its engine has a disk that has failed.
    pub fn has_failed_disk(&self, node: &Node) -> bool {
        let has_failed =
            |fault: DiskFault| fault.kind == DiskFaultKind::Failed && fault.disk != NodeDisk::Data;
        self.follows(Rules::V0_1_4)
            && node.condition.holds_replicas()
            && node.disk_fault().is_some_and(has_failed)
    }

    /// Returns the node that has the volumes of a standing copy.
    pub fn find_copy_source(&self, copy: &VolumeCopy) -> Option<&Node> {
        let first = copy.volumes.first().filter(|_| copy.role == CopyRole::Standing)?;
        self.node(self.volume(&first.name)?.node).map(|node| &**node)
    }

    /// Lists the standing copies of the volumes of a node.
    pub fn standing_copies_from(&self, node: NodeId) -> impl Iterator<Item = &VolumeCopy> {
        self.copies()
            .filter(move |copy| self.find_copy_source(copy).is_some_and(|source| source.id == node))
    }

    /// Returns the state of the writers of a standing copy.
    pub fn writer_status(&self, copy: &VolumeCopy) -> WriterStatus {
        let Some(source) = self.find_copy_source(copy) else { return WriterStatus::Running };

        // A node that has not joined a restored cluster has run on since the backup, and one that
        // is cut off starts the writers that do not fail over.
        let may_have_resumed = self.is_former_member(source.id)
            || (copy.standby.fence_delay.is_none() && self.is_down(&source.name));
        if may_have_resumed { WriterStatus::Running } else { copy.standby.writers }
    }

    /// Returns the fence delay that the rules of a standing copy's volumes ask for.
    pub fn wanted_fence_delay(&self, copy: &VolumeCopy) -> Option<Span> {
        self.failover_policy(copy)?;

        // A node of an earlier version lets an operator promote a copy after five seconds.
        if !self.follows(Rules::V0_1_3) {
            return Some(FailoverPolicy::MIN_FENCE_DELAY);
        }
        self.copy_policy(&copy.volumes).fence_delay()
    }

    /// Lists the replicas that a node must fence, each with the time for which it may be cut off.
    pub fn list_fence_delays(&self, node: NodeId) -> BTreeMap<ReplicaId, Span> {
        let mut delays = BTreeMap::new();
        for copy in self.standing_copies_from(node) {
            // A promise holds until the node has taken it back, whatever the rules say by now.
            let candidates = [self.wanted_fence_delay(copy), copy.standby.fence_delay];
            let Some(delay) = candidates.into_iter().flatten().min() else { continue };

            for replica in self.replicas_tied_to(node, &copy.volumes) {
                let shortest = delays.entry(replica.id.clone()).or_insert(delay);
                *shortest = delay.min(*shortest);
            }
        }
        delays
    }

    /// Lists the replicas of a node that would leave it with these volumes.
    pub fn replicas_tied_to<'a>(
        &'a self,
        node: NodeId,
        volumes: &'a [VolumeRef],
    ) -> impl Iterator<Item = &'a Arc<Replica>> {
        self.replicas_on(node).filter(|replica| self.is_tied_to(replica, volumes))
    }

    /// Returns whether a replica may change one of these volumes.
    pub fn writes_to(&self, replica: &Replica, volumes: &[VolumeRef]) -> bool {
        let is_listed = |name: &StorageName| volumes.iter().any(|volume| volume.name == *name);

        // A revision from before 0.1.2 does not say which of its mounts are writable.
        match self.service_of_replica(replica) {
            Some(service) if !service.schedule.describes_storage() => {
                self.is_tied_to(replica, volumes)
            }
            _ => self.data_written_by(replica).any(is_listed),
        }
    }

    /// Lists the standing copies of a replica's data.
    pub(crate) fn standing_copies_of<'a>(
        &'a self,
        replica: &'a Replica,
    ) -> impl Iterator<Item = &'a VolumeCopy> {
        self.copies().filter(|copy| {
            copy.role == CopyRole::Standing && self.is_tied_to(replica, &copy.volumes)
        })
    }

    /// Describes the age of the data, if a failover has started the current generation of a replica.
    /// That ends when an operator removes the data that it has left behind.
    pub(crate) fn describe_failover(&self, replica: &Replica) -> Option<String> {
        let failovers = self
            .transfers()
            .filter(|t| t.operation.is_failover() && t.has_succeeded() && !t.is_disposal());
        let own = failovers.filter(|t| {
            (t.started_at..=t.changed_at).contains(&replica.created_at)
                && self.is_tied_to(replica, &t.volumes)
        });

        let last = own.max_by_key(|transfer| transfer.started_at)?;
        let is_open = !last.has_ended()
            || self.copy(&last.previous_data()).is_some()
            || self.has_left_spare(last);
        last.reason.clone().filter(|_| is_open)
    }

    /// Returns whether data that a failover has replaced is still in place on its source. That is so
    /// for storage that JACO has not created, which becomes no diverged copy.
    pub(crate) fn has_left_spare(&self, failover: &Transfer) -> bool {
        let Some(source) = self.node_named(&failover.from) else { return false };
        let volumes =
            failover.volumes.iter().filter(|volume| !failover.operation.emptied().contains(volume));
        let mut records = volumes.filter_map(|volume| self.volume_record(&volume.name, source.id));
        let is_left = |record: &VolumeRecord| {
            record.spare && record.has_data() && !record.may_retire() && !record.volume.removing
        };
        if !records.any(|record| is_left(record)) {
            return false;
        }

        // If the volumes have come back to that node since, the spare is of a later time.
        !self.transfers().any(|later| {
            (later.operation.is_move() || later.operation.is_recovery())
                && later.to == failover.from
                && later.started_at > failover.started_at
                && later.has_succeeded()
                && later.overlaps(failover)
        })
    }
}
