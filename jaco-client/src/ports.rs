//! Lists the published ports of deployments.

use std::net::IpAddr;

use jaco_model::{model::PortSummary, pb};

use crate::{Client, Error, retry::Idempotent, volumes::resources};

/// # Published ports
impl Client {
    /// Lists every port that the nodes open for services, sorted by port.
    ///
    /// # Errors
    /// `version_mismatch` when the node does not support the call.
    pub async fn ports(&self) -> Result<Vec<PortSummary>, Error> {
        let all = self.ports_with_addresses().await?.into_iter();
        Ok(all.filter(|(_, address)| address.is_none()).map(|(port, _)| port).collect())
    }

    /// Also lists the ports that are open on one address only, with that address.
    ///
    /// # Errors
    /// As for [`ports`](Self::ports).
    pub async fn ports_with_addresses(&self) -> Result<Vec<(PortSummary, Option<IpAddr>)>, Error> {
        let request = pb::ListPortsRequest {};
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move { resources(c).ports(r).await })
            .await?;

        let mut ports = Vec::new();
        for port in response.ports {
            ports.push((port.try_into().map_err(Error::answer)?, None));
        }
        for bound in response.bound {
            let port = bound.port.ok_or_else(|| Error::answer("an address has no port"))?;
            let address: IpAddr = bound.address.parse().map_err(Error::answer)?;
            ports.push((port.try_into().map_err(Error::answer)?, Some(address)));
        }
        Ok(ports)
    }
}
