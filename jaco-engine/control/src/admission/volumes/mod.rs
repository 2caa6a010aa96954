//! Chooses the storage of a manifest's mounts, and finds what a revision would do to data.
//!
//! In: the storage that a manifest asks for, the state, and the inventories of the nodes. Out: bindings for the manifest,
//! rows for the volumes that were found, warnings and hazards. `docs/design/volumes.md` has the rules.

mod access;
pub(super) mod backup_choice;
mod blockers;
pub(super) mod commands;
pub(super) mod comparison;
pub(super) mod databases;
mod delivery;
mod exchange;
pub(super) mod history;
mod installed_data;
mod inventory;
mod locate;
mod mounts;
mod named;
pub(super) mod owners;
mod recovery;
mod reinstate;
pub(super) mod restore;
pub(super) mod rollbacks;
mod rules;
mod stores;
mod table_mount;
pub(super) mod transfer_options;
pub(super) mod transfer_review;
pub(super) mod transfers;
pub(super) mod trash;
mod versions;

use std::collections::{BTreeMap, BTreeSet};

pub use access::pinned_host_paths;
pub(super) use access::{without_kept_paths, without_own_paths};
pub(crate) use delivery::{Listing, list_archive};
pub(crate) use inventory::Inventories;
pub use inventory::{ForeignContainer, FoundVolume, NodeInventory, VolumeCreator, VolumeQuery};
use jaco_manifest::{Diagnostic, StorageBindings, StorageRequest};
use jaco_model::{
    error::ApiError,
    model::{
        DeploymentDefinition, DeploymentName, Digest, Hazard, Mount, NodeId, ServiceName,
        StorageName, VolumeId,
    },
};
use jaco_state::{
    seal::Keyring,
    state::{State, VolumeRecord},
};

/// The facts about an apply that neither the manifest nor the state has.
#[derive(Debug, Default)]
pub(crate) struct StorageFacts {
    /// The answers of the nodes; `None` if they were not asked.
    pub(crate) inventories: Option<Inventories>,
    /// The files of the directories that were sent, now or for the active revision.
    pub(crate) listings: BTreeMap<Digest, Listing>,
    /// The sent files that the caller may name; `None` if it may name any.
    pub(crate) sent_files: Option<BTreeSet<Digest>>,
    /// The ids of the deployment's volumes that have backups, if the apply may create volumes.
    pub(crate) backed_up: BTreeSet<VolumeId>,
    /// The name of the project in Docker Compose, in the form of a deployment's name; empty if it is unknown.
    pub(crate) compose_project: String,
    /// True if the deployment has its name only from a directory.
    pub(crate) named_after_directory: bool,
    /// The commit from which the manifest comes.
    pub(crate) commit: Option<super::repos::CommitApply>,
}

impl StorageFacts {
    /// Returns whether a node has read the mark of data that a deletion has left in place.
    pub(crate) fn has_left_data(&self, name: &StorageName) -> bool {
        let mut inventories = self.inventories.iter().flat_map(Inventories::values);
        inventories.any(|inventory| inventory.left_data.contains_key(name))
    }

    /// Returns whether a node has reported a volume of this name that is not empty.
    pub(crate) fn has_files(&self, name: &StorageName) -> bool {
        let mut inventories = self.inventories.iter().flat_map(Inventories::values);
        inventories
            .any(|inventory| inventory.volumes.get(name).is_some_and(|found| !found.is_empty))
    }

    /// Returns whether a volume that a node has reported has lost its row since the node was asked.
    /// The apply would take it for data that is there, and its services would wait for ever.
    pub(crate) fn is_outdated(&self, when_asked: &State, state: &State) -> bool {
        let Some(inventories) = &self.inventories else { return false };
        when_asked.volume_records().any(|record| {
            let name = &record.volume.name;
            let node = record.volume.node;
            let is_reported =
                inventories.get(&node).is_some_and(|found| found.volumes.contains_key(name));
            is_reported && state.volume_record(name, node).is_none()
        })
    }
}

/// The choice of storage for one apply.
pub(super) struct StorageChoice<'a> {
    state: &'a State,
    keyring: &'a Keyring,
    deployment: &'a DeploymentName,
    /// The manifest of the active revision.
    in_force: Option<&'a DeploymentDefinition>,
    facts: &'a StorageFacts,
    pub(super) bindings: StorageBindings,
    /// The rows of volumes that nodes have found.
    pub(super) records: Vec<VolumeRecord>,
    /// The `name` in the compose file for which a provisional volume stands, by its own name.
    pub(super) aliases: BTreeMap<StorageName, StorageName>,
    /// Warnings and hazards.
    pub(super) warnings: Vec<Diagnostic>,
}

