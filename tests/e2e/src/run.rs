//! Runs scenarios on the hosts that they share. Scenarios of one stage run one after the other; several stages whose
//! scenarios mostly wait run at the same time.

use std::{
    collections::VecDeque,
    error::Error,
    io::Write,
    iter,
    panic::{AssertUnwindSafe, catch_unwind},
    process::ExitCode,
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::Instant,
};

use jaco_harness::{HarnessError, PassedChecks};

use crate::{Bench, Fleet, Outcome, Stage, selection::Selection};

/// Number of fleets that share the scenarios of many hosts while those of one host run. They mostly wait, so that two take
/// half as long as one.
const FLEETS: usize = 2;

/// Number of lines of a cause in the summary.
const CAUSE_LINES: usize = 8;

/// One promise, or a few that belong together.
#[derive(Debug)]
pub struct Scenario<S> {
    /// Its name, as the command line selects it.
    pub name: &'static str,
    /// The function that runs it.
    pub run: fn(&mut S) -> Outcome,
}

/// All that a rig has to show.
#[derive(Debug)]
pub struct Scenarios<'a> {
    /// Those of one host that measure, and have the machine for themselves.
    pub measured_on_one: &'a [Scenario<Bench>],
    /// Those of many hosts that measure, and have the machine for themselves.
    pub measured_on_many: &'a [Scenario<Fleet>],
    /// Those of one host that mostly wait.
    pub one_host: &'a [Scenario<Bench>],
    /// Those of many hosts that mostly wait.
    pub many_hosts: &'a [Scenario<Fleet>],
}

/// Runs the scenarios that measure, then those of one host and of many hosts at the same time. Runs only those whose
/// name contains one of the arguments, if there are any.
///
/// Understands `--list` and `--repeat=<times>`, and ignores other flags, which test runners pass.
pub fn main(all: &Scenarios<'_>) -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let selection = match Selection::parse(&arguments) {
        Ok(selection) => selection,
        Err(error) => {
            say(&format!("--repeat needs a number from 1 on: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let queues = Queues::new(all, &selection);
    let names = queues.names();
    if arguments.iter().any(|argument| argument == "--list") {
        names.iter().for_each(|name| say(&format!("{name}: test")));
        return ExitCode::SUCCESS;
    }
    if std::env::var_os("JACO_BIN_DIR").is_none() {
        say(
            "SKIPPED every rig scenario: JACO_BIN_DIR is not set; run them with `cargo xtask test`",
        );
        return ExitCode::SUCCESS;
    }
    if let Some(filter) = selection.find_unmatched(&names) {
        say(&format!("no scenario has {filter:?} in its name"));
        return ExitCode::FAILURE;
    }
    let failed = run(&queues);
    say("");
    failed.iter().for_each(|failure| say(&format!("FAILED {}: {}", failure.name, failure.cause)));
    say(&format!("{} scenarios, {} failed", names.len(), failed.len()));
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs all scenarios and returns those that failed.
fn run(queues: &Queues<'_>) -> Vec<Failure> {
    // To build another host later takes less than to clear this one, which has many containers in the end.
    let mut failed = Lane::new().finish(&queues.measured_on_one);
    let mut fleet = Lane::new();
    fleet.run(&queues.measured_on_many);
    let many_hosts = &queues.many_hosts;
    failed.extend(thread::scope(|scope| {
        // Those of one host end first. Another fleet then helps with the rest.
        let one = scope.spawn(|| {
            let mut failed = Lane::new().finish(&queues.one_host);
            failed.extend(Lane::new().finish(many_hosts));
            failed
        });
        let fleets = iter::once(fleet).chain((1..FLEETS).map(|_| Lane::new()));
        let start = |lane: Lane<Fleet>| scope.spawn(move || lane.finish(many_hosts));
        let fleets: Vec<_> = fleets.map(start).collect();
        let panicked = |_| vec![Failure::new("a lane", "it panicked")];
        let ended = iter::once(one).chain(fleets).map(|lane| lane.join().unwrap_or_else(panicked));
        ended.flatten().collect::<Vec<_>>()
    }));
    failed
}

/// The selected scenarios, in the order in which they run.
struct Queues<'a> {
    measured_on_one: Queue<'a, Bench>,
    measured_on_many: Queue<'a, Fleet>,
    one_host: Queue<'a, Bench>,
    many_hosts: Queue<'a, Fleet>,
}

impl<'a> Queues<'a> {
    fn new(all: &Scenarios<'a>, selection: &Selection) -> Self {
        Self {
            measured_on_one: Queue::new(all.measured_on_one, selection),
            measured_on_many: Queue::new(all.measured_on_many, selection),
            one_host: Queue::new(all.one_host, selection),
            many_hosts: Queue::new(all.many_hosts, selection),
        }
    }

    fn names(&self) -> Vec<&'static str> {
        [
            self.measured_on_one.names(),
            self.measured_on_many.names(),
            self.one_host.names(),
            self.many_hosts.names(),
        ]
        .concat()
    }
}

/// Scenarios that no lane has begun yet.
struct Queue<'a, S>(Mutex<VecDeque<&'a Scenario<S>>>);

impl<'a, S> Queue<'a, S> {
    fn new(scenarios: &'a [Scenario<S>], selection: &Selection) -> Self {
        let repeat = |scenario: &'a Scenario<S>| {
            iter::repeat_n(scenario, selection.count_runs(scenario.name))
        };
        Self(Mutex::new(scenarios.iter().flat_map(repeat).collect()))
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<&'a Scenario<S>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn names(&self) -> Vec<&'static str> {
        self.lock().iter().map(|scenario| scenario.name).collect()
    }

    fn next(&self) -> Option<&'a Scenario<S>> {
        self.lock().pop_front()
    }
}

