//! Keeps the outcomes of requests by the second.

use std::{collections::BTreeMap, ops::RangeBounds};

use jaco_model::model::RequestOutcomes;

/// The number of seconds that a series keeps, up to its last request.
pub(super) const WINDOW: u64 = 60;

/// The seconds with requests.
#[derive(Debug, Default)]
pub(super) struct OutcomeSeries(BTreeMap<u64, RequestOutcomes>);

impl OutcomeSeries {
    pub(super) fn add(&mut self, second: u64, outcomes: RequestOutcomes) {
        *self.0.entry(second).or_default() += outcomes;
        while let Some(first) = self.0.first_entry()
            && first.key() + WINDOW <= second
        {
            first.remove();
        }
    }

    pub(super) fn last_second(&self) -> u64 {
        self.0.last_key_value().map_or(0, |(second, _)| *second)
    }

    pub(super) fn list(
        &self,
        seconds: impl RangeBounds<u64>,
    ) -> impl DoubleEndedIterator<Item = (u64, RequestOutcomes)> {
        self.0.range(seconds).map(|(second, outcomes)| (*second, *outcomes))
    }

    pub(super) fn sum(&self, seconds: impl RangeBounds<u64>) -> RequestOutcomes {
        self.list(seconds).map(|(_, outcomes)| outcomes).sum()
    }

    /// Adds up the seconds that are closest to one, until they have a number of requests.
    pub(super) fn sum_around(&self, second: u64, min_requests: u64) -> RequestOutcomes {
        let mut closest = Vec::from_iter(self.list(..));
        closest.sort_by_key(|(other, _)| other.abs_diff(second));

        let mut total = RequestOutcomes::default();
        for (_, outcomes) in closest {
            if total.count_all() >= min_requests {
                break;
            }
            total += outcomes;
        }
        total
    }
}
