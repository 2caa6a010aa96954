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
    progress::{announce_first_build, with_reminders},
    setup,
};

/// Selects everything but the benchmarks, which only the lints check.
const TARGETS: &[&str] = &["--workspace", "--lib", "--bins", "--tests", "--examples"];

/// Number of tests that run at the same time on each core. Many of them wait, and `.config/nextest.toml` limits the number of
/// those that do not.
pub(crate) const TESTS_PER_CORE: usize = 3;

/// Selects `jaco` and `jacod`. With any example, their dependencies have the same features as for [`TARGETS`].
const JACO_TARGETS: &[&str] =
    &["--workspace", "--bin=jaco", "--bin=jacod", "--example=reverse_proxy"];

/// Time for [`build`] in an empty build directory on two cores.
const FIRST_BUILD_MINUTES: u32 = 15;

/// Builds everything that the tests need.
pub(crate) fn build() -> Result<()> {
    build_targets(TARGETS)
}

/// Builds `jaco` and `jacod` as [`build`] does, so that the tests need not compile them again.
pub(crate) fn build_jaco() -> Result<()> {
    with_reminders("Building jaco and jacod", || build_targets(JACO_TARGETS))
}

fn build_targets(targets: &[&str]) -> Result<()> {
    setup::install_all(setup::BUILD_PROGRAMS)?;
    announce_first_build(&target().join("debug/jacod"), FIRST_BUILD_MINUTES);
    run(&mut build_command(targets))
}

fn build_command(targets: &[&str]) -> Command {
    let mut build = cargo(&["build"]);
    if env::var_os("RUSTC_WRAPPER").is_none() {
        build.env("RUSTC_WRAPPER", workspace().join(".cargo/unoptimised-tests"));
    }
    build.args(targets);
    build
}

/// Returns a program of the workspace that [`build`] has built.
pub(crate) fn program(name: &str) -> Command {
    let mut command = Command::new(target().join("debug").join(name));
    command.current_dir(workspace());
    command
}

/// Returns the command that runs all tests except the rig, whose scenarios share hosts and so one process. Property tests
/// draw their cases from the seed.
pub(crate) fn all_tests(seed: u32, with_simulator: bool) -> Command {
    let every = ["--no-fail-fast", "--workspace"];
    let mut command = if has("cargo-nextest") || cargo_home_has("cargo-nextest") {
        let threads = (TESTS_PER_CORE * available_parallelism().map_or(1, usize::from)).to_string();
        let filter = if with_simulator {
            "not binary(rig)"
        } else {
            "not (binary(rig) | package(jaco-sim))"
        };
        let how = ["--status-level", "slow", "-E", filter, "--test-threads", threads.as_str()];
        cargo(&[&["nextest", "run"][..], &every, &how].concat())
    } else {
        let excluded: &[&str] = if with_simulator { &[] } else { &["--exclude", "jaco-sim"] };
        cargo(&[&["test", "-q"][..], &every, excluded, &["--lib", "--bins", "--tests"]].concat())
    };
    command.env("PROPTEST_RNG_SEED", seed.to_string());
    command
}

/// Returns an integration test of a package. It runs in the package's directory, which is given below the workspace's.
///
/// Asks cargo for everything that [`build`] has built: for a single test it would build all packages below it again,
/// with other features.
pub(crate) fn find_test(directory: &str, name: &str) -> Result<Command> {
    let directory = workspace().join(directory);
    let output = output(build_command(TARGETS).arg("--message-format=json"))?;
    let mut built = output.lines().filter_map(|line| executable(line, &directory));
    let missing = || TaskError::Check { what: format!("cargo has not built the test {name}") };
    let (_, path) = built.find(|(built, _)| built == name).ok_or_else(missing)?;
    let mut command = Command::new(path);
    command.current_dir(&directory);
    Ok(command)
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
        let message = r#"{"reason":"compiler-artifact","manifest_path":"/w/net/Cargo.toml",
            "target":{"kind":["test"],"name":"mesh"},"executable":"/t/mesh-1"}"#;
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
