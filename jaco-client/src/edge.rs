//! Shows how clients find the cluster.

use jaco_model::{
    model::EdgeStatus,
    pb::{self, edge_client::EdgeClient},
};

use crate::{Client, Error, ErrorCode, retry::Idempotent};

/// # Floating address and DNS records
impl Client {
    /// Returns the holder of the floating address, the DNS records that follow the nodes, and the
    /// nodes that take no traffic. [`Self::set_setting`] configures `floating_address` and
    /// `dns_name`. For a node before 0.1.3, the status is empty.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn edge_status(&self) -> Result<EdgeStatus, Error> {
        let request = pb::EdgeStatusRequest {};
        let call = |channel, request| async move { EdgeClient::new(channel).status(request).await };
        match self.call(Idempotent::Yes, &request, call).await {
            Ok(response) => response.try_into().map_err(Error::answer),
            Err(Error::Api(e)) if e.code == ErrorCode::VersionMismatch => Ok(EdgeStatus::default()),
            Err(error) => Err(error),
        }
    }
}
