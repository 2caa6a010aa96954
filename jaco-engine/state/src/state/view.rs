//! Reads rows and indexes of the state.

use std::{collections::BTreeSet, ops::Bound, sync::Arc};

use jaco_model::model::{
    AccessSettings, AuditEvent, BackupSettings, Deployment, DeploymentName, Digest, FileId,
    Identity, Intent, JoinToken, NamedFile, Node, NodeId, NodeName, OperatorToken, Protocol,
    Replica, ReplicaEvent, ReplicaId, RouteDefinition, Sealed, ServiceName, Settings, Slot,
    StorageName, Volume,
};

use super::{Cluster, State, StoredRevision, StoredService, StoredTraefikConfig};
use crate::command::Outcome;

impl State {
    /// Returns the raft index of the last applied entry.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }
    /// Returns the same state at a later raft index, after an entry that changed nothing.
    #[must_use]
    pub fn at_index(&self, index: u64) -> Self {
        Self { index, ..self.clone() }
    }
    /// Returns the outcome of a client request that was already applied.
    #[must_use]
    pub fn remembered(&self, request: &str) -> Option<&Outcome> {
        self.requests.find(request).map(|row| &row.outcome)
    }
    /// Returns the cluster; absent before init.
    #[must_use]
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref()
    }
    /// Returns the cluster-wide settings.
    #[must_use]
    pub fn settings(&self) -> &Arc<Settings> {
        &self.settings
    }
    /// Returns the cluster-wide settings for backups.
    #[must_use]
    pub fn backup_settings(&self) -> &Arc<BackupSettings> {
        &self.backup_settings
    }
    /// Returns the settings for access to resources.
    #[must_use]
    pub fn access_settings(&self) -> &Arc<AccessSettings> {
        &self.access_settings
    }
    /// Returns every setting with its value as text.
    #[must_use]
    pub fn setting_entries(&self) -> std::collections::BTreeMap<&'static str, String> {
        let newer =
            self.backup_settings.entries().into_iter().chain(self.access_settings.entries());
        let traefik = (StoredTraefikConfig::KEY, self.describe_traefik_config());
        let newer = newer.chain(self.monitoring.settings.entries()).chain([traefik]);
        let newer = newer.chain(self.update_settings.entries());
        newer.chain(self.edge.settings.entries()).chain(self.settings.entries()).collect()
    }
    /// Members in order of their numbers.
    pub fn nodes(&self) -> impl DoubleEndedIterator<Item = &Arc<Node>> {
        self.nodes.iter().map(|(_, n)| n)
    }
    /// Returns a member by number.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.find(&id)
    }
    /// Returns a member by name.
    #[must_use]
    pub fn node_named(&self, name: &NodeName) -> Option<&Arc<Node>> {
        self.node_names.get(name).and_then(|id| self.nodes.find(id))
    }
    /// Returns the number of replicas that a node must run.
    #[must_use]
    pub fn load(&self, node: NodeId) -> u32 {
        self.load.get(&node).copied().unwrap_or(0)
    }
    /// Secrets and configs of the cluster, by kind and name.
    pub fn files(&self) -> impl DoubleEndedIterator<Item = &Arc<NamedFile>> {
        self.files.iter().map(|(_, f)| f)
    }
    /// Returns a secret or config of the cluster.
    #[must_use]
    pub fn file(&self, id: &FileId) -> Option<&Arc<NamedFile>> {
        self.files.find(id)
    }
    /// Returns the services that use a secret or config by the revisions in force.
    pub fn users_of(&self, id: &FileId) -> impl Iterator<Item = (&DeploymentName, &ServiceName)> {
        self.deployments().flat_map(move |deployment| {
            let services = self.active_revision(&deployment.name).map(|r| r.services.iter());
            let using = move |service: &StoredService| service.schedule.files.contains(id);
            services
                .into_iter()
                .flatten()
                .filter(move |(_, service)| using(service))
                .map(|(name, _)| (&deployment.name, name))
        })
    }
    /// Returns the operator tokens by holder, revoked ones included.
    pub fn tokens(&self) -> impl DoubleEndedIterator<Item = &Arc<OperatorToken>> {
        self.tokens.iter().map(|(_, t)| t)
    }
    /// Returns the holder of a token with this hash. The token may be revoked, expired or replaced.
    #[must_use]
    pub fn token_holder(&self, hash: &Digest) -> Option<&Identity> {
        self.token_hashes
            .get(hash)
            .or_else(|| self.retired_tokens.find(hash).map(|retired| &retired.identity))
    }
    /// Looks up a presented token by its hash. O(log n).
    ///
    /// The caller must still compare the hash in constant time and check expiry and revocation.
    #[must_use]
    pub fn token_of_hash(&self, hash: &Digest) -> TokenMatch<'_> {
        if let Some(token) = self.token_hashes.get(hash).and_then(|id| self.tokens.find(id)) {
            return TokenMatch::Known(token);
        }
        match self.retired_tokens.find(hash) {
            Some(retired) => TokenMatch::Retired(&retired.identity),
            None => TokenMatch::Unknown,
        }
    }
    /// Returns a join token by the hash of its secret.
    #[must_use]
    pub fn join_token(&self, hash: &Digest) -> Option<&Arc<JoinToken>> {
        self.join_tokens.find(hash)
    }
    /// Returns the token of a holder.
    #[must_use]
    pub fn token(&self, identity: &Identity) -> Option<&Arc<OperatorToken>> {
        self.tokens.find(identity)
    }
    /// Returns a sealed container document.
    #[must_use]
    pub fn document(&self, digest: &Digest) -> Option<&Sealed> {
        self.documents.find(digest).map(|d| &d.sealed)
    }
    /// Deployments by name.
    pub fn deployments(&self) -> impl DoubleEndedIterator<Item = &Arc<Deployment>> {
        self.deployments.iter().map(|(_, d)| d)
    }
    /// Returns a deployment.
    #[must_use]
    pub fn deployment(&self, name: &DeploymentName) -> Option<&Arc<Deployment>> {
        self.deployments.find(name)
    }
    /// Returns a kept revision of a deployment.
    #[must_use]
    pub fn stored_revision(
        &self,
        name: &DeploymentName,
        number: u64,
    ) -> Option<&Arc<StoredRevision>> {
        self.revisions.find(&(name.clone(), number))
    }
    /// Returns the revision in force of a deployment.
    #[must_use]
    pub fn active_revision(&self, name: &DeploymentName) -> Option<&Arc<StoredRevision>> {
        self.deployment(name).and_then(|d| self.stored_revision(name, d.revision))
    }
    /// Returns the kept revisions of a deployment, oldest first.
    pub fn stored_revisions(
        &self,
        name: &DeploymentName,
    ) -> impl DoubleEndedIterator<Item = &Arc<StoredRevision>> {
        self.revisions.range((name.clone(), 0)..=(name.clone(), u64::MAX)).map(|(_, r)| r)
    }
    /// Returns a service of the revision in force.
    #[must_use]
    pub fn active_service(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&StoredService> {
        self.active_revision(deployment).and_then(|r| r.services.get(service))
    }
    /// Returns the services that are sidecars of a main service in the revision in force.
    #[must_use]
    pub fn sidecar_services(&self, name: &DeploymentName, main: &ServiceName) -> Vec<ServiceName> {
        let services = self.active_revision(name).into_iter().flat_map(|r| &r.services);
        let sidecars = services.filter(|(_, s)| s.schedule.beside.as_ref() == Some(main));
        sidecars.map(|(name, _)| name.clone()).collect()
    }
    /// Returns the main replica that a sidecar belongs to. Returns `None` if the revision in force no
    /// longer attaches its service to that main service.
    #[must_use]
    pub fn main_replica_id<'a>(&self, replica: &'a Replica) -> Option<&'a ReplicaId> {
        let main = &replica.beside.as_ref()?.replica;
        let planned = self.active_service(&replica.id.deployment, &replica.id.service);
        planned.is_none_or(|p| p.schedule.beside.as_ref() == Some(&main.service)).then_some(main)
    }
    /// Returns the sidecars that belong to a replica. O(services of its stored revisions).
    #[must_use]
    pub fn sidecars_of(&self, main: &ReplicaId) -> Vec<Arc<Replica>> {
        let services = self.stored_revisions(&main.deployment).flat_map(|r| &r.services);
        let sidecars = services.filter(|(_, s)| s.schedule.beside.as_ref() == Some(&main.service));
        let names: BTreeSet<&ServiceName> = sidecars.map(|(name, _)| name).collect();
        let id = |service: &ServiceName| ReplicaId { service: service.clone(), ..main.clone() };
        let made = |r: &&Arc<Replica>| self.main_replica_id(r) == Some(main);
        names.into_iter().filter_map(|s| self.replica(&id(s))).filter(made).cloned().collect()
    }
    /// Returns the main replica of a sidecar, if it must run and is on the same node.
    #[must_use]
    pub fn main_replica_of(&self, replica: &Replica) -> Option<&Arc<Replica>> {
        let main = self.replica(&replica.beside.as_ref()?.replica)?;
        Some(main).filter(|l| l.intent == Intent::Run && l.node == replica.node)
    }
    /// Returns whether a replica has the content of its service in the revision in force.
    #[must_use]
    pub fn is_current(&self, replica: &Replica) -> bool {
        self.active_service(&replica.id.deployment, &replica.id.service)
            .is_some_and(|s| s.container == replica.container && s.epoch == replica.epoch)
    }
    /// Returns whether only an operator starts a replica again. A node goes on restarting a failed
    /// replica whose policy has no limit, also while it is cut off.
    pub(crate) fn has_ended_for_good(&self, replica: &Replica) -> bool {
        let service = self.service_of_replica(replica);
        service.map_or(replica.has_ended(), |planned| planned.schedule.has_ended(replica))
    }
    /// Returns the service definition that applies to a replica: the active revision's if the
    /// replica is current, otherwise its own revision's while it exists. A task has its own.
    #[must_use]
    pub fn service_of_replica(&self, replica: &Replica) -> Option<&StoredService> {
        let id = &replica.id;
        if let Some(task) = self.task(id) {
            return Some(&task.planned);
        }
        let present = self.active_service(&id.deployment, &id.service);
        if present.is_some() && self.is_current(replica) {
            return present;
        }
        self.stored_revision(&id.deployment, replica.revision)
            .and_then(|r| r.services.get(&id.service))
            .or(present)
    }
    /// Returns all replicas, ordered by deployment, service and slot.
    pub fn replicas(&self) -> impl DoubleEndedIterator<Item = &Arc<Replica>> {
        self.replicas.iter().map(|(_, r)| r)
    }
    /// Returns a replica.
    #[must_use]
    pub fn replica(&self, id: &ReplicaId) -> Option<&Arc<Replica>> {
        self.replicas.find(id)
    }
    /// Replicas of a deployment, ordered by service and slot. O(its replicas).
    pub fn replicas_of<'a>(
        &'a self,
        deployment: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a Arc<Replica>> {
        let first = ReplicaId { deployment: deployment.clone(), ..lowest_replica_id() };
        self.replicas
            .range((Bound::Included(first), Bound::Unbounded))
            .map(|(_, r)| r)
            .take_while(move |r| r.id.deployment == *deployment)
    }
    /// Replicas of a service, ordered by slot. O(its replicas).
    pub fn replicas_of_service<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a Arc<Replica>> {
        let first = ReplicaId {
            deployment: deployment.clone(),
            service: service.clone(),
            slot: Slot::Index(0),
        };
        self.replicas
            .range((Bound::Included(first), Bound::Unbounded))
            .map(|(_, r)| r)
            .take_while(move |r| r.id.deployment == *deployment && r.id.service == *service)
    }
    /// Replicas of a node. O(its replicas).
    pub fn replicas_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Replica>> {
        self.replicas_by_node
            .range((Bound::Included((node, lowest_replica_id())), Bound::Unbounded))
            .take_while(move |(n, _)| *n == node)
            .filter_map(|(_, id)| self.replicas.find(id))
    }
    /// Replicas of a deployment on a node. O(result).
    pub fn replicas_of_on<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        node: NodeId,
    ) -> impl Iterator<Item = &'a Arc<Replica>> {
        let first = ReplicaId { deployment: deployment.clone(), ..lowest_replica_id() };
        self.replicas_by_node
            .range((Bound::Included((node, first)), Bound::Unbounded))
            .take_while(move |(n, id)| *n == node && id.deployment == *deployment)
            .filter_map(|(_, id)| self.replicas.find(id))
    }
    /// Volumes of the container engines and their nodes, by engine name.
    pub fn volumes(&self) -> impl DoubleEndedIterator<Item = &Arc<Volume>> {
        self.volume_records().map(|record| &record.volume)
    }
    /// Returns a volume by its engine name. If services use one on several nodes, returns the first node's.
    #[must_use]
    pub fn volume(&self, engine_name: &StorageName) -> Option<&Arc<Volume>> {
        self.volume_records_named(engine_name)
            .find(|record| !record.spare)
            .map(|record| &record.volume)
    }
    /// Returns a volume of the engine on one node.
    #[must_use]
    pub fn volume_on(&self, engine_name: &StorageName, node: NodeId) -> Option<&Arc<Volume>> {
        self.volume_record(engine_name, node).map(|record| &record.volume)
    }
    /// Volumes that a deployment created.
    pub fn volumes_of<'a>(
        &'a self,
        deployment: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a Arc<Volume>> {
        self.volumes().filter(move |v| v.deployment == *deployment)
    }
    /// Returns the replica events, oldest first.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = &Arc<ReplicaEvent>> {
        self.events.iter().map(|(_, e)| e)
    }
    /// Events with a higher sequence than this, oldest first.
    pub fn events_after(&self, sequence: u64) -> impl Iterator<Item = &Arc<ReplicaEvent>> {
        self.events.range((Bound::Excluded(sequence), Bound::Unbounded)).map(|(_, e)| e)
    }
    /// Returns the stored events of one replica, oldest first. The replica may no longer exist.
    pub fn events_of<'a>(
        &'a self,
        replica: &'a ReplicaId,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<ReplicaEvent>> {
        self.events_by_replica
            .range((replica.clone(), 0)..=(replica.clone(), u64::MAX))
            .filter_map(|(_, sequence)| self.events.find(sequence))
    }
    /// Returns the audit events with a higher sequence than this, oldest first.
    pub fn audit_after(&self, sequence: u64) -> impl Iterator<Item = &Arc<AuditEvent>> {
        self.audit.range((Bound::Excluded(sequence), Bound::Unbounded)).map(|(_, e)| e)
    }
    /// Returns the deployment that owns a (domain, path).
    #[must_use]
    pub fn route_owner(&self, domain: &str, path: &str) -> Option<&DeploymentName> {
        self.routes.get(&(domain.to_owned(), path.to_owned()))
    }
    /// Routes in force of a domain, with the deployments that own them.
    pub fn active_routes_of_domain<'a>(
        &'a self,
        domain: &'a str,
    ) -> impl Iterator<Item = (&'a DeploymentName, &'a RouteDefinition)> {
        self.routes
            .range((domain.to_owned(), String::new())..)
            .take_while(move |((d, _), _)| d == domain)
            .filter_map(|((domain, path), owner)| {
                let revision = self.active_revision(owner)?;
                let mut routes = revision.routes.iter();
                let route = routes.find(|r| r.domain == *domain && r.path == *path)?;
                Some((owner, route))
            })
    }
    /// Returns the deployment that publishes a port.
    #[must_use]
    pub fn port_owner(&self, port: u16, protocol: Protocol) -> Option<&DeploymentName> {
        self.ports.get(&(port, protocol))
    }
}

/// The result of looking up a presented token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenMatch<'a> {
    /// A token in the table: it may be revoked or expired.
    Known(&'a Arc<OperatorToken>),
    /// A token that was replaced by a newer one of this holder.
    Retired(&'a Identity),
    /// Never issued, or replaced so long ago that its hash is deleted.
    Unknown,
}

/// Returns an ID that sorts before or equal to every replica ID: names start with a letter or digit, and `0` sorts
/// first.
pub(super) fn lowest_replica_id() -> ReplicaId {
    ReplicaId {
        deployment: DeploymentName::new("0").expect("`0` is a DNS label"),
        service: ServiceName::new("0").expect("`0` is a service name"),
        slot: Slot::Index(0),
    }
}
