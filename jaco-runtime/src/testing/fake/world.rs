//! State of the engine in memory, and the programs and health checks of its containers.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
    sync::{Arc, MutexGuard},
    time::Duration,
};

use jaco_model::{
    model::{DiskFault, Health, Healthcheck, Mount, MountSource, Timestamp, overlap},
    sync::LockExt as _,
};
use tokio::{sync::broadcast, time::Instant};

use super::{
    super::program::{OnStop, Program, ProgramAction},
    Call, FakeRuntime, Op, Usage,
    saved_images::LayeredImages,
    tree::FileTree,
};
use crate::{
    container::{
        Container, ContainerLogLine, ContainerRequest, ContainerStatus, Credential, DiskSpace,
        EngineEvent, EngineVolume, EventAction, Labels, Network, NetworkRequest, RuntimeError,
        loaded_name,
    },
    reconcile::MountedVolumes,
};

pub(super) struct FakeWorld {
    pub(super) down: bool,
    pub(super) platform: String,
    /// True when containers keep running while the engine restarts.
    pub(super) keeps_containers: bool,
    /// Milliseconds that the host's clock is ahead.
    pub(super) ahead: i64,
    pub(super) serial: u64,
    pub(super) images: BTreeMap<String, FakeImage>,
    /// Size of the disk with the images, if it is known.
    pub(super) disk_bytes: Option<u64>,
    /// Space on the disk with the volumes, if it is known.
    pub(super) volume_disk: Option<DiskSpace>,
    pub(super) disk_fault: Option<DiskFault>,
    pub(super) layered_images: LayeredImages,
    pub(super) pulls: BTreeMap<String, VecDeque<Pull>>,
    /// The logins that the registries of images require.
    pub(super) logins: BTreeMap<String, Credential>,
    /// The digests of images at their registries, by name with a tag. The tag belongs to the last one.
    pub(super) registry: BTreeMap<String, Vec<String>>,
    /// The answer to all questions for a digest, if the registries refuse them.
    pub(super) registry_refusal: Option<String>,
    pub(super) networks: BTreeMap<String, Network>,
    /// The request for each network, by id.
    pub(super) requests: BTreeMap<String, NetworkRequest>,
    pub(super) volumes: BTreeMap<String, EngineVolume>,
    /// The real directory in which new volumes get their own.
    pub(super) volume_directory: Option<PathBuf>,
    pub(super) mounts_subpaths: bool,
    /// The missing sources of bind mounts that the engine has created. They exist only in memory.
    pub(super) host_directories: BTreeSet<String>,
    pub(super) containers: BTreeMap<String, FakeContainer>,
    /// Programs that can be run in any container, with their scripts.
    pub(super) programs: BTreeMap<String, String>,
    pub(super) delays: BTreeMap<Op, Duration>,
    /// The time that it takes to pause a container, by its id.
    pub(super) pause_delays: BTreeMap<String, Duration>,
    pub(super) refusals: BTreeMap<Op, VecDeque<RuntimeError>>,
    pub(super) calls: Vec<Call>,
    pub(super) events: broadcast::Sender<EngineEvent>,
}

#[derive(Clone, Default)]
pub(super) struct FakeImage {
    pub(super) present: bool,
    /// When it was last fetched.
    pub(super) fetched_at: Option<Timestamp>,
    pub(super) script: Option<String>,
    pub(super) health: Option<Healthcheck>,
    /// Paths at which the image declares volumes.
    pub(super) volumes: BTreeSet<String>,
    /// The TCP ports that the image exposes.
    pub(super) ports: BTreeSet<u16>,
}

pub(super) struct Pull {
    pub(super) takes: Duration,
    pub(super) result: Result<(), RuntimeError>,
}

pub(super) struct FakeContainer {
    pub(super) request: ContainerRequest,
    pub(super) seen: Container,
    pub(super) program: Program,
    pub(super) health: Option<Healthcheck>,
    /// Changes at every start and end. A program or check of another run stops.
    pub(super) run: u64,
    pub(super) logs: Vec<ContainerLogLine>,
    pub(super) tree: FileTree,
    pub(super) usage: Usage,
}