/// A scenario that failed, for the summary.
struct Failure {
    name: &'static str,
    /// The innermost cause, cut to a few lines.
    cause: String,
}

impl Failure {
    fn new(name: &'static str, cause: &str) -> Self {
        Self { name, cause: cause.lines().take(CAUSE_LINES).collect::<Vec<_>>().join("\n") }
    }

    fn of(name: &'static str, error: &dyn Error) -> Self {
        let innermost = iter::successors(Some(error), |error| (*error).source()).last();
        Self::new(name, &innermost.map(ToString::to_string).unwrap_or_default())
    }
}

/// A stage that runs scenarios one after the other. It is built for the first one.
struct Lane<S> {
    stage: Option<S>,
    failed: Vec<Failure>,
}

impl<S: Stage> Lane<S> {
    fn new() -> Self {
        Self { stage: None, failed: Vec::new() }
    }

    /// Runs scenarios until none is left, or until the stage cannot be built.
    fn run(&mut self, scenarios: &Queue<'_, S>) {
        while let Some(scenario) = scenarios.next() {
            if PassedChecks::inherit().contains(scenario.name) {
                say(&format!("scenario {} ok (in an earlier run)", scenario.name));
                continue;
            }
            if self.stage.is_none() {
                match S::build() {
                    Ok(stage) => self.stage = Some(stage),
                    Err(error) => {
                        report("the rig could not be built", error.as_ref());
                        self.failed.push(Failure::of("building the rig", error.as_ref()));
                        return;
                    }
                }
            }
            let failure = self.stage.as_mut().and_then(|stage| play(stage, scenario).err());
            self.failed.extend(failure);
        }
    }

    /// Runs the last scenarios like [`Self::run`], and then works like [`Self::end`].
    fn finish(mut self, scenarios: &Queue<'_, S>) -> Vec<Failure> {
        self.run(scenarios);
        self.end()
    }

    /// Takes the stage down, and returns all that failed.
    fn end(mut self) -> Vec<Failure> {
        if let Some(Err(error)) = self.stage.take().map(S::end) {
            report("the rig could not be taken down", error.as_ref());
            self.failed.push(Failure::of("taking down the rig", error.as_ref()));
        }
        self.failed
    }
}

/// Runs one scenario, and reports its result at once.
fn play<S: Stage>(stage: &mut S, scenario: &Scenario<S>) -> Result<(), Failure> {
    say(&format!("scenario {} …", scenario.name));
    let started = Instant::now();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        stage.begin(scenario.name)?;
        (scenario.run)(stage)?;
        Outcome::Ok(PassedChecks::inherit().insert(scenario.name)?)
    }));
    let outcome = outcome.unwrap_or_else(|_| Err("it panicked; the message is above".into()));
    let seconds = started.elapsed().as_secs_f32();
    match outcome {
        Ok(()) => {
            say(&format!("scenario {} ok ({seconds:.1} s)", scenario.name));
            Ok(())
        }
        Err(error) => {
            let name = scenario.name;
            report(&format!("scenario {name} FAILED ({seconds:.1} s)"), error.as_ref());
            // Waits on a cluster have reported at the moment they ran out.
            if !matches!(error.downcast_ref(), Some(HarnessError::Cluster { .. })) {
                say(&stage.report());
            }
            Err(Failure::of(name, error.as_ref()))
        }
    }
}

fn report(what: &str, error: &dyn Error) {
    say(&format!("{what}: {error}"));
    let mut cause = error.source();
    while let Some(error) = cause {
        say(&format!("  because: {error}"));
        cause = error.source();
    }
}

pub(crate) fn say(line: &str) {
    // A closed terminal is no reason to fail.
    let _ = writeln!(std::io::stderr(), "{line}");
}
