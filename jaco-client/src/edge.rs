//! Shows how clients find the cluster.

use jaco_model::{
    model::EdgeStatus,
    pb::{self, edge_client::EdgeClient},
};

use crate::{Client, Error, retry::Idempotent};

/// # Floating address and DNS records
impl Client {
    /// Returns the holder of the floating address, the DNS records that follow the nodes, and the
    /// nodes that take no traffic. [`Self::set_setting`] configures `floating_address` and
    /// `dns_name`.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn edge_status(&self) -> Result<EdgeStatus, Error> {
        let request = pb::EdgeStatusRequest {};
        let call = |channel, request| async move { EdgeClient::new(channel).status(request).await };
        self.call(Idempotent::Yes, &request, call).await?.try_into().map_err(Error::answer)
    }
}
