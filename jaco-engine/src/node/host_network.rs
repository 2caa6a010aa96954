//! Gives a node the network that it has in `jacod`.

use std::net::{Ipv6Addr, SocketAddr};

use jaco_control::control::AcmeOptions;
use jaco_ingress::Limits;
use jaco_net::{
    Bridges, EngineChains, NetError, NftFirewall,
    dns::Forwarders,
    mesh::{self, MeshMode},
};

use super::{Builder, EdgeOptions, IngressOptions, Mesh};

/// File with the DNS servers of the host.
const RESOLV_CONF: &str = "/etc/resolv.conf";
const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

impl Builder {
    /// Gives the node the network that it has in `jacod` by default. Without it, nothing serves routes and published ports,
    /// containers of different nodes cannot reach each other, and deployments are not isolated.
    ///
    /// Sets [`firewall`](Self::firewall), [`engine_chains`](Self::engine_chains), [`bridges`](Self::bridges),
    /// [`names`](Self::names), [`mesh`](Self::mesh), [`ingress`](Self::ingress) and [`acme`](Self::acme). Routes are served on
    /// ports 80 and 443 of all addresses. Call one of these methods afterwards to replace that part.
    ///
    /// The process must be root and needs the program `nft`. A host can have only one such node, and none beside `jacod`.
    ///
    /// # Errors
    /// The process may not change the network, or the kernel has neither WireGuard nor TUN interfaces.
    pub async fn host_network(self) -> Result<Self, NetError> {
        let (device, choice) = mesh::open(MeshMode::Auto, mesh::INTERFACE).await?;
        let address = |port| Some(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)));
        let ingress = IngressOptions {
            http: address(HTTP_PORT),
            https: address(HTTPS_PORT),
            limits: Limits::default(),
        };
        let builder = self
            .firewall(NftFirewall::new())
            .engine_chains(EngineChains::new())
            .bridges(Bridges::new())
            .names(Forwarders::ResolvConf(RESOLV_CONF.into()))
            .ingress(ingress)
            .edge(EdgeOptions::from_host())
            .acme(AcmeOptions::default());
        Ok(match device {
            Some(device) => {
                let reason = Some(choice.reason.to_string());
                builder.mesh(Mesh { reason, ..Mesh::new(device) })
            }
            None => builder,
        })
    }
}
