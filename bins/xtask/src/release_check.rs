//! Implements `release-check`, which runs every check that the project has.

use std::process::Command;

use clap::Args;
use jaco_harness::PassedChecks;

use crate::{
    error::{Result, TaskError},
    machine::{cargo, cargo_home_has, has, run, target},
    programs::git,
    released::LATEST_RELEASE,
    say,
    steps::{resume, summarize},
};

/// The subcommands of cargo that the checks need.
const TOOLS: &[&str] = &["cargo-deny", "cargo-fuzz", "cargo-semver-checks"];

/// The steps, with their arguments for cargo.
const STEPS: &[(&str, &str)] = &[
    ("Licenses and sources", "deny check bans licenses sources"),
    // This downloads RustSec's database, so it must not keep the licenses from passing offline.
    ("Advisories", "deny check advisories"),
    ("Simulator: 1,000 seeds", "run --release -p jaco-sim -- --seeds=1..1001 --keep-going"),
    (
        "Simulator: 100 seeds of each kind",
        "run --release -p jaco-sim -- --all-kinds --seeds=1001..1101 --keep-going",
    ),
    ("All tests in their long forms", "xtask test --all --require-rig"),
    ("All scenarios with the shipped binaries", "xtask test --all --only-rig --shipped"),
    ("Comparison with Docker Compose", "xtask compare compose"),
    ("Packages for the VM", "xtask dist"),
    ("Installation under systemd", "xtask vm install"),
    ("Mesh in the kernel", "xtask vm mesh"),
    ("Fuzzing", "xtask fuzz"),
    ("Published crates", "xtask package"),
];

/// The crates that `cargo semver-checks` can compare. It does not follow the re-exports of the others, which the step
/// "Released items" checks.
const COMPARED_CRATES: &[&str] =
    &["jaco-backup", "jaco-client", "jaco-ingress", "jaco-net", "jaco-runtime"];

#[derive(Args)]
pub(crate) struct ReleaseCheck {
    /// Shows which steps have passed for this commit, and runs nothing.
    #[arg(long)]
    list: bool,
}

impl ReleaseCheck {
    pub(crate) fn run(&self) -> Result<()> {
        let passed = find_passed_checks()?;
        if self.list {
            for (name, _) in list_steps() {
                say::data(&format!(
                    "{:<8}{name}",
                    if passed.contains(name) { "ok" } else { "to do" }
                ));
            }
            return Ok(());
        }

        require_tools()?;
        let mut steps = Vec::new();
        for (name, mut command) in list_steps() {
            passed.hand_down(name, &mut command);
            // Only this commit's binaries may count towards its result.
            command.env_remove("JACO_BIN_DIR").env("JACO_REQUIRE_RIG", "true");
            command.env("JACO_REQUIRE_TOOLS", "true");
            steps.push(resume(&passed, name, || run(command.env("JACO_LONG", "1"))));
        }
        summarize(&steps, &[])
    }
}

fn list_steps() -> Vec<(&'static str, Command)> {
    let mut semver = cargo(&["semver-checks", "--baseline-rev", LATEST_RELEASE]);
    semver.args(COMPARED_CRATES.iter().flat_map(|name| ["-p", name]));

    let mut steps = vec![("Semantic versioning", semver)];
    for (name, arguments) in STEPS {
        steps.push((name, cargo(&Vec::from_iter(arguments.split(' ')))));
    }
    steps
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

fn require_tools() -> Result<()> {
    let missing = TOOLS.iter().filter(|tool| !has(tool) && !cargo_home_has(tool));
    let missing: Vec<&str> = missing.copied().collect();
    if missing.is_empty() {
        return Ok(());
    }
    let what = format!("tools are missing: run `cargo install --locked {}`", missing.join(" "));
    Err(TaskError::Check { what })
}
