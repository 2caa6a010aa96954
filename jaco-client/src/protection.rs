//! Shows what the loss of hosts would cost, and turns backups on.

use std::fmt;

use jaco_model::{
    model::{BackupTarget, DeploymentName, Drill, Exposure, FileKind},
    pb::{self, protection_client::ProtectionClient},
};

use crate::{Client, Error, ScheduledBackup, SetFile, retry::Idempotent};

/// The secret for an access key, unless the cluster has one already.
const SECRET_NAME: &str = "jaco-backup-store";
/// A pattern that no deployment matches, because names have no parentheses.
const NO_DEPLOYMENT: &str = "(none)";
/// The settings with the schedules, and their values for nightly backups. The state comes last, so
/// that its backup lists the volume backups.
const NIGHTLY: [(&str, &str); 2] =
    [("volume_backup_schedule", "0 3 * * *"), ("backup_schedule", "30 3 * * *")];

/// The options of [`Client::protect`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct ProtectOptions {
    access_key: Option<Vec<u8>>,
}

impl ProtectOptions {
    /// Returns the options that keep the cluster's access key.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the key of a bucket: `<access key>:<secret key>`, or an environment file of AWS.
    #[must_use]
    pub fn with_access_key(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.access_key = Some(key.into());
        self
    }
}

impl fmt::Debug for ProtectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProtectOptions").finish_non_exhaustive()
    }
}

/// # Protection
impl Client {
    /// Returns what would be lost if a node died now, and if all did.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn exposure(&self) -> Result<Exposure, Error> {
        let response = self
            .call(Idempotent::Yes, &pb::AssessRequest {}, |c, r| async move {
                ProtectionClient::new(c).assess(r).await
            })
            .await?;
        response.try_into().map_err(Error::answer)
    }

    /// Tests a target from every node, and then sends the backups of all volumes and of the
    /// cluster's state there. They run each night, unless they have a schedule already.
    ///
    /// The first backups of the volumes start immediately; [`back_up_cluster`](Self::back_up_cluster)
    /// backs up the state.
    ///
    /// # Errors
    /// `backup_failed` if a node cannot use the target, or `recovery_key_missing`. Nothing has
    /// changed then.
    pub async fn protect(
        &self,
        target: &BackupTarget,
        options: &ProtectOptions,
    ) -> Result<(), Error> {
        let ProtectOptions { access_key } = options;
        let target = target.to_string();
        let request =
            pb::TryTargetRequest { target: target.clone(), access_key: access_key.clone() };
        self.call(Idempotent::Yes, &request, |c, r| async move {
            ProtectionClient::new(c).try_target(r).await
        })
        .await?;

        let settings = self.settings().await?;
        let read = |key: &str| settings.get(key).map(String::as_str).filter(|set| !set.is_empty());
        let mut wanted = Vec::new();
        if let Some(key) = access_key {
            let name = read("backup_credentials").unwrap_or(SECRET_NAME);
            self.store_access_key(name, key).await?;
            wanted.push(("backup_credentials", name));
        }
        wanted.extend([("volume_backup_target", &*target), ("backup_target", &*target)]);
        wanted.extend(NIGHTLY.into_iter().filter(|(key, _)| read(key).is_none()));

        for (key, value) in wanted {
            if read(key) != Some(value) {
                self.set_setting(key, value).await?;
            }
        }
        Ok(())
    }

    async fn store_access_key(&self, name: &str, key: &[u8]) -> Result<(), Error> {
        // The operator has chosen who may read another secret.
        let deployments =
            if name == SECRET_NAME { vec![NO_DEPLOYMENT.to_owned()] } else { Vec::new() };
        let name = name.parse().map_err(Error::answer)?;

        let secret = SetFile { kind: FileKind::Secret, name, content: key.to_vec(), deployments };
        self.set_file(&secret).await?;
        Ok(())
    }

    /// Queues a drill of these deployments, or of all that have data. A drill restores the newest
    /// backups into an isolated copy, waits until its services are healthy, and removes it.
    /// [`exposure`](Self::exposure) has its stage and its result.
    ///
    /// # Errors
    /// `deployment_not_found`, or `validation_failed` for a deployment without volumes.
    pub async fn start_drills(&self, deployments: &[DeploymentName]) -> Result<Vec<Drill>, Error> {
        let deployments = deployments.iter().map(ToString::to_string).collect();
        let response = self
            .call(Idempotent::Yes, &pb::StartDrillsRequest { deployments }, |c, r| async move {
                ProtectionClient::new(c).start_drills(r).await
            })
            .await?;
        response.drills.into_iter().map(|drill| drill.try_into().map_err(Error::answer)).collect()
    }

    /// Writes a backup of the cluster's state to its target now. It counts towards `backup_keep`.
    ///
    /// # Errors
    /// `backup_failed`, also if `backup_target` is not set.
    pub async fn back_up_cluster(&self) -> Result<ScheduledBackup, Error> {
        let written = self
            .call(Idempotent::No, &pb::BackUpClusterRequest {}, |c, r| async move {
                ProtectionClient::new(c).back_up_cluster(r).await
            })
            .await?;
        Ok(written.into())
    }
}
