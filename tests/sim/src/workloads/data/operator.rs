//! Carries out commands through the API, and checks the ledger after each.

use std::{fmt, time::Duration};

use jaco_model::model::{DeploymentName, VolumeDetails};
use rand::{RngExt as _, seq::IteratorRandom as _};
use tokio::time::timeout;

use super::{DataWorkload, command::Command, deployments::Deletion, revisions::Change};
use crate::{
    fault::FaultKind,
    invariants::Violation,
    ledger::{
        WEEK,
        names::{CACHE_PATH, to_application},
    },
    world::World,
};

/// The unit of the operator's pauses.
pub(super) const TICK: Duration = Duration::from_millis(700);
/// The time for which the operator waits for the effect of a command.
const WAIT_TIMEOUT: Duration = Duration::from_secs(40);
/// The time after which a command counts as hung. Some commands wait several times.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(10);
/// The certificates of the nodes last longer.
const MAX_SKIPPED_TIME: Duration = Duration::from_hours(6 * 7 * 24);

/// Says whether a command had something to work on.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    Made,
    Skipped,
}

pub(super) type Checked<T = Attempt> = Result<T, Violation>;

/// The operator at work.
pub(super) struct Operator<'a> {
    pub(super) world: &'a mut World,
    pub(super) own: &'a mut DataWorkload,
}

