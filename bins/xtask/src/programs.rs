//! Builds the programs and tests of the workspace, and finds them.
//!
//! Cargo unifies features over the selected packages. If only one is selected, its dependencies are built again with
//! other features. So each build selects all packages, and the next step can reuse the result.

use std::{
    env,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread::available_parallelism,
};

use crate::{
    error::{Result, TaskError},
    machine::{cargo, cargo_home_has, has, line, run, target, workspace},
};

/// Selects everything but the benchmarks, which only the lints check.
const TARGETS: &[&str] = &["--workspace", "--lib", "--bins", "--tests", "--examples"];

/// Number of tests that run at the same time on each core. Many of them wait, and `.config/nextest.toml` limits the number of
/// those that do not.
const TESTS_PER_CORE: usize = 3;

/// Builds everything that the tests need.
pub(crate) fn build() -> Result<()> {
    let mut build = cargo(&["build", "-q"]);
    if env::var_os("RUSTC_WRAPPER").is_none() {
        build.env("RUSTC_WRAPPER", workspace().join(".cargo/unoptimised-tests"));
    }
    run(build.args(TARGETS))
}

/// Returns a program of the workspace that [`build`] has built.
pub(crate) fn program(name: &str) -> Command {
    let mut command = Command::new(target().join("debug").join(name));
    command.current_dir(workspace());
    command
}

/// Returns the command that runs all tests except the rig, whose scenarios share hosts and so one process. Property tests
/// draw their cases from the seed.
pub(crate) fn all_tests(seed: u32) -> Command {
    let every = ["--no-fail-fast", "--workspace"];
    let mut command = if has("cargo-nextest") || cargo_home_has("cargo-nextest") {
        let threads = (TESTS_PER_CORE * available_parallelism().map_or(1, usize::from)).to_string();
        let how =
            ["--status-level", "slow", "-E", "not binary(rig)", "--test-threads", threads.as_str()];
        cargo(&[&["nextest", "run"][..], &every, &how].concat())
    } else {
        cargo(&[&["test", "-q"][..], &every, &["--lib", "--bins", "--tests"]].concat())
    };
    command.env("PROPTEST_RNG_SEED", seed.to_string());
    command
}

/// Returns integration tests of a package. They run in its directory, which is given below the workspace's.
///
/// Asks cargo for everything that [`build`] has built: for single tests it would build all packages below them again,
/// with other features.
pub(crate) fn tests(directory: &str, names: &[&str]) -> Result<Vec<Command>> {
    let directory = workspace().join(directory);
    let output = output(cargo(&["build", "-q", "--message-format=json"]).args(TARGETS))?;
    let built: Vec<_> = output.lines().filter_map(|line| executable(line, &directory)).collect();
    let find = |name: &&str| {
        let path = built.iter().find(|(built, _)| built == name).map(|(_, path)| path);
        let missing = || TaskError::Check { what: format!("cargo names no program of {name}") };
        let mut command = Command::new(path.ok_or_else(missing)?);
        command.current_dir(&directory);
        Ok(command)
    };
    names.iter().map(find).collect()
}

/// Returns the name and the program of a test, if this message of cargo names a test of the package.
fn executable(message: &str, package: &Path) -> Option<(String, PathBuf)> {
    let message: serde_json::Value = serde_json::from_str(message).ok()?;
    let manifest = Path::new(message["manifest_path"].as_str()?);
    let path = PathBuf::from(message["executable"].as_str()?);
    let name = message["target"]["name"].as_str()?.to_owned();
    (manifest.parent()? == package && message["target"]["kind"][0] == "test")
        .then_some((name, path))
}

/// Runs a command and returns its standard output. Its messages go to this terminal.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let started = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output = started.map_err(|source| {
        let program = command.get_program().to_string_lossy().into_owned();
        TaskError::Start { program, source }
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(TaskError::Failed { line: line(command), status: output.status.to_string() })
}

/// Returns what git prints about this checkout.
pub(crate) fn git(arguments: &[&str]) -> Result<String> {
    let text = output(Command::new("git").args(arguments).current_dir(workspace()))?;
    Ok(text.trim_end().to_owned())
}

/// Returns the seed for simulations and property tests. It follows from the committed files: every change tries new cases,
/// and the same files always the same ones. Without a repository, it is 0.
pub(crate) fn seed_of_checkout() -> u32 {
    let tree = git(&["rev-parse", "HEAD^{tree}"]);
    tree.ok().and_then(|tree| seed_of(&tree)).unwrap_or_default()
}

fn seed_of(tree: &str) -> Option<u32> {
    u32::from_str_radix(tree.get(..8)?, 16).ok()
}

#[cfg(test)]
mod unit_tests {
    use super::*;

    #[test]
    fn other_files_give_another_seed() {
        assert_eq!(seed_of("0000002a3a9c6a1ccf1e7aa64a7e4da33cd2a0bb"), Some(42));
        assert_eq!(seed_of("fatal"), None);
    }

    #[test]
    fn cargo_tells_where_a_test_is() {
        let message = r#"{"reason":"compiler-artifact","manifest_path":"/w/net/Cargo.toml","target":{"kind":["test"],"name":"mesh"},"executable":"/t/mesh-1"}"#;
        let found = ("mesh".to_owned(), PathBuf::from("/t/mesh-1"));
        assert_eq!(executable(message, Path::new("/w/net")), Some(found));
        assert_eq!(executable(message, Path::new("/w/other")), None);
        assert_eq!(
            executable(&message.replace(r#""test""#, r#""bin""#), Path::new("/w/net")),
            None
        );
        assert_eq!(executable("not JSON", Path::new("/w/net")), None);
    }
}
