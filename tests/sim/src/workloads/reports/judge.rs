//! Compares what the cluster reports with the truth.

use std::{collections::BTreeSet, time::Duration};

use jaco_model::model::ClusterProblem;
use tokio::time::Instant;

use crate::invariants::{Checked, Violation};

/// The time within which an outage must be listed.
const DETECTION_TIME: Duration = Duration::from_secs(60);

/// What the run knows about the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Nothing is wrong, although planned work may be under way.
    Healthy,
    /// The cause of an incident lasts.
    Failing,
    /// The cause has been removed, or may end by itself.
    Recovering,
}

/// What the cluster reports at one time.
pub(super) struct Reported {
    /// The problems that have not recovered.
    pub(super) failing: Vec<ClusterProblem>,
    /// The ids of the problems that have sent a message, and no resolution yet.
    pub(super) announced: BTreeSet<String>,
}

#[derive(Debug)]
pub(super) struct Judge {
    phase: Phase,
    phase_since: Instant,
    has_listed: bool,
    announced: BTreeSet<String>,
    /// The ids of all problems that have sent a message.
    pub(super) messages: Vec<String>,
}

impl Judge {
    pub(super) fn new() -> Self {
        Self {
            phase: Phase::Recovering,
            phase_since: Instant::now(),
            has_listed: false,
            announced: BTreeSet::new(),
            messages: Vec::new(),
        }
    }

    pub(super) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.phase_since = Instant::now();
        self.has_listed = false;
    }

    /// Checks a report. `down_since` is the time since which most requests fail.
    pub(super) fn check(&mut self, reported: &Reported, down_since: Option<Instant>) -> Checked {
        let broken = |invariant, what: String| Err(Violation { invariant, what });
        let Reported { failing, announced } = reported;
        let is_listed = !failing.is_empty();

        let earlier = std::mem::replace(&mut self.announced, announced.clone());
        self.messages.extend(announced.difference(&earlier).cloned());
        let is_lasting = |since: Instant| since.elapsed() >= DETECTION_TIME;

        if down_since.is_some_and(is_lasting) && !failing.iter().any(|problem| problem.is_critical)
        {
            return broken(
                "what is down for a minute has a problem",
                format!("it lists {failing:?}"),
            );
        }
        match self.phase {
            Phase::Healthy if is_listed || !announced.is_subset(&earlier) => {
                broken("a healthy cluster has no problem", format!("{failing:?} {announced:?}"))
            }
            Phase::Failing if !is_listed && self.has_listed => {
                broken("no problem ends while its cause lasts", "it is no longer listed".to_owned())
            }
            Phase::Failing if !earlier.is_subset(announced) => {
                broken("no problem ends while its cause lasts", format!("{earlier:?} is resolved"))
            }
            Phase::Failing if !is_listed && is_lasting(self.phase_since) => {
                broken("what is down for a minute has a problem", "it lists none".to_owned())
            }
            _ => {
                self.has_listed |= is_listed;
                Ok(())
            }
        }
    }
}
