//! Reads the rules for the copies and backups of volumes.
//!
//! The rules belong to the volume: an apply sets them, a rollback only takes back what has weakened
//! them, and a deletion leaves them alone. A volume without a row was last applied before 0.1.3, and follows its active revision.

use std::collections::BTreeSet;

use jaco_model::model::{
    AnonymousPolicies, BackupPolicy, BackupRetention, CopyPolicy, DeploymentName, Lineage,
    ReplicaId, ServiceName, StorageName, Volume, VolumeRef,
};

use crate::state::{Rules, State, StoredRevision, VolumeRecord};

/// The rules that the last apply has set for a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VolumeProtection {
    /// The deployment that was applied. Only the rules of a volume's owner count.
    pub(crate) deployment: DeploymentName,
    /// The volume's name.
    pub(crate) name: StorageName,
    pub(crate) policy: CopyPolicy,
    /// The services that wrote to it. They group its backups after their deployment is deleted.
    pub(crate) writers: BTreeSet<ServiceName>,
    /// The `name` in the compose file for which it stands, if it had data before that was known.
    /// The volume's own row cannot keep this, because it leaves the cluster with its node.
    pub(crate) alias: Option<StorageName>,
}

impl VolumeProtection {
    /// Returns the rules that a revision has for a volume, if it mounts it and they can be read.
    pub(crate) fn from_revision(
        deployment: &DeploymentName,
        revision: &StoredRevision,
        name: &StorageName,
    ) -> Option<Self> {
        let schedules = || revision.services.values().map(|service| &service.schedule);
        let is_mounted = schedules().any(|schedule| schedule.volumes.iter().any(|v| v == name));
        if !is_mounted || has_unreadable_policy(revision, name) {
            return None;
        }

        let writers = revision
            .services
            .iter()
            .filter(|(_, service)| service.schedule.written_data().contains(&name));
        Some(Self {
            deployment: deployment.clone(),
            name: name.to_owned(),
            policy: find_policy(revision, name).cloned().unwrap_or_default(),
            writers: writers.map(|(service, _)| service.clone()).collect(),
            alias: None,
        })
    }

    /// Lists the rules that a revision has for anonymous volumes.
    pub(crate) fn list_anonymous(
        deployment: &DeploymentName,
        revision: &StoredRevision,
    ) -> Vec<Self> {
        let mut rows = Vec::new();
        for (service, planned) in &revision.services {
            let AnonymousPolicies { by_path, default } = &planned.schedule.anonymous_policies;
            let of_paths = by_path.iter().map(|(path, policy)| (Some(path.as_str()), policy));

            for (path, policy) in of_paths.chain(default.iter().map(|policy| (None, policy))) {
                rows.push(Self {
                    deployment: deployment.clone(),
                    name: name_anonymous_rule(service, path),
                    policy: policy.clone(),
                    writers: BTreeSet::from([service.clone()]),
                    alias: None,
                });
            }
        }
        rows
    }
}

/// The start of the names of the rows for anonymous volumes. No volume has such a name.
pub(crate) const ANONYMOUS_PREFIX: &str = "anonymous/";

/// Returns the name of the row for a service's anonymous volumes at one path, or at all others.
fn name_anonymous_rule(service: &ServiceName, path: Option<&str>) -> StorageName {
    format!("{ANONYMOUS_PREFIX}{service}/{}", path.unwrap_or_default().trim_end_matches('/')).into()
}

/// Returns the rule by which a policy keeps backups.
#[must_use]
pub fn find_retention_rule(policy: &CopyPolicy) -> BackupRetention {
    policy.backup.as_ref().and_then(|backup| backup.keep).unwrap_or(BackupRetention::DEFAULT)
}

/// Returns a rule that keeps what either of two rules keeps.
fn unite_rules(mut rule: BackupRetention, other: BackupRetention) -> BackupRetention {
    rule.last = rule.last.max(other.last);
    rule.hourly = rule.hourly.max(other.hourly);
    rule.daily = rule.daily.max(other.daily);
    rule.weekly = rule.weekly.max(other.weekly);
    rule.monthly = rule.monthly.max(other.monthly);
    rule.yearly = rule.yearly.max(other.yearly);
    rule
}

/// Returns whether a rule could delete a backup that an earlier rule keeps.
#[must_use]
pub fn keeps_fewer(new: BackupRetention, old: BackupRetention) -> bool {
    unite_rules(new, old) != new
}

