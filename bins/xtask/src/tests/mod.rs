//! Implements `test`, which runs a tier of tests and names those that it leaves out.

mod rig;
mod tier;

use std::{num::NonZeroUsize, panic::resume_unwind, path::Path, thread};

use clap::Args;
use jaco_harness::EngineRelease;

use self::{
    rig::RigPrograms,
    tier::{CORE_SCENARIOS, Tier},
};
use crate::{
    build::BuildKind,
    demo, dist,
    error::{Result, TaskError},
    lint,
    machine::{cargo, has, is_root, run, target},
    programs::{self, program},
    released, say, setup,
    steps::{CheckStep, run_step, step, summarize},
};

/// The examples that end by themselves. `scale-by-queue` has tests that run it.
const EXAMPLES: &[&str] = &["embed-node", "three-nodes", "custom-runtime", "deploy-from-rust"];
/// The engine without its optional parts. Many dependencies are compiled again, so it needs `--all`.
const SMALL_ENGINE: &[&str] = &["--package=jaco-engine", "--no-default-features"];
/// The name of the step that every tier has.
const IN_PROCESS: &str = "Tests in process, generated files, example stacks";
/// Number of new seeds to simulate. It is not a time, because background checks get little of the processor.
const FRESH_SEEDS: u64 = 20;
/// Niceness of the background checks.
const LOWEST_PRIORITY: i32 = 19;

#[derive(Args)]
pub(crate) struct Test {
    /// Runs only the tests in process, which need neither root nor Docker
    #[arg(long, conflicts_with_all = ["all", "only_rig", "shipped", "sim_minutes", "scenarios"])]
    quick: bool,
    /// Also runs every scenario, the newest engine, the packages and the upgrades from the releases
    #[arg(long)]
    all: bool,
    /// Leaves out the rig
    #[arg(long, conflicts_with = "require_rig")]
    no_rig: bool,
    /// Fails when the rig cannot run, instead of saying so
    #[arg(long, env = "JACO_REQUIRE_RIG")]
    require_rig: bool,
    /// Runs the rig only
    #[arg(long, conflicts_with = "no_rig")]
    only_rig: bool,
    /// Also runs the tests of the runtime, which --only-rig leaves out
    #[arg(long, requires = "only_rig")]
    runtime: bool,
    /// Simulates new seeds for this time, instead of 20 of them; 0 leaves them out
    #[arg(long, value_name = "MINUTES")]
    sim_minutes: Option<f64>,
    /// Runs the rig with the programs as they are shipped, and checks their limits of time and memory
    #[arg(long, conflicts_with = "no_rig")]
    shipped: bool,
    /// Seed of the simulations and property tests; by default, it follows from the commit
    #[arg(long)]
    seed: Option<u32>,
    /// Runs each scenario this many times
    #[arg(long, default_value = "1", value_name = "TIMES", conflicts_with = "no_rig")]
    repeat: NonZeroUsize,
    /// Replaces the tier's scenarios with the scenarios whose names contain one of these words
    scenarios: Vec<String>,
}

impl Test {
    fn tier(&self) -> Tier {
        if self.quick {
            Tier::Quick
        } else if self.all {
            Tier::All
        } else {
            Tier::Standard
        }
    }

    pub(crate) fn run(&self) -> Result<()> {
        let mut steps = Vec::new();
        let mut left_out = self.tier().list_left_out();
        let seed = self.seed.unwrap_or_else(programs::seed_of_checkout);
        if !self.only_rig {
            say::note(&self.tier().describe_duration());
            say::note(&format!("random cases: repeat them with --seed {seed}"));
        }
        // Without its tools, a test would fail much later, and for a reason that is harder to see.
        self.install()?;
        if !self.only_rig {
            steps.push(run_step("Building the tests", programs::build));
        }
        if self.quick {
            tell_what_is_skipped();
            steps.push(step(IN_PROCESS, || run(&mut programs::all_tests(seed, false))));
        } else {
            let skipped = self.find_rig_obstacle();
            steps.extend(self.run_with_rig(seed, skipped));
            if let Some(reason) = skipped {
                left_out.push(format!("the rig: {reason}"));
            }
        }
        summarize(&steps, &left_out)
    }

    /// Installs what the selected tests need. Tests that need root are skipped without it, so their tools are not needed.
    fn install(&self) -> Result<()> {
        if self.quick || !is_root() {
            setup::install_all(setup::QUICK_TEST_PROGRAMS)
        } else if self.no_rig {
            setup::install_for_tests()
        } else {
            setup::prepare_tests(self.all)
        }
    }

