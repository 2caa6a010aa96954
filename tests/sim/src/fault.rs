//! Lists everything that can happen to hosts, networks, engines, containers and their surroundings.
//!
//! All workloads share this list. It also has the planned work that takes a host away.

use std::time::Duration;

use jaco_git::testing::FakeOperation;
use jaco_model::model::{DiskFault, DiskFaultKind, NodeDisk};
use jaco_runtime::testing::Op;
use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use strum::VariantNames as _;

use crate::scenario::{Deployment, span, weighted};

/// The time of a fault that lasts until somebody repairs it. No run is that long.
pub(crate) const UNTIL_REPAIRED: Duration = Duration::from_hours(1_000);

/// Something that happens to the cluster.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Fault {
    /// What happens.
    pub kind: FaultKind,
    /// The host to which it happens, unless its kind says otherwise.
    pub host: usize,
    /// The time until it ends. Some kinds are over immediately.
    pub time: Duration,
}

/// What happens.
#[derive(Debug, Clone, Copy, PartialEq, strum::IntoStaticStr, strum::VariantNames)]
pub enum FaultKind {
    /// The daemon is killed, and no service manager looks after it.
    KilledDaemon,
    /// The same happens, and connections to the host time out.
    SilentHost,
    /// The daemons of all hosts are killed.
    AllDaemonsKilled,
    /// The daemon crashes at each start, and the service manager fences its writers.
    CrashLoop,
    /// The daemon stands still, until its watchdog kills it.
    FrozenDaemon,
    /// The daemon is stopped.
    StoppedDaemon,
    /// The daemon stops, and announces that it comes back.
    RestartedDaemon,
    /// All daemons restart in turn, as in an upgrade.
    RollingRestart,

    /// The host loses power.
    PowerLoss,
    /// All other hosts lose power.
    PowerLossOfOthers,
    /// All hosts lose power.
    PowerFailure,
    /// The host is shut down in good order.
    Shutdown,
    /// All hosts are shut down, beginning with this one. The fault's host returns last.
    ClusterShutdown(usize),

    /// The host is cut off from the others, but not from the clients.
    Isolation,
    /// The host is cut off from the others and from the clients.
    Unplugged,
    /// The host is isolated, and its daemon crashes and restarts after this share of the time.
    CrashInIsolation(f64),
    /// The host is isolated, and its engine hangs.
    HangInIsolation,
    /// The hosts whose bit is set are separated from the others.
    Partition(u32),
    /// No host reaches another.
    Split,
    /// All messages to this other host are lost.
    OneWay(usize),
    /// All messages take up to this time, and some per thousand are lost.
    UnreliableNetwork(Duration, u32),
    /// The messages of the host take up to this time.
    SlowLinks(Duration),
    /// The clock is wrong by some milliseconds, until all faults end.
    Skew(i64),

    /// The syncs of the log take up to this time.
    SlowDisk(Duration),
    /// The disk of the log is full.
    FullDisk,
    /// Every write to the log fails, which stops the node. It starts again when the disk works.
    BrokenDisk,
    /// The daemon's directory is deleted, and it starts again. The engine keeps its containers.
    Reinstall,
    /// The engine reports that one of its disks has a fault.
    BadEngineDisk(DiskFault),
    /// The host loses power, and everything on its disks.
    DestroyedDisk,
    /// The host boots without the disk of its volumes and projects. It boots again with that disk.
    UnmountedDisk,
    /// Applications fill the disk of the volumes.
    FullVolumeDisk,
    /// A random volume on any host that no container mounts is deleted with `docker volume rm`.
    /// With `true`, it is created again.
    DeletedVolume(u32, bool),

    /// The engine stops responding.
    HungEngine,
    /// The engine is killed, and its containers keep running.
    KilledEngine,
    /// The engine is stopped with its containers.
    StoppedEngine,
    /// One kind of request to the engine takes this time.
    SlowEngine(Op, Duration),
    /// The next request of this kind to the engine fails.
    RefusedRequest(Op),
    /// The next pull of a good image fails after this time.
    FailedPull(Duration),

    /// A random container on any host ends with this exit code.
    Exit(u32, i64),
    /// A random container is removed without its node.
    RemovedContainer(u32),
    /// The health check of a random container fails, until all faults end.
    FailedHealthCheck(u32),
    /// A random volume of a deployment is deleted without its node, unless a container mounts it.
    LostVolume(Deployment, u32),

    /// The node is drained.
    Drain,
    /// The node is drained by force, and its host is switched off after this share of the time.
    DrainAndPowerOff(f64),
    /// The leader hands over to another node.
    LeaderTransfer,
    /// The host loses power and its node is removed. Then it returns with its old state.
    RemovedNodeReturns,
    /// The cluster is restored on the host from a new backup. The other hosts join at the end.
    Restore,
    /// The same happens with an earlier backup, if there is one.
    OldRestore,
    /// All clocks are set forward by this time.
    Leap(Duration),

