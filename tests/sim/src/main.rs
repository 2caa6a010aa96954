//! Runs simulations: `cargo run -p jaco-sim -- --seed N | --seeds A..B | --minutes M`.

use std::{
    io::Write as _,
    panic,
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use clap::Parser;
use jaco_model::sync::LockExt as _;
use jaco_sim::{
    Options, entropy,
    mix::WorkloadKind,
    pairs::{self, PairTable},
    runner::{RunKind, SeedPlan, SeedResult, lower_priority, run_all},
    sabotage::Sabotage,
};
use strum::VariantArray as _;

/// A run spends a fifth of its time in the system's allocator.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Simulates clusters from seeds and reports violated invariants.
///
/// Each seed mixes several workloads. A preset, such as --ledger, runs one of them alone.
#[derive(Parser)]
#[command(name = "jaco-sim")]
struct Arguments {
    /// Runs this seed in this process.
    #[arg(long, conflicts_with_all = ["seeds", "minutes"])]
    seed: Option<u64>,
    /// Runs these seeds: `A..B`, without B.
    #[arg(long, value_parser = range, conflicts_with = "minutes")]
    seeds: Option<std::ops::Range<u64>>,
    /// Runs new seeds for this many minutes.
    #[arg(long)]
    minutes: Option<f64>,
    /// First of the new seeds; random by default and printed.
    #[arg(long, requires = "minutes")]
    base: Option<u64>,
    /// Number of seeds to run at the same time.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Continues after a failure.
    #[arg(long)]
    keep_going: bool,
    /// Prints all events; needs --seed.
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Prints the logs of the nodes with this filter, as in RUST_LOG; needs --seed.
    #[arg(long, requires = "seed")]
    log: Option<String>,
    /// Prints in how many seeds each feature has met each fault.
    #[arg(long)]
    pairs: bool,
    /// Runs deployments of all kinds under overlapping operations and faults.
    #[arg(long, group = "kind")]
    services: bool,
    /// Runs an operator on volumes with contents, and keeps a ledger of them.
    #[arg(long, group = "kind")]
    ledger: bool,
    /// Runs a database with `failover` through faults and planned work, with drifting clocks.
    #[arg(long, group = "kind")]
    failover: bool,
    /// Runs an incident, and compares the problems and their remedies with the truth.
    #[arg(long, group = "kind")]
    reports: bool,
    /// Runs a floating address and DNS records through faults and planned work.
    #[arg(long, group = "kind")]
    edge: bool,
    /// Runs an operator who deploys by pushing to a Git repository, through faults and planned work.
    #[arg(long, group = "kind")]
    repos: bool,
    /// Runs an operator who updates images, and undoes the updates that damage the data.
    #[arg(long, group = "kind")]
    updates: bool,
    /// Breaks an invariant on purpose; needs --services.
    #[arg(long, value_enum, requires = "services")]
    sabotage: Option<Sabotage>,
    /// Runs the seeds mixed, and then with each preset. They share --minutes.
    #[arg(long, group = "kind", conflicts_with = "seed")]
    all_kinds: bool,
}

impl Arguments {
    fn kind(&self) -> RunKind {
        let presets = [
            (self.services, WorkloadKind::Services),
            (self.ledger, WorkloadKind::Ledger),
            (self.failover, WorkloadKind::Failover),
            (self.reports, WorkloadKind::Reports),
            (self.edge, WorkloadKind::Edge),
            (self.repos, WorkloadKind::Repos),
            (self.updates, WorkloadKind::Updates),
        ];
        let preset =
            presets.into_iter().find_map(|(is_chosen, preset)| is_chosen.then_some(preset));
        RunKind { preset, sabotage: self.sabotage, tells_pairs: self.pairs }
    }
}

/// Returns the command that prints the events of a seed.
fn describe_repetition(kind: RunKind, seed: u64) -> String {
    let options = RunKind { tells_pairs: false, ..kind }
        .to_arguments()
        .into_iter()
        .map(|option| format!(" {option}"));
    format!("cargo run -p jaco-sim -- --seed {seed} --trace{}", String::from_iter(options))
}

fn range(text: &str) -> Result<std::ops::Range<u64>, String> {
    let parse = |part: &str| part.parse::<u64>().map_err(|e| format!("{part:?}: {e}"));
    let (from, to) = text.split_once("..").ok_or("a range is written A..B")?;
    Ok(parse(from)?..parse(to)?)
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match arguments.seed {
        Some(seed) => one(seed, &arguments),
        None => many(&arguments),
    }
}

/// Runs one seed. Uses a new thread, which has not read random bytes before the seed is set.
fn one(seed: u64, arguments: &Arguments) -> ExitCode {
    if let Some(filter) = &arguments.log {
        let filter = tracing_subscriber::EnvFilter::new(filter);
        tracing_subscriber::fmt().with_env_filter(filter).without_time().init();
    }
    lower_priority();
    entropy::use_seed(seed);
    // Raft is right to panic at a sabotaged disk, and the invariants must notice a sabotage.
    if arguments.sabotage.is_none() {
        record_panics();
    }
    let kind = arguments.kind();
    let options =
        Options { seed, preset: kind.preset, trace: arguments.trace, sabotage: kind.sabotage };
    let thread = std::thread::Builder::new().name("simulation".to_owned()).stack_size(8 << 20);
    let run = thread.spawn(move || jaco_sim::run(options)).map(std::thread::JoinHandle::join);
    let Ok(Ok(report)) = run else {
        say(&format!(
            "seed {seed}: the simulation panicked\nagain: {}",
            describe_repetition(kind, seed)
        ));
        return ExitCode::FAILURE;
    };
    if kind.tells_pairs {
        say(&pairs::write_line(&report.pairs));
    }

    let hash = report.trace.hash();
    let lines = report.trace.lines();
    let ended = report.ended.as_secs_f64();
    match report.violation {
        None if HAS_PANICKED.load(Ordering::Relaxed) => {
            let command = describe_repetition(kind, seed);
            say(&format!("seed {seed}: a task panicked\nagain: {command}"));
            ExitCode::FAILURE
        }
        None => {
            say(&format!(
                "seed {seed}: ok, {} entries, {ended:.1} s, trace {hash:016x} of {lines}",
                report.entries
            ));
            ExitCode::SUCCESS
        }
        Some(violation) => {
            if !arguments.trace {
                report.trace.last().for_each(say);
            }
            say(&format!(
                "seed {seed}: BROKEN {}: {}\ntrace {hash:016x} of {lines}\n\
                 again: {}",
                violation.invariant,
                violation.what,
                describe_repetition(kind, seed)
            ));
            ExitCode::FAILURE
        }
    }
}

/// Records every panic, because the runtime catches panics in tasks, and the cluster may recover.
fn record_panics() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |details| {
        HAS_PANICKED.store(true, Ordering::Relaxed);
        print(details);
    }));
}

