//! Defines the revisions of a deployment and their content. An apply brings the content, and a rollback restores it.

use std::collections::BTreeMap;

use jaco_model::model::{
    Actor, Digest, GitCommit, NetworkName, NetworkSpec, RevisionOrigin, RouteDefinition,
    ServiceDefinition, ServiceName, Timestamp, VolumeName, VolumeSpec,
};

/// A service of a revision: its schedule and the digest of its sealed container document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredService {
    /// The part for the scheduler.
    pub schedule: ServiceDefinition,
    /// Digest of the container document. A replica with another digest is replaced.
    pub container: Digest,
    /// Rises with every `jaco restart`. A replica with a lower value is replaced.
    pub epoch: u64,
}

impl StoredService {
    /// Creates a service that has never been restarted.
    #[must_use]
    pub fn new(schedule: ServiceDefinition, container: Digest) -> Self {
        Self { schedule, container, epoch: 0 }
    }

    /// Replaces its epoch.
    #[must_use]
    pub fn with_epoch(self, epoch: u64) -> Self {
        Self { epoch, ..self }
    }
}

/// One version of a deployment's content. It never changes; old revisions are deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRevision {
    /// Its number, which is higher than those of all earlier revisions of the deployment: 1, 2, 3, …, and a much higher
    /// one after the cluster was restored from a backup.
    pub number: u64,
    /// Its cause.
    pub origin: RevisionOrigin,
    /// Its author.
    pub actor: Actor,
    /// The time at which it was proposed.
    pub at: Timestamp,
    /// Services by name.
    pub services: BTreeMap<ServiceName, StoredService>,
    /// Networks in use.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// Volumes in use.
    pub volumes: BTreeMap<VolumeName, VolumeSpec>,
    /// Routes.
    pub routes: Vec<RouteDefinition>,
    /// Email address of the ACME account for its certificates; absent means the cluster's.
    pub acme_email: Option<String>,
    /// The commit from which its content comes.
    pub commit: Option<GitCommit>,
    /// Present if it differs from the previous revision only in newer builds of the same tags.
    pub update: Option<super::RevisionUpdate>,
    /// The update that this automatic rollback has undone, until the next apply.
    pub(crate) undone: Option<UndoneUpdate>,
    /// Digest of the `traefik_config` with which its labels were translated, if it has such routes.
    /// It is not content: an apply that yields the same routes updates it in place.
    pub(crate) translated_with: Option<Digest>,
}

/// An update that has failed and was rolled back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UndoneUpdate {
    pub(crate) revision: u64,
    pub(crate) reason: String,
}

impl StoredRevision {
    /// Returns the number and the cause of the revision that has brought its manifest. An update of
    /// images changes neither.
    pub(crate) fn manifest_origin(&self) -> (u64, RevisionOrigin) {
        self.update
            .as_ref()
            .map_or((self.number, self.origin), |update| (update.base, update.base_origin))
    }

    pub(crate) fn new(
        number: u64,
        origin: RevisionOrigin,
        actor: Actor,
        at: Timestamp,
        content: RevisionContent,
    ) -> Self {
        let RevisionContent { services, networks, volumes, routes, acme_email } = content;
        Self {
            number,
            origin,
            actor,
            at,
            services,
            networks,
            volumes,
            routes,
            acme_email,
            commit: None,
            update: None,
            undone: None,
            translated_with: None,
        }
    }
}

/// The part of a deployment that revisions store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RevisionContent {
    pub(crate) services: BTreeMap<ServiceName, StoredService>,
    pub(crate) networks: BTreeMap<NetworkName, NetworkSpec>,
    pub(crate) volumes: BTreeMap<VolumeName, VolumeSpec>,
    pub(crate) routes: Vec<RouteDefinition>,
    pub(crate) acme_email: Option<String>,
}

impl RevisionContent {
    /// Returns the content of a revision.
    pub(crate) fn of(revision: &StoredRevision) -> Self {
        Self {
            services: revision.services.clone(),
            networks: revision.networks.clone(),
            volumes: revision.volumes.clone(),
            routes: revision.routes.clone(),
            acme_email: revision.acme_email.clone(),
        }
    }
}
