//! Carries out the steps of a plan, and lets a fault strike one of them.

use std::{
    panic::resume_unwind,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant, SystemTime},
};

use jaco_harness::Daemon;

use crate::{
    Result, SoakError,
    audit::{await_standing_copy, check_daemons, expect_none_missing},
    clients::count_in_raft,
    faults::Fault,
    hardware::Hardware,
    ledger::Period,
    pause,
    procedures::{Action, Impact, Plan, Step},
    report::Report,
    site::{Site, insist},
};

/// The time for which an interrupted command may still take effect before it is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// A fault, and its moment.
pub(crate) struct Strike {
    pub(crate) fault: Fault,
    pub(crate) step: usize,
    /// The time after the start of the step. It strikes earlier if the step ends.
    pub(crate) delay: Duration,
}

pub(crate) struct Round<'a> {
    pub(crate) site: &'a Site,
    pub(crate) report: &'a Report,
    /// The node on which the operator works.
    pub(crate) seat: &'a Daemon,
    pub(crate) began: SystemTime,
}

impl Round<'_> {
    /// Takes all steps, and waits until the application works. Returns the period of the steps.
    pub(crate) fn play(
        &self,
        plan: &Plan,
        strike: Option<&Strike>,
        mut hardware: Option<&mut Hardware<'_>>,
    ) -> Result<Period> {
        self.seat.machine.run_script(&plan.preparation)?;
        self.site.is_closed.store(plan.impact == Impact::Closure, Relaxed);
        for (index, step) in plan.steps.iter().enumerate() {
            match strike.filter(|strike| strike.step == index) {
                Some(strike) => self.take_under_fault(step, strike, hardware.as_deref_mut())?,
                None => self.take(step)?,
            }
        }
        let period = self.began..SystemTime::now();
        self.site.is_closed.store(false, Relaxed);
        self.site.settle()?;

        if strike.is_none()
            && plan.impact == Impact::Seamless
            && let Some(request) = self.site.ledger().find_failure_since(self.began)
        {
            return Err(SoakError::Outage(format!(
                "a request failed without a fault: {request:?}"
            )));
        }
        Ok(period)
    }

    fn act(&self, action: &Action) -> Result<()> {
        match action {
            Action::Jaco(arguments) => self.report.note(&format!("  $ jaco {arguments}")),
            other => self.report.note(&format!("  {other:?}")),
        }
        let outcome = self.try_to_act(action);
        if let Err(error) = &outcome {
            self.report.note(&format!("  failed: {error}"));
        }
        outcome
    }

    fn try_to_act(&self, action: &Action) -> Result<()> {
        match action {
            Action::Jaco(arguments) => drop(self.seat.run(arguments)?),
            Action::Join(index) => self.site.nodes[*index].join(self.seat)?,
            Action::AwaitCopy => drop(await_standing_copy(self.site, self.began)?),
            Action::CloneCopy => {
                let id = await_standing_copy(self.site, self.began)?;
                self.seat.run(&format!("volume clone ledger/data rescue/data --copy {id}"))?;
            }
            Action::CheckRescue => {
                self.seat.run(
                    "exec rescue/db -- pg_amcheck -U postgres -d postgres --install-missing",
                )?;
                let rows = self.site.read_rows("rescue")?;
                let mut missing = self.site.ledger().find_missing(&rows, self.began);
                // What the database has lost too, for example in a failover, is left to the audit.
                let current = self.site.read_rows("ledger")?;
                missing.retain(|id| current.contains(id));
                expect_none_missing(&missing, "the copy")?;
            }
        }
        Ok(())
    }

    /// Takes a step, and repeats it if it fails: the cluster may still recover from a fault.
    fn take(&self, step: &Step) -> Result<()> {
        let outcome = self.act(&step.action);
        self.complete(step, outcome)
    }

    fn complete(&self, step: &Step, outcome: Result<()>) -> Result<()> {
        match outcome {
            Ok(()) => {}
            Err(loss @ SoakError::Lost(_)) => return Err(loss),
            Err(_) => insist("a repeated step to succeed", || {
                pause(RETRY_DELAY);
                if step.proof.as_ref().is_some_and(|proof| self.seat.run(proof).is_ok()) {
                    return Ok(());
                }
                self.act(&step.action)
            })?,
        }

        let Some(proof) = &step.proof else { return Ok(()) };
        let proven = insist("its proof", || Ok(self.seat.run(proof)?));
        proven.map_err(|error| SoakError::Lost(format!("the effect of the step: {error}")))?;
        Ok(())
    }

    /// Takes a step while the fault strikes, and while a counter is written to Raft.
    fn take_under_fault(
        &self,
        step: &Step,
        strike: &Strike,
        mut hardware: Option<&mut Hardware<'_>>,
    ) -> Result<()> {
        let Fault { kind, hosts, duration } = &strike.fault;
        let names: Vec<_> = hosts.iter().map(|index| &*self.site.nodes[*index].name).collect();
        let count = self.read_count()?;
        let has_struck = AtomicBool::new(false);

        thread::scope(|scope| {
            let counter = scope.spawn(|| count_in_raft(self.seat, count, &has_struck));
            let operator = scope.spawn(|| self.act(&step.action));
            let began = Instant::now();
            while began.elapsed() < strike.delay && !operator.is_finished() {
                pause(Duration::from_millis(2));
            }

            let moment = if operator.is_finished() { "after" } else { "during" };
            let names = names.join(", ");
            self.report.note(&format!("  fault {moment} it: {kind:?} on {names} for {duration:?}"));
            self.report.count(format!("Fault: {kind:?}"), 1);
            let struck = strike.fault.start(self.site, hardware.as_deref_mut());
            has_struck.store(true, Relaxed);
            struck?;
            pause(*duration);
            strike.fault.end(self.site, hardware)?;
            self.report.note("  the fault has ended");

            let outcome = operator.join().unwrap_or_else(|panic| resume_unwind(panic));
            let acknowledged = counter.join().unwrap_or_else(|panic| resume_unwind(panic));
            check_daemons(self.site)?;
            self.site.wait_for_nodes()?;
            self.check_count(acknowledged)?;
            self.report.count("Acknowledged writes to Raft".to_owned(), acknowledged - count);
            self.complete(step, outcome)
        })
    }

    fn read_count(&self) -> Result<u64> {
        // A write returns the current labels, even on a node that lags.
        let labels =
            insist("a write", || Ok(self.site.first().run("node label node1 read=yes")?))?;
        let count = labels.lines().find_map(|line| line.strip_prefix("count="));
        count.unwrap_or("0").parse().map_err(|_| SoakError::Output(labels.clone()))
    }

    fn check_count(&self, acknowledged: u64) -> Result<()> {
        let stored = self.read_count()?;
        if stored < acknowledged {
            return Err(SoakError::Lost(format!("Raft has {stored} of {acknowledged} writes")));
        }
        Ok(())
    }
}
