//! Switches connections to another protocol, such as WebSocket.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Response, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use super::{
    headers,
    response::{ProxyRefusal, ResponseBody, UpstreamBody},
};
use crate::proxy::{
    downstream::{
        connection::{ConnectedPeer, HttpServer},
        preface::PrefixedStream,
    },
    tunnel::run_tunnel,
    upstream::endpoint::{InFlight, TunnelGuard},
};

/// An upgrade that a client asked for.
pub(crate) struct ProtocolUpgrade {
    pub(crate) protocol: HeaderValue,
    pub(crate) on_upgrade: OnUpgrade,
    /// Counts the tunnel as a connection of its client.
    pub(crate) peer: Arc<ConnectedPeer>,
}

impl ProtocolUpgrade {
    /// Returns true if the client offered this protocol.
    fn offers(&self, agreed: &HeaderValue) -> bool {
        let offered = self.protocol.to_str().unwrap_or("").split(',').map(str::trim);
        agreed.to_str().is_ok_and(|agreed| {
            offered.into_iter().any(|protocol| protocol.eq_ignore_ascii_case(agreed.trim()))
        })
    }
}

/// Forwards the upgrade response of the replica and connects client and replica. Fails if the client did not offer the
/// protocol.
pub(crate) fn switch_protocols(
    server: &Arc<HttpServer>,
    response: Response<UpstreamBody>,
    in_flight: InFlight,
    upgrade: ProtocolUpgrade,
) -> Result<Response<ResponseBody>, ProxyRefusal> {
    let agreed = response.headers().get(header::UPGRADE).cloned().ok_or(ProxyRefusal::Broken)?;
    if !upgrade.offers(&agreed) {
        return Err(ProxyRefusal::Broken);
    }
    let (parts, body) = response.into_parts();
    // Only HTTP/1.1 requests can ask for an upgrade.
    let UpstreamBody::Http1(body) = body else { return Err(ProxyRefusal::Broken) };
    let (stream, buffer) = body.into_parts().ok_or(ProxyRefusal::Broken)?;
    let upstream = PrefixedStream::with_buffer(buffer, stream);
    let idle = server.shared.limits.tunnel_idle;
    let stop = server.tunnels.stop.clone();
    let is_websocket = agreed.as_bytes().eq_ignore_ascii_case(b"websocket");
    server.tunnels.tasks.spawn(async move {
        let ProtocolUpgrade { on_upgrade, peer, .. } = upgrade;
        let _guards = (TunnelGuard::new(in_flight), peer);
        let client = tokio::select! {
            client = on_upgrade => client,
            () = stop.kill.cancelled() => return,
        };
        let Ok(client) = client else { return };
        let client = TokioIo::new(client);
        if let Err(error) = run_tunnel(client, upstream, idle, is_websocket, &stop).await {
            tracing::trace!(%error, "tunnel ended with an error");
        }
    });
    let mut response = Response::from_parts(parts, ResponseBody::from_bytes(Bytes::new()));
    headers::strip_hop_by_hop(response.headers_mut());
    let map = response.headers_mut();
    map.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    map.insert(header::UPGRADE, agreed);
    Ok(response)
}
