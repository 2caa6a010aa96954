//! Carries out the steps that continue and end faults, and plays the hosts' service manager.

use std::time::Duration;

use jaco_engine::{
    node::fence_after_failure,
    testing::{cluster::host_name, network::NetworkConditions},
};
use jaco_model::model::{Availability, Health};
use jaco_runtime::{
    container::{Container, DiskSpace},
    testing::Op,
};
use tokio::time::Instant;

use super::World;
use crate::site::Link;

/// A later step of a fault. Most steps end one.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum FaultStep {
    Start(usize),
    FailDaemon(usize),
    Thaw(usize),
    Activate(usize),
    Mend(Vec<Link>),
    PlugIn,
    RestoreNetwork,
    RestoreLinks(usize),
    CorrectClock(usize),
    FastDisk(usize),
    EmptyDisk(usize),
    RepairDisk(usize),
    RepairEngineDisk(usize),
    MountDisk(usize),
    EmptyVolumeDisk(usize),
    ResumeEngine(usize),
    ReconnectEngine(usize),
    RestoreEngineSpeed(usize, Op),
    /// Lets the health check of a container pass again. Its dependants would wait forever.
    Cure(usize, String),
    RepairForge,
}

impl World {
    pub(super) fn plan(&mut self, delay: Duration, step: FaultStep) {
        self.fault_steps.push((Instant::now() + delay, step));
    }

    pub(super) async fn take_due_steps(&mut self) {
        let now = Instant::now();
        self.fault_steps.sort_by_key(|(at, _)| *at);
        while self.fault_steps.first().is_some_and(|(at, _)| *at <= now) {
            let (_, step) = self.fault_steps.remove(0);
            self.take_step(step).await;
        }
    }

    /// Ends all faults, and starts every node.
    pub(crate) async fn end_all_faults(&mut self) {
        self.site.cluster.network().heal();
        for (_, step) in std::mem::take(&mut self.fault_steps) {
            self.take_step(step).await;
        }
        for host in self.site.hosts() {
            self.site.cluster.host(host).engine().cancel_failures();
            self.start(host).await;
        }
        self.follow_hosts();
    }

    /// Switches a host on before its outage would end.
    pub(crate) async fn switch_on(&mut self, host: usize) {
        self.fault_steps.retain(|(_, step)| *step != FaultStep::Start(host));
        self.start(host).await;
        self.follow_hosts();
    }

    async fn take_step(&mut self, step: FaultStep) {
        self.note(format_args!("{step:?}"));
        let cluster = &self.site.cluster;
        match step {
            FaultStep::Start(host) => self.start(host).await,
            FaultStep::FailDaemon(host) => self.fail_daemon(host).await,
            FaultStep::Thaw(host) => {
                cluster.set_frozen(host, false);
                self.site.outside.lan.set_frozen([]);
            }
            FaultStep::Activate(host) => {
                self.set_availability(host, Availability::Active, false).await;
            }
            FaultStep::Mend(links) => self.site.mend_links(&links),
            FaultStep::PlugIn => self.site.outside.lan.set_cut_off([]),
            FaultStep::RestoreNetwork => {
                let delay = self.site.plan.delay;
                cluster.network().set_conditions(NetworkConditions { delay, lost_permille: 0 });
            }
            FaultStep::RestoreLinks(host) => {
                cluster.network().clear_conditions_of(host_name(host).as_str());
            }
            FaultStep::CorrectClock(host) => self.site.set_skew(host, 0),
            FaultStep::FastDisk(host) => {
                cluster.host(host).disk().set_flush(Duration::ZERO, Duration::ZERO);
            }
            FaultStep::EmptyDisk(host) => cluster.host(host).disk().set_full(false),
            FaultStep::RepairDisk(host) => {
                self.site.cluster.crash(host).await;
                self.site.cluster.host(host).disk().repair();
                self.start(host).await;
            }
            FaultStep::RepairEngineDisk(host) => {
                cluster.host(host).engine().set_disk_fault(None);
            }
            FaultStep::MountDisk(host) => self.mount_disk(host).await,
            FaultStep::EmptyVolumeDisk(host) => {
                let space = DiskSpace { used_bytes: 1 << 30, available_bytes: 99 << 30 };
                cluster.host(host).engine().set_volume_disk(space);
            }
            FaultStep::ResumeEngine(host) => cluster.host(host).set_engine_hangs(false),
            FaultStep::ReconnectEngine(host) => {
                cluster.host(host).engine().reconnect();
            }
            FaultStep::RestoreEngineSpeed(host, op) => {
                cluster.host(host).engine().delay(op, Duration::ZERO);
            }
            FaultStep::Cure(host, id) => {
                let engine = cluster.host(host).engine();
                let is_ill =
                    |found: &Container| found.id == id && found.health == Health::Unhealthy;
                if engine.containers().iter().any(is_ill) {
                    engine.set_health(&id, Health::Healthy);
                }
            }
            FaultStep::RepairForge => self.site.outside.forge.set_failing(None),
        }
    }

    /// Kills a daemon, and does what the unit does before the next start.
    pub(super) async fn fail_daemon(&mut self, at: usize) {
        self.site.cluster.crash(at).await;
        let host = self.site.cluster.host(at);
        let killed = fence_after_failure(host.data_dir(), host.engine(), host.clock()).await;
        for container in killed.expect("the engine responds") {
            self.note(format_args!("  the service manager kills {container}"));
        }
    }

    fn is_planned(&self, step: &FaultStep) -> bool {
        self.fault_steps.iter().any(|(_, planned)| planned == step)
    }

    pub(super) fn has_broken_disk(&self, host: usize) -> bool {
        self.is_planned(&FaultStep::RepairDisk(host))
    }

    pub(crate) fn is_frozen(&self, host: usize) -> bool {
        self.is_planned(&FaultStep::Thaw(host))
    }

    /// Returns whether any fault lasts.
    pub(crate) fn has_fault(&self) -> bool {
        !self.fault_steps.is_empty()
    }

    /// Returns true if the node of a host can kill containers: it runs, belongs to the cluster, and its
    /// engine responds without delay. A node with a broken disk may have stopped by itself.
    pub(crate) fn can_kill(&self, host: usize) -> bool {
        let is_engine_ill = self.fault_steps.iter().any(|(_, step)| match step {
            FaultStep::ResumeEngine(at)
            | FaultStep::ReconnectEngine(at)
            | FaultStep::RestoreEngineSpeed(at, _) => *at == host,
            _ => false,
        });
        self.site.cluster.host(host).membership().is_some()
            && !is_engine_ill
            && !self.has_broken_disk(host)
            && !self.is_frozen(host)
    }
}
