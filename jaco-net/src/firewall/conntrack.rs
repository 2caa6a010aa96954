//! Deletes tracked connections to replicas that no longer exist.
//!
//! It uses netlink in the network namespace of the calling thread, with a time limit. It decides nothing: `tracked`
//! selects the connections.

use std::{io, time::Duration};

use netlink_packet_core::{ErrorBuffer, NLMSG_DONE, NLMSG_ERROR};
use netlink_sys::{AsyncSocket, AsyncSocketExt, Socket, SocketAddr, TokioSocket};
use nix::libc::NETLINK_NETFILTER;

use super::{
    Ruleset,
    netlink::messages,
    tracked::{self, AffectedConnections, TrackedConnection},
};

/// Time limit of the whole operation. The kernel lists a million connections in a second.
const FORGET_TIMEOUT: Duration = Duration::from_secs(20);

/// Deletes those of the affected connections that `desired` would send elsewhere, and returns their number.
pub(super) async fn forget(
    held: &Ruleset,
    desired: &Ruleset,
    affected: AffectedConnections,
) -> io::Result<usize> {
    let all = async {
        let socket = TokioSocket::new(NETLINK_NETFILTER)?;
        socket.socket_ref().bind_auto()?;
        let mut forgotten = 0;
        for one in list(&socket, held, desired, affected).await? {
            forgotten += usize::from(delete_if_stale(socket.socket_ref(), &one, held, desired)?);
            tokio::task::consume_budget().await;
        }
        Ok(forgotten)
    };
    let result = tokio::time::timeout(FORGET_TIMEOUT, all).await;
    result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Lists the stale connections.
async fn list(
    socket: &TokioSocket,
    held: &Ruleset,
    desired: &Ruleset,
    affected: AffectedConnections,
) -> io::Result<Vec<TrackedConnection>> {
    send(socket, &tracked::list_request(affected)).await?;
    let mut stale = Vec::new();
    loop {
        let (datagram, _) = socket.recv_from_full().await?;
        for message in messages(&datagram) {
            let message = message.ok_or(io::ErrorKind::InvalidData)?;
            match message.kind {
                NLMSG_DONE => return Ok(stale),
                NLMSG_ERROR => outcome(message.body)?,
                _ => {
                    let tracked = TrackedConnection::read(&message);
                    stale.extend(tracked.filter(|tracked| tracked.is_stale(held, desired)));
                }
            }
        }
    }
}

/// Deletes a connection unless its handshake has completed since it was listed, which may be long ago. The kernel responds
/// before a request returns, so nothing is awaited between the check and the deletion.
fn delete_if_stale(
    socket: &Socket,
    listed: &TrackedConnection,
    held: &Ruleset,
    desired: &Ruleset,
) -> io::Result<bool> {
    let request = |what: &[u8]| {
        socket.send_to(what, &SocketAddr::new(0, 0), 0)?;
        socket.recv_from_full().map(|(datagram, _)| datagram)
    };
    let current =
        messages(&request(&listed.query())?).flatten().find_map(|m| TrackedConnection::read(&m));
    let Some(stale) = current.filter(|current| current.is_stale(held, desired)) else {
        return Ok(false);
    };
    let datagram = request(&stale.deletion())?;
    let answer = messages(&datagram).next().flatten().ok_or(io::ErrorKind::InvalidData)?;
    match outcome(answer.body) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        other => other.map(|()| true),
    }
}

async fn send(socket: &TokioSocket, what: &[u8]) -> io::Result<()> {
    socket.send_to(what, &SocketAddr::new(0, 0)).await.map(|_| ())
}

/// Parses an acknowledgement, which has a negative error number or zero.
fn outcome(body: &[u8]) -> io::Result<()> {
    let acknowledgement = ErrorBuffer::new_checked(body).map_err(|_| io::ErrorKind::InvalidData)?;
    match acknowledgement.code() {
        None => Ok(()),
        Some(code) => Err(io::Error::from_raw_os_error(-code.get())),
    }
}
