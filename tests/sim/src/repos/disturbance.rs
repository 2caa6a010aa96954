//! The faults and the planned work that meet a commit on its way.

use std::time::Duration;

use jaco_client::SyncOptions;
use jaco_engine::testing::cluster::host_name;
use jaco_git::testing::FakeOperation;
use jaco_model::model::Availability;

use super::RepoSite;

/// Something that happens to the cluster, and then ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Disturbance {
    LeaderLost,
    LeaderCutOff,
    LeaderHandsOver,
    BuilderLost,
    BuilderDrained,
    PowerFailure,
    ForgeFails(FakeOperation),
    Restore,
}

impl Disturbance {
    pub(super) const ALL: [Self; 10] = [
        Self::LeaderLost,
        Self::LeaderCutOff,
        Self::LeaderHandsOver,
        Self::BuilderLost,
        Self::BuilderDrained,
        Self::PowerFailure,
        Self::ForgeFails(FakeOperation::List),
        Self::ForgeFails(FakeOperation::Fetch),
        Self::ForgeFails(FakeOperation::Report),
        Self::Restore,
    ];
}

impl RepoSite {
    /// Disturbs the cluster for some time.
    pub async fn disturb(&mut self, disturbance: Disturbance, time: Duration) {
        let leader = self.site.cluster.leader().expect("the cluster is whole");
        let builder = self.stack("shop").builder.unwrap_or(host_name(leader));
        // The cluster may refuse planned work, for example while a database cannot move.
        match disturbance {
            Disturbance::LeaderLost => self.site.switch_off(leader).await,
            Disturbance::LeaderCutOff => self.site.set_isolated(leader, true),
            Disturbance::LeaderHandsOver => drop(self.site.client().transfer_leader(None).await),
            Disturbance::BuilderLost => self.site.switch_off(self.site.find_host(&builder)).await,
            Disturbance::BuilderDrained => {
                let _ = self
                    .site
                    .client()
                    .set_availability(&builder, Availability::Draining, false)
                    .await;
            }
            Disturbance::PowerFailure => {
                for at in self.site.hosts() {
                    self.site.switch_off(at).await;
                }
            }
            Disturbance::ForgeFails(operation) => self.forge.set_failing(Some(operation)),
            Disturbance::Restore => {
                Box::pin(self.restore()).await;
                let _ = self.site.client().sync_repo(&self.repo, &SyncOptions::new()).await;
            }
        }
        self.pass(time).await;

        self.forge.set_failing(None);
        for at in self.site.hosts() {
            self.site.set_isolated(at, false);
            self.site.switch_on(at).await;
        }
        if disturbance == Disturbance::BuilderDrained {
            let activated =
                self.site.client().set_availability(&builder, Availability::Active, false).await;
            activated.expect("the cluster has a quorum");
        }
        self.wait_until(|| self.site.is_whole()).await;
    }

    /// Restores the cluster from a new backup, and joins the other hosts.
    pub async fn restore(&mut self) {
        let backup = self.site.back_up_cluster().expect("the cluster is whole");
        self.site.restore_cluster(0, backup).await;
        self.wait_until(|| self.site.is_up(0)).await;
        for at in self.site.hosts().skip(1) {
            self.site.join(at).await.expect("the restored node leads");
        }
        self.wait_until(|| self.site.is_whole()).await;
    }
}
