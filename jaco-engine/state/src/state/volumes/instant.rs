//! Finds the volumes that must be of one instant, because one container writes to all of them.
//!
//! This group is smaller than the group that is placed together: a service that only reads two
//! volumes binds them to one node, but they can be backed up and restored apart.

use std::collections::BTreeSet;

use jaco_model::model::{DeploymentName, ServiceName, VolumeRef};

use super::VolumeRecord;
use crate::state::{Rules, State};

/// The volumes of one deployment and one node that writers connect.
#[derive(Debug, Default)]
pub struct InstantGroup {
    /// The volumes that can be copied, by name.
    pub volumes: Vec<VolumeRef>,
    /// The others, such as a tmpfs.
    pub uncopyable: Vec<VolumeRef>,
}

impl State {
    /// Finds the volumes that are of one instant with a volume, including itself.
    pub fn instant_group(&self, seed: &VolumeRecord) -> InstantGroup {
        let mut others: Vec<_> = self
            .local_volumes_on(seed.volume.node)
            .filter(|record| *record != seed && record.volume.deployment == seed.volume.deployment)
            .map(|record| (record, self.list_writers(record)))
            .collect();

        let mut members = vec![seed];
        let mut writers = self.list_writers(seed);
        while let Some(at) = others.iter().position(|(_, theirs)| !theirs.is_disjoint(&writers)) {
            let (record, own) = others.swap_remove(at);
            members.push(record);
            writers.extend(own);
        }
        members.sort_by_key(|record| &record.volume.name);

        let mut group = InstantGroup::default();
        for record in members {
            if record.condition.is_uncopyable() {
                group.uncopyable.push(self.volume_ref(record));
            } else {
                group.volumes.push(self.volume_ref(record));
            }
        }
        group
    }

    /// Returns whether a volume is known to be no directory that can be copied.
    pub fn is_uncopyable(&self, volume: &VolumeRef) -> bool {
        self.used_volume(&volume.name).is_some_and(|record| record.condition.is_uncopyable())
    }

    /// Lists the services that write to a volume, or that did until their deployment was deleted.
    fn list_writers<'a>(
        &'a self,
        record: &'a VolumeRecord,
    ) -> BTreeSet<(&'a DeploymentName, &'a ServiceName)> {
        let name = &record.volume.name;
        let owner = &record.volume.deployment;
        if self.deployment(owner).is_none() {
            let writers = self.protection(owner, name).into_iter().flat_map(|row| &row.writers);
            return writers.map(|service| (owner, service)).collect();
        }

        let writers = self.volume_users(record).filter(|(.., service)| {
            // A service does not list its anonymous volumes, and always writes to them.
            let schedule = &service.schedule;
            !schedule.volumes.contains(name) || schedule.written_data().contains(&name)
        });
        let planned = writers.map(|(deployment, service, _)| (deployment, service));

        // A rollout may be stuck for long, and the old container writes to other volumes meanwhile.
        let outdated = self.replicas_on(record.volume.node).filter(|replica| {
            replica.tick.is_none()
                && !self.is_current(replica)
                && self.data_written_by(replica).any(|written| written == name)
                && self.follows(Rules::V0_1_4)
        });
        planned
            .chain(outdated.map(|replica| (&replica.id.deployment, &replica.id.service)))
            .collect()
    }
}
