//! Cluster-wide calls: init, join, status, leadership, keys and settings.

use std::collections::BTreeMap;

use jaco_model::{
    model::{ClusterStatus, NodeName},
    pb,
};
use serde::Serialize;

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, retry::Idempotent};

/// The result of [`Client::cluster_init`].
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct Initialized {
    /// Id of the cluster.
    pub cluster_id: String,
    /// The first operator token. It is shown once and cannot be read again.
    pub token: String,
    /// SHA-256 of the CA certificate, as `sha256:<hex>`.
    pub ca_fingerprint: String,
    /// The CA certificate.
    pub ca_pem: String,
    /// Name of its first node.
    pub node: NodeName,
    /// `host:port` of the operator API.
    pub api_addr: String,
}

impl std::fmt::Debug for Initialized {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Initialized")
            .field("cluster_id", &self.cluster_id)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

/// The result of [`Client::join`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Joined {
    /// Id of the cluster.
    pub cluster_id: String,
    /// The node.
    pub node: NodeName,
    /// Numeric id of the node.
    pub node_id: u64,
}

pub(crate) fn service(
    channel: tonic::transport::Channel,
) -> pb::cluster_client::ClusterClient<tonic::transport::Channel> {
    pb::cluster_client::ClusterClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// # Cluster
impl Client {
    /// Creates a cluster on the local node. `token_name` names the first operator token; empty
    /// means `admin`.
    ///
    /// # Errors
    /// `cluster_already_initialized` when the node belongs to a cluster.
    pub async fn cluster_init(&self, token_name: &str) -> Result<Initialized, Error> {
        let request = pb::InitRequest { token_name: token_name.to_owned() };
        let answer = self
            .call(Idempotent::No, &request, |c, r| async move { service(c).init(r).await })
            .await?;
        Ok(Initialized {
            cluster_id: answer.cluster_id,
            token: answer.token,
            ca_fingerprint: answer.ca_fingerprint,
            ca_pem: answer.ca_pem,
            node: answer.node.parse().map_err(Error::answer)?,
            api_addr: answer.api_addr,
        })
    }

    /// Joins the local node to the cluster of `peer` (`host:port`). Returns when the node is admitted; its status says
    /// when it is ready.
    ///
    /// # Errors
    /// `join_token_invalid`, `join_token_consumed`, `join_token_expired`, `ca_mismatch`, `peer_unreachable`,
    /// `node_already_member`, or `cluster_already_initialized` when the local node belongs to a cluster.
    pub async fn join(&self, peer: &str, token: &str) -> Result<Joined, Error> {
        let request = pb::JoinRequest { peer: peer.to_owned(), token: token.to_owned() };
        let answer = self
            .call(Idempotent::No, &request, |c, r| async move { service(c).join(r).await })
            .await?;
        Ok(Joined {
            cluster_id: answer.cluster_id,
            node: answer.node.parse().map_err(Error::answer)?,
            node_id: answer.node_id,
        })
    }

    /// Transfers leadership to a voter, by default to any that is up to date. Returns the new leader.
    ///
    /// # Errors
    /// `unknown_node`, `conflict` when the node is not a voter, `no_leader` when it did not take over.
    pub async fn transfer_leader(&self, to: Option<&NodeName>) -> Result<NodeName, Error> {
        let node = to.map(ToString::to_string).unwrap_or_default();
        let request = pb::TransferLeaderRequest { node };
        let answer =
            self.call(Idempotent::Yes, &request, |c, r| async move {
                service(c).transfer_leader(r).await
            })
            .await?;
        answer.leader.parse().map_err(Error::answer)
    }

    /// Creates a new data key, which encrypts all data from now on. Returns its number.
    ///
    /// # Errors
    /// `quorum_lost` when too few nodes stored the key.
    pub async fn rotate_key(&self) -> Result<u32, Error> {
        let request = pb::RotateKeyRequest {};
        let answer = self
            .call(Idempotent::No, &request, |c, r| async move { service(c).rotate_key(r).await })
            .await?;
        Ok(answer.key_id)
    }

    /// Returns the cluster as the answering node sees it. Works before init.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn cluster_status(&self) -> Result<ClusterStatus, Error> {
        self.call(Idempotent::Yes, &pb::ClusterStatusRequest {}, |c, r| async move {
            service(c).status(r).await
        })
        .await?
        .try_into()
        .map_err(Error::answer)
    }

    /// Returns all settings with their values. For `traefik_config`, that is only its size: see
    /// [`Self::traefik_config`].
    ///
    /// # Errors
    /// When no node answers.
    pub async fn settings(&self) -> Result<BTreeMap<String, String>, Error> {
        Ok(self
            .call(Idempotent::Yes, &pb::GetSettingsRequest::default(), |c, r| async move {
                service(c).get_settings(r).await
            })
            .await?
            .settings)
    }

    /// Changes a setting. Returns all settings.
    ///
    /// # Errors
    /// `validation_failed` when the key does not exist or the value is invalid.
    pub async fn set_setting(
        &self,
        key: &str,
        value: &str,
    ) -> Result<BTreeMap<String, String>, Error> {
        let request = pb::SetSettingRequest { key: key.to_owned(), value: value.to_owned() };
        Ok(self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).set_setting(r).await })
            .await?
            .settings)
    }
}
