//! Destroys hosts, recovers as the manual says, and checks the result against the exposure.

use std::collections::BTreeSet;

use jaco_model::model::{NodeName, RecoverySource, Volume, VolumeRef};

use super::{
    exposure::{Disaster, Promise},
    operator::{Attempt, Checked, Operator, TICK},
};
use crate::ledger::{files, list_writers, names::to_application};

impl Operator<'_> {
    pub(super) async fn back_up_to_share(&mut self) -> Attempt {
        if self.own.uses_share {
            return Attempt::Skipped;
        }

        self.own.uses_share = self.set_share_as_target().await;
        Attempt::Made
    }

    /// Sets the target again, because a restored state may be from before that.
    pub(super) async fn renew_target(&mut self) {
        if self.own.uses_share {
            self.set_share_as_target().await;
        }
    }

    /// Returns false if the setting is refused.
    async fn set_share_as_target(&mut self) -> bool {
        self.note(format_args!("backups go to the file server"));
        let client = self.world.site.client();
        let result =
            client.set_setting("volume_backup_target", self.world.site.locate_share()).await;
        self.accept(result).is_some()
    }

    pub(super) async fn lose_host(&mut self) -> Checked {
        let Some(node) = self.choose_dispensable() else { return Ok(Attempt::Skipped) };
        let mut promises = self.list_recoverable(Disaster::OwnNode);
        promises.retain(|promise| promise.node == node);
        // A database that may run only on the lost node needs another manifest first.
        for project in self.own.projects.iter().filter(|project| project.is_pinned()) {
            let own = to_application(project.name);
            promises.retain(|promise| to_application(promise.volume.deployment.as_str()) != own);
        }
        // A restore does not replace a spare, which an operator must remove first. It brings all
        // volumes of a writer or none.
        let state = self.world.site.state();
        for Volume { name, deployment, .. } in state.volume_records().map(|record| &*record.volume)
        {
            if state.volume_records_named(name).count() > 1 {
                promises.retain(|promise| promise.volume.deployment != *deployment);
            }
        }
        if promises.is_empty() {
            return Ok(Attempt::Skipped);
        }

        self.cut_power(&node).await?;
        self.destroy_disk_of(self.world.site.find_host(&node)).await?;
        let faults = self.world.fault_count;

        let copied = promises.iter().filter(|promise| promise.point.source == RecoverySource::Copy);
        let copied = Vec::from_iter(copied.map(|promise| promise.volume.clone()));
        self.promote_each(&copied, &node).await?;

        // A restore does not pass over a backup that may come back with its node, nor a promotion
        // over a volume that was added after the copy.
        let state = self.world.site.state();
        let is_refused = |volume: &VolumeRef| state.live_volume(&volume.name, &node).is_some();
        let refused = Vec::from_iter(copied.into_iter().filter(is_refused));
        let has_backups =
            state.backup_statuses().any(|status| status.find_storing_node() == Some(&node));
        // Under 0.1.3, the removal lets a volume without rules of its own start empty.
        if !self.world.is_upgraded() {
            promises.retain(|promise| !refused.contains(&promise.volume));
        }
        if has_backups || !refused.is_empty() {
            self.remove_node_by_force(false).await?;
            self.promote_each(&refused, &node).await?;
        }
        self.restore_and_check(promises, faults).await
    }

    /// Promotes the copies of the volumes that a node has had.
    async fn promote_each(&mut self, volumes: &[VolumeRef], lost: &NodeName) -> Checked<()> {
        for volume in volumes {
            // One promotion brings all volumes of a copy, and a failover may have been faster.
            let state = self.world.site.state();
            let used = state.used_volume(&volume.name).filter(|record| record.confirmed);
            if used.is_none_or(|record| state.node_name(record.volume.node) == *lost) {
                self.promote(&volume.id).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn lose_all_hosts(&mut self) -> Checked {
        let promises = self.list_recoverable(Disaster::AllNodes);
        if promises.is_empty() || self.back_up_cluster() == Attempt::Skipped {
            return Ok(Attempt::Skipped);
        }

        for at in self.world.site.hosts() {
            self.destroy_disk_of(at).await?;
        }
        self.restore_cluster().await?;
        self.restore_and_check(promises, self.world.fault_count).await
    }

    /// Lists the promises for the volumes that running services write to. The others are recovered
    /// only by name.
    fn list_recoverable(&self, disaster: Disaster) -> Vec<Promise> {
        if !self.is_exposure_current() {
            return Vec::new();
        }

        let writers = list_writers(&self.world.site);
        let written: Vec<_> = writers.iter().flat_map(|writer| &writer.volumes).collect();
        let mut promises = self.list_promises(disaster);
        // A cache starts empty instead, whatever backups it has from earlier.
        promises.retain(|promise| !self.world.site.state().is_disposable(&promise.volume));
        promises.retain(|promise| {
            let own = self.world.site.locate_volume(&promise.node, &promise.volume.name);
            written.iter().any(|(_, directory)| *directory == own)
        });
        promises
    }

    /// Restores what is lost. The promises hold unless a fault after the first `faults` has
    /// disturbed that.
    async fn restore_and_check(&mut self, promises: Vec<Promise>, faults: u32) -> Checked {
        // A restored cluster may run a project under its name from before a rename.
        let owners = promises.iter().map(|promise| promise.volume.deployment.as_str());
        let projects = self.own.projects.iter().map(|project| project.name);
        for deployment in BTreeSet::from_iter(projects.chain(owners)) {
            self.restore_lost(deployment).await?;
        }
        // A volume that a service only borrows from a deleted deployment is restored by its id.
        for promise in &promises {
            let is_orphan =
                self.world.site.state().deployment(&promise.volume.deployment).is_none();
            if is_orphan && !self.is_recovered(promise) {
                self.restore(&promise.volume.id).await?;
            }
        }
        self.pass(TICK * 4).await?;
        if self.world.fault_count != faults {
            return Ok(Attempt::Made);
        }

        self.note(format_args!("  {} volumes must be back", promises.len()));
        match promises.into_iter().find(|promise| !self.is_recovered(promise)) {
            Some(broken) => Err(broken.into_violation("has not come back")),
            None => Ok(Attempt::Made),
        }
    }

    fn is_recovered(&self, Promise { volume, write, .. }: &Promise) -> bool {
        let state = self.world.site.state();
        state.volume(&volume.name).is_some_and(|record| {
            let directory =
                self.world.site.locate_volume(&state.node_name(record.node), &volume.name);
            files::read(&directory).contains(write)
        })
    }
}
