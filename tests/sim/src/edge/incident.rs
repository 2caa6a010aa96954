//! Lets things happen to the holder of the floating address.

use std::time::Duration;

use jaco_engine::testing::cluster::host_name;
use jaco_model::model::Availability;
use rand::{rngs::StdRng, seq::IndexedRandom as _};

use super::EdgeRun;

/// Something that happens to the holder, unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Incident {
    /// It loses power.
    PowerLoss,
    /// It is cut off from the other hosts and from the clients.
    Partition,
    /// It is cut off from the cluster, but stays on the network of the address.
    ClusterPartition,
    /// No host reaches another, but all stay on the network of the address.
    ClusterSplit,
    /// Its daemon is killed.
    KilledDaemon,
    /// Its daemon stands still.
    FrozenDaemon,
    /// Another host loses power: the leader, unless that is the holder.
    OtherHostLost,
    /// Another host is cut off, and finds the address vacant on its side.
    OtherHostCutOff,
    /// All other hosts lose power.
    QuorumLost,
    /// It loses power, and so do all other hosts but one.
    LostWithQuorum,
    /// It loses power and is removed, and then returns with its old state.
    RemovedNodeReturns,
    /// It is drained.
    Drain,
    /// It is shut down in good order.
    Shutdown,
    /// All daemons restart in turn, as in an upgrade.
    RollingRestart,
    /// Another program keeps overwriting the DNS records.
    RecordsOverwritten,
    /// The cluster is restored from a backup.
    Restore,
}

impl Incident {
    /// All incidents.
    pub const ALL: [Self; 16] = [
        Self::PowerLoss,
        Self::Partition,
        Self::ClusterPartition,
        Self::ClusterSplit,
        Self::KilledDaemon,
        Self::FrozenDaemon,
        Self::OtherHostLost,
        Self::OtherHostCutOff,
        Self::QuorumLost,
        Self::LostWithQuorum,
        Self::RemovedNodeReturns,
        Self::Drain,
        Self::Shutdown,
        Self::RollingRestart,
        Self::RecordsOverwritten,
        Self::Restore,
    ];

    pub(super) fn draw(rng: &mut StdRng) -> Self {
        *Self::ALL.choose(rng).expect("there are incidents")
    }

    pub(super) fn allowed_outage(self) -> Duration {
        match self {
            Self::ClusterSplit
            | Self::OtherHostLost
            | Self::QuorumLost
            | Self::Drain
            | Self::Shutdown
            | Self::RecordsOverwritten
            | Self::RollingRestart => Duration::ZERO,
            // A host that is about to give way may have made the last announcement.
            Self::ClusterPartition | Self::OtherHostCutOff => Duration::from_secs(1),
            Self::PowerLoss
            | Self::Partition
            | Self::KilledDaemon
            | Self::FrozenDaemon
            | Self::RemovedNodeReturns => Duration::from_secs(6),
            Self::LostWithQuorum => Duration::from_secs(12),
            Self::Restore => Duration::MAX,
        }
    }

    /// Returns whether the holder must leave the DNS records if it lasts.
    pub(super) fn must_change_records(self) -> bool {
        matches!(
            self,
            Self::PowerLoss
                | Self::Partition
                | Self::ClusterPartition
                | Self::KilledDaemon
                | Self::FrozenDaemon
                | Self::RemovedNodeReturns
                | Self::Drain
                | Self::Shutdown
        )
    }
}

