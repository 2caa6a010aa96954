//! Chooses the lineages of the volumes that a transfer installs.

use jaco_model::model::{Feature, Lineage, Lineages, TransferKind, VolumeRef, VolumeTransfer};

use crate::state::Transaction;

/// Returns the lineage of each installed volume. A move keeps the data's, and all else forks it.
pub(super) fn choose_lineages(tx: &Transaction<'_>, transfer: &VolumeTransfer) -> Lineages {
    let mut lineages = Lineages::default();
    if !tx.view().supports(Feature::DataLineage) {
        return lineages;
    }

    let installed = match transfer.filled_volumes() {
        [] => &transfer.volumes[..],
        filled => filled,
    };
    for (at, volume) in installed.iter().enumerate() {
        lineages.0.insert(volume.name.clone(), choose_lineage(tx, transfer, at, volume));
    }
    lineages
}

/// Returns the lineage of the installed volume at a position.
fn choose_lineage(
    tx: &Transaction<'_>,
    transfer: &VolumeTransfer,
    at: usize,
    installed: &VolumeRef,
) -> Lineage {
    let state = tx.view();
    let seed = format!("{} {} {}", transfer.id, state.index(), installed.name);
    let creator = tx.find_creator(&installed.deployment);
    let replaced = state.used_volume(&installed.name).filter(|record| record.confirmed);

    let restored = transfer.find_restored(installed);
    let (parent, instant) = match (transfer.kind, restored, state.copy(&transfer.copy)) {
        (TransferKind::Import, ..) => (replaced.map(|record| record.data_lineage()), None),
        (_, Some((backup, stored)), _) => {
            (Some(backup.lineages.of(&stored.volume.name)), Some(backup.taken_at))
        }
        _ if transfer.emptied.contains(installed) => (None, None),
        (_, None, Some(copy)) => {
            let copied = transfer.volumes.get(at);
            (copied.map(|copied| copy.lineages.of(&copied.name)), copy.taken_at)
        }
        (_, None, None) => (None, None),
    };

    match parent {
        Some(parent) if transfer.kind == TransferKind::Move => parent,
        Some(parent) => {
            let creator = creator.or_else(|| parent.creator.clone());
            let mut child = parent.fork(&seed, instant.unwrap_or(tx.at()), creator);
            child.source = Some(transfer.kind);
            child
        }
        None => Lineage::new(&seed, tx.at(), creator),
    }
}
