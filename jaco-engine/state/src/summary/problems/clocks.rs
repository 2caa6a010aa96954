//! Finds the nodes whose clocks have jumped, or differ from the other clocks.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{
    NodeId, OperatorAction, ProblemKind, ProblemSubject, Remedy, Timestamp, units,
};

use super::Symptom;
use crate::{
    command::ProblemChange,
    state::{State, WrongClock},
};

/// The largest difference between clocks that agree, in milliseconds.
const TOLERANCE_MS: u64 = 60_000;
/// The time for which a node's report counts.
const MAX_REPORT_AGE: Duration = Duration::from_secs(10);
/// A leader that was frozen reads old heartbeats at first, which look like clocks that are behind.
const CLOCK_GRACE: Duration = Duration::from_secs(15);

/// What the last heartbeat of a node has said about its clock.
#[derive(Debug, Clone, Copy)]
struct ClockReading {
    received: Duration,
    /// The time on its wall clock when the leader's monotonic clock was at zero, in milliseconds.
    origin_ms: i64,
    /// The sum of its recent jumps.
    jump_ms: i64,
}

impl ClockReading {
    fn agrees_with(&self, other: &Self) -> bool {
        self.origin_ms.abs_diff(other.origin_ms) <= TOLERANCE_MS
    }

    fn has_jumped(&self) -> bool {
        self.jump_ms.unsigned_abs() > TOLERANCE_MS
    }
}

/// The clocks of the nodes, as the leader has last heard of them.
#[derive(Debug, Default)]
pub struct ClockHistory(BTreeMap<NodeId, ClockReading>);

impl ClockHistory {
    /// Records the wall clock of a node, and the sum of its recent jumps. `elapsed` is a monotonic
    /// time.
    pub fn record(&mut self, node: NodeId, now: Timestamp, jump_ms: i64, elapsed: Duration) {
        let origin_ms = now.0.cast_signed().saturating_sub(elapsed.as_millis() as i64);
        self.0.insert(node, ClockReading { received: elapsed, origin_ms, jump_ms });
    }

    /// Returns the changes that bring the wrong clocks in the state up to date.
    pub fn judge(&mut self, state: &State, elapsed: Duration) -> Vec<ProblemChange> {
        self.0.retain(|_, reading| elapsed <= reading.received + MAX_REPORT_AGE);

        // The majority is right. In a tie, that is a clock that has not jumped.
        let count_agreeing = |reading: &ClockReading| {
            self.0.values().filter(|other| reading.agrees_with(other)).count()
        };
        let reference = self
            .0
            .values()
            .rev()
            .max_by_key(|reading| (count_agreeing(reading), !reading.has_jumped()));

        let recorded = &state.monitoring().wrong_clocks;
        let removed = recorded.keys().filter(|node| state.node(**node).is_none());
        let mut changes: Vec<_> =
            removed.map(|node| ProblemChange::SetClock(*node, None)).collect();

        for (node, reading) in self.0.iter().filter(|(node, _)| state.node(**node).is_some()) {
            let verdict = reference.and_then(|reference| judge_clock(reading, reference));
            let is_recorded = match (verdict, recorded.get(node)) {
                (Some(new), Some(old)) => new.offset_ms.abs_diff(old.offset_ms) <= TOLERANCE_MS,
                (new, old) => new.is_none() && old.is_none(),
            };
            if !is_recorded {
                changes.push(ProblemChange::SetClock(*node, verdict));
            }
        }
        changes
    }
}

fn judge_clock(own: &ClockReading, reference: &ClockReading) -> Option<WrongClock> {
    if !own.agrees_with(reference) {
        let offset_ms = own.origin_ms.saturating_sub(reference.origin_ms);
        return Some(WrongClock { offset_ms, has_jumped: false });
    }

    // A jump to the time of a steady clock is a correction.
    let is_doubtful = own.has_jumped() && reference.has_jumped();
    is_doubtful.then_some(WrongClock { offset_ms: own.jump_ms, has_jumped: true })
}

pub(super) fn check_clocks(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut found: Vec<Symptom> = Vec::new();
    let mut first_jump = None;
    for (node, clock) in &state.monitoring().wrong_clocks {
        let Some(node) = state.node(*node).map(|node| &node.name) else { continue };

        let offset = units::span(Duration::from_millis(clock.offset_ms.unsigned_abs()));
        let verdict = match (clock.has_jumped, clock.offset_ms > 0) {
            (true, true) => format!("has jumped ahead by {offset}"),
            (true, false) => format!("has jumped back by {offset}"),
            (false, true) => format!("is {offset} ahead of the others"),
            (false, false) => format!("is {offset} behind the others"),
        };

        // Clocks that agree after their jumps share a time server.
        let subject = ProblemSubject::Clock(node.clone());
        let origin = if clock.has_jumped { first_jump.clone() } else { None };
        if clock.has_jumped {
            first_jump.get_or_insert(subject.clone());
        }

        let cause = "schedules, backups and certificates depend on it; check `timedatectl` there";
        let inspect = OperatorAction::InspectNode { node: node.clone() };
        let title = format!("The clock of {node} {verdict}");
        let symptom = Symptom::new(ProblemKind::Clock, subject, title, now)
            .with_advice(cause, Remedy::new(inspect, "shows the address of the host"))
            .with_origin(origin)
            .with_grace(CLOCK_GRACE);
        found.push(symptom);
    }
    found
}
