//! Decides when the failure of a sweep is logged, which is repeated twice a second.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::Instant;

use super::sweep::SweepFailures;

/// The failures that last, by directory. `None` stands for the whole sweep.
#[derive(Default)]
pub(super) struct SweepLog(BTreeMap<Option<PathBuf>, LastingFailure>);

struct LastingFailure {
    since: Instant,
    is_logged: bool,
}

impl SweepLog {
    /// Notes a failure. Returns true once, when it has lasted for `patience`.
    pub(super) fn is_due(&mut self, directory: Option<&Path>, patience: Duration) -> bool {
        let new = LastingFailure { since: Instant::now(), is_logged: false };
        let failure = self.0.entry(directory.map(Path::to_owned)).or_insert(new);

        let is_due = !failure.is_logged && failure.since.elapsed() >= patience;
        failure.is_logged |= is_due;
        is_due
    }

    /// Forgets the failures that a completed sweep no longer had.
    pub(super) fn keep_only(&mut self, failures: &SweepFailures) {
        self.0.retain(|directory, _| directory.as_ref().is_some_and(|d| failures.contains_key(d)));
    }
}

#[cfg(test)]
mod tests {
    use jaco_volumes::CopyError;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_logged_once_if_it_lasts_and_again_if_it_returns() {
        let patience = Duration::from_mins(1);
        let copy = Path::new("copy");
        let mut log = SweepLog::default();

        for _ in 0..2 {
            assert!(!log.is_due(Some(copy), patience));
            tokio::time::advance(patience).await;
            log.keep_only(&[(copy.to_owned(), CopyError::Busy)].into());

            assert!(log.is_due(Some(copy), patience));
            assert!(!log.is_due(Some(copy), patience));
            log.keep_only(&SweepFailures::new());
        }
    }
}
