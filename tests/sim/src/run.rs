//! Runs one seed: forms a cluster, applies operations and faults, removes the faults, and waits until the
//! cluster has converged.

use std::{path::Path, time::Duration};

use jaco_model::model::Timestamp;

use crate::{
    invariants::{Invariants, Violation},
    sabotage::Sabotage,
    scenario::{Event, Scenario},
    trace::Trace,
    world::{World, WorldError, manifest::PERIOD},
};

/// The time between two checks of all invariants.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum time until the cluster converges after all faults are removed.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(300);
/// The time between two repairs by the operator after the faults.
const REPAIR_INTERVAL: Duration = Duration::from_secs(15);
/// Time for which the cluster must stay converged.
const SETTLED_TIME: Duration = Duration::from_secs(5);
/// The maximum error of the clocks.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(35);
/// Time for which scheduled runs are watched before the schedule is suspended.
const SCHEDULE_TIME: Duration = Duration::from_secs(62);
/// Time for which the idle cluster is watched.
const IDLE_TIME: Duration = Duration::from_secs(180);

/// The options of a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// Prints all events.
    pub trace: bool,
    /// The fault that violates an invariant on purpose.
    pub sabotage: Option<Sabotage>,
}

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// The violated invariant, if any.
    pub violation: Option<Violation>,
    /// The simulated time at the end of the run.
    pub ended: Duration,
    /// The time until the cluster converged.
    pub converged: Duration,
    /// The number of committed entries.
    pub entries: u64,
    /// All events.
    pub trace: Trace,
}

/// Runs a seed on this thread, with simulated time.
///
/// # Errors
/// [`WorldError`] when the simulation itself fails.
pub fn run(options: Options) -> Result<Report, WorldError> {
    let directory = scratch();
    simulate(Run::execute(directory.path(), options))
}

/// Runs a future on this thread, with simulated time.
pub(crate) fn simulate<T>(run: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .expect("a runtime without threads needs nothing");
    runtime.block_on(Box::pin(run))
}

/// Creates a temporary directory, in memory if possible, because nodes sync their keys and certificates to disk.
///
/// # Panics
/// Panics if no directory can be created.
#[must_use]
pub fn scratch() -> tempfile::TempDir {
    let made = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    made.expect("a temporary directory can be made")
}

struct Run {
    world: World,
    invariants: Invariants,
    converged: Duration,
}

/// The reason why a run ends early.
enum Stop {
    Violation(Violation),
    Broken(WorldError),
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Self::Violation(violation)
    }
}
impl From<WorldError> for Stop {
    fn from(error: WorldError) -> Self {
        Self::Broken(error)
    }
}

impl Run {
    async fn execute(root: &Path, options: Options) -> Result<Report, WorldError> {
        let scenario = Scenario::of(options.seed);
        let trace = Trace::new(options.trace);
        let world = World::of(root, &scenario, options.sabotage, trace).await?;
        let invariants = Invariants::default();
        let mut run = Self { world, invariants, converged: Duration::ZERO };
        let violation = match run.all(&scenario, options.sabotage).await {
            Ok(()) => None,
            Err(Stop::Violation(violation)) => Some(violation),
            Err(Stop::Broken(error)) => return Err(error),
        };
        let ended = run.world.now();
        let holds = run.world.upgrade.to_string();
        run.world.note(format_args!("{holds}"));
        if let Some(violation) = &violation {
            let Violation { invariant, what } = violation;
            run.world.note(format_args!("BROKEN {invariant}: {what}"));
        }
        let entries = run.world.replay.next();
        let World { trace, .. } = run.world;
        Ok(Report { violation, ended, converged: run.converged, entries, trace })
    }

    async fn all(&mut self, scenario: &Scenario, sabotage: Option<Sabotage>) -> Result<(), Stop> {
        self.run_events(scenario, sabotage).await?;
        let is_about_data = Scenario::is_about_data(scenario.seed);
        self.heal(is_about_data).await?;
        if !is_about_data {
            self.check_schedule().await?;
        }
        self.invariants.settled(&self.world);
        self.pass(IDLE_TIME).await?;
        self.invariants.end(&self.world)?;
        Ok(())
    }

