//! The incidents of a run, and the planned work before and during them.

use std::time::Duration;

use jaco_client::{MoveOptions, VolumeBackupOptions};
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::Availability;
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use super::{
    ReportsRun, VOLUME,
    application::Defect,
    project::{DEPLOYMENT, NEIGHBOUR, Release, write_neighbour},
};
use crate::{
    fault::{FaultKind, UNTIL_REPAIRED},
    invariants::Checked,
    workloads::named,
};

/// Something that goes wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Incident {
    /// A service has a defect until a person corrects its cause.
    Defect(&'static str, Defect),
    /// The containers of `web` hang until they are replaced.
    Hang,
    /// A release has a defect.
    BadRelease(Defect),
    /// A release names an image that does not exist.
    BadTag,
    /// Each run of a scheduled service fails until a person corrects its cause.
    FailingRuns,
    /// A host is cut off from the others until a person connects it.
    Partition,
    /// The leader's host is off until a person switches it on.
    LeaderLost,
    /// The database's host is gone for good.
    DataHostLost,
}

/// What an operator does on an ordinary day, and may try during an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Deploys a good release.
    Deploy,
    /// Restarts `web`.
    Restart,
    /// Restarts the database.
    RestartDatabase,
    /// Transfers the leadership.
    Election,
    /// Drains a node without data, and activates it again.
    Drain,
    /// Backs up the database.
    Backup,
    /// Moves the database.
    Move,
    /// Changes the number of replicas of `web`, in the cluster and in the files.
    Scale,
    /// Stops the shop for longer than an outage may last, and starts it again.
    StopAndStart,
    /// Deploys another site, and deletes it, perhaps while it is still starting.
    DeleteNeighbour,
}

impl Incident {
    /// All incidents.
    pub const ALL: [Self; 15] = [
        Self::Defect("web", Defect::Crash),
        Self::Defect("web", Defect::OutOfMemory),
        Self::Defect("web", Defect::Unhealthy),
        Self::Defect("web", Defect::Errors),
        Self::Defect("db", Defect::Crash),
        Self::Defect("db", Defect::Errors),
        Self::Hang,
        Self::BadRelease(Defect::Crash),
        Self::BadRelease(Defect::Unhealthy),
        Self::BadRelease(Defect::Errors),
        Self::BadTag,
        Self::FailingRuns,
        Self::Partition,
        Self::LeaderLost,
        Self::DataHostLost,
    ];

    /// Returns the work that does not remove its cause.
    pub(super) fn list_futile_work(self) -> &'static [Work] {
        match self {
            Self::Defect(..) | Self::FailingRuns => {
                &[Work::Restart, Work::Deploy, Work::Election, Work::Scale]
            }
            Self::BadRelease(_) | Self::BadTag => &[Work::Restart, Work::Election, Work::Scale],
            Self::Hang => &[Work::Election],
            Self::Partition | Self::LeaderLost | Self::DataHostLost => &[Work::Restart],
        }
    }

    /// Returns words that its problem must contain.
    pub(super) fn describe_cause(self) -> &'static str {
        match self {
            Self::Defect(_, Defect::Crash) | Self::BadRelease(Defect::Crash) => {
                "exited with code 1"
            }
            Self::Defect(_, Defect::OutOfMemory) | Self::BadRelease(Defect::OutOfMemory) => {
                "memory"
            }
            Self::Defect(_, Defect::Unhealthy)
            | Self::BadRelease(Defect::Unhealthy)
            | Self::Hang => "health",
            Self::Defect(_, Defect::Errors) | Self::BadRelease(Defect::Errors) => "requests",
            Self::BadTag => "not found",
            Self::FailingRuns => "has failed its last run",
            Self::Partition | Self::LeaderLost | Self::DataHostLost => "is down",
        }
    }
}

impl Work {
    /// All kinds of work.
    pub const ALL: [Self; 10] = [
        Self::Deploy,
        Self::Restart,
        Self::RestartDatabase,
        Self::Election,
        Self::Drain,
        Self::Backup,
        Self::Move,
        Self::Scale,
        Self::StopAndStart,
        Self::DeleteNeighbour,
    ];

    pub(super) fn draw(all: &[Self], rng: &mut StdRng) -> Self {
        *all.choose(rng).expect("there is work")
    }
}

