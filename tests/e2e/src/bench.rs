//! The fixture for scenarios with one host.

use std::{
    fs,
    path::{Path, PathBuf},
};

use jaco_harness::{
    Binaries, Cli, Container, Engine, Host, Node, NodeOptions, Rig, Stack, Timeout, until,
};
use serde_json::Value;

use crate::{Outcome, Stage, stage::start_rig};

/// One host with an engine and images, and the node of the current scenario.
#[derive(Debug)]
pub struct Bench {
    rig: Rig,
    binaries: Binaries,
    node: Option<Node>,
    scenario: String,
    stacks: u32,
}

impl Stage for Bench {
    fn build() -> Outcome<Self> {
        let (rig, binaries) = start_rig(1)?;
        Ok(Self { rig, binaries, node: None, scenario: String::new(), stacks: 0 })
    }

    fn begin(&mut self, scenario: &str) -> Outcome {
        self.node = None;
        scenario.clone_into(&mut self.scenario);
        self.host_mut().heal()?;
        Ok(self.host_mut().clear_engine()?)
    }

    fn report(&self) -> String {
        self.node.as_ref().map(Node::report).unwrap_or_default()
    }

    fn end(self) -> Outcome {
        let Self { rig, node, .. } = self;
        drop(node);
        Ok(rig.down()?)
    }
}

impl Bench {
    /// Returns the host.
    #[must_use]
    pub fn host(&self) -> &Host {
        self.rig.host(0)
    }

    /// Returns the host, to stop and start its engine.
    #[must_use]
    pub fn host_mut(&mut self) -> &mut Host {
        self.rig.host_mut(0)
    }

    /// Returns the address of this machine on the switch, which is outside of the cluster.
    #[must_use]
    pub fn gateway(&self) -> std::net::Ipv4Addr {
        self.rig.gateway()
    }

    /// Returns the engine of the host.
    #[must_use]
    pub fn engine(&self) -> Engine {
        self.host().engine().clone()
    }

    /// Returns the node of this scenario.
    ///
    /// # Panics
    /// The scenario has not prepared a node.
    #[must_use]
    pub fn node(&self) -> &Node {
        self.node.as_ref().expect("the scenario prepares its node first")
    }

    /// Returns the node of this scenario, to stop and start it.
    ///
    /// # Panics
    /// The scenario has not prepared a node.
    #[must_use]
    pub fn node_mut(&mut self) -> &mut Node {
        self.node.as_mut().expect("the scenario prepares its node first")
    }

    /// Returns a `jaco` that uses the socket of the node.
    #[must_use]
    pub fn cli(&self) -> Cli {
        self.node().cli()
    }

