//! Carries out commands through the API, lets the services write, and checks the ledger.

mod applications;
mod deployments;
mod disasters;
mod exposure;
mod hosts;
mod recovery;
mod transfers;
mod writers;

use std::{fmt, time::Duration};

use jaco_backup::RecoveryKey;
use jaco_model::model::{Timestamp, VolumeDetails};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IteratorRandom as _};
use tokio::time::{sleep, timeout};

use self::{deployments::Deletion, transfers::OpenTransfer};
use super::{
    WEEK,
    backups::BackupLedger,
    command::{Command, CommandMix},
    files,
    project::Project,
    site::Site,
    writes::WriteLedger,
};
use crate::{Report, invariants::Violation, trace::Trace, world::restore::ClusterBackup};

/// The number of commands in a run, without those that are skipped.
const COMMANDS: usize = 22;
/// The time between two writes of a service.
const TICK: Duration = Duration::from_millis(700);
/// The time for which the operator waits for the effect of a command.
const WAIT_TIMEOUT: Duration = Duration::from_secs(40);
/// The time after which a command counts as hung. Some commands wait several times.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(10);
/// The certificates of the nodes last longer.
const MAX_SKIPPED_TIME: Duration = Duration::from_hours(6 * 7 * 24);

/// Says whether a command had something to work on.
#[derive(Debug, PartialEq, Eq)]
enum Attempt {
    Made,
    Skipped,
}

type Checked<T = Attempt> = Result<T, Violation>;

/// The operator of one run.
pub(super) struct Operator {
    site: Site,
    rng: StdRng,
    trace: Trace,
    projects: Vec<Project>,
    writes: WriteLedger,
    backups: BackupLedger,
    transfers: Vec<OpenTransfer>,
    /// True once a manifest has asked for automatic failover.
    may_fail_over: bool,
    /// The ids of the failovers of vanished volumes that the ledger has accepted.
    accepted_failovers: Vec<String>,
    /// True once the backups go to the file server.
    uses_share: bool,
    cluster_backup: Option<ClusterBackup>,
    /// The number of faults so far, which tells whether one has disturbed a transfer.
    faults: u32,
}

impl Operator {
    pub(super) fn new(site: Site, seed: u64, trace: Trace) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut projects = vec![Project::draw(&mut rng, "shop")];
        if rng.random_bool(0.25) {
            projects.push(Project::draw(&mut rng, "stage"));
        }

