//! Finds the hazards of a planned transfer, and what only needs a warning. Pure.

use jaco_manifest::Diagnostic;
use jaco_model::model::{CopyRole, Hazard, VolumeRef};
use jaco_state::state::{InstantGroup, State, StorageCondition, Transfer, TransferOperation};

use super::installed_data::find_unfit_data;

/// Returns the warnings and hazards of a plan.
pub(crate) fn review_transfer(state: &State, transfer: &Transfer) -> Vec<Diagnostic> {
    let mut review = TransferReview { state, transfer, warnings: Vec::new() };
    match transfer.operation {
        TransferOperation::Backup(_) => review.name_uncopyable(),
        TransferOperation::Export => review.check_export(),
        TransferOperation::Clone { .. } | TransferOperation::Import { .. } => {
            review.check_filled();
            review.check_directories(transfer.filled_volumes());
        }
        TransferOperation::Restore(_) | TransferOperation::Reinstate { .. } => {
            review.check_restored();
            review.check_instants();
            review.check_emptied();
            review.check_undeleted();
            review.check_newer_copy();
            review.check_directories(&transfer.volumes);
        }
        TransferOperation::Failover(_) => review.check_directories(&transfer.volumes),
        TransferOperation::Move
        | TransferOperation::StandingCopy { .. }
        | TransferOperation::SafetyPoint
        | TransferOperation::Dump(_) => {}
    }
    if transfer.operation.is_move() || transfer.operation.is_recovery() {
        review.check_place_of_backups();
    }
    review.warnings.extend(find_unfit_data(state, transfer));
    review.warnings
}

struct TransferReview<'a> {
    state: &'a State,
    transfer: &'a Transfer,
    warnings: Vec<Diagnostic>,
}

