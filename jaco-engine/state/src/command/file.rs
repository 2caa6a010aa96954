//! Changes secrets and configs of the cluster. New content restarts only the services that use it.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::{
    convert::{InvalidMessage, parse},
    error::ErrorCode,
    model::{
        AuditKind, Deployment, DeploymentName, DeploymentPhase, FileId, NamedFile, Sealed,
        ServiceName,
    },
    pb,
};

use super::{Outcome, rejection::Rejection, restart};
use crate::{
    registry_login::registry_of,
    state::{
        RevisionContent, Rules, State, StoredRevision, Transaction, needed_revisions, payload,
        row::{Row, required},
    },
};

/// Maximum number of secrets and configs of a cluster.
const MAX_FILES: usize = 10_000;

/// Sets the content of a secret or config of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetFile {
    /// Kind and name.
    pub id: FileId,
    /// The encrypted content.
    pub content: Sealed,
    /// Size of the content in bytes.
    pub size: u64,
    /// Globs of the deployments that may use it; empty means every one.
    pub deployments: Vec<String>,
}

/// Deletes a secret or config of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteFile {
    /// Kind and name.
    pub id: FileId,
}

impl SetFile {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let present = tx.view().file(&self.id).cloned();
        if present.is_none() && tx.view().files.len() >= MAX_FILES {
            let message = format!("a cluster has at most {MAX_FILES} secrets and configs");
            return Err(Rejection::new(ErrorCode::ValidationFailed, message));
        }
        let same = present.as_ref().is_some_and(|p| p.content == self.content);
        let version = present.as_ref().map_or(0, |p| p.version) + u64::from(!same);
        tx.put_file(NamedFile {
            id: self.id.clone(),
            content: self.content.clone(),
            size: self.size,
            deployments: self.deployments.clone(),
            version,
            created_at: present.as_ref().map_or(tx.at(), |p| p.created_at),
            updated_at: present.as_ref().filter(|_| same).map_or(tx.at(), |p| p.updated_at),
        });
        if let Some(registry) = login_at(tx.view(), &self.id, &self.deployments) {
            let facts = payload([("registry", registry.to_owned())]);
            tx.audit(AuditKind::RegistryCredentialUpsert, facts);
            return Ok(Outcome::Done);
        }
        let mut facts = payload([
            ("kind", self.id.kind.to_string()),
            ("name", self.id.name.to_string()),
            ("version", version.to_string()),
        ]);
        if !self.deployments.is_empty() {
            facts.insert("deployments".to_owned(), self.deployments.join(", "));
        }
        if !same {
            let rolled = self.roll(tx)?;
            if !rolled.is_empty() {
                facts.insert("rolled".to_owned(), rolled.join(", "));
            }
        }
        tx.audit(AuditKind::SecretUpsert, facts);
        Ok(Outcome::Done)
    }

    /// Recreates the containers of the services that use it. Returns these as
    /// `<deployment>/<service>`.
    fn roll(&self, tx: &mut Transaction<'_>) -> Result<Vec<String>, Rejection> {
        let mut users: BTreeMap<DeploymentName, BTreeSet<ServiceName>> = BTreeMap::new();
        for (deployment, service) in tx.view().users_of(&self.id) {
            users.entry(deployment.clone()).or_default().insert(service.clone());
        }
        let mut rolled = Vec::new();
        for (name, services) in users {
            let Some(deployment) = tx.view().deployment(&name).cloned() else { continue };
            if matches!(deployment.phase, DeploymentPhase::Deleting { .. }) {
                continue;
            }
            restart::roll(tx, &deployment, |service| services.contains(service))?;
            rolled.extend(services.iter().map(|service| format!("{name}/{service}")));
        }
        Ok(rolled)
    }
}

impl DeleteFile {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let Some(present) = tx.view().file(&self.id).cloned() else {
            return Err(not_found(&self.id));
        };
        let users: BTreeSet<String> = tx
            .view()
            .deployments()
            .filter(|d| needed(tx.view(), d).any(|r| uses(r, &self.id)))
            .map(|d| d.name.to_string())
            .collect();
        if !users.is_empty() {
            let users = users.into_iter().collect::<Vec<_>>().join(", ");
            return Err(Rejection::conflict(format!(
                "{} {} is used by {users}",
                self.id.kind, self.id.name
            ))
            .with("used_by", users)
            .hint("apply the deployments without it first"));
        }
        tx.remove_file(&self.id);
        if let Some(registry) = login_at(tx.view(), &self.id, &present.deployments) {
            let facts = payload([("registry", registry.to_owned())]);
            tx.audit(AuditKind::RegistryCredentialRemove, facts);
            return Ok(Outcome::Done);
        }
        tx.audit(
            AuditKind::SecretRemove,
            payload([("kind", self.id.kind.to_string()), ("name", self.id.name.to_string())]),
        );
        Ok(Outcome::Done)
    }
}

/// Returns the registry of a secret that is a login. Earlier versions know only secrets, and every node must write the same
/// events.
fn login_at<'a>(state: &State, id: &FileId, patterns: &'a [String]) -> Option<&'a str> {
    registry_of(id, patterns).filter(|_| state.follows(Rules::V0_1_1))
}

/// Returns the revision in force and those that a rollout may go back to.
fn needed<'s>(
    state: &'s State,
    deployment: &'s Deployment,
) -> impl Iterator<Item = &'s StoredRevision> {
    let numbers = needed_revisions(deployment).into_iter();
    numbers.filter_map(|n| state.stored_revision(&deployment.name, n)).map(|r| &**r)
}

fn uses(revision: &StoredRevision, id: &FileId) -> bool {
    revision.services.values().any(|s| s.schedule.files.contains(id))
}

fn not_found(id: &FileId) -> Rejection {
    let message = format!("the cluster has no {} named {}", id.kind, id.name);
    Rejection::new(ErrorCode::SecretNotFound, message)
}

/// Refuses content whose services use a secret or config that the cluster does not have.
pub(super) fn refuse_missing(state: &State, content: &RevisionContent) -> Result<(), Rejection> {
    let mut used = content.services.values().flat_map(|s| &s.schedule.files);
    match used.find(|id| state.file(id).is_none()) {
        Some(id) => Err(not_found(id)),
        None => Ok(()),
    }
}

impl Row for SetFile {
    type Message = pb::SetFile;
    fn write(&self) -> pb::SetFile {
        pb::SetFile {
            id: self.id.to_string(),
            content: Some(self.content.write()),
            size: self.size,
            deployments: self.deployments.clone(),
        }
    }
    fn read(m: pb::SetFile) -> Result<Self, InvalidMessage> {
        Ok(Self {
            id: parse("id", &m.id)?,
            content: Sealed::read(required("content", m.content)?)?,
            size: m.size,
            deployments: m.deployments,
        })
    }
}

impl Row for DeleteFile {
    type Message = pb::DeleteFile;
    fn write(&self) -> pb::DeleteFile {
        pb::DeleteFile { id: self.id.to_string() }
    }
    fn read(m: pb::DeleteFile) -> Result<Self, InvalidMessage> {
        Ok(Self { id: parse("id", &m.id)? })
    }
}
