//! Changes the state and keeps its indexes consistent.
//!
//! A transaction owns a working copy of the state. Each insertion and removal updates the indexes, the reference
//! counts of documents, the versions of deployments and the limits of growing tables, so that no command can forget
//! them. A transaction that is dropped without [`Transaction::commit`] changes nothing. This module must not make
//! decisions: the commands do.

mod address;
mod certificates;
mod copies;
mod deployment;
mod document;
mod failed_replica;
mod history;
mod journal;
mod protection;
mod replica;
mod subnet;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::model::{
    AccessSettings, Actor, Availability, BackupSettings, BlockCount, Deployment, DeploymentName,
    Digest, FileId, JoinToken, NamedFile, Node, NodeId, OperatorToken, RepoName, ResourceName,
    Sealed, Settings, Timestamp,
};

use super::{ClosedListeners, Cluster, RetiredToken, State, Table};
use crate::command::Outcome;

/// Maximum number of replaced token hashes to keep.
const MAX_RETIRED_TOKENS: usize = 1024;

/// Builds an audit payload from its pairs.
pub fn payload<const N: usize>(pairs: [(&str, String); N]) -> BTreeMap<String, String> {
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// A working copy of the state, with what must be checked before the commit.
pub struct Transaction<'a> {
    state: State,
    at: Timestamp,
    actor: &'a Actor,
    /// Documents that came with the command. A document is stored when something refers to it.
    offered: BTreeMap<Digest, Sealed>,
    /// Deployments with a change: each gets a new version.
    changed: BTreeSet<DeploymentName>,
    /// Deployments that lost a replica: their events must be pruned.
    removed_from: BTreeSet<DeploymentName>,
    /// Deployments that may need fewer blocks of addresses on a node.
    subnets_to_check: BTreeSet<(DeploymentName, NodeId)>,
    /// Deployments that may need fewer virtual addresses.
    addresses_to_check: BTreeSet<DeploymentName>,
    /// True if domains may have lost their last route.
    check_domains: bool,
    /// The usage of blocks when the transaction began.
    blocks_before: BlockCount,
}

impl<'a> Transaction<'a> {
    /// Creates a working copy for the log entry at `index`.
    pub(crate) fn begin(state: &State, index: u64, at: Timestamp, actor: &'a Actor) -> Self {
        Self {
            state: State { index, ..state.clone() },
            at,
            actor,
            offered: BTreeMap::new(),
            changed: BTreeSet::new(),
            removed_from: BTreeSet::new(),
            subnets_to_check: BTreeSet::new(),
            addresses_to_check: BTreeSet::new(),
            check_domains: false,
            blocks_before: state.blocks(),
        }
    }

