//! Deletes deployments: at once if there are no replicas, otherwise with the last replica.

use std::sync::Arc;

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        AuditKind, Deployment, DeploymentName, DeploymentPhase, FILE_VOLUME_PREFIX, Identity,
        Replica, RevisionOrigin, StorageName, Volume,
    },
    pb,
};

use super::{
    Outcome, content,
    rejection::Rejection,
    volumes::{leftovers, owners, records::name_volumes, removal::user_in, trash},
};
use crate::state::{
    RestoreCheck, RevisionContent, Rules, State, StoredRevision, Transaction, VolumeRecord,
    payload, row::Row,
};

/// Deletes a deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteDeployment {
    /// The deployment.
    pub deployment: DeploymentName,
    /// Also deletes its volumes.
    pub volumes: bool,
}

impl DeleteDeployment {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        if self.volumes {
            restore_for_volumes(tx, &self.deployment);
        }
        let deployment = content::find_deployment(tx.view(), &self.deployment)?;
        tx.pin_protection(&self.deployment);
        super::updates::safety_point::discard_copies(tx, &self.deployment);
        let mut volumes: Vec<_> = tx
            .view()
            .volumes_of(&self.deployment)
            .filter(|v| !v.external)
            .filter(|v| {
                !self.volumes || (other_user(tx.view(), v).is_none() && !is_adopted(tx.view(), v))
            })
            .map(|v| v.name.clone())
            .collect();
        volumes.dedup();
        if self.volumes {
            for volume in tx.view().volumes_of(&self.deployment).cloned().collect::<Vec<_>>() {
                trash::note_deleter(tx, &volume);
            }
        }
        let asked = deployment.phase == DeploymentPhase::Deleting { volumes: true };
        let phase = DeploymentPhase::Deleting { volumes: self.volumes || asked };
        if deployment.phase != phase {
            let rollout = deployment.rollout.clone().filter(|r| r.ended_at.is_some());
            tx.put_deployment(Deployment { phase, rollout, ..Deployment::clone(&deployment) });
            tx.audit(
                AuditKind::Delete,
                payload([
                    ("deployment", self.deployment.to_string()),
                    ("volumes", self.volumes.to_string()),
                ]),
            );
        }
        finish(tx, &self.deployment);
        Ok(Outcome::Deleted { volumes })
    }
}

/// Returns whether a deleted deployment has left volumes that JACO may remove.
pub fn has_left_volumes(state: &State, name: &DeploymentName) -> bool {
    state.deployment(name).is_none()
        && state.volumes_of(name).any(|volume| !volume.external && !is_adopted(state, volume))
}

/// Returns whether JACO has taken a volume over. Deleting its deployment leaves such a volume.
fn is_adopted(state: &State, volume: &Volume) -> bool {
    state.volume_record(&volume.name, volume.node).is_some_and(|record| record.adopted)
}

/// Returns whether a volume has appeared after the command that deletes its deployment, for example
/// with a host that joins again. That command has not named it.
fn has_come_later(state: &State, volume: &Volume) -> bool {
    let Some(record) = state.volume_record(&volume.name, volume.node) else { return false };
    let is_named = record.disposal.deleted_by.is_some() || volume.removing;

    // Nodes report these some time after a replica has begun to use them.
    let is_of_replica = volume.name.starts_with(FILE_VOLUME_PREFIX)
        || state.is_anonymous(&state.volume_ref(record));
    let is_disposable = is_of_replica || state.preview(&volume.deployment).is_some();

    state.follows(Rules::V0_1_3) && !is_named && !is_disposable
}

/// Returns the check of a volume that the end of a preview must leave alone, because it may have
/// other data than the preview's, and no person has named it.
fn find_unnamed_check(state: &State, volume: &Volume) -> Option<RestoreCheck> {
    let record = state.volume_record(&volume.name, volume.node)?;
    let is_named = record.disposal.deleted_by.as_ref().is_some_and(|by| *by != Identity::system());
    let is_of_preview = state.preview(&volume.deployment).is_some() && !volume.removing;
    (is_of_preview && !is_named && record.has_data() && !state.is_expendable(record))
        .then_some(record.check)
}

/// Returns whether all members can remove the volumes of a deleted deployment.
pub(super) fn can_remove_left_volumes(state: &State) -> bool {
    state.follows(Rules::V0_1_1)
}

/// Restores a deleted deployment without content if it has left volumes, so that they are removed like those of any
/// other. Does nothing while there are members of an earlier version, which would not do the same.
fn restore_for_volumes(tx: &mut Transaction<'_>, name: &DeploymentName) {
    if has_left_volumes(tx.view(), name) && can_remove_left_volumes(tx.view()) {
        let row = content::new_deployment(name, tx.at());
        content::put_in_force(tx, row, RevisionContent::default(), RevisionOrigin::Apply);
    }
}

/// Keeps the volumes whose removal has not ended. Deployments that are being deleted are still deleted.
pub fn keep_volumes(tx: &mut Transaction<'_>) {
    let is_deleted =
        |record: &&Arc<VolumeRecord>| record.volume.removing || record.disposal.is_purged;
    let records: Vec<_> = tx.view().volume_records().filter(is_deleted).cloned().collect();
    for record in records {
        trash::cancel_removal(tx, &record.volume);
    }
    let with_volumes = |d: &Deployment| d.phase == DeploymentPhase::Deleting { volumes: true };
    let deleting: Vec<_> = tx.view().deployments().filter(|d| with_volumes(d)).cloned().collect();
    for deployment in deleting {
        let phase = DeploymentPhase::Deleting { volumes: false };
        tx.put_deployment(Deployment { phase, ..Deployment::clone(&deployment) });
    }
    finish_all(tx);
}

