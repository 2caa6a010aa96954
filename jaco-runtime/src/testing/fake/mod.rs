//! Implements [`FakeRuntime`], a container engine in memory.

mod engine;
mod exec;
mod images;
mod registry;
mod saved_images;
mod shell;
mod tree;
mod volumes;
mod world;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::model::{Health, Healthcheck, Timestamp};
use tokio::{
    sync::{broadcast, watch},
    time::Instant,
};

use self::world::{FakeWorld, Pull};
use crate::container::{
    Container, ContainerRequest, ContainerRuntime, Credential, EventAction, RuntimeError,
};

/// An operation of the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Op {
    /// Check that the engine answers.
    Ping,
    /// Check whether an image exists.
    ImagePresent,
    /// Fetch an image.
    Pull,
    /// List networks.
    Networks,
    /// Create a network.
    CreateNetwork,
    /// Remove a network.
    RemoveNetwork,
    /// Create a volume.
    CreateVolume,
    /// Remove a volume.
    RemoveVolume,
    /// List containers.
    List,
    /// Inspect a container.
    Inspect,
    /// Create a container.
    Create,
    /// Start a container.
    Start,
    /// Stop a container.
    Stop,
    /// Remove a container.
    Remove,
    /// Read a container's output.
    Logs,
    /// Subscribe to events.
    Events,
    /// Read the resource usage of a container.
    Stats,
    /// Run a command in a container.
    Exec,
    /// Send a signal to a command.
    Signal,
    /// Describe a path in a container.
    Path,
    /// Copy out of a container.
    CopyOut,
    /// Copy into a container.
    CopyIn,
    /// Connect to a port of a container.
    Connect,
}

/// Constant resource usage of a running container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Thousandths of one processor.
    pub cpu_permille: u64,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Bytes received in a second.
    pub received: u64,
    /// Bytes sent in a second.
    pub sent: u64,
}

/// A request that the engine has received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// The operation.
    pub op: Op,
    /// Name or id of its object. Empty for lists.
    pub subject: String,
}

/// A container engine in memory.
///
/// The engine has real state: images, networks, volumes, and containers with small programs, health checks, logs, files
/// and commands. It runs on tokio's clock. It refuses what a real engine would refuse, and every change has its event.
/// Clones share the engine. Tests script the failures.
#[derive(Clone)]
pub struct FakeRuntime {
    world: Arc<Mutex<FakeWorld>>,
    /// Changes whenever a line is written or a container ends.
    output: watch::Sender<u64>,
    epoch: (Timestamp, Instant),
}

impl std::fmt::Debug for FakeRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FakeRuntime").finish_non_exhaustive()
    }
}

impl Default for FakeRuntime {
    fn default() -> Self {
        Self::new()
    }
}

/// Scripts events and reads the state of the engine.
impl FakeRuntime {
    /// Returns an empty engine. Every image can be fetched at once and runs until it is stopped.
    #[must_use]
    pub fn new() -> Self {
        Self::at(Timestamp::from_system_time(std::time::SystemTime::now()))
    }
    /// Returns an empty engine on a host whose clock shows `now`.
    #[must_use]
    pub fn at(now: Timestamp) -> Self {
        Self {
            world: Arc::new(Mutex::new(FakeWorld::new())),
            output: watch::Sender::new(0),
            epoch: (now, Instant::now()),
        }
    }
    /// Sets the host's clock ahead by this many milliseconds, or back when the number is negative.
    pub fn set_clock_ahead(&self, milliseconds: i64) -> &Self {
        self.lock().ahead = milliseconds;
        self
    }

