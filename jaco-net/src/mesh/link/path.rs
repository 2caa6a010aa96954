//! Reads the path to an address from the routing table.

use std::net::IpAddr;

use futures::TryStreamExt as _;
use rtnetlink::{
    RouteMessageBuilder,
    packet_route::route::{RouteAttribute, RouteMessage, RouteMetric},
};

use super::{Links, errno, unreadable};
use crate::{NetError, mesh::mtu::Path};

/// `ENETUNREACH`, `EHOSTUNREACH`, `EACCES` and `EINVAL`: there is no route.
const UNREACHABLE_ERRNOS: [i32; 4] = [101, 113, 13, 22];

/// Returns the largest packet that reaches this address without fragmentation, as far as this node knows.
///
/// That is the path MTU known from ICMP or the route, or else the MTU of the outgoing interface. `None` if there is no
/// route, or only one through `except`, the mesh itself.
///
/// # Errors
/// The routing table cannot be read.
pub async fn path_mtu(endpoint: IpAddr, except: &str) -> Result<Option<Path>, NetError> {
    let links = Links::connect()?;
    let endpoint = endpoint.to_canonical();
    let Some((route, out)) = links.look_up_route(endpoint).await? else { return Ok(None) };
    if links.find(except).await?.is_some_and(|mesh| mesh.index == out) {
        return Ok(None);
    }
    let Some(link) = links.find_by_index(out).await? else { return Ok(None) };
    let mtu = metric_of(&route).map_or(link.mtu, |metric| metric.min(link.mtu));
    Ok(Some(Path { endpoint, mtu }))
}

impl Links {
    /// Returns the interface through which this node sends packets to `address`; `None` if there is no route.
    #[cfg(feature = "doctor")]
    pub(crate) async fn output_interface(&self, address: IpAddr) -> Result<Option<u32>, NetError> {
        Ok(self.look_up_route(address).await?.map(|(_, out)| out))
    }

    /// Looks up the route that the kernel would use, and its interface.
    async fn look_up_route(
        &self,
        address: IpAddr,
    ) -> Result<Option<(RouteMessage, u32)>, NetError> {
        let lookup = self.0.route().lookup(build_route_query(address));
        let mut asked = lookup.map_err(|error| unreadable("route", error))?.execute();
        let route = match asked.try_next().await {
            Ok(Some(route)) => route,
            Ok(None) => return Ok(None),
            Err(error) if errno(&error).is_some_and(|n| UNREACHABLE_ERRNOS.contains(&n)) => {
                return Ok(None);
            }
            Err(error) => return Err(unreadable("route", error)),
        };
        let out = route.attributes.iter().find_map(|attribute| match attribute {
            RouteAttribute::Oif(index) => Some(*index),
            _ => None,
        });
        Ok(out.map(|out| (route, out)))
    }
}

fn build_route_query(endpoint: IpAddr) -> RouteMessage {
    match endpoint {
        IpAddr::V4(v4) => {
            RouteMessageBuilder::<std::net::Ipv4Addr>::new().destination_prefix(v4, 32).build()
        }
        IpAddr::V6(v6) => {
            RouteMessageBuilder::<std::net::Ipv6Addr>::new().destination_prefix(v6, 128).build()
        }
    }
}

/// Returns the MTU of the route, configured or learned.
fn metric_of(route: &RouteMessage) -> Option<u32> {
    let metrics = route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Metrics(metrics) => Some(metrics),
        _ => None,
    })?;
    metrics.iter().find_map(|metric| match metric {
        RouteMetric::Mtu(mtu) if *mtu > 0 => Some(*mtu),
        _ => None,
    })
}
