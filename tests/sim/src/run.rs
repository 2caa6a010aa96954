//! Runs one seed: forms a cluster, sets its workloads up, and takes them through their rounds.

use std::{collections::BTreeSet, time::Duration};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    fault::{Fault, FaultKind},
    feature::Feature,
    invariants::{Checked, Invariants, Violation},
    mix::{Mix, WorkloadKind},
    sabotage::Sabotage,
    scenario::span,
    site::VolumeSupport,
    trace::Trace,
    workloads::{
        Workload, begin_round, data::DataWorkload, edge::EdgeWorkload, end_round,
        failover::FailoverWorkload, has_outlived, reports::ReportsWorkload, repos::RepoWorkload,
        services::ServiceWorkload, strike, updates::UpdateWorkload,
    },
    world::World,
};

/// The share of mixed rounds in which any fault strikes instead of the leading workload's.
const SHARE_OF_ANY_FAULT: f64 = 0.6;
/// The longest times between the start of the work and a fault. Some work takes only a moment.
const HEAD_STARTS_MS: [u64; 3] = [100, 1_000, 4_000];
const LONGEST_FAULT_MS: u64 = 45_000;
/// The time for which the idle cluster is watched.
const IDLE_TIME: Duration = Duration::from_secs(180);

/// The options of a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// The only workload; by default, the seed mixes several.
    pub preset: Option<WorkloadKind>,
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
    /// The number of committed entries before any restore.
    pub entries: u64,
    /// The features, each with the names of the faults that it has met.
    pub pairs: BTreeSet<(Feature, &'static str)>,
    /// All events.
    pub trace: Trace,
}

/// Runs a seed on this thread, with simulated time.
///
/// # Panics
/// Panics if the simulation itself fails.
#[must_use]
pub fn run(options: Options) -> Report {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .expect("a runtime without threads needs nothing");
    runtime.block_on(Box::pin(Run::execute(options)))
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
    mix: Mix,
    rng: StdRng,
    workloads: Vec<(WorkloadKind, Box<dyn Workload>)>,
}

fn borrow_all(workloads: &mut [(WorkloadKind, Box<dyn Workload>)]) -> Vec<&mut dyn Workload> {
    workloads.iter_mut().map(|(_, workload)| &mut **workload as &mut dyn Workload).collect()
}

impl Run {
    async fn execute(options: Options) -> Report {
        let mut rng = StdRng::seed_from_u64(options.seed);
        let mix = Mix::draw(&mut rng, options.seed, options.preset);
        let trace = Trace::new(options.trace);
        let world = World::create(mix.plan.clone(), options.sabotage, trace).await;
        let mut run = Self { world, mix, rng, workloads: Vec::new() };
        let violation = run.run_all().await.err();

        let mut world = run.world;
        let holds = world.site.upgrade.to_string();
        world.note(format_args!("{holds}"));
        if let Some(Violation { invariant, what }) = &violation {
            world.note(format_args!("BROKEN {invariant}: {what}"));
        }
        let entries = world.replay.next();
        Report { violation, ended: world.now(), entries, pairs: world.pairs, trace: world.trace }
    }

    async fn run_all(&mut self) -> Checked {
        Box::pin(self.set_up()).await?;
        for _ in 0..self.mix.rounds {
            Box::pin(self.run_round()).await?;
        }

        for (_, workload) in &mut self.workloads {
            if has_outlived(&**workload, &self.world) {
                workload.finish(&mut self.world).await?;
            }
        }
        self.world.finish_upgrade().await?;
        // Copies, backups and polls keep a cluster with real files busy.
        if self.mix.plan.volumes != VolumeSupport::Files {
            self.world.with_invariants(Invariants::settled);
            self.world.pass(IDLE_TIME).await?;
        }
        self.world.with_invariants(Invariants::end)
    }

    async fn set_up(&mut self) -> Checked {
        let world = &mut self.world;
        let is_alone = self.mix.workloads.len() == 1;
        world.note(format_args!("{:?} on {} hosts", self.mix.workloads, self.mix.plan.hosts));
        if self.mix.plan.volumes == VolumeSupport::Files {
            world.prepare_backups().await?;
        }

        for &kind in &self.mix.workloads {
            let rng = StdRng::from_rng(&mut self.rng);
            let workload: Box<dyn Workload> = match kind {
                WorkloadKind::Services => Box::new(ServiceWorkload::new(self.mix.scenario.clone())),
                WorkloadKind::Ledger => {
                    Box::new(DataWorkload::set_up(world, rng, &self.mix.workloads).await?)
                }
                WorkloadKind::Failover => Box::new(FailoverWorkload::draw(world, rng).await),
                WorkloadKind::Reports => Box::new(ReportsWorkload::draw(world, rng).await?),
                WorkloadKind::Edge => Box::new(EdgeWorkload::set_up(world, rng).await?),
                WorkloadKind::Repos => Box::new(RepoWorkload::set_up(world, rng).await?),
                WorkloadKind::Updates => Box::new(UpdateWorkload::set_up(world, rng).await?),
            };
            self.workloads.push((kind, workload));
        }
        if !is_alone {
            world.old_backup = world.site.back_up_cluster();
        }
        Ok(())
    }

    async fn run_round(&mut self) -> Checked {
        let leaving = self.workloads.extract_if(.., |(_, own)| !has_outlived(&**own, &self.world));
        for kind in Vec::from_iter(leaving.map(|(kind, _)| kind)) {
            self.world.note(format_args!("{kind:?} leaves the run"));
        }
        if self.workloads.is_empty() {
            return Ok(());
        }

        begin_round(&mut self.world, &mut borrow_all(&mut self.workloads)).await?;
        for (_, workload) in &mut self.workloads {
            workload.start_work(&mut self.world).await?;
        }
        if let Some(fault) = self.lead().await? {
            let longest = *HEAD_STARTS_MS.choose(&mut self.rng).expect("it has values");
            self.world.pass(span(&mut self.rng, 0, longest)).await?;
            strike(&mut self.world, &mut borrow_all(&mut self.workloads), fault).await?;
        }

        end_round(&mut self.world, &mut borrow_all(&mut self.workloads)).await
    }

    /// Lets a random workload lead the round, or aims any fault at its host.
    async fn lead(&mut self) -> Checked<Option<Fault>> {
        let at = self.rng.random_range(0..self.workloads.len());
        let (kind, workload) = &mut self.workloads[at];
        self.world.note(format_args!("--- {kind:?} leads"));
        if self.mix.workloads.len() == 1 || !self.rng.random_bool(SHARE_OF_ANY_FAULT) {
            return workload.lead(&mut self.world).await;
        }

        let hosts = self.mix.plan.hosts;
        let host = workload.find_host(&self.world).unwrap_or(self.rng.random_range(0..hosts));
        let time = span(&mut self.rng, 50, LONGEST_FAULT_MS);
        Ok(Some(FaultKind::draw(&mut self.rng, hosts).on(host, time)))
    }
}
