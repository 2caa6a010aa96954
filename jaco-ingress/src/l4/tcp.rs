//! Forwards TCP: opens one connection to a replica for each client connection.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::PortState;
use crate::proxy::{InFlight, TunnelStop, configure_socket, run_tunnel};

/// The pause after a failed accept. It mostly fails because the process has no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

pub(super) async fn serve(shared: Arc<PortState>, listener: TcpListener, stop: CancellationToken) {
    let tasks = TaskTracker::new();
    let tunnel_stop =
        TunnelStop { pause: shared.pause.child_token(), kill: CancellationToken::new() };
    // Dropping this future closes all connections. A tunnel only waits for `kill` after `pause`, which is dropped first.
    let killing = (tunnel_stop.pause.clone().drop_guard(), tunnel_stop.kill.clone().drop_guard());
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        if tasks.len() >= shared.bounds.flows {
            shared.counters.refused.fetch_add(1, Relaxed);
            shared.counters.outcomes.count_connection(false);
            continue;
        }
        let shared = Arc::clone(&shared);
        let stop = tunnel_stop.clone();
        tasks.spawn(async move {
            if let Err(error) = forward(&shared, stream, peer, &stop).await {
                tracing::trace!(%peer, %error, "connection ended with an error");
            }
        });
    }
    drop(listener);
    tasks.close();
    if tokio::time::timeout(shared.bounds.drain_time, tasks.wait()).await.is_err() {
        drop(killing);
        tasks.wait().await;
    }
}

async fn forward(
    shared: &PortState,
    stream: TcpStream,
    peer: SocketAddr,
    stop: &TunnelStop,
) -> io::Result<()> {
    configure_socket(&stream);
    let counters = &shared.counters;
    counters.begun.fetch_add(1, Relaxed);
    let connected = tokio::select! {
        connected = connect(shared) => connected,
        () = stop.kill.cancelled() => return Ok(()),
    };
    counters.outcomes.count_connection(connected.is_some());
    let Some((mut upstream, _in_flight)) = connected else {
        counters.refused.fetch_add(1, Relaxed);
        reset(stream);
        return Ok(());
    };
    let (idle, header) = {
        let live = shared.live.load();
        (live.target.idle, live.target.proxy_header)
    };
    if let Some(header) = header {
        upstream.write_all(&header.of(peer, stream.local_addr()?)).await?;
    }
    let (to, back) = run_tunnel(stream, upstream, idle, false, stop).await?;
    counters.bytes_in.fetch_add(to, Relaxed);
    counters.bytes_out.fetch_add(back, Relaxed);
    Ok(())
}

/// Resets a connection, so that the client learns that its data was not read.
fn reset(stream: TcpStream) {
    // If this fails, the connection is closed normally, which is acceptable too.
    let _ = rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO));
}

async fn connect(shared: &PortState) -> Option<(TcpStream, InFlight)> {
    let count_error = || _ = shared.counters.upstream_errors.fetch_add(1, Relaxed);
    shared.live.load_full().replicas.connect(shared.bounds.connect_time, count_error).await
}
