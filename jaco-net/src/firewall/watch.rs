//! Reports changes of the firewall tables by any program.
//!
//! It subscribes over netlink, in the network namespace of the thread that subscribes. A wake has no content, and lost
//! notifications cause one, too. It reads and changes no rules.

use std::{future::poll_fn, io, sync::Mutex, task::Poll, time::Duration};

use jaco_model::sync::LockExt as _;
use netlink_sys::{AsyncSocket, SocketAddr, TokioSocket};
use nix::libc::NETLINK_NETFILTER;
use tokio::{sync::watch, task::AbortHandle};

use super::notification::{MAX_DATAGRAM_BYTES, NFTABLES, PendingTransaction};

/// Pause before another attempt to subscribe.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Notifies subscribers when the table of this name may have changed.
#[derive(Debug)]
pub(super) struct Notifications {
    table: &'static str,
    changed: watch::Sender<u64>,
    listener: Mutex<Option<AbortHandle>>,
}

impl Notifications {
    pub(super) fn new(table: &'static str) -> Self {
        Self { table, changed: watch::Sender::new(0), listener: Mutex::new(None) }
    }

    /// Subscribes to all changes from now on.
    pub(super) fn subscribe(&self) -> watch::Receiver<u64> {
        let mut listener = self.listener.lock_anyway();
        let gone = listener.as_ref().is_none_or(AbortHandle::is_finished);
        if gone {
            // The socket is opened here and not in the task, so that no change after this call is missed.
            let socket = open_subscription();
            let task = listen(socket, self.table, self.changed.clone());
            *listener = Some(tokio::spawn(task).abort_handle());
        }
        self.changed.subscribe()
    }
}

impl Drop for Notifications {
    fn drop(&mut self) {
        let mut listener = self.listener.lock_anyway();
        if let Some(task) = listener.take() {
            task.abort();
        }
    }
}

fn open_subscription() -> io::Result<TokioSocket> {
    let socket = TokioSocket::new(NETLINK_NETFILTER)?;
    socket.socket_ref().bind(&SocketAddr::new(0, NFTABLES))?;
    Ok(socket)
}

async fn listen(
    mut socket: io::Result<TokioSocket>,
    table: &'static str,
    changed: watch::Sender<u64>,
) {
    loop {
        match &socket {
            Ok(socket) => forward_notifications(socket, table, &changed).await,
            Err(error) => {
                tracing::warn!(%error, "cannot watch the firewall rules; checking every second");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        socket = open_subscription();
        // The notification comes after the new subscription, so that no change after the next read is missed.
        changed.send_modify(|n| *n += 1);
    }
}

/// Notifies once for each burst of changes, until the socket fails or notifications were lost.
async fn forward_notifications(socket: &TokioSocket, table: &str, changed: &watch::Sender<u64>) {
    let mut datagram = vec![0; MAX_DATAGRAM_BYTES];
    // The kernel delivers each notification to one socket after the other. At the end of a transaction, `ChangeLog` has
    // all notifications about it, too. Tasks that were woken earlier could miss a change there.
    let mut pending = PendingTransaction::default();
    loop {
        let mut received = false;
        let mut concerned = false;
        let burst = poll_fn(|context| {
            loop {
                match socket.poll_recv(context, &mut datagram) {
                    Poll::Ready(Ok(length)) => concerned |= pending.add(&datagram[..length], table),
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                    Poll::Pending if received => return Poll::Ready(Ok(())),
                    Poll::Pending => return Poll::Pending,
                }
                received = true;
            }
        });
        let burst = burst.await;
        if let Err(error) = burst {
            tracing::debug!(%error, "notifications of the firewall were lost");
            return;
        }
        if concerned {
            changed.send_modify(|n| *n += 1);
        }
    }
}