    /// Adds an image.
    pub fn add_image(&self, name: &str) -> &Self {
        let now = self.now();
        let mut world = self.lock();
        let image = world.images.entry(name.to_owned()).or_default();
        image.present = true;
        image.fetched_at = Some(now);
        drop(world);
        self
    }
    /// Removes the time at which an image was fetched.
    pub fn forget_age(&self, name: &str) -> &Self {
        self.lock().images.entry(name.to_owned()).or_default().fetched_at = None;
        self
    }
    /// Removes an image.
    pub fn drop_image(&self, name: &str) -> &Self {
        let mut world = self.lock();
        world.images.entry(name.to_owned()).or_default().present = false;
        world.layered_images.forget_name(name);
        drop(world);
        self
    }
    /// Sets the program of containers of this image that have no command. The script is a small part of the shell.
    pub fn image_runs(&self, name: &str, script: &str) -> &Self {
        self.lock().images.entry(name.to_owned()).or_default().script = Some(script.to_owned());
        self
    }
    /// Sets the health check of an image.
    pub fn image_checks(&self, name: &str, check: Healthcheck) -> &Self {
        self.lock().images.entry(name.to_owned()).or_default().health = Some(check);
        self
    }
    /// Declares a volume at a path of an image.
    pub fn image_declares(&self, name: &str, path: &str) -> &Self {
        let mut world = self.lock();
        world.images.entry(name.to_owned()).or_default().volumes.insert(path.to_owned());
        drop(world);
        self
    }
    /// Sets the TCP ports that an image exposes, now or once the engine has it by this name.
    pub fn image_exposes(&self, name: &str, ports: &[u16]) -> &Self {
        let ports = ports.iter().copied().collect();
        self.lock().images.entry(name.to_owned()).or_default().ports = ports;
        self
    }
    /// Scripts the next pull of an image. Pulls without a script succeed at once.
    pub fn next_pull(
        &self,
        name: &str,
        takes: Duration,
        result: Result<(), RuntimeError>,
    ) -> &Self {
        self.lock().pulls.entry(name.to_owned()).or_default().push_back(Pull { takes, result });
        self
    }
    /// Lets every pull of an image fail because it does not exist.
    pub fn no_such_image(&self, name: &str) -> &Self {
        for _ in 0..1000 {
            let result = Err(RuntimeError::ImageNotFound {
                image: name.to_owned(),
                message: format!("manifest for {name} not found: manifest unknown"),
            });
            self.next_pull(name, Duration::ZERO, result);
        }
        self
    }
    /// Lets the registry of an image refuse every pull without this login.
    pub fn require_login(&self, name: &str, username: &str, password: &str) -> &Self {
        let username = username.to_owned();
        let password = password.to_owned();
        self.lock().logins.insert(name.to_owned(), Credential { username, password });
        self
    }
    /// Sets the duration of an operation.
    pub fn delay(&self, op: Op, takes: Duration) -> &Self {
        self.lock().delays.insert(op, takes);
        self
    }
    /// Sets the time that it takes to pause the container with this id.
    #[doc(hidden)]
    pub fn delay_pause(&self, id: &str, takes: Duration) -> &Self {
        self.lock().pause_delays.insert(id.to_owned(), takes);
        self
    }
    /// Lets the next request for an operation fail. Several errors are returned in order.
    pub fn fail_next(&self, op: Op, error: RuntimeError) -> &Self {
        self.lock().refusals.entry(op).or_default().push_back(error);
        self
    }
    /// Drops the failures of [`Self::fail_next`] that no request has met.
    pub fn cancel_failures(&self) -> &Self {
        self.lock().refusals.clear();
        self
    }
    /// Stops answering requests. Containers keep running.
    pub fn disconnect(&self) -> &Self {
        let mut world = self.lock();
        world.down = true;
        world.events = broadcast::channel(4096).0;
        self
    }
    /// Sets whether the engine says that its containers keep running while it restarts. It does not by default.
    pub fn keep_containers(&self, keeps: bool) -> &Self {
        self.lock().keeps_containers = keeps;
        self
    }
    /// Sets the platform that the engine reports. Images that it builds are always for `linux/amd64`.
    pub fn set_platform(&self, platform: &str) -> &Self {
        platform.clone_into(&mut self.lock().platform);
        self
    }
    /// Answers requests again.
    pub fn reconnect(&self) -> &Self {
        self.lock().down = false;
        self
    }
    /// Returns a variable in the environment of a container.
    #[doc(hidden)]
    #[must_use]
    pub fn variable(&self, id: &str, name: &str) -> Option<String> {
        self.lock().find_mut(id)?.request.spec.environment.get(name)?.clone()
    }
    /// Stops the engine with all its containers.
    pub fn stop_engine(&self) -> &Self {
        self.disconnect();
        let running: Vec<_> = self.running();
        for id in running {
            self.finish(&id, None, 137, false);
        }
        self
    }
    /// Ends a running container with an exit code. `id` is an id or a name.
    pub fn exit(&self, id: &str, code: i64) -> &Self {
        self.finish(id, None, code, false);
        self
    }
    /// Ends a running container as if the kernel had killed it because it was out of memory.
    pub fn out_of_memory(&self, id: &str) -> &Self {
        self.finish(id, None, 137, true);
        self
    }
    /// Reports that the kernel has killed one of several processes of a container, which keeps running.
    pub fn kill_process_for_memory(&self, id: &str) -> &Self {
        let mut world = self.lock();
        if let Some(id) = world.find_mut(id).map(|fake| fake.seen.id.clone()) {
            world.emit(&id, EventAction::OutOfMemory);
        }
        drop(world);
        self
    }
    /// Sets the result of the health check of a running container.
    pub fn set_health(&self, id: &str, health: Health) -> &Self {
        let mut world = self.lock();
        if let Some(fake) = world.find_mut(id).filter(|f| f.seen.status.is_alive()) {
            let id = fake.seen.id.clone();
            fake.health = None;
            fake.seen.health = health;
            world.emit(&id, EventAction::Health(health));
        }
        drop(world);
        self
    }
    /// Writes a line to the output of a container.
    pub fn write_line(&self, id: &str, text: &str) -> &Self {
        self.write(id, false, text);
        self
    }
    /// Adds a program that can be run in every container: a script of `echo`, `cat`, `read`, `sleep`, `exit` and
    /// similar commands.
    pub fn program(&self, name: &str, script: &str) -> &Self {
        self.lock().programs.insert(name.to_owned(), script.to_owned());
        self
    }
    /// Writes a file in a container.
    pub fn put_file(&self, id: &str, path: &str, content: &[u8]) -> &Self {
        if let Some(fake) = self.lock().find_mut(id) {
            fake.tree.make_directory(path.rsplit_once('/').map_or("/", |(parent, _)| parent));
            // A directory with this name is not replaced.
            let _ = fake.tree.write(path, content, false);
        }
        self
    }
    /// Returns the content of a file of a container.
    #[must_use]
    pub fn file(&self, id: &str, path: &str) -> Option<Vec<u8>> {
        self.lock().find_mut(id).and_then(|fake| fake.tree.read(path))
    }
    /// Lets a container listen on a port and return what it receives.
    pub fn listen(&self, id: &str, port: u16) -> &Self {
        if let Some(fake) = self.lock().find_mut(id) {
            fake.program.ports.insert(port);
        }
        self
    }
    /// Sets the resource usage of a container.
    pub fn uses(&self, id: &str, usage: Usage) -> &Self {
        if let Some(fake) = self.lock().find_mut(id) {
            fake.usage = usage;
        }
        self
    }
    /// Creates a container that is not JACO's from `request`, without changes.
    pub async fn foreign(&self, request: ContainerRequest) -> Result<String, RuntimeError> {
        self.add_image(&request.spec.image.clone());
        self.create(&request).await
    }
    /// Removes a container without a request to the engine.
    pub fn remove_behind(&self, id: &str) -> &Self {
        let id = self.lock().find_mut(id).map(|f| f.seen.id.clone());
        if let Some(id) = id {
            self.finish(&id, None, 137, false);
            let mut world = self.lock();
            world.emit(&id, EventAction::Removed);
            world.containers.remove(&id);
        }
        self
    }
    /// Returns all containers, sorted by name.
    #[must_use]
    pub fn containers(&self) -> Vec<Container> {
        let mut all: Vec<_> = self.lock().containers.values().map(|f| f.seen.clone()).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }
    /// Returns the names of all networks.
    #[must_use]
    pub fn network_names(&self) -> Vec<String> {
        self.lock().networks.values().map(|n| n.name.clone()).collect()
    }
    /// Returns the networks with assigned addresses, by name.
    #[must_use]
    pub fn subnets(&self) -> Vec<(String, ipnet::IpNet)> {
        let world = self.lock();
        let own = world.requests.values().filter_map(|r| Some((r.name.clone(), r.addresses?.0)));
        own.collect()
    }
    /// Returns the names of all volumes.
    #[must_use]
    pub fn volume_names(&self) -> Vec<String> {
        self.lock().volumes.keys().cloned().collect()
    }
    /// Returns all requests so far.
    #[must_use]
    pub fn calls(&self) -> Vec<Call> {
        self.lock().calls.clone()
    }
    /// Returns the number of requests for an operation so far.
    #[must_use]
    pub fn count(&self, op: Op) -> usize {
        self.lock().calls.iter().filter(|c| c.op == op).count()
    }
}
