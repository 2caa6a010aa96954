//! Backs up all volumes of a service, of an application or of the cluster.

use std::{collections::BTreeSet, time::Duration};

use jaco_api::model::{VolumeExposure, VolumeTransfer};
use jaco_client::{Client, VolumeBackupOptions};

use super::{
    follow::follow,
    report::{describe_backup_plan, describe_result, list_archived, print_warnings},
};
use crate::{args::target::Target, error::Error, output::Output};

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
    /// Starts a backup of each group of volumes in a scope that JACO can back up.
    pub(crate) async fn start(
        volumes: &[VolumeExposure],
        scope: &BackupScope,
        client: &Client,
        out: &Output,
    ) -> Self {
        let mut round = Self::default();
        let mut covered = BTreeSet::new();
        for own in volumes.iter().filter(|own| scope.includes(own) && own.limit.is_none()) {
            let id = &own.volume.id;
            if covered.contains(id) {
                continue;
            }

            match client.volume(id.as_str()).start_backup(&VolumeBackupOptions::new()).await {
                Ok(started) => {
                    let backup = started.accepted();
                    print_warnings(backup, out);
                    covered.extend(list_archived(backup).into_iter().map(|volume| volume.id));
                    round.transfers.push(backup.clone());
                }
                Err(error) => round.note_failure(id, &error, out),
            }
        }
        round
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
        for transfer in std::mem::take(&mut self.transfers) {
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
