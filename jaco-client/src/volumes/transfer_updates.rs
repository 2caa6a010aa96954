//! Receives the updates of one transfer across restarts and elections, from nodes of any version.

use std::time::Duration;

use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{TransferId, VolumeTransfer},
    pb::{self, transfer_progress_client::TransferProgressClient},
};
use tokio::time::{Instant, sleep};
use tonic::{Status, Streaming};

use crate::{
    Client, Error,
    retry::{Idempotent, delay_before},
};

/// The time for which errors that can pass are retried. It covers the restart of a node.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for which a node of 0.1.2 may lag behind the node that has accepted the transfer. Newer
/// nodes ask the leader before they report a transfer as unknown.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

enum UpdateSource {
    Disconnected,
    Stream(Box<Streaming<pb::VolumeTransfer>>),
    /// The node has version 0.1.2, which can only list all transfers.
    List {
        polls: u32,
    },
}

pub(super) struct TransferUpdates<'a> {
    client: &'a Client,
    id: &'a TransferId,
    source: UpdateSource,
}

impl<'a> TransferUpdates<'a> {
    pub(super) const fn new(client: &'a Client, id: &'a TransferId) -> Self {
        Self { client, id, source: UpdateSource::Disconnected }
    }

    /// Waits for the next update, and retries the errors that can pass.
    pub(super) async fn next(&mut self) -> Result<VolumeTransfer, Error> {
        let mut outage_began = None;
        let mut attempts = 0;
        loop {
            let error = match self.try_next().await {
                Ok(transfer) => return Ok(transfer),
                Err(error) => error,
            };

            let is_polling = matches!(self.source, UpdateSource::List { .. });
            let outage = outage_began.get_or_insert_with(Instant::now).elapsed();
            if outage >= choose_retry_time(&error, is_polling) {
                return Err(error);
            }

            tracing::debug!(%error, transfer = %self.id, "cannot follow the transfer, retrying");
            sleep(delay_before(attempts)).await;
            attempts += 1;
        }
    }

    /// Waits for the next update. The first one is the transfer's current status.
    pub(super) async fn try_next(&mut self) -> Result<VolumeTransfer, Error> {
        loop {
            match &mut self.source {
                UpdateSource::Disconnected => self.source = self.connect().await?,
                UpdateSource::Stream(stream) => {
                    let status = match stream.message().await {
                        Ok(Some(transfer)) => return transfer.try_into().map_err(Error::answer),
                        Ok(None) => Status::unavailable("the stream ended"),
                        Err(status) => status,
                    };

                    let error = Error::from(status);
                    self.source = UpdateSource::Disconnected;
                    if error.is_transient() {
                        self.client.inner.disconnect().await;
                    }
                    return Err(error);
                }
                UpdateSource::List { polls } => {
                    // Short transfers end after a few quick polls; then the delay reaches a second.
                    if *polls > 0 {
                        sleep(delay_before(*polls - 1)).await;
                    }
                    *polls += 1;
                    return find_in_list(self.client, self.id).await;
                }
            }
        }
    }

    async fn connect(&mut self) -> Result<UpdateSource, Error> {
        let request = pb::WatchTransferRequest { id: self.id.to_string() };
        let response = self.client.call(Idempotent::Yes, &request, |c, r| async move {
            TransferProgressClient::new(c).watch(r).await
        });

        match response.await {
            Ok(stream) => Ok(UpdateSource::Stream(Box::new(stream))),
            Err(error) if error.code() == Some(ErrorCode::VersionMismatch) => {
                Ok(UpdateSource::List { polls: 0 })
            }
            Err(error) => Err(error),
        }
    }
}

async fn find_in_list(client: &Client, id: &TransferId) -> Result<VolumeTransfer, Error> {
    let transfers = client.transfers().await?;
    transfers.into_iter().find(|transfer| transfer.id == id.as_str()).ok_or_else(|| {
        let message = format!("there is no transfer {id}");
        ApiError::from_subcode(ErrorSubcode::TransferNotFound, message).into()
    })
}

/// Returns the time for which an error is retried. It is zero for errors that cannot pass.
fn choose_retry_time(error: &Error, is_polling: bool) -> Duration {
    // A node that stops can also break off a TLS handshake.
    let is_outage = error.is_transient()
        || matches!(error, Error::Timeout { .. } | Error::Tls { .. })
        || matches!(error.code(), Some(ErrorCode::QuorumLost | ErrorCode::RateLimited));

    if is_outage {
        OUTAGE_TIMEOUT
    } else if is_polling && error.subcode() == Some(ErrorSubcode::TransferNotFound) {
        CATCH_UP_TIMEOUT
    } else {
        Duration::ZERO
    }
}
