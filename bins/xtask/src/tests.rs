//! Implements `test`, which runs every test that this machine can run, and names the others.

use std::{
    iter,
    num::NonZeroUsize,
    panic::resume_unwind,
    path::{Path, PathBuf},
    process::Command,
    sync::{Mutex, PoisonError},
    thread,
    time::Instant,
};

use clap::Args;
use jaco_harness::{Binaries, EngineRelease, Host, ImageStore, Rig, RigOptions};

use crate::{
    build::{self, BuildKind},
    demo, dist,
    error::{Result, TaskError},
    machine::{cargo, has, is_root, run, succeeds, target},
    programs::{self, program, tests},
    released,
    rig::load_images,
    say, setup,
};

/// The examples that end by themselves. `scale-by-queue` has tests that run it.
const EXAMPLES: &[&str] = &["embed-node", "three-nodes", "custom-runtime", "deploy-from-rust"];
const LINTS: &[&str] = &["clippy", "-q", "--workspace", "--all-targets", "--", "-D", "warnings"];
/// The programs with the features that are shipped, which the tests do not build.
const SHIPPED_LINTS: &[&str] =
    &["clippy", "-q", "-p", "jaco-cli", "-p", "jacod", "--", "-D", "warnings"];
/// The client as programs on the local socket build it.
const LOCAL_CLIENT_LINTS: &[&str] =
    &["clippy", "-q", "-p", "jaco-client", "--no-default-features", "--", "-D", "warnings"];
/// Integration tests of the runtime that need an engine but no daemon. The longest ones begin first.
const RUNTIME_SUITES: &[&str] =
    &["conformance", "hooks_docker", "agent_docker", "attributes", "files_docker"];
/// Number of engines of each release that share these tests. The tests mostly wait, and none may run beside another on the
/// same engine.
const RUNTIME_HOSTS: u8 = 3;
/// Number of new seeds to simulate. It is not a time, because background checks get little of the processor.
const FRESH_SEEDS: u64 = 20;
/// Niceness of the background checks.
const LOWEST_PRIORITY: i32 = 19;

#[derive(Args)]
pub(crate) struct Test {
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
    /// Runs only the scenarios whose name contains one of these
    scenarios: Vec<String>,
}

struct CheckStep {
    name: String,
    outcome: Result<()>,
    seconds: u64,
}

fn step(name: impl Into<String>, work: impl FnOnce() -> Result<()>) -> CheckStep {
    let name = name.into();
    say::step(&name);
    let started = Instant::now();
    let outcome = work();
    if let Err(error) = &outcome {
        say::error(error);
    }
    CheckStep { name, outcome, seconds: started.elapsed().as_secs() }
}

impl Test {
    pub(crate) fn run(&self) -> Result<()> {
        let skipped = if self.no_rig { Some("--no-rig".to_owned()) } else { rig_obstacle() };
        let mut steps = Vec::new();
        let seed = self.seed.unwrap_or_else(programs::seed_of_checkout);
        if !self.only_rig {
            say::note(&format!("random cases: repeat them with --seed {seed}"));
            steps.push(step("Building the tests", programs::build));
            tell_what_is_skipped();
        }
        // Everything is built before the background checks begin: later steps would wait for cargo.
        let mut rig = None;
        match &skipped {
            None => steps.push(step("Building jaco and jacod", || {
                let kind = if self.shipped { BuildKind::Shipped } else { BuildKind::Tested };
                rig = Some(RigPrograms::build(kind)?);
                Ok(())
            })),
            Some(reason) if self.require_rig => {
                let reason = reason.clone();
                steps.push(step("Rig", || Err(TaskError::RigRequired { reason })));
            }
            Some(reason) => say::loud(&format!("SKIPPED the rig (real engines): {reason}")),
        }
        if !self.only_rig {
            // Clusters in one process lose their leader if they get no processor time.
            steps.push(step("Examples", examples));
        }
        thread::scope(|scope| {
            let checks = (!self.only_rig).then(|| scope.spawn(|| self.background_checks(seed)));
            if !self.only_rig {
                steps.push(step("Tests in process, reference pages, example stacks", || {
                    run(&mut programs::all_tests(seed))
                }));
            }
            if let Some(rig) = &mut rig {
                steps.extend(self.rig(rig));
            }
            let checks =
                checks.map(|checks| checks.join().unwrap_or_else(|panic| resume_unwind(panic)));
            steps.extend(checks.into_iter().flatten());
        });
        summary(&steps, skipped.as_deref())
    }

