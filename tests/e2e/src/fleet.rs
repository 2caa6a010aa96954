//! The fixture for scenarios with three hosts.

use std::{fs, path::PathBuf};

use jaco_harness::{Cli, Cluster, Container, Engine, HarnessError, NodeOptions, Stack, Timeout};
use serde_json::Value;

use crate::{Outcome, Stage, run::say, stage::start_rig};

const HOSTS: u8 = 3;

/// Three hosts with engines and images, and the daemons of the current scenario.
#[derive(Debug)]
pub struct Fleet {
    cluster: Cluster,
    scenario: String,
    stacks: u32,
}

/// A replica from the output of `jaco get replicas`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    /// The ID.
    pub id: String,
    /// The name of its node.
    pub node: String,
    /// The state in lowercase.
    pub state: String,
    /// The result of the health check in lowercase.
    pub health: String,
    /// The generation.
    pub generation: u64,
    /// The ID of its container, if there is one.
    pub container: Option<String>,
}

impl Stage for Fleet {
    fn build() -> Outcome<Self> {
        let (rig, binaries) = start_rig(HOSTS)?;
        Ok(Self { cluster: Cluster::on(rig, binaries), scenario: String::new(), stacks: 0 })
    }

    fn begin(&mut self, scenario: &str) -> Outcome {
        scenario.clone_into(&mut self.scenario);
        self.cluster.clear();
        self.clean()
    }

    fn report(&self) -> String {
        self.cluster.report()
    }

    fn end(self) -> Outcome {
        Ok(self.cluster.down()?)
    }
}

fn engines(cluster: &Cluster) -> Vec<Engine> {
    cluster.rig().hosts().iter().map(|host| host.engine().clone()).collect()
}

impl Fleet {
    /// Removes everything of a cluster from the hosts except files.
    fn clean(&mut self) -> Outcome {
        Ok(self.cluster.rig_mut().clear()?)
    }

    /// Kills the daemons and deletes their data except for the caches.
    ///
    /// # Errors
    /// A file cannot be removed, or an engine does not start.
    pub fn delete_cluster_state(&mut self) -> Outcome {
        for node in self.cluster.nodes_mut() {
            node.kill()?;
            node.delete_state()?;
        }
        self.clean()
    }

    /// Returns the cluster.
    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the cluster, to stop and start its daemons.
    #[must_use]
    pub fn cluster_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    /// Returns a `jaco` that uses the socket of node `n`.
    ///
    /// # Panics
    /// There are fewer nodes.
    #[must_use]
    pub fn cli(&self, n: usize) -> Cli {
        self.cluster.cli(n)
    }

    /// Returns the engines in the order of the nodes.
    #[must_use]
    pub fn engines(&self) -> Vec<Engine> {
        engines(&self.cluster)
    }

    /// Returns the engine of a node.
    ///
    /// # Panics
    /// There are fewer nodes.
    #[must_use]
    pub fn engine(&self, n: usize) -> Engine {
        self.cluster.rig().host(n).engine().clone()
    }

    /// Starts new daemons that do not belong to a cluster.
    ///
    /// # Errors
    /// A daemon does not start.
    pub fn daemons(&mut self) -> Outcome {
        self.cluster.prepare(&NodeOptions::default())?;
        Ok(self.cluster.start()?)
    }

    /// Starts new daemons on all hosts and forms a cluster. Returns the output of `cluster init`.
    ///
    /// # Errors
    /// A daemon does not start or refuses.
    pub fn form(&mut self) -> Outcome<Value> {
        self.daemons()?;
        Ok(self.cluster.form()?)
    }

    /// Works like [`Fleet::form`], with further lines of jacod.yaml for all daemons.
    ///
    /// # Errors
    /// A daemon does not start or refuses.
    pub fn form_with(&mut self, config: &str) -> Outcome<Value> {
        let options = NodeOptions { config: config.to_owned(), ..NodeOptions::default() };
        self.cluster.prepare(&options)?;
        self.cluster.start()?;
        Ok(self.cluster.form()?)
    }

