//! Records where volumes are and what they are called: as an apply or a node has found them, or as an operator says.

mod rows;

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::{
    error::ErrorCode,
    model::{
        AuditType, DeploymentName, Digest, FILE_VOLUME_PREFIX, Intent, NodeId, PreviewSpec,
        Replica, ReplicaState, StorageName, VolumeKind, VolumeRef, volume_location,
    },
};

use super::{
    data_loss,
    earlier_versions::{self, EarlierVersion},
    leftovers,
    selection::{refuse_split_service, remove_with_main, select},
};
use crate::{
    command::{
        ApplyDeployment, Outcome, delete,
        modes::renew_lease,
        rejection::Rejection,
        traefik::record_translation,
        updates::safety_point::{self, SafetyRequest},
        volumes,
    },
    state::{
        InactiveServices, RevisionContent, Rules, State, StorageCondition, Transaction, Transfer,
        VolumeRecord, key_in_revision, list_claims, payload,
    },
};

/// The detail of the `conflict` with which an apply is refused that must be admitted again,
/// because the volumes or the stored documents have changed since.
pub const STORAGE_CHANGED: &str = "storage_changed";

/// Applies a manifest together with the volumes that were found for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyWithVolumes {
    /// The manifest.
    pub apply: ApplyDeployment,
    /// The volumes that nodes have, and that the state lacks or has on the wrong node.
    pub volumes: Vec<VolumeRecord>,
    /// The `name` in the compose file for which a volume stands from now on, by its own name.
    pub aliases: BTreeMap<StorageName, StorageName>,
    /// Digest of the facts on which the choice of storage relied.
    pub basis: Digest,
    /// The services of inactive profiles.
    pub inactive: Option<InactiveServices>,
    /// The preview that the deployment is, if any.
    pub preview: Option<PreviewSpec>,
    /// Digest of the `traefik_config` with which its labels were translated, if it has such routes.
    pub translated_with: Option<Digest>,
    /// The stack of a Git repository from which the manifest comes.
    pub source: Option<crate::command::CommitSource>,
    /// The decision about a safety point.
    pub safety_point: Option<SafetyRequest>,
    /// The versions that the kept data of a deleted deployment has had, the oldest first.
    pub earlier: Vec<EarlierVersion>,
}

/// Records what a node has found out about its volumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordVolumes {
    /// The node.
    pub node: NodeId,
    /// Volumes that the state lacks.
    pub found: Vec<VolumeRecord>,
    /// The names of recorded volumes that exist, each with true if JACO has not created it.
    pub confirmed: BTreeMap<StorageName, bool>,
    /// True if `found` contains the volumes that the node had before it joined.
    pub is_inventory: bool,
}

/// Records that volumes are on a node. Their services move there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptVolumes {
    /// The volumes on that node.
    pub volumes: Vec<VolumeRecord>,
}

/// Removes the row of a volume and leaves its data alone. If services wait for its restore, they start empty instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgetVolume {
    /// Its name on the node.
    pub name: StorageName,
    /// The node.
    pub node: NodeId,
    /// True if the node still has the volume.
    pub is_present: bool,
}

impl ApplyDeployment {
    /// Returns the digest of the facts on which the choice of its storage relies.
    pub fn storage_basis(&self, state: &State) -> Digest {
        let chosen = self.services.values().flat_map(|(schedule, _)| &schedule.volumes);
        let claims = list_claims(&self.networks, &self.routes);
        state.storage_basis(&self.deployment, &chosen.collect(), &claims)
    }
}

impl ApplyWithVolumes {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        if self.apply.storage_basis(tx.view()) != self.basis {
            let message = format!(
                "another change has affected the volumes, networks or domains of {}",
                self.apply.deployment
            );
            return Err(Rejection::conflict(message).with(STORAGE_CHANGED, true));
        }
        if let Some(source) = &self.source {
            source.check(tx.view(), &self.apply.deployment)?;
        }
        renew_lease(tx, &self.apply.deployment, self.preview.as_ref())?;
        for record in &self.volumes {
            check_node(tx.view(), record.volume.node)?;
            tx.put_volume_record(keep_findings(tx.view(), record));
        }
        earlier_versions::revive(tx, &self.apply.deployment, &self.earlier);
        let active = tx.view().active_revision(&self.apply.deployment);
        // Another apply may have brought the same content since the admission.
        let is_new = active.is_some_and(|revision| {
            RevisionContent::of(revision) != self.apply.content(Some(revision))
        });
        if let Some(request) = self.safety_point
            && (is_new || request == SafetyRequest::Declined)
        {
            safety_point::request(tx, &self.apply.deployment, request)?;
        }
        let outcome = self.apply.apply(tx)?;
        tx.put_inactive_services(&self.apply.deployment, self.inactive.clone());
        record_translation(tx, &self.apply.deployment, self.translated_with);
        match &self.source {
            Some(source) => source.record(tx, &self.apply.deployment)?,
            None => crate::command::repos::release_orphan(tx, &self.apply.deployment),
        }
        // Under earlier rules, a spare turns the volume beside it into a spare too.
        let skips_spares = tx.view().follows(Rules::V0_1_4);
        for record in self.volumes.iter().filter(|record| !(record.spare && skips_spares)) {
            select(tx, record);
        }
        name_volumes(tx, &self.apply.deployment);
        confirm_bindings(tx, &self.apply.deployment);
        for (name, alias) in &self.aliases {
            tx.set_alias(&self.apply.deployment, name, alias);
        }
        Ok(outcome)
    }
}