impl FakeWorld {
    pub(super) fn new() -> Self {
        Self {
            down: false,
            platform: "linux/amd64".to_owned(),
            keeps_containers: false,
            ahead: 0,
            serial: 0,
            images: BTreeMap::new(),
            disk_bytes: None,
            volume_disk: None,
            disk_fault: None,
            layered_images: LayeredImages::default(),
            pulls: BTreeMap::new(),
            logins: BTreeMap::new(),
            registry: BTreeMap::new(),
            registry_refusal: None,
            networks: BTreeMap::new(),
            requests: BTreeMap::new(),
            volumes: BTreeMap::new(),
            volume_directory: None,
            mounts_subpaths: true,
            host_directories: BTreeSet::new(),
            containers: BTreeMap::new(),
            programs: BTreeMap::new(),
            delays: BTreeMap::new(),
            pause_delays: BTreeMap::new(),
            refusals: BTreeMap::new(),
            calls: Vec::new(),
            events: broadcast::channel(4096).0,
        }
    }
    pub(super) fn check_reachable(&self) -> Result<(), RuntimeError> {
        if !self.down {
            return Ok(());
        }
        let source = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        Err(RuntimeError::Unreachable { endpoint: "memory".to_owned(), source: source.into() })
    }
    pub(super) fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }
    /// Finds an image that the engine has, also one that was loaded from an archive.
    pub(super) fn image(&self, name: &str) -> Option<&FakeImage> {
        let found = self.images.get(name).filter(|image| image.present);
        found.or_else(|| self.images.get(&loaded_name(name)).filter(|image| image.present))
    }
    pub(super) fn find_mut(&mut self, id: &str) -> Option<&mut FakeContainer> {
        self.containers.values_mut().find(|f| f.seen.id == id || f.seen.name == id)
    }
    pub(super) fn container(&mut self, id: &str) -> Result<&mut FakeContainer, RuntimeError> {
        self.find_mut(id)
            .ok_or_else(|| RuntimeError::NotFound { message: format!("No such container: {id}") })
    }
    pub(super) fn emit(&mut self, id: &str, action: EventAction) {
        if let Some(fake) = self.containers.get(id) {
            let labels = fake.request.labels.clone();
            // There may be no subscriber.
            let _ = self.events.send(EngineEvent { container: id.to_owned(), labels, action });
        }
    }
    pub(super) fn has_network(&self, name: &str) -> bool {
        self.networks.values().any(|n| n.name == name)
    }
    /// Refuses a network whose addresses or bridge name are in use, as an engine does.
    pub(super) fn check_addresses(&self, request: &NetworkRequest) -> Result<(), RuntimeError> {
        let Some((subnet, _)) = request.addresses else { return Ok(()) };
        let taken = |message: &str| {
            Err(RuntimeError::AddressesTaken { subnet, message: message.to_owned() })
        };
        for other in self.requests.values() {
            if other.addresses.is_some_and(|(theirs, _)| overlap(theirs, subnet)) {
                return taken("Pool overlaps with other one on this address space");
            }
            let bridge =
                |r: &NetworkRequest| r.driver_opts.get(NetworkRequest::BRIDGE_NAME).cloned();
            if bridge(other).is_some() && bridge(other) == bridge(request) {
                return taken("networks have same bridge name");
            }
        }
        Ok(())
    }
    /// Returns the lowest free address of a network, or `None` when the network has no assigned addresses.
    pub(super) fn free_address(&self, network: &str) -> Option<IpAddr> {
        let (subnet, gateway) =
            self.requests.values().find(|r| r.name == network).and_then(|r| r.addresses)?;
        let has =
            |f: &FakeContainer, address: &IpAddr| f.seen.addresses.get(network) == Some(address);
        let taken = |a: &IpAddr| *a == gateway || self.containers.values().any(|f| has(f, a));
        subnet.hosts().find(|address| !taken(address))
    }
}

/// Returns true when `labels` contains all requested labels.
pub(super) fn matches(labels: &Labels, requested: &Labels) -> bool {
    requested.iter().all(|(k, v)| labels.get(k) == Some(v))
}

