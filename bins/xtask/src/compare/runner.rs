//! Runs the cases on one side, several at a time.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    path::PathBuf,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant, SystemTime},
};

use jaco_harness::{Host, Run, Timeline, Timeout, until};

use super::{
    case::Case,
    normalise::normalise,
    observe::{NO_CONTAINER, Observer, mark_failed},
    orchestrator::{Orchestrator, Project},
    script::{Instruction, UserAction},
};
use crate::{
    error::{Result, TaskError, file_error},
    say,
};

/// The prefix of project names. It distinguishes them from other words in the output of containers.
const PROJECT_PREFIX: &str = "x-";

/// The observations of each behaviour, by case.
pub(super) type Observations = BTreeMap<String, Vec<String>>;

/// Runs all cases, several at a time, and removes the containers afterwards.
pub(super) fn run_cases(
    cases: &[Case],
    host: &Host,
    orchestrator: &dyn Orchestrator,
    jobs: u8,
) -> Result<Observations> {
    let directory = host.directory().join("compare").join(orchestrator.name());
    let label = orchestrator.project_label();
    let timeline = Timeline::start(&[host.engine().clone()], label, &directory)?;
    let mut queue: Vec<&Case> = cases.iter().collect();
    // The queue is emptied from its end, so the case with the longest waits starts first.
    queue.sort_by_key(|case| case.waiting_time());
    let queue = Mutex::new(queue);
    let seen = Mutex::new(Observations::new());
    let work = || -> Result<()> {
        loop {
            let next = queue.lock().unwrap_or_else(PoisonError::into_inner).pop();
            let Some(case) = next else { return Ok(()) };
            let started = Instant::now();
            let copy = directory.join(&case.name);
            case.copy_to(&copy)?;
            let project = format!("{PROJECT_PREFIX}{}", case.name);
            let observer = Observer { host, orchestrator, timeline: &timeline, project: &project };
            let observed = CaseRun::new(observer, copy).run(case)?;
            say::note(&format!("{} ({:.0} s)", case.name, started.elapsed().as_secs_f32()));
            let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
            seen.insert(case.name.clone(), observed);
        }
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        let panicked = || TaskError::Check { what: "a thread panicked".to_owned() };
        let mut ended = workers.into_iter().map(|worker| worker.join());
        ended.try_for_each(|outcome| outcome.unwrap_or_else(|_| Err(panicked())))
    })?;
    Ok(seen.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// A running case on one side.
struct CaseRun<'a> {
    observer: Observer<'a>,
    directory: PathBuf,
    shell: BTreeMap<String, String>,
    /// The time at which the last step began, in nanoseconds since 1970.
    step_began: u64,
    /// The result of the last step.
    outcome: String,
    /// The output of the last step, if it failed.
    failure: Option<String>,
}

impl<'a> CaseRun<'a> {
    fn new(observer: Observer<'a>, directory: PathBuf) -> Self {
        let shell = BTreeMap::new();
        let outcome = String::new();
        Self { observer, directory, shell, step_began: 0, outcome, failure: None }
    }

    fn run(mut self, case: &Case) -> Result<Vec<String>> {
        let mut seen = Vec::new();
        for instruction in &case.instructions {
            match instruction {
                Instruction::Step(step) => self.step(step)?,
                Instruction::Observe(behaviour) => {
                    let observe = |probe| {
                        let text = self.observer.probe(probe, &self.outcome, self.step_began);
                        // An error of the engine is an observation, too.
                        text.unwrap_or_else(|error| mark_failed(&error.to_string()))
                    };
                    let text = behaviour.probes.iter().map(observe).collect::<Vec<_>>().join("\n");
                    seen.push(self.explained(normalise(&text, self.observer.project)));
                }
            }
        }
        let removal = self.observer.orchestrator.removal(&self.project()).everything()?;
        if !removal.status.success() {
            let talk = String::from_utf8_lossy(&removal.stderr).into_owned();
            say::note(&format!("cannot remove {}: {talk}", case.name));
        }
        Ok(seen)
    }

    fn project(&self) -> Project<'_> {
        Project { name: self.observer.project, directory: &self.directory, shell: &self.shell }
    }

    /// Appends the reason if a service has no containers because the last step failed.
    fn explained(&self, text: String) -> String {
        match &self.failure {
            Some(failure) if text.contains(NO_CONTAINER) => {
                let failure = failure.replace(&self.directory.display().to_string(), "PROJECT");
                let failure = normalise(&failure, self.observer.project);
                let is_problem = |line: &&str| line.starts_with("error[");
                let problems: Vec<&str> = failure.lines().filter(is_problem).collect();
                let last = || failure.lines().last().unwrap_or_default().to_owned();
                let why = if problems.is_empty() { last() } else { problems.join("\n") };
                format!("{text}\n{why}")
            }
            _ => text,
        }
    }

    fn step(&mut self, step: &UserAction) -> Result<()> {
        match step {
            UserAction::Set { name, value } => {
                let path = self.directory.join(".env");
                let mut text = fs::read_to_string(&path).unwrap_or_default();
                // The last value of a variable counts. Writing to a string cannot fail.
                let _ = writeln!(text, "{name}={value}");
                return fs::write(&path, text).map_err(file_error("write", &path));
            }
            UserAction::Export { name, value } => {
                drop(self.shell.insert(name.clone(), value.clone()))
            }
            UserAction::Host(command) => {
                self.observer.host_shell(command).text()?;
            }
            UserAction::Wait(time) => wait(*time),
            UserAction::Until { service, state } => self.observer.await_state(service, state),
            _ => {}
        }
        if *step == UserAction::Up {
            self.observer.orchestrator.prepare(&self.project())?;
        }
        let Some(mut command) = self.observer.orchestrator.command(&self.project(), step) else {
            return Ok(());
        };
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.step_began = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        let output = command.everything()?;
        let succeeded = output.status.success();
        let printed = [output.stderr, output.stdout].concat();
        self.failure = (!succeeded).then(|| String::from_utf8_lossy(&printed).into_owned());
        // A step that fails is a valid observation, so its wording differs from a failed probe's.
        let outcome = if succeeded { "the step succeeded" } else { "the step failed" };
        outcome.clone_into(&mut self.outcome);
        Ok(())
    }
}

/// Waits for a fixed time. Some behaviours only appear after it.
fn wait(time: Duration) {
    let _ = until(Timeout(time), "time to pass", || Err::<(), _>(String::new()));
}
