//! Runs one test in its own process, with or without a mutant.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};

use super::switches::{CALLS_VARIABLE, MUTANT_VARIABLE};
use crate::error::{Result, TaskError, file_error};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The unit of CPU time in `/proc`.
const TICK: Duration = Duration::from_millis(10);

pub(super) struct Test {
    /// The names of its target and of itself.
    pub(super) id: String,
    name: String,
    program: PathBuf,
    package: PathBuf,
}

/// The result of one run of a test.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Trial {
    pub(super) has_passed: bool,
    pub(super) duration: Duration,
    pub(super) cpu_time: Duration,
    /// The mutated functions that it has called.
    pub(super) calls: BTreeSet<String>,
}

impl Test {
    pub(super) fn new(target: &str, name: &str, program: &Path, package: &Path) -> Self {
        let id = format!("{target} {name}");
        Self { id, name: name.to_owned(), program: program.into(), package: package.into() }
    }

    /// Runs the test. It fails if it takes longer than `limit`.
    pub(super) fn run(&self, root: &Path, mutant: Option<u64>, limit: Duration) -> Result<Trial> {
        // A test that is killed leaves its files behind.
        let scratch = tempfile::tempdir().map_err(file_error("create", &std::env::temp_dir()))?;
        let calls = scratch.path().join("calls");
        fs::write(&calls, "").map_err(file_error("write", &calls))?;

        let mut command = Command::new(&self.program);
        command.args(["--exact", &self.name]).current_dir(&self.package).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.env("TMPDIR", scratch.path()).env("CARGO_MANIFEST_DIR", &self.package);
        command.env("INSTA_WORKSPACE_ROOT", root).env("INSTA_UPDATE", "no");
        // Property tests try the same cases in each run, and stop at their first failure.
        command.env("PROPTEST_RNG_SEED", "1").env("PROPTEST_MAX_SHRINK_ITERS", "0");
        command.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
        match mutant {
            Some(number) => command.env(MUTANT_VARIABLE, number.to_string()),
            None => command.env(CALLS_VARIABLE, &calls),
        };

        let failed = |source| TaskError::Start { program: self.id.clone(), source };
        let began = Instant::now();
        let mut child = command.spawn().map_err(failed)?;
        let cpu_time = watch(&child, began + limit);
        // The group may be gone already.
        let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        let has_passed = child.wait().map_err(failed)?.success();

        let calls = fs::read_to_string(&calls).map_err(file_error("read", &calls))?;
        let calls = calls.lines().map(str::to_owned).collect();
        Ok(Trial { has_passed, duration: began.elapsed(), cpu_time, calls })
    }
}

/// Waits for the end of a process without reaping it, and returns the CPU time that it and
/// its children have used.
#[expect(clippy::disallowed_methods, reason = "it polls on a plain thread, with a time limit")]
fn watch(child: &Child, deadline: Instant) -> Duration {
    loop {
        thread::sleep(POLL_INTERVAL);
        let status = fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap_or_default();
        let after_name = status.rsplit_once(") ").map_or("Z", |(_, rest)| rest);

        if after_name.starts_with('Z') || Instant::now() >= deadline {
            let times = after_name.split(' ').skip(11).take(4);
            return TICK * times.filter_map(|ticks| ticks.parse::<u32>().ok()).sum::<u32>();
        }
    }
}
