//! Deploys with JACO through its command line.

use jaco_harness::{Binaries, Daemon, Machine, Result, ServiceAction};
use serde_json::json;

use crate::{
    Contender,
    contender::{IMAGE, MARK, SCRIPT},
};

/// A cluster of JACO with one daemon on each host.
#[derive(Debug)]
pub struct Jaco {
    binaries: Binaries,
    nodes: Vec<Daemon>,
    replicas: usize,
}

impl Jaco {
    /// Creates a contender that starts these programs.
    #[must_use]
    pub fn new(binaries: Binaries) -> Self {
        Self { binaries, nodes: Vec::new(), replicas: 0 }
    }

    fn apply(&self, arguments: &[&str]) -> Result<()> {
        let script = SCRIPT.replace('$', "$$");
        let command = [&["sh", "-c", &script, MARK], arguments].concat();
        let compose = json!({"services": {"app": {
            "image": IMAGE,
            "pull_policy": "never",
            "stop_grace_period": "1s",
            "command": command,
            "deploy": {
                "replicas": self.replicas,
                "update_config": {"parallelism": 3, "order": "start-first", "monitor": "100ms"},
            },
        }}});
        self.nodes[0].machine.write("bench/compose.yaml", &compose.to_string())?;
        self.nodes[0].run("apply bench").map(drop)
    }
}

impl Contender for Jaco {
    fn name(&self) -> &'static str {
        "JACO"
    }

    fn form(&mut self, machines: &[Machine]) -> Result<()> {
        self.nodes = Daemon::form(machines, &self.binaries)?;
        Ok(())
    }

    fn deploy(&mut self, _: &[Machine], replicas: usize) -> Result<()> {
        self.replicas = replicas;
        self.apply(&[])
    }

    fn update(&mut self, _: &[Machine]) -> Result<()> {
        self.apply(&["updated"])
    }

    fn programs(&self) -> &'static str {
        "jacod|dockerd|containerd"
    }

    fn choose_follower(&self, _: &[Machine]) -> Result<usize> {
        let status = self.nodes[0].json("cluster status")?;
        Ok(self.nodes.iter().rposition(|node| status["leader"] != node.name).unwrap_or(0))
    }

    fn remove(&mut self, _: &[Machine]) -> Result<()> {
        for node in self.nodes.drain(..) {
            node.service.control(ServiceAction::Kill)?;
            node.machine.run(&["rm", "-r", "state"])?;
        }
        Ok(())
    }
}