/// Gives a policy back whatever protection an `earlier` one has had.
pub(crate) fn strengthen(current: &CopyPolicy, earlier: &CopyPolicy) -> CopyPolicy {
    if earlier.is_disposable {
        return current.clone();
    }
    if current.is_disposable {
        return earlier.clone();
    }

    let mut policy = current.clone();
    policy.interval = current.interval.into_iter().chain(earlier.interval).min();
    policy.failover = current.failover.or(earlier.failover);
    policy.consistency = current.consistency.max(earlier.consistency);
    policy.skips_safety_points &= earlier.skips_safety_points;

    let [backup, before] = [current, earlier].map(|rules| rules.backup.clone().unwrap_or_default());
    if before.is_off {
        return policy;
    }
    if backup.is_off || (backup.schedule.is_none() && before.schedule.is_some()) {
        policy.backup.clone_from(&earlier.backup);
    }
    let rule = unite_rules(find_retention_rule(current), find_retention_rule(earlier));
    if !backup.is_off && rule != find_retention_rule(&policy) {
        policy.backup.get_or_insert_default().keep = Some(rule);
    }
    policy
}

fn find_policy<'a>(revision: &'a StoredRevision, name: &StorageName) -> Option<&'a CopyPolicy> {
    revision.services.values().find_map(|service| service.schedule.copy_policies.get(name))
}

fn has_unreadable_policy(revision: &StoredRevision, name: &StorageName) -> bool {
    revision.services.values().any(|service| service.schedule.unreadable.includes_policy_of(name))
}

impl State {
    pub(crate) fn protection(
        &self,
        owner: &DeploymentName,
        name: &StorageName,
    ) -> Option<&VolumeProtection> {
        self.protections.find(&(owner.clone(), name.to_owned())).map(|row| &**row)
    }

    /// Returns the name of the volume that stands for a `name` in the compose file of a deployment.
    pub fn resolve_alias(
        &self,
        owner: &DeploymentName,
        alias: &StorageName,
    ) -> Option<&StorageName> {
        let mut rows = self.protections.iter().map(|(_, row)| row);
        let row = rows.find(|row| row.deployment == *owner && row.alias.as_ref() == Some(alias))?;
        Some(&row.name)
    }

    /// Returns the policy that its owner has set for a volume, without the cluster's defaults.
    pub fn own_policy(&self, owner: &DeploymentName, name: &StorageName) -> CopyPolicy {
        let of_revision = self.active_revision(owner).and_then(|active| find_policy(active, name));
        let Some(row) = self.protection(owner, name) else {
            let policy = of_revision.or_else(|| self.find_anonymous_policy(owner, name));
            return policy.cloned().unwrap_or_default();
        };

        // The command of a dump is part of a revision. Without it, the files are backed up.
        let has_command =
            of_revision.and_then(|policy| policy.backup.as_ref()).is_some_and(|b| b.is_dump);
        let mut policy = row.policy.clone();
        if let Some(backup) = &mut policy.backup {
            backup.is_dump &= has_command;
        }
        policy
    }

    /// Returns the rules for a volume, if it is an anonymous one and has any.
    fn find_anonymous_policy(
        &self,
        owner: &DeploymentName,
        name: &StorageName,
    ) -> Option<&CopyPolicy> {
        // Most deployments have no such rules, and some have thousands of anonymous volumes.
        let first = (owner.clone(), ANONYMOUS_PREFIX.into());
        let (_, rule) = self.protections.range(first..).next()?;
        if rule.deployment != *owner || !rule.name.starts_with(ANONYMOUS_PREFIX) {
            return None;
        }

        let row = self.anonymous_volumes_of(owner).find(|row| row.name == *name)?;
        self.find_anonymous_rule(&row.replica, &row.path)
    }

    /// Returns the rules for the anonymous volume of a replica at a path, whether or not it exists.
    pub fn find_anonymous_rule(&self, replica: &ReplicaId, path: &str) -> Option<&CopyPolicy> {
        let ReplicaId { deployment, service, .. } = replica;
        let find = |path| self.protection(deployment, &name_anonymous_rule(service, path));
        find(Some(path)).or_else(|| find(None)).map(|rule| &rule.policy)
    }

    /// Returns the deployment to which a volume passes, because that writes to it and its owner no
    /// longer mounts it. The rules of the writer then apply.
    pub fn find_heir<'a>(&'a self, record: &'a VolumeRecord) -> Option<&'a DeploymentName> {
        let name = &record.volume.name;
        if record.spare || !self.is_abandoned(record) {
            return None;
        }

        let mut users = self.volume_users(record);
        let (heir, ..) = users.find(|(user, _, service)| {
            let active = self.active_revision(user);
            // A deployment that only borrows a volume leaves its rules as they are.
            let is_borrowed = active.is_some_and(|active| {
                let mut specs = active.volumes.values();
                find_policy(active, name).is_none_or(|policy| *policy == CopyPolicy::default())
                    && service.schedule.updates.safety_point != Some(true)
                    && specs.any(|spec| spec.external && spec.engine_name == *name)
            });
            service.schedule.written_data().contains(&name)
                && !is_borrowed
                && self.preview(user).is_none()
        })?;
        Some(heir)
    }

