//! Backups of the cluster.

pub(super) mod schedule;

use std::{io, time::Duration};

use jaco_model::{
    model::BackupRecipient,
    pb::{self, backups_client::BackupsClient},
};

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, retry::Idempotent};

/// Time limit for a backup, unless the client has another one.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(300);

/// The options of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupOptions {
    /// Public halves of recovery keys that open this backup, besides those of the setting `recovery_key`.
    pub recipients: Vec<BackupRecipient>,
    /// Takes the state that the node has, although no leader confirms it. For a cluster that has lost its majority.
    pub stale: bool,
}

/// # Backups
impl Client {
    /// Takes a backup of the cluster, and passes the archive to `write` in pieces. Returns its length. The whole backup
    /// must finish within the client's time limit for a call, or within five minutes if it has none.
    ///
    /// After an error, what was written so far is incomplete. The end of an archive shows that nothing is missing:
    /// `jaco_backup::check_archive` checks it.
    ///
    /// # Errors
    /// `recovery_key_missing` if nobody could open the backup, `no_leader`, [`Error::Write`] if `write` fails.
    pub async fn backup(
        &self,
        options: &BackupOptions,
        mut write: impl FnMut(&[u8]) -> io::Result<()> + Send,
    ) -> Result<u64, Error> {
        let after = self.inner.timeout.unwrap_or(BACKUP_TIMEOUT);
        let request = pb::BackupRequest {
            recipients: options.recipients.iter().map(ToString::to_string).collect(),
            stale: options.stale,
        };
        let receiving = async {
            let mut pieces = self
                .call(Idempotent::Yes, &request, |c, r| async move {
                    BackupsClient::new(c).max_decoding_message_size(MAX_MESSAGE_BYTES).take(r).await
                })
                .await?;
            let mut bytes = 0;
            while let Some(piece) = pieces.message().await? {
                write(&piece.data).map_err(|source| Error::Write { source })?;
                bytes += piece.data.len() as u64;
            }
            Ok(bytes)
        };
        tokio::time::timeout(after, receiving).await.unwrap_or(Err(Error::Timeout { after }))
    }
}
