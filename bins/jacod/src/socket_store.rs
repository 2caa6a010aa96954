//! Keeps the sockets of the node in the descriptor store of the service manager while the daemon restarts.
//!
//! In: sockets with their names. Out: messages to the service manager, which passes the sockets to the next process. If
//! it has no store or the store is full, clients are refused while the daemon restarts.
#![allow(unsafe_code, reason = "the sockets of the former process arrive as numbers")]

use std::{
    collections::BTreeSet,
    env, io,
    os::fd::{AsFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd},
    process,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use jaco_engine::node::SocketStore;
use jaco_model::sync::LockExt as _;
use sd_notify::NotifyState;
use tokio::{net::UnixStream, time::timeout};

use crate::{
    notifier::{self, NOTIFY_SOCKET},
    systemd,
};

/// Maximum time for the service manager to close the sockets that were removed from the store.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The descriptor store of the service manager.
#[derive(Debug, Default)]
pub(crate) struct DescriptorStore(Mutex<StoredSockets>);

#[derive(Debug, Default)]
struct StoredSockets {
    names: BTreeSet<String>,
    /// True if no further socket may be stored.
    is_closed: bool,
}

impl DescriptorStore {
    /// Returns the store if a service manager has started this process.
    pub(crate) fn find() -> Option<Arc<Self>> {
        env::var_os(NOTIFY_SOCKET).map(|_| Arc::default())
    }

    /// Empties the store for good, because no daemon takes the sockets over. Waits until the service manager has closed
    /// them, so that clients are refused as soon as this process stops listening.
    pub(crate) async fn close(&self) {
        tracing::info!("no other daemon takes over the open sockets");
        let names = {
            let mut stored = self.0.lock_anyway();
            stored.is_closed = true;
            std::mem::take(&mut stored.names)
        };
        for name in names.iter() {
            remove_socket(name);
        }
        if !matches!(timeout(CLOSE_TIMEOUT, wait_for_manager()).await, Ok(Ok(()))) {
            tracing::warn!("the service manager may keep sockets open for a moment");
        }
    }
}

impl SocketStore for DescriptorStore {
    fn take(&self) -> Vec<(String, OwnedFd)> {
        static IS_TAKEN: AtomicBool = AtomicBool::new(false);
        if IS_TAKEN.swap(true, Ordering::Relaxed) {
            return Vec::new();
        }
        let passed = match sd_notify::listen_fds_with_names() {
            Ok(passed) => passed,
            Err(error) => {
                tracing::warn!(%error, "cannot take over the sockets of the former process");
                return Vec::new();
            }
        };
        // SAFETY: the service manager has opened these descriptors for this process only, and this code runs once.
        let own = |number: RawFd| unsafe { OwnedFd::from_raw_fd(number) };
        let sockets: Vec<_> = passed.map(|(number, name)| (name, own(number))).collect();
        let names = sockets.iter().map(|(name, _)| name.clone());
        self.0.lock_anyway().names.extend(names);
        sockets
    }

    fn store(&self, name: &str, socket: BorrowedFd<'_>) {
        let mut stored = self.0.lock_anyway();
        if stored.is_closed {
            return;
        }
        // Without the last line, the service manager would close a socket that reports an error.
        let message = format!("FDSTORE=1\nFDNAME={name}\nFDPOLL=0\n");
        match notifier::send(&message, Some(socket)) {
            Ok(()) => {
                stored.names.insert(name.to_owned());
            }
            Err(error) => tracing::warn!(%error, name, "cannot keep a socket for a restart"),
        }
    }

    fn remove(&self, name: &str) {
        if self.0.lock_anyway().names.remove(name) {
            remove_socket(name);
        }
    }
}

/// Empties the store because this process cannot start. Otherwise clients would wait until a later start succeeds, and load
/// balancers would take this node for a healthy one.
pub(crate) fn discard_sockets() {
    let is_for_this_process =
        env::var("LISTEN_PID").is_ok_and(|pid| pid == process::id().to_string());
    let names = env::var("LISTEN_FDNAMES").ok().filter(|_| is_for_this_process);
    names.iter().flat_map(|names| names.split(':')).for_each(remove_socket);
}

/// Waits until the service manager has handled all earlier messages.
async fn wait_for_manager() -> io::Result<()> {
    let (waiting, passed) = UnixStream::pair()?;
    notifier::send("BARRIER=1", Some(passed.as_fd()))?;
    drop(passed);
    // The service manager closes the other end when it reads this message.
    waiting.readable().await
}

fn remove_socket(name: &str) {
    let name = format!("FDNAME={name}");
    systemd::notify(&[NotifyState::Custom("FDSTOREREMOVE=1"), NotifyState::Custom(&name)]);
}