    /// Runs the tests of the runtime on each engine and the demo at the same time, and then the scenarios.
    fn rig(&self, rig: &mut RigPrograms) -> Vec<CheckStep> {
        if !EngineRelease::newest().is_available() {
            say::loud("SKIPPED the newest Docker Engine: `cargo xtask setup`");
        }
        let mut steps = Vec::new();
        if !self.only_rig || self.runtime {
            let built = &*rig;
            steps = thread::scope(|scope| {
                let test = |(engine, version): &(EngineRelease, String)| {
                    let name = format!("Rig: the runtime on Docker Engine {version}");
                    step(name, || built.test_runtime(engine))
                };
                let mut started: Vec<_> =
                    built.engines.iter().map(|engine| scope.spawn(move || test(engine))).collect();
                // The demo has hosts of its own, and waits as often as the tests do.
                if !self.only_rig {
                    let binaries = built.binaries.clone();
                    let check = move || step("Rig: the demo", || demo::check(binaries));
                    started.push(scope.spawn(check));
                }
                let ended = started.into_iter().map(|thread| thread.join());
                ended.map(|step| step.unwrap_or_else(|panic| resume_unwind(panic))).collect()
            });
        }
        let versions: Vec<&str> = rig.engines.iter().map(|(_, v)| v.as_str()).collect();
        let name = format!("Rig: real daemons on Docker Engine {}", versions.join(" and "));
        steps.push(step(name, || {
            let scenarios = rig.scenarios.args(&self.scenarios);
            scenarios.arg(format!("--repeat={}", self.repeat));
            scenarios.env("JACO_BIN_DIR", &rig.directory);
            if !self.shipped {
                scenarios.env("JACO_UNOPTIMISED", "1");
            }
            run(scenarios)
        }));
        steps
    }

    /// Runs the checks that measure nothing at the same time as everything else. Tests often wait, and these checks use
    /// the processor time that is left.
    fn background_checks(&self, seed: u32) -> Vec<CheckStep> {
        // On Linux this changes one thread and the processes that it starts.
        if let Err(error) = rustix::process::nice(LOWEST_PRIORITY) {
            say::note(&format!("the background checks run at full priority: {error}"));
        }
        // First those that cargo does not start: the tests in process begin with a look at what is built.
        let mut steps = vec![step("Packages", packages), step("Released items", released::check)];
        if self.sim_minutes.is_none_or(|minutes| minutes > 0.0) {
            steps.push(step("Simulator: fresh seeds", || simulate(self.sim_minutes, seed)));
        }
        steps.push(step("Documentation tests", || {
            run(&mut cargo(&["test", "-q", "--workspace", "--doc"]))
        }));
        // The whole workspace gives it other features than `cargo xtask`.
        steps.push(step("The developer commands alone", || {
            run(&mut cargo(&["check", "-q", "--package", "xtask"]))
        }));
        if succeeds("cargo", &["clippy", "--version"]) {
            steps.push(step("Lints", || run(&mut cargo(LINTS))));
            steps.push(step("Lints of what is shipped", || run(&mut cargo(SHIPPED_LINTS))));
            steps.push(step("Lints of the client without TLS", || {
                run(&mut cargo(LOCAL_CLIENT_LINTS))
            }));
        } else {
            say::loud("SKIPPED the lints: `rustup component add clippy`");
        }
        steps
    }
}

/// The programs that run on the rig. They are built before it starts, so that no host waits for cargo.
struct RigPrograms {
    directory: PathBuf,
    binaries: Binaries,
    /// The engines with their versions.
    engines: Vec<(EngineRelease, String)>,
    /// The programs of [`RUNTIME_SUITES`].
    runtime_suites: Vec<Command>,
    scenarios: Command,
}

impl RigPrograms {
    fn build(kind: BuildKind) -> Result<Self> {
        let (directory, binaries) = build::binaries(kind)?;
        let runtime_suites = tests("jaco-runtime", RUNTIME_SUITES)?;
        let missing = || TaskError::Check { what: "cargo names no program of the rig".to_owned() };
        let scenarios = tests("tests/e2e", &["rig"])?.pop().ok_or_else(missing)?;
        let with_version = |engine: EngineRelease| {
            let version = engine.version()?;
            Ok((engine, version))
        };
        let engines = EngineRelease::in_use()?.into_iter().map(with_version);
        let engines = engines.collect::<Result<_>>()?;
        Ok(Self { directory, binaries, engines, runtime_suites, scenarios })
    }

