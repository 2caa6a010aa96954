//! Runs a database with `failover`, on hosts whose clocks drift.
//!
//! There is never a second writer, no more is lost than was reported, planned work loses nothing,
//! short faults stop nothing, and lasting ones end in a failover in time. A frozen daemon without a
//! watchdog does leave a second writer, and the report must then cover its writes too.

pub(super) mod database;
mod failed_disks;
mod promises;

use std::time::Duration;

use async_trait::async_trait;
use jaco_client::Apply;
use jaco_model::model::{CopyRole, Span, StandbyStatus, WriterStatus};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::json;

use self::{
    database::{Database, Loss, Server, name_volume, read_last_write},
    promises::{may_break_fence, may_lose_writes, must_fail_over, must_leave_running},
};
use super::{Workload, find_other_host, named};
use crate::{
    fault::{Fault, FaultKind},
    invariants::{Checked, Violation, require},
    world::{Upheaval, World},
};

const DEPLOYMENT: &str = "bank";
/// The most by which a clock runs fast or slow. The fence allows for a tenth between two clocks.
const MAX_DRIFT_PERMILLE: i64 = 45;
const MAX_SKEW_MS: i64 = 250;
/// The time after `after` within which the database must run on another node.
const TAKEOVER_TIME: Duration = Duration::from_secs(15);
/// The time that a node needs after a fault until the cluster has confirmed it again.
const RECOVERY_TIME: Duration = Duration::from_secs(7);
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// A database that fails over.
pub struct FailoverWorkload {
    database: Database,
    after: Duration,
    rng: StdRng,
    /// The container at the start of the round.
    before: Server,
    /// True if the database ran on another host at the end of the fault.
    has_moved: bool,
    is_stopped: bool,
}

impl FailoverWorkload {
    pub(crate) async fn draw(world: &mut World, mut rng: StdRng) -> Self {
        let after = Duration::from_secs(*[5, 5, 8, 15].choose(&mut rng).expect("it has values"));
        world.has_watchdog = rng.random_bool(0.75);
        Self::set_up(world, rng, after).await
    }

    /// Lets the clocks drift, and applies the database.
    pub async fn set_up(world: &mut World, mut rng: StdRng, after: Duration) -> Self {
        for at in world.site.hosts() {
            let drift = rng.random_range(-MAX_DRIFT_PERMILLE..=MAX_DRIFT_PERMILLE);
            world.site.cluster.host(at).clock().set_drift(drift);
            world.site.set_skew(at, rng.random_range(-MAX_SKEW_MS..=MAX_SKEW_MS));
        }

        let restart = *["no", "always"].choose(&mut rng).expect("it has values");
        let db = json!({"image": "postgres:15", "restart": restart, "volumes": ["data:/data"]});
        let compose = json!({"services": {"db": db}, "volumes": {"data": {}}}).to_string();
        let failover = json!({"after": Span::from(after).to_string(), "max_loss": "1m"});
        let data = json!({"copy": format!("{}s", rng.random_range(5..15)), "failover": failover});
        let jaco = json!({"deployment": DEPLOYMENT, "volumes": {"data": data}}).to_string();

        let has_watchdog = world.has_watchdog;
        world.note(format_args!("restart: {restart}, data: {data}, watchdog: {has_watchdog}"));
        world.ledger.watch(DEPLOYMENT);
        world.ledger.allow_failovers(DEPLOYMENT);
        let database = Database::start(&world.site, DEPLOYMENT);
        let files = Apply { jaco, compose, ..Apply::default() };
        world.site.client().apply(files).await.expect("the cluster is whole");
        Self {
            database,
            after,
            rng,
            before: Server::default(),
            has_moved: false,
            is_stopped: false,
        }
    }

    /// Lists the faults that it asks for, each with this time.
    pub fn list_faults(&mut self, world: &World, time: Duration) -> Vec<Fault> {
        use FaultKind::*;
        let share = self.rng.random();
        let kinds = [
            PowerLoss,
            Isolation,
            CrashInIsolation(share),
            HangInIsolation,
            CrashLoop,
            FrozenDaemon,
            KilledEngine,
            HungEngine,
            StoppedEngine,
            DrainAndPowerOff(share / 8.0),
            Shutdown,
            ClusterShutdown(self.rng.random_range(world.site.hosts())),
            StoppedDaemon,
            RestartedDaemon,
        ];

        let source = self.before.0;
        let of_other = PowerLoss.on(find_other_host(world, source), time);
        kinds.map(|kind| kind.on(source, time)).into_iter().chain([of_other]).collect()
    }

