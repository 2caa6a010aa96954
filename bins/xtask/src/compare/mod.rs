//! Implements `compare`, which runs the same compose files under Docker Compose and under JACO, on one engine.
//!
//! Both get the same steps, and the engine shows what the containers see. All cases run under Docker Compose before
//! the daemon starts and they run under JACO. So neither side finds firewall rules of the other.

mod case;
pub(crate) mod compose_program;
mod images;
mod normalise;
mod observe;
mod orchestrator;
mod runner;
mod script;
mod table;

use std::fs;

use clap::{Args, Subcommand};
use jaco_harness::{Cluster, NodeOptions, Rig, RigOptions};

use self::{
    case::Case,
    compose_program::ComposeProgram,
    images::load_case_images,
    orchestrator::{ComposeOrchestrator, JacoOrchestrator},
    runner::{Observations, run_cases},
    table::{ComparedBehaviour, ComparedVersions, ComparisonResult, render_page},
};
use crate::{
    build::{self, BuildKind},
    error::{Result, TaskError, file_error},
    machine::{is_root, workspace},
    say, setup,
};

const CASES: &str = "bins/xtask/src/compare/cases";
const PAGE: &str = "docs/manifests/comparison.md";

#[derive(Subcommand)]
pub(crate) enum Compare {
    /// Compares what containers see under Docker Compose and under JACO.
    Compose(ComposeArguments),
}

#[derive(Args)]
pub(crate) struct ComposeArguments {
    /// Runs only the cases whose name, or the title of a behaviour, contains this.
    #[arg(long, value_name = "PART OF A NAME")]
    only: Vec<String>,
    /// Updates the table in the manual.
    #[arg(long, conflicts_with = "only")]
    write: bool,
    /// Runs only Docker Compose and prints the observations, to help write cases.
    #[arg(long, conflicts_with = "write")]
    draft: bool,
    /// Number of cases to run at the same time.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
}

impl Compare {
    pub(crate) fn run(&self) -> Result<()> {
        match self {
            Self::Compose(arguments) => arguments.run(),
        }
    }
}

impl ComposeArguments {
    fn run(&self) -> Result<()> {
        if !is_root() {
            return Err(TaskError::NotRoot { what: "the comparison" });
        }
        let mut cases = Case::read_all(&workspace().join(CASES))?;
        let is_chosen = |case: &Case| self.only.iter().any(|part| case.is_named(part));
        cases.retain(|case| self.only.is_empty() || is_chosen(case));
        if self.draft {
            return self.show_compose(&cases);
        }
        let (versions, compared) = self.compare(&cases)?;
        for behaviour in &compared {
            say::data(&behaviour.render());
        }
        if self.write {
            let path = workspace().join(PAGE);
            fs::write(&path, render_page(&versions, &compared))
                .map_err(file_error("write", &path))?;
        }
        let count = |verdict| compared.iter().filter(|row| row.verdict() == verdict).count();
        let same = count(ComparisonResult::Same);
        let decided = count(ComparisonResult::Decided);
        say::note(&format!("{same} are the same, {decided} differ by decision"));
        let differing = count(ComparisonResult::Differs);
        let failed = count(ComparisonResult::NotCompared);
        if differing == 0 && failed == 0 {
            return Ok(());
        }
        let what = format!(
            "{differing} behaviours differ without a reason, \
             and the probes of {failed} failed under both tools"
        );
        Err(TaskError::Check { what })
    }

    fn show_compose(&self, cases: &[Case]) -> Result<()> {
        let rig = prepare_rig()?;
        let (_, seen) = self.run_under_compose(cases, &rig)?;
        rig.down()?;
        for behaviour in pair_observations(cases, &seen, &seen) {
            say::data(&format!("{}: {}\n{}\n", behaviour.case, behaviour.title, behaviour.compose));
        }
        Ok(())
    }

    fn compare(&self, cases: &[Case]) -> Result<(ComparedVersions, Vec<ComparedBehaviour>)> {
        let (_, binaries) = build::binaries(BuildKind::Shipped)?;
        let rig = prepare_rig()?;
        let (versions, expected) = self.run_under_compose(cases, &rig)?;
        say::step("Under JACO, on the same engine");
        let mut cluster = Cluster::on(rig, binaries);
        cluster.prepare(&NodeOptions::default())?;
        cluster.start()?;
        cluster.form()?;
        let jaco = JacoOrchestrator { cli: cluster.cli(0) };
        let actual = run_cases(cases, cluster.rig().host(0), &jaco, self.jobs)?;
        cluster.down()?;
        Ok((versions, pair_observations(cases, &expected, &actual)))
    }

    fn run_under_compose(
        &self,
        cases: &[Case],
        rig: &Rig,
    ) -> Result<(ComparedVersions, Observations)> {
        let program = ComposeProgram::find()?;
        let engine = rig.host(0).engine().clone();
        let versions =
            ComparedVersions { compose: program.version.clone(), engine: engine.version()? };
        let ComparedVersions { compose, engine: engine_version } = &versions;
        say::step(&format!("Under Docker Compose {compose}, on Docker Engine {engine_version}"));
        let compose = ComposeOrchestrator { program, engine };
        let seen = run_cases(cases, rig.host(0), &compose, self.jobs)?;
        Ok((versions, seen))
    }
}

/// Starts one host with an engine that has the images of the cases.
fn prepare_rig() -> Result<Rig> {
    setup::install()?;
    let mut rig = Rig::up(&RigOptions::default())?;
    let host = rig.host_mut(0);
    // Usually Docker takes this address from its default bridge, which the engines of rigs do not have.
    let gateway = format!("--host-gateway-ip {}", host.address());
    host.stop_engine()?;
    host.start_engine_with(&gateway)?;
    host.wait_for_engine()?;
    load_case_images(host)?;
    Ok(rig)
}

/// Pairs the observations of both sides.
fn pair_observations(
    cases: &[Case],
    compose: &Observations,
    jaco: &Observations,
) -> Vec<ComparedBehaviour> {
    let mut compared = Vec::new();
    for case in cases {
        for (n, behaviour) in case.behaviours().enumerate() {
            let seen = |side: &Observations| {
                side.get(&case.name).and_then(|all| all.get(n)).cloned().unwrap_or_default()
            };
            compared.push(ComparedBehaviour {
                case: case.name.clone(),
                title: behaviour.title.clone(),
                reason: behaviour.reason.clone(),
                compose: seen(compose),
                jaco: seen(jaco),
            });
        }
    }
    compared
}