    /// Checks without faults that each scheduled run takes place. Then suspends the schedule.
    async fn check_schedule(&mut self) -> Result<(), Stop> {
        // If the leader's clock was ahead, the next runs may already have taken place.
        self.pass(MAX_CLOCK_SKEW).await?;
        let Some(before) = self.world.run_history() else { return Ok(()) };
        self.pass(SCHEDULE_TIME).await?;
        let history = self.world.run_history().unwrap_or_default();
        let period = u64::try_from(PERIOD.as_millis()).unwrap_or(u64::MAX);
        let due = self.world.true_time().0 / period * period;
        let expected = (before.last.0 / period + 1..=due / period).map(|n| n * period);
        let lost: Vec<_> =
            expected.map(Timestamp).filter(|time| history.run(*time).is_none()).collect();
        if !lost.is_empty() {
            let what = format!("{lost:?} were due, and {history:?} is what was decided");
            return Err(Violation {
                invariant: "no scheduled run is lost while all is well",
                what,
            }
            .into());
        }
        self.world.suspend();
        let suspended = self.world.now();
        let mut settled_since = None;
        loop {
            self.pass(CHECK_INTERVAL).await?;
            let now = self.world.now();
            if self.world.run_history().is_some()
                || !self.world.runs_have_ended()
                || !self.world.unsettled().is_empty()
            {
                settled_since = None;
            } else if now - *settled_since.get_or_insert(now) >= SETTLED_TIME {
                return Ok(());
            }
            if now - suspended > CONVERGENCE_TIMEOUT {
                let what = format!("{:?}", self.world.run_history());
                return Err(Violation { invariant: "runs end when they are stopped", what }.into());
            }
        }
    }

    /// Applies the operations and faults of the scenario at their times.
    async fn run_events(
        &mut self,
        scenario: &Scenario,
        sabotage: Option<Sabotage>,
    ) -> Result<(), Stop> {
        let began = self.world.now();
        for (at, event) in &scenario.events {
            let due = began + *at;
            self.pass(due.saturating_sub(self.world.now())).await?;
            match event {
                Event::Operate(operation, through) => self.world.operate(*operation, *through),
                Event::Inject(fault) => self.world.inject_fault(*fault).await?,
                Event::BackUp => self.world.back_up()?,
                Event::Restore(host) => self.world.restore(*host).await?,
            }
            if sabotage == Some(Sabotage::SecondOwner) {
                self.world.copy_a_container().await;
            }
            self.invariants.fault_injected(&self.world);
        }
        self.pass((began + scenario.length).saturating_sub(self.world.now())).await
    }

    /// Waits for some simulated time and checks the invariants regularly.
    async fn pass(&mut self, time: Duration) -> Result<(), Stop> {
        let until = self.world.now() + time;
        loop {
            let left = until.saturating_sub(self.world.now());
            self.world.pass(left.min(CHECK_INTERVAL)).await;
            self.check().await?;
            if left <= CHECK_INTERVAL {
                return Ok(());
            }
        }
    }

    async fn check(&mut self) -> Result<(), Stop> {
        self.world.end_faults().await?;
        self.world.update_memberships();
        self.world.upgrade.advance(&self.world.cluster);
        self.world.collect_answers();
        let steps = self.world.follow()?;
        let observed_acts = self.world.observed_acts();
        self.world.show_progress(&steps);
        self.world.list_containers();
        self.invariants.check(&self.world, &steps, &observed_acts)?;
        self.world.retire_operations();
        Ok(())
    }

    /// Removes all faults and waits until the cluster has converged.
    async fn heal(&mut self, is_about_data: bool) -> Result<(), Stop> {
        self.world.end_all_faults().await?;
        self.world.note(format_args!("--- everything is healed"));
        let healed = self.world.now();
        // Running operations may still take some time.
        self.pass(REPAIR_INTERVAL).await?;
        let mut round = 0;
        let mut next = self.world.now();
        let mut repaired = None;
        let mut settled_since = None;
        loop {
            self.pass(CHECK_INTERVAL).await?;
            let now = self.world.now();
            if now >= next {
                next = now + REPAIR_INTERVAL;
                let tidy = self.world.repair_nodes().await?;
                if tidy {
                    self.world.repair_wiki();
                }
                if is_about_data {
                    let is_repaired = tidy && self.world.repair_data();
                    repaired = is_repaired.then(|| repaired.unwrap_or(now));
                } else if tidy && repaired.is_none_or(|at| now - at > REPAIR_INTERVAL * 4) {
                    round += 1;
                    repaired = Some(now);
                    self.world.repair_deployments(round);
                }
            }
            let left = self.world.unsettled();
            if !left.is_empty() || repaired.is_none_or(|at| now - at < REPAIR_INTERVAL / 3) {
                settled_since = None;
            } else if now - *settled_since.get_or_insert(now) >= SETTLED_TIME {
                self.converged = now - healed;
                self.world.note(format_args!("--- converged"));
                return Ok(());
            }
            if now - healed > CONVERGENCE_TIMEOUT {
                let what = left.join("; ");
                let invariant = "observed follows desired within a bound after healing";
                return Err(Violation { invariant, what }.into());
            }
        }
    }
}
