//! Changes the histories of data.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::model::Lineage;

use super::Transaction;
use crate::state::{DataHistory, VolumeRecord};

/// The number of histories that are kept of data that no volume has any more. Backups may outlive
/// all copies, and only their repositories know them.
const MAX_PAST_HISTORIES: usize = 500;

impl Transaction<'_> {
    /// Stores a history at the position of this entry.
    pub(crate) fn put_history(&mut self, history: DataHistory) {
        let row = DataHistory { position: self.state.index, ..history };
        if self.state.data_histories.put(row.lineage.clone(), Arc::new(row)).is_none() {
            self.forget_oldest_histories();
        }
    }

    /// Changes the history of some data, if it has one.
    pub(crate) fn edit_history(&mut self, data: &Lineage, edit: impl FnOnce(&mut DataHistory)) {
        if let Some(history) = self.state.data_history(data).cloned() {
            self.edit_found_history(history, edit);
        }
    }

    /// Changes all histories.
    pub(crate) fn edit_histories(&mut self, edit: impl Fn(&mut DataHistory)) {
        for history in Vec::from_iter(self.state.data_histories().cloned()) {
            self.edit_found_history(history, &edit);
        }
    }

    fn edit_found_history(&mut self, old: DataHistory, edit: impl FnOnce(&mut DataHistory)) {
        let mut new = old.clone();
        edit(&mut new);
        if new != old {
            self.put_history(new);
        }
    }

    /// Lets the history of a volume's data follow it to this row, or inherit from its parent.
    pub(super) fn carry_history(&mut self, record: &VolumeRecord) {
        if record.spare || !record.confirmed || record.volume.removing {
            return;
        }

        let data = record.data_lineage();
        let own = self.state.data_history(&data);
        let inherited = || Some(&**self.state.data_histories.find(data.parent.as_ref()?)?);
        let next = own.or_else(inherited).map(|known| known.continue_in(&self.state, record));
        if let Some(next) = next.filter(|next| Some(next) != own) {
            self.put_history(next);
        }
    }

    /// Forgets the history of data that nobody will look for.
    pub(crate) fn remove_history(&mut self, data: &Lineage) {
        self.state.data_histories.remove(&data.id);
    }

    fn forget_oldest_histories(&mut self) {
        if self.state.data_histories.len() <= MAX_PAST_HISTORIES + self.state.volumes.len() {
            return;
        }

        let state = self.state.clone();
        let current = BTreeSet::from_iter(state.volume_records().map(|row| row.data_lineage().id));
        let mut past =
            Vec::from_iter(state.data_histories().filter(|row| !current.contains(&row.lineage)));
        past.sort_by_key(|history| history.position);
        for history in past.iter().rev().skip(MAX_PAST_HISTORIES) {
            self.state.data_histories.remove(&history.lineage);
        }
    }
}
