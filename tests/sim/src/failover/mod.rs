//! Runs a database with `failover` through faults and planned work, on hosts whose clocks drift.
//!
//! There is never a second writer, no more is lost than was reported, planned work loses nothing,
//! short faults stop nothing, and lasting ones end in a failover in time. A frozen daemon without a
//! watchdog does leave a second writer, and the report must then cover its writes too.

pub(crate) mod database;
mod failed_disks;
mod incident;

use std::{fmt, time::Duration};

use jaco_client::Apply;
use jaco_model::model::{CopyRole, Span, StandbyStatus, WriterStatus};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::json;
use tokio::time::Instant;

use self::database::{Database, Loss, VOLUME, read_last_write};
pub use self::incident::Incident;
use crate::{
    Options, Report,
    invariants::Violation,
    ledger::Site,
    run::{scratch, simulate},
    trace::Trace,
    upgrade::UpgradePlan,
};

const INCIDENTS: usize = 2;
/// The most by which a clock runs fast or slow. The fence allows for a tenth between two clocks.
const MAX_DRIFT_PERMILLE: i64 = 45;
const MAX_SKEW_MS: i64 = 250;
/// The time after `after` within which the database must run on another node.
const TAKEOVER_TIME: Duration = Duration::from_secs(15);
/// The time that a node needs after a fault until the cluster has confirmed it again.
const RECOVERY_TIME: Duration = Duration::from_secs(7);
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A seed whose site has three hosts.
const THREE_HOSTS: u64 = 1;

type Checked = Result<(), Violation>;

/// The usual length of a run, within which its upgrade ends.
const RUN_TIME: Duration = Duration::from_secs(80);

/// Runs a seed on this thread, with simulated time.
#[must_use]
pub fn run(options: Options) -> Report {
    simulate(async {
        let mut rng = StdRng::seed_from_u64(options.seed);
        let after = Duration::from_secs(*[5, 5, 8, 15].choose(&mut rng).expect("it has values"));
        let upgrade = UpgradePlan::draw(options.seed, RUN_TIME);
        let mut run = FailoverRun::start(rng, after, upgrade, Trace::new(options.trace)).await;
        if options.seed % 4 == 3 {
            run.remove_watchdog();
        }

        let mut result = Box::pin(run.check_incidents()).await;
        if result.is_ok() && options.seed % 4 == 1 {
            result = Box::pin(run.check_failed_disks()).await;
        }
        run.site.conclude(result, run.trace).await
    })
}

/// Three hosts with a database that fails over.
pub struct FailoverRun {
    site: Site,
    database: Database,
    after: Duration,
    has_watchdog: bool,
    rng: StdRng,
    trace: Trace,
    began: Instant,
    _directory: tempfile::TempDir,
}

impl FailoverRun {
    /// Starts the hosts and applies the database.
    pub async fn start(
        mut rng: StdRng,
        after: Duration,
        upgrade: UpgradePlan,
        trace: Trace,
    ) -> Self {
        let began = Instant::now();
        let directory = scratch();
        // The other bits of the site's seed vary the timing of its network and its disks.
        let seed = rng.random::<u64>() | THREE_HOSTS;
        let site = Box::pin(Site::start(directory.path(), seed, upgrade)).await;
        for host in site.cluster.hosts() {
            host.clock().set_drift(rng.random_range(-MAX_DRIFT_PERMILLE..=MAX_DRIFT_PERMILLE));
            host.set_clock_ahead(rng.random_range(-MAX_SKEW_MS..=MAX_SKEW_MS));
        }

        let restart = *["no", "always"].choose(&mut rng).expect("it has values");
        let db = json!({"image": "postgres:15", "restart": restart, "volumes": ["data:/data"]});
        let compose = json!({"services": {"db": db}, "volumes": {"data": {}}}).to_string();
        let failover = json!({"after": Span::from(after).to_string(), "max_loss": "1m"});
        let data = json!({"copy": format!("{}s", rng.random_range(5..15)), "failover": failover});
        let jaco = json!({"deployment": "shop", "volumes": {"data": data}}).to_string();

        let database = Database::start(&site, began);
        let mut run = Self {
            site,
            database,
            after,
            has_watchdog: true,
            rng,
            trace,
            began,
            _directory: directory,
        };
        run.note(format_args!("restart: {restart}, data: {data}"));
        run.wait_until(|run| run.site.is_whole()).await;
        let files = Apply { jaco, compose, ..Apply::default() };
        run.site.client().apply(files).await.expect("the cluster is whole");
        run
    }

    /// Lets frozen daemons stay frozen, as under a service manager other than systemd.
    pub fn remove_watchdog(&mut self) {
        self.note(format_args!("the hosts have no watchdog"));
        self.has_watchdog = false;
    }

    async fn check_incidents(&mut self) -> Checked {
        for _ in 0..INCIDENTS {
            let incident = Incident::draw(&mut self.rng);
            let time = (self.after + TAKEOVER_TIME).mul_f64(self.rng.random_range(0.02..1.2));
            Box::pin(self.check(incident, time)).await?;
        }
        Ok(())
    }

