//! Runs the tests that need real container engines.

use std::{
    ffi::OsStr,
    iter,
    panic::resume_unwind,
    path::Path,
    process::Command,
    sync::{Mutex, PoisonError},
    thread,
};

use jaco_harness::{Binaries, EngineRelease, Host, ImageStore, PassedChecks, Rig, RigOptions};

use super::tier::Tier;
use crate::{
    build::{self, BuildKind},
    error::Result,
    machine::run,
    programs::{find_test, program},
    released,
    rig::load_images,
    say,
};

/// The modules of the runtime's tests that need an engine but no daemon. The longest ones begin first.
const RUNTIME_SUITES: &[&str] =
    &["conformance::", "hooks_docker::", "agent_docker::", "attributes::", "files_docker::"];
/// Number of engines of each release that share these tests. The tests mostly wait, and none may run beside another on the
/// same engine.
const RUNTIME_HOSTS: u8 = 3;
/// The scenario that upgrades a single node. It starts with each release.
const SINGLE_NODE_UPGRADE: &str = "restarts_and_upgrades_leave_containers_alone";
/// The scenarios that mix versions in a cluster. They start with the oldest supported release.
const ROLLING_UPGRADES: &[&str] = &[
    "a_cluster_is_upgraded_and_goes_back_under_load",
    "an_upgrade_keeps_every_container_on_its_storage",
    "a_changed_line_costs_its_layer_and_reaches_a_released_node",
    "guards_moves_and_backups_work_while_versions_are_mixed",
    "an_upgrade_keeps_the_repository_the_safety_point_and_the_floating_address",
    "an_older_cluster_is_told_the_way_and_loses_nothing",
];

/// The programs that run on the rig. They are built before it starts, so that no host waits for cargo.
pub(super) struct RigPrograms {
    pub(super) binaries: Binaries,
    /// The engines with their versions.
    pub(super) engines: Vec<(EngineRelease, String)>,
    /// The tests of the runtime.
    runtime: Command,
    scenarios: Command,
}

impl RigPrograms {
    pub(super) fn build(kind: BuildKind, tier: Tier) -> Result<Self> {
        let (directory, binaries) = build::binaries(kind)?;
        let runtime = find_test("jaco-runtime", "runtime")?;
        let mut scenarios = find_test("tests/e2e", "rig")?;
        scenarios.env("JACO_BIN_DIR", &directory);
        if kind != BuildKind::Shipped {
            scenarios.env("JACO_UNOPTIMISED", "1");
        }

        let with_version = |engine: EngineRelease| {
            let version = engine.version()?;
            Ok((engine, version))
        };
        // The lower tiers test one engine.
        let count = if tier == Tier::All { usize::MAX } else { 1 };
        let engines = EngineRelease::in_use()?.into_iter().take(count).map(with_version);
        let engines = engines.collect::<Result<_>>()?;
        Ok(Self { binaries, engines, runtime, scenarios })
    }

    /// Returns the command that runs the scenarios whose names contain one of these words, or all if there are none.
    pub(super) fn select_scenarios(&self, words: &[impl AsRef<OsStr>]) -> Command {
        let mut command = Command::new(self.scenarios.get_program());
        command.current_dir(self.scenarios.get_current_dir().unwrap_or(Path::new("/")));
        let variables = self.scenarios.get_envs().filter_map(|(name, value)| Some((name, value?)));
        command.envs(variables).args(words);
        command
    }

    /// Runs the scenarios about upgrades with the binaries of a release.
    pub(super) fn test_upgrades(&self, release: &str) -> Result<()> {
        let earlier = released::build_binaries(release)?;
        let mut scenarios = self.select_scenarios(&[SINGLE_NODE_UPGRADE]);
        if release == released::OLDEST_SUPPORTED_RELEASE {
            let outdated = released::build_binaries(released::OUTDATED_RELEASE)?;
            scenarios.args(ROLLING_UPGRADES).env("JACO_OUTDATED_BIN_DIR", outdated);
        }
        PassedChecks::inherit().hand_down(release, &mut scenarios);
        scenarios.env("JACO_EARLIER_JACOD", earlier.join("jacod"));
        run(scenarios.env("JACO_EARLIER_JACO", earlier.join("jaco")))
    }

    /// Runs the tests of the runtime, and the example that embeds a node, on real engines of a release.
    pub(super) fn test_runtime(&self, engine: &EngineRelease) -> Result<()> {
        let images = Some(image_store(engine)?);
        let engine = Some(engine.clone());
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

        // The hosts are removed before a failure is reported.
        rig.down()?;
        tested.into_iter().chain([shown]).collect()
    }

    /// Lets the hosts share the tests of the runtime. Returns the results of all.
    fn run_runtime_suites(&self, hosts: &[Host]) -> Vec<Result<()>> {
        let suites = Mutex::new(RUNTIME_SUITES.iter());
        let next = || suites.lock().unwrap_or_else(PoisonError::into_inner).next();
        let run_on = |host| {
            iter::from_fn(next)
                .map(|suite| run(on_host(&self.runtime, host).arg(suite)))
                .collect::<Vec<_>>()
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
    let is_newest = *engine == EngineRelease::newest();
    let usual = if is_newest { ImageStore::Containerd } else { ImageStore::Classic };
    Ok(ImageStore::chosen()?.unwrap_or(usual))
}
