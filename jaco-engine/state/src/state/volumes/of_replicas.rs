//! Finds the volumes of replicas: anonymous ones, which no compose file names, and those that an update adds.

use std::{cmp::Reverse, collections::BTreeMap, ops::Bound};

use jaco_model::model::{
    DeploymentName, FILE_VOLUME_PREFIX, Intent, NodeId, Replica, ReplicaId, ServiceDefinition,
    ServiceName, Slot, StorageName,
};

use crate::state::{Rules, State, is_host_path, view::lowest_replica_id};

/// An anonymous volume of one replica. The next container of the replica mounts it again. If the replica is
/// removed, the replica that replaces it mounts the volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaVolume {
    /// The replica. It may no longer exist.
    pub replica: ReplicaId,
    /// Path in the container.
    pub path: String,
    /// Name in the engine.
    pub name: StorageName,
    /// The node that stores it.
    pub node: NodeId,
}

impl State {
    /// Returns whether a replica mounts a volume of its node, with or without a name in the compose file.
    #[must_use]
    pub fn mounts_volume(&self, replica: &Replica, volume: &StorageName) -> bool {
        let named = self.service_of_replica(replica).into_iter().flat_map(|s| &s.schedule.volumes);
        let anonymous = self.volumes_of_replica(&replica.id).map(|mounted| &mounted.name);
        named.chain(anonymous).any(|name| name == volume)
    }

    /// Returns whether the next container of a replica needs a volume that only other nodes have, and that its present
    /// container does not use. `planned` contains the nodes of volumes that do not exist yet.
    pub(crate) fn lacks_volume(
        &self,
        replica: &Replica,
        planned: &BTreeMap<StorageName, NodeId>,
    ) -> bool {
        let ReplicaId { deployment, service, .. } = &replica.id;
        let Some(next) = self.active_service(deployment, service).map(|s| &s.schedule) else {
            return false;
        };
        // Global services have a volume on each node, and sidecars follow their main replica.
        if next.is_global() || next.beside.is_some() {
            return false;
        }
        let is_elsewhere = |volume: &&StorageName| match self.is_volume_on(volume, replica.node) {
            Some(is_here) => !is_here,
            None => planned.get(*volume).is_some_and(|node| *node != replica.node),
        };
        // The revision that created the container may be gone, but later ones have the same content.
        let uses = |volume: &StorageName| {
            let services =
                self.stored_revisions(deployment).filter_map(|r| r.services.get(service));
            let mut same = services.filter(|s| s.container == replica.container);
            same.any(|s| s.schedule.volumes.contains(volume))
        };
        // A completed replica stays behind when its volume is forgotten, or adopted on another node.
        let is_left_behind = replica.is_completed() && self.follows(Rules::V0_1_2);
        next.local_volumes().filter(is_elsewhere).any(|volume| is_left_behind || !uses(volume))
    }

    /// Returns whether a volume belongs on a node, or `None` if it has no place yet.
    fn is_volume_on(&self, volume: &StorageName, node: NodeId) -> Option<bool> {
        match self.volume(volume) {
            Some(_) => Some(self.has_volume_on(volume, node)),
            // The directory of a node that has left exists nowhere.
            None if is_host_path(volume) => Some(self.node_of_host_path(volume) == Some(node)),
            None => None,
        }
    }

    /// Returns a volume of a sidecar that is on another node. Its main replica was placed before
    /// the sidecar got that volume.
    pub(crate) fn find_distant_volume(&self, sidecar: &Replica) -> Option<&StorageName> {
        if sidecar.intent != Intent::Run {
            return None;
        }
        let main = self.main_replica_of(sidecar)?;
        self.find_volume_away_from(main, &self.service_of_replica(sidecar)?.schedule)
    }