/// Returns whether no manifest says what a volume is called, so that its name may be a guess.
pub(super) fn is_unclaimed(state: &State, record: &VolumeRecord) -> bool {
    state.follows(Rules::V0_1_3) && state.volume_users(record).next().is_none()
}

/// Records that a manifest mounts provisional volumes.
fn confirm_bindings(tx: &mut Transaction<'_>, deployment: &DeploymentName) {
    let state = tx.view().clone();
    for record in state.volume_records().filter(|record| record.volume.deployment == *deployment) {
        if record.is_provisional && !is_unclaimed(&state, record) {
            let confirmed = VolumeRecord { is_provisional: false, ..VolumeRecord::clone(record) };
            tx.put_volume_record(confirmed);
        }
    }
}

/// Returns a row from an admission with the identity that the state has learned meanwhile.
fn keep_findings(state: &State, admitted: &VolumeRecord) -> VolumeRecord {
    let mut record = admitted.clone();
    if let Some(old) = state.volume_record(&record.volume.name, record.volume.node) {
        record.lineage.clone_from(&old.lineage);
        record.is_marked = old.is_marked;
        record.directory.clone_from(&old.directory);
        record.check = old.check;
    }
    record
}

/// Returns whether a restored cluster is about to create a volume, which its services have not used yet.
fn is_only_planned(state: &State, name: &StorageName) -> bool {
    let is_restored = state.incarnation() > 0 && state.follows(Rules::V0_1_4);
    is_restored
        && !state.is_awaited_volume(name)
        && state.used_volume(name).is_some_and(|row| !row.confirmed)
}

impl RecordVolumes {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        check_node(tx.view(), self.node)?;
        for record in &self.found {
            let name = &record.volume.name;
            if record.volume.node != self.node {
                continue;
            }
            if let Some(known) = tx.view().volume_record(name, self.node) {
                // A replica may have taken up a volume that an earlier version of it had dropped.
                let is_resumed = !self.is_inventory && !known.volume.removing && !known.spare;
                if is_resumed && tx.view().follows(Rules::V0_1_4) {
                    volumes::restore_anonymous_volume(tx, &record.volume);
                }
                continue;
            }
            let is_file = name.starts_with(FILE_VOLUME_PREFIX);
            // Replicas on several nodes may have written to their copies of a file.
            let spare = tx.view().volume(name).is_some() && (self.is_inventory || !is_file);
            // If the volume stood for another `name`, the cluster has forgotten that with the node.
            let is_provisional = tx.view().volume_kind(record) == VolumeKind::Named
                && is_unclaimed(tx.view(), record);
            let was_planned = self.is_inventory && is_only_planned(tx.view(), name);
            let spare = spare && !was_planned;
            let row = VolumeRecord { spare, is_provisional, ..record.clone() };
            tx.put_volume_record(row.clone());
            if was_planned {
                select(tx, &row);
            }
            volumes::restore_anonymous_volume(tx, &record.volume);
            if is_file {
                volumes::bind_to_file(tx, record);
                name_volumes(tx, &record.volume.deployment);
            }
        }
        for (name, adopted) in &self.confirmed {
            let Some(old) = tx.view().volume_record(name, self.node) else { continue };
            let key = tx.view().volume_key(old);
            let adopted = *adopted && !old.volume.removing;
            tx.put_volume_record(VolumeRecord {
                key,
                adopted,
                confirmed: true,
                ..VolumeRecord::clone(old)
            });
        }
        if self.is_inventory {
            tx.mark_inventoried(self.node);
        }
        Ok(Outcome::Done)
    }
}

impl AdoptVolumes {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        for record in &self.volumes {
            let name = &record.volume.name;
            let node = record.volume.node;
            check_node(tx.view(), node)?;
            let has_volume = |t: &&Transfer| {
                !t.has_ended()
                    && !t.operation.is_standing_copy()
                    && t.all_volumes().any(|volume| volume.name == *name)
            };
            if let Some(transfer) = tx.view().transfers().find(has_volume) {
                return Err(super::transfers::refuse_busy(transfer));
            }
            if tx.view().volume_on(name, node).is_some_and(|volume| volume.removing) {
                return Err(Rejection::conflict(format!("volume {name} is being removed")));
            }

            let record = &continue_lineage(tx, record);
            tx.put_volume_record(record.clone());
            select(tx, record);
            audit(tx, record, AuditType::VolumeAdopt);
        }
        for record in &self.volumes {
            refuse_split_service(tx.view(), record)?;
        }
        Ok(Outcome::Done)
    }
}