impl TransferReview<'_> {
    fn warn(&mut self, message: String, hint: impl Into<String>) {
        self.warnings.push(Diagnostic::of_data(message, Some(hint.into())));
    }

    fn find_group(&self, volumes: &[VolumeRef]) -> InstantGroup {
        let record = volumes.iter().find_map(|volume| self.state.used_volume(&volume.name));
        record.map(|record| self.state.instant_group(record)).unwrap_or_default()
    }

    /// Lists the volumes with data that belong with these, and are not among them. The owner of a
    /// volume with `backup: off` has said that it does not matter.
    fn list_left_out(&self, volumes: &[VolumeRef]) -> Vec<VolumeRef> {
        let mut others = self.find_group(volumes).volumes;
        others.retain(|other| {
            volumes.iter().all(|volume| volume.name != other.name)
                && !self.state.backup_policy(other).is_off
                && self.state.used_volume(&other.name).is_some_and(|record| record.confirmed)
        });
        others
    }

    fn name_uncopyable(&mut self) {
        let archived: Vec<_> =
            self.state.archived_volumes(self.transfer).into_iter().cloned().collect();
        let mut uncopyable = self.find_group(&archived).uncopyable;
        uncopyable.retain(|volume| self.state.has_file_backups(volume));

        if !uncopyable.is_empty() {
            let message = format!("the backup leaves out {}", VolumeRef::join(&uncopyable));
            self.warn(message, "only directories and local volumes are copied");
        }
    }

    fn check_export(&mut self) {
        let others = self.list_left_out(&self.transfer.volumes);
        if !others.is_empty() {
            let message = format!("the same container also writes to {}", VolumeRef::join(&others));
            self.warn(message, "`--group DIRECTORY` exports one instant of all of them");
        }
    }

    fn check_filled(&mut self) {
        let filled = self.transfer.filled_volumes();
        let others = self.list_left_out(filled);
        if !others.is_empty() {
            let hint =
                "if these must be of one instant, stop the deployment until all are replaced";
            self.warn(describe_left_out(filled, &others), hint);
        }
    }

    fn check_restored(&mut self) {
        let restored = &self.transfer.volumes;
        let mut others = self.list_left_out(restored);
        // A dump is complete by itself, and never of the instant of other volumes.
        others.retain(|other| !self.state.backup_policy(other).is_dump);
        let backups = self.transfer.operation.backups();
        let has_only_dumps = !backups.is_empty() && backups.iter().all(|backup| backup.is_dump);
        if others.is_empty() || has_only_dumps {
            return;
        }

        let message = describe_left_out(restored, &others);
        let first = backups.first().and_then(|backup| backup.volumes.first());
        let is_other =
            |stored: &VolumeRef| stored.id != restored[0].id && stored.name != restored[0].name;
        if first.is_some_and(|stored| is_other(&stored.volume)) {
            // The caller has asked for one volume under another name.
            return self.warn(message, "restore these too before the data is used");
        }

        let hint = "a database may not start on volumes of different instants; choose data that \
                    has all of them";
        self.warnings.push(Hazard::VolumeLeftOut.to_warning(message, hint.to_owned()));
    }

    /// Asks before the volumes of one container get the files of different backups.
    fn check_instants(&mut self) {
        let transfer = self.transfer;
        let find_files = |volume: &VolumeRef| {
            let (backup, _) = transfer.find_restored(volume)?;
            (!backup.is_dump).then_some(&backup.id)
        };

        for volume in &transfer.volumes {
            let mut group = self.find_group(std::slice::from_ref(volume)).volumes;
            group.retain(|member| find_files(member).is_some());
            if group.iter().any(|member| find_files(member) != find_files(&group[0])) {
                let message = format!("no backup has all of {}", VolumeRef::join(&group));
                let hint = "a database may not start on volumes of different instants".to_owned();
                return self.warnings.push(Hazard::VolumeLeftOut.to_warning(message, hint));
            }
        }
    }

    /// Asks before a volume starts empty, unless its owner has said that its data does not matter.
    fn check_emptied(&mut self) {
        for volume in self.transfer.operation.emptied() {
            let id = &volume.id;
            let record = self.state.used_volume(&volume.name);
            let had_data = record.is_some_and(|record| record.confirmed)
                || self.state.is_awaited_volume(&volume.name);
            if !had_data {
                continue;
            }

            if self.state.backup_policy(volume).is_off {
                let message = format!("{id} starts empty, because it has `backup: off`");
                self.warnings.push(Diagnostic::of_data(message, None));
                continue;
            }
            let message = format!("{id} has no backup, and would start empty");
            let hint = match self.state.find_promotable_copy(&volume.name) {
                Some(copy) => format!("`jaco volume promote {id}` uses the copy on {}", copy.node),
                None => "if its node comes back, its data stays there as a copy".to_owned(),
            };
            self.warnings.push(Hazard::VolumeLeftOut.to_warning(message, hint));
        }
    }

    /// Asks before the trash replaces volumes. Unlike a restore, its command does not say so.
    fn check_undeleted(&mut self) {
        let source = self.transfer.source_copy().and_then(|id| self.state.copy(id));
        if source.is_none_or(|copy| copy.role != CopyRole::Trash) {
            return;
        }

        let is_replaced = |volume: &VolumeRef| {
            !self.state.is_disposable(volume)
                && self.state.used_volume(&volume.name).is_some_and(|v| v.has_data())
        };
        let mut replaced = self.transfer.volumes.clone();
        replaced.retain(is_replaced);
        if let Some(owner) = replaced.first().map(|volume| volume.deployment.clone()) {
            // One answer covers the undelete of a whole deployment, so the question names all of it.
            let trash = self.state.copies().filter(|copy| copy.role == CopyRole::Trash);
            let mut others = Vec::from_iter(trash.flat_map(|copy| &copy.volumes).cloned());
            others.retain(|other| {
                other.deployment == owner && is_replaced(other) && !replaced.contains(other)
            });
            others.sort_by(|a, b| a.id.cmp(&b.id));
            others.dedup();

            let message = format!(
                "the trash would replace the current data of {}",
                VolumeRef::join(&replaced)
            );
            let message = if others.is_empty() {
                message
            } else {
                format!(
                    "{message}, and also of {} if all of {owner} is undeleted",
                    VolumeRef::join(&others)
                )
            };
            let hint = "the replaced data stays for a week".to_owned();
            self.warnings.push(Hazard::VolumeReplaced.to_warning(message, hint));
        }
    }

    /// Names a standing copy that has more of the lost data than the backup.
    fn check_newer_copy(&mut self) {
        let Some(backup) = self.transfer.operation.backups().first() else { return };
        let Some(volume) = self.transfer.volumes.first() else { return };
        let is_at_hand =
            self.state.used_volume(&volume.name).is_some_and(|record| record.has_data());
        if is_at_hand && !self.state.is_down(&self.transfer.from) {
            return;
        }

        if let Some(copy) = self.state.find_promotable_copy(&volume.name)
            && copy.role != CopyRole::Diverged
            && !self.state.is_down(&copy.node)
            && let Some(taken_at) = copy.taken_at.filter(|at| *at > backup.taken_at)
        {
            let id = &volume.id;
            let message = format!("{} has a newer copy of {id}, from {taken_at}", copy.node);
            let hint =
                format!("it stays, and `jaco volume restore {id} --copy {}` uses it", copy.id);
            self.warn(message, hint);
        }
    }

    /// Names the volumes that go to the disk with their backups. Those with a schedule are backed
    /// up elsewhere at once.
    fn check_place_of_backups(&mut self) {
        let Transfer { from, to, volumes, .. } = self.transfer;
        let mut joining = volumes.clone();
        joining.retain(|volume| {
            let status = self.state.backup_status(&volume.name);
            status.and_then(|status| status.find_storing_node()) == Some(to)
                && self.state.backup_policy(volume).schedule.is_none()
        });

        if let Some(first) = joining.first()
            && from != to
        {
            let message =
                format!("{to} also has the newest backup of {}", VolumeRef::join(&joining));
            let hint =
                format!("afterwards, `jaco volume backup {}` writes one elsewhere", first.id);
            self.warn(message, hint);
        }
    }

    /// Names the directories of a host that services stop using.
    fn check_directories(&mut self, replaced: &[VolumeRef]) {
        for volume in replaced {
            let Some(record) = self.state.used_volume(&volume.name) else { continue };
            let location = record.location();
            let node = self.state.node_name(record.volume.node);
            if record.condition == StorageCondition::Bound {
                let message = format!(
                    "{} becomes an ordinary volume, and its services no longer read its `device` \
                     on {node}",
                    volume.id
                );
                let hint = "the directory stays as it is".to_owned();
                self.warnings.push(Hazard::VolumeRecreated.to_warning(message, hint));
            } else if location.starts_with('/') {
                let message = format!(
                    "{} becomes a volume, and its services no longer read {location} on {node}",
                    volume.id
                );
                self.warn(message, "the directory stays as it is; `jaco cp` changes the volume");
            }
        }
    }
}

fn describe_left_out(replaced: &[VolumeRef], others: &[VolumeRef]) -> String {
    format!(
        "this replaces {}, but not {}, to which the same container writes",
        VolumeRef::join(replaced),
        VolumeRef::join(others)
    )
}
