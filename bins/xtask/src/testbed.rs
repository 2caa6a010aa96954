//! Provides the hosts of a benchmark or a soak: test hosts on this machine, or others over SSH.

use std::{fs, path::PathBuf, process::Command};

use clap::Args;
use jaco_harness::{Machine, Rig, RigOptions, Run as _, SshMachines};

use crate::{
    error::{Result, TaskError, file_error},
    setup,
};

#[derive(Args, Clone, Default)]
pub(crate) struct TestbedOptions {
    /// Uses three to five empty hosts with Docker, and erases them (comma-separated).
    #[arg(long, value_name = "USER@HOST", value_delimiter = ',')]
    ssh: Vec<String>,
    /// Configuration file for `ssh`.
    #[arg(long, value_name = "FILE", requires = "ssh")]
    ssh_config: Option<PathBuf>,
    /// Reaches the test hosts of this machine over SSH, to try that without renting any.
    #[arg(long, conflicts_with = "ssh")]
    ssh_rig: bool,
}

pub(crate) enum Testbed {
    Rig(Rig),
    Ssh {
        hosts: SshMachines,
        /// The test hosts that play the servers. They are removed last.
        _servers: Option<Rig>,
    },
}

impl TestbedOptions {
    pub(crate) fn uses_ssh(&self) -> bool {
        self.ssh_rig || !self.ssh.is_empty()
    }

    pub(crate) fn open(&self, rig: &RigOptions) -> Result<Testbed> {
        if !self.ssh.is_empty() {
            if !(3..=5).contains(&self.ssh.len()) {
                let what = format!("--ssh needs three to five hosts, but has {}", self.ssh.len());
                return Err(TaskError::Check { what });
            }
            let hosts = SshMachines::connect(&self.ssh, self.ssh_config.as_deref())?;
            return Ok(Testbed::Ssh { hosts, _servers: None });
        }

        setup::install()?;
        let mut rig = Rig::up(rig)?;
        if !self.ssh_rig {
            return Ok(Testbed::Rig(rig));
        }
        let hosts = start_servers(&mut rig)?;
        Ok(Testbed::Ssh { hosts, _servers: Some(rig) })
    }
}

impl Testbed {
    pub(crate) fn machines(&self) -> Vec<Machine> {
        match self {
            Self::Rig(rig) => rig.hosts().iter().map(Machine::from).collect(),
            Self::Ssh { hosts, .. } => hosts.machines().to_vec(),
        }
    }
}

/// Starts `sshd` on each test host, and logs in: as root on the first, and with sudo on the others.
fn start_servers(rig: &mut Rig) -> Result<SshMachines> {
    setup::install_all(&[("sshd", "openssh-server"), ("sudo", "sudo")])?;
    let directory = rig.directory();
    let key = directory.join("key");
    Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key).text()?;
    let config = directory.join("ssh_config");
    let settings = format!(
        "IdentityFile {0}/key\nUserKnownHostsFile {0}/known_hosts\n\
         StrictHostKeyChecking accept-new",
        directory.display()
    );
    fs::write(&config, settings).map_err(file_error("write", &config))?;

    let mut destinations = Vec::new();
    for index in 0..rig.hosts().len() {
        let host = rig.host_mut(index);
        let files = host.directory().join("server");
        host.start_server(&host.name(), &key.with_extension("pub"), &files)?;
        host.start_engine()?;
        host.wait_for_engine()?;
        let user = if index == 0 { "root" } else { "ann" };
        destinations.push(format!("{user}@{}", host.address()));
    }
    Ok(SshMachines::connect(&destinations, Some(&config))?)
}
