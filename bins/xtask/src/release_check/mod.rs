//! Implements `release-check`, which runs every check that the project has.

mod step;

use std::collections::BTreeSet;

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

        require_tools(selected)?;
        let mut results = Vec::new();
        for step in selected {
            results.push(resume(&passed, &step.name(), || run_commands(*step, &passed)));
        }

        let others = all.iter().filter(|step| !selected.contains(step)).map(|step| step.name());
        summarize(&results, &Vec::from_iter(others.filter(|name| !passed.contains(name))))
    }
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
