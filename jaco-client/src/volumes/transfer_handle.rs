//! The calls for one transfer, as methods of a handle.

use std::{ops::Deref, time::Duration};

use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{TransferId, TransferKind, VolumeRef, VolumeTransfer},
};

use super::transfer_updates::TransferUpdates;
use crate::{Client, Error};

/// Time limit of [`TransferHandle::wait`]. Large volumes take hours.
const WAIT_TIMEOUT: Duration = Duration::from_hours(24);

/// A transfer by its id, from [`Client::transfer`] or from a call that has started it.
///
/// The transfer runs in the cluster, so dropping the handle or a wait does not cancel it. The
/// cluster remembers the last 100 transfers that have ended. For any other id, calls fail with the
/// subcode `transfer_not_found`.
#[derive(Debug, Clone)]
pub struct TransferHandle {
    client: Client,
    id: TransferId,
}

/// # Handles of transfers
impl Client {
    /// Returns a handle with the calls for one transfer. Makes no call.
    #[must_use]
    pub fn transfer(&self, id: impl Into<TransferId>) -> TransferHandle {
        TransferHandle { client: self.clone(), id: id.into() }
    }
}

impl TransferHandle {
    /// Returns the transfer's id.
    #[must_use]
    pub const fn id(&self) -> &TransferId {
        &self.id
    }

    /// Returns the transfer's current phase and progress.
    ///
    /// # Errors
    /// The subcode `transfer_not_found`.
    pub async fn status(&self) -> Result<VolumeTransfer, Error> {
        TransferUpdates::new(&self.client, &self.id).try_next().await
    }

    /// Waits at most 24 hours until the transfer has succeeded. Its services may still be starting
    /// then. The wait survives restarts and elections that take up to a minute.
    ///
    /// # Errors
    /// The subcode `transfer_aborted` with the reason, if the transfer fails or is cancelled.
    /// [`Error::TransferNotInTime`] if the time limit expires; the transfer continues then.
    pub async fn wait(&self) -> Result<VolumeTransfer, Error> {
        self.wait_at_most(WAIT_TIMEOUT).await
    }

    /// Waits like [`wait`](Self::wait), at most for this time.
    ///
    /// # Errors
    /// The same as [`wait`](Self::wait).
    pub async fn wait_at_most(&self, timeout: Duration) -> Result<VolumeTransfer, Error> {
        self.wait_with_progress(timeout, |_| ()).await
    }

    /// Waits like [`wait_at_most`](Self::wait_at_most), and calls `on_progress` about once or twice
    /// a second while the transfer runs.
    ///
    /// # Errors
    /// The same as [`wait`](Self::wait).
    pub async fn wait_with_progress(
        &self,
        timeout: Duration,
        on_progress: impl FnMut(&VolumeTransfer),
    ) -> Result<VolumeTransfer, Error> {
        match tokio::time::timeout(timeout, self.follow(on_progress)).await {
            Ok(result) => result,
            Err(_) => Err(Error::TransferNotInTime { id: self.id.clone(), after: timeout }),
        }
    }

    /// Cancels the transfer. Its services keep their data and their node.
    ///
    /// # Errors
    /// `conflict` once the transfer has switched to its copy, or has ended.
    pub async fn cancel(&self) -> Result<(), Error> {
        self.client.send_cancellation(self.id.as_str()).await
    }

    /// Waits without a time limit.
    pub(crate) async fn follow(
        &self,
        mut on_progress: impl FnMut(&VolumeTransfer),
    ) -> Result<VolumeTransfer, Error> {
        let mut updates = TransferUpdates::new(&self.client, &self.id);
        loop {
            let transfer = updates.next().await?;
            if transfer.has_succeeded() {
                return Ok(transfer);
            }
            if transfer.has_ended() {
                return Err(describe_failure(&transfer).into());
            }
            on_progress(&transfer);
        }
    }
}

fn describe_failure(transfer: &VolumeTransfer) -> ApiError {
    let verb = match transfer.kind {
        TransferKind::Backup => "back up",
        TransferKind::Failover => "fail over",
        other => other.as_str(),
    };
    let volumes = VolumeRef::join(&transfer.volumes);
    let reason = transfer.reason.as_deref().unwrap_or_default();

    let message = format!("cannot {verb} {volumes}: {reason}");
    ApiError::from_subcode(ErrorSubcode::TransferAborted, message)
}

/// A transfer that the cluster has accepted. It dereferences to the transfer's handle.
#[derive(Debug, Clone)]
pub struct StartedTransfer {
    handle: TransferHandle,
    accepted: VolumeTransfer,
}

impl StartedTransfer {
    pub(super) fn new(client: &Client, accepted: VolumeTransfer) -> Self {
        Self { handle: client.transfer(accepted.transfer_id()), accepted }
    }

    /// Returns the transfer as the cluster has accepted it, with its nodes, volumes and estimates.
    #[must_use]
    pub const fn accepted(&self) -> &VolumeTransfer {
        &self.accepted
    }
}

impl Deref for StartedTransfer {
    type Target = TransferHandle;

    fn deref(&self) -> &TransferHandle {
        &self.handle
    }
}
