//! Plays the service manager of a daemon: receives its notifications, and keeps its sockets while it restarts.
//!
//! Implements the part of systemd's protocol that `jacod` uses: `FDSTORE`, `FDSTOREREMOVE` and `FDNAME` in notifications,
//! `LISTEN_FDS`, `LISTEN_FDNAMES` and `LISTEN_PID` at a start, and `WATCHDOG_USEC`. Other notifications have no effect.
#![allow(unsafe_code, reason = "a child process gets its sockets between fork and exec")]

use std::{
    io::{self, IoSliceMut},
    mem::{ManuallyDrop, MaybeUninit},
    net::Shutdown,
    os::{
        fd::{FromRawFd as _, OwnedFd, RawFd},
        unix::{net::UnixDatagram, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex, PoisonError},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use rustix::{
    io::{Errno, dup2, fcntl_dupfd_cloexec},
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg},
};

use crate::{HarnessError, Result};

/// The number of the first passed socket.
const FIRST_SOCKET: RawFd = 3;
/// The largest number of sockets in one notification.
const MAX_SOCKETS: usize = 8;

type StoredSockets = Vec<(String, OwnedFd)>;

/// The service manager of one daemon.
#[derive(Debug)]
pub(crate) struct ServiceManager {
    path: PathBuf,
    notifications: UnixDatagram,
    stored: Arc<Mutex<StoredSockets>>,
    /// The time at which the watchdog fires, unless the daemon feeds it again.
    watchdog: Arc<Mutex<Option<Instant>>>,
    receiver: Option<JoinHandle<()>>,
}

impl ServiceManager {
    /// Receives notifications at this path.
    pub(crate) fn start(path: &Path) -> Result<Self> {
        let failed = || HarnessError::file("receive notifications at", path);
        let _ = std::fs::remove_file(path);
        let notifications = UnixDatagram::bind(path).map_err(failed())?;
        let socket = notifications.try_clone().map_err(failed())?;
        let stored = Arc::new(Mutex::new(StoredSockets::new()));
        let store = Arc::clone(&stored);
        let watchdog = Arc::new(Mutex::new(None));
        let deadline = Arc::clone(&watchdog);
        let receiver = std::thread::spawn(move || receive(&socket, &store, &deadline));
        Ok(Self {
            path: path.to_owned(),
            notifications,
            stored,
            watchdog,
            receiver: Some(receiver),
        })
    }

    /// Returns whether the daemon has not fed its watchdog in time.
    pub(crate) fn has_watchdog_fired(&self) -> bool {
        let deadline = *self.watchdog.lock().unwrap_or_else(PoisonError::into_inner);
        deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Closes all stored sockets, as when a service stops.
    pub(crate) fn release_sockets(&self) {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Returns a command that executes its arguments as a service with the stored sockets.
    pub(crate) fn command(&self) -> Result<Command> {
        let mut command = Command::new("/bin/sh");
        // Only the process itself knows its ID before it executes the service.
        command.args(["-c", "export LISTEN_PID=$$; exec \"$@\"", "sh"]);
        command.env("NOTIFY_SOCKET", &self.path);
        let stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        if stored.is_empty() {
            command.env_remove("LISTEN_FDS").env_remove("LISTEN_FDNAMES");
            return Ok(command);
        }
        let names: Vec<&str> = stored.iter().map(|(name, _)| name.as_str()).collect();
        command.env("LISTEN_FDS", names.len().to_string()).env("LISTEN_FDNAMES", names.join(":"));
        // The copies are above the numbers that the service gets, so that none is overwritten.
        let count = RawFd::try_from(stored.len()).expect("a process has fewer descriptors");
        let copy = |(_, socket): &(String, OwnedFd)| {
            fcntl_dupfd_cloexec(socket, FIRST_SOCKET + count).map_err(io::Error::from)
        };
        let copies: io::Result<Vec<OwnedFd>> = stored.iter().map(copy).collect();
        let copies = copies.map_err(HarnessError::file("copy the sockets of", &self.path))?;
        let pass = move || -> io::Result<()> {
            for (number, socket) in (FIRST_SOCKET..).zip(&copies) {
                // SAFETY: `dup2` closes the descriptor with this number, if there is one. This process does not use it
                // any more, because it executes another program now.
                let mut target = ManuallyDrop::new(unsafe { OwnedFd::from_raw_fd(number) });
                dup2(socket, &mut target)?;
            }
            Ok(())
        };
        // SAFETY: the function only makes system calls, which is allowed between fork and exec.
        unsafe { command.pre_exec(pass) };
        Ok(command)
    }
}

impl Drop for ServiceManager {
    fn drop(&mut self) {
        // Ends the receiver.
        let _ = self.notifications.shutdown(Shutdown::Both);
        if let Some(receiver) = self.receiver.take() {
            let _ = receiver.join();
        }
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Handles notifications until the socket is shut down.
fn receive(
    socket: &UnixDatagram,
    stored: &Mutex<StoredSockets>,
    watchdog: &Mutex<Option<Instant>>,
) {
    let mut text = [0; 4096];
    loop {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_SOCKETS))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let into = &mut [IoSliceMut::new(&mut text)];
        let length = match recvmsg(socket, into, &mut control, RecvFlags::CMSG_CLOEXEC) {
            Ok(received) if received.bytes > 0 => received.bytes,
            Err(Errno::INTR) => continue,
            Ok(_) | Err(_) => return,
        };
        let sockets = control.drain().filter_map(|message| match message {
            RecvAncillaryMessage::ScmRights(sockets) => Some(sockets),
            _ => None,
        });
        let sockets: Vec<OwnedFd> = sockets.flatten().collect();
        let notification = String::from_utf8_lossy(&text[..length]);
        let timeout =
            notification.lines().find_map(|line| line.strip_prefix("WATCHDOG_USEC=")?.parse().ok());
        if let Some(timeout) = timeout.map(Duration::from_micros) {
            *watchdog.lock().unwrap_or_else(PoisonError::into_inner) =
                Some(Instant::now() + timeout);
        }
        let mut stored = stored.lock().unwrap_or_else(PoisonError::into_inner);
        handle_notification(&notification, sockets, &mut stored);
    }
}

fn handle_notification(text: &str, sockets: Vec<OwnedFd>, stored: &mut StoredSockets) {
    let name = text.lines().find_map(|line| line.strip_prefix("FDNAME=")).unwrap_or("stored");
    if text.lines().any(|line| line == "FDSTORE=1") {
        stored.extend(sockets.into_iter().map(|socket| (name.to_owned(), socket)));
    } else if text.lines().any(|line| line == "FDSTOREREMOVE=1") {
        stored.retain(|(other, _)| other != name);
    }
}

#[cfg(test)]
mod tests {
    use std::{net::TcpListener, os::fd::AsFd as _};

    use jaco_test_machine::reserve_address;

    use super::*;

    #[test]
    fn a_service_gets_the_sockets_that_it_has_stored() {
        let directory = tempfile::tempdir().unwrap();
        let manager = ServiceManager::start(&directory.path().join("notify")).unwrap();
        let listener = TcpListener::bind(reserve_address()).unwrap();
        for (notification, names) in [
            ("FDSTORE=1\nFDNAME=first\nFDPOLL=0\n", "first"),
            ("READY=1\n", "first"),
            ("FDSTORE=1\nFDNAME=second\n", "first:second"),
            ("FDSTOREREMOVE=1\nFDNAME=first\n", "second"),
        ] {
            let sockets = match notification.starts_with("FDSTORE=1") {
                true => vec![listener.as_fd().try_clone_to_owned().unwrap()],
                false => Vec::new(),
            };
            let mut stored = manager.stored.lock().unwrap();
            handle_notification(notification, sockets, &mut stored);
            drop(stored);
            let script = "test $LISTEN_PID = $$ && echo $LISTEN_FDS $LISTEN_FDNAMES && \
                          for n in $(seq 3 $((2 + LISTEN_FDS))); do readlink /proc/$$/fd/$n; done";
            let output = manager.command().unwrap().args(["sh", "-c", script]).output().unwrap();
            let output = String::from_utf8(output.stdout).unwrap();
            let count = names.split(':').count();
            assert!(output.starts_with(&format!("{count} {names}\n")), "{output}");
            assert_eq!(output.matches("socket:").count(), count, "{output}");
        }
    }
}