    /// The Git server fails one kind of request.
    FailingForge(FakeOperation),
    /// Another program keeps overwriting the DNS records.
    RivalDns,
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

/// The weights of the kinds in [`Fault::draw`]. Old seeds depend on them.
const WEIGHTS: [u32; 21] = [10, 4, 1, 2, 6, 5, 5, 4, 3, 5, 4, 2, 4, 3, 3, 4, 4, 4, 8, 3, 3];

impl Fault {
    /// Draws a fault that may overlap with others, because it needs no working cluster.
    pub(crate) fn draw(rng: &mut StdRng, hosts: usize) -> Self {
        let host = rng.random_range(0..hosts);
        let container = rng.random_range(0..1_000);
        // Most faults are short enough to interrupt operations; some are longer than any lease.
        let long = rng.random_bool(0.3);
        let time = span(rng, if long { 4_000 } else { 50 }, if long { 30_000 } else { 5_000 });

        let choices = Vec::from_iter(WEIGHTS.into_iter().zip(0..));
        let kind = match weighted(rng, &choices) {
            0 if rng.random_bool(0.3) => FaultKind::SilentHost,
            0 => FaultKind::KilledDaemon,
            1 if time.as_millis().is_multiple_of(2) => FaultKind::RestartedDaemon,
            1 => FaultKind::StoppedDaemon,
            2 => FaultKind::AllDaemonsKilled,
            3 => FaultKind::Reinstall,
            4 => FaultKind::Partition(rng.random_range(1..256)),
            5 => FaultKind::OneWay(rng.random_range(0..hosts)),
            6 => FaultKind::Isolation,
            7 => FaultKind::UnreliableNetwork(span(rng, 5, 400), rng.random_range(0..150)),
            8 => FaultKind::SlowLinks(span(rng, 50, 700)),
            9 => FaultKind::Skew(rng.random_range(-30_000..=30_000)),
            10 => FaultKind::SlowDisk(span(rng, 5, 900)),
            11 => FaultKind::FullDisk,
            12 => FaultKind::HungEngine,
            13 => FaultKind::KilledEngine,
            14 => FaultKind::StoppedEngine,
            15 => FaultKind::SlowEngine(weighted(rng, &OPS), span(rng, 50, 3_000)),
            16 => FaultKind::RefusedRequest(weighted(rng, &REFUSABLE)),
            17 => FaultKind::FailedPull(span(rng, 0, 4_000)),
            18 => FaultKind::Exit(container, rng.random_range(0..=1)),
            19 => FaultKind::RemovedContainer(container),
            _ => FaultKind::FailedHealthCheck(container),
        };
        Self { kind, host, time }
    }
}

impl FaultKind {
    /// Lists the kinds that [`Fault::draw`] leaves out, with random details. Lost volumes are left
    /// to the workloads that have them.
    fn list_others(rng: &mut StdRng, hosts: usize) -> [Self; 27] {
        let operations = [FakeOperation::List, FakeOperation::Fetch, FakeOperation::Report];
        [
            Self::CrashLoop,
            Self::FrozenDaemon,
            Self::RollingRestart,
            Self::PowerLoss,
            Self::PowerLossOfOthers,
            Self::PowerFailure,
            Self::Shutdown,
            Self::ClusterShutdown(rng.random_range(0..hosts)),
            Self::Unplugged,
            Self::CrashInIsolation(rng.random()),
            Self::HangInIsolation,
            Self::Split,
            Self::BrokenDisk,
            Self::BadEngineDisk(draw_disk_fault(rng)),
            Self::Drain,
            Self::DrainAndPowerOff(rng.random::<f64>() / 8.0),
            Self::LeaderTransfer,
            Self::RemovedNodeReturns,
            Self::Restore,
            Self::OldRestore,
            Self::DestroyedDisk,
            Self::UnmountedDisk,
            Self::FullVolumeDisk,
            Self::DeletedVolume(rng.random(), rng.random()),
            Self::Leap(Duration::from_hours(rng.random_range(1..200))),
            Self::FailingForge(operations[rng.random_range(0..operations.len())]),
            Self::RivalDns,
        ]
    }

    /// Lists the names of the kinds that mixed seeds have. `LostVolume` is the `DeletedVolume` of the
    /// scenario about mounts, which runs alone.
    pub(crate) fn list_mixed() -> impl Iterator<Item = &'static str> {
        Self::VARIANTS.iter().copied().filter(|name| *name != "LostVolume")
    }

    /// Draws any of these kinds. All are equally likely, so that each meets each feature.
    pub(crate) fn draw(rng: &mut StdRng, hosts: usize) -> Self {
        let name = Self::list_mixed().choose(rng).expect("there are kinds");
        let others = Self::list_others(rng, hosts);
        let overlapping = (0..10_000).map(|_| Fault::draw(rng, hosts).kind);
        let mut all = others.into_iter().chain(overlapping);
        all.find(|kind| kind.name() == name).expect("each kind is in one of the two lists")
    }

    /// Returns a fault of this kind.
    #[must_use]
    pub const fn on(self, host: usize, time: Duration) -> Fault {
        Fault { kind: self, host, time }
    }

    /// Returns its name, without its details.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

pub(crate) fn draw_disk_fault(rng: &mut StdRng) -> DiskFault {
    let disk = if rng.random() { NodeDisk::Images } else { NodeDisk::Volumes };
    let kind = if rng.random() { DiskFaultKind::OutOfInodes } else { DiskFaultKind::Failed };
    DiskFault { disk, kind }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn every_kind_is_drawn() {
        let mut rng = StdRng::seed_from_u64(0);
        let drawn = (0..2_000).map(|_| FaultKind::draw(&mut rng, 3).name());

        assert_eq!(BTreeSet::from_iter(drawn), FaultKind::list_mixed().collect());
    }
}
