//! Passes volumes to the deployments that write to them, so that the writers' rules apply.

use jaco_model::model::{DeploymentName, StorageName, Volume, VolumeCopy};

use super::records::name_volumes;
use crate::state::{Rules, Transaction, VolumeRecord, is_anonymous_name, is_host_path};

/// Passes on the abandoned volumes that a deployment has owned, or to which it writes.
pub(in crate::command) fn settle_owners(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let state = tx.view().clone();
    if !state.follows(Rules::V0_1_4) {
        return;
    }

    let services = state.active_revision(name).into_iter().flat_map(|r| r.services.values());
    let written = Vec::from_iter(services.flat_map(|service| service.schedule.written_data()));
    // Nobody else can name an anonymous volume, and some deployments have thousands.
    let named = state.volume_records().filter(|record| !is_anonymous_name(&record.volume.name));
    for record in named {
        if record.volume.deployment == *name || written.contains(&&record.volume.name) {
            pass_on(tx, record);
        }
    }
}

/// Gives a volume to its heir, if it has one.
pub(super) fn pass_on(tx: &mut Transaction<'_>, record: &VolumeRecord) {
    let state = tx.view().clone();
    let Some(heir) = state.find_heir(record) else { return };
    let Volume { name, deployment: owner, .. } = &*record.volume;

    let specs = state.active_revision(heir).into_iter().flat_map(|r| r.volumes.values());
    let is_external = specs.filter(|spec| spec.engine_name == *name).any(|spec| spec.external);
    for row in state.volume_records_named(name).filter(|row| row.volume.deployment == *owner) {
        // A previous owner may only have borrowed what JACO has created.
        let stays_external = row.volume.external && (row.adopted || is_host_path(name));
        let external = is_external || stays_external;
        tx.put_volume(Volume { deployment: heir.clone(), external, ..Volume::clone(&row.volume) });
    }
    name_volumes(tx, heir);
    tx.pin_protection(heir);
    rename_in_copies(tx, name, owner);

    // Its backups stay under the previous name, where a recovery of the heir does not look.
    if !state.is_awaited_volume(name) {
        tx.remove_backup_status(name);
    }
}

fn rename_in_copies(tx: &mut Transaction<'_>, name: &StorageName, owner: &DeploymentName) {
    let state = tx.view().clone();
    let Some(record) = state.used_volume(name) else { return };
    let is_same_data = |copy: &&VolumeCopy| {
        copy.find_volume(name).is_some_and(|volume| volume.deployment == *owner)
            && copy.lineages.of(name).is_related_to(&record.data_lineage())
    };
    for copy in state.copies().filter(is_same_data) {
        tx.edit_copy(&copy.id, |copy| {
            for volume in copy.volumes.iter_mut().filter(|volume| volume.name == *name) {
                *volume = state.volume_ref(record);
            }
        });
    }
}
