//! Backs up all volumes of a service, of an application or of the cluster.

use std::time::Duration;

use jaco_client::{Client, VolumeBackupOptions};
use jaco_model::model::{VolumeExposure, VolumeTransfer};

use super::{
    follow::follow,
    report::{describe_backup_plan, describe_result, list_archived, print_warnings},
};
use crate::{args::target::Target, error::Error, output::Output};

/// The time in which a node starts a backup that has become due.
const SCHEDULE_DELAY: Duration = Duration::from_secs(1);

/// The volumes that a command backs up.
pub(crate) enum BackupScope {
    /// Those of a deployment, or of one of its services.
    Of(Target),
    Everything,
}

impl BackupScope {
    /// Returns whether it includes a volume. Those that no service uses have not changed.
    pub(super) fn includes(&self, exposure: &VolumeExposure) -> bool {
        match self {
            Self::Of(target) if target.service.is_some() => {
                exposure.services.contains(&target.to_string())
            }
            Self::Of(target) if target.deployment != exposure.volume.deployment => false,
            _ => !exposure.services.is_empty(),
        }
    }
}

/// The backups of one command. A volume that fails does not keep the others from theirs.
#[derive(Default)]
pub(crate) struct BackupRound {
    /// The backups that have started or succeeded.
    pub(super) transfers: Vec<VolumeTransfer>,
    /// The ids of the volumes whose backups have failed.
    failed: Vec<String>,
}

impl BackupRound {
    /// Follows the backups that the schedule starts, until it starts no more. The `earlier`
    /// transfers are not among them.
    pub(crate) async fn follow_schedule(
        &mut self,
        earlier: &[VolumeTransfer],
        client: &Client,
        out: &Output,
    ) -> Result<(), Error> {
        loop {
            tokio::time::sleep(SCHEDULE_DELAY).await;
            let mut started = client.transfers().await?;
            started.retain(|transfer| {
                transfer.kind.is_backup()
                    && earlier.iter().all(|other| other.id != transfer.id)
                    && !list_archived(transfer).iter().all(|volume| self.covers(&volume.id))
            });
            if started.is_empty() {
                return Ok(());
            }

            for transfer in started {
                self.follow(transfer, None, client, out).await?;
            }
        }
    }

    /// Returns whether a volume has had its turn.
    fn covers(&self, id: &str) -> bool {
        let mut started = self.transfers.iter().flat_map(list_archived);
        started.any(|volume| volume.id == id) || self.failed.iter().any(|failed| failed == id)
    }

    /// Starts a backup of each group of volumes in a scope that JACO can back up, unless the round
    /// has one.
    pub(crate) async fn start(
        &mut self,
        volumes: &[VolumeExposure],
        scope: &BackupScope,
        client: &Client,
        out: &Output,
    ) {
        for own in volumes.iter().filter(|volume| scope.includes(volume) && volume.limit.is_none())
        {
            let id = &own.volume.id;
            if self.covers(id) {
                continue;
            }

            match client.volume(id.as_str()).start_backup(&VolumeBackupOptions::new()).await {
                Ok(started) => {
                    let backup = started.accepted();
                    print_warnings(backup, out);
                    self.transfers.push(backup.clone());
                }
                Err(error) => self.note_failure(id, &error, out),
            }
        }
    }

    fn note_failure(&mut self, id: &str, error: &jaco_client::Error, out: &Output) {
        out.warn(&format!("cannot back up {id}: {error}"));
        self.failed.push(id.to_owned());
    }

    /// Follows the backups one after another, each for at most `limit`.
    ///
    /// # Errors
    /// The wait has ended before a backup did.
    pub(crate) async fn wait(
        &mut self,
        limit: Option<Duration>,
        client: &Client,
        out: &Output,
    ) -> Result<(), Error> {
        let open: Vec<_> =
            self.transfers.extract_if(.., |transfer| !transfer.has_succeeded()).collect();
        for transfer in open {
            self.follow(transfer, limit, client, out).await?;
        }
        Ok(())
    }

    async fn follow(
        &mut self,
        transfer: VolumeTransfer,
        limit: Option<Duration>,
        client: &Client,
        out: &Output,
    ) -> Result<(), Error> {
        out.say(&describe_backup_plan(&transfer));
        match follow(&transfer, limit, client, out).await {
            Ok(done) => {
                out.say(&describe_result(&done));
                self.transfers.push(done);
            }
            Err(Error::Client(error)) => {
                for volume in list_archived(&transfer) {
                    self.note_failure(&volume.id, &error, out);
                }
            }
            Err(other) => return Err(other),
        }
        Ok(())
    }

    /// Fails if a backup has.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let Some(first) = self.failed.first() else { return Ok(()) };
        Err(Error::refused(
            format!("there is no new backup of {}", self.failed.join(", ")),
            format!("remove the cause, and run `jaco volume backup {first} --wait`"),
        ))
    }
}