/// Gives an adopted volume the lineage that it had on its node, unless that data was missing. A
/// mark on its disk overrules this, because the row is not marked.
fn continue_lineage(tx: &Transaction<'_>, adopted: &VolumeRecord) -> VolumeRecord {
    let old = tx.view().volume_record(&adopted.volume.name, adopted.volume.node);
    let lineage = match old {
        Some(old) if old.has_data() && adopted.condition != StorageCondition::Missing => {
            old.lineage.clone()
        }
        _ => tx.begin_lineage(adopted),
    };
    // Only an operator who adopts the volume in use has been told that it is ahead.
    let check = old.filter(|old| old.spare).map(|old| old.check).unwrap_or_default();
    VolumeRecord {
        lineage,
        check,
        is_marked: false,
        condition: StorageCondition::Present,
        ..adopted.clone()
    }
}

impl ForgetVolume {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        if let Some(VolumeRef { id, deployment, .. }) = tx
            .view()
            .backup_status(&self.name)
            .filter(|s| !s.awaited_by.is_empty())
            .map(|s| s.volume.clone())
        {
            tx.stop_awaiting_restore(|volume| volume.name == self.name);
            let facts = payload([("deployment", deployment.to_string()), ("volume", id.into())]);
            tx.audit(AuditType::VolumeForget, facts);
            return Ok(Outcome::Done);
        }
        let Some(record) = tx.view().volume_record(&self.name, self.node).cloned() else {
            return Ok(Outcome::Done);
        };
        let id = tx.view().volume_id(&record);
        let mounts =
            |r: &&Arc<Replica>| r.intent == Intent::Run && tx.view().mounts_volume(r, &self.name);
        let users: Vec<_> = tx.view().replicas_on(self.node).filter(mounts).cloned().collect();
        let is_active = |replica: &&Arc<Replica>| {
            // If the volume is present, a replica that has crashed or failed still depends on its data.
            let is_idle = if self.is_present {
                replica.is_completed()
            } else {
                replica.observed.state == ReplicaState::Pending || replica.has_ended()
            };
            replica.observed.container.is_some() && !is_idle
        };
        if let Some(replica) = users.iter().find(is_active) {
            let hint = format!("run `jaco stop {}` first", replica.id.deployment);
            return Err(
                Rejection::conflict(format!("replica {} uses volume {id}", replica.id)).hint(hint)
            );
        }
        if record.confirmed {
            data_loss::record_loss(
                tx,
                &[Arc::clone(&record)],
                "was forgotten",
                self.is_present.then_some(self.node),
            );
        }
        audit(tx, &record, AuditType::VolumeForget);
        if self.is_present {
            tx.edit_history(&record.data_lineage(), |history| history.is_forgotten = true);
        }
        // The scheduler chooses their node again.
        users
            .iter()
            .filter(|replica| !replica.is_completed())
            .for_each(|replica| remove_with_main(tx, replica));
        leftovers::remove_volume(tx, &self.name, self.node);
        // Otherwise the node would report the volume again.
        tx.mark_inventoried(self.node);
        delete::finish(tx, &record.volume.deployment);
        Ok(Outcome::Done)
    }
}

pub(super) fn check_node(state: &State, node: NodeId) -> Result<(), Rejection> {
    let unknown = || Rejection::new(ErrorCode::UnknownNode, format!("there is no node {node}"));
    state.node(node).map(drop).ok_or_else(unknown)
}

fn audit(tx: &mut Transaction<'_>, record: &VolumeRecord, audit_type: AuditType) {
    let facts = payload([
        ("deployment", record.volume.deployment.to_string()),
        ("volume", tx.view().volume_id(record).into()),
        ("node", tx.view().node_name(record.volume.node).to_string()),
    ]);
    tx.audit(audit_type, facts);
}

/// Stores the names by which the active revision knows the volumes of a deployment. A volume that had such a name before
/// is known by its location from then on.
pub(in crate::command) fn name_volumes(tx: &mut Transaction<'_>, deployment: &DeploymentName) {
    let state = tx.view();
    let Some(revision) = state.active_revision(deployment) else {
        return;
    };
    if !state.follows(Rules::V0_1_2) {
        return;
    }
    let used = revision.services.values().flat_map(|service| &service.schedule.volumes);
    let keys: BTreeMap<&StorageName, String> =
        used.filter_map(|name| Some((name, key_in_revision(revision, name)?))).collect();
    let renamed = state
        .volume_records()
        .filter(|record| record.volume.deployment == *deployment)
        .filter_map(|record| {
            let name = &record.volume.name;
            let is_taken = || keys.values().any(|key| *key == record.key);
            let key = keys
                .get(name)
                .cloned()
                .or_else(|| is_taken().then(|| volume_location(name).to_owned()))?;
            (key != record.key).then(|| VolumeRecord { key, ..VolumeRecord::clone(record) })
        });
    for record in renamed.collect::<Vec<_>>() {
        tx.put_volume_record(record);
    }
}
