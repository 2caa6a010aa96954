//! Counts failed authentications per source, to slow down guessing of tokens.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::Timestamp,
};

/// Maximum failures of a source before it must wait.
const MAX_FAILURES: u32 = 10;
/// Time after which one failure no longer counts.
const FORGIVE_INTERVAL: Duration = Duration::from_secs(6);
/// Maximum number of sources to remember. Beyond it, the source that failed longest ago is forgotten.
const MAX_SOURCES: usize = 4_096;

/// Counts failed attempts by source. The owner decides how to share it.
#[derive(Debug, Default)]
pub struct Attempts {
    by_source: BTreeMap<IpAddr, Failures>,
}

#[derive(Debug)]
struct Failures {
    count: u32,
    /// The time at which `count` was computed.
    at: Timestamp,
}

impl Attempts {
    /// Checks that a source may try to authenticate now.
    ///
    /// # Errors
    /// `rate_limited` if the source failed too often recently.
    pub fn check(&self, source: IpAddr, now: Timestamp) -> Result<(), ApiError> {
        let failures = self.by_source.get(&source).map_or(0, |f| f.count_at(now));
        if failures < MAX_FAILURES {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::RateLimited,
            format!("too many failed authentications from {source}"),
        ))
    }

    /// Counts a failure.
    pub fn failed(&mut self, source: IpAddr, now: Timestamp) {
        if !self.by_source.contains_key(&source) && self.by_source.len() >= MAX_SOURCES {
            let oldest = self.by_source.iter().min_by_key(|(_, f)| f.at).map(|(ip, _)| *ip);
            oldest.map(|ip| self.by_source.remove(&ip));
        }
        let failures = self.by_source.entry(source).or_insert(Failures { count: 0, at: now });
        let count = failures.count_at(now).saturating_add(1).min(MAX_FAILURES);
        *failures = Failures { count, at: now };
    }
}

impl Failures {
    fn count_at(&self, now: Timestamp) -> u32 {
        let forgiven = now.since(self.at).as_millis() / FORGIVE_INTERVAL.as_millis();
        self.count.saturating_sub(u32::try_from(forgiven).unwrap_or(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(n: u32) -> IpAddr {
        std::net::Ipv4Addr::from(n).into()
    }

    #[test]
    fn a_source_that_fails_ten_times_waits_and_others_do_not() {
        let mut attempts = Attempts::default();
        let now = Timestamp(1_000_000);
        for _ in 0..10 {
            attempts.check(ip(1), now).unwrap();
            attempts.failed(ip(1), now);
        }
        assert_eq!(attempts.check(ip(1), now).unwrap_err().code, ErrorCode::RateLimited);
        attempts.check(ip(2), now).unwrap();
        attempts.check(ip(1), now.after(FORGIVE_INTERVAL)).unwrap();
        attempts.failed(ip(1), now.after(FORGIVE_INTERVAL));
        assert!(attempts.check(ip(1), now.after(FORGIVE_INTERVAL)).is_err());
        attempts.check(ip(1), now.after(FORGIVE_INTERVAL * 100)).unwrap();
    }

    #[test]
    fn memory_is_bounded() {
        let mut attempts = Attempts::default();
        for n in 0..10_000 {
            attempts.failed(ip(n), Timestamp(u64::from(n)));
        }
        assert_eq!(attempts.by_source.len(), MAX_SOURCES);
        assert!(attempts.by_source.contains_key(&ip(9_999)));
    }
}
