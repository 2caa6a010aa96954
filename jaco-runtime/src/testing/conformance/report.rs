//! The results of the suite.

use std::{collections::BTreeSet, fmt};

use super::{BrokenRule, ConformanceCase};
use crate::container::Capability;

/// The result of a case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CaseOutcome {
    /// The engine follows the rule.
    Passed,
    /// The engine does not declare this capability.
    Skipped(Capability),
    /// The engine breaks the rule.
    Failed(BrokenRule),
}

impl fmt::Display for CaseOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passed => f.write_str("passed"),
            Self::Skipped(capability) => {
                write!(f, "not tested, because the engine cannot {capability}")
            }
            Self::Failed(broken) => write!(f, "failed: {broken}"),
        }
    }
}

/// The results of several cases. Its text names the broken rules and the capabilities that were not tested.
#[derive(Debug, Clone, Default)]
pub struct ConformanceReport {
    pub(super) outcomes: Vec<(&'static ConformanceCase, CaseOutcome)>,
}

impl ConformanceReport {
    /// Returns the cases with their results, in the order in which they ran.
    pub fn outcomes(
        &self,
    ) -> impl ExactSizeIterator<Item = (&'static ConformanceCase, &CaseOutcome)> {
        self.outcomes.iter().map(|(case, outcome)| (*case, outcome))
    }

    /// Returns the capabilities that cases were skipped for.
    #[must_use]
    pub fn skipped(&self) -> BTreeSet<Capability> {
        let skipped = self.outcomes.iter().filter_map(|(_, outcome)| match outcome {
            CaseOutcome::Skipped(capability) => Some(*capability),
            _ => None,
        });
        skipped.collect()
    }

    /// Returns the names of the failed cases with the rules that the engine has broken.
    pub fn failures(&self) -> impl Iterator<Item = (&'static str, &BrokenRule)> {
        self.outcomes.iter().filter_map(|(case, outcome)| match outcome {
            CaseOutcome::Failed(broken) => Some((case.name(), broken)),
            _ => None,
        })
    }

    /// Checks that no case has failed.
    ///
    /// # Panics
    /// If a case has failed. The message is the text of the report.
    pub fn assert_passed(&self) {
        assert!(self.failures().next().is_none(), "{self}");
    }
}

impl fmt::Display for ConformanceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} cases failed", self.failures().count(), self.outcomes.len())?;
        for (name, broken) in self.failures() {
            write!(f, "\n{name}: {broken}")?;
        }
        for capability in self.skipped() {
            write!(f, "\nnot tested, because the engine cannot {capability}: {capability:?}")?;
        }
        Ok(())
    }
}
