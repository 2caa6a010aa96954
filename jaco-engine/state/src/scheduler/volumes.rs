//! Places the services that volumes connect, directly or through a third service, as one group.
//!
//! In: a service none of whose volumes has a node yet. Out: the node where its group has data, or
//! else the nodes that the placements of all members allow.

use std::collections::BTreeSet;

use jaco_model::model::{Intent, NodeId, ServiceDefinition, StorageName};

use super::{
    filter::{PlacementRequirements, find_expulsion},
    pass::Pass,
};
use crate::state::ServiceInForce;

/// The services that volumes connect.
pub(super) struct VolumeGroup<'a> {
    members: Vec<ServiceInForce<'a>>,
}

impl<'a> VolumeGroup<'a> {
    /// Finds the group of a service whose first volume is about to get a node. Returns `None` for
    /// any other service, and for one from before 0.1.2. O(services of the cluster).
    pub(super) fn of_unplaced(pass: &Pass<'a>, schedule: &ServiceDefinition) -> Option<Self> {
        let mut volumes: BTreeSet<&StorageName> = schedule.local_volumes().collect();
        let is_placed = volumes.iter().any(|volume| pass.node_of_volume(volume).is_some());
        if volumes.is_empty() || is_placed || schedule.is_global() || !schedule.describes_storage()
        {
            return None;
        }

        let may_join = |(.., service): &ServiceInForce<'_>| {
            !service.schedule.volumes.is_empty() && !service.schedule.is_global()
        };
        let mut others: Vec<_> = pass.state.services_in_force().filter(may_join).collect();
        let mut members = Vec::new();
        loop {
            let shares = |(.., service): &mut ServiceInForce<'_>| {
                service.schedule.volumes.iter().any(|volume| volumes.contains(volume))
            };
            let joined: Vec<_> = others.extract_if(.., shares).collect();
            if joined.is_empty() {
                return Some(Self { members });
            }
            volumes
                .extend(joined.iter().flat_map(|(.., service)| service.schedule.local_volumes()));
            members.extend(joined);
        }
    }

    /// Returns a node on which a member has data, with the name of that data.
    pub(super) fn find_data(&self, pass: &Pass<'_>) -> Option<(String, NodeId)> {
        for (.., service) in &self.members {
            for volume in service.schedule.local_volumes() {
                if let Some(node) = pass.node_of_volume(volume) {
                    return Some((volume.to_string(), node));
                }
            }
        }

        let state = pass.state;
        for (deployment, name, service) in &self.members {
            if let Some(anonymous) = state.replica_volumes_of(deployment, name).next() {
                return Some((anonymous.name.to_string(), anonymous.node));
            }
            if !service.schedule.mounts_host_data() {
                continue;
            }
            for replica in state.replicas_of_service(deployment, name) {
                if replica.intent == Intent::Run && state.node(replica.node).is_some() {
                    return Some((format!("paths of {}", replica.id), replica.node));
                }
            }
        }
        None
    }

    /// Returns the nodes on which every member may run. Returns `None` if there are none: then each
    /// member follows its own placement, and those that come later report what they lack.
    pub(super) fn common_nodes(&self, pass: &Pass<'_>) -> Option<BTreeSet<NodeId>> {
        let default = &pass.state.settings().default_placement;
        let allowed = pass.state.servers().filter(|node| {
            self.members.iter().all(|(.., service)| {
                let schedule = &service.schedule;
                let placement = schedule.placement.as_ref().unwrap_or(default);
                find_expulsion(&PlacementRequirements { schedule, placement, pins: &[] }, node)
                    .is_none()
            })
        });
        let nodes: BTreeSet<_> = allowed.map(|node| node.id).collect();
        if nodes.is_empty() { None } else { Some(nodes) }
    }
}
