//! Deploys with Docker Swarm through the engine's own command line.
//!
//! Services are found by DNS (`dnsrr`) over an overlay network and publish no port: the virtual addresses of Swarm
//! need IPVS, which some kernels lack. Every host is a manager, because every node of JACO can be a voter.

use jaco_harness::{Machine, Result, Timeout, in_parallel, until};

use crate::{
    Contender,
    contender::{IMAGE, MARK, SCRIPT},
};

const SERVICE: &str = "bench";
const NETWORK: &str = "bench";

/// A swarm of the engines of all hosts.
#[derive(Debug, Default)]
pub struct Swarm {
    nodes: Vec<String>,
}

impl Contender for Swarm {
    fn name(&self) -> &'static str {
        "Docker Swarm"
    }

    fn form(&mut self, machines: &[Machine]) -> Result<()> {
        let first = &machines[0];
        let address = first.address().to_string();
        docker(first, &["swarm", "init", "--advertise-addr", &address])?;
        let token = docker(first, &["swarm", "join-token", "-q", "manager"])?;
        for host in &machines[1..] {
            let own = host.address().to_string();
            let peer = format!("{address}:2377");
            let join = ["swarm", "join", "--advertise-addr", &own, "--token", token.trim(), &peer];
            docker(host, &join)?;
        }
        let id = |host: &Machine| docker(host, &["info", "--format", "{{.Swarm.NodeID}}"]);
        self.nodes = machines.iter().map(id).collect::<Result<_>>()?;
        docker(first, &["network", "create", "-d", "overlay", NETWORK])?;
        wait_ready(machines)
    }

    fn deploy(&mut self, machines: &[Machine], replicas: usize) -> Result<()> {
        let replicas = replicas.to_string();
        let create = ["service", "create", "-d", "--name", SERVICE, "--network", NETWORK];
        let how = ["--endpoint-mode", "dnsrr", "--no-resolve-image", "--stop-grace-period", "1s"];
        let what = ["--replicas", &replicas, IMAGE, "sh", "-c", SCRIPT, MARK];
        docker(&machines[0], &[&create[..], &how, &what].concat()).map(drop)
    }

    fn update(&mut self, machines: &[Machine]) -> Result<()> {
        let arguments = format!("--args=sh -c \"{SCRIPT}\" {MARK} updated");
        let update = ["service", "update", "-d", "--no-resolve-image", &arguments];
        let how = [
            "--update-parallelism=3",
            "--update-order=start-first",
            "--update-monitor=100ms",
            SERVICE,
        ];
        docker(&machines[0], &[&update[..], &how].concat()).map(drop)
    }

    fn programs(&self) -> &'static str {
        "dockerd|containerd"
    }

    fn choose_follower(&self, machines: &[Machine]) -> Result<usize> {
        let list = ["node", "ls", "--format", "{{.ID}} {{.ManagerStatus}}"];
        let list = docker(&machines[0], &list)?;
        let leader = list.lines().find(|line| line.ends_with("Leader")).unwrap_or_default();
        Ok(self.nodes.iter().rposition(|id| !leader.starts_with(id.as_str())).unwrap_or(0))
    }

    fn remove(&mut self, machines: &[Machine]) -> Result<()> {
        // The last managers have no quorum any more, so they must be forced.
        in_parallel(machines, |host| docker(host, &["swarm", "leave", "--force"]).map(drop))?;
        until(Timeout::LONG, "the containers of the swarm to be gone", || {
            in_parallel(machines, Machine::clear).map_err(|error| error.to_string())
        })
    }
}

fn docker(machine: &Machine, arguments: &[&str]) -> Result<String> {
    machine.run(&[&["docker"], arguments].concat())
}

fn wait_ready(machines: &[Machine]) -> Result<()> {
    until(Timeout::LONG, "every engine to be in the swarm", || {
        let list = ["node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}"];
        let list = docker(&machines[0], &list).map_err(|error| error.to_string())?;
        let up = list.lines().filter(|line| matches!(*line, "Ready Leader" | "Ready Reachable"));
        if up.count() == machines.len() { Ok(()) } else { Err(list) }
    })
}