    /// Returns the reason why the rig does not run, if there is one.
    fn find_rig_obstacle(&self) -> Option<&'static str> {
        if self.no_rig {
            Some("--no-rig")
        } else if !is_root() {
            Some("not root")
        } else {
            None
        }
    }

    /// Runs the steps of the higher tiers. `skipped` is the reason why the rig does not run, if there is one.
    fn run_with_rig(&self, seed: u32, skipped: Option<&str>) -> Vec<CheckStep> {
        let mut steps = Vec::new();
        // Everything is built before the background checks begin: later steps would wait for cargo.
        let mut rig = None;
        match skipped {
            None => steps.push(run_step("Building jaco and jacod", || {
                let kind = if self.shipped { BuildKind::Shipped } else { BuildKind::Tested };
                rig = Some(RigPrograms::build(kind, self.tier())?);
                Ok(())
            })),
            Some(reason) if self.require_rig => {
                let reason = reason.to_owned();
                steps.push(step("Rig", || Err(TaskError::RigRequired { reason })));
            }
            Some(reason) => say::loud(&format!("SKIPPED the rig (real engines): {reason}")),
        }
        if !self.only_rig {
            tell_what_is_skipped();
            // Clusters in one process lose their leader if they get no processor time.
            steps.push(step("Examples", examples));
        }

        thread::scope(|scope| {
            let mut background = None;
            if !self.only_rig {
                background = Some(scope.spawn(|| self.background_checks(seed)));
                steps.push(step(IN_PROCESS, || run(&mut programs::all_tests(seed, true))));
            }
            if let Some(rig) = &rig {
                steps.extend(self.rig(rig));
            }
            if let Some(background) = background {
                steps.extend(background.join().unwrap_or_else(|panic| resume_unwind(panic)));
            }
        });
        steps
    }

    /// Runs the tests of the runtime on each engine and the demo at the same time, and then the scenarios.
    fn rig(&self, rig: &RigPrograms) -> Vec<CheckStep> {
        if self.all && !EngineRelease::newest().is_available() {
            say::loud("SKIPPED the newest Docker Engine: `cargo xtask setup`");
        }
        let mut steps = Vec::new();
        if !self.only_rig || self.runtime {
            steps = thread::scope(|scope| {
                let test = |(engine, version): &(EngineRelease, String)| {
                    let name = format!("Rig: the runtime on Docker Engine {version}");
                    step(name, || rig.test_runtime(engine))
                };
                let mut started: Vec<_> =
                    rig.engines.iter().map(|engine| scope.spawn(move || test(engine))).collect();
                // The demo has hosts of its own, and waits as often as the tests do.
                if !self.only_rig {
                    let binaries = rig.binaries.clone();
                    let check = move || step("Rig: the demo", || demo::check(binaries));
                    started.push(scope.spawn(check));
                }
                let ended = started.into_iter().map(|thread| thread.join());
                ended.map(|step| step.unwrap_or_else(|panic| resume_unwind(panic))).collect()
            });
        }

        let (name, mut scenarios) = if !self.scenarios.is_empty() {
            ("Rig: the selected scenarios", rig.select_scenarios(&self.scenarios))
        } else if self.all {
            ("Rig: all scenarios", rig.select_scenarios(&self.scenarios))
        } else {
            ("Rig: the core scenarios", rig.select_scenarios(CORE_SCENARIOS))
        };
        steps.push(step(name, || run(scenarios.arg(format!("--repeat={}", self.repeat)))));
        if self.all && self.scenarios.is_empty() {
            for release in released::RELEASES {
                steps.push(step(format!("Rig: upgrades from {release}"), || {
                    rig.test_upgrades(release)
                }));
            }
        }
        steps
    }

    /// Runs the checks that measure nothing at the same time as everything else. Tests often wait, and these checks use
    /// the processor time that is left.
    fn background_checks(&self, seed: u32) -> Vec<CheckStep> {
        // On Linux this changes one thread and the processes that it starts.
        if let Err(error) = rustix::process::nice(LOWEST_PRIORITY) {
            say::note(&format!("the background checks run at full priority: {error}"));
        }
        let mut steps = Vec::new();
        if self.all {
            steps.push(step("Packages", packages));
            steps.push(step("The engine without optional parts", || {
                lint::run_clippy(SMALL_ENGINE)?;
                run(cargo(&["test", "-q", "--test=left_out"]).args(SMALL_ENGINE))
            }));
        }
        if self.sim_minutes.is_none_or(|minutes| minutes > 0.0) {
            steps.push(step("Simulator: fresh seeds", || simulate(self.sim_minutes, seed)));
        }
        steps.push(step("Documentation tests", || {
            run(&mut cargo(&["test", "-q", "--workspace", "--doc"]))
        }));
        steps
    }
}

fn simulate(minutes: Option<f64>, seed: u32) -> Result<()> {
    let mut simulator = program("jaco-sim");
    // Only the seeds of this preset repeat exactly, so that a failure follows from the commit.
    simulator.arg("--services");
    let first = u64::from(seed);
    match minutes {
        Some(minutes) => {
            simulator.args([format!("--minutes={minutes}"), format!("--base={first}")])
        }
        None => simulator.arg(format!("--seeds={first}..{}", first + FRESH_SEEDS)),
    };
    run(&mut simulator)
}

fn examples() -> Result<()> {
    for example in EXAMPLES {
        run(&mut program(&format!("example-{example}")))?;
    }
    Ok(())
}

/// Packs the tested programs as for a release, and checks the packages.
fn packages() -> Result<()> {
    dist::check::run(&target().join("debug"))
}

/// Names the tests that cannot run on this machine.
fn tell_what_is_skipped() {
    if !has("docker-compose") {
        say::loud("SKIPPED comparing manifests with docker-compose: `cargo xtask setup`");
    }
    if !has("traefik") && std::env::var_os("JACO_TEST_TRAEFIK").is_none() {
        say::loud("SKIPPED comparing routes from labels with Traefik: see docs/development.md");
    }
    if !(is_root() && has("ip") && has("nft")) {
        say::loud("SKIPPED sending packets through the firewall: needs root, `ip` and `nft`");
    }
    if !is_root() {
        say::loud("SKIPPED delivering writable files to volumes: needs root");
    }
    if !(has("pebble") && has("named")) {
        say::loud(
            "SKIPPED asking a real CA and a real name server for certificates: `cargo xtask setup`",
        );
    }
    // Asking for it, as the tests do, loads the module if there is one.
    if !Path::new("/sys/module/wireguard").exists() {
        say::loud("SKIPPED the mesh by the kernel, which has no WireGuard: `cargo xtask vm mesh`");
    }
    if !is_root() || !Path::new("/dev/net/tun").exists() {
        say::loud("SKIPPED the mesh in user space: it needs root and /dev/net/tun");
    }
}
