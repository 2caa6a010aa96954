//! Sends messages to the service manager, in order, from a thread of their own.
//!
//! Sending blocks while the service manager does not read. On a thread of the runtime, that would
//! stall Raft, the mesh and the ingress.

use std::{
    env,
    io::{self, IoSlice},
    mem::MaybeUninit,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::net::UnixDatagram,
    },
    path::{Path, PathBuf},
    sync::OnceLock,
    thread,
    time::Duration,
};

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tokio::sync::mpsc;

/// The variable with the path of the service manager's socket.
pub(crate) const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";
/// Enough to fill and empty the unit's descriptor store.
const MAX_WAITING_MESSAGES: usize = 8192;
/// How long the last messages may delay the daemon's exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

static NOTIFIER: OnceLock<io::Result<Notifier>> = OnceLock::new();

/// Queues a message, and optionally a socket. Does nothing without a service manager.
pub(crate) fn send(text: &str, socket: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let Some(path) = env::var_os(NOTIFY_SOCKET) else { return Ok(()) };
    match NOTIFIER.get_or_init(|| Notifier::start(path.into())) {
        Ok(notifier) => notifier.send(text, socket),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Waits until the queued messages have been sent, but not for a service manager that hangs.
pub(crate) fn flush() {
    if let Some(Ok(notifier)) = NOTIFIER.get() {
        notifier.flush(FLUSH_TIMEOUT);
    }
}

struct Notifier(mpsc::Sender<Task>);

enum Task {
    Send {
        text: String,
        socket: Option<OwnedFd>,
    },
    /// Tells a waiting thread that the earlier tasks are done, by dropping the sender.
    #[allow(clippy::disallowed_types, reason = "the main thread waits after the runtime has ended")]
    Confirm(std::sync::mpsc::Sender<()>),
}

impl Notifier {
    fn start(path: PathBuf) -> io::Result<Self> {
        let (sender, tasks) = mpsc::channel(MAX_WAITING_MESSAGES);
        thread::Builder::new().name("notifier".to_owned()).spawn(move || run(&path, tasks))?;
        Ok(Self(sender))
    }

    fn send(&self, text: &str, socket: Option<BorrowedFd<'_>>) -> io::Result<()> {
        let socket = socket.map(|socket| socket.try_clone_to_owned()).transpose()?;
        let task = Task::Send { text: text.to_owned(), socket };
        self.0.try_send(task).map_err(|_| io::Error::other("systemd does not read its messages"))
    }

    fn flush(&self, timeout: Duration) {
        let (sender, done) = std::sync::mpsc::channel();
        if self.0.try_send(Task::Confirm(sender)).is_ok() {
            // The process exits either way.
            let _ = done.recv_timeout(timeout);
        }
    }
}

fn run(path: &Path, mut tasks: mpsc::Receiver<Task>) {
    while let Some(task) = tasks.blocking_recv() {
        match task {
            Task::Send { text, socket } => {
                if let Err(error) = deliver(path, &text, socket.as_ref().map(AsFd::as_fd)) {
                    tracing::warn!(%error, notification = text, "cannot notify systemd");
                }
            }
            Task::Confirm(sender) => drop(sender),
        }
    }
}

fn deliver(path: &Path, text: &str, socket: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let manager = UnixDatagram::unbound()?;
    manager.connect(path)?;

    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if socket.is_some() && !control.push(SendAncillaryMessage::ScmRights(socket.as_slice())) {
        return Err(io::ErrorKind::OutOfMemory.into());
    }
    sendmsg(&manager, &[IoSlice::new(text.as_bytes())], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_service_manager_blocks_nobody_and_gets_the_messages_later_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let manager = UnixDatagram::bind(&path).unwrap();
        let notifier = Notifier::start(path).unwrap();

        let messages = (0..).map(|n| format!("STATUS={n}"));
        let accepted: Vec<_> =
            messages.take_while(|text| notifier.send(text, None).is_ok()).collect();
        notifier.flush(Duration::ZERO);

        assert!(accepted.len() >= MAX_WAITING_MESSAGES);
        let mut buffer = [0; 64];
        for text in accepted {
            let length = manager.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], text.as_bytes());
        }
    }
}