impl FakeContainer {
    pub(super) fn new(
        request: &ContainerRequest,
        image: &FakeImage,
        serial: u64,
        now: Timestamp,
    ) -> Self {
        let spec = &request.spec;
        let health = match &spec.healthcheck {
            Some(Healthcheck::Disabled) => None,
            Some(Healthcheck::Check { test, .. }) if test.is_empty() => image.health.clone(),
            Some(check) => Some(check.clone()),
            None => image.health.clone(),
        };
        let address = |i: usize| {
            let [_, _, hi, lo] = u32::try_from(serial).unwrap_or(0).to_be_bytes();
            IpAddr::V4(Ipv4Addr::new(172, 18 + u8::try_from(i).unwrap_or(0), hi, lo))
        };
        let joined = request.networks.iter().enumerate();
        let mut fake = Self {
            program: Program {
                actions: Vec::new(),
                on_stop: OnStop::Ignore,
                ports: BTreeSet::new(),
            },
            seen: Container {
                id: format!("fake{serial:08}"),
                name: request.name.clone(),
                labels: request.labels.clone(),
                status: ContainerStatus::Created,
                health: Health::None,
                health_output: None,
                exit_code: None,
                oom_killed: false,
                error: None,
                created_at: Some(now),
                started_at: None,
                finished_at: None,
                addresses: joined.map(|(i, n)| (n.network.clone(), address(i))).collect(),
            },
            request: request.clone(),
            health,
            run: 0,
            logs: Vec::new(),
            tree: FileTree::default(),
            usage: Usage { memory_bytes: 1 << 20, ..Usage::default() },
        };
        fake.name_volumes(serial, image);
        let volumes = fake.volumes();
        volumes.keys().for_each(|path| fake.tree.make_directory(path));
        for file in request.files.iter().filter(|file| !volumes.contains_key(&file.target)) {
            if file.is_directory() {
                fake.tree.make_directory(&file.target);
                // The tests assign valid archives.
                let _ = fake.tree.unpack(&file.target, &file.content.0);
            } else {
                fake.tree.put(&file.target, &file.content.0, (file.uid, file.gid, file.mode));
            }
        }
        fake.program = match (&image.script, fake.argv().as_slice()) {
            (Some(script), []) => Program::script(script),
            (_, argv) => Program::of(argv),
        };
        fake
    }

    /// Gives random names to unnamed volumes, as an engine does.
    fn name_volumes(&mut self, serial: u64, image: &FakeImage) {
        let spec = Arc::make_mut(&mut self.request.spec);
        let covered: BTreeSet<&str> = spec.mounts.iter().map(|m| m.target.as_str()).collect();
        let declared = image.volumes.iter().filter(|path| !covered.contains(path.as_str()));
        let declared: Vec<Mount> = declared.map(|path| Mount::volume("", path)).collect();
        spec.mounts.extend(declared);
        for (number, mount) in spec.mounts.iter_mut().enumerate() {
            if let MountSource::Volume { name, .. } = &mut mount.source
                && name.is_empty()
            {
                *name = format!("{serial:032x}{number:032x}");
            }
        }
    }

    /// Returns the mounted volumes by path.
    pub(super) fn volumes(&self) -> MountedVolumes {
        let mounts = self.request.spec.mounts.iter();
        mounts
            .filter_map(|mount| match &mount.source {
                MountSource::Volume { name, .. } => Some((mount.target.clone(), name.clone())),
                _ => None,
            })
            .collect()
    }

    /// Returns the entry point and the command.
    pub(super) fn argv(&self) -> Vec<String> {
        let spec = &self.request.spec;
        spec.entrypoint.iter().chain(&spec.command).flatten().cloned().collect()
    }
}