    /// Returns an anonymous volume that the only replica of a sidecar has yet to get. Its main
    /// replica may run on another node, or its predecessor may still have the volume.
    pub(crate) fn find_withheld_volume<'a>(
        &'a self,
        sidecar: &'a Replica,
    ) -> Option<&'a StorageName> {
        let main = &self.service_of_replica(self.main_replica_of(sidecar)?)?.schedule;
        let is_alone = !main.is_global() && main.replicas == 1 && sidecar.tick.is_none();
        let has_own = self.volumes_of_replica(&sidecar.id).any(|row| row.node == sidecar.node);
        if !is_alone || has_own || !self.follows(Rules::V0_1_4) {
            return None;
        }

        let schedule = &self.service_of_replica(sidecar)?.schedule;
        let mut rows = self.replica_volumes_of(&sidecar.id.deployment, &sidecar.id.service);
        rows.find(|row| !schedule.covers(&row.path)).map(|row| &row.name)
    }

    /// Returns whether a sidecar has no anonymous volumes, and a removed one has left some on its node.
    pub(crate) fn can_inherit_volumes(&self, sidecar: &ReplicaId, node: NodeId) -> bool {
        let is_here = |row: &&ReplicaVolume| row.node == node;
        matches!(sidecar.slot, Slot::Index(_))
            && self.volumes_of_replica(sidecar).next().is_none()
            && self.abandoned_volumes(&sidecar.deployment, &sidecar.service).iter().any(is_here)
            && self.follows(Rules::V0_1_4)
    }

    /// Returns a volume of a sidecar that has no row. A sidecar that has to wait for distant data
    /// gets none at first, because it would keep the pair from moving.
    pub(crate) fn find_unplaced_volume(&self, sidecar: &Replica) -> Option<&StorageName> {
        if sidecar.beside.is_none() || !self.follows(Rules::V0_1_4) {
            return None;
        }
        let volumes = self.service_of_replica(sidecar)?.schedule.local_volumes();
        // A sent file gets its row when a container writes to it.
        let mut volumes = volumes.filter(|name| !name.starts_with(FILE_VOLUME_PREFIX));
        volumes.find(|name| self.volume(name).is_none())
    }

    /// Returns a volume of a sidecar's definition that is on another node than its main replica.
    pub fn find_volume_away_from<'a>(
        &self,
        main: &Replica,
        sidecar: &'a ServiceDefinition,
    ) -> Option<&'a StorageName> {
        if self.service_of_replica(main)?.schedule.is_global() {
            return None;
        }
        let is_away = |name: &&StorageName| self.is_volume_on(name, main.node) == Some(false);
        let is_kept = |name: &&StorageName| self.volume(name).is_none_or(|row| !row.removing);
        sidecar.local_volumes().filter(is_away).find(is_kept)
    }

    /// Volumes of a replica, by path.
    pub fn volumes_of_replica<'a>(
        &'a self,
        replica: &'a ReplicaId,
    ) -> impl Iterator<Item = &'a ReplicaVolume> {
        self.replica_volumes
            .range((Bound::Included((replica.clone(), String::new())), Bound::Unbounded))
            .take_while(move |((owner, _), _)| owner == replica)
            .map(|(_, volume)| &**volume)
    }

    /// Volumes of the replicas of a service, including removed replicas.
    pub fn replica_volumes_of<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a ReplicaVolume> {
        let deployment_name = deployment.clone();
        let service_name = service.clone();
        let first =
            ReplicaId { deployment: deployment_name, service: service_name, slot: Slot::Index(0) };
        self.replica_volumes
            .range((Bound::Included((first, String::new())), Bound::Unbounded))
            .take_while(move |((owner, _), _)| {
                owner.deployment == *deployment && owner.service == *service
            })
            .map(|(_, volume)| &**volume)
    }

    /// Returns an anonymous volume that a service may still need, if it has none on this node.
    pub(crate) fn find_stranded_volume<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        service: &'a ServiceName,
        node: NodeId,
    ) -> Option<&'a ReplicaVolume> {
        let schedule = &self.active_service(deployment, service)?.schedule;
        let rows = || self.replica_volumes_of(deployment, service);
        let needed = rows().find(|row| schedule.leaves_uncovered(&row.path));
        needed.filter(|_| rows().all(|row| row.node != node))
    }

    /// Lists the volumes of the replicas of a deployment, including removed replicas.
    pub fn anonymous_volumes_of<'a>(
        &'a self,
        deployment: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a ReplicaVolume> {
        let first = ReplicaId { deployment: deployment.clone(), ..lowest_replica_id() };
        self.replica_volumes
            .range((Bound::Included((first, String::new())), Bound::Unbounded))
            .take_while(move |((owner, _), _)| owner.deployment == *deployment)
            .map(|(_, volume)| &**volume)
    }

    /// Lists the volumes to which the new replicas of a service go: those that its removed replicas
    /// have left, or else a sidecar's.
    pub(crate) fn list_left_volumes<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        main: &'a ServiceName,
    ) -> Vec<&'a ReplicaVolume> {
        let services = self.active_revision(deployment).into_iter().flat_map(|r| &r.services);
        let sidecars = services
            .filter(|(_, service)| service.schedule.beside.as_ref() == Some(main))
            .map(|(name, _)| name)
            .filter(|_| self.follows(Rules::V0_1_4));
        let mut left = [main]
            .into_iter()
            .chain(sidecars)
            .map(|service| self.abandoned_volumes(deployment, service));
        left.find(|volumes| !volumes.is_empty()).unwrap_or_default()
    }

    /// Returns one volume of each removed replica of a service that has left volumes, the most recently used first.
    /// Excludes global services: their volumes belong to a node and wait for it.
    pub fn abandoned_volumes<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        service: &'a ServiceName,
    ) -> Vec<&'a ReplicaVolume> {
        let mut found: Vec<&ReplicaVolume> = Vec::new();
        for volume in self.replica_volumes_of(deployment, service) {
            let numbered = matches!(volume.replica.slot, Slot::Index(_));
            let known = found.last().is_some_and(|last| last.replica == volume.replica);
            if numbered && !known && self.replica(&volume.replica).is_none() {
                found.push(volume);
            }
        }
        found.sort_by_key(|volume| Reverse(self.volumes_left_at.find(&volume.replica)));
        found
    }
}
