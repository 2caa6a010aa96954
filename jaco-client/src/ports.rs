//! Lists the published ports of deployments.

use std::net::IpAddr;

use jaco_model::{model::PortSummary, pb};

use crate::{Client, Error, retry::Idempotent, volumes::resources};

/// A port that the nodes open on one address only.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BoundPort {
    /// The address on which the port is open.
    pub address: IpAddr,
    /// The port and its service.
    pub port: PortSummary,
}

fn decode_bound_port(message: pb::BoundPortSummary) -> Result<BoundPort, Error> {
    let port = message.port.ok_or_else(|| Error::answer("an address has no port"))?;
    Ok(BoundPort {
        address: message.address.parse().map_err(Error::answer)?,
        port: port.try_into().map_err(Error::answer)?,
    })
}

/// # Published ports
impl Client {
    /// Lists the ports that every node opens on all its addresses, sorted by port.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn ports(&self) -> Result<Vec<PortSummary>, Error> {
        let ports = self.list_ports().await?.ports;
        ports.into_iter().map(|port| port.try_into().map_err(Error::answer)).collect()
    }

    /// Lists the ports that are open on one address only, such as `127.0.0.1`.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn bound_ports(&self) -> Result<Vec<BoundPort>, Error> {
        self.list_ports().await?.bound.into_iter().map(decode_bound_port).collect()
    }

    async fn list_ports(&self) -> Result<pb::ListPortsResponse, Error> {
        let request = pb::ListPortsRequest {};
        self.call(Idempotent::Yes, &request, |c, r| async move { resources(c).ports(r).await })
            .await
    }
}
