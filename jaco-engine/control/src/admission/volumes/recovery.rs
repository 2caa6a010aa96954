//! Authorizes and plans backups, and promotions of standing copies.

use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{CopyRole, NodeCondition, Timestamp, VolumeCopy, VolumeRef},
};
use jaco_state::{
    scheduler::{backups, failover::plan_failover},
    state::{StorageCondition, Transfer, VolumeRecord},
};

use super::transfers::{
    NodeOption, PlannedTransfer, TransferPlanner, find_copied, permit_volumes, refuse,
    refuse_lost_data,
};

impl<'a> TransferPlanner<'a> {
    pub(crate) fn plan_backup(&self, id: &str, now: Timestamp) -> Result<Transfer, ApiError> {
        let state = self.state;
        let record = self.find(id, NodeOption::Absent)?;
        if state.backup_policy(&state.volume_ref(record)).is_off {
            return Err(refuse(
                ErrorSubcode::VolumeNotTransferable,
                format!("{id} has `backup: off`"),
                "remove that from jaco.yaml, or use `jaco volume export`",
            ));
        }

        let has_data = !state.is_awaited_volume(&record.volume.name);
        let Some(node) = state.node(record.volume.node).filter(|_| has_data) else {
            return Err(refuse_lost_data(id));
        };

        let mut transfer = backups::plan_backup(state, record, node, self.seed, now);
        if let Some(backup) = transfer.operation.as_backup_mut() {
            backup.is_manual = true;
        }
        permit_volumes(state, self.who, &transfer.volumes)?;
        Ok(transfer)
    }

    pub(crate) fn plan_promotion(
        &self,
        id: &str,
        now: Timestamp,
    ) -> Result<PlannedTransfer, ApiError> {
        let state = self.state;
        if let Some(copy) = self.find_copy_of_lost(id)? {
            return self.promote_by_restore(id, copy);
        }

        let record = self.find(id, NodeOption::Absent)?;
        let from = state.node_name(record.volume.node);
        if record.condition == StorageCondition::Missing
            || state.is_awaited_volume(&record.volume.name)
        {
            return Err(refuse_without_copy(id, None));
        }
        let has_lost_engine =
            state.node_named(&from).is_some_and(|node| node.condition == NodeCondition::Degraded);
        if !state.is_down(&from) && !has_lost_engine {
            return Err(refuse(
                ErrorSubcode::SourceNotDown,
                format!("{id} is on {from}, which is not down"),
                format!(
                    "`jaco volume move {id}` moves it without losing writes, and \
                     `jaco volume restore {id} --copy ID` returns to a copy"
                ),
            ));
        }

        let copies = state.copies().filter(|copy| {
            copy.role == CopyRole::Standing && copy.find_volume(&record.volume.name).is_some()
        });
        let newest = copies.max_by_key(|copy| copy.taken_at);
        let planned = match newest {
            Some(newest) if state.is_down(&from) && state.exceeds_group(newest, record) => {
                return self.promote_by_restore(id, newest);
            }
            Some(newest) => plan_failover(state, newest, self.seed, now),
            None => Err("it has no standing copy".to_owned()),
        };
        let transfer = planned.map_err(|reason| {
            let removal = newest.and_then(|copy| self.suggest_removal(copy, record));
            let lists = "`jaco volume copies` and `jaco volume backups` show what is left of it";
            let message = format!("cannot promote {id}: {reason}");
            refuse(ErrorSubcode::CopyNotPromotable, message, removal.unwrap_or(lists.to_owned()))
        })?;

        permit_volumes(state, self.who, &transfer.volumes)?;
        Ok(transfer.into())
    }

    /// Says how services can start on a copy that lacks some of their volumes on a lost node.
    pub(super) fn suggest_removal(
        &self,
        copy: &VolumeCopy,
        record: &VolumeRecord,
    ) -> Option<String> {
        let state = self.state;
        let node = state.node_name(record.volume.node);
        let mut lacking = state.data_group(record).volumes;
        lacking.retain(|volume| copy.find_volume(&volume.name).is_none());

        let is_usable = copy.taken_at.is_some() && !state.is_down(&copy.node);
        if lacking.is_empty() || !is_usable || !state.is_down(&node) {
            return None;
        }
        Some(format!(
            "the copy lacks {}; if {node} will not return, `jaco node remove {node} --force` gives \
             up its volumes, and you can then repeat this command",
            VolumeRef::join(&lacking)
        ))
    }

    /// Plans a promotion as the restore of a copy, which need not take all volumes in it.
    fn promote_by_restore(&self, id: &str, copy: &VolumeCopy) -> Result<PlannedTransfer, ApiError> {
        let mut transfer = self.plan_reinstatement(id, &copy.id)?;
        transfer.reason = copy.taken_at.map(|at| format!("its data is from {at}"));

        let mut planned = PlannedTransfer::from(transfer);
        if let Some(reason) = &copy.reason {
            planned.warnings.push(format!("this uses the copy {} ({reason})", copy.id));
        }
        Ok(planned)
    }

    /// Returns the newest copy of a volume that is missing or was given up. There is no node to
    /// fence then, so its promotion is a restore. Fails if all its copies have other data.
    fn find_copy_of_lost(&self, id: &str) -> Result<Option<&'a VolumeCopy>, ApiError> {
        let state = self.state;
        let Some(newest) = state.find_newest_copy(id) else { return Ok(None) };
        let Some(VolumeRef { name, .. }) = newest.find_volume(id) else { return Ok(None) };

        let is_lost = state.find_placeholder(name).is_some()
            || state
                .used_volume(name)
                .is_none_or(|record| record.condition == StorageCondition::Missing);
        if !is_lost {
            return Ok(None);
        }
        if let Some(promotable) = state.find_promotable_copy(name) {
            return Ok(Some(promotable));
        }

        // The refusal names the copy, so the caller must be allowed to see it.
        let (replaced, _) = find_copied(state, self.who, &newest.id, id)?;
        Err(refuse_without_copy(id, Some(replaced)))
    }
}

/// Refuses the promotion of lost data. `replaced` is the newest copy of data that the volume had
/// before that.
fn refuse_without_copy(id: &str, replaced: Option<&VolumeCopy>) -> ApiError {
    let mut message = format!("cannot promote {id}: it has lost its data, and has no copy");
    let mut hint = format!("`jaco volume restore {id}` starts it on a backup");

    if let Some(VolumeCopy { id: copy, .. }) = replaced {
        message = format!("{message} of that; the copy {copy} has data that was replaced");
        hint = format!("{hint}, and with `--copy {copy}` on the replaced data");
    }
    refuse(ErrorSubcode::CopyNotPromotable, message, hint)
}