    /// Returns the state inside this transaction.
    pub(crate) fn view(&self) -> &State {
        &self.state
    }
    /// Returns the time at which the command was proposed.
    pub(crate) fn at(&self) -> Timestamp {
        self.at
    }
    /// Returns the actor who proposed the command.
    pub(crate) fn actor(&self) -> &'a Actor {
        self.actor
    }

    /// Completes the changes and returns the new state.
    pub(crate) fn commit(mut self) -> State {
        self.release_unused_subnets();
        self.remove_unused_addresses();
        self.remove_unused_certificates();
        self.warn_if_few_blocks();
        for name in std::mem::take(&mut self.removed_from) {
            self.prune_events(&name);
        }
        for name in std::mem::take(&mut self.changed) {
            if let Some(row) = self.state.deployments.find(&name) {
                // The raft index never repeats, not even if a deployment is deleted and created
                // again.
                let row = Deployment { version: self.state.index, ..Deployment::clone(row) };
                self.state.deployments.put(name, Arc::new(row));
            }
        }
        self.state
    }

    /// Adds the row that exists once a cluster is initialised.
    pub(crate) fn put_cluster(&mut self, cluster: Cluster) {
        self.state.cluster = Some(Arc::new(cluster));
    }

    /// Replaces the settings and removes rows that exceed the new limits.
    pub(crate) fn put_settings(&mut self, settings: Settings) {
        let former = std::mem::replace(&mut self.state.settings, Arc::new(settings));
        if former.address_pools != self.state.settings.address_pools {
            self.state.recount_blocks();
        }
        self.trim_audit();
        let names: Vec<_> = self.state.deployments.iter().map(|(n, _)| n.clone()).collect();
        for name in names {
            self.trim_revisions(&name);
        }
    }

    /// Replaces the settings for backups.
    pub(crate) fn put_backup_settings(&mut self, settings: BackupSettings) {
        self.state.backup_settings = Arc::new(settings);
    }

    /// Replaces the settings for access to resources.
    pub(crate) fn put_access_settings(&mut self, settings: AccessSettings) {
        self.state.access_settings = Arc::new(settings);
    }

    /// Returns the floating address, the DNS records and the witnesses for a change.
    pub(crate) fn edit_edge(&mut self) -> &mut super::EdgeState {
        Arc::make_mut(&mut self.state.edge)
    }

    /// Adds, replaces or removes a Git repository.
    pub(crate) fn put_repo(&mut self, name: &RepoName, repo: Option<super::StoredRepo>) {
        match repo {
            Some(repo) => self.state.repos.put(name.clone(), Arc::new(repo)),
            None => self.state.repos.remove(name),
        };
    }

    /// Edits all Git repositories. `change` returns whether it has changed one.
    pub(crate) fn edit_repos(&mut self, change: impl Fn(&mut super::StoredRepo) -> bool) {
        for (name, repo) in self.state.repos.clone().iter() {
            let mut repo = super::StoredRepo::clone(repo);
            if change(&mut repo) {
                self.put_repo(name, Some(repo));
            }
        }
    }

    /// Replaces the setting `traefik_config`.
    pub(crate) fn put_traefik_config(&mut self, config: Option<super::StoredTraefikConfig>) {
        self.state.traefik_config = config.map(Arc::new);
    }

    /// Replaces the recorded owners of resources.
    pub(crate) fn put_owners(&mut self, owners: BTreeMap<ResourceName, DeploymentName>) {
        self.state.owners = Table::default();
        for (resource, owner) in owners {
            self.state.owners.put(resource.to_string(), Arc::new(owner));
        }
    }

    /// Adds or replaces a secret or config.
    pub(crate) fn put_file(&mut self, file: NamedFile) {
        self.state.files.put(file.id.clone(), Arc::new(file));
    }
    /// Removes a secret or config.
    pub(crate) fn remove_file(&mut self, id: &FileId) {
        self.state.files.remove(id);
    }

    /// Reserves the number of the next node. Numbers are never reused.
    pub(crate) fn next_node(&mut self) -> Option<NodeId> {
        let cluster = Arc::make_mut(self.state.cluster.as_mut()?);
        cluster.last_node += 1;
        Some(NodeId(cluster.last_node))
    }

    /// Adds or replaces a join token. Keeps at most `kept` tokens.
    pub(crate) fn put_join_token(&mut self, token: JoinToken, kept: usize) {
        self.state.join_tokens.put(token.hash, Arc::new(token));
        drop_oldest(&mut self.state.join_tokens, kept, |row| row.issued_at.0);
    }

    /// Removes all join tokens, and the outcomes of their use: a host that repeats its request must not get a number of
    /// the former cluster.
    pub(crate) fn clear_join_tokens(&mut self) {
        self.state.join_tokens = Table::default();
        let requests = self.state.requests.iter();
        let admissions =
            requests.filter(|(_, row)| matches!(row.outcome, Outcome::Admitted { .. }));
        let admissions: Vec<String> = admissions.map(|(request, _)| request.clone()).collect();
        for request in admissions {
            self.state.requests.remove(&request);
        }
    }

    /// Gives a node another number, together with everything that belongs to it. O(state).
    pub(crate) fn renumber_node(&mut self, from: NodeId, to: NodeId) {
        let replicas = self.state.replicas_on(from).map(|replica| &replica.id.deployment);
        let volumes = self.state.volumes().filter(|volume| volume.node == from);
        let deployments = replicas.chain(volumes.map(|volume| &volume.deployment));
        self.changed.extend(deployments.cloned().collect::<Vec<_>>());
        self.state.renumber_node(from, to);
    }

    /// Removes a node. Its replicas and volumes must be removed before.
    pub(crate) fn remove_node(&mut self, id: NodeId) {
        self.recheck_subnets_on(id);
        self.state.closed_listeners.remove(&id);
        self.state.inventoried_nodes.remove(&id);
        if let Some(old) = self.state.nodes.remove(&id) {
            let edge = self.edit_edge();
            edge.witnesses.remove(&old.name);
            edge.reports.remove(&id);
            self.state.node_names.remove(&old.name);
        }
    }

    /// Adds or replaces a node. Derives its status from its condition and availability.
    pub(crate) fn put_node(&mut self, mut node: Node) {
        // A witness stays cordoned, which keeps replicas, copies and images away from it.
        if node.availability == Availability::Active
            && self.state.edge.witnesses.contains(&node.name)
        {
            node.availability = Availability::Cordoned;
        }
        let node = node.settled();
        let id = node.id;
        let name = node.name.clone();
        if let Some(old) = self.state.nodes.put(id, Arc::new(node)) {
            self.state.node_names.remove(&old.name);
        }
        self.state.node_names.insert(name, id);
    }

    /// Replaces the listeners that a node cannot open.
    pub(crate) fn put_closed_listeners(&mut self, node: NodeId, closed: ClosedListeners) {
        if closed.is_empty() {
            self.state.closed_listeners.remove(&node)
        } else {
            self.state.closed_listeners.put(node, Arc::new(closed))
        };
    }

    /// Adds or replaces the token of its holder. Retires the hash of a replaced token.
    pub(crate) fn put_token(&mut self, token: OperatorToken) {
        let identity = token.identity.clone();
        let hash = token.hash;
        let old = self.state.tokens.put(identity.clone(), Arc::new(token));
        if let Some(former) = old.and_then(|t| t.hash).filter(|former| Some(*former) != hash) {
            self.state.token_hashes.remove(&former);
            let index = self.state.index;
            let row = RetiredToken { identity: identity.clone(), index };
            self.state.retired_tokens.put(former, Arc::new(row));
            drop_oldest(&mut self.state.retired_tokens, MAX_RETIRED_TOKENS, |row| row.index);
        }
        if let Some(hash) = hash {
            self.state.token_hashes.insert(hash, identity);
        }
    }
}

/// Removes the rows with the lowest `age` until at most `kept` are left.
fn drop_oldest<K: Ord + Clone, V>(table: &mut Table<K, V>, kept: usize, age: impl Fn(&V) -> u64) {
    while table.len() > kept {
        let oldest = table.iter().min_by_key(|(_, row)| age(row)).map(|(key, _)| key.clone());
        let Some(key) = oldest else { return };
        table.remove(&key);
    }
}