impl FakeRuntime {
    pub(super) fn lock(&self) -> MutexGuard<'_, FakeWorld> {
        self.world.lock_anyway()
    }
    pub(super) fn now(&self) -> Timestamp {
        let now = self.epoch.0.after(self.epoch.1.elapsed());
        Timestamp(now.0.saturating_add_signed(self.lock().ahead))
    }
    pub(super) fn running(&self) -> Vec<String> {
        let world = self.lock();
        let alive = world.containers.values().filter(|f| f.seen.status.is_alive());
        alive.map(|f| f.seen.id.clone()).collect()
    }

    /// Begins a request: records it, waits for its scripted duration and returns its scripted error.
    pub(super) async fn request(&self, op: Op, subject: &str) -> Result<(), RuntimeError> {
        let delay = {
            let mut world = self.lock();
            world.check_reachable()?;
            world.calls.push(Call { op, subject: subject.to_owned() });
            world.delays.get(&op).copied()
        };
        if let Some(delay) = delay {
            tokio::time::sleep(delay).await;
        }
        let mut world = self.lock();
        world.check_reachable()?;
        world.refusals.get_mut(&op).and_then(VecDeque::pop_front).map_or(Ok(()), Err)
    }

    pub(super) fn write(&self, id: &str, stderr: bool, text: &str) {
        let at = self.now();
        if let Some(fake) = self.lock().find_mut(id) {
            fake.logs.push(ContainerLogLine { at, stderr, text: text.to_owned() });
        }
        self.output.send_modify(|n| *n += 1);
    }

    /// Ends the present run of a container. Does nothing when `run` is another one.
    pub(super) fn finish(&self, id: &str, run: Option<u64>, code: i64, oom: bool) {
        let at = self.now();
        let mut world = self.lock();
        let Some(fake) = world.find_mut(id) else { return };
        if !fake.seen.status.is_alive() || run.is_some_and(|r| r != fake.run) {
            return;
        }
        fake.run += 1;
        fake.seen.status = ContainerStatus::Exited;
        fake.seen.health = Health::None;
        fake.seen.exit_code = Some(code);
        fake.seen.oom_killed = oom;
        fake.seen.finished_at = Some(at);
        let id = fake.seen.id.clone();
        if oom {
            world.emit(&id, EventAction::OutOfMemory);
        }
        world.emit(&id, EventAction::Died);
        let inside = |f: &&FakeContainer| {
            let pid = f.request.spec.beside.as_ref().is_some_and(|b| b.pid);
            pid && f.request.lead.as_ref() == Some(&id)
        };
        let inside: Vec<_> =
            world.containers.values().filter(inside).map(|f| f.seen.id.clone()).collect();
        drop(world);
        // The end of the first process ends all others in its namespace.
        inside.iter().for_each(|other| self.finish(other, None, 137, false));
        self.output.send_modify(|n| *n += 1);
    }

    /// Stops a container. One that ignores the signal is killed after its grace period or after `limit`.
    pub(super) async fn stop_container(
        &self,
        id: &str,
        limit: Option<Duration>,
    ) -> Result<(), RuntimeError> {
        self.request(Op::Stop, id).await?;
        let (run, on_stop, grace) = {
            let mut world = self.lock();
            let fake = world.container(id)?;
            if !fake.seen.status.is_alive() {
                return Ok(());
            }
            (fake.run, fake.program.on_stop, fake.request.spec.grace().to_std())
        };
        match on_stop {
            OnStop::Exit(code) => self.finish(id, Some(run), code, false),
            OnStop::Ignore => {
                tokio::time::sleep(limit.unwrap_or(grace)).await;
                self.lock().check_reachable()?;
                self.finish(id, Some(run), 137, false);
            }
        }
        Ok(())
    }

    /// Runs a started container's program.
    pub(super) async fn run_program(self, id: String, run: u64, program: Program) {
        for action in program.actions {
            match action {
                ProgramAction::Echo { stderr, text } => self.write(&id, stderr, &text),
                ProgramAction::Sleep(time) => tokio::time::sleep(time).await,
                ProgramAction::Exit(code) => return self.finish(&id, Some(run), code, false),
                ProgramAction::Forever => return,
            }
            if self.lock().find_mut(&id).is_none_or(|f| f.run != run) {
                return;
            }
        }
        self.finish(&id, Some(run), 0, false);
    }

    /// Runs a started container's health check.
    pub(super) async fn run_health_check(self, id: String, run: u64, check: Healthcheck) {
        let Healthcheck::Check { test, interval, start_period, retries, .. } = check else {
            return;
        };
        let interval = interval.map_or(Duration::from_secs(30), |s| s.to_std());
        let grace = Instant::now() + start_period.map_or(Duration::ZERO, |s| s.to_std());
        let code = Program::check(&test);
        let mut failed = 0;
        loop {
            tokio::time::sleep(interval).await;
            let mut world = self.lock();
            let Some(fake) = world.find_mut(&id).filter(|f| f.run == run && f.health.is_some())
            else {
                return;
            };
            failed = if code == 0 || Instant::now() < grace { 0 } else { failed + 1 };
            let verdict = match () {
                () if code == 0 => Health::Healthy,
                () if failed >= retries.unwrap_or(3) => Health::Unhealthy,
                () => fake.seen.health,
            };
            fake.seen.health_output = Some(format!("check ended with {code}"));
            if verdict != fake.seen.health {
                fake.seen.health = verdict;
                world.emit(&id, EventAction::Health(verdict));
            }
        }
    }
}
