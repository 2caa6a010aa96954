//! Implements `release-check`, which runs every check that the project has.

mod advisories;
mod programs;
mod relay;
mod step;

use std::{collections::BTreeSet, path::PathBuf};

use clap::{Args, ValueEnum};
use jaco_harness::PassedChecks;

use self::step::ReleaseStep;
use crate::{
    error::{Result, TaskError},
    machine::{cargo, cargo_home_has, has, run, target},
    programs::git,
    say, setup,
    steps::{resume, summarize},
};

#[derive(Args)]
pub(crate) struct ReleaseCheck {
    /// Steps to run; by default all.
    steps: Vec<ReleaseStep>,
    /// Shows which steps have passed for this commit, and runs nothing.
    #[arg(long)]
    list: bool,
    /// A clone of RustSec's advisory-db. Without one, the step `advisories` is left out.
    #[arg(long, value_name = "DIRECTORY")]
    advisory_db: Option<PathBuf>,
}

impl ReleaseCheck {
    pub(crate) fn run(&self) -> Result<()> {
        let passed = find_passed_checks()?;
        let all = ReleaseStep::value_variants();
        let selected = if self.steps.is_empty() { all } else { &self.steps };
        if self.list {
            for name in selected.iter().map(|step| step.name()) {
                let state = if passed.contains(&name) { "ok" } else { "to do" };
                say::data(&format!("{state:<8}{name}"));
            }
            return Ok(());
        }

        let mut steps = selected.to_vec();
        if self.advisory_db.is_none() {
            steps.retain(|step| *step != ReleaseStep::Advisories);
        }
        require_tools(&steps)?;
        let mut results = Vec::new();
        for step in &steps {
            results.push(resume(&passed, &step.name(), || self.run_step(*step, &passed)));
        }

        let is_open = |step: &&ReleaseStep| !steps.contains(step) && !passed.contains(&step.name());
        summarize(&results, &Vec::from_iter(all.iter().filter(is_open).map(describe_left_out)))
    }

    fn run_step(&self, step: ReleaseStep, passed: &PassedChecks) -> Result<()> {
        match (step, &self.advisory_db) {
            (ReleaseStep::Advisories, Some(database)) => advisories::check(database),
            (ReleaseStep::Programs, _) => programs::check(),
            (ReleaseStep::Relay, _) => relay::check(),
            _ => run_commands(step, passed),
        }
    }
}

fn describe_left_out(step: &ReleaseStep) -> String {
    if *step == ReleaseStep::Advisories {
        let url = advisories::DATABASE_URL;
        return format!("advisories: clone {url}, and name the directory with --advisory-db");
    }
    step.name()
}

fn run_commands(step: ReleaseStep, passed: &PassedChecks) -> Result<()> {
    for arguments in step.list_commands() {
        let mut command = cargo(&Vec::from_iter(arguments.split(' ')));
        passed.hand_down(&step.name(), &mut command);
        // Only this commit's binaries may count towards its result.
        command.env_remove("JACO_BIN_DIR");
        command.env("JACO_REQUIRE_RIG", "true").env("JACO_REQUIRE_TOOLS", "true");
        // The long forms take hours, and their loads and time limits are meant for optimised binaries.
        if step == ReleaseStep::Shipped {
            command.env("JACO_LONG", "1");
        }
        run(&mut command)?;
    }
    Ok(())
}

/// Returns what has passed for exactly these sources.
fn find_passed_checks() -> Result<PassedChecks> {
    if !git(&["status", "--porcelain"])?.is_empty() {
        say::loud("Some files differ from the commit, so this run neither resumes nor is recorded");
        return Ok(PassedChecks::default());
    }
    let commit = git(&["rev-parse", "HEAD"])?;
    Ok(PassedChecks::new(target().join("release-check").join(commit)))
}

/// Fails now instead of hours later if a step lacks a program.
fn require_tools(steps: &[ReleaseStep]) -> Result<()> {
    let tools = BTreeSet::from_iter(steps.iter().filter_map(|step| step.cargo_tool()));
    let missing = tools.into_iter().filter(|tool| !has(tool) && !cargo_home_has(tool));
    let missing = Vec::from_iter(missing).join(" ");

    let mut remedies = Vec::new();
    if !missing.is_empty() {
        remedies.push(format!("run `cargo install --locked {missing}`"));
    }
    if steps.iter().any(|step| step.runs_scenarios()) {
        remedies.extend(setup::advise_on_missing_test_tools());
    }
    if remedies.is_empty() {
        return Ok(());
    }
    Err(TaskError::Check { what: format!("tools are missing: {}", remedies.join("; ")) })
}
