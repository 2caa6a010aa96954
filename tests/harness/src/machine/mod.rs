//! Controls a host through a root shell alone, so that the same code runs on the rig and over SSH.

mod daemon;
mod service;
mod ssh;

use std::{
    fs::File,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
};

pub use self::{
    daemon::Daemon,
    service::{BackgroundService, ServiceAction},
    ssh::SshMachines,
};
use crate::{
    Engine, HarnessError, Host, Result, Run as _,
    host::FAULT_TABLE,
    shell::{check_output, start_error},
};

/// A host with Docker. Commands run in a directory that belongs to the test.
#[derive(Debug, Clone)]
pub struct Machine {
    address: Ipv4Addr,
    public_address: Ipv4Addr,
    directory: PathBuf,
    /// A directory in memory.
    memory: PathBuf,
    /// The engine, as programs on the machine reach it.
    engine: Engine,
    access: Access,
}

#[derive(Debug, Clone)]
enum Access {
    Namespace(PathBuf),
    Ssh(ssh::Login),
}

impl From<&Host> for Machine {
    fn from(host: &Host) -> Self {
        Self {
            address: host.address(),
            public_address: host.address(),
            directory: host.directory().to_owned(),
            memory: host.memory(),
            engine: host.engine().clone(),
            access: Access::Namespace(host.namespace()),
        }
    }
}

impl Machine {
    /// Returns the address at which the other machines reach this one.
    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Returns the address at which this process reaches the machine.
    #[must_use]
    pub fn public_address(&self) -> Ipv4Addr {
        self.public_address
    }

    /// Returns the URL at which programs on the machine reach its engine.
    #[must_use]
    pub fn engine_url(&self) -> String {
        self.engine.url()
    }

    /// Returns the absolute path of a file in the test's directory.
    #[must_use]
    pub fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    /// Returns a command that runs a script, which ends at its first error.
    #[must_use]
    pub fn command(&self, script: &str) -> Command {
        match &self.access {
            Access::Namespace(namespace) => {
                let mut command = Command::new("nsenter");
                command.arg(format!("--net={}", namespace.display())).args(["sh", "-ec", script]);
                // As over SSH, the user's contexts, tokens and proxies must not apply.
                command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
                command.env("HOME", &self.directory).envs(self.engine.environment());
                command.current_dir(&self.directory);
                command
            }
            Access::Ssh(login) => {
                let directory = self.directory.display();
                login.command(&format!("export HOME={directory}; cd; {script}"))
            }
        }
    }

    /// Runs a script, and returns its output without the last line end.
    ///
    /// # Errors
    /// The script fails.
    pub fn run_script(&self, script: &str) -> Result<String> {
        Ok(self.command(script).text()?.trim_end().to_owned())
    }

    /// Runs a program, and returns its output without the last line end.
    ///
    /// # Errors
    /// The program fails.
    pub fn run(&self, words: &[&str]) -> Result<String> {
        self.run_script(&quote(words))
    }

    /// Runs a program with a local file as its standard input.
    ///
    /// # Errors
    /// The file cannot be read, or the program fails.
    pub fn feed(&self, words: &[&str], input: &Path) -> Result<()> {
        let file = File::open(input).map_err(HarnessError::file("open", input))?;
        let mut command = self.command(&quote(words));
        let output = command.stdin(file).output();
        let output = output.map_err(|source| start_error(&command, source))?;
        check_output(&command, output).map(drop)
    }

    /// Copies a local file to the machine, and makes it executable.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub fn upload(&self, file: &Path, name: &str) -> Result<()> {
        self.feed(&["install", "-D", "/dev/stdin", name], file)
    }

    /// Makes a program of the local `PATH` available as `bin/<program>`.
    ///
    /// # Errors
    /// The program is missing or cannot be copied.
    pub fn provide(&self, program: &str) -> Result<()> {
        let search_path = std::env::var_os("PATH").unwrap_or_default();
        let mut candidates = std::env::split_paths(&search_path).map(|path| path.join(program));
        let file = candidates.find(|path| path.is_file());
        let file = file.ok_or_else(|| HarnessError::Missing { program: program.to_owned() })?;

        let name = format!("bin/{program}");
        if let Access::Ssh(_) = self.access {
            return self.upload(&file, &name);
        }
        self.run(&["mkdir", "-p", "bin"])?;
        self.run(&["ln", "-sf", &file.to_string_lossy(), &name]).map(drop)
    }

    /// Writes a small file, and creates its directory. The text is part of a command line.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let script = r#"mkdir -p "$(dirname "$1")"; printf %s "$2" >"$1""#;
        self.run(&["sh", "-ec", script, "sh", name, text]).map(drop)
    }

    /// Drops a percentage of the packets from and to these machines, until [`Self::heal`].
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn drop_packets(&self, peers: &[Self], percent: u8) -> Result<()> {
        let share = format!("numgen random mod 100 <= {}", percent.clamp(1, 100) - 1);
        let mut rules = vec![format!("add table {FAULT_TABLE}")];
        for (hook, side) in [("input", "saddr"), ("output", "daddr")] {
            let chain = format!("{FAULT_TABLE} {hook}");
            rules.push(format!("add chain {chain} {{ type filter hook {hook} priority -400; }}"));
            for peer in peers.iter().filter(|peer| peer.address != self.address) {
                rules.push(format!("add rule {chain} ip {side} {} {share} drop", peer.address));
            }
        }
        self.run(&["nft", &rules.join("; ")]).map(drop)
    }

    /// Lets all packets pass again.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn heal(&self) -> Result<()> {
        // Deleting a missing table fails.
        let commands = format!("add table {FAULT_TABLE}; delete table {FAULT_TABLE}");
        self.run(&["nft", &commands]).map(drop)
    }

    /// Removes all containers, networks and volumes, and what a daemon has left in the kernel.
    ///
    /// # Errors
    /// The engine or the kernel refuses.
    pub fn clear(&self) -> Result<()> {
        self.run_script(include_str!("clear.sh")).map(drop)
    }
}

/// Joins words so that a shell splits them again.
fn quote(words: &[&str]) -> String {
    shlex::try_join(words.iter().copied()).expect("no word of a command has a null byte")
}
