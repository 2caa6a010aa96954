//! Derives the scenarios about data: two deployments whose services and mounts change, on a small cluster that may be
//! restored from a backup.

use std::time::Duration;

use jaco_model::model::Availability;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{DataSource, Deployment, Event, Layout, Operation, Scenario, span, weighted};
use crate::fault::{Fault, FaultKind};

/// Collects the events of a scenario.
struct Script {
    rng: StdRng,
    hosts: usize,
    /// The last layouts of [`Deployment::WITH_DATA`].
    layouts: [Layout; 2],
    events: Vec<(Duration, Event)>,
}

/// Derives the scenario of a seed.
pub(super) fn scenario(seed: u64) -> Scenario {
    let mut rng = StdRng::seed_from_u64(seed);
    let members = weighted(&mut rng, &[(1, 1), (2, 2), (5, 3), (2, 4)]);
    let hosts = (members + rng.random_range(0..=1)).min(4);
    let slow = rng.random_range(1..=20);
    let length = Duration::from_secs(rng.random_range(80..=160));
    let work = rng.random_range(1_500..=5_000);
    let trouble = rng.random_range(4_000..=30_000);
    let every = rng.random_range(20..=400);
    // The second deployment begins as a copy of the first.
    let layouts = [Layout::draw(&mut rng); 2];
    let mut script = Script { rng, hosts, layouts, events: Vec::new() };
    script.apply(Duration::ZERO, 0);
    let mut at = Duration::from_secs(3);
    while at < length {
        at += script.add_step(at) + span(&mut script.rng, work / 8, work * 2);
    }
    let mut at = span(&mut script.rng, 5_000, 20_000);
    while at < length {
        script.events.push((at, Event::Inject(Fault::draw(&mut script.rng, hosts))));
        at += span(&mut script.rng, trouble / 4, trouble * 2);
    }
    if script.rng.random_bool(0.4) {
        script.add_restore(length);
    }
    Scenario {
        seed,
        is_of_data: true,
        members,
        hosts,
        snapshots: (every, every / 4),
        delay: (Duration::from_micros(200), Duration::from_millis(slow)),
        length,
        events: script.events,
    }
}

impl Script {
    fn operate(&mut self, at: Duration, operation: Operation) {
        let through = self.rng.random_range(0..self.hosts);
        self.events.push((at, Event::Operate(operation, through)));
    }

    fn apply(&mut self, at: Duration, which: usize) {
        let other = self.layouts[1 - which];
        self.layouts[which] = self.layouts[which].draw_next(&mut self.rng, other, self.hosts);
        self.operate(at, Operation::ApplyLayout(Deployment::WITH_DATA[which], self.layouts[which]));
    }

    /// Adds an operation, or a few that belong together. Returns the time until the last of them.
    fn add_step(&mut self, at: Duration) -> Duration {
        let which = usize::from(self.rng.random_bool(0.35));
        let deployment = Deployment::WITH_DATA[which];
        let host = self.rng.random_range(0..self.hosts);
        let source = DataSource::draw(&mut self.rng);
        let soon = span(&mut self.rng, 50, 2_500);
        let later = span(&mut self.rng, 6_000, 12_000);
        let is_forced = self.rng.random_bool(0.4);
        let kinds = [(44, 0), (9, 1), (3, 2), (3, 3), (3, 4), (6, 5), (4, 6), (4, 7), (4, 8)];
        let rarer = [(2, 9), (2, 10), (2, 11), (2, 12), (2, 13)];
        match weighted(&mut self.rng, &[&kinds[..], &rarer].concat()) {
            0 => self.apply(at, which),
            1 => self.operate(at, Operation::Rollback(deployment)),
            2 => self.operate(at, Operation::Restart(deployment)),
            // The other deployment takes over while the containers of this one are still stopping.
            kind @ (3 | 4) => {
                let end = [Operation::Stop(deployment), Operation::Delete(deployment, is_forced)];
                self.operate(at, end[kind - 3]);
                self.layouts[1 - which] = self.layouts[which];
                self.apply(at + soon, 1 - which);
                self.operate(at + later, Operation::Start(deployment));
                return soon;
            }
            5 => {
                self.operate(at, Operation::Delete(deployment, is_forced));
                self.apply(at + later / 2, which);
                return later / 2;
            }
            6 => {
                self.operate(at, Operation::Stop(deployment));
                let loss = FaultKind::LostVolume(deployment, self.rng.random_range(0..1_000));
                let fault = loss.on(host, Duration::ZERO);
                self.events.push((at + later, Event::Inject(fault)));
                self.operate(at + later + soon, Operation::Start(deployment));
                self.operate(at + later * 2, Operation::ForgetMissingVolumes);
                return later + soon;
            }
            7 => {
                self.operate(at, Operation::Avail(host, Availability::Draining, false));
                self.operate(at + later, Operation::Avail(host, Availability::Active, false));
            }
            8 => {
                self.operate(at, Operation::Avail(host, Availability::Leaving, is_forced));
                self.operate(at + later * 2, Operation::Join(host));
            }
            9 => {
                self.events
                    .push((at, Event::Inject(FaultKind::Reinstall.on(host, Duration::ZERO))));
                self.operate(at + later, Operation::Avail(host, Availability::Leaving, true));
                self.operate(at + later * 2, Operation::Join(host));
            }
            10 => self.operate(at, Operation::Join(host)),
            11 => self.events.push((at, Event::Inject(FaultKind::SilentHost.on(host, later * 3)))),
            12 => self.operate(at, Operation::RemoveVolume(deployment, source)),
            _ => self.operate(at, Operation::AdoptSpare(deployment, source)),
        }
        Duration::ZERO
    }

    /// Adds a backup and its restore. Afterwards, the other hosts join again or are given up.
    fn add_restore(&mut self, length: Duration) {
        let taken = length.mul_f64(self.rng.random_range(0.15..0.5));
        let restored = taken + span(&mut self.rng, 100, 30_000);
        let first = self.rng.random_range(0..self.hosts);
        self.events.extend([(taken, Event::BackUp), (restored, Event::Restore(first))]);
        for host in (0..self.hosts).filter(|host| *host != first) {
            let operation = match self.rng.random_bool(0.15) {
                true => Operation::Avail(host, Availability::Leaving, true),
                false => Operation::Join(host),
            };
            let at = restored + span(&mut self.rng, 2_000, 12_000);
            self.events.push((at, Event::Operate(operation, first)));
        }
    }
}
