//! Runs the steps of a check, which continues after a failure, and summarizes them.

use std::time::Instant;

use jaco_harness::PassedChecks;

use crate::{
    error::{Result, TaskError},
    progress::with_reminders,
    say,
};

/// The result of a step.
pub(crate) struct CheckStep {
    name: String,
    outcome: Result<()>,
    seconds: u64,
}

/// Runs a step, unless it has passed in an earlier run of `release-check`.
pub(crate) fn step(name: impl Into<String>, work: impl FnOnce() -> Result<()>) -> CheckStep {
    resume(&PassedChecks::inherit(), &name.into(), work)
}

/// Runs a step unless it has passed before, and remembers if it passes.
pub(crate) fn resume(
    passed: &PassedChecks,
    name: &str,
    work: impl FnOnce() -> Result<()>,
) -> CheckStep {
    if passed.contains(name) {
        let name = format!("{name} (in an earlier run)");
        return CheckStep { name, outcome: Ok(()), seconds: 0 };
    }
    run_step(name, || {
        work()?;
        Ok(passed.insert(name)?)
    })
}

/// Runs a step in any case, as for a build that later steps need, and measures its time.
pub(crate) fn run_step(name: impl Into<String>, work: impl FnOnce() -> Result<()>) -> CheckStep {
    let name = name.into();
    say::step(&name);
    let started = Instant::now();
    let outcome = with_reminders(&name, work);
    if let Err(error) = &outcome {
        say::error(error);
    }
    CheckStep { name, outcome, seconds: started.elapsed().as_secs() }
}

/// Prints the results, and the checks that were left out. Fails if a step has failed.
pub(crate) fn summarize(steps: &[CheckStep], left_out: &[String]) -> Result<()> {
    say::step("Summary");
    for step in steps {
        let word = if step.outcome.is_ok() { "ok" } else { "FAILED" };
        say::note(&format!("{word:>8}  {:>4} s  {}", step.seconds, step.name));
        if let Err(error) = &step.outcome {
            say::note(&format!("                  {error}"));
        }
    }
    for checks in left_out {
        say::note(&format!("LEFT OUT          {checks}"));
    }
    let failed = steps.iter().filter(|step| step.outcome.is_err());
    let failed: Vec<&str> = failed.map(|step| step.name.as_str()).collect();
    if failed.is_empty() {
        return Ok(());
    }
    let names = failed.join(", ");
    Err(TaskError::Steps { count: failed.len(), total: steps.len(), names })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_repeated_until_it_has_passed() {
        let directory = tempfile::tempdir().unwrap();
        let passed = PassedChecks::new(directory.path().into());
        let fail = || Err(TaskError::NoFuzzer);

        assert!(resume(&passed, "step", fail).outcome.is_err());
        assert!(resume(&passed, "step", fail).outcome.is_err());
        assert!(resume(&passed, "step", || Ok(())).outcome.is_ok());
        assert!(resume(&passed, "step", fail).outcome.is_ok());
    }
}
