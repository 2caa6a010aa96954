//! Runs a soak from its setup to its report, and makes all random choices.

use std::{
    panic::resume_unwind,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant, SystemTime},
};

use jaco_harness::{Binaries, Daemon, Machine, Rig};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};

use crate::{
    Procedure, Result, SoakError,
    audit::{Auditor, await_standing_copy},
    clients::{monitor, send_writes},
    faults::Fault,
    hardware::Hardware,
    procedures::{Impact, Plan, Situation},
    report::Report,
    resources::{RESOURCES, Resource, Usage},
    round::{Round, Strike},
    site::Site,
};

/// Runs a daemon whose flushes succeed without doing anything.
const WITHOUT_FSYNC: [&str; 6] = [
    "strace",
    "-Dfo/dev/null",
    "--seccomp-bpf",
    "--trace=fsync,fdatasync,syncfs",
    "--inject=fsync,fdatasync,syncfs:retval=0",
    "--",
];

/// The faults of a run, and its length.
#[derive(Debug, Clone, Copy)]
pub enum Programme {
    /// Faults of every kind, on one host at a time.
    Faults(Duration),
    /// This many power cuts of all hosts. Needs test hosts.
    PowerCuts(u32),
}

/// A bug that a run must find, which shows that its checks work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlantedBug {
    /// The files of kept copies are deleted.
    DeletedCopy,
    /// The daemons flush nothing once the application runs.
    MissingFsync,
}

/// The settings of a run.
#[derive(Debug)]
pub struct Soak {
    /// Decides the procedures and faults. Their timing still varies.
    pub seed: u64,
    /// The faults and the length.
    pub programme: Programme,
    /// The operator takes all of these in a random order, again and again.
    pub procedures: Vec<Procedure>,
    /// A bug to plant.
    pub planted: Option<PlantedBug>,
    /// The directory for the report.
    pub output: PathBuf,
    /// Shows a line of the timeline.
    pub print: fn(&str),
}

/// Ends the background threads when it is dropped, also by a panic.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

impl Soak {
    /// Runs until the end of the programme or the first broken promise, and writes the report.
    /// Without the rig of the machines, no fault affects their power, disks or engines.
    ///
    /// # Errors
    /// The first broken promise, or the reason why the run could not continue.
    pub fn run(
        &self,
        machines: &[Machine],
        rig: Option<&mut Rig>,
        programs: &Binaries,
    ) -> Result<()> {
        let report = Report::create(&self.output, self.print)?;
        report.note(&format!("seed {}: forming a cluster of {}", self.seed, machines.len()));
        let hardware = rig.map(Hardware::install).transpose()?;
        for machine in machines {
            machine.run_script("mkdir -p state backups; ln -s ../backups state/data-backups")?;
        }
        let site = Site::new(Daemon::form(machines, programs)?);
        let version = site.first().run("--version")?;

        let mut usage = Vec::new();
        let outcome = self.observe(&site, &report, hardware, &mut usage);
        let verdict = match &outcome {
            Ok(()) => "Passed.".to_owned(),
            Err(error) => format!("Failed: {error}"),
        };
        report.note(&verdict);

        let Self { seed, programme, .. } = self;
        let heading = format!("# Soak of {version}\n\nSeed {seed}, {programme:?}. {verdict}");
        report.finish(&heading, &site, &usage)?;
        report.keep_logs(&site)?;
        if outcome.is_err() {
            report.keep_evidence(&site)?;
        }
        outcome
    }