/// Continues all deletions. Needed when replicas or volumes were removed with their node.
pub(super) fn finish_all(tx: &mut Transaction<'_>) {
    let deleting = |d: &Deployment| matches!(d.phase, DeploymentPhase::Deleting { .. });
    let names: Vec<_> =
        tx.view().deployments().filter(|d| deleting(d)).map(|d| d.name.clone()).collect();
    for name in &names {
        finish(tx, name);
    }
}

/// Returns whether a deployment uses a volume that belongs to another one, for example as an external volume.
pub fn has_other_user(state: &State, volume: &Volume) -> bool {
    state.deployments().any(|other| is_other_user(state, other, volume))
}

/// Returns another deployment that uses a volume. Members of an earlier version mark the volume for removal nevertheless,
/// so there is none while there are any.
fn other_user(state: &State, volume: &Volume) -> Option<DeploymentName> {
    let user = state.deployments().find(|other| is_other_user(state, other, volume));
    user.filter(|_| can_remove_left_volumes(state)).map(|other| other.name.clone())
}

fn is_other_user(state: &State, other: &Deployment, volume: &Volume) -> bool {
    let is_deleted = matches!(other.phase, DeploymentPhase::Deleting { .. });
    if other.name == volume.deployment
        || is_deleted
        || !state.has_volume_on(&volume.name, volume.node)
    {
        return false;
    }
    let mut revisions = usable_revisions(state, other);
    let is_named = revisions.any(|revision| user_in(revision, &volume.name).is_some());
    if !is_named {
        return false;
    }
    let mounts = |replica: &Arc<Replica>| {
        replica.id.deployment == other.name && state.mounts_volume(replica, &volume.name)
    };
    // It may have a volume of this name on another node, with other data.
    let is_used = |namesake: &Arc<Volume>| {
        namesake.name == volume.name && state.has_volume_on(&namesake.name, namesake.node)
    };
    state.replicas_on(volume.node).any(mounts) || !state.volumes_of(&other.name).any(is_used)
}

/// Returns the revision in force of a deployment and, while a rollout runs, the one that returns if it fails.
fn usable_revisions<'a>(
    state: &'a State,
    deployment: &'a Deployment,
) -> impl Iterator<Item = &'a Arc<StoredRevision>> {
    let rollout = deployment.rollout.as_ref().filter(|rollout| rollout.ended_at.is_none());
    let numbers = [Some(deployment.revision), rollout.map(|rollout| rollout.from)];
    numbers
        .into_iter()
        .flatten()
        .filter_map(move |number| state.stored_revision(&deployment.name, number))
}

/// Returns whether a deployment declares a volume as external. JACO never removes such a volume.
fn is_external(state: &State, deployment: &DeploymentName, volume: &StorageName) -> bool {
    let deployment = state.deployment(deployment);
    let revisions = deployment.into_iter().flat_map(|row| usable_revisions(state, row));
    let mut specs = revisions.flat_map(|revision| revision.volumes.values());
    specs.any(|spec| spec.external && spec.engine_name == *volume)
}

/// Continues a deletion whose replicas are gone: deletes the volumes, then the deployment. A volume that another
/// deployment uses belongs to that one from now on.
pub(super) fn finish(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let Some(deployment) = tx.view().deployment(name).cloned() else { return };
    let DeploymentPhase::Deleting { volumes } = deployment.phase else { return };
    if tx.view().replicas_of(name).next().is_some() {
        return;
    }
    if volumes {
        let rows: Vec<_> = tx.view().volumes_of(name).cloned().collect();
        let users: Vec<_> = rows.iter().map(|volume| other_user(tx.view(), volume)).collect();
        let mut waits = false;
        for (volume, user) in rows.into_iter().zip(users) {
            if let Some(user) = user {
                let external = volume.external || is_external(tx.view(), &user, &volume.name);
                let deployment = user.clone();
                trash::cancel_removal(
                    tx,
                    &Volume { deployment, external, ..Volume::clone(&volume) },
                );
                name_volumes(tx, &user);
                continue;
            }
            if volume.external {
                leftovers::remove_volume(tx, &volume.name, volume.node);
                continue;
            }
            if is_adopted(tx.view(), &volume) || has_come_later(tx.view(), &volume) {
                continue;
            }
            match find_unnamed_check(tx.view(), &volume) {
                Some(RestoreCheck::Due) => {
                    waits = true;
                    continue;
                }
                Some(_) => continue,
                None => waits = true,
            }
            if !volume.removing {
                trash::begin_removal(tx, &volume);
            }
        }
        if waits {
            return;
        }
    }
    super::updates::safety_point::outlive_deployment(tx, name);
    tx.remove_deployment(name);
    owners::settle_owners(tx, name);
}

impl Row for DeleteDeployment {
    type Message = pb::DeleteDeployment;
    fn write(&self) -> pb::DeleteDeployment {
        pb::DeleteDeployment { deployment: self.deployment.to_string(), volumes: self.volumes }
    }
    fn read(m: pb::DeleteDeployment) -> Result<Self, InvalidMessage> {
        Ok(Self { deployment: parse("deployment", &m.deployment)?, volumes: m.volumes })
    }
}

#[cfg(test)]
mod tests;
