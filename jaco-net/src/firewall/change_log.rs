//! Tells which tables have changed since the last question.
//!
//! The kernel queues the notifications of a transaction before the program that requested it can go on. So an answer
//! covers all earlier changes, without waiting. It reads and changes no rules.

use std::io;

use netlink_sys::{Socket, SocketAddr};
use nix::libc::NETLINK_NETFILTER;

use super::notification::{ChangedTables, MAX_DATAGRAM_BYTES, NFTABLES};

/// The changes of the tables of this name by any program, in the network namespace of the thread that asks first.
#[derive(Debug)]
pub(super) struct ChangeLog {
    table: &'static str,
    socket: Option<Socket>,
}

impl ChangeLog {
    pub(super) fn new(table: &'static str) -> Self {
        Self { table, socket: None }
    }

    /// Returns the tables that may have changed since the last call. These are all tables at the first call, and if
    /// notifications were lost.
    pub(super) fn take(&mut self) -> ChangedTables {
        if let Some(socket) = &self.socket
            && let Ok(changed) = read_all(socket, self.table)
        {
            return changed;
        }
        let socket = open_subscription();
        if let Err(error) = &socket {
            tracing::debug!(%error, "the kernel does not announce changes of the firewall rules");
        }
        self.socket = socket.ok();
        ChangedTables::ALL
    }
}

fn open_subscription() -> io::Result<Socket> {
    let socket = Socket::new(NETLINK_NETFILTER)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::new(0, NFTABLES))?;
    Ok(socket)
}

/// Reads the notifications that have arrived.
fn read_all(socket: &Socket, table: &str) -> io::Result<ChangedTables> {
    let mut changed = ChangedTables::default();
    let mut datagram = vec![0; MAX_DATAGRAM_BYTES];
    loop {
        match socket.recv(&mut datagram, 0) {
            Ok(length) => {
                changed = changed.union(ChangedTables::from_datagram(&datagram[..length], table));
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(changed),
            Err(error) => return Err(error),
        }
    }
}
