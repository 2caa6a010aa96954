//! Derives a scenario from a seed: a cluster, the operations on it, and its faults. Does no I/O.
//!
//! A seed always results in the same [`Scenario`], whatever the cluster does. Events therefore refer to
//! hosts and deployments by number.

mod data;
mod layout;
mod operation;

use std::{fmt, time::Duration};

pub use layout::{ClientMachine, DataName, DataService, DataSource, Layout, SERVICES};
pub use operation::{Deployment, Image, Operation, Recipe};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use crate::fault::{Fault, FaultKind};

/// A cluster with its operations and faults.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// The seed.
    pub seed: u64,
    /// True if it changes the mounts of two deployments, instead of running all kinds of workloads.
    pub is_of_data: bool,
    /// The number of hosts whose nodes form the initial cluster.
    pub members: usize,
    /// The number of all hosts.
    pub hosts: usize,
    /// The number of entries between two snapshots, and the number that stays in the log.
    pub snapshots: (u64, u64),
    /// The minimum and maximum delay of messages without faults.
    pub delay: (Duration, Duration),
    /// The time during which events occur.
    pub length: Duration,
    /// The events, sorted by time.
    pub events: Vec<(Duration, Event)>,
}

/// An operation or a fault.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// An operation that is sent to the node of a host.
    Operate(Operation, usize),
    /// A fault.
    Inject(Fault),
    /// A backup of the cluster.
    BackUp,
    /// A restore of the backup on a host.
    Restore(usize),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operate(operation, through) => write!(f, "{operation:?} through {through}"),
            Self::Inject(fault) => {
                write!(f, "{:?} on {} for {:?}", fault.kind, fault.host, fault.time)
            }
            Self::BackUp | Self::Restore(_) => write!(f, "{self:?}"),
        }
    }
}

impl Scenario {
    /// Returns whether the scenario of a seed is about data. The other scenarios are about all kinds of workloads.
    #[must_use]
    pub const fn is_about_data(seed: u64) -> bool {
        seed.is_multiple_of(3)
    }

    /// Derives the scenario of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let is_about_data = Self::is_about_data(seed);
        let scenario =
            if is_about_data { data::scenario(seed) } else { Self::of_workloads(seed, None) };
        scenario.complete()
    }

    /// Derives a scenario about workloads for hosts that it shares with others.
    pub(crate) fn for_hosts(seed: u64, hosts: usize) -> Self {
        Self::of_workloads(seed, Some(hosts)).complete()
    }

    fn complete(mut self) -> Self {
        self.events.extend(labelled(self.seed, self.hosts, self.length));
        self.events.sort_by_key(|(at, _)| *at);
        self
    }

    fn of_workloads(seed: u64, hosts: Option<usize>) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let members = rng.random_range(1..=7);
        let hosts = hosts.unwrap_or((members + rng.random_range(0..=2)).min(8));
        let slow = rng.random_range(1..=20);
        let length = Duration::from_secs(rng.random_range(40..=120));
        // Seeds differ in the rate of operations and faults.
        let work = rng.random_range(500..=4_000);
        let trouble = rng.random_range(1_500..=12_000);
        let every = rng.random_range(20..=400);
        let mut events = Vec::new();
        let mut at = Duration::ZERO;
        while at < length {
            let operation = Operation::draw(&mut rng, hosts);
            events.push((at, Event::Operate(operation, rng.random_range(0..hosts))));
            at += Duration::from_millis(rng.random_range(work / 4..=work * 2));
        }
        let mut at = Duration::from_secs(rng.random_range(2..=10));
        while at < length {
            events.push((at, Event::Inject(Fault::draw(&mut rng, hosts))));
            at += Duration::from_millis(rng.random_range(trouble / 4..=trouble * 2));
        }
        events.extend(timed(seed, hosts, length));
        events.extend(break_disks(seed, hosts, length));
        Self {
            seed,
            is_of_data: false,
            members,
            hosts,
            snapshots: (every, every / 4),
            delay: (Duration::from_micros(200), Duration::from_millis(slow)),
            length,
            events,
        }
    }
}

