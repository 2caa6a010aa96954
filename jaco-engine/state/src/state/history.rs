//! Groups the stored revisions of a deployment into versions, and decides how long revisions are kept.
//!
//! An apply begins a version. Revisions that scale it, restore it or apply it again belong to it.

use std::sync::Arc;

use jaco_model::model::{Deployment, DeploymentName, RevisionOrigin, Rollout, ServiceName};

use super::{Rules, State, StoredRevision, StoredService, UndoneUpdate, needed_revisions};

/// A stored revision and its version.
#[derive(Debug)]
pub(crate) struct HistoryEntry<'a> {
    pub(crate) revision: &'a Arc<StoredRevision>,
    /// The revision that began the version.
    pub(crate) applied: &'a Arc<StoredRevision>,
}

impl State {
    /// Returns the stored revisions of a deployment with their versions, oldest first.
    pub(crate) fn history(&self, name: &DeploymentName) -> Vec<HistoryEntry<'_>> {
        let mut history: Vec<HistoryEntry<'_>> = Vec::new();
        for revision in self.stored_revisions(name) {
            let former = match revision.origin {
                RevisionOrigin::Apply | RevisionOrigin::Scale => history.last(),
                // If the restored revision is gone, the last one before it belongs to the same version.
                RevisionOrigin::Rollback(restored) | RevisionOrigin::AutoRollback(restored) => {
                    history.iter().rfind(|entry| entry.revision.number <= restored)
                }
            };
            // An apply of the same files only undoes scalings.
            let continues = |former: &&HistoryEntry<'_>| {
                revision.origin != RevisionOrigin::Apply
                    || has_same_content(former.applied, revision)
            };
            let applied = former.filter(continues).map_or(revision, |former| former.applied);
            history.push(HistoryEntry { revision, applied });
        }
        history
    }

    /// Returns a revision or, if it only scales another one, the last one before it that does not.
    #[doc(hidden)]
    #[must_use]
    pub fn revision_before_scaling(
        &self,
        name: &DeploymentName,
        number: u64,
    ) -> Option<&Arc<StoredRevision>> {
        let mut earlier = self.stored_revisions(name).rev().filter(|r| r.number <= number);
        earlier.find(|revision| revision.origin != RevisionOrigin::Scale)
    }

    /// Returns the update that an automatic rollback has undone, unless the operator has applied files
    /// or rolled back since. A restart or scaling does not make up for it.
    pub(crate) fn find_undone_update(&self, deployment: &Deployment) -> Option<UndoneUpdate> {
        let applied = self.revision_before_scaling(&deployment.name, deployment.revision)?;
        if !matches!(applied.origin, RevisionOrigin::AutoRollback(_)) {
            return None;
        }

        // The rollout also knows if the rollback has failed, and is the only record of 0.1.2.
        let is_rollback =
            |rollout: &&Rollout| rollout.from < applied.number && rollout.to >= applied.number;
        let of_rollout = deployment.rollout.as_ref().filter(is_rollback).and_then(|rollout| {
            Some(UndoneUpdate { revision: rollout.from, reason: rollout.reason.clone()? })
        });
        of_rollout.or_else(|| applied.undone.clone())
    }

    /// Returns the revisions of a deployment to delete, oldest first.
    ///
    /// The last ones are kept, and also the first and the last one of as many versions: a program may scale a service many
    /// times a day, and that must not push out other content.
    pub(super) fn surplus_revisions(&self, deployment: &Deployment) -> Vec<u64> {
        let limit = self.settings.revision_retention as usize;
        let mut kept = needed_revisions(deployment);
        kept.extend(self.list_saved_revisions(&deployment.name));
        let numbers: Vec<u64> = self.stored_revisions(&deployment.name).map(|r| r.number).collect();
        let excess = numbers.len().saturating_sub(limit);
        if excess == 0 {
            return Vec::new();
        }
        if !self.follows(Rules::V0_1_1) {
            return numbers.into_iter().filter(|n| !kept.contains(n)).take(excess).collect();
        }
        kept.extend(&numbers[excess..]);
        let history = self.history(&deployment.name);
        // An automatic rollback is the only trace of the failure of the revisions before it.
        let is_rollback = |entry: &HistoryEntry<'_>| {
            matches!(entry.revision.origin, RevisionOrigin::AutoRollback(_))
        };
        let versions = history.chunk_by(|entry, next| {
            entry.applied.number == next.applied.number && !is_rollback(next)
        });
        let ends = versions.rev().take(limit).flat_map(|version| [version.first(), version.last()]);
        kept.extend(ends.flatten().map(|entry| entry.revision.number));
        numbers.into_iter().filter(|n| !kept.contains(n)).collect()
    }
}

/// Returns whether two revisions have the same content. Epochs only count restarts.
pub fn has_same_content(one: &StoredRevision, other: &StoredRevision) -> bool {
    // Names all fields, so that a new one must be considered here.
    let StoredRevision {
        number: _,
        origin: _,
        actor: _,
        at: _,
        services,
        networks,
        volumes,
        routes,
        acme_email,
        undone: _,
        translated_with: _,
        commit: _,
        update: _,
    } = one;
    let has_service = |(name, service): (&ServiceName, &StoredService)| {
        other.services.get(name).is_some_and(|other| {
            (service.container, &service.schedule) == (other.container, &other.schedule)
        })
    };
    services.len() == other.services.len()
        && services.iter().all(has_service)
        && *networks == other.networks
        && *volumes == other.volumes
        && *routes == other.routes
        && *acme_email == other.acme_email
}
