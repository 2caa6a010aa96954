//! `jaco.v1.TransferProgress`.

use std::{sync::Arc, time::Duration};

use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    pb::{self, transfer_progress_server::TransferProgress},
};
use jaco_raft::watch::StateWatch;
use jaco_state::state::{State, Transfer};
use tonic::{Request, Response, Status};

use super::transfers::{TransferService, add_progress, is_visible};
use crate::{
    admission::VisibleDeployments,
    rpc::{
        Api,
        transport::{
            gate::caller,
            stream::{Answers, Gone, StreamClient, answers},
        },
    },
};

/// The time between two updates while a transfer stays in its phase.
const UPDATE_INTERVAL: Duration = Duration::from_millis(500);

#[tonic::async_trait]
impl TransferProgress for TransferService {
    type WatchStream = Answers<pb::VolumeTransfer>;

    async fn watch(
        &self,
        request: Request<pb::WatchTransferRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let id = request.into_inner().id;
        let membership = self.0.membership()?;
        let states = membership.state.subscribe();
        let mut follower = TransferFollower { api: Arc::clone(&self.0), states, id, visible };

        // Another node may have accepted the transfer a moment ago. After this node has caught up
        // with the leader, an unknown id is final, and the client need not retry it.
        if follower.find().is_err() {
            let index = membership.raft.read_index().await?;
            follower.states.wait_for_index(index).await.map_err(|_| shutting_down())?;
        }

        Ok(answers(&self.0, |client| Box::pin(follower.run(client))))
    }
}

fn shutting_down() -> ApiError {
    ApiError::new(ErrorCode::NoLeader, "this node is shutting down")
}

/// Sends the updates of one transfer to a client.
struct TransferFollower {
    api: Arc<Api>,
    states: StateWatch,
    id: String,
    visible: VisibleDeployments,
}

impl TransferFollower {
    /// Returns the transfer from the newest state. Another team's transfer counts as unknown.
    fn find(&self) -> Result<Transfer, ApiError> {
        match self.states.newest().transfer(&self.id) {
            Some(transfer) if is_visible(transfer, &self.visible) => Ok(transfer.clone()),
            _ => {
                let message = format!("there is no transfer {}", self.id);
                Err(ApiError::from_subcode(ErrorSubcode::TransferNotFound, message)
                    .with("hint", "`jaco volume transfers` lists them"))
            }
        }
    }

    async fn run(mut self, client: StreamClient<pb::VolumeTransfer>) -> Result<(), Gone> {
        loop {
            let mut transfer = match self.find() {
                Ok(transfer) => transfer,
                Err(error) => {
                    client.fail(error).await;
                    return Ok(());
                }
            };
            let step = transfer.step;
            let is_last = transfer.has_ended() || transfer.has_succeeded();

            add_progress(&self.api, &mut transfer).await;
            client.send(transfer.into()).await?;
            if is_last {
                return Ok(());
            }

            let has_advanced =
                |state: &State| state.transfer(&self.id).is_none_or(|now| now.step != step);
            let advance = self.states.wait_until(has_advanced);
            if let Ok(Err(_)) = tokio::time::timeout(UPDATE_INTERVAL, advance).await {
                client.fail(shutting_down()).await;
                return Ok(());
            }
        }
    }
}
