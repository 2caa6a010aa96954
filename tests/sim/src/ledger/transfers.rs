//! Follows the transfers that an operator has started, and notes what they install and replace.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{TransferKind, TransferPhase};
use jaco_state::state::{BackupOperation, Transfer, TransferOperation};

use super::{
    Ledger,
    files::{self, Write},
    in_a_week,
    names::to_ledger_id,
    select_volumes,
};
use crate::site::Site;

/// A transfer that the operator has started.
pub(super) struct OpenTransfer {
    id: String,
    /// The last write that each volume gets, or `None` if the operator cannot know it.
    installs: BTreeMap<String, Option<Write>>,
    /// True if its source was up at its start.
    is_source_up: bool,
    /// The writes that standing copies have kept of the replaced data, if a fault has destroyed it.
    survivors: BTreeSet<Write>,
}

impl OpenTransfer {
    /// Notes what is left of a destroyed volume, if it replaces that volume and the operator could
    /// see its data.
    pub(super) fn note_survivor(&mut self, volume: &str, write: Write) {
        if self.is_source_up && self.installs.contains_key(&to_ledger_id(volume)) {
            self.survivors.insert(write);
        }
    }

    fn give_up_installs(&mut self, selects: impl Fn(&str) -> bool) {
        for (_, last) in self.installs.iter_mut().filter(|(volume, _)| selects(volume)) {
            *last = None;
        }
    }
}

impl Ledger {
    /// Begins to follow a transfer, unless it is known.
    pub(crate) fn open_transfer(
        &mut self,
        id: &str,
        installs: BTreeMap<String, Option<Write>>,
        is_source_up: bool,
    ) {
        if self.transfers.iter().all(|open| open.id != id) {
            let installs =
                installs.into_iter().map(|(id, last)| (to_ledger_id(&id), last)).collect();
            let survivors = BTreeSet::new();
            self.transfers.push(OpenTransfer {
                id: id.to_owned(),
                installs,
                is_source_up,
                survivors,
            });
        }
    }

    /// Notes that a command deletes or passes over whatever the open transfers install in the
    /// selected volumes.
    pub(crate) fn give_up_installs(&mut self, selects: impl Fn(&str) -> bool) {
        for open in &mut self.transfers {
            open.give_up_installs(&selects);
        }
    }

    /// Notes what the open transfers have installed and replaced.
    pub(super) fn follow_transfers(&mut self, site: &Site) {
        let state = site.state();
        for mut open in std::mem::take(&mut self.transfers) {
            // The nodes that know it may all be down.
            let Some(transfer) = state.transfer(&open.id) else {
                self.transfers.push(open);
                continue;
            };

            if transfer.has_succeeded() {
                // The destroyed data would have stayed only for a week.
                let survivors = std::mem::take(&mut open.survivors);
                let is_replaced = |volume: &str| open.installs.contains_key(volume);
                self.writes.release(&survivors, is_replaced, in_a_week(site));

                let home = state.node_named(&transfer.to).map(|node| node.id);
                for (volume, last) in std::mem::take(&mut open.installs) {
                    self.homes.extend(home.map(|node| (volume.clone(), node)));
                    match last {
                        Some(last) => self.writes.expect(&volume, Some(last)),
                        None => self.writes.open_volume(&volume),
                    }
                }
            }
            match transfer.phase {
                TransferPhase::Done => self.note_result(site, transfer, &open),
                TransferPhase::Failed => {}
                _ => self.transfers.push(open),
            }
        }
    }

    fn note_result(&mut self, site: &Site, transfer: &Transfer, open: &OpenTransfer) {
        if let TransferOperation::Backup(BackupOperation { written: Some(backup), .. }) =
            &transfer.operation
        {
            self.backups.add(backup, true, &self.writes);
        }

        // The operator has named the replaced data only if it could be seen.
        let (node, is_named) = match transfer.kind() {
            TransferKind::Import | TransferKind::Clone => (&transfer.to, true),
            TransferKind::Restore => (&transfer.from, open.is_source_up),
            _ => return,
        };
        if is_named {
            let replaced = files::collect(&site.locate_copy(node, &transfer.id));
            let owner = &transfer.installed_volumes()[0].deployment;
            let is_own = select_volumes(owner.as_str());
            self.writes.release(&replaced, is_own, in_a_week(site));
        }
    }
}
