//! The test suite that every engine must pass.
//!
//! [`all`] takes any [`ContainerRuntime`] and an image that the engine has. The image must contain `sh`, `sleep`, `echo`,
//! `cat`, `stty`, `mkdir` and `nc`, as far as the engine can do what needs them, and must not define a health check.
//! Everything that the suite creates has its own label and is removed again. It connects to containers, so it must run where
//! their networks are. Only one suite may run on an engine at a time.
//!
//! The suite consists of [cases](fn@cases), which can also run [alone](only). A case that needs a [`Capability`] is skipped if
//! the engine does not declare it. Each step of a case has a time limit, which follows from the time that the engine takes for
//! one container. A failed case says what the engine did and what it should have done.

mod addresses;
mod containers;
mod engine_test;
mod exec;
mod files;
mod images;
mod networks;
mod output;
mod ports;
mod report;
mod unsupported;
mod volumes;

use std::{pin::pin, time::Duration};

use tokio::time::{Instant, timeout, timeout_at};

use self::engine_test::{EngineTest, remove_leftovers};
pub use self::{
    engine_test::BrokenRule,
    report::{CaseOutcome, ConformanceReport},
};
use crate::container::{Capability, ContainerRuntime};

/// Shortest time limit of a step. The machine may become busy after the first container.
const MIN_STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of containers that an engine can start and remove within the time limit of a step.
const CONTAINERS_PER_STEP: u32 = 10;
/// Time limit for the first container, by which the others are set.
const FIRST_CONTAINER_TIMEOUT: Duration = Duration::from_secs(120);

/// A test case: one rule for engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConformanceCase {
    name: &'static str,
    rule: &'static str,
    needs: &'static [Capability],
    /// Additional seconds for each step: its containers wait, or the image may be large.
    waits: u64,
}

/// Defines the cases: name, needed capabilities, additional seconds for each step, function, and rule.
macro_rules! define_cases {
    ($($name:literal [$($needs:ident),*] $waits:literal $module:ident::$function:ident $rule:literal)*) => {
        const CASES: &[ConformanceCase] = &[$(ConformanceCase {
            name: $name,
            rule: $rule,
            needs: &[$(Capability::$needs),*],
            waits: $waits,
        }),*];

        /// Checks the rule of the case.
        async fn check_rule(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
            match test.case.name {
                // The futures are large.
                $($name => Box::pin($module::$function(test)).await,)*
                other => unreachable!("there is no case {other}"),
            }
        }
    };
}

define_cases! {
    "version" [] 0 containers::version
        "An engine has a name, a version and a platform."
    "images" [] 0 images::present
        "An engine knows which images it has."
    "image-list" [ListImages] 0 images::list
        "Images are listed with their containers, and stay while they have any."
    "image-archive" [SaveImages] 60 images::archive
        "A saved image can be loaded."
    "networks" [] 0 networks::networks
        "Networks have unique names, and stay while they have containers."
    "addresses" [Addresses] 0 addresses::assigned
        "Containers have an address in each of their networks."
    "addresses-in-use" [Addresses] 0 addresses::in_use
        "Addresses and bridges belong to one network."
    "volumes" [Volumes] 0 volumes::named
        "A named volume keeps its labels, and outlives its containers."
    "unnamed-volumes" [MountedVolumes, Volumes] 0 volumes::unnamed
        "An unnamed volume stays if it is not removed with its container."
    "volume-list" [ListVolumes, Volumes] 0 volumes::list
        "All volumes are listed with their labels and their driver."
    "volume-directory" [ExposeVolumes, ListVolumes, Volumes] 0 volumes::directory
        "A volume whose directory was replaced is listed with the same path, and can be removed."
    "volume-writers" [ListVolumes, Volumes] 0 volumes::writers
        "A running container is listed with the volumes that it may write to."
    "create" [] 0 containers::create
        "A container is created completely or not at all."
    "missing-container" [] 0 containers::missing
        "A container that does not exist is not found."
    "life" [] 1 containers::life
        "A container is created, started, stopped, started again and removed."
    "stop-grace" [] 2 containers::stop_grace
        "A container that ignores the stop signal is killed after its grace period."
    "stop-limit" [StopLimit] 1 containers::stop_limit
        "The time for a stop can be limited."
    "exit-code" [] 0 containers::exit_code
        "A container that has ended has an exit code."
    "missing-program" [] 0 containers::missing_program
        "A container whose program does not exist fails to start."
    "health" [HealthChecks] 3 containers::health
        "A health check decides about the health of its container."
    "health-events" [HealthChecks, Events] 3 containers::health_events
        "The result of a health check is an event."
    "logs" [] 1 output::logs
        "The output of a container can be read from the end, and since a time."
    "follow-logs" [FollowLogs] 2 output::follow
        "The output of a container can be followed to its end."
    "events" [Events] 0 output::events
        "The events of a container arrive in order."
    "stats" [Stats] 0 output::stats
        "A running container can be measured."
    "exec-output" [Exec] 0 exec::output
        "The output and the exit code of a command arrive."
    "exec-input" [Exec] 0 exec::input
        "A command reads its input to the end."
    "exec-environment" [Exec] 0 exec::environment
        "A command has the requested variables and directory."
    "exec-terminal" [Exec] 0 exec::terminal
        "A terminal has a size, and one output."
    "exec-missing-program" [Exec] 0 exec::missing_program
        "A program that cannot be executed differs from one that fails."
    "exec-stopped" [Exec] 1 exec::stopped
        "Only a running container runs commands."
    "exec-end" [Exec] 1 exec::end
        "A command ends with its container."
    "exec-signal" [Exec] 0 exec::signal
        "A signal ends a command, but not its container."
    "attach" [Attach] 0 exec::attach
        "A client that attaches before the start gets all output and the exit code, and can end the input."
    "pause" [Pause] 0 containers::pause
        "A paused container is reported as such, and continues after the pause."
    "copy" [CopyFiles] 0 files::copy
        "Files are copied in and out unchanged."
    "copy-missing" [CopyFiles] 0 files::missing
        "A path that does not exist is not found."
    "copy-interrupted" [CopyFiles] 0 files::interrupted
        "An incomplete archive is an error."
    "memory-files" [MemoryFiles, CopyFiles] 2 files::memory
        "Secrets and configs are in the container as they were given."
    "connect" [Connect] 0 ports::connect
        "The ports of a container are reached over its network."
    "unsupported" [] 0 unsupported::unsupported
        "An engine refuses what it does not declare."
}