/// Returns the operations on the deployment with a schedule, which half of the seeds have. Uses its own
/// generator, so that the rest of the scenario stays the same.
fn timed(seed: u64, hosts: usize, length: Duration) -> Vec<(Duration, Event)> {
    let mut rng = StdRng::seed_from_u64(!seed);
    let mut events = Vec::new();
    if !rng.random_bool(0.5) {
        return events;
    }
    let first = Operation::Apply(Deployment::Timed, Recipe::good(1, 1));
    let mut at = Duration::from_secs(rng.random_range(1..=10));
    events.push((at, Event::Operate(first, rng.random_range(0..hosts))));
    loop {
        at += span(&mut rng, 3_000, 40_000);
        if at >= length {
            return events;
        }
        let operation = Operation::draw_timed(&mut rng);
        events.push((at, Event::Operate(operation, rng.random_range(0..hosts))));
    }
}

/// Returns the operations on the deployment with labels, which the seeds that end in 4 have. Uses
/// its own generator, so that the rest of the scenario stays the same.
fn labelled(seed: u64, hosts: usize, length: Duration) -> Vec<(Duration, Event)> {
    let mut events = Vec::new();
    if seed % 10 != 4 {
        return events;
    }

    let mut rng = StdRng::seed_from_u64(seed.reverse_bits());
    let mut operation = Operation::AdmitUser(Operation::USERS[0]);
    let mut at = Duration::ZERO;
    while at < length {
        events.push((at, Event::Operate(operation, rng.random_range(0..hosts))));
        operation = Operation::draw_labelled(&mut rng);
        at += span(&mut rng, 20, 5_000);
    }
    events
}

/// Returns the I/O errors, which the seeds that end in 8 have. Uses its own generator, so that the
/// rest of the scenario stays the same.
fn break_disks(seed: u64, hosts: usize, length: Duration) -> Vec<(Duration, Event)> {
    let mut events = Vec::new();
    if seed % 10 != 8 {
        return events;
    }

    let mut rng = StdRng::seed_from_u64(seed.rotate_left(32));
    let mut at = span(&mut rng, 2_000, 15_000);
    while at < length {
        let fault =
            FaultKind::BrokenDisk.on(rng.random_range(0..hosts), span(&mut rng, 50, 12_000));
        events.push((at, Event::Inject(fault)));
        at += span(&mut rng, 2_000, 25_000);
    }
    events
}

/// Returns a random choice by weight.
pub(crate) fn weighted<T: Copy>(rng: &mut StdRng, choices: &[(u32, T)]) -> T {
    let mut drawn = rng.random_range(0..choices.iter().map(|(weight, _)| weight).sum());
    for (weight, choice) in choices {
        match drawn.checked_sub(*weight) {
            Some(left) => drawn = left,
            None => return *choice,
        }
    }
    choices[0].1
}

/// Returns a random time between these bounds in milliseconds.
pub(crate) fn span(rng: &mut StdRng, least: u64, most: u64) -> Duration {
    Duration::from_millis(rng.random_range(least..=most))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scenario_follows_from_its_seed_alone() {
        let one = Scenario::of(3);
        let other = Scenario::of(4);
        assert_eq!(format!("{one:?}"), format!("{:?}", Scenario::of(3)));
        assert_ne!(format!("{:?}", one.events), format!("{:?}", other.events));
        assert!(one.events.is_sorted_by_key(|(at, _)| *at));
    }

    #[test]
    fn every_size_operation_and_fault_is_drawn_by_some_seed() {
        let mut sizes = std::collections::BTreeSet::new();
        let mut kinds = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let scenario = Scenario::of(seed);
            sizes.insert(scenario.members);
            for (_, event) in &scenario.events {
                let text = event.to_string();
                let word = text.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
                kinds.insert(word.to_owned());
            }
        }
        assert_eq!(sizes.into_iter().collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6, 7]);
        assert!(kinds.remove("BackUp") && kinds.remove("Restore"));
        // The other kinds of faults need a working cluster.
        let overlapping_faults = 25;
        assert_eq!(kinds.len(), Operation::KINDS + overlapping_faults, "{kinds:?}");
    }
}
