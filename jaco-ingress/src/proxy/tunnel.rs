//! Runs the connections that the proxy only copies: upgraded ones, such as WebSockets, and those of published ports.
//!
//! Such a connection may stay open for days, and the proxy cannot tell when it is over. So when its listener stops, it
//! is closed at the next pause.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    relay::ConnectionRelay,
    websocket::{close_frame, masked_close_frame},
};

/// The silence after which a connection is closed. Most services answer within this time.
const PAUSE_TIME: Duration = Duration::from_millis(200);
/// The longest time until a pause. After that, the connection is closed in the middle of its data.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest time for the client of a WebSocket to close the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Ends tunnels from outside, in two steps.
#[derive(Debug, Clone)]
pub(crate) struct TunnelStop {
    /// Closes a tunnel at its next pause.
    pub(crate) pause: CancellationToken,
    /// Closes it at once. Cancelled only after `pause`.
    pub(crate) kill: CancellationToken,
}

/// Copies data between a client and a replica until both have ended or `stop` ends the tunnel. Returns the number of
/// bytes from the client and from the replica.
///
/// # Errors
/// A side fails, or both are silent for `idle`.
pub(crate) async fn run_tunnel<A, B>(
    mut client: A,
    mut replica: B,
    idle: Duration,
    is_websocket: bool,
    stop: &TunnelStop,
) -> io::Result<(u64, u64)>
where
    A: AsyncRead + AsyncWrite + Unpin,
    B: AsyncRead + AsyncWrite + Unpin,
{
    let mut relay =
        if is_websocket { ConnectionRelay::for_websocket() } else { ConnectionRelay::default() };
    tokio::select! {
        ended = relay.run(&mut client, &mut replica, idle) => return ended,
        () = stop.pause.cancelled() => {}
    }
    // Boxed, so that a tunnel does not hold this memory all the time.
    let closing = Box::pin(close_at_pause(relay, client, replica));
    tokio::select! {
        ended = closing => ended,
        () = stop.kill.cancelled() => Err(io::ErrorKind::ConnectionAborted.into()),
    }
}

/// Closes a tunnel when both sides are silent.
async fn close_at_pause<A, B>(
    mut relay: ConnectionRelay,
    mut client: A,
    mut replica: B,
) -> io::Result<(u64, u64)>
where
    A: AsyncRead + AsyncWrite + Unpin,
    B: AsyncRead + AsyncWrite + Unpin,
{
    match timeout(PAUSE_TIMEOUT, relay.run(&mut client, &mut replica, PAUSE_TIME)).await {
        // Silent, or still busy at the end of the time.
        Ok(Err(error)) if error.kind() == io::ErrorKind::TimedOut => {}
        Err(_) => {}
        Ok(ended) => return ended,
    }
    let (tells_replica, tells_client) = relay.accepts_close_frames();
    let closing = async {
        if tells_replica {
            replica.write_all(&masked_close_frame(rand::random())).await?;
            replica.shutdown().await?;
        }
        if tells_client {
            client.write_all(&close_frame()).await?;
            client.shutdown().await?;
            // If data arrived after the connection is closed, the kernel would reset it, and the client could miss the
            // frame.
            while client.read(&mut [0; 1024]).await? > 0 {}
        }
        Ok::<_, io::Error>(())
    };
    // The frames are a courtesy to both ends, which may be gone already.
    let _ = timeout(CLOSE_TIMEOUT, closing).await;
    Ok(relay.forwarded_bytes())
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{DuplexStream, duplex},
        task::JoinHandle,
        time::Instant,
    };

    use super::*;

    const IDLE: Duration = Duration::from_secs(3600);

    struct TestTunnel {
        client: DuplexStream,
        replica: DuplexStream,
        stop: TunnelStop,
        running: JoinHandle<io::Result<(u64, u64)>>,
    }

    fn start(is_websocket: bool) -> TestTunnel {
        let (client, front) = duplex(4096);
        let (back, replica) = duplex(4096);
        let stop = TunnelStop { pause: CancellationToken::new(), kill: CancellationToken::new() };
        let until = stop.clone();
        let running =
            tokio::spawn(async move { run_tunnel(front, back, IDLE, is_websocket, &until).await });
        TestTunnel { client, replica, stop, running }
    }

    async fn read_to_end(stream: &mut DuplexStream) -> Vec<u8> {
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.expect("an end");
        all
    }

    #[tokio::test(start_paused = true)]
    async fn a_tunnel_ends_after_the_answer_that_is_under_way() {
        let mut tunnel = start(false);
        tunnel.client.write_all(b"question").await.expect("open");
        let mut question = [0; 8];
        tunnel.replica.read_exact(&mut question).await.expect("forwarded");
        tunnel.stop.pause.cancel();
        tokio::time::sleep(PAUSE_TIME / 2).await;
        tunnel.replica.write_all(b"answer").await.expect("open");
        let began = Instant::now();
        assert_eq!(read_to_end(&mut tunnel.client).await, b"answer");
        assert_eq!(read_to_end(&mut tunnel.replica).await, b"");
        assert!(began.elapsed() >= PAUSE_TIME, "{:?}", began.elapsed());
        let forwarded = tunnel.running.await.expect("no panic").expect("closed without an error");
        assert_eq!(forwarded, (8, 6));
    }

    #[tokio::test(start_paused = true)]
    async fn a_tunnel_that_is_never_silent_ends_all_the_same() {
        let mut tunnel = start(false);
        tunnel.stop.pause.cancel();
        let began = Instant::now();
        while tunnel.replica.write_all(b"x").await.is_ok() {
            let _ = tunnel.client.read_u8().await;
            tokio::time::sleep(PAUSE_TIME / 4).await;
        }
        assert!(began.elapsed() < PAUSE_TIMEOUT + PAUSE_TIME, "{:?}", began.elapsed());
        assert!(tunnel.running.await.expect("no panic").is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn both_ends_of_a_websocket_are_told_that_it_ends() {
        let mut tunnel = start(true);
        let message = [0x81, 2, b'h', b'i'];
        tunnel.replica.write_all(&message).await.expect("open");
        tunnel.stop.pause.cancel();
        let told = read_to_end(&mut tunnel.client).await;
        assert_eq!(told, [&message[..], &close_frame()].concat());
        let told = read_to_end(&mut tunnel.replica).await;
        assert_eq!(told.len(), masked_close_frame([0; 4]).len(), "{told:?}");
        drop(tunnel.client);
        assert!(tunnel.running.await.expect("no panic").is_ok());

        // A frame of the proxy must not be in the middle of another one.
        let mut tunnel = start(true);
        tunnel.replica.write_all(&message[..3]).await.expect("open");
        tunnel.stop.pause.cancel();
        assert_eq!(read_to_end(&mut tunnel.client).await, message[..3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_tunnel_can_be_closed_at_once() {
        let mut tunnel = start(true);
        tunnel.stop.pause.cancel();
        tunnel.stop.kill.cancel();
        assert_eq!(read_to_end(&mut tunnel.client).await, b"");
        assert!(tunnel.running.await.expect("no panic").is_err());
    }
}