    /// Lets an incident last for some time, and checks its consequences.
    ///
    /// # Errors
    /// The invariant that it has broken.
    pub async fn check(&mut self, incident: Incident, time: Duration) -> Checked {
        self.settle(true).await?;
        let head_start = self.rng.random_range(0..3_000);
        self.pass(Duration::from_millis(head_start)).await;
        let before = self.database.history().server.clone().expect("the database has settled");
        let source = before.0;

        self.note(format_args!("{incident:?} with the database on host {source}, for {time:.1?}"));
        Box::pin(self.go_through(incident, source, time)).await;
        let has_moved =
            self.database.history().server.as_ref().is_some_and(|(at, ..)| *at != source);
        self.note(format_args!("  it ends; the database has moved: {has_moved}"));
        self.settle(false).await?;

        let server = self.database.history().server.clone();
        let broken = |invariant, what: String| Err(Violation { invariant, what });
        let is_fenced = self.has_watchdog || incident != Incident::FrozenDaemon;
        let overlap = self.database.take_overlap();
        if is_fenced && let Some(at) = overlap {
            return broken("a database has one writer", format!("two ran at {at:.1?}"));
        }
        if incident.must_fail_over() && time >= self.measure_takeover(incident) && !has_moved {
            return broken(
                "a database fails over in time",
                format!("it has waited for {time:.1?}"),
            );
        }

        // The loss of another host costs only an election, however long it lasts.
        let silence = if incident == Incident::OtherHostLost { Duration::ZERO } else { time };
        let has_time_left = silence + RECOVERY_TIME < self.after.mul_f64(0.9);
        if incident.must_leave_running(has_time_left) && server.as_ref() != Some(&before) {
            return broken("a short fault stops no database", format!("{before:?} has ended"));
        }

        match self.database.take_losses()[..] {
            [] => Ok(()),
            [loss] if incident.may_lose_writes() => self.check_report(loss, is_fenced),
            ref losses => broken("planned work loses nothing", format!("{losses:?}")),
        }
    }

    /// Returns the time within which another node must have taken over.
    fn measure_takeover(&self, incident: Incident) -> Duration {
        // A node finds out that its engine hangs only when a request times out.
        let detection = Duration::from_secs(if incident == Incident::EngineHangs { 50 } else { 0 });
        detection + self.after + TAKEOVER_TIME
    }

    /// Checks that the last failover has reported a loss, and has kept the lost writes.
    fn check_report(&self, loss: Loss, is_fenced: bool) -> Checked {
        let state = self.site.state();
        let failovers = state.transfers().filter(|transfer| transfer.operation.is_failover());
        let last = failovers
            .filter(|transfer| transfer.has_succeeded())
            .max_by_key(|transfer| transfer.started_at);

        let report = last.and_then(|transfer| transfer.reason.as_deref()).unwrap_or_default();
        let reported =
            report.split_once("up to ").and_then(|(_, rest)| rest.split_once(" of writes"));
        let reported = reported.and_then(|(span, _)| span.parse::<Span>().ok()).unwrap_or_default();
        if loss.acknowledged - loss.first > reported.to_std() {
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
        let directory = kept.map(|copy| self.site.locate_copy(&copy.node, &copy.id).join(VOLUME));
        if directory.is_none_or(|directory| read_last_write(&directory) != loss.acknowledged) {
            let what = format!("no diverged copy has {loss:?}");
            return Err(Violation { invariant: "the newest acknowledged write exists", what });
        }
        Ok(())
    }

    /// Waits until the database runs, and all hosts are back. If it `needs_copy`, it must also be
    /// able to fail over.
    async fn settle(&mut self, needs_copy: bool) -> Checked {
        let is_settled = |run: &Self| {
            let state = run.site.state();
            let has_copy = state.copies().any(|copy| {
                let StandbyStatus { writers, fence_delay, is_suspended } = copy.standby;
                let is_ready =
                    writers == WriterStatus::Running && fence_delay.is_some() && !is_suspended;
                let directory = run.site.locate_copy(&copy.node, &copy.id).join(VOLUME);
                copy.role == CopyRole::Standing
                    && is_ready
                    && copy.error.is_none()
                    && !read_last_write(&directory).is_zero()
            });

            run.database.history().server.is_some()
                && run.site.is_whole()
                && state.replicas().all(|replica| replica.is_running())
                && state.transfers().all(|transfer| transfer.has_ended())
                && (has_copy || !needs_copy)
        };
        if self.wait_until(is_settled).await {
            return Ok(());
        }

        let state = self.site.state();
        let what = format!(
            "{:?}\n{:?}\n{:?}",
            Vec::from_iter(state.replicas().map(|replica| &replica.observed)),
            Vec::from_iter(state.transfers().map(|transfer| (
                transfer.kind(),
                transfer.phase,
                &transfer.reason
            ))),
            Vec::from_iter(state.copies().map(|copy| (copy.role, copy.standby, &copy.error))),
        );
        Err(Violation { invariant: "the database comes back", what })
    }

    async fn pass(&self, time: Duration) {
        self.site.pass(time).await;
    }

    /// Returns false if a condition does not hold in time.
    async fn wait_until(&self, holds: impl Fn(&Self) -> bool) -> bool {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while Instant::now() < deadline {
            self.pass(POLL_INTERVAL).await;
            if holds(self) {
                return true;
            }
        }
        false
    }

    fn note(&mut self, what: fmt::Arguments<'_>) {
        self.trace.note(self.began.elapsed(), what);
    }
}
