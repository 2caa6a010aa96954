//! Records checks of images, starts updates, and takes and restores their safety points.

pub(super) mod data_rollback;
pub(super) mod safety_point;

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        AuditType, Deployment, DeploymentName, DeploymentPhase, Digest, RegistryBuild, Replica,
        RevisionOrigin, Rollout, RolloutPhase, Sealed, ServiceName, Timestamp, units,
    },
    pb,
};
use serde::{Deserialize, Serialize};

use self::safety_point::SafetyRequest;
use super::{
    Command, Outcome, content, generation, placing, rejection::Rejection, volumes::transfers,
};
use crate::{
    state::{
        ImageFinding, RevisionContent, RevisionUpdate, StoredRevision, Transaction, Transfer,
        payload,
        row::{Row, from_json, json},
    },
    summary::is_rolling_out,
};

/// The number of builds that a deployment remembers as rolled back.
const MAX_REJECTED_BUILDS: usize = 200;

/// Changes the images of a deployment, or what is known about them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateImages {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The change.
    pub change: ImageChange,
}

/// A change that concerns the images of a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageChange {
    /// Replaces the results of the last check.
    RecordCheck(BTreeMap<ServiceName, ImageFinding>),
    /// Records that a time of the schedule has passed without an update.
    CloseWindow {
        /// The scheduled time.
        opened_at: Timestamp,
        /// The reason, if there was something to update.
        missed: Option<String>,
    },
    /// Gives services newer builds, which wait for a safety point.
    Start {
        /// The revision that must still be the current revision.
        revision: u64,
        /// The changed services.
        services: BTreeMap<ServiceName, UpdatedService>,
    },
    /// Restores the revision and the data of a safety point.
    RollBack {
        /// The revision of the safety point.
        revision: u64,
        /// The transfers that restore its volumes.
        transfers: Vec<Transfer>,
    },
}

/// The container of a service with a newer build.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdatedService {
    /// The build.
    pub build: RegistryBuild,
    /// The platforms on which the scheduler may place it; empty for all.
    pub platforms: BTreeSet<String>,
    /// The digest of the container document.
    pub container: Digest,
    /// The container document.
    pub document: Sealed,
}

impl ImageChange {
    /// Returns the command that makes this change to a deployment.
    #[must_use]
    pub fn into_command(self, deployment: &DeploymentName) -> Command {
        Command::UpdateImages(Box::new(UpdateImages {
            deployment: deployment.clone(),
            change: self,
        }))
    }
}

impl UpdateImages {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let name = &self.deployment;
        let row = content::find_deployment(tx.view(), name)?;
        let now = tx.at();

        match &self.change {
            ImageChange::RecordCheck(findings) => {
                safety_point::forget_expired(tx, name);
                tx.edit_updates(name, |record| {
                    record.checked_at = Some(now);
                    record.findings.clone_from(findings);
                    if findings.values().all(|finding| finding.candidate.is_none()) {
                        record.missed = None;
                    }
                });
                Ok(Outcome::Done)
            }
            ImageChange::CloseWindow { opened_at, missed } => {
                tx.edit_updates(name, |record| {
                    record.last_window = *opened_at;
                    record.missed.clone_from(missed);
                });
                Ok(Outcome::Done)
            }
            ImageChange::Start { revision, services } => {
                refuse_unsettled(&row, *revision)?;
                data_rollback::refuse_while_open(tx.view(), name)?;
                start(tx, &row, services)
            }
            ImageChange::RollBack { revision, transfers } => {
                data_rollback::begin(tx, name, *revision, transfers)
            }
        }
    }
}

fn refuse_unsettled(row: &Deployment, revision: u64) -> Result<(), Rejection> {
    let name = &row.name;
    content::refuse_deleting(row)?;
    if row.phase == DeploymentPhase::Stopped {
        return Err(Rejection::conflict(format!("{name} is stopped"))
            .hint(format!("run `jaco start {name}` first")));
    }
    if row.revision != revision || is_rolling_out(row) {
        return Err(Rejection::conflict(format!("{name} is being changed"))
            .hint(format!("try again after `jaco wait {name} --for running`")));
    }
    Ok(())
}

fn start(
    tx: &mut Transaction<'_>,
    row: &Deployment,
    services: &BTreeMap<ServiceName, UpdatedService>,
) -> Result<Outcome, Rejection> {
    let name = &row.name;
    let previous = content::in_force(tx.view(), row)?;
    let unscaled = tx.view().revision_before_scaling(name, row.revision).unwrap_or(&previous);
    let (base, base_origin) = unscaled.manifest_origin();

    let mut next = RevisionContent::of(&previous);
    let mut documents = BTreeMap::new();
    let mut builds = BTreeMap::new();
    for (service, updated) in services {
        let planned = next.services.get_mut(service);
        let planned = planned.ok_or_else(|| content::no_service(name, service))?;
        planned.container = updated.container;
        planned.schedule.image_platforms.clone_from(&updated.platforms);
        documents.insert(updated.container, updated.document.clone());
        builds.insert(service.clone(), updated.build.clone());
    }

    safety_point::request(tx, name, SafetyRequest::Explicit)?;
    tx.offer_documents(&documents);
    let number = content::put_in_force(tx, row.clone(), next, RevisionOrigin::Apply);
    generation::renew_failed(tx, name, |service| services.contains_key(service));
    tx.edit_updates(name, |record| {
        record.missed = None;
        record.rejected.retain(|old| builds.values().all(|new| new.digest != old.digest));
    });

    tx.edit_histories(|history| {
        if history.volume.deployment == *name {
            history.rejected.retain(|old| builds.values().all(|new| new.digest != *old));
        }
    });

    let images = builds.iter().map(|(service, build)| format!("{service}={}", build.digest));
    let facts = [
        ("deployment", name.to_string()),
        ("revision", number.to_string()),
        ("images", units::join(images)),
    ];
    tx.audit(AuditType::ImageUpdate, payload(facts));

    edit_revision(tx, name, number, |revision| {
        revision.commit.clone_from(&previous.commit);
        revision.translated_with = previous.translated_with;
        revision.update = Some(RevisionUpdate { base, base_origin, builds, is_abandoned: false });
    });
    Ok(Outcome::Revision { number, changed: true })
}

