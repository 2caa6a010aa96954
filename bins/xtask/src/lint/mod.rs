//! Implements `lint`, which checks the sources without running them.

mod javascript;
mod shell;

use std::process::Command;

use crate::{
    error::Result,
    machine::{cargo, run, succeeds},
    setup,
    steps::{run_step, step, summarize},
};

/// The builds that clippy checks, each with the arguments that select it.
const LINTED_BUILDS: &[(&str, &[&str])] = &[
    ("the workspace", &["--workspace", "--all-targets"]),
    // The tests build the programs with more features. With these features, cargo compiles the C code of zstd again. It
    // never runs, so it need not be optimised.
    (
        "what is shipped",
        &[
            "--config=profile.dev.package.zstd-sys.opt-level=0",
            "--package=jaco-cli",
            "--package=jacod",
        ],
    ),
    ("the client without TLS", &["--package=jaco-client", "--no-default-features"]),
];

/// With the examples, dependencies have the same features as for clippy, and are checked only once.
const RUSTDOC: &[&str] =
    &["doc", "-q", "--workspace", "--no-deps", "--lib", "--examples", "--keep-going"];

pub(crate) fn run_all() -> Result<()> {
    let mut steps = vec![
        run_step("Tools", install_tools),
        step("Formatting", || run(&mut cargo(&["fmt", "--all", "--check"]))),
        step("Shell scripts", shell::check),
        step("JavaScript", javascript::check),
    ];
    for (name, selection) in LINTED_BUILDS {
        steps.push(step(format!("Clippy: {name}"), || run_clippy(selection)));
    }
    steps.push(step("Rustdoc", || run(cargo(RUSTDOC).env("RUSTDOCFLAGS", "-D warnings"))));
    summarize(&steps, &[])
}

/// Runs clippy on the selected packages, and fails on any warning.
pub(crate) fn run_clippy(selection: &[&str]) -> Result<()> {
    run(cargo(&["clippy", "-q", "--keep-going"]).args(selection).args(["--", "-D", "warnings"]))
}

fn install_tools() -> Result<()> {
    let tools = [("git", "git"), ("npm", "npm"), ("shellcheck", "shellcheck")];
    setup::install_all(&[setup::BUILD_PROGRAMS, &tools].concat())?;

    let is_installed = |subcommand| succeeds("cargo", &[subcommand, "--version"]);
    if !(is_installed("clippy") && is_installed("fmt")) {
        run(Command::new("rustup").args(["component", "add", "clippy", "rustfmt"]))?;
    }
    Ok(())
}
