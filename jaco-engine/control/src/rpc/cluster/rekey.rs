//! Creates a new data key, sends it to the members and puts it in force.
//!
//! A key is in force once the log says so, and the log says so only when a majority of the voters has the key. So
//! everything sealed with it can be opened after the loss of a minority. A member without the key fetches it when it
//! sees it in the state. The log assigns a new id for the key of every attempt, so that a key left behind by a failed
//! attempt is never mistaken for another one.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::future::join_all;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Actor, NodeId},
    pb,
};
use jaco_raft::{
    enrol::EnrolError,
    raft::{Peer, PeerQuery},
};
use jaco_state::{
    command::{Command, Outcome, ReserveKey, RotateKey},
    seal::{self, SealError},
};

use crate::{control, rpc::Membership};

/// Time limit for a member to store a key.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);

/// Rotates keys in the name of the cluster.
pub struct ClusterKeys(pub Arc<Membership>);

#[async_trait]
impl control::Rekey for ClusterKeys {
    async fn rotate(&self) -> Result<u32, ApiError> {
        rotate(&self.0, Actor::system(Some(self.0.name.clone()))).await
    }
}

/// Creates the next data key and puts it in force. Returns its id.
pub(crate) async fn rotate(membership: &Membership, actor: Actor) -> Result<u32, ApiError> {
    let reserve = Command::ReserveKey(ReserveKey);
    let outcome = membership.submitter.submit(actor.clone(), None, reserve).await?;
    let Outcome::KeyReserved { key_id } = outcome else {
        return Err(ApiError::new(ErrorCode::Internal, "no id was assigned to the data key"));
    };
    let state = membership.raft.present().await?;
    let Some(cluster) = state.cluster() else { return Err(EnrolError::NoCluster.into()) };
    let keyring = &membership.keyring;
    let key = keyring.make(key_id).map_err(unusable)?;
    let given = distribute(membership, &pb::DataKey { id: key.id, key: key.key.to_vec() }).await;
    let result = async {
        given?;
        let ca_key = keyring.open(seal::CA, &cluster.ca_key).map_err(unusable)?;
        let ca_key = keyring.seal_with(key_id, seal::CA, &ca_key).map_err(unusable)?;
        let command = Command::RotateKey(RotateKey { key_id, ca_key });
        membership.submitter.submit(actor, None, command).await
    };
    match result.await {
        Ok(_) => Ok(key_id),
        Err(error) => {
            if membership.state.newest().cluster().is_none_or(|c| c.data_key < key_id) {
                keyring.discard(key_id);
            }
            Err(error)
        }
    }
}

/// Sends a key to every member. Fails unless a majority of the voters stores it.
async fn distribute(membership: &Membership, key: &pb::DataKey) -> Result<(), ApiError> {
    let status = membership.raft.status().borrow().clone();
    let offers = status.members.iter().filter(|(id, _)| **id != membership.id).map(|(id, m)| {
        let peer = Peer { id: *id, member: m.member.clone() };
        async move {
            let taken =
                membership.raft.ask(&peer, PeerQuery::OfferKey(key.clone()), STORE_TIMEOUT).await;
            taken.map(|_| peer.id).inspect_err(|error| {
                tracing::warn!(node = %peer.member.name, %error, "a member did not store the key");
            })
        }
    });
    let mut holders: Vec<NodeId> = join_all(offers).await.into_iter().flatten().collect();
    holders.push(membership.id);
    let voters: Vec<NodeId> = status.voters().collect();
    let held = voters.iter().filter(|id| holders.contains(id)).count();
    if held * 2 > voters.len() {
        return Ok(());
    }
    let message = format!("only {held} of {} voters stored the new data key", voters.len());
    Err(ApiError::new(ErrorCode::QuorumLost, message))
}

fn unusable(error: SealError) -> ApiError {
    ApiError::new(ErrorCode::Internal, "the data keys of this node cannot be used")
        .with("cause", error)
}
