//! Chooses, starts and ends faults.

use std::time::Duration;

use jaco_harness::{Result, ServiceAction, in_parallel};
use rand::{RngExt as _, rngs::StdRng};

use crate::{hardware::Hardware, site::Site};

/// Most faults are short. Some last long enough to trigger a failover or to require a problem.
const SECONDS: [u64; 8] = [0, 0, 3, 10, 18, 24, 40, 100];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultKind {
    Partition,
    PacketLoss,
    KilledContainers,
    FrozenDaemon,
    KilledDaemon,
    StoppedDaemon,
    KilledEngine,
    FullDisk,
    PowerCut,
}

#[derive(Debug, Clone)]
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    pub(crate) hosts: Vec<usize>,
    pub(crate) duration: Duration,
}

impl FaultKind {
    const ON_ANY_HOST: [Self; 6] = [
        Self::Partition,
        Self::PacketLoss,
        Self::KilledContainers,
        Self::FrozenDaemon,
        Self::KilledDaemon,
        Self::StoppedDaemon,
    ];
    const ON_TEST_HOSTS: [Self; 4] =
        [Self::KilledEngine, Self::FullDisk, Self::PowerCut, Self::PowerCut];

    fn ends_daemon(self) -> bool {
        matches!(self, Self::KilledDaemon | Self::StoppedDaemon | Self::PowerCut)
    }
}

impl Fault {
    pub(crate) fn choose(random: &mut StdRng, hosts: usize, has_hardware: bool) -> Self {
        let mut kinds = FaultKind::ON_ANY_HOST.to_vec();
        if has_hardware {
            kinds.extend(FaultKind::ON_TEST_HOSTS);
        }
        let kind = kinds[random.random_range(..kinds.len())];
        // A restart of the first daemon would hide its leaks.
        let host = random.random_range(usize::from(kind.ends_daemon())..hosts);
        let duration = Duration::from_secs(SECONDS[random.random_range(..SECONDS.len())]);
        let duration = if kind == FaultKind::KilledContainers { Duration::ZERO } else { duration };
        Self { kind, hosts: vec![host], duration }
    }

    /// Returns a power cut of all hosts, so that none can make up for what another has lost.
    pub(crate) fn blackout(hosts: usize) -> Self {
        Self { kind: FaultKind::PowerCut, hosts: (0..hosts).collect(), duration: Duration::ZERO }
    }

    pub(crate) fn start(&self, site: &Site, hardware: Option<&mut Hardware<'_>>) -> Result<()> {
        let hardware = || hardware.expect("only test hosts get this fault");
        let node = &site.nodes[self.hosts[0]];
        let peers: Vec<_> = site.nodes.iter().map(|node| node.machine.clone()).collect();
        match self.kind {
            FaultKind::Partition => node.machine.drop_packets(&peers, 100),
            FaultKind::PacketLoss => node.machine.drop_packets(&peers, 15),
            FaultKind::KilledContainers => {
                // One may end by itself meanwhile.
                node.machine.run_script("docker ps -q | xargs -r docker kill || true").map(drop)
            }
            FaultKind::FrozenDaemon => node.service.control(ServiceAction::Freeze),
            FaultKind::KilledDaemon => node.service.control(ServiceAction::Kill),
            FaultKind::StoppedDaemon => node.service.control(ServiceAction::Stop),
            FaultKind::KilledEngine => hardware().rig.host_mut(self.hosts[0]).kill_engine(),
            FaultKind::FullDisk => node.machine.run_script(include_str!("fill.sh")).map(drop),
            FaultKind::PowerCut => hardware().power_off(&self.hosts),
        }
    }

    pub(crate) fn end(&self, site: &Site, hardware: Option<&mut Hardware<'_>>) -> Result<()> {
        let hardware = || hardware.expect("only test hosts get this fault");
        let node = &site.nodes[self.hosts[0]];
        match self.kind {
            FaultKind::Partition | FaultKind::PacketLoss => node.machine.heal()?,
            FaultKind::FrozenDaemon => node.service.control(ServiceAction::Thaw)?,
            FaultKind::KilledEngine => hardware().rig.start_missing_engines()?,
            FaultKind::FullDisk => {
                // Without the flush, the next power cut could fill the disks again.
                node.machine
                    .run_script("rm -f state/filler* volumes/filler*; sync -f state volumes")?;
            }
            FaultKind::PowerCut => hardware().power_on(&self.hosts)?,
            FaultKind::KilledContainers | FaultKind::KilledDaemon | FaultKind::StoppedDaemon => {}
        }

        if self.kind.ends_daemon() {
            in_parallel(&self.hosts, |index| site.nodes[*index].start())?;
        }
        Ok(())
    }
}
