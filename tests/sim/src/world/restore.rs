//! Backs the cluster up, and restores it on one of its hosts.

use std::sync::Arc;

use jaco_backup::RecoveryKey;
use jaco_model::model::NodeName;

use super::{Upheaval, World, faults::STEP_TIMEOUT};
use crate::{invariants::Checked, site::ClusterBackup};

/// The progress from a backup to the restored cluster.
#[derive(Default)]
pub enum Recovery {
    /// There is no backup.
    #[default]
    NoBackup,
    /// There is a backup.
    BackedUp(ClusterBackup),
    /// The backup was restored on this host.
    Restored(usize),
}

impl World {
    /// Waits until the cluster is whole, and gives it the key that backups of volumes need.
    ///
    /// # Errors
    /// The first invariant that is broken.
    pub async fn prepare_backups(&mut self) -> Checked {
        self.wait_until(STEP_TIMEOUT, |world| world.site.is_whole()).await?;
        let key = RecoveryKey::generate().recipient().to_string();
        self.site.client().set_setting("recovery_key", &key).await.expect("the cluster is whole");
        Ok(())
    }

    /// Writes a backup of the leader's state, for [`Self::restore_beside_former`].
    pub(crate) fn back_up(&mut self) {
        let Some(backup) = self.site.back_up_cluster() else {
            return self.note(format_args!("no backup: there is no leader, or it lacks files"));
        };

        self.note(format_args!("backup at {}", backup.state().index()));
        self.recovery = Recovery::BackedUp(backup);
    }

    /// Ends all faults and restores the backup on a host, if there is a backup. The previous cluster
    /// keeps running on the other hosts until they join.
    pub(crate) async fn restore_beside_former(&mut self, at: usize) {
        let Recovery::BackedUp(backup) = std::mem::take(&mut self.recovery) else { return };
        self.end_all_faults().await;
        self.note(format_args!("--- restore on {at}"));
        self.site.cluster.crash(at).await;
        self.site.cluster.wipe(at);
        self.site.stage_restore(at, backup);
        self.note_restore(at, Upheaval::Loss);
        self.start(at).await;
    }

    /// Switches all hosts off, and restores a backup on one of them, if there is a backup.
    pub(super) async fn restore_cluster(
        &mut self,
        at: usize,
        backup: Option<ClusterBackup>,
    ) -> Checked {
        let Some(backup) = backup else { return Ok(()) };
        let is_current = backup.state().index() == self.site.state().index();
        self.note_restore(at, if is_current { Upheaval::Restore } else { Upheaval::Loss });
        // A second restore of a backup begins at a lower index than the first has reached.
        self.newest = Arc::default();
        self.site.restore_cluster(at, backup).await;
        self.follow_hosts();
        self.tell_invariants();

        self.wait_until(STEP_TIMEOUT, |world| world.site.cluster.leader().is_some()).await?;
        Ok(())
    }

    fn note_restore(&mut self, at: usize, upheaval: Upheaval) {
        self.recovery = Recovery::Restored(at);
        self.round.upheavals.insert(upheaval);
        // Without a replay, the voters are unknown, so no further node loses its disk.
        self.voters.clear();
        self.ledger.note_cluster_restore();
    }

    /// Returns whether the cluster was restored. Its log then begins with a snapshot, and is not replayed.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        matches!(self.recovery, Recovery::Restored(_))
    }

    /// Lists the nodes of the restored cluster that have not joined it yet.
    pub(super) fn list_former_members(&self) -> Vec<NodeName> {
        let state = self.newest_state();
        let former = state.nodes().filter(|node| state.is_former_member(node.id));
        former.map(|node| node.name.clone()).collect()
    }

    /// Returns whether the node of a host still belongs to the cluster from before the restore.
    pub(crate) fn is_in_former_cluster(&self, at: usize) -> bool {
        let state = self.site.cluster.host(at).state().filter(|state| state.cluster().is_some());
        self.is_restored() && state.is_some_and(|state| state.incarnation() == 0)
    }
}
