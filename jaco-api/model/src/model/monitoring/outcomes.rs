//! Counts requests by what their clients got.

use std::{iter::Sum, ops::AddAssign};

/// The requests or connections that show whether a service works. Those that a client has got
/// wrong, such as requests with the status 404, are not among them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequestOutcomes {
    /// The number that a replica has served.
    pub served: u64,
    /// The number that got an error of the server, or reached no replica.
    pub errors: u64,
    /// The number that got no response in time.
    pub timeouts: u64,
}

impl RequestOutcomes {
    /// Returns the number of errors and timeouts.
    #[must_use]
    pub const fn count_failures(self) -> u64 {
        self.errors.saturating_add(self.timeouts)
    }

    /// Returns the number of all requests.
    #[must_use]
    pub const fn count_all(self) -> u64 {
        self.served.saturating_add(self.count_failures())
    }

    /// Returns whether there was no request.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.count_all() == 0
    }

    /// Returns the share of failures, from 0 to 1. It is 0 without requests.
    #[must_use]
    pub fn failure_share(self) -> f64 {
        self.count_failures() as f64 / self.count_all().max(1) as f64
    }
}

impl AddAssign for RequestOutcomes {
    fn add_assign(&mut self, other: Self) {
        self.served = self.served.saturating_add(other.served);
        self.errors = self.errors.saturating_add(other.errors);
        self.timeouts = self.timeouts.saturating_add(other.timeouts);
    }
}

impl Sum for RequestOutcomes {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        let mut total = Self::default();
        for part in parts {
            total += part;
        }
        total
    }
}