    /// Returns whether the owner of a volume neither mounts it, nor is about to return to it or to
    /// delete it.
    pub fn is_abandoned(&self, record: &VolumeRecord) -> bool {
        let Volume { name, deployment, removing, .. } = &*record.volume;
        if *removing || !self.follows(Rules::V0_1_4) {
            return false;
        }
        let Some(owner) = self.deployment(deployment) else { return true };

        let rollout = owner.rollout.iter().filter(|rollout| rollout.ended_at.is_none());
        let numbers = rollout.map(|rollout| rollout.from).chain([owner.revision]);
        let revisions = numbers.filter_map(|number| self.stored_revision(deployment, number));
        let mut services = revisions.flat_map(|revision| revision.services.values());
        !services.any(|service| service.schedule.volumes.contains(name))
            && !self.is_deleting_volumes(deployment)
            && !self.is_anonymous(&self.volume_ref(record))
    }

    /// Returns whether a volume is a cache, which is never copied.
    pub fn is_disposable(&self, volume: &VolumeRef) -> bool {
        self.own_policy(&volume.deployment, &volume.name).is_disposable
    }

    /// Lists the volumes that keep other rules than a revision asks for if it is restored.
    pub fn list_lasting_rules<'a>(
        &self,
        owner: &DeploymentName,
        revision: &'a StoredRevision,
    ) -> BTreeSet<&'a StorageName> {
        let mut lasting = self.list_overruled(owner, revision);
        lasting.retain(|name| {
            let wanted = find_policy(revision, name).cloned().unwrap_or_default();
            !self.follows(Rules::V0_1_4)
                || strengthen(&self.own_policy(owner, name), &wanted) != wanted
        });
        lasting
    }

    /// Lists the volumes of a revision that have other rules than it asks for.
    pub fn list_overruled<'a>(
        &self,
        owner: &DeploymentName,
        revision: &'a StoredRevision,
    ) -> BTreeSet<&'a StorageName> {
        let is_overruled = |name: &&StorageName| {
            let wanted = find_policy(revision, name).cloned().unwrap_or_default();
            self.protection(owner, name).is_some_and(|row| row.policy != wanted)
        };
        let mounted = revision.services.values().flat_map(|service| &service.schedule.volumes);
        mounted.filter(is_overruled).collect()
    }

    /// Returns the strictest policy of these volumes.
    pub fn copy_policy(&self, volumes: &[VolumeRef]) -> CopyPolicy {
        // An anonymous volume without options follows the others.
        let has_rules = |volume: &&VolumeRef| {
            !self.is_anonymous(volume)
                || self.find_anonymous_policy(&volume.deployment, &volume.name).is_some()
        };
        volumes
            .iter()
            .filter(has_rules)
            .map(|volume| self.own_policy(&volume.deployment, &volume.name))
            .reduce(CopyPolicy::combine)
            .unwrap_or_default()
    }

    /// Returns whether a replica has a volume as an anonymous one.
    pub(crate) fn is_anonymous(&self, volume: &VolumeRef) -> bool {
        self.anonymous_volumes_of(&volume.deployment).any(|row| row.name == volume.name)
    }

    /// Returns the rules for a volume's backups, with the cluster's schedule as the default.
    pub fn backup_policy(&self, volume: &VolumeRef) -> BackupPolicy {
        let own = self.own_policy(&volume.deployment, &volume.name);
        let mut policy = own.backup.unwrap_or_default();
        policy.is_off |= self.preview(&volume.deployment).is_some();
        if policy.schedule.is_none() && !policy.is_off {
            policy.schedule.clone_from(&self.backup_settings().volume_schedule);
        }

        // The default rule could remove backups that the owner's rule keeps.
        if !self.knows_policy(volume) {
            policy.keep = Some(BackupRetention::EVERYTHING);
        }
        policy
    }

    /// Returns the rule for the backups of some data. Data that no volume continues has none.
    pub fn find_retention(&self, volume: &VolumeRef, data: &Lineage) -> Option<BackupRetention> {
        let mut records = self.volume_records_named(&volume.name);
        let current =
            records.find(|record| !record.spare && record.data_lineage().is_related_to(data))?;

        let policy = self.backup_policy(&self.volume_ref(current));
        // `backup: off` cannot have a `keep`, and must not delete what an earlier one has kept.
        (!policy.is_off).then(|| policy.keep.unwrap_or(BackupRetention::DEFAULT))
    }

    fn knows_policy(&self, volume: &VolumeRef) -> bool {
        let VolumeRef { name, deployment, .. } = volume;
        if self.protection(deployment, name).is_some() {
            return true;
        }

        self.active_revision(deployment).is_some_and(|active| {
            self.is_anonymous(volume)
                || VolumeProtection::from_revision(deployment, active, name).is_some()
        })
    }
}