    /// Deploys the application, and plays the rounds while clients and monitors watch.
    fn observe(
        &self,
        site: &Site,
        report: &Report,
        hardware: Option<Hardware<'_>>,
        usage: &mut Vec<Vec<Usage>>,
    ) -> Result<()> {
        site.deploy()?;
        // The first copy may show PostgreSQL in the middle of its initialisation, or lack the table.
        await_standing_copy(site, SystemTime::now())?;

        if self.planted == Some(PlantedBug::MissingFsync) {
            report.note("planted: the daemons skip fsync");
            site.nodes.iter().try_for_each(|node| node.restart_under(&WITHOUT_FSYNC))?;
        }

        let is_over = &AtomicBool::new(false);
        thread::scope(|scope| {
            let stop = StopOnDrop(is_over);
            scope.spawn(|| send_writes(site, is_over));
            let watch = |node| scope.spawn(move || monitor(site, node, report, is_over));
            let monitors: Vec<_> = site.nodes.iter().map(watch).collect();

            let outcome = self.play(site, report, hardware);
            drop(stop);
            for monitor in monitors {
                usage.push(monitor.join().unwrap_or_else(|panic| resume_unwind(panic)));
            }
            outcome
        })?;

        let is_growing = |resource: &&Resource| resource.is_growing(&usage[0]) == Some(true);
        match RESOURCES.iter().find(is_growing) {
            Some(resource) => Err(SoakError::Growth(format!("{} of node1", resource.name))),
            None => Ok(()),
        }
    }

    fn play(&self, site: &Site, report: &Report, mut hardware: Option<Hardware<'_>>) -> Result<()> {
        let mut random = StdRng::seed_from_u64(self.seed);
        let mut auditor = Auditor::new(site, report);
        let mut deck = Vec::new();
        site.settle()?;

        let started = Instant::now();
        let is_due = |round: &u32| match self.programme {
            Programme::Faults(duration) => started.elapsed() < duration,
            Programme::PowerCuts(count) => *round <= count,
        };
        for number in (1..).take_while(is_due) {
            if deck.is_empty() {
                deck.clone_from(&self.procedures);
                deck.shuffle(&mut random);
            }
            let procedure = deck.remove(0);
            let plan = procedure.plan(&survey(site, number, &mut random)?);
            let strike = self.choose_strike(&mut random, &plan, site, hardware.is_some());

            let seat = &site.nodes[plan.seat];
            report.note(&format!("round {number}: {procedure:?}, from {}", seat.name));
            report.count(format!("Procedure: {procedure:?}"), 1);
            let round = Round { site, report, seat, began: SystemTime::now() };
            let period = round.play(&plan, strike.as_ref(), hardware.as_mut())?;

            let rewound = (plan.impact == Impact::Rewind).then_some(period);
            auditor.check(Some(procedure), rewound)?;
            if self.planted == Some(PlantedBug::DeletedCopy) {
                auditor.plant_deleted_copies()?;
            }
        }
        // This reads the copies of the last round.
        auditor.check(None, None)?;
        auditor.check_problems_end()
    }

    fn choose_strike(
        &self,
        random: &mut StdRng,
        plan: &Plan,
        site: &Site,
        has_hardware: bool,
    ) -> Option<Strike> {
        let fault = match self.programme {
            Programme::PowerCuts(_) => Fault::blackout(site.nodes.len()),
            // Only a round without a fault shows that a procedure fails no request.
            Programme::Faults(_) if random.random_ratio(1, 4) => return None,
            Programme::Faults(_) => Fault::choose(random, site.nodes.len(), has_hardware),
        };
        // A missing flush shows best immediately after the acknowledgement.
        let during = Duration::from_millis(random.random_range(..4000));
        let delay = if random.random_ratio(1, 3) { Duration::MAX } else { during };
        Some(Strike { fault, step: random.random_range(..plan.steps.len()), delay })
    }
}

fn survey(site: &Site, round: u32, random: &mut StdRng) -> Result<Situation> {
    let count = site.nodes.len();
    let later_node = random.random_range(1..count);
    Ok(Situation {
        round,
        any_node: random.random_range(..count),
        later_node,
        restart_command: site.nodes[later_node].service.restart_command(),
        vacant_node: (site.locate_database()? + random.random_range(1..count)) % count,
    })
}
