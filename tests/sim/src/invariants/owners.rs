//! Checks that each generation of a replica belongs to one node and that only this node's host has its containers.
//!
//! Only a transfer takes a generation to another node, together with its data.

use std::collections::{BTreeMap, BTreeSet};

use jaco_engine::testing::replay::ReplayedEntry;
use jaco_model::model::{NodeId, ReplicaId, TransferPhase};
use jaco_runtime::container::label;
use jaco_state::state::Transfer;

use super::{Broken, Invariant};
use crate::{site::is_foreign, world::World};

#[derive(Default)]
pub(super) struct Owners {
    /// The node of each generation of the existing replicas.
    present: BTreeMap<(ReplicaId, u64), NodeId>,
    /// All hosts that have owned a generation. A deployment of the same name may be created again.
    ever: BTreeMap<(String, u64), BTreeSet<String>>,
    /// The hosts of containers whose generation is in no entry yet.
    unknown: BTreeMap<(String, u64), String>,
}

/// Returns whether an entry makes a node the home of a transfer's volumes.
fn switches_to(step: &ReplayedEntry, node: NodeId) -> bool {
    let has_switched = |transfer: &Transfer| {
        matches!(transfer.phase, TransferPhase::Retiring | TransferPhase::Done)
    };
    step.after.transfers().filter(|transfer| has_switched(transfer)).any(|transfer| {
        let is_new = step.before.transfer(&transfer.id).is_none_or(|old| !has_switched(old));
        is_new && transfer.to == step.after.node_name(node)
    })
}

impl Invariant for Owners {
    fn name(&self) -> &'static str {
        "one owner per replica slot and generation"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        for replica in step.after.replicas() {
            let key = (replica.id.clone(), replica.generation);
            let owner = self.present.insert(key.clone(), replica.node).unwrap_or(replica.node);
            if owner != replica.node && !switches_to(step, replica.node) {
                let (id, generation) = key;
                return Err(format!(
                    "{id} {generation} moves from node {owner} to {}",
                    replica.node
                ));
            }
            let host = step.after.node(replica.node).map(|n| n.name.to_string());
            let key = (replica.id.to_string(), replica.generation);
            self.ever.entry(key).or_default().extend(host);
        }
        self.present.retain(|(id, _), _| step.after.replica(id).is_some());
        Ok(())
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        self.unknown.clear();
        for (host, containers) in world.hosts_with_containers() {
            let host_name = host.name().as_str();
            for container in containers {
                let label = |key: &str| container.labels.get(key);
                if is_foreign(container) {
                    continue;
                }
                let generation = label(label::GENERATION).and_then(|g| g.parse().ok());
                let Some(key) = label(label::REPLICA).cloned().zip(generation) else { continue };
                match self.ever.get(&key) {
                    Some(owners) if owners.contains(host_name) => {}
                    Some(owners) => {
                        let (id, generation) = key;
                        return Err(format!(
                            "{host_name} has a container of {id} {generation}, which is on {owners:?}"
                        ));
                    }
                    None => drop(self.unknown.insert(key, host_name.to_owned())),
                }
            }
        }
        Ok(())
    }

    fn end(&mut self, world: &World) -> Result<(), Broken> {
        self.look(world)?;
        match self.unknown.first_key_value() {
            Some(((id, generation), host)) => {
                Err(format!("{host} has a container of {id} {generation}, which no entry created"))
            }
            None => Ok(()),
        }
    }
}
