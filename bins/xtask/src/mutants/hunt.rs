//! Looks for a test that fails with a mutant.

use std::{
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use super::{
    hints::Hint,
    list::Mutant,
    notes::Notes,
    ranking::{estimate_cost, rank_tests},
    trial::{Test, Trial},
};
use crate::{error::Result, say};

/// Tests that take longer are not used.
const BASELINE_LIMIT: Duration = Duration::from_secs(150);
/// With a mutant, a test may take this many times as long, and `SPARE_TIME` more.
const SLOWDOWN: u32 = 3;
const SPARE_TIME: Duration = Duration::from_secs(15);

pub(super) struct Hunt<'a> {
    pub(super) root: &'a Path,
    pub(super) tests: &'a [Test],
    pub(super) hints: Vec<Hint<'a>>,
    pub(super) notes: Mutex<Notes>,
    pub(super) jobs: usize,
    /// The CPU time that the tests for one mutant may take.
    pub(super) budget: Duration,
}

impl Hunt<'_> {
    /// Runs each test without a mutant, to learn how long it takes and what it calls.
    pub(super) fn measure_tests(&self) -> Result<()> {
        // A test that has failed may have been corrected since.
        let is_settled = |known: &Trial| known.has_passed || known.duration >= BASELINE_LIMIT;
        let is_new = |test: &&Test| !self.notes().baselines.get(&test.id).is_some_and(is_settled);
        let new: Vec<_> = self.tests.iter().filter(is_new).collect();
        say::step(&format!("Running {} tests without a mutant", new.len()));

        self.share_out(&new, |test| {
            let trial = test.run(self.root, None, BASELINE_LIMIT)?;
            if !trial.has_passed {
                say::note(&format!("not used, because it fails or is slow: {}", test.id));
            }
            self.notes().add_baseline(&test.id, trial)
        })
    }

    pub(super) fn try_mutants(&self, mutants: &[&Mutant]) -> Result<()> {
        say::step(&format!("Trying {} mutants", mutants.len()));
        self.share_out(mutants, |mutant| self.try_mutant(mutant))
    }

    fn try_mutant(&self, mutant: &Mutant) -> Result<()> {
        for Hint { test, .. } in self.hints.iter().filter(|hint| hint.applies_to(mutant)) {
            let baseline = self.notes().baselines[&test.id].clone();
            if self.catches(test, &baseline, mutant)? {
                return self.notes().add_trial(&mutant.name, &test.id, true);
            }
        }

        let mut left = self.budget;
        let ranked = rank_tests(mutant, self.tests, &self.notes());
        for (test, baseline) in ranked {
            let is_caught = self.catches(test, &baseline, mutant)?;
            self.notes().add_trial(&mutant.name, &test.id, is_caught)?;
            if is_caught {
                return Ok(());
            }

            left = left.saturating_sub(estimate_cost(&baseline));
            if left.is_zero() {
                break;
            }
        }
        say::note(&format!("missed: {} (line {})", mutant.name, mutant.line));
        Ok(())
    }

    /// Returns true if a test fails twice with the mutant, and passes in between without it. A busy
    /// machine alone can make it fail once.
    fn catches(&self, test: &Test, baseline: &Trial, mutant: &Mutant) -> Result<bool> {
        let limit = baseline.duration * SLOWDOWN + SPARE_TIME;
        let passes = |number| test.run(self.root, number, limit).map(|trial| trial.has_passed);
        Ok(!passes(Some(mutant.number()))? && passes(None)? && !passes(Some(mutant.number()))?)
    }

    /// Does the work for each item, on several threads.
    fn share_out<T: Sync>(
        &self,
        items: &[T],
        work: impl Fn(&T) -> Result<()> + Sync,
    ) -> Result<()> {
        let queue = Mutex::new(items.iter());
        let take = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
        let work_through = || std::iter::from_fn(take).try_for_each(&work);

        thread::scope(|scope| {
            let threads: Vec<_> = (0..self.jobs).map(|_| scope.spawn(work_through)).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("no worker panics"))
        })
    }

    pub(super) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
