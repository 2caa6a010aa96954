//! Combines batches of status rows into one view.

use std::collections::BTreeMap;

use jaco_model::model::{
    CertificateSummary, DeploymentName, DeploymentStatus, ReplicaId, ReplicaStatus, ServiceName,
};

use crate::StatusBatch;

/// Deployments, replicas and certificates at one log index.
///
/// Batches arrive in rounds. The view changes only at the end of a round, marked by `synced`, so it never shows half of
/// a change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatusView {
    deployments: BTreeMap<DeploymentName, DeploymentStatus>,
    replicas: BTreeMap<ReplicaId, ReplicaStatus>,
    certificates: BTreeMap<String, CertificateSummary>,
    index: u64,
    stale: bool,
    synced: bool,
    staged: Vec<StatusBatch>,
    replace: bool,
}

impl StatusView {
    /// Adds a batch. Returns true when the view changed.
    pub fn apply(&mut self, batch: StatusBatch) -> bool {
        let complete = batch.synced;
        self.staged.push(batch);
        if !complete {
            return false;
        }
        if std::mem::take(&mut self.replace) {
            self.deployments.clear();
            self.replicas.clear();
            self.certificates.clear();
        }
        for batch in std::mem::take(&mut self.staged) {
            self.apply_rows(batch);
        }
        self.synced = true;
        true
    }

    fn apply_rows(&mut self, batch: StatusBatch) {
        for name in batch.removed_deployments {
            self.deployments.remove(&name);
        }
        for id in batch.removed_replicas {
            self.replicas.remove(&id);
        }
        for domain in batch.removed_certificates {
            self.certificates.remove(&domain);
        }
        for row in batch.certificates {
            self.certificates.insert(row.domain.clone(), row);
        }
        for row in batch.deployments {
            self.deployments.insert(row.name.clone(), row);
        }
        for row in batch.replicas {
            self.replicas.insert(row.id.clone(), row);
        }
        self.index = batch.index;
        self.stale = batch.stale;
    }

    /// Prepares for a new stream: its first round replaces everything.
    pub fn restart(&mut self) {
        self.staged.clear();
        self.replace = true;
    }

    /// Returns true after the first complete round.
    #[must_use]
    pub const fn is_synced(&self) -> bool {
        self.synced
    }

    /// Returns the log index of the rows.
    #[must_use]
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// Returns true when the answering node had no leader, so the rows may be old.
    #[must_use]
    pub const fn is_stale(&self) -> bool {
        self.stale
    }

    /// Returns the deployments, sorted by name.
    pub fn deployments(&self) -> impl ExactSizeIterator<Item = &DeploymentStatus> {
        self.deployments.values()
    }

    /// Returns a deployment.
    #[must_use]
    pub fn deployment(&self, name: &DeploymentName) -> Option<&DeploymentStatus> {
        self.deployments.get(name)
    }

    /// Returns the replicas, sorted by id.
    pub fn replicas(&self) -> impl ExactSizeIterator<Item = &ReplicaStatus> {
        self.replicas.values()
    }

    /// Returns the certificates of the requested deployments, sorted by domain.
    pub fn certificates(&self) -> impl ExactSizeIterator<Item = &CertificateSummary> {
        self.certificates.values()
    }

    /// Returns the certificate of a domain.
    #[must_use]
    pub fn certificate(&self, domain: &str) -> Option<&CertificateSummary> {
        self.certificates.get(domain)
    }

    /// Returns the replicas of a deployment or of one of its services.
    pub fn replicas_of<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        service: Option<&'a ServiceName>,
    ) -> impl Iterator<Item = &'a ReplicaStatus> {
        self.replicas.values().filter(move |r| {
            r.id.deployment == *deployment && service.is_none_or(|s| r.id.service == *s)
        })
    }
}
