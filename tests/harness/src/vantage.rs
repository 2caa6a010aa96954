//! Checks which addresses are reachable from the network of a host or container.

use std::{
    collections::BTreeSet,
    fs::File,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::AsFd,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::{Container, HarnessError, Host, Result};

/// Maximum time for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// The network from which addresses are checked.
#[derive(Debug, Clone)]
pub struct NetworkProbe {
    namespace: PathBuf,
}

impl NetworkProbe {
    /// Returns the network of a running container.
    #[must_use]
    pub fn of(container: &Container) -> Self {
        Self { namespace: format!("/proc/{}/ns/net", container.pid).into() }
    }

    /// Returns the network of a host.
    #[must_use]
    pub fn of_host(host: &Host) -> Self {
        Self { namespace: host.namespace() }
    }

    /// Runs a function on a thread in this network.
    ///
    /// # Errors
    /// The network no longer exists, or the function fails.
    pub fn enter<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        enter(&self.namespace, work)
    }

    /// Opens a non-blocking socket for datagrams in this network.
    ///
    /// # Errors
    /// The port is in use.
    pub fn udp(&self, port: u16) -> Result<UdpSocket> {
        self.enter(move || {
            let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?;
            socket.set_nonblocking(true)?;
            Ok(socket)
        })
    }

    /// Listens on a port without accepting connections; the kernel does.
    ///
    /// # Errors
    /// The port is in use.
    pub fn listen(&self, port: u16) -> Result<TcpListener> {
        self.enter(move || TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))
    }

    /// Returns the addresses that accept a connection from this network. Checks all in parallel.
    ///
    /// # Errors
    /// The network no longer exists.
    pub fn connects(&self, targets: &[SocketAddr]) -> Result<BTreeSet<SocketAddr>> {
        let asked: Vec<_> = targets
            .iter()
            .copied()
            .map(|target| {
                let probe = self.clone();
                let ask = move || {
                    let connected = TcpStream::connect_timeout(&target, CONNECT_TIMEOUT);
                    Ok(connected.is_ok().then_some(target))
                };
                thread::spawn(move || probe.enter(ask))
            })
            .collect();
        let answers = asked.into_iter().map(|asked| asked.join().unwrap_or(Ok(None)));
        answers.filter_map(Result::transpose).collect()
    }

    /// Returns the addresses that answer a ping from this network. Checks all in parallel.
    ///
    /// # Errors
    /// There is no `busybox` on this machine.
    pub fn pings(&self, targets: &[IpAddr]) -> Result<BTreeSet<IpAddr>> {
        let asked: Vec<_> = targets
            .iter()
            .map(|target| {
                let mut ping = Command::new("nsenter");
                ping.arg(format!("--net={}", self.namespace.display()));
                ping.args(["busybox", "ping", "-c", "1", "-W", "1", &target.to_string()]);
                ping.stdout(Stdio::null()).stderr(Stdio::null()).spawn()
            })
            .collect::<io::Result<_>>()
            .map_err(HarnessError::file("run", "nsenter"))?;
        let answers = targets.iter().zip(asked).filter_map(|(target, mut asked)| {
            asked.wait().is_ok_and(|status| status.success()).then_some(*target)
        });
        Ok(answers.collect())
    }
}

/// Runs a function on its own thread because the thread stays in the namespace.
pub(crate) fn enter<T: Send + 'static>(
    namespace: &Path,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let failed = HarnessError::file("enter", namespace);
    let done = File::open(namespace).and_then(|file| {
        let entered = thread::spawn(move || {
            move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
            work()
        });
        entered.join().unwrap_or_else(|_| Err(io::Error::other("the thread inside panicked")))
    });
    done.map_err(failed)
}
