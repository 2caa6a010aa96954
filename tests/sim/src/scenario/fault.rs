//! Defines the faults of hosts, networks, engines and containers.

use std::time::Duration;

use jaco_runtime::testing::Op;
use rand::{RngExt as _, rngs::StdRng};

use super::{Deployment, span, weighted};

/// A fault. Most kinds contain their duration.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Fault {
    /// Kills a node and starts it again later. With `true`, its host also loses power, so that connections time out.
    Crash(usize, bool, Duration),
    /// Stops a node properly and starts it again later.
    RestartNode(usize, Duration),
    /// Kills all nodes at the same time and starts them again later.
    Blackout(Duration),
    /// Deletes the disk of a node and starts the node again.
    Reinstall(usize),
    /// Separates the hosts whose bit is set from the others.
    Partition(u32, Duration),
    /// Drops all messages from one host to another.
    OneWay(usize, usize, Duration),
    /// Separates a host from all others.
    Isolate(usize, Duration),
    /// Delays all messages by up to the first time and drops some per thousand.
    UnreliableNetwork(Duration, u32, Duration),
    /// Delays the messages of one host by up to the first time.
    SlowLinks(usize, Duration, Duration),
    /// Shifts the clock of a host by some milliseconds, without an end.
    Skew(usize, i64),
    /// Delays the syncs of a host's disk by up to the first time.
    SlowDisk(usize, Duration, Duration),
    /// Fills the disk of a host.
    FullDisk(usize, Duration),
    /// Makes every write to the disk of a host fail with an I/O error, which stops its node. The node
    /// starts again when the disk works.
    BrokenDisk(usize, Duration),
    /// Makes the engine of a host stop responding.
    HangEngine(usize, Duration),
    /// Disconnects the engine of a host; its containers keep running.
    DisconnectEngine(usize, Duration),
    /// Stops the engine of a host with its containers and starts it later.
    EngineStop(usize, Duration),
    /// Delays one kind of request to the engine of a host.
    SlowEngine(usize, Op, Duration, Duration),
    /// Makes the next request of this kind to the engine of a host fail.
    Refuse(usize, Op),
    /// Makes the next pull of a good image on a host fail after this time.
    PullFails(usize, Duration),
    /// Ends a random container with an exit code.
    Exit(u32, i64),
    /// Removes a random container without the node.
    RemoveContainer(u32),
    /// Makes the health check of a random container fail.
    FailHealthCheck(u32),
    /// Deletes a random volume of a deployment without its node, unless a container mounts it.
    LoseVolume(Deployment, u32),
}

/// The requests that may fail. Requests that kill containers never fail because singletons depend on them.
const REFUSABLE: [(u32, Op); 5] =
    [(2, Op::Create), (2, Op::Start), (1, Op::Stop), (1, Op::CreateNetwork), (1, Op::Events)];

/// The requests that may be slow.
const OPS: [(u32, Op); 8] = [
    (2, Op::Create),
    (2, Op::Start),
    (2, Op::Stop),
    (2, Op::Remove),
    (1, Op::List),
    (1, Op::Inspect),
    (1, Op::CreateNetwork),
    (1, Op::Events),
];

impl Fault {
    /// The number of kinds.
    pub const KINDS: usize = 23;

    pub(super) fn draw(rng: &mut StdRng, hosts: usize) -> Self {
        let host = rng.random_range(0..hosts);
        let container = rng.random_range(0..1_000);
        // Most faults are short enough to interrupt operations; some are longer than any lease.
        let long = rng.random_bool(0.3);
        let time = span(rng, if long { 4_000 } else { 50 }, if long { 30_000 } else { 5_000 });
        let kinds = [
            (10, 0),
            (4, 1),
            (1, 2),
            (2, 3),
            (6, 4),
            (5, 5),
            (5, 6),
            (4, 7),
            (3, 8),
            (5, 9),
            (4, 10),
            (2, 11),
            (4, 12),
            (3, 13),
            (3, 14),
            (4, 15),
            (4, 16),
            (4, 17),
            (8, 18),
            (3, 19),
            (3, 20),
        ];
        match weighted(rng, &kinds) {
            0 => Self::Crash(host, rng.random_bool(0.3), time),
            1 => Self::RestartNode(host, time),
            2 => Self::Blackout(time),
            3 => Self::Reinstall(host),
            4 => Self::Partition(rng.random_range(1..256), time),
            5 => Self::OneWay(host, rng.random_range(0..hosts), time),
            6 => Self::Isolate(host, time),
            7 => Self::UnreliableNetwork(span(rng, 5, 400), rng.random_range(0..150), time),
            8 => Self::SlowLinks(host, span(rng, 50, 700), time),
            9 => Self::Skew(host, rng.random_range(-30_000..=30_000)),
            10 => Self::SlowDisk(host, span(rng, 5, 900), time),
            11 => Self::FullDisk(host, time),
            12 => Self::HangEngine(host, time),
            13 => Self::DisconnectEngine(host, time),
            14 => Self::EngineStop(host, time),
            15 => Self::SlowEngine(host, weighted(rng, &OPS), span(rng, 50, 3_000), time),
            16 => Self::Refuse(host, weighted(rng, &REFUSABLE)),
            17 => Self::PullFails(host, span(rng, 0, 4_000)),
            18 => Self::Exit(container, rng.random_range(0..=1)),
            19 => Self::RemoveContainer(container),
            _ => Self::FailHealthCheck(container),
        }
    }
}
