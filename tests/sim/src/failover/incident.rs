//! Lets things happen to the host of the database, and plays its service manager.

use std::time::Duration;

use jaco_engine::{node::fence_after_failure, testing::cluster::host_name};
use jaco_model::model::Availability;
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use super::FailoverRun;

/// The time between the failure of a daemon and the next start, as in the unit.
const RESTART_DELAY: Duration = Duration::from_secs(2);
/// The limits of the watchdog's timeout, as in `jacod`.
const WATCHDOG_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));

/// Something that happens to the host of the database, unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Incident {
    /// It loses power.
    PowerLoss,
    /// It is cut off.
    Partition,
    /// It is cut off, and its daemon crashes and restarts meanwhile.
    CrashInPartition,
    /// It is cut off, and its engine hangs.
    HangInPartition,
    /// Its daemon crashes at each start.
    CrashLoop,
    /// Its daemon stands still.
    FrozenDaemon,
    /// Another host loses power: the leader, unless that has the database.
    OtherHostLost,
    /// Its engine is killed, and the containers keep running.
    EngineKilled,
    /// Its engine hangs.
    EngineHangs,
    /// Its engine is stopped with the containers.
    EngineStopped,
    /// It is drained, and then switched off.
    Drain,
    /// The deployment is stopped, and then the host is switched off.
    DeploymentStopped,
    /// It is shut down in good order.
    Shutdown,
    /// All hosts are shut down in some order, and it returns last.
    ClusterShutdown,
    /// Its daemon is stopped.
    DaemonStopped,
    /// Its daemon restarts, as in an upgrade.
    DaemonRestart,
}

impl Incident {
    /// All incidents.
    pub const ALL: [Self; 16] = [
        Self::PowerLoss,
        Self::Partition,
        Self::CrashInPartition,
        Self::HangInPartition,
        Self::CrashLoop,
        Self::FrozenDaemon,
        Self::OtherHostLost,
        Self::EngineKilled,
        Self::EngineHangs,
        Self::EngineStopped,
        Self::Drain,
        Self::DeploymentStopped,
        Self::Shutdown,
        Self::ClusterShutdown,
        Self::DaemonStopped,
        Self::DaemonRestart,
    ];

    pub(super) fn draw(rng: &mut StdRng) -> Self {
        *Self::ALL.choose(rng).expect("there are incidents")
    }

    /// Returns whether the host has no chance to send its last writes.
    pub(super) fn may_lose_writes(self) -> bool {
        matches!(
            self,
            Self::PowerLoss
                | Self::Partition
                | Self::CrashInPartition
                | Self::HangInPartition
                | Self::CrashLoop
                | Self::FrozenDaemon
        )
    }

    /// Returns whether another node must take over if it lasts.
    pub(super) fn must_fail_over(self) -> bool {
        // A watchdog ends the freeze of a daemon.
        let loses_node = self.may_lose_writes() && self != Self::FrozenDaemon;
        loses_node
            || matches!(
                self,
                Self::EngineKilled | Self::EngineHangs | Self::EngineStopped | Self::Shutdown
            )
    }

    /// Returns whether the database's container must outlive it, given the time that is left of
    /// its fence delay when it ends.
    pub(super) fn must_leave_running(self, has_time_left: bool) -> bool {
        match self {
            Self::DaemonStopped | Self::DaemonRestart => true,
            Self::Partition | Self::FrozenDaemon | Self::EngineKilled | Self::OtherHostLost => {
                has_time_left
            }
            _ => false,
        }
    }
}

