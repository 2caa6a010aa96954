//! Borrows empty hosts over the system's `ssh`, and empties them again.

use std::{
    net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _},
    path::{Path, PathBuf},
    process::Command,
};

use super::{Access, Machine, quote};
use crate::{Engine, EngineRelease, HarnessError, Result, Run as _};

const DIRECTORY: &str = "/var/lib/jaco-testbed";
const ENGINE_SOCKET: &str = "/run/docker.sock";
const MEMORY: &str = "/run/jaco-testbed";
/// Prints whatever shows that somebody uses the host.
const LIST_USES: &str = "docker ps -a --format 'the container {{.Names}}'
    docker volume ls --format 'the volume {{.Name}}'
    docker network ls --filter type=custom --format 'the network {{.Name}}'
    ls -d /var/lib/jaco /var/lib/jaco-testbed /etc/kubernetes 2>/dev/null || true";
/// Commands share a connection, and notice within ten seconds that their host is gone.
const OPTIONS: [&str; 6] = [
    "BatchMode=yes",
    "ConnectTimeout=5",
    "ServerAliveInterval=3",
    "ControlMaster=auto",
    "ControlPersist=20",
    "LogLevel=ERROR",
];

#[derive(Debug, Clone)]
pub(super) struct Login {
    destination: String,
    config: Option<PathBuf>,
    /// A private directory for the shared connections.
    sockets: PathBuf,
}

impl Login {
    fn ssh(&self) -> Command {
        let mut ssh = Command::new("ssh");
        ssh.args(OPTIONS.map(|option| format!("-o{option}")));
        ssh.arg("-S").arg(self.sockets.join("%C"));
        if let Some(config) = &self.config {
            ssh.arg("-F").arg(config);
        }
        ssh
    }

    /// Returns a command that runs a script as root.
    pub(super) fn command(&self, script: &str) -> Command {
        // With a Docker context, the check for uses could ask one engine, and the test erase another.
        let engine = format!("DOCKER_HOST=unix://{ENGINE_SOCKET}");
        let shell = quote(&["env", "-u", "DOCKER_CONTEXT", &engine, "sh", "-ec", script]);
        let mut ssh = self.ssh();
        ssh.args(["--", &self.destination]);
        ssh.arg(format!("exec $([ $(id -u) = 0 ] || echo sudo -n) {shell}"));
        ssh
    }

    fn refuse(&self, reason: &str) -> HarnessError {
        HarnessError::UnsuitableHost { host: self.destination.clone(), reason: reason.to_owned() }
    }

    /// Returns the address that the server sees. Behind a cloud's NAT, that is its private one.
    fn find_own_address(&self) -> Result<Ipv4Addr> {
        let ends = self.ssh().args(["--", &self.destination, "echo $SSH_CONNECTION"]).text()?;
        let address = ends.split(' ').nth(2).and_then(|address| address.parse().ok());
        address.ok_or_else(|| self.refuse("it was not reached over IPv4; name its IPv4 address"))
    }

    fn find_public_address(&self) -> Result<Ipv4Addr> {
        let settings = self.ssh().args(["-G", "--", &self.destination]).text()?;
        let name = settings.lines().find_map(|line| line.strip_prefix("hostname "));
        for address in (name.unwrap_or_default(), 80).to_socket_addrs().into_iter().flatten() {
            if let SocketAddr::V4(address) = address {
                return Ok(*address.ip());
            }
        }
        Err(self.refuse("its name has no IPv4 address"))
    }

    fn borrow(self) -> Result<Machine> {
        let address = self.find_own_address()?;
        let public_address = self.find_public_address()?;
        let uses = self.command(LIST_USES).text()?;
        if let Some(first) = uses.lines().next() {
            let reason = format!("it has {first}. Tests erase their hosts, so use an empty one");
            return Err(self.refuse(&reason));
        }

        self.command(&format!("mkdir -m 700 {DIRECTORY}")).text()?;
        Ok(Machine {
            address,
            public_address,
            directory: DIRECTORY.into(),
            memory: MEMORY.into(),
            engine: Engine::at(ENGINE_SOCKET, EngineRelease::Installed),
            access: Access::Ssh(self),
        })
    }
}

/// Hosts that a test may erase. Dropping them removes what the test has left, except for images.
#[derive(Debug)]
pub struct SshMachines {
    machines: Vec<Machine>,
    sockets: tempfile::TempDir,
}

impl SshMachines {
    /// Logs in as root, or as a user who needs no password for sudo.
    ///
    /// # Errors
    /// A host cannot be reached, lacks Docker, or is in use.
    pub fn connect(destinations: &[String], config: Option<&Path>) -> Result<Self> {
        let sockets = tempfile::tempdir();
        let sockets = sockets.map_err(HarnessError::file("write to", std::env::temp_dir()))?;
        let mut borrowed = Self { machines: Vec::new(), sockets };
        for destination in destinations {
            let login = Login {
                destination: destination.clone(),
                config: config.map(Path::to_owned),
                sockets: borrowed.sockets.path().to_owned(),
            };
            borrowed.machines.push(login.borrow()?);
        }
        Ok(borrowed)
    }

    /// Returns the machines in the order of their destinations.
    #[must_use]
    pub fn machines(&self) -> &[Machine] {
        &self.machines
    }
}

impl Drop for SshMachines {
    fn drop(&mut self) {
        let kill = r#"for file in *.command; do sh service.sh KILL "${file%.command}"; done"#;
        // The next connection reports whatever is left.
        for machine in &self.machines {
            let _ = machine.run_script(kill);
            let _ = machine.clear();
            let _ = machine.run(&["rm", "-rf", "--one-file-system", DIRECTORY, MEMORY]);
        }
    }
}