impl ReportsRun<'_> {
    pub(super) fn find_data_host(&self) -> usize {
        self.own.database.history().server.as_ref().expect("the database runs").0
    }

    /// Begins an incident.
    pub(super) async fn begin(&mut self, incident: Incident) -> Checked {
        match incident {
            Incident::Defect(service, defect) => {
                self.own.application.truth().defects.insert(service, defect);
            }
            Incident::Hang => {
                let containers = self.own.application.list_containers("web");
                self.own.application.truth().hung.extend(
                    containers.into_iter().map(|container| (container.host, container.seen.id)),
                );
            }
            Incident::BadRelease(defect) => {
                self.own.application.truth().bad_releases.insert("bad".to_owned(), defect);
                self.apply(Release::Bad).await.expect("the cluster is whole");
            }
            Incident::BadTag => self.apply(Release::Mistyped).await.expect("the cluster is whole"),
            Incident::FailingRuns => {
                self.own.application.truth().defects.insert("report", Defect::Crash);
            }
            Incident::Partition => {
                let host = self.own.rng.random_range(self.world.site.hosts());
                self.world.inject(FaultKind::Unplugged.on(host, UNTIL_REPAIRED)).await?;
            }
            Incident::LeaderLost => {
                let leader = self.world.site.cluster.leader().expect("the cluster is whole");
                self.world.inject(FaultKind::PowerLoss.on(leader, UNTIL_REPAIRED)).await?;
            }
            Incident::DataHostLost => {
                let host = self.find_data_host();
                self.world.inject(FaultKind::PowerLoss.on(host, UNTIL_REPAIRED)).await?;
            }
        }
        Ok(())
    }

    /// Does what only a person can do about an incident.
    pub(super) async fn remove_cause(&mut self, incident: Incident) {
        self.own.application.truth().defects.clear();
        if incident != Incident::DataHostLost {
            self.world.end_all_faults().await;
        }
    }

    /// Starts some work. The cluster may refuse it, for example during a rollout.
    pub(super) async fn work(&mut self, work: Work) -> Checked {
        let client = self.client();
        let shop = named(DEPLOYMENT);
        let result = match work {
            Work::Deploy => {
                self.own.last_good += 1;
                self.apply(Release::Good(self.own.last_good)).await
            }
            Work::Restart => client.restart(&shop, &[named("web")]).await.map(drop),
            Work::RestartDatabase => client.restart(&shop, &[named("db")]).await.map(drop),
            Work::Election => client.transfer_leader(None).await.map(drop),
            Work::Backup => {
                client.volume(VOLUME).start_backup(&VolumeBackupOptions::new()).await.map(drop)
            }
            Work::Move => client.volume(VOLUME).start_move(&MoveOptions::new()).await.map(drop),
            Work::Scale => {
                self.own.project.replicas = self.own.project.replicas % 3 + 1;
                client
                    .scale(&shop, &[(named("web"), self.own.project.replicas)].into())
                    .await
                    .map(drop)
            }
            Work::StopAndStart => {
                self.own.application.truth().is_stopped = true;
                let stopped = client.stop(&shop).await;
                self.pass(Duration::from_secs(65)).await?;
                self.own.application.truth().is_stopped = false;
                stopped.and(client.start(&shop).await).map(drop)
            }
            Work::DeleteNeighbour => {
                let applied = client.apply(write_neighbour()).await;
                let lifetime = Duration::from_millis(self.own.rng.random_range(0..10_000));
                self.pass(lifetime).await?;
                applied.and(client.delete(&named(NEIGHBOUR), true).await).map(drop)
            }
            Work::Drain => {
                let hosts = self.world.site.hosts().len();
                let node = host_name(
                    (self.find_data_host() + self.own.rng.random_range(1..hosts)) % hosts,
                );
                let drained = client.set_availability(&node, Availability::Draining, false).await;
                self.pass(Duration::from_secs(10)).await?;
                let activated = client.set_availability(&node, Availability::Active, false).await;
                drained.and(activated).map(drop)
            }
        };
        self.note(format_args!("{work:?}: {:?}", result.map_err(|error| error.to_string())));
        Ok(())
    }
}
