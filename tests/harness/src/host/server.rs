//! Gives a host an SSH server and its own system directories, so that packages can be installed on it.

use std::{fs, net::TcpStream, path::Path, process::Command};

use super::Host;
use crate::{HarnessError, Process, Result, Run as _, Timeout, until};

impl Host {
    /// Stops the engine and starts `sshd`. It accepts the key for `root`, for `ann`, who may use sudo, and for `bob`, whose
    /// password for sudo is `open se$ame`. Engines see the same directories until [`Self::power_off`].
    ///
    /// # Errors
    /// Fails if `sshd` does not start.
    pub fn start_server(&mut self, name: &str, public_key: &Path, directory: &Path) -> Result<()> {
        self.stop_engine()?;
        self.forget_network()?;
        fs::create_dir_all(directory).map_err(HarnessError::file("create", directory))?;

        let mut command = self.command("unshare");
        command.args(["-mu", "--propagation", "private"]);
        command.args(["sh", "-c", include_str!("server.sh"), "sh"]);
        command.arg(directory).arg(name).arg(public_key).arg(self.record.socket());
        let process = Process::start(&mut command, &directory.join("sshd.log"))?;

        let address = self.address();
        let sshd = self.sshd.insert(process);
        until(Timeout::NORMAL, "sshd", || {
            TcpStream::connect((address, 22)).map(drop).map_err(|_| sshd.tail(10))
        })
    }

    /// Runs a script as root on the server.
    ///
    /// # Errors
    /// Fails if the script does.
    pub fn run_on_server(&self, script: &str) -> Result<String> {
        self.enter_server("sh").expect("the host is a server").args(["-ec", script]).text()
    }

    /// Returns a command that sees the server's directories, host name and network. `None` if the host is no server.
    pub(super) fn enter_server(&self, program: &str) -> Option<Command> {
        let pid = self.sshd.as_ref()?.pid().to_string();
        let mut command = Command::new("nsenter");
        command.args(["-m", "-u", "-n", "-t", &pid, program]);
        Some(command)
    }
}