    /// Stops the deployment until the end of the round.
    pub async fn stop(&mut self, world: &mut World) {
        world.note(format_args!("stop {DEPLOYMENT}"));
        world.site.client().stop(&named(DEPLOYMENT)).await.expect("the cluster is whole");
        self.is_stopped = true;
    }

    /// Checks that the only fault of a round has moved the database if it had to, and only then.
    fn check_timing(&self, world: &World, Fault { kind, host, time }: Fault) -> Checked {
        let is_hit = host == self.before.0;
        // A node finds out that its engine hangs only when a request times out.
        let detection = Duration::from_secs(if kind == FaultKind::HungEngine { 50 } else { 0 });
        // Members of the last release leave a database on a failed disk.
        let is_known =
            !matches!(kind, FaultKind::BadEngineDisk(_)) || world.round.has_begun_upgraded;
        let is_due = is_hit
            && is_known
            && must_fail_over(kind)
            && time >= detection + self.after + TAKEOVER_TIME;
        require(self.has_moved || !is_due, "a database fails over in time", || {
            format!("it has waited for {time:.1?}")
        })?;

        let has_time_left = |silence: Duration| silence + RECOVERY_TIME < self.after.mul_f64(0.9);
        let must_run = if is_hit {
            must_leave_running(kind, has_time_left(time))
        } else {
            // The loss of another host costs only an election, however long it lasts.
            kind == FaultKind::PowerLoss && has_time_left(Duration::ZERO)
        };
        let runs = self.database.history().server.as_ref() == Some(&self.before);
        require(runs || !must_run, "a short fault stops no database", || {
            format!("{:?} has ended", self.before)
        })
    }

    /// Checks that the last failover has reported a loss, and has kept the lost writes.
    fn check_report(world: &World, loss: Loss, is_fenced: bool) -> Checked {
        let state = world.site.state();
        let failovers = state.transfers().filter(|transfer| transfer.operation.is_failover());
        let last = failovers
            .filter(|transfer| {
                transfer.has_succeeded() && transfer.volumes[0].deployment == DEPLOYMENT
            })
            .max_by_key(|transfer| transfer.started_at);

        let report = last.and_then(|transfer| transfer.reason.as_deref()).unwrap_or_default();
        let reported =
            report.split_once("up to ").and_then(|(_, rest)| rest.split_once(" of writes"));
        let reported = reported.and_then(|(span, _)| span.parse::<Span>().ok()).unwrap_or_default();
        // Each end of the reported time is read from the clock of one host.
        let clock_error = world.site.largest_skew() * 2;
        if loss.acknowledged - loss.first > reported.to_std() + clock_error {
            let what = format!("{loss:?}, but the report is {report:?}");
            return Err(Violation { invariant: "no more is lost than was reported", what });
        }
        if is_fenced && report.contains("kept running") {
            let invariant = "a writer that is fenced in time is not reported as late";
            return Err(Violation { invariant, what: format!("{loss:?}: {report:?}") });
        }

        let kept = last
            .and_then(|failover| state.copy(&failover.previous_data()))
            .filter(|copy| copy.role == CopyRole::Diverged);
        let directory = kept
            .map(|copy| world.site.locate_copy(&copy.node, &copy.id).join(name_volume(DEPLOYMENT)));
        if directory.is_none_or(|directory| read_last_write(&directory) != loss.acknowledged) {
            let what = format!("no diverged copy has {loss:?}");
            return Err(Violation { invariant: "the newest acknowledged write exists", what });
        }
        Ok(())
    }