impl Operator<'_> {
    pub(super) async fn carry_out(&mut self, command: Command) -> Checked {
        let attempt = timeout(COMMAND_TIMEOUT, Box::pin(self.dispatch(command))).await;
        let attempt = attempt.map_err(|_| Violation {
            invariant: "a command returns",
            what: format!("{command:?} still waits"),
        })??;
        if attempt == Attempt::Made {
            let ticks = self.own.rng.random_range(2..10);
            self.pass(TICK * ticks).await?;
            self.check_ledger().await?;
        }
        Ok(attempt)
    }

    async fn dispatch(&mut self, command: Command) -> Checked {
        match command {
            Command::Apply => self.change_and_deploy(Change::Nothing).await,
            Command::ApplyChanged => self.change_and_deploy(Change::Ordinary).await,
            Command::ChangeDatabase => self.change_and_deploy(Change::Database).await,
            Command::Release => self.change_and_deploy(Change::Build).await,
            Command::Rename => self.rename().await,
            Command::CopyStack => self.copy_stack().await,
            Command::Update => self.update().await,
            Command::RollbackWithData => self.roll_back_with_data().await,
            Command::UnmountDisk => self.disturb_disk(FaultKind::UnmountedDisk).await,
            Command::FillDisk => self.disturb_disk(FaultKind::FullVolumeDisk).await,
            Command::AddWitness => self.add_witness().await,
            Command::Rollback => self.roll_back().await,
            Command::Stop => self.stop().await,
            Command::Scale => self.scale().await,
            Command::Delete => self.delete(Deletion::KeepVolumes).await,
            Command::DeleteWithVolumes => self.delete(Deletion::Trash).await,
            Command::Purge => self.delete(Deletion::Purge).await,
            Command::Undelete => self.undelete().await,
            Command::RestoreCopy => self.restore_any_copy().await,
            Command::KeepBackup => self.keep_backup().await,
            Command::RemoveBackup => self.remove_backup().await,
            Command::Preview => self.preview().await,
            Command::BackUp => self.back_up().await,
            Command::Restore => self.restore_any().await,
            Command::RestoreLost => {
                let deployment = self.choose_project().name;
                self.restore_lost(deployment).await
            }
            Command::Drill => self.drill().await,
            Command::Import => self.import().await,
            Command::Clone => self.clone_volume().await,
            Command::Move => self.move_volume().await,
            Command::Promote => self.promote_any().await,
            Command::RemoveCopy => self.remove_copy().await,
            Command::FollowHint => self.follow_hint().await,
            Command::Drain => self.drain().await,
            Command::RemoveNode => self.remove_node().await,
            Command::RemoveNodeByForce => self.remove_node_by_force(false).await,
            Command::RemoveNodeAndRestore => self.remove_node_by_force(true).await,
            Command::Repair => self.repair().await,
            Command::SwitchOff => self.switch_off().await,
            Command::DestroyDisk => self.destroy_disk().await,
            Command::DeleteVolumeOnHost => self.delete_volume_on_host().await,
            Command::BackUpCluster => Ok(self.back_up_cluster()),
            Command::RestoreCluster => self.restore_cluster().await,
            Command::BackUpToShare => Ok(self.back_up_to_share().await),
            Command::LoseHost => self.lose_host().await,
            Command::LoseAllHosts => self.lose_all_hosts().await,
            Command::SkipHours => {
                let hours = self.own.rng.random_range(1..12);
                self.skip(Duration::from_hours(1), hours).await
            }
            Command::SkipWeek => self.skip(WEEK + Duration::from_hours(24), 1).await,
        }
    }

    /// Sets the clocks forward several times, and lets the nodes do what becomes due each time.
    async fn skip(&mut self, time: Duration, times: u32) -> Checked {
        if self.world.site.skipped() > MAX_SKIPPED_TIME {
            return Ok(Attempt::Skipped);
        }

        for _ in 0..times {
            self.world.inject(FaultKind::Leap(time).on(0, Duration::ZERO)).await?;
            self.pass(TICK * 4).await?;
            self.check_ledger().await?;
        }
        Ok(Attempt::Made)
    }

    pub(super) fn note(&mut self, what: fmt::Arguments<'_>) {
        self.world.note(what);
    }

    pub(super) fn accept<T>(&mut self, result: Result<T, jaco_client::Error>) -> Option<T> {
        self.world.accept(result)
    }

    pub(super) fn choose<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        items.into_iter().choose(&mut self.own.rng)
    }

    /// Returns whether a deployment is one of its projects, or a preview or a drill of one.
    pub(super) fn is_own(&self, deployment: &DeploymentName) -> bool {
        self.own
            .projects
            .iter()
            .any(|project| deployment.as_str().contains(to_application(project.name)))
    }

    pub(super) async fn list_volumes(&self) -> Vec<VolumeDetails> {
        // Without a leader, the operator has nothing to work on.
        let mut volumes = self.world.site.client().volume_details(false).await.unwrap_or_default();
        volumes.retain(|volume| self.is_own(&volume.summary.deployment));
        volumes.retain(|volume| !volume.id.ends_with(CACHE_PATH));
        volumes
    }

    pub(super) async fn pass(&mut self, time: Duration) -> Checked<()> {
        self.world.pass(time).await
    }

    /// Returns false if a condition does not hold in time.
    pub(super) async fn wait_until(&mut self, holds: impl Fn(&World) -> bool) -> Checked<bool> {
        // A command needs a moment to show in the state, and a service to write.
        self.pass(TICK).await?;
        self.world.wait_until(WAIT_TIMEOUT, holds).await
    }

    pub(super) async fn check_ledger(&mut self) -> Checked<()> {
        self.world.ledger.check_writes(&self.world.site).await?;

        let Ok(mut list) = self.world.site.client().volume_backups(None).await else {
            return Ok(());
        };
        list.backups.retain(|backup| self.is_own(&backup.volumes[0].volume.deployment));
        for backup in &list.backups {
            self.world.ledger.backups.add(backup, false, &self.world.ledger.writes);
        }

        // The list names the nodes that are down as problems.
        let site = &self.world.site;
        let down = site.hosts().filter(|at| site.is_listed(*at) && !site.is_up(*at)).count();
        if list.problems.len() > down {
            return Ok(());
        }
        self.check_exposure(&list.backups)?;
        self.world.ledger.backups.check_listed(
            &list.backups,
            |node| site.is_up(site.find_host(node)),
            site.latest_time(),
        )
    }
}
