//! Finds data whose protection becomes weaker, or is not what its writer asks for.

use std::collections::BTreeSet;

use jaco_model::model::{CopyPolicy, DeploymentDefinition, Hazard, StorageName, VolumeRef};
use jaco_state::state::{VolumeRecord, find_retention_rule, keeps_fewer, parse_anonymous_id};

use super::{Comparison, Finding};

/// Returns the rules that a manifest has for a volume.
pub(in crate::admission) fn find_policy(
    document: &DeploymentDefinition,
    name: &StorageName,
) -> CopyPolicy {
    let mut schedules = document.services.values().map(|(schedule, _)| schedule);
    schedules.find_map(|schedule| schedule.copy_policies.get(name)).cloned().unwrap_or_default()
}

impl Comparison<'_> {
    pub(super) fn find_weaker_protection(&self) -> Vec<Finding> {
        let schedules = self.next.services.values().map(|(schedule, _)| schedule);
        let mounted = BTreeSet::from_iter(schedules.flat_map(|schedule| &schedule.volumes));
        let records = mounted.into_iter().filter_map(|name| self.state.used_volume(name));
        let has_had_data = |record: &&VolumeRecord| {
            record.confirmed || self.state.is_awaited_volume(&record.volume.name)
        };

        let mut findings = Vec::new();
        for record in records.filter(has_had_data).filter(|_| !self.is_preview()) {
            let volume = self.state.volume_ref(record);
            let old = self.state.own_policy(&volume.deployment, &volume.name);
            let new = find_policy(self.next, &volume.name);
            if self.sets_rules(record, &new) {
                findings.extend(self.check_retention(&volume, &old, &new));
                findings.extend(self.check_losses(&volume, &old, &new));
            } else {
                findings.extend(self.check_ignored_rules(&volume, &old, &new));
            }
        }
        findings.extend(self.check_anonymous_rules());
        findings
    }

    /// Checks the anonymous volumes that their services keep or await. One replica stands for all.
    fn check_anonymous_rules(&self) -> Vec<Finding> {
        let rows = self.state.anonymous_volumes_of(self.deployment);
        let records = rows.filter_map(|row| self.find_valuable(&row.name));
        let existing = records.map(|record| self.state.volume_ref(record));
        let awaited = self.state.list_awaited_volumes();
        let awaited = awaited.filter(|volume| volume.deployment == *self.deployment).cloned();

        let mut seen = BTreeSet::new();
        let mut findings = Vec::new();
        for volume in existing.chain(awaited).filter(|_| !self.is_preview()) {
            let Some((replica, path)) = parse_anonymous_id(&volume.id) else { continue };
            let Some((schedule, _)) = self.next.services.get(&replica.service) else { continue };
            if schedule.covers(path) || !seen.insert((replica.service.clone(), path.to_owned())) {
                continue;
            }

            let old = self.state.find_anonymous_rule(&replica, path).cloned().unwrap_or_default();
            let new = schedule.anonymous_policies.find(path).cloned().unwrap_or_default();
            findings.extend(self.check_retention(&volume, &old, &new));
            findings.extend(self.check_losses(&volume, &old, &new));
        }
        findings
    }

    /// Returns whether the deployment owns a volume, or takes it over with this revision.
    fn sets_rules(&self, record: &VolumeRecord, new: &CopyPolicy) -> bool {
        let mut accesses =
            self.after.iter().filter(|access| access.name_storage() == record.volume.name);
        let takes_over = accesses.any(|access| {
            access.writes() && (!access.is_external() || *new != CopyPolicy::default())
        });
        record.volume.deployment == *self.deployment
            || (takes_over && self.state.is_abandoned(record))
    }

    fn check_retention(
        &self,
        volume: &VolumeRef,
        old: &CopyPolicy,
        new: &CopyPolicy,
    ) -> Option<Finding> {
        let rule = find_retention_rule(new);
        let is_off = new.backup.as_ref().is_some_and(|backup| backup.is_off);
        if is_off || !keeps_fewer(rule, find_retention_rule(old)) {
            return None;
        }

        let id = &volume.id;
        let count = self.state.backup_status(&volume.name).map_or(0, |status| status.count);
        if count <= u64::from(rule.last) {
            let message = format!("{id} keeps fewer backups from now on");
            let hint = "raise `keep` in jaco.yaml if that is not intended";
            return Some(Finding::new(false, Hazard::ProtectionWeakened, message, hint));
        }

        let message = format!("the lower `keep` of {id} may delete some of its backups");
        let hint = format!(
            "leave `keep` as it was, or first run `jaco volume keep {id} --backup ID` for each \
             backup that must stay"
        );
        Some(Finding::new(true, Hazard::ProtectionWeakened, message, hint))
    }

    /// Names the protection that one policy has, and another one lacks.
    fn list_lacking(&self, stronger: &CopyPolicy, weaker: &CopyPolicy) -> Vec<&'static str> {
        let has_default = self.state.backup_settings().volume_schedule.is_some();
        let describe = |policy: &CopyPolicy| {
            let backup = policy.backup.clone().unwrap_or_default();
            [
                ("scheduled backups", !backup.is_off && (backup.schedule.is_some() || has_default)),
                ("standing copy", policy.interval.is_some()),
                ("failover", policy.failover.is_some()),
                ("safety points", !policy.skips_safety_points && !policy.is_disposable),
            ]
        };
        let pairs = describe(stronger).into_iter().zip(describe(weaker));
        pairs.filter(|((_, has), (_, keeps))| *has && !keeps).map(|((name, _), _)| name).collect()
    }

    fn check_losses(
        &self,
        volume: &VolumeRef,
        old: &CopyPolicy,
        new: &CopyPolicy,
    ) -> Option<Finding> {
        let id = &volume.id;
        let lost = self.list_lacking(old, new);
        let message = if new.is_disposable && !old.is_disposable {
            format!("{id} becomes disposable, so its services may start without its data")
        } else if !lost.is_empty() {
            format!("{id} loses its {}", lost.join(" and its "))
        } else {
            return None;
        };

        let hint = "if that is not intended, put its settings back into jaco.yaml";
        let is_harmful = self.would_be_missed(&volume.name);
        Some(Finding::new(is_harmful, Hazard::ProtectionWeakened, message, hint))
    }

    /// Checks the rules that a deployment has for the volume of another one.
    fn check_ignored_rules(
        &self,
        volume: &VolumeRef,
        actual: &CopyPolicy,
        wanted: &CopyPolicy,
    ) -> Option<Finding> {
        let lacking = self.list_lacking(wanted, actual);
        if lacking.is_empty() || *wanted == CopyPolicy::default() {
            return None;
        }

        let VolumeRef { id, deployment: owner, name } = volume;
        let message = format!(
            "{id} gets no {}, because the settings of {owner} apply to it",
            lacking.join(" and no ")
        );
        let hint =
            format!("change the jaco.yaml of {owner}, or delete {owner} without `--volumes`");
        if self.active.is_some_and(|active| find_policy(active, name) == *wanted) {
            return Some(Finding::Note(message, hint));
        }
        Some(Finding::Harm(Hazard::ProtectionWeakened, message, hint))
    }
}