        Self {
            site,
            rng,
            trace,
            projects,
            writes: WriteLedger::default(),
            backups: BackupLedger::default(),
            transfers: Vec::new(),
            may_fail_over: false,
            accepted_failovers: Vec::new(),
            uses_share: false,
            cluster_backup: None,
            faults: 0,
        }
    }

    pub(super) async fn conclude(self, result: Checked<()>) -> Report {
        self.site.conclude(result, self.trace).await
    }

    /// Carries out the commands of a run, repairs the hosts, and lets everything expire that may.
    pub(super) async fn work(&mut self) -> Checked<()> {
        self.wait_until(|run| run.site.is_whole()).await?;
        let key = RecoveryKey::generate().recipient().to_string();
        let client = self.site.client();
        client.set_setting("recovery_key", &key).await.expect("the cluster is whole");
        self.carry_out(Command::Apply).await?;

        let mix = CommandMix::draw(&mut self.rng);
        let mut done = 0;
        while done < COMMANDS {
            let command = mix.choose(&mut self.rng);
            if self.carry_out(command).await? == Attempt::Made {
                done += 1;
            }
        }

        self.note(format_args!("--- the end"));
        for command in [Command::Repair, Command::Repair, Command::SkipWeek] {
            self.carry_out(command).await?;
        }
        Ok(())
    }

    async fn carry_out(&mut self, command: Command) -> Checked {
        let attempt = timeout(COMMAND_TIMEOUT, Box::pin(self.dispatch(command))).await;
        let attempt = attempt.map_err(|_| Violation {
            invariant: "a command returns",
            what: format!("{command:?} still waits"),
        })??;
        if attempt == Attempt::Made {
            let ticks = self.rng.random_range(2..10);
            self.pass(TICK * ticks).await?;
            self.check_ledger().await?;
        }
        Ok(attempt)
    }

    async fn dispatch(&mut self, command: Command) -> Checked {
        match command {
            Command::Apply => self.apply(false).await,
            Command::ApplyChanged => self.apply(true).await,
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
                let hours = self.rng.random_range(1..12);
                self.skip(Duration::from_hours(1), hours).await
            }
            Command::SkipWeek => self.skip(WEEK + Duration::from_hours(24), 1).await,
        }
    }

    /// Sets the clocks forward several times, and lets the nodes do what becomes due each time.
    async fn skip(&mut self, time: Duration, times: u32) -> Checked {
        if self.site.skipped() > MAX_SKIPPED_TIME {
            return Ok(Attempt::Skipped);
        }

        self.note(format_args!("{times} times {} h pass", time.as_secs() / 3600));
        for _ in 0..times {
            self.site.skip(time);
            // An idle node looks at its clock when the state changes.
            let label = [("time".to_owned(), self.site.now().0.to_string())].into();
            if let Some(node) = self.site.state().nodes().next() {
                let _ = self.site.client().label_node(&node.name, label, Vec::new()).await;
            }
            self.pass(TICK * 4).await?;
            self.check_ledger().await?;
        }
        Ok(Attempt::Made)
    }

    fn note(&mut self, what: fmt::Arguments<'_>) {
        self.trace.note(self.site.elapsed(), what);
    }

    /// Notes the result of a request, and returns it if it has succeeded.
    fn accept<T>(&mut self, result: Result<T, jaco_client::Error>) -> Option<T> {
        result.inspect_err(|error| self.note(format_args!("  refused: {error}"))).ok()
    }

    fn choose<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        items.into_iter().choose(&mut self.rng)
    }

    /// Returns the time until which replaced or deleted data must stay. The nodes began to count
    /// shortly before the operator saw the result.
    fn in_a_week(&self) -> Timestamp {
        self.site.now().after(WEEK - Duration::from_hours(13))
    }

    async fn list_volumes(&self) -> Vec<VolumeDetails> {
        // Without a leader, the operator has nothing to work on.
        self.site.client().volume_details(false).await.unwrap_or_default()
    }

    /// Lets the services write for some time.
    async fn pass(&mut self, time: Duration) -> Checked<()> {
        let until = self.site.elapsed() + time;
        self.wait_until(|run| run.site.elapsed() >= until).await?;
        Ok(())
    }

    /// Lets the services write until a condition holds. Returns false if that takes too long.
    async fn wait_until(&mut self, holds: impl Fn(&Self) -> bool) -> Checked<bool> {
        let began = self.site.elapsed();
        while self.site.elapsed() - began < WAIT_TIMEOUT {
            self.site.pass(TICK).await;
            self.site.connect();
            self.follow_transfers()?;
            self.write()?;
            if holds(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn check_ledger(&mut self) -> Checked<()> {
        self.check_writes().await?;

        let Ok(list) = self.site.client().volume_backups(None).await else { return Ok(()) };
        for backup in &list.backups {
            self.backups.add(backup, false, &self.writes);
        }

        // The list names the nodes that are down as problems.
        let site = &self.site;
        let down = site.hosts().filter(|at| site.is_listed(*at) && !site.is_up(*at)).count();
        if list.problems.len() > down {
            return Ok(());
        }
        self.check_exposure(&list.backups)?;
        self.backups.check_listed(
            &list.backups,
            |node| site.is_up(site.find_host(node)),
            site.now(),
        )
    }

    async fn check_writes(&mut self) -> Checked<()> {
        let mut existing = files::collect(self.site.locate_all());
        if self.writes.check_existing(&existing, self.site.now()).is_ok() {
            return Ok(());
        }

        // A node may have renamed a directory during the search. Time passes only when its thread
        // is done.
        for _ in 0..2 {
            sleep(Duration::from_millis(1)).await;
            existing.extend(files::collect(self.site.locate_all()));
        }
        self.writes.check_existing(&existing, self.site.now())
    }
}