fn many(arguments: &Arguments) -> ExitCode {
    let drawn = || rand::random::<u32>().into();
    let base = arguments.base.unwrap_or_else(drawn);
    let (first, count) = match &arguments.seeds {
        Some(seeds) => (seeds.start, Some(seeds.end.saturating_sub(seeds.start))),
        None => (base, None),
    };
    let minutes = arguments.minutes.or(arguments.seeds.is_none().then_some(1.0));
    if minutes.is_some() {
        say(&format!("fresh seeds from {base}; again: --minutes … --base {base}"));
    }
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(error) => {
            say(&format!("no run could be started: {error}"));
            return ExitCode::FAILURE;
        }
    };

    let mut kinds = vec![arguments.kind()];
    if arguments.all_kinds {
        let with_preset =
            |preset: &WorkloadKind| RunKind { preset: Some(*preset), ..arguments.kind() };
        kinds.extend(WorkloadKind::VARIANTS.iter().map(with_preset));
    }
    let mut code = ExitCode::SUCCESS;
    for &kind in &kinds {
        let plan = SeedPlan {
            program: program.clone(),
            first,
            count,
            time: minutes.map(|m| Duration::from_secs_f64(m * 60.0 / kinds.len() as f64)),
            jobs: arguments.jobs,
            keep_going: arguments.keep_going,
            kind,
        };
        if !run_plan(&plan) {
            code = ExitCode::FAILURE;
            if !arguments.keep_going {
                break;
            }
        }
    }
    code
}

/// Runs seeds of one kind, and returns whether all have succeeded.
fn run_plan(plan: &SeedPlan) -> bool {
    let began = std::time::Instant::now();
    let pairs = Mutex::new(PairTable::default());
    let on_result = |ran: &SeedResult| say(&pairs.lock_anyway().count(&ran.output).join("\n"));
    match run_all(plan, on_result) {
        Ok(summary) => {
            let ran = summary.ran;
            let failed = summary.failed.len();
            let took = began.elapsed().as_secs_f64();
            if plan.kind.tells_pairs {
                say(&pairs.lock_anyway().to_string());
            }
            say(&format!("{ran} seeds in {took:.1} s, {failed} failed"));
            for ran in &summary.failed {
                say(&format!("failed: {}", describe_repetition(plan.kind, ran.seed)));
            }
            failed == 0 && ran > 0
        }
        Err(error) => {
            say(&format!("no run could be started: {error}"));
            false
        }
    }
}

fn say(line: &str) {
    // Standard output may be closed.
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}
