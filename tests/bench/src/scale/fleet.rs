//! Runs a cluster of `fake-node` processes, each on a host of its own.

use std::{fmt::Write as _, fs, path::Path, time::Duration};

use jaco_harness::{
    Cli, HarnessError, Host, Process, Result, Rig, Run as _, Stack, Timeout, until,
};

use crate::{
    images::time_until,
    ingress::{failed, write},
};

/// The interface of a host that leads to the others.
pub(super) const UPLINK: &str = "eth0";
const REPLICAS_PER_DEPLOYMENT: usize = 10;
const COMPOSE: &str = "
services:
  web: {image: 'web:1', deploy: {replicas: 9}}
  db: {image: 'db:1', volumes: ['data:/data']}
volumes: {data: {}}
";
const PARALLEL_APPLIES: usize = 10;
const PATIENCE: Timeout = Timeout(Duration::from_mins(10));

pub(super) struct FakeNode {
    pub(super) name: String,
    pub(super) cli: Cli,
    pub(super) process: Process,
}

pub(super) struct FakeFleet<'a> {
    pub(super) rig: &'a Rig,
    programs: &'a Path,
    /// In the order of their hosts. Only the first two fifths have volumes.
    pub(super) nodes: Vec<FakeNode>,
    started_nodes: usize,
    deployments: usize,
}

impl<'a> FakeFleet<'a> {
    pub(super) fn form(rig: &'a Rig, programs: &'a Path) -> Result<Self> {
        introduce_hosts(rig)?;
        let mut fleet = Self { rig, programs, nodes: Vec::new(), started_nodes: 0, deployments: 0 };
        for host in rig.hosts() {
            let node = fleet.add_node(host)?;
            fleet.nodes.push(node);
        }
        for node in &fleet.nodes[..fleet.count_data_nodes()] {
            node.cli.run(&["node", "label", &node.name, "data=yes"])?;
        }

        // Each deployment needs a subnet on each of its nodes.
        fleet.cli().run(&["cluster", "set", "address_pools", "10.128.0.0/12:24"])?;
        fleet.cli().run(&["cluster", "set", "node_replica_limit", "1000"])?;
        Ok(fleet)
    }

    /// Returns the command line of a node that has not founded the cluster.
    pub(super) fn cli(&self) -> &Cli {
        &self.nodes[1].cli
    }

    fn count_data_nodes(&self) -> usize {
        self.nodes.len() * 2 / 5
    }

    /// Returns the position of the oldest node without volumes. A new one has no replicas to lose.
    pub(super) fn choose_victim(&self) -> usize {
        let candidates = self.count_data_nodes()..self.nodes.len();
        candidates.min_by_key(|at| &self.nodes[*at].name).unwrap_or_default()
    }

    /// Starts a node, and waits until it has joined.
    pub(super) fn add_node(&mut self, host: &Host) -> Result<FakeNode> {
        self.started_nodes += 1;
        let node = self.start_node(host)?;
        if let Some(first) = self.nodes.first() {
            let issued = first.cli.json(&["node", "issue-join-token"])?;
            let token = issued["token"].as_str().unwrap_or_default();
            let peer = format!("{}:7000", self.rig.host(0).address());
            node.cli.run(&["node", "join", "--peer", &peer, "--token", token])?;
        } else {
            node.cli.run(&["cluster", "init"])?;
        }
        Ok(node)
    }

    fn start_node(&self, host: &Host) -> Result<FakeNode> {
        let name = format!("node{:02}", self.started_nodes);
        // Real hosts do not wait for each other's disks.
        let directory = host.memory().join(&name);
        fs::create_dir_all(&directory).map_err(failed("create", &directory))?;

        let mut command = host.command(self.programs.join("fake-node"));
        command.arg(&name).arg(host.address().to_string()).arg(&directory);
        let process = Process::start(&mut command, &host.directory().join("node.log"))?;

        let socket = directory.join("socket");
        until(
            Timeout::NORMAL,
            &name,
            || {
                if socket.exists() { Ok(()) } else { Err(process.tail(5)) }
            },
        )?;
        let cli = Cli::over_socket(self.programs.join("jaco"), &socket, directory);
        Ok(FakeNode { name, cli, process })
    }

    /// Writes the files of a deployment, and returns its manifest.
    pub(super) fn write_manifest(&self, name: &str) -> Result<String> {
        let jaco = format!(
            "deployment: {name}\n\
             services: [{{name: db, constraints: [node.labels.data == yes]}}]\n\
             routes: [{{domain: {name}.test, service: web, port: 80, tls: off}}]"
        );
        Ok(Stack::write(self.rig.directory().join(name), &jaco, COMPOSE)?.manifest())
    }

    pub(super) fn grow_to(&mut self, deployments: usize) -> Result<()> {
        let numbers = Vec::from_iter(self.deployments..deployments);
        for batch in numbers.chunks(PARALLEL_APPLIES) {
            let mut applies = Vec::new();
            for number in batch {
                let manifest = self.write_manifest(&format!("app-{number}"))?;
                applies.push(self.cli().command(&["apply", &manifest]));
            }
            time_until(applies, || true)?;
        }

        self.deployments = deployments;
        self.wait_for_replicas()
    }

    /// Waits until all replicas run on the current nodes.
    pub(super) fn wait_for_replicas(&self) -> Result<()> {
        until(PATIENCE, "all replicas", || {
            let rows = self.cli().json(&["get", "replicas"]).map_err(|error| error.to_string())?;
            let running = rows.as_array().into_iter().flatten().filter(|row| {
                row["state"] == "running" && self.nodes.iter().any(|node| row["node"] == node.name)
            });
            match running.count() {
                count if count == self.deployments * REPLICAS_PER_DEPLOYMENT => Ok(()),
                count => Err(format!("{count} run")),
            }
        })
    }

    pub(super) fn find_leader(&self) -> Result<&FakeNode> {
        let status = self.cli().json(&["cluster", "status"])?;
        let leader = self.nodes.iter().find(|node| status["leader"] == node.name);
        leader.ok_or_else(|| HarnessError::UnknownNode { name: status["leader"].to_string() })
    }
}

/// Gives each host permanent ARP entries. All namespaces share a table of 1,024 learned ones.
fn introduce_hosts(rig: &Rig) -> Result<()> {
    let mut commands = String::new();
    for host in rig.hosts() {
        let link = host.command("ip").args(["-brief", "link", "show", UPLINK]).text()?;
        let hardware = link.split_whitespace().nth(2).unwrap_or_default();
        let address = host.address();
        let _ = writeln!(commands, "neighbour replace {address} lladdr {hardware} dev {UPLINK}");
    }

    let batch = rig.directory().join("neighbours");
    write(&batch, &commands)?;
    for host in rig.hosts() {
        host.command("ip").arg("-batch").arg(&batch).text()?;
    }
    Ok(())
}