    /// Waits until the database runs, and all hosts are back. If it `needs_copy`, it must also be
    /// able to fail over.
    async fn wait_for_database(&self, world: &mut World, needs_copy: bool) -> Checked {
        let name = named(DEPLOYMENT);
        let is_settled = |world: &World| {
            let state = world.site.state();
            let has_copy = state.copies().any(|copy| {
                let StandbyStatus { writers, fence_delay, is_suspended } = copy.standby;
                let is_ready =
                    writers == WriterStatus::Running && fence_delay.is_some() && !is_suspended;
                let directory =
                    world.site.locate_copy(&copy.node, &copy.id).join(name_volume(DEPLOYMENT));
                copy.role == CopyRole::Standing
                    && copy.volumes[0].deployment == DEPLOYMENT
                    && is_ready
                    && copy.error.is_none()
                    && !read_last_write(&directory).is_zero()
            });

            self.database.history().server.is_some()
                && world.site.is_whole()
                && state.replicas_of(&name).all(|replica| replica.is_running())
                && state.transfers().all(|transfer| transfer.has_ended())
                && (has_copy || !needs_copy)
        };
        if world.wait_until(WAIT_TIMEOUT, is_settled).await? {
            return Ok(());
        }

        let state = world.site.state();
        let what = format!(
            "{:?}\n{:?}\n{:?}",
            Vec::from_iter(state.replicas_of(&name).map(|replica| &replica.observed)),
            Vec::from_iter(state.transfers().map(|transfer| (
                transfer.kind(),
                transfer.phase,
                &transfer.reason
            ))),
            Vec::from_iter(state.copies().map(|copy| (copy.role, copy.standby, &copy.error))),
        );
        Err(Violation { invariant: "the database comes back", what })
    }
}

#[async_trait(?Send)]
impl Workload for FailoverWorkload {
    async fn settle(&mut self, world: &mut World) -> Checked {
        self.wait_for_database(world, true).await?;
        self.before = self.database.history().server.clone().expect("the database has settled");
        Ok(())
    }

    async fn start_work(&mut self, world: &mut World) -> Checked {
        if self.rng.random_bool(0.08) {
            self.stop(world).await;
        }
        Ok(())
    }

    fn find_host(&self, _: &World) -> Option<usize> {
        Some(self.before.0)
    }

    async fn lead(&mut self, world: &mut World) -> Checked<Option<Fault>> {
        if !self.is_stopped && self.rng.random_bool(0.12) {
            self.check_failed_disks(world, self.before.0).await?;
            return Ok(None);
        }

        let time = (self.after + TAKEOVER_TIME).mul_f64(self.rng.random_range(0.02..1.2));
        Ok(self.list_faults(world, time).choose(&mut self.rng).copied())
    }

    async fn observe(&mut self, _: &mut World, _: Fault) -> Checked {
        let server = self.database.history().server.clone();
        self.has_moved = server.is_some_and(|(at, ..)| at != self.before.0);
        Ok(())
    }

    fn outlives(&self, upheaval: Upheaval) -> bool {
        matches!(upheaval, Upheaval::Leap | Upheaval::DisturbedRollout)
    }

    async fn check(&mut self, world: &mut World) -> Checked {
        let was_stopped = std::mem::take(&mut self.is_stopped);
        if was_stopped {
            world.site.client().start(&named(DEPLOYMENT)).await.expect("the cluster is whole");
        }
        self.wait_for_database(world, false).await?;

        let round = &world.round;
        let is_fenced =
            !round.faults.iter().any(|fault| may_break_fence(fault.kind, world.has_watchdog));
        let overlap = self.database.take_overlap().filter(|_| is_fenced);
        require(overlap.is_none(), "a database has one writer", || {
            format!("two ran at {overlap:.1?}")
        })?;
        if let Some(fault) = round.incident.filter(|_| !was_stopped) {
            self.check_timing(world, fault)?;
        }

        // Among several faults, the database may have been on any host.
        let is_hit = round.incident.is_none_or(|fault| fault.host == self.before.0);
        let may_lose = round.faults.iter().any(|fault| may_lose_writes(fault.kind, is_hit));
        match self.database.take_losses()[..] {
            [] => Ok(()),
            [.., last] if may_lose && !was_stopped => Self::check_report(world, last, is_fenced),
            ref losses => Err(Violation {
                invariant: "planned work loses nothing",
                what: format!("{losses:?}"),
            }),
        }
    }
}