    /// Returns a directory for this scenario.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn scratch(&self) -> Outcome<PathBuf> {
        let directory = self.rig.directory().join("scratch").join(&self.scenario);
        fs::create_dir_all(&directory)?;
        Ok(directory)
    }

    /// Prepares a node with an empty data directory without starting it.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn prepare(&mut self, options: &NodeOptions) -> Outcome<&mut Node> {
        self.node = None;
        // The name of the scenario keeps the data of different scenarios apart.
        let name = self.scenario.replace('_', "-");
        let node = Node::prepare(self.rig.host(0), &name, &self.binaries, options)?;
        Ok(self.node.insert(node))
    }

    /// Starts a new node and creates a cluster with it. Returns the output of `cluster init`.
    ///
    /// # Errors
    /// The daemon does not start or refuses.
    pub fn cluster(&mut self) -> Outcome<Value> {
        self.prepare(&NodeOptions::default())?;
        self.form()
    }

    /// Starts the prepared node and creates a cluster like [`Self::cluster`].
    ///
    /// # Errors
    /// The daemon does not start or refuses.
    pub fn form(&mut self) -> Outcome<Value> {
        self.node_mut().start()?;
        let init = self.cli().json(&["cluster", "init"])?;
        // The node is ready after the first check of its engine.
        self.node().wait_for(Timeout::NORMAL, "a ready node", &["cluster", "status"], |s| {
            s["members"][0]["status"] == "ready"
        })?;
        Ok(init)
    }

    /// Writes a manifest.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn stack(&mut self, jaco: &str, compose: &str) -> Outcome<Stack> {
        self.stacks += 1;
        Ok(Stack::write(self.scratch()?.join(format!("stack{}", self.stacks)), jaco, compose)?)
    }

    /// Copies an example, so that the scenario can edit it.
    ///
    /// # Errors
    /// The files cannot be copied.
    pub fn example(&mut self, name: &str) -> Outcome<Stack> {
        self.stacks += 1;
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/stacks").join(name);
        Ok(Stack::copy(&from, self.scratch()?.join(format!("stack{}", self.stacks)))?)
    }

    /// Returns the containers of a service, according to the engine.
    ///
    /// # Errors
    /// The engine does not answer.
    pub fn containers(&self, service: &str) -> Outcome<Vec<Container>> {
        Ok(self.engine().containers(Some(&format!("jaco.service={service}")))?)
    }

    /// Waits until a service has exactly one container and that runs, and returns it.
    ///
    /// # Errors
    /// There is no container, or there are others.
    pub fn container(&self, service: &str) -> Outcome<Container> {
        let found = until(Timeout::NORMAL, service, || {
            let all = self.containers(service).map_err(|error| error.to_string())?;
            match &all[..] {
                [only] if only.status == "running" => Ok(only.clone()),
                others => Err(format!("{others:?}")),
            }
        });
        Ok(found?)
    }

    /// Waits until all containers and networks and, with `volumes`, all volumes are gone.
    ///
    /// # Errors
    /// Something is left. The error names it.
    pub fn wait_until_empty(&self, volumes: bool) -> Outcome {
        let engine = self.engine();
        let looked = until(Timeout::NORMAL, "the engine to be empty", || {
            let text = |error: jaco_harness::HarnessError| error.to_string();
            let containers = engine.containers(None).map_err(text)?;
            let mut left: Vec<String> = containers.into_iter().map(|c| c.name).collect();
            left.extend(engine.networks().map_err(text)?);
            if volumes {
                // A node keeps its trash in a volume.
                let mut names = engine.volumes().map_err(text)?;
                names.retain(|name| !name.starts_with("jaco-copies_"));
                left.extend(names);
            }
            if left.is_empty() { Ok(()) } else { Err(left.join(", ")) }
        });
        Ok(looked?)
    }

    /// Waits until a deployment is active.
    ///
    /// # Errors
    /// It does not become active in time.
    pub fn wait_active(&self, deployment: &str) -> Outcome<Value> {
        let what = format!("{deployment} to be active");
        let arguments = ["get", "deployments"];
        let list = self.node().wait_for(Timeout::LONG, &what, &arguments, |list| {
            find(list, "name", deployment).is_some_and(|d| d["state"] == "active")
        })?;
        Ok(find(&list, "name", deployment).cloned().unwrap_or_default())
    }

    /// Waits until `holds` accepts the replica, and returns it.
    ///
    /// # Errors
    /// The replica is not accepted in time.
    pub fn wait_replica(
        &self,
        timeout: Timeout,
        id: &str,
        what: &str,
        mut holds: impl FnMut(&Value) -> bool,
    ) -> Outcome<Value> {
        let list = self.node().wait_for(timeout, what, &["get", "replicas"], |list| {
            find(list, "id", id).is_some_and(&mut holds)
        })?;
        Ok(find(&list, "id", id).cloned().unwrap_or_default())
    }

    /// Prints a measured value to the log of the run.
    pub fn record(&self, what: &str, value: impl std::fmt::Display) {
        crate::run::say(&format!("    {}: {what}: {value}", self.scenario));
    }
}

/// Returns the row whose `key` is `value`.
fn find<'a>(list: &'a Value, key: &str, value: &str) -> Option<&'a Value> {
    list.as_array()?.iter().find(|row| row[key] == value)
}
