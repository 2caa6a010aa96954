//! Installs JACO below the directory of a machine, and runs its command line there.

use serde_json::Value;

use super::{BackgroundService, Machine, ServiceAction, quote};
use crate::{Binaries, HarnessError, Result, Timeout, until};

/// A command that takes longer hangs.
const COMMAND_TIMEOUT: &str = "300s";

/// A `jacod` on a machine.
#[derive(Debug, Clone)]
pub struct Daemon {
    /// The name of the node.
    pub name: String,
    /// Its host.
    pub machine: Machine,
    /// Its process.
    pub service: BackgroundService,
}

impl Daemon {
    /// Installs and starts a daemon on each machine, and forms a cluster of `node1`, `node2`, …
    ///
    /// # Errors
    /// A daemon does not start or cannot join.
    pub fn form(machines: &[Machine], binaries: &Binaries) -> Result<Vec<Self>> {
        let mut daemons = Vec::new();
        for (number, machine) in (1..).zip(machines) {
            let daemon = Self::install(machine, format!("node{number}"), binaries)?;
            daemon.start()?;
            match daemons.first() {
                Some(first) => daemon.join(first)?,
                None => drop(daemon.run("cluster init --no-systemd-enable")?),
            }
            daemons.push(daemon);
        }
        Ok(daemons)
    }

    fn install(machine: &Machine, name: String, binaries: &Binaries) -> Result<Self> {
        machine.upload(&binaries.jaco, "usr/bin/jaco")?;
        machine.upload(&binaries.jacod, "usr/bin/jacod")?;
        let config = format!(
            "node_name: {name}\ndata_dir: {data}\nunix_socket: {socket}\n\
             listen_addr: {address}:7000\ncluster_addr: {address}:7001\n\
             engine_socket: {engine}\nfiles_dir: {files}/files\nacme_enabled: false\n",
            data = machine.path("state/data"),
            socket = machine.path("jaco.sock"),
            address = machine.address,
            engine = machine.engine_url(),
            files = machine.memory.display(),
        );
        machine.write("jacod.yaml", &config)?;

        let service = define_service(machine, &[])?;
        Ok(Self { name, machine: machine.clone(), service })
    }

    /// Starts the daemon unless it runs, and waits until it answers.
    ///
    /// # Errors
    /// It does not answer. The error contains its last log lines.
    pub fn start(&self) -> Result<()> {
        self.service.control(ServiceAction::Start)?;
        until(Timeout::NORMAL, &format!("{} to answer", self.name), || {
            let status = self.run("cluster status").map(drop);
            status.map_err(|error| format!("{error}\n{}", self.service.tail()))
        })
    }

    /// Restarts the daemon, from now on as the last arguments of another command.
    ///
    /// # Errors
    /// It does not end, or does not answer afterwards.
    pub fn restart_under(&self, wrapper: &[&str]) -> Result<()> {
        define_service(&self.machine, wrapper)?.control(ServiceAction::Stop)?;
        self.start()
    }

    /// Joins the cluster of a member.
    ///
    /// # Errors
    /// One of the nodes refuses.
    pub fn join(&self, member: &Self) -> Result<()> {
        let issued = member.json("node issue-join-token")?;
        let token = issued["token"].as_str().unwrap_or_default();
        let peer = member.machine.address;
        self.run(&format!("node join --no-systemd-enable --peer {peer}:7000 --token {token}"))?;
        Ok(())
    }

    /// Runs `jaco` with the rest of a shell command, and returns its output.
    ///
    /// # Errors
    /// The command fails or hangs.
    pub fn run(&self, arguments: &str) -> Result<String> {
        let config = quote(&[&self.machine.path("jacod.yaml")]);
        let jaco = format!("timeout {COMMAND_TIMEOUT} usr/bin/jaco --socket jaco.sock");
        let outcome = self.machine.run_script(&format!("JACO_CONFIG={config} {jaco} {arguments}"));
        match outcome {
            Err(HarnessError::Command { status, output, .. }) => {
                let line = format!("`jaco {arguments}` on {}", self.name);
                Err(HarnessError::Command { line, status, output: output.trim().to_owned() })
            }
            other => other,
        }
    }

    /// Runs `jaco` with `-o json`, and returns the document.
    ///
    /// # Errors
    /// The command fails or does not print JSON.
    pub fn json(&self, arguments: &str) -> Result<Value> {
        let output = self.run(&format!("{arguments} -o json"))?;
        let line = format!("jaco {arguments}");
        let document = serde_json::from_str(&output);
        document.map_err(|source| HarnessError::NotJson { line, output, source })
    }
}

fn define_service(machine: &Machine, wrapper: &[&str]) -> Result<BackgroundService> {
    let program = machine.path("usr/bin/jacod");
    let config = machine.path("jacod.yaml");
    let command = [wrapper, &[&program, "--config", &config]].concat();
    BackgroundService::define(machine, "jacod", &command)
}