impl FailoverRun {
    /// Lets an incident happen to a host, and ends it after some time.
    pub(super) async fn go_through(&mut self, incident: Incident, at: usize, time: Duration) {
        let node = host_name(at);
        let engine = self.site.cluster.host(at).engine().clone();
        let moment = time.mul_f64(self.rng.random());

        match incident {
            Incident::PowerLoss => self.switch_off_for(at, time).await,
            Incident::Partition | Incident::HangInPartition => {
                self.site.set_isolated(at, true);
                self.site.cluster.host(at).set_engine_hangs(incident == Incident::HangInPartition);
                self.pass(time).await;
                self.site.cluster.host(at).set_engine_hangs(false);
            }
            Incident::CrashInPartition => {
                self.site.set_isolated(at, true);
                self.pass(moment).await;
                self.fail_daemon(at).await;
                self.site.switch_on(at).await;
                self.pass(time - moment).await;
            }
            Incident::CrashLoop => {
                for _ in 0..=time.as_secs() / RESTART_DELAY.as_secs() {
                    self.fail_daemon(at).await;
                }
            }
            Incident::FrozenDaemon => self.freeze_daemon(at, time).await,
            Incident::OtherHostLost => {
                let leader = self.site.cluster.leader().filter(|leader| *leader != at);
                self.switch_off_for(leader.unwrap_or((at + 1) % 3), time).await;
            }
            Incident::EngineKilled | Incident::EngineStopped => {
                if incident == Incident::EngineStopped {
                    engine.stop_engine();
                }
                engine.disconnect();
                self.pass(time).await;
                engine.reconnect();
            }
            Incident::EngineHangs => {
                self.site.cluster.host(at).set_engine_hangs(true);
                self.pass(time).await;
                self.site.cluster.host(at).set_engine_hangs(false);
            }
            Incident::Drain => {
                let drained =
                    self.site.client().set_availability(&node, Availability::Draining, true).await;
                drained.expect("the cluster is whole");
                self.pass(moment / 8).await;
                self.switch_off_for(at, time).await;
                let active =
                    self.site.client().set_availability(&node, Availability::Active, false).await;
                active.expect("the others have a quorum");
            }
            Incident::DeploymentStopped => self.stop_deployment_for(at, moment / 8, time).await,
            Incident::Shutdown => {
                self.site.cluster.shut_down_host(at).await;
                self.pass(time).await;
            }
            Incident::ClusterShutdown => self.shut_down_cluster(at, time).await,
            Incident::DaemonStopped => {
                self.site.cluster.stop(at).await;
                self.pass(time).await;
            }
            Incident::DaemonRestart => {
                self.site.cluster.stop_for_restart(at).await;
                self.pass(time).await;
            }
        }

        self.site.set_isolated(at, false);
        for host in self.site.hosts() {
            self.site.switch_on(host).await;
        }
    }

    async fn switch_off_for(&mut self, at: usize, time: Duration) {
        self.site.switch_off(at).await;
        self.pass(time).await;
    }

    /// Kills a daemon, and does what the unit does until the next start.
    async fn fail_daemon(&mut self, at: usize) {
        self.site.cluster.crash(at).await;
        let host = self.site.cluster.host(at);
        let killed = fence_after_failure(host.data_dir(), host.engine(), host.clock()).await;
        for container in killed.expect("the engine responds") {
            self.note(format_args!("  the service manager kills {container}"));
        }
        self.pass(RESTART_DELAY).await;
    }

    async fn freeze_daemon(&mut self, at: usize, time: Duration) {
        let (shortest, longest) = WATCHDOG_TIMEOUTS;
        let watchdog = self.site.cluster.node(at).expect("the cluster is whole").watchdog();
        let timeout = if self.has_watchdog {
            watchdog.probe().await.map_or(longest, |delay| delay.clamp(shortest, longest))
        } else {
            Duration::MAX
        };

        self.site.cluster.set_frozen(at, true);
        self.site.set_isolated(at, true);
        self.pass(time.min(timeout)).await;
        if time > timeout {
            self.note(format_args!("  the watchdog kills the daemon"));
            self.fail_daemon(at).await;
        }
        self.site.cluster.set_frozen(at, false);
    }

    async fn stop_deployment_for(&mut self, at: usize, delay: Duration, time: Duration) {
        let shop = "shop".parse().expect("the name is valid");
        self.site.client().stop(&shop).await.expect("the cluster is whole");
        self.pass(delay).await;
        self.switch_off_for(at, time).await;

        self.site.switch_on(at).await;
        self.wait_until(|run| run.site.is_whole()).await;
        self.site.client().start(&shop).await.expect("the cluster is whole");
    }

    async fn shut_down_cluster(&mut self, source: usize, time: Duration) {
        let first = self.rng.random_range(0..3);
        for host in (0..3).map(|step| (first + step) % 3) {
            self.site.cluster.shut_down_host(host).await;
            self.site.connect();
        }

        for host in self.site.hosts().filter(|host| *host != source) {
            self.site.switch_on(host).await;
        }
        self.pass(time).await;
    }
}
