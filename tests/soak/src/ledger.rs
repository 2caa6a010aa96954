//! Records what clients were told, and judges losses and outages by it. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::{Duration, SystemTime},
};

pub(crate) type Period = Range<SystemTime>;

/// JACO promises a problem after a minute of errors. The rest is the time between two looks.
const SILENCE_LIMIT: Duration = Duration::from_secs(70);

#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// The number that it writes.
    pub(crate) id: u64,
    pub(crate) url: String,
    pub(crate) period: Period,
    pub(crate) error: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// All requests, in the order in which they have ended.
    pub(crate) requests: Vec<Request>,
    /// The acknowledged writes that the database must have.
    expected: BTreeMap<u64, Period>,
    /// The times at which an outage was reported as a problem, or intended by the operator.
    pub(crate) explained: BTreeSet<SystemTime>,
}

impl Ledger {
    pub(crate) fn record(&mut self, request: Request) {
        if request.error.is_none() {
            self.expected.insert(request.id, request.period.clone());
        }
        self.requests.push(request);
    }

    /// Returns the writes that were acknowledged before an instant, but are not among its rows.
    pub(crate) fn find_missing(&self, rows: &BTreeSet<u64>, instant: SystemTime) -> BTreeSet<u64> {
        let due = self.expected.iter().filter(|(_, period)| period.end < instant);
        due.map(|(id, _)| *id).filter(|id| !rows.contains(id)).collect()
    }

    /// Writes off the missing writes that may have been committed in a period, and returns them.
    pub(crate) fn write_off(
        &mut self,
        missing: &mut BTreeSet<u64>,
        lost: &Period,
    ) -> BTreeSet<u64> {
        let is_excused = |id: &u64| overlap(&self.expected[id], lost);
        let excused: BTreeSet<_> = missing.extract_if(.., is_excused).collect();
        self.expected.retain(|id, _| !excused.contains(id));
        excused
    }

    pub(crate) fn find_failure_since(&self, since: SystemTime) -> Option<&Request> {
        let mut failed = self.requests.iter().filter(|request| request.error.is_some());
        failed.find(|request| request.period.start >= since)
    }

    /// Returns the start of an unexplained outage: most requests fail in each ten seconds of it.
    pub(crate) fn find_silent_outage(&self) -> Option<SystemTime> {
        let slot = |request: &Request| {
            let age = request.period.end.duration_since(SystemTime::UNIX_EPOCH);
            age.unwrap_or_default().as_secs() / 10
        };

        let mut outage = None;
        for requests in self.requests.chunk_by(|a, b| slot(a) == slot(b)) {
            let failed = requests.iter().filter(|request| request.error.is_some()).count();
            if failed * 2 <= requests.len() {
                outage = None;
                continue;
            }

            let now = requests[0].period.end;
            let began = *outage.get_or_insert(now);
            let silence = now - SILENCE_LIMIT..now;
            if began <= silence.start && self.explained.range(silence).next().is_none() {
                return Some(began);
            }
        }
        None
    }
}

fn overlap(a: &Period, b: &Period) -> bool {
    a.start <= b.end && b.start <= a.end
}

/// Reads the period of lost writes from the announcement of a failover.
pub(crate) fn parse_announced_loss(text: &str) -> Option<Period> {
    let (_, rest) = text.split_once("its data is from ")?;
    let (instant, rest) = rest.split_once(": up to ")?;
    let (length, _) = rest.split_once(" of writes")?;
    let instant = humantime::parse_rfc3339(instant).ok()?;
    // The length is printed in whole seconds.
    let length = humantime::parse_duration(length).ok()? + Duration::from_secs(1);
    Some(instant..instant + length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1000 + second)
    }

    /// Returns a ledger with one request each second, whose id is that second.
    fn record(seconds: u64, failing: Range<u64>) -> Ledger {
        let mut ledger = Ledger::default();
        for id in 0..seconds {
            let error = failing.contains(&id).then(String::new);
            ledger.record(Request { id, url: String::new(), period: at(id)..at(id), error });
        }
        ledger
    }

    #[test]
    fn only_acknowledged_writes_from_before_the_reading_are_missed() {
        assert_eq!(record(6, 1..2).find_missing(&[0, 3].into(), at(4)), [2].into());
    }

    #[test]
    fn an_announcement_excuses_only_its_period() {
        let text = "its data is from 1970-01-01T00:16:42.000Z: up to 1s of writes on a are lost";
        let mut ledger = record(7, 0..0);
        let mut missing = ledger.find_missing(&[0, 3].into(), at(9));

        let excused = ledger.write_off(&mut missing, &parse_announced_loss(text).unwrap());
        assert_eq!(excused, [2, 4].into());
        assert_eq!(missing, [1, 5, 6].into());
        // A write that has survived the period must stay.
        assert_eq!(ledger.find_missing(&[0, 1, 5, 6].into(), at(9)), [3].into());
    }

    #[test]
    fn a_long_outage_needs_a_problem_for_as_long_as_it_lasts() {
        assert_eq!(record(300, 20..80).find_silent_outage(), None);

        let mut ledger = record(300, 20..190);
        ledger.explained.insert(at(70));
        assert_eq!(ledger.find_silent_outage(), Some(at(20)));
        ledger.explained.insert(at(130));
        assert_eq!(ledger.find_silent_outage(), None);
    }
}
