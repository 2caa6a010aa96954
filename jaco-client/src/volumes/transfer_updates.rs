//! Receives the updates of one transfer across restarts and elections.

use std::time::Duration;

use jaco_model::{
    error::ErrorCode,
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

pub(super) struct TransferUpdates<'a> {
    client: &'a Client,
    id: &'a TransferId,
    stream: Option<Streaming<pb::VolumeTransfer>>,
}

impl<'a> TransferUpdates<'a> {
    pub(super) const fn new(client: &'a Client, id: &'a TransferId) -> Self {
        Self { client, id, stream: None }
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

            let outage = outage_began.get_or_insert_with(Instant::now).elapsed();
            if !is_outage(&error) || outage >= OUTAGE_TIMEOUT {
                return Err(error);
            }

            tracing::debug!(%error, transfer = %self.id, "cannot follow the transfer, retrying");
            sleep(delay_before(attempts)).await;
            attempts += 1;
        }
    }

    /// Waits for the next update. The first one is the transfer's current status.
    pub(super) async fn try_next(&mut self) -> Result<VolumeTransfer, Error> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => self.stream.insert(connect(self.client, self.id).await?),
        };
        let status = match stream.message().await {
            Ok(Some(transfer)) => return transfer.try_into().map_err(Error::answer),
            Ok(None) => Status::unavailable("the stream ended"),
            Err(status) => status,
        };

        let error = Error::from(status);
        self.stream = None;
        if error.is_transient() {
            self.client.inner.disconnect().await;
        }
        Err(error)
    }
}

async fn connect(client: &Client, id: &TransferId) -> Result<Streaming<pb::VolumeTransfer>, Error> {
    let request = pb::WatchTransferRequest { id: id.to_string() };
    let watch = |c, r| async move { TransferProgressClient::new(c).watch(r).await };
    client.call(Idempotent::Yes, &request, watch).await
}

/// Returns whether an error can pass.
fn is_outage(error: &Error) -> bool {
    // A node that stops can also break off a TLS handshake.
    error.is_transient()
        || matches!(error, Error::Timeout { .. } | Error::Tls { .. })
        || matches!(error.code(), Some(ErrorCode::QuorumLost | ErrorCode::RateLimited))
}
