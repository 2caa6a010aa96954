//! The released forms of revisions and services, and earlier names of this module's items. Only released programs use them.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use jaco_model::model::{
    DeploymentName, PlannedService, Replica, ReplicaId, Revision, RouteDefinition, RouteSpec,
    ServiceName,
};

use super::{RevisionContent, State, StoredRevision, StoredService};

/// The released form of a row, which is derived when a program first asks for it.
///
/// Released methods return references, so the row must own their result. It is not a part of the row's value.
pub(super) struct ReleasedForm<T>(OnceLock<T>);

pub(super) type ReleasedRevision = ReleasedForm<Arc<Revision>>;
pub(super) type ReleasedService = ReleasedForm<Box<PlannedService>>;

impl<T> Default for ReleasedForm<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

// Rows in the state never change, but their clones do. A clone therefore derives its own form.
impl<T> Clone for ReleasedForm<T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<T> PartialEq for ReleasedForm<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for ReleasedForm<T> {}

impl<T> fmt::Debug for ReleasedForm<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl StoredService {
    fn to_released(&self) -> PlannedService {
        let schedule = self.schedule.clone().into();
        PlannedService { schedule, container: self.container, epoch: self.epoch }
    }

    fn as_released(&self) -> &PlannedService {
        self.released.0.get_or_init(|| Box::new(self.to_released()))
    }
}

impl From<&PlannedService> for StoredService {
    fn from(service: &PlannedService) -> Self {
        Self::new(service.schedule.clone().into(), service.container).with_epoch(service.epoch)
    }
}

impl StoredRevision {
    fn to_released(&self) -> Revision {
        let services = self.services.iter();
        Revision {
            number: self.number,
            origin: self.origin,
            actor: self.actor.clone(),
            at: self.at,
            services: services
                .map(|(name, service)| (name.clone(), service.to_released()))
                .collect(),
            networks: self.networks.clone(),
            volumes: self.volumes.clone(),
            routes: self.routes.iter().cloned().map(RouteSpec::from).collect(),
            acme_email: self.acme_email.clone(),
        }
    }

    fn as_released(&self) -> &Arc<Revision> {
        self.released.0.get_or_init(|| Arc::new(self.to_released()))
    }
}

impl From<&Revision> for StoredRevision {
    fn from(revision: &Revision) -> Self {
        let services = revision.services.iter();
        let routes = revision.routes.iter().cloned();
        let content = RevisionContent {
            services: services.map(|(name, service)| (name.clone(), service.into())).collect(),
            networks: revision.networks.clone(),
            volumes: revision.volumes.clone(),
            routes: routes.map(RouteDefinition::from_spec_or_deny).collect(),
            acme_email: revision.acme_email.clone(),
        };
        Self::new(revision.number, revision.origin, revision.actor.clone(), revision.at, content)
    }
}

impl State {
    /// Does the same as [`Self::stored_revision`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `stored_revision`")]
    #[doc(hidden)]
    pub fn revision(&self, name: &DeploymentName, number: u64) -> Option<&Arc<Revision>> {
        Some(self.stored_revision(name, number)?.as_released())
    }

    /// Does the same as [`Self::active_revision`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `active_revision`")]
    #[doc(hidden)]
    pub fn revision_in_force(&self, name: &DeploymentName) -> Option<&Arc<Revision>> {
        Some(self.active_revision(name)?.as_released())
    }

    /// Does the same as [`Self::stored_revisions`], with the released types.
    #[deprecated(since = "0.1.3", note = "use `stored_revisions`")]
    #[doc(hidden)]
    pub fn revisions(
        &self,
        name: &DeploymentName,
    ) -> impl DoubleEndedIterator<Item = &Arc<Revision>> {
        self.stored_revisions(name).map(|revision| revision.as_released())
    }

    /// Does the same as [`Self::active_service`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `active_service`")]
    #[doc(hidden)]
    pub fn service(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&PlannedService> {
        self.active_service(deployment, service).map(StoredService::as_released)
    }

    /// Does the same as [`Self::service_of_replica`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `service_of_replica`")]
    #[doc(hidden)]
    pub fn service_of(&self, replica: &Replica) -> Option<&PlannedService> {
        self.service_of_replica(replica).map(StoredService::as_released)
    }

    /// Does the same as [`Self::active_routes_of_domain`], with the released types.
    #[deprecated(since = "0.1.3", note = "use `active_routes_of_domain`")]
    #[doc(hidden)]
    pub fn routes_of_domain<'a>(
        &'a self,
        domain: &'a str,
    ) -> impl Iterator<Item = (&'a DeploymentName, &'a RouteSpec)> {
        self.active_routes_of_domain(domain).filter_map(|(owner, route)| {
            let mut specs = self.active_revision(owner)?.as_released().routes.iter();
            let spec = specs.find(|spec| spec.domain == route.domain && spec.path == route.path)?;
            Some((owner, spec))
        })
    }

    /// Former name of [`Self::sidecar_services`].
    #[must_use]
    #[deprecated(since = "0.1.1", note = "renamed to `sidecar_services`")]
    #[doc(hidden)]
    pub fn companions(&self, name: &DeploymentName, main: &ServiceName) -> Vec<ServiceName> {
        self.sidecar_services(name, main)
    }

    /// Former name of [`Self::main_replica_id`].
    #[must_use]
    #[deprecated(since = "0.1.1", note = "renamed to `main_replica_id`")]
    #[doc(hidden)]
    pub fn goes_with<'a>(&self, replica: &'a Replica) -> Option<&'a ReplicaId> {
        self.main_replica_id(replica)
    }

    /// Former name of [`Self::sidecars_of`].
    #[must_use]
    #[deprecated(since = "0.1.1", note = "renamed to `sidecars_of`")]
    #[doc(hidden)]
    pub fn followers(&self, main: &ReplicaId) -> Vec<Arc<Replica>> {
        self.sidecars_of(main)
    }

    /// Former name of [`Self::main_replica_of`].
    #[must_use]
    #[deprecated(since = "0.1.1", note = "renamed to `main_replica_of`")]
    #[doc(hidden)]
    pub fn lead_of(&self, replica: &Replica) -> Option<&Arc<Replica>> {
        self.main_replica_of(replica)
    }
}
