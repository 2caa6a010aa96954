//! Implements `fuzz`, which fuzzes all parsers.
//!
//! The rules are in `tests/fuzz`, the targets and seeds in `tests/fuzz/libfuzzer`. Interesting inputs of a run stay in the build
//! directory for the next run. Add an input that breaks a rule to the corpus: then all tests replay it.

use std::{
    fs,
    panic::resume_unwind,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    thread,
    time::Instant,
};

use clap::Args;
use jaco_harness::PassedChecks;

use crate::{
    error::{Result, TaskError},
    machine::{cargo, cargo_home_has, has, run, target, workspace},
    say,
};

/// The workspace of the programs for libFuzzer.
const PROGRAMS: &str = "tests/fuzz/libfuzzer";

#[derive(Args)]
pub(crate) struct Fuzz {
    /// Targets to run; by default all.
    targets: Vec<String>,
    /// Duration for each target.
    #[arg(long, default_value_t = 3.0, value_name = "MINUTES")]
    minutes: f64,
}

/// The result of fuzzing one target.
struct FuzzRun {
    target: String,
    units: u64,
    seconds: u64,
    /// The end of the fuzzer's output, if it found a failure.
    crash: Option<String>,
}

impl Fuzz {
    pub(crate) fn run(&self) -> Result<()> {
        if !has("cargo-fuzz") && !cargo_home_has("cargo-fuzz") {
            return Err(TaskError::NoFuzzer);
        }
        say::step("Building the targets");
        // Fuzzes with the versions of dependencies that the workspace uses.
        copy(&workspace().join("Cargo.lock"), &workspace().join(PROGRAMS).join("Cargo.lock"))?;
        run(&mut fuzz("build", &[]))?;

        let mut targets = if self.targets.is_empty() { all()? } else { self.targets.clone() };
        targets.retain(|target| !PassedChecks::inherit().contains(target));
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let mut runs = Vec::new();
        for batch in targets.chunks(cores) {
            runs.extend(self.run_together(batch)?);
        }
        summary(&runs)
    }

    fn run_together(&self, targets: &[String]) -> Result<Vec<FuzzRun>> {
        thread::scope(|scope| {
            let started = Vec::from_iter(targets.iter().map(|name| scope.spawn(|| self.one(name))));
            let ended = started.into_iter().map(|thread| thread.join());
            ended.map(|run| run.unwrap_or_else(|panic| resume_unwind(panic))).collect()
        })
    }

    fn one(&self, target: &str) -> Result<FuzzRun> {
        say::step(&format!("{target}: {} minutes", self.minutes));
        let found = create_output_directory("corpus", target)?;
        let crashes = create_output_directory("crashes", target)?;
        let seeds = workspace().join(PROGRAMS).join("corpus").join(target);
        let seconds = self.minutes * 60.0;
        let mut command = fuzz("run", &[target]);
        command.args([&found, &seeds]).args([
            "--".to_owned(),
            "-rss_limit_mb=512".to_owned(),
            "-timeout=10".to_owned(),
            "-max_len=16384".to_owned(),
            "-print_final_stats=1".to_owned(),
            format!("-max_total_time={seconds:.0}"),
            format!("-dict={}", workspace().join(PROGRAMS).join("manifest.dict").display()),
            format!("-artifact_prefix={}/", crashes.display()),
        ]);
        let started = Instant::now();
        let output = command
            .stdin(Stdio::null())
            .output()
            .map_err(|source| TaskError::Start { program: "cargo fuzz".to_owned(), source })?;
        let seconds = started.elapsed().as_secs();
        let run = FuzzRun::of(target, &output, seconds);
        match &run.crash {
            Some(crash) => say::loud(&format!("{target}: {crash}")),
            None => PassedChecks::inherit().insert(target)?,
        }
        Ok(run)
    }
}

impl FuzzRun {
    fn of(target: &str, output: &Output, seconds: u64) -> Self {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let units = stderr.lines().find_map(|l| l.strip_prefix("stat::number_of_executed_units:"));
        // Starts at the panic message, without the progress before it.
        let rule = stderr.find("\nthread ").or_else(|| stderr.find("\n==")).unwrap_or(0);
        let end: Vec<&str> = stderr[rule..].lines().take(30).collect();
        Self {
            target: target.to_owned(),
            units: units.and_then(|n| n.trim().parse().ok()).unwrap_or(0),
            seconds,
            crash: (!output.status.success()).then(|| end.join("\n")),
        }
    }
}

/// Returns the command `cargo fuzz <verb>` without a sanitizer. Our code has no unsafe code to check, and
/// fuzzing is several times as fast without it. A sanitizer would also need a nightly toolchain.
fn fuzz(verb: &str, arguments: &[&str]) -> Command {
    let mut command = cargo(&["fuzz", verb, "--fuzz-dir", PROGRAMS]);
    command.args(["--sanitizer", "none", "--target-dir"]).arg(target().join("fuzz"));
    command.args(arguments).env_remove("CARGO_TARGET_DIR");
    command
}

/// Returns the names of all targets. Each target has a directory of seeds.
fn all() -> Result<Vec<String>> {
    let corpus = workspace().join(PROGRAMS).join("corpus");
    let file =
        |source| TaskError::File { operation: "list", path: corpus.display().to_string(), source };
    let mut names = Vec::new();
    for entry in fs::read_dir(&corpus).map_err(file)? {
        names.push(entry.map_err(file)?.file_name().to_string_lossy().into_owned());
    }
    names.sort_unstable();
    Ok(names)
}

/// Creates a directory for a target that is kept between runs.
fn create_output_directory(what: &str, name: &str) -> Result<PathBuf> {
    let directory = target().join("fuzz").join(what).join(name);
    let path = directory.display().to_string();
    fs::create_dir_all(&directory).map_err(|source| TaskError::File {
        operation: "create",
        path,
        source,
    })?;
    Ok(directory)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let path = from.display().to_string();
    let copied = fs::copy(from, to);
    copied.map(drop).map_err(|source| TaskError::File { operation: "copy", path, source })
}

fn summary(runs: &[FuzzRun]) -> Result<()> {
    say::step("Summary");
    for run in runs {
        let crashes = u8::from(run.crash.is_some());
        let name = &run.target;
        let units = run.units;
        let seconds = run.seconds;
        say::data(&format!("{name:<14} {units:>10} runs  {seconds:>5} s  {crashes} crashes"));
    }
    let broken: Vec<&str> =
        runs.iter().filter(|r| r.crash.is_some()).map(|r| r.target.as_str()).collect();
    if broken.is_empty() {
        return Ok(());
    }
    let directory = target().join("fuzz/crashes");
    Err(TaskError::Check {
        what: format!(
            "{} broke a rule; the inputs are in {}",
            broken.join(", "),
            directory.display()
        ),
    })
}
