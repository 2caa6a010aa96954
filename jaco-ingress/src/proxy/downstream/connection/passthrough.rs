//! Forwards TLS connections to the services that terminate them.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use http::HeaderMap;
use tokio::io::AsyncWriteExt as _;

use super::{ClientStream, ConnectedPeer, HttpServer};
use crate::{
    proxy::{live::LiveRoute, run_tunnel, upstream::endpoint::TunnelGuard},
    route::host_of,
};

impl HttpServer {
    /// Returns the route that takes the TLS connections for a server name, if any.
    pub(super) fn find_passthrough(&self, name: &str) -> Option<Arc<LiveRoute>> {
        let live = self.shared.live.load();
        live.table
            .find(&host_of(name).unwrap_or_default(), "/")
            .filter(|route| route.passes_tls())
            .cloned()
    }

    /// Starts a tunnel from a client to a replica of such a route. A client that the route refuses
    /// is disconnected.
    pub(super) fn pass_through(
        &self,
        route: Arc<LiveRoute>,
        client: ClientStream,
        peer: Arc<ConnectedPeer>,
    ) {
        let shared = Arc::clone(&self.shared);
        let stop = self.tunnels.stop.clone();
        self.tunnels.tasks.spawn(async move {
            let address = peer.address.ip().to_canonical();
            let policy = &route.policy;
            if policy.rules.is_closed_to(address) {
                return None;
            }
            // The requests are encrypted, so only the client's address can be checked.
            route.access.check(address, &HeaderMap::new()).ok()?;

            let limits = &shared.limits;
            let replicas = policy.tls_replicas.as_ref()?;
            let count_error = || {
                route.counters.upstream_errors.fetch_add(1, Relaxed);
            };
            let connecting = replicas.connect(limits.connect_time, count_error);
            let connected = stop.kill.run_until_cancelled(connecting).await?;
            route.counters.outcomes.count_connection(connected.is_some());
            let (mut upstream, in_flight) = connected?;
            let _tunnel = TunnelGuard::new(in_flight);

            if let Some(header) = policy.rules.passthrough.as_ref()?.proxy_header {
                upstream.write_all(&header.of(peer.address, peer.local_address)).await.ok()?;
            }

            // The tunnel may outlive many configurations.
            drop(route);
            run_tunnel(client, upstream, limits.tunnel_idle, false, &stop).await.ok()
        });
    }
}