impl<'a> StorageChoice<'a> {
    fn new(
        (state, keyring): (&'a State, &'a Keyring),
        deployment: &'a DeploymentName,
        in_force: Option<&'a DeploymentDefinition>,
        facts: &'a StorageFacts,
    ) -> Self {
        let mut bindings = StorageBindings::default();
        bindings.describe = true;
        let records = Vec::new();
        let aliases = BTreeMap::new();
        let warnings = Vec::new();
        Self { state, keyring, deployment, in_force, facts, bindings, records, aliases, warnings }
    }

    /// Chooses the storage for a request. `proposed` is the manifest with the client's proposals.
    ///
    /// # Errors
    /// `validation_failed`, `path_not_found`, or `conflict` for a path that the node cannot mount.
    pub(super) fn choose(
        (state, keyring): (&'a State, &'a Keyring),
        deployment: &'a DeploymentName,
        in_force: Option<&'a DeploymentDefinition>,
        facts: &'a StorageFacts,
        (proposed, request): (&DeploymentDefinition, &StorageRequest),
    ) -> Result<Self, ApiError> {
        let mut choice = Self::new((state, keyring), deployment, in_force, facts);
        choice.bind_named_volumes(request)?;
        let (stores, paths) = choice.find_stores(proposed, request);
        choice.bind_paths(stores, &paths)?;
        Ok(choice)
    }

    /// Finds the nodes of the chosen volumes, and checks their rules.
    ///
    /// # Errors
    /// `volume_not_found`, or `conflict` if the node of a service's data is ambiguous.
    pub(super) fn review(&mut self, document: &DeploymentDefinition) -> Result<(), ApiError> {
        self.locate_volumes(document)?;
        self.check_rules(document);
        self.check_failover(document);
        Ok(())
    }

    /// Lists the rows of the deployment's own volumes, the spares last.
    fn own_records(&self) -> Vec<&'a VolumeRecord> {
        let records = self.state.volume_records().map(|record| &**record);
        let mut own: Vec<_> = records
            .filter(|r| r.volume.deployment == *self.deployment && !r.volume.removing)
            .collect();
        own.sort_by_key(|record| record.spare);
        own
    }

    fn inventories(&self) -> impl Iterator<Item = (NodeId, &'a NodeInventory)> + use<'a> {
        self.facts.inventories.iter().flatten().map(|(node, inventory)| (*node, inventory))
    }

    fn inventory(&self, node: NodeId) -> Option<&'a NodeInventory> {
        self.facts.inventories.as_ref()?.get(&node)
    }

    /// Lists the nodes that have a volume which is not being removed.
    fn find(&self, name: &StorageName) -> Vec<(NodeId, &'a FoundVolume)> {
        let stays =
            |node: NodeId| self.state.volume_on(name, node).is_none_or(|volume| !volume.removing);
        let inventories = self.inventories().filter(|(node, _)| stays(*node));
        inventories
            .filter_map(|(node, inventory)| Some((node, inventory.volumes.get(name)?)))
            .collect()
    }

    /// Returns whether the state or a node has a volume.
    fn exists(&self, name: &StorageName) -> bool {
        self.state.volume_records_named(name).next().is_some() || !self.find(name).is_empty()
    }

    /// Returns the mount that a service has at a path in the active revision.
    fn mount_in_force(&self, service: &ServiceName, target: &str) -> Option<&'a Mount> {
        let (_, container) = self.in_force?.services.get(service)?;
        container.mounts.iter().find(|mount| mount.target == target)
    }

    fn warn(&mut self, message: String, hint: impl Into<String>) {
        self.report(Diagnostic::of_data(message, Some(hint.into())));
    }

    /// Warns an operator who applies by hand. Nobody watches the apply of a commit, so it must wait.
    fn warn_or_block(&mut self, hazard: Hazard, message: String, hint: impl Into<String>) {
        if self.facts.commit.is_some() {
            self.report(hazard.to_warning(message, hint.into()));
        } else {
            self.warn(message, hint);
        }
    }

    fn report(&mut self, warning: Diagnostic) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }
}

/// Joins names with commas. After the fifth, it only counts them.
fn list_names<T: ToString>(names: impl IntoIterator<Item = T>) -> String {
    const LISTED: usize = 5;
    let mut names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    let rest = names.split_off(names.len().min(LISTED));
    match rest.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}