/// Returns all cases, in the order in which they run.
#[must_use]
pub fn cases() -> &'static [ConformanceCase] {
    CASES
}

/// Runs all cases that apply to the engine, one after the other.
///
/// # Panics
/// If the engine breaks a rule, after all cases have run. The message has all broken rules.
pub async fn all(engine: &dyn ContainerRuntime, image: &str) {
    run(engine, image).await.assert_passed();
}

/// Runs the cases whose names begin with `name`, for example `exec`.
///
/// # Panics
/// As [`all`], and if there is no such case.
pub async fn only(name: &str, engine: &dyn ContainerRuntime, image: &str) {
    let chosen = CASES.iter().filter(|case| case.name.starts_with(name));
    let chosen: Vec<_> = chosen.collect();
    let names = || CASES.iter().map(|case| case.name).collect::<Vec<_>>().join(", ");
    assert!(!chosen.is_empty(), "no case is called {name:?}; the cases are {}", names());
    run_cases(chosen, engine, image).await.assert_passed();
}

/// Runs all cases that apply to the engine, and returns their results.
pub async fn run(engine: &dyn ContainerRuntime, image: &str) -> ConformanceReport {
    run_cases(CASES, engine, image).await
}

async fn run_cases(
    cases: impl IntoIterator<Item = &'static ConformanceCase>,
    engine: &dyn ContainerRuntime,
    image: &str,
) -> ConformanceReport {
    let pace = measure_pace(engine, image).await;
    let mut report = ConformanceReport::default();
    for case in cases {
        report.outcomes.push((case, case.run_at(engine, image, pace).await));
    }
    report
}

/// Measures how long the engine takes for one container. Returns zero if it fails: the cases then say why.
async fn measure_pace(engine: &dyn ContainerRuntime, image: &str) -> Duration {
    const FIRST: ConformanceCase = ConformanceCase { name: "pace", rule: "", needs: &[], waits: 0 };
    remove_leftovers(engine, FIRST_CONTAINER_TIMEOUT).await;
    let test = EngineTest::new(engine, image, &FIRST);
    let began = Instant::now();
    let life = async {
        let id = test.run(&test.request("first", "sleep 1000")).await?;
        test.inspect(&id).await?;
        test.remove(&id).await
    };
    match timeout(FIRST_CONTAINER_TIMEOUT, life).await {
        Ok(Ok(())) => began.elapsed(),
        _ => {
            remove_leftovers(engine, MIN_STEP_TIMEOUT).await;
            Duration::ZERO
        }
    }
}

/// Checks the rule of a case. Fails if one of its steps takes longer than `limit`.
async fn check_in_time(test: &EngineTest<'_>, limit: Duration) -> Result<(), BrokenRule> {
    let mut checked = pin!(check_rule(test));
    loop {
        let deadline = test.step_began() + limit;
        match timeout_at(deadline, checked.as_mut()).await {
            Ok(result) => return result,
            // Another step has begun in the meantime.
            Err(_) if test.step_began() + limit > deadline => {}
            Err(_) => return Err(test.unfinished_step(limit)),
        }
    }
}

impl ConformanceCase {
    /// Returns the name, for example `exec-output`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the rule in a sentence.
    #[must_use]
    pub fn rule(&self) -> &'static str {
        self.rule
    }

    /// Returns the capabilities without which the case is skipped.
    #[must_use]
    pub fn needs(&self) -> &'static [Capability] {
        self.needs
    }

    /// Runs the case alone.
    pub async fn run(&self, engine: &dyn ContainerRuntime, image: &str) -> CaseOutcome {
        let pace = measure_pace(engine, image).await;
        self.run_at(engine, image, pace).await
    }

    /// Runs the case on an engine that takes the time `pace` for a container.
    async fn run_at(
        &self,
        engine: &dyn ContainerRuntime,
        image: &str,
        pace: Duration,
    ) -> CaseOutcome {
        let test = EngineTest::new(engine, image, self);
        if let Some(absent) = self.needs.iter().find(|capability| !test.has(**capability)) {
            return CaseOutcome::Skipped(*absent);
        }
        let limit = MIN_STEP_TIMEOUT + Duration::from_secs(self.waits) + pace * CONTAINERS_PER_STEP;
        match check_in_time(&test, limit).await {
            Ok(()) => CaseOutcome::Passed,
            Err(broken) => {
                remove_leftovers(engine, limit).await;
                CaseOutcome::Failed(broken)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_case_has_its_own_name_and_every_capability_has_a_case() {
        let names: BTreeSet<&str> = CASES.iter().map(|case| case.name).collect();
        assert_eq!(names.len(), CASES.len());
        let tested = CASES.iter().flat_map(|case| case.needs.iter().copied());
        assert_eq!(tested.collect::<BTreeSet<_>>(), Capability::all());
    }
}