fn edit_revision(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    number: u64,
    edit: impl FnOnce(&mut StoredRevision),
) {
    if let Some(stored) = tx.view().stored_revision(name, number) {
        let mut revision = StoredRevision::clone(stored);
        edit(&mut revision);
        tx.put_revision(name, revision);
    }
}

/// Adjusts the updates of a deployment that has just got a new revision.
pub(super) fn follow_revision(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    origin: RevisionOrigin,
) {
    match origin {
        RevisionOrigin::Apply | RevisionOrigin::Scale => safety_point::extend(tx, name),
        RevisionOrigin::Rollback(restored) | RevisionOrigin::AutoRollback(restored) => {
            reject_builds(tx, name, restored);
            safety_point::cancel(tx, name);
        }
    }
}

/// Remembers the builds that a rollback has undone, so that no update installs them again.
fn reject_builds(tx: &mut Transaction<'_>, name: &DeploymentName, restored: u64) {
    let state = tx.view().clone();
    let pending = state.updates(name).pending.as_ref();
    for revision in state.stored_revisions(name).filter(|revision| revision.number > restored) {
        let Some(update) = revision.update.as_ref().filter(|update| !update.is_abandoned) else {
            continue;
        };

        // A full disk or a rate limit is no fault of the image.
        let mut created =
            state.replicas_of(name).filter(|replica| replica.revision == revision.number);
        let is_abandoned = pending.is_some_and(|pending| revision.number > pending.point.revision)
            || created.any(|replica| replica.observed.pull_failures > 0);
        if is_abandoned {
            let update = Some(RevisionUpdate { is_abandoned, ..update.clone() });
            edit_revision(tx, name, revision.number, |revision| revision.update = update);
            continue;
        }

        tx.edit_updates(name, |record| {
            for build in update.builds.values() {
                record.rejected.retain(|known| known.digest != build.digest);
                record.rejected.push(build.clone());
            }
            record.rejected.drain(..record.rejected.len().saturating_sub(MAX_REJECTED_BUILDS));
        });
    }
}

/// Records the end of a transfer that belongs to a safety point.
pub(super) fn follow_transfer(tx: &mut Transaction<'_>, ended: &Transfer) {
    if let Some(volume) = ended.volumes.first() {
        safety_point::record_result(tx, &volume.deployment, ended);
        data_rollback::record_result(tx, &volume.deployment, ended);
    }
}

/// Adjusts a deployment to a restored cluster, which has no transfers.
pub(crate) fn interrupt_safety_points(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let reason = || Some("the cluster was restored meanwhile".to_owned());
    tx.edit_updates(name, |record| {
        if let Some(pending) = &mut record.pending {
            pending.failure = reason();
        }
        if let Some(rollback) = &mut record.rollback {
            rollback.transfers.clear();
            rollback.failure = reason();
        }
    });
}

/// Starts a rollout from a revision, even if no replica differs. Clients wait for its end.
fn open_rollout(tx: &mut Transaction<'_>, row: &Deployment, from: u64) {
    let rollout = Rollout {
        from,
        to: row.revision,
        phase: RolloutPhase::Rolling,
        started_at: tx.at(),
        ended_at: None,
        last_step: BTreeMap::new(),
        failures: BTreeMap::new(),
        reason: None,
    };
    tx.put_deployment(Deployment { rollout: Some(rollout), ..row.clone() });
}

/// Takes a replica of an undone version out of service immediately, instead of step by step. With
/// `in_place`, it gets the current version of its service if it can.
pub(in crate::command) fn withdraw_replica(
    tx: &mut Transaction<'_>,
    replica: &Replica,
    in_place: bool,
) {
    // A sidecar may just have followed its main replica.
    if tx.view().replica(&replica.id).is_none_or(|row| **row != *replica) {
        return;
    }

    let is_handled = if replica.tick.is_some() {
        transfers::remove_run(tx, replica, "its version was rolled back").is_ok()
    } else {
        in_place
            && !tx.view().lacks_volume(replica, &BTreeMap::new())
            && generation::advance(tx, replica).is_ok()
    };
    if !is_handled {
        placing::remove(tx, replica);
    }
}

impl Row for UpdateImages {
    type Message = pb::UpdateImages;

    fn write(&self) -> pb::UpdateImages {
        pb::UpdateImages { deployment: self.deployment.to_string(), change: json(&self.change) }
    }

    fn read(m: pb::UpdateImages) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            change: from_json("change", &m.change)?,
        })
    }
}
