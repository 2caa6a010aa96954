//! Computes the delays between attempts. The result depends only on the arguments; callers that need random delays
//! change it.

use std::time::Duration;

/// Returns `first`, doubled `times` times, but at most `longest`. If `first` is longer, returns `first`.
#[must_use]
pub fn backoff(first: Duration, times: u32, longest: Duration) -> Duration {
    first.saturating_mul(1 << times.min(20)).min(longest.max(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_doubles_up_to_its_maximum() {
        let first = Duration::from_secs(1);
        let longest = Duration::from_secs(5);
        let delays = [0, 1, 2, 3, u32::MAX].map(|times| backoff(first, times, longest).as_secs());
        assert_eq!(delays, [1, 2, 4, 5, 5]);
        assert_eq!(backoff(longest, 1, first), longest);
    }
}
