//! Networks of deployments.

use jaco_model::{
    model::NetworkSummary,
    pb::{self, networks_client::NetworksClient},
};

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, retry::Idempotent};

/// # Networks
impl Client {
    /// Lists every network with its services, shared networks first.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn networks(&self) -> Result<Vec<NetworkSummary>, Error> {
        let request = pb::ListNetworksRequest {};
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                NetworksClient::new(c).max_decoding_message_size(MAX_MESSAGE_BYTES).list(r).await
            })
            .await?;
        answer.networks.into_iter().map(|n| n.try_into().map_err(Error::answer)).collect()
    }
}
