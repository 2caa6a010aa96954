//! Chooses the lineages of the volumes that a transfer installs.

use jaco_model::model::{Lineage, Lineages, VolumeRef};

use crate::state::{Rules, Transaction, Transfer, TransferOperation};

/// Returns the lineage of each installed volume. A move keeps the data's, and all else forks it.
pub(super) fn choose_lineages(tx: &Transaction<'_>, transfer: &Transfer) -> Lineages {
    let mut lineages = Lineages::default();
    if !tx.view().follows(Rules::V0_1_3) {
        return lineages;
    }

    for (at, volume) in transfer.installed_volumes().iter().enumerate() {
        lineages.0.insert(volume.name.clone(), choose_lineage(tx, transfer, at, volume));
    }
    lineages
}

/// Returns the lineage of the installed volume at a position.
fn choose_lineage(
    tx: &Transaction<'_>,
    transfer: &Transfer,
    at: usize,
    installed: &VolumeRef,
) -> Lineage {
    let state = tx.view();
    let seed = format!("{} {} {}", transfer.id, state.index(), installed.name);
    let creator = tx.find_creator(&installed.deployment);
    let replaced = state.used_volume(&installed.name).filter(|record| record.confirmed);

    let restored = transfer.find_restored(installed);
    let (parent, instant) = match (&transfer.operation, restored, state.copy(&transfer.copy)) {
        (TransferOperation::Import { .. }, ..) => {
            (replaced.map(|record| record.data_lineage()), None)
        }
        (_, Some((backup, stored)), _) => {
            (Some(backup.lineages.of(&stored.volume.name)), Some(backup.taken_at))
        }
        _ if transfer.operation.emptied().contains(installed) => (None, None),
        (_, None, Some(copy)) => {
            let copied = transfer.volumes.get(at);
            // The copy of a copy has the instant of its source, however new it is itself.
            let source = transfer.source_copy().and_then(|id| state.copy(id));
            let dated = source.filter(|_| state.follows(Rules::V0_1_4)).unwrap_or(copy);
            (copied.map(|copied| copy.lineages.of(&copied.name)), dated.taken_at)
        }
        (_, None, None) => (None, None),
    };

    match parent {
        Some(parent) if transfer.operation.is_move() => parent,
        Some(parent) => {
            let creator = creator.or_else(|| parent.creator.clone());
            let mut child = parent.fork(&seed, instant.unwrap_or(tx.at()), creator);
            child.source = Some(transfer.kind());
            child
        }
        None => Lineage::new(&seed, tx.at(), creator),
    }
}