    /// Runs the tests of the runtime, and the example that embeds a node, on real engines of a release.
    fn test_runtime(&self, engine: &EngineRelease) -> Result<()> {
        let (images, engine) = (Some(image_store(engine)?), Some(engine.clone()));
        let options = RigOptions { hosts: RUNTIME_HOSTS, engine, images, ..RigOptions::default() };
        let rig = Rig::up(&options)?;
        load_images(&rig, &self.binaries)?;
        let engine = rig.host(0).engine();
        let images = engine.image_store()?.name();
        say::note(&format!("Docker Engine {}, image store: {images}", engine.version()?));
        let tested = self.run_runtime_suites(rig.hosts());
        let example = ["--docker", "shop-app:1"];
        let embed_node = &mut program("example-embed-node");
        let shown = run(embed_node.args(example).envs(engine.environment()));
        rig.down()?;
        tested.into_iter().chain([shown]).collect()
    }

    /// Lets the hosts share the tests of the runtime. Returns the results of all.
    fn run_runtime_suites(&self, hosts: &[Host]) -> Vec<Result<()>> {
        let suites = Mutex::new(self.runtime_suites.iter());
        let next = || suites.lock().unwrap_or_else(PoisonError::into_inner).next();
        let run_on = |host| {
            iter::from_fn(next).map(|suite| run(&mut on_host(suite, host))).collect::<Vec<_>>()
        };
        let run_on = &run_on;
        thread::scope(|scope| {
            let started: Vec<_> =
                hosts.iter().map(|host| scope.spawn(move || run_on(host))).collect();
            let ended = started.into_iter().map(|thread| thread.join());
            ended.flat_map(|results| results.unwrap_or_else(|panic| resume_unwind(panic))).collect()
        })
    }
}

/// Returns the command that runs tests in the network namespace of a host, where the networks of its containers are.
fn on_host(suite: &Command, host: &Host) -> Command {
    let mut command = host.command(suite.get_program());
    command.arg("-q").current_dir(suite.get_current_dir().unwrap_or(Path::new("/")));
    command.envs(host.engine().environment()).env("JACO_TEST_DOCKER", host.engine().url());
    command.env("JACO_TEST_FILES", host.memory().join("files"));
    command
}

/// Returns where an engine keeps its images while the runtime is tested: the newest one in containerd, and any other in
/// Docker's own store. So both are tested without another run. `JACO_RIG_IMAGES` names one for all engines.
fn image_store(engine: &EngineRelease) -> Result<ImageStore> {
    let usual = match *engine == EngineRelease::newest() {
        true => ImageStore::Containerd,
        false => ImageStore::Classic,
    };
    Ok(ImageStore::chosen()?.unwrap_or(usual))
}

fn simulate(minutes: Option<f64>, seed: u32) -> Result<()> {
    let (mut simulator, first) = (program("jaco-sim"), u64::from(seed));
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
    if !(is_root() && has("ip") && has("nft")) {
        say::loud("SKIPPED sending packets through the firewall: needs root, `ip` and `nft`");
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

/// Returns the reason why the rig cannot run here, if there is one.
fn rig_obstacle() -> Option<String> {
    if !is_root() {
        return Some("not root".to_owned());
    }
    setup::install_if_possible().err()
}

fn summary(steps: &[CheckStep], skipped: Option<&str>) -> Result<()> {
    say::step("Summary");
    for step in steps {
        let word = if step.outcome.is_ok() { "ok" } else { "FAILED" };
        say::note(&format!("{word:>8}  {:>4} s  {}", step.seconds, step.name));
        if let Err(error) = &step.outcome {
            say::note(&format!("                  {error}"));
        }
    }
    if let Some(reason) = skipped {
        say::note(&format!(" SKIPPED          Rig: {reason}"));
    }
    let failed = steps.iter().filter(|step| step.outcome.is_err());
    let failed: Vec<&str> = failed.map(|step| step.name.as_str()).collect();
    if failed.is_empty() {
        return Ok(());
    }
    let names = failed.join(", ");
    Err(TaskError::Steps { count: failed.len(), total: steps.len(), names })
}