    /// Returns a directory for this scenario.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn scratch(&self) -> Outcome<PathBuf> {
        let directory = self.cluster.rig().directory().join("scratch").join(&self.scenario);
        fs::create_dir_all(&directory)?;
        Ok(directory)
    }

    /// Writes a manifest.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn stack(&mut self, jaco: &str, compose: &str) -> Outcome<Stack> {
        self.stacks += 1;
        Ok(Stack::write(self.scratch()?.join(format!("stack{}", self.stacks)), jaco, compose)?)
    }

    /// Returns the containers of a service on each host, according to the engines.
    ///
    /// # Errors
    /// An engine does not answer.
    pub fn containers(&self, service: &str) -> Outcome<Vec<Vec<Container>>> {
        let label = format!("jaco.service={service}");
        let all = self.engines().into_iter().map(|engine| engine.containers(Some(&label)));
        Ok(all.collect::<Result<_, HarnessError>>()?)
    }

    /// Returns the number of running containers of a service on each host.
    ///
    /// # Errors
    /// An engine does not answer.
    pub fn running(&self, service: &str) -> Outcome<Vec<usize>> {
        let all = self.containers(service)?;
        let running = |list: &Vec<Container>| list.iter().filter(|c| c.status == "running").count();
        Ok(all.iter().map(running).collect())
    }

    /// Returns all replicas, according to node `n`.
    ///
    /// # Errors
    /// The node does not answer.
    pub fn replicas(&self, n: usize) -> Outcome<Vec<Replica>> {
        let rows = self.cli(n).json(&["get", "replicas"])?;
        let text = |row: &Value, key: &str| row[key].as_str().map(str::to_owned);
        let replica = |row: &Value| Replica {
            id: text(row, "id").unwrap_or_default(),
            node: text(row, "node").unwrap_or_default(),
            state: text(row, "state").unwrap_or_default(),
            health: text(row, "health").unwrap_or_default(),
            generation: row["generation"].as_u64().unwrap_or_default(),
            container: text(row, "container"),
        };
        Ok(rows.as_array().into_iter().flatten().map(replica).collect())
    }

    /// Waits until `holds` accepts the replicas that node `n` reports, and returns them.
    ///
    /// # Errors
    /// They are not accepted in time. The error contains them and the report of each node.
    pub fn wait_replicas(
        &self,
        n: usize,
        timeout: Timeout,
        what: &str,
        mut holds: impl FnMut(&[Replica]) -> bool,
    ) -> Outcome<Vec<Replica>> {
        Ok(self.cluster.until(timeout, what, || {
            let rows = self.replicas(n).map_err(|error| error.to_string())?;
            if holds(&rows) { Ok(rows) } else { Err(format!("{rows:#?}")) }
        })?)
    }

    /// Waits until node `n` reports a deployment as active, and returns its row.
    ///
    /// # Errors
    /// It does not become active in time.
    pub fn wait_active(&self, n: usize, deployment: &str) -> Outcome<Value> {
        let what = format!("{deployment} to be active");
        Ok(self.cluster.until(Timeout::LONG, &what, || {
            let list = self.cli(n).json(&["get", "deployments"]).map_err(|e| e.to_string())?;
            let rows = list.as_array().into_iter().flatten();
            let row = rows.into_iter().find(|row| row["name"] == deployment);
            row.filter(|row| row["state"] == "active").cloned().ok_or_else(|| list.to_string())
        })?)
    }

    /// Reports that the scenario cannot run on this machine.
    ///
    /// # Panics
    /// If `JACO_REQUIRE_TOOLS` is set, as in `release-check`, where a skipped scenario must not pass.
    pub fn skip(&self, reason: &str) {
        let is_required = std::env::var_os("JACO_REQUIRE_TOOLS").is_some();
        assert!(!is_required, "{} must not be skipped: {reason}", self.scenario);
        self.record("skipped", reason);
    }

    /// Prints a measured value to the log of the run.
    pub fn record(&self, what: &str, value: impl std::fmt::Display) {
        say(&format!("    {}: {what}: {value}", self.scenario));
    }
}