impl EdgeRun {
    pub(super) async fn begin(&mut self, incident: Incident, holder: usize) {
        let next = (holder + 1) % self.site.hosts().len();
        let other = self.site.cluster.leader().filter(|at| *at != holder).unwrap_or(next);

        match incident {
            Incident::PowerLoss => self.switch_off(holder).await,
            Incident::Partition => self.cut_off(holder),
            Incident::ClusterPartition => self.site.set_isolated(holder, true),
            Incident::ClusterSplit => {
                self.site.hosts().for_each(|at| self.site.set_isolated(at, true));
            }
            Incident::KilledDaemon => {
                self.visitor.set_dead_daemon(Some(holder));
                self.site.cluster.crash(holder).await;
            }
            Incident::FrozenDaemon => {
                self.visitor.set_dead_daemon(Some(holder));
                self.lan.set_frozen([holder]);
                self.site.set_isolated(holder, true);
            }
            Incident::OtherHostLost => self.switch_off(other).await,
            Incident::OtherHostCutOff => self.cut_off(other),
            Incident::QuorumLost => self.switch_off_all_but(holder).await,
            Incident::LostWithQuorum => self.switch_off_all_but(next).await,
            Incident::RemovedNodeReturns => self.remove_and_return(holder).await,
            Incident::Drain => self.set_availability(holder, Availability::Draining).await,
            Incident::Shutdown => {
                self.site.cluster.shut_down_host(holder).await;
                self.lan.switch_off(holder);
            }
            Incident::RollingRestart => self.restart_all().await,
            Incident::RecordsOverwritten => {
                for _ in 0..5 {
                    self.overwrite_records().await;
                    self.pass(Duration::from_secs(30)).await;
                }
            }
            Incident::Restore => {
                let backup = self.site.back_up_cluster().expect("the cluster is whole");
                self.site.restore_cluster(holder, backup).await;
                self.site.hosts().for_each(|at| self.lan.switch_off(at));
                self.wait_until(async || self.site.is_up(holder)).await;
            }
        }
    }

    pub(super) async fn end(&mut self, incident: Incident, holder: usize) {
        self.lan.set_cut_off([]);
        self.lan.set_frozen([]);
        for at in self.site.hosts() {
            self.site.set_isolated(at, false);
            self.site.switch_on(at).await;
        }
        self.visitor.set_dead_daemon(None);

        match incident {
            Incident::Drain => self.set_availability(holder, Availability::Active).await,
            Incident::RemovedNodeReturns => self.site.join(holder).await.expect("it was removed"),
            // The problem lasts until the rival's next change is overdue.
            Incident::RecordsOverwritten => self.pass(Duration::from_mins(2)).await,
            Incident::Restore => {
                for at in self.site.hosts().filter(|at| *at != holder) {
                    self.site.join(at).await.expect("the restored node leads");
                }
                self.configure().await;
            }
            _ => {}
        }
    }

    fn cut_off(&mut self, at: usize) {
        self.site.set_isolated(at, true);
        self.lan.set_cut_off([at]);
    }

    async fn switch_off(&mut self, at: usize) {
        self.site.switch_off(at).await;
        self.lan.switch_off(at);
    }

    async fn switch_off_all_but(&mut self, survivor: usize) {
        for at in self.site.hosts().filter(|at| *at != survivor) {
            self.switch_off(at).await;
        }
    }

    async fn set_availability(&self, at: usize, availability: Availability) {
        let set = self.site.client().set_availability(&host_name(at), availability, false).await;
        set.expect("the cluster is whole");
    }

    async fn remove_and_return(&mut self, at: usize) {
        self.switch_off(at).await;
        let name = host_name(at);
        self.wait_until(async || self.site.client().remove_node(&name, true).await.is_ok()).await;
        self.wait_until(async || !self.site.is_listed(at)).await;

        // Its containers and routes are outdated, so it must not get any client.
        self.visitor.set_dead_daemon(Some(at));
        self.site.switch_on(at).await;
    }

    async fn restart_all(&mut self) {
        for at in self.site.hosts() {
            self.site.cluster.stop_for_restart(at).await;
            self.visitor.set_dead_daemon(Some(at));
            self.pass(Duration::from_secs(1)).await;
            self.site.switch_on(at).await;
            self.visitor.set_dead_daemon(None);
            self.wait_until(async || self.site.is_whole()).await;
        }
    }
}
