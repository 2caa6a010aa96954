//! Runs each seed in its own process, so that runs cannot affect each other.

use std::{
    io,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use crate::{mix::WorkloadKind, sabotage::Sabotage};

/// The maximum time for one run. It needs some seconds of processor time, but in the background of busy tests, it gets only a
/// few percent of a processor.
const MAX_RUN_TIME: Duration = Duration::from_secs(900);

/// Lets other processes use the processors first. Tests that measure time run beside simulations, which have a time of
/// their own.
pub fn lower_priority() {
    const NICENESS: i32 = 5;
    // Without it, a simulation only disturbs others. A test with several clusters must not sink
    // further with each, so the value is absolute.
    if rustix::process::getpriority_process(None).is_ok_and(|current| current < NICENESS) {
        let _ = rustix::process::setpriority_process(None, NICENESS);
    }
}

/// The options of `jaco-sim` that decide what a seed runs. By default, it mixes workloads.
#[derive(Debug, Clone, Copy, Default)]
pub struct RunKind {
    /// The only workload.
    pub preset: Option<WorkloadKind>,
    /// The fault that violates an invariant on purpose.
    pub sabotage: Option<Sabotage>,
    /// Tells which features have met which faults.
    pub tells_pairs: bool,
}

impl From<WorkloadKind> for RunKind {
    fn from(preset: WorkloadKind) -> Self {
        Self { preset: Some(preset), ..Self::default() }
    }
}

impl RunKind {
    /// Returns these options.
    #[must_use]
    pub fn to_arguments(self) -> Vec<String> {
        let preset = self.preset.map(|preset| format!("--{}", preset.name()));
        let sabotage = self.sabotage.map(|sabotage| format!("--sabotage={}", sabotage.word()));
        let pairs = self.tells_pairs.then(|| "--pairs".to_owned());
        [preset, sabotage, pairs].into_iter().flatten().collect()
    }
}

/// The seeds to run and the options for them.
#[derive(Debug, Clone)]
pub struct SeedPlan {
    /// The path of `jaco-sim`, which runs one seed.
    pub program: PathBuf,
    /// The first seed.
    pub first: u64,
    /// The number of seeds; `None` for no limit.
    pub count: Option<u64>,
    /// The time after which no further run starts.
    pub time: Option<Duration>,
    /// The number of seeds to run at the same time.
    pub jobs: usize,
    /// Continues after a failure.
    pub keep_going: bool,
    /// The kind of the runs.
    pub kind: RunKind,
}

/// The result of one seed.
#[derive(Debug, Clone)]
pub struct SeedResult {
    /// The seed.
    pub seed: u64,
    /// True if all invariants held.
    pub ok: bool,
    /// The output of the process.
    pub output: String,
}

/// The result of all seeds.
#[derive(Debug, Default)]
pub struct Summary {
    /// The number of seeds that were run.
    pub ran: u64,
    /// The seeds that failed.
    pub failed: Vec<SeedResult>,
}

/// Runs the seeds of a plan and calls `on_result` after each.
///
/// # Errors
/// When a process cannot be started.
pub fn run_all(plan: &SeedPlan, on_result: impl Fn(&SeedResult) + Sync) -> io::Result<Summary> {
    let next = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let summary = Mutex::new(Summary::default());
    let failure = Mutex::new(None);
    let began = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..plan.jobs.max(1) {
            scope.spawn(|| {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let late = plan.time.is_some_and(|time| began.elapsed() >= time);
                    let over = plan.count.is_some_and(|count| at >= count);
                    if late || over || stop.load(Ordering::Relaxed) {
                        return;
                    }
                    match run_one(&plan.program, plan.first.wrapping_add(at), plan.kind) {
                        Ok(ran) => {
                            on_result(&ran);
                            let mut all = summary.lock().unwrap_or_else(PoisonError::into_inner);
                            all.ran += 1;
                            if !ran.ok {
                                stop.fetch_or(!plan.keep_going, Ordering::Relaxed);
                                all.failed.push(ran);
                            }
                        }
                        Err(error) => {
                            *failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
                            stop.store(true, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    match failure.into_inner().unwrap_or_else(PoisonError::into_inner) {
        Some(error) => Err(error),
        None => Ok(summary.into_inner().unwrap_or_else(PoisonError::into_inner)),
    }
}

/// Runs one seed in its own process.
///
/// # Errors
/// When the process cannot be started.
#[expect(clippy::disallowed_methods, reason = "a thread of its own looks after a process")]
pub fn run_one(program: &Path, seed: u64, kind: RunKind) -> io::Result<SeedResult> {
    let mut command = Command::new(program);
    command.args(["--seed", &seed.to_string()]);
    command.args(kind.to_arguments());
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let id = child.id();
    let output = Arc::new(Mutex::new(Vec::new()));
    let readers = [read(child.stdout.take(), &output), read(child.stderr.take(), &output)];
    let began = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break Some(status);
        }
        if began.elapsed() > MAX_RUN_TIME {
            child.kill()?;
            child.wait()?;
            break None;
        }
        std::thread::sleep(Duration::from_millis(5));
    };
    for reader in readers.into_iter().flatten() {
        // The readers end with the process.
        let _ = reader.join();
    }
    let bytes = output.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let mut output = String::from_utf8_lossy(&bytes).into_owned();
    if status.is_none() {
        output.push_str(&format!("process {id} was stuck after {} s\n", MAX_RUN_TIME.as_secs()));
    }
    Ok(SeedResult { seed, ok: status.is_some_and(|status: ExitStatus| status.success()), output })
}

/// Collects the output of a process.
fn read(
    from: Option<impl io::Read + Send + 'static>,
    to: &Arc<Mutex<Vec<u8>>>,
) -> Option<std::thread::JoinHandle<()>> {
    let mut from = from?;
    let to = Arc::clone(to);
    Some(std::thread::spawn(move || {
        let mut buffer = [0; 8 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            to.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(&buffer[..count]);
        }
    }))
}
