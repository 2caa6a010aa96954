//! Implements [`ContainerRuntime`] for the engine in memory.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use jaco_model::model::{DiskFault, Health, MountSource, Timestamp};
use tokio::{io::AsyncWriteExt as _, sync::broadcast};

use super::{
    super::program::ProgramAction,
    FakeRuntime, Op, Usage,
    world::{FakeContainer, matches},
};
use crate::container::{
    AssignedFile, Capability, Connection, Container, ContainerLogQuery, ContainerMounts,
    ContainerRequest, ContainerRuntime, ContainerStatus, ContainerSummary, Credential, DiskSpace,
    EngineEvent, EngineImage, EngineVersion, EngineVolume, EventAction, EventStream, Exec,
    ExecCommand, ImageRef, Labels, LogStream, Network, NetworkRequest, PathInfo, PullProgress,
    RuntimeError, Stats, StoredImage, TarSource, TarStream, Volume, VolumeRequest,
};
use crate::reconcile::{MountedVolumes, is_anonymous};

/// Size of the pieces of an archive.
const PIECE_BYTES: usize = 16 << 10;

#[async_trait]
impl ContainerRuntime for FakeRuntime {
    fn capabilities(&self) -> BTreeSet<Capability> {
        Capability::all()
    }

    async fn ping(&self) -> Result<(), RuntimeError> {
        self.request(Op::Ping, "").await
    }

    async fn version(&self) -> Result<EngineVersion, RuntimeError> {
        self.request(Op::Ping, "").await?;
        Ok(EngineVersion {
            name: "Fake".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            api: "1.41".to_owned(),
            platform: self.lock().platform.clone(),
            cpus: 4,
            memory_bytes: 8 << 30,
        })
    }

    fn keeps_containers(&self) -> bool {
        self.lock().keeps_containers
    }

    async fn image_present(&self, image: &ImageRef) -> Result<bool, RuntimeError> {
        self.request(Op::ImagePresent, &image.name).await?;
        Ok(self.lock().image(&image.name).is_some())
    }

    async fn image_fetched_at(&self, image: &ImageRef) -> Result<Option<Timestamp>, RuntimeError> {
        self.request(Op::ImagePresent, &image.name).await?;
        let world = self.lock();
        Ok(world.images.get(&image.name).filter(|i| i.present).and_then(|i| i.fetched_at))
    }

    async fn image_volumes(&self, image: &ImageRef) -> Result<BTreeSet<String>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        Ok(world.images.get(&image.name).map(|i| i.volumes.clone()).unwrap_or_default())
    }

    async fn image_ports(&self, image: &ImageRef) -> Result<Option<BTreeSet<u16>>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        if world.image(&image.name).is_none() {
            return Ok(None);
        }

        let declared = world.images.get(&image.name).map(|image| image.ports.clone());
        Ok(Some(declared.unwrap_or_default()))
    }

    async fn pull(
        &self,
        image: &ImageRef,
        credential: Option<&Credential>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        self.request(Op::Pull, &image.name).await?;
        let required = self.lock().logins.get(&image.name).cloned();
        if required.is_some() && required.as_ref() != credential {
            let message = "unauthorized: authentication required".to_owned();
            return Err(RuntimeError::PullFailed { image: image.name.clone(), message });
        }
        let script = self.lock().pulls.get_mut(&image.name).and_then(VecDeque::pop_front);
        progress(PullProgress { status: format!("Pulling {image}"), ..Default::default() });
        if let Some(pull) = script {
            tokio::time::sleep(pull.takes).await;
            pull.result?;
        }
        self.lock().check_reachable()?;
        self.add_pulled_image(&image.name);
        Ok(())
    }

    async fn allows_plain_registry(&self, host: &str) -> Result<bool, RuntimeError> {
        Ok(host.starts_with("127."))
    }
    async fn registry_digest(
        &self,
        image: &str,
        _credential: Option<&Credential>,
    ) -> Result<Option<String>, RuntimeError> {
        self.find_digest(image)
    }
    async fn images(&self) -> Result<Vec<EngineImage>, RuntimeError> {
        self.list_images()
    }

    async fn remove_image(&self, image: &EngineImage) -> Result<(), RuntimeError> {
        self.delete_image(image)
    }

    async fn image_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        self.measure_image_disk()
    }
    async fn stored_image(&self, image: &ImageRef) -> Result<Option<StoredImage>, RuntimeError> {
        self.find_layered_image(image)
    }

    async fn stored_images(&self) -> Result<Vec<StoredImage>, RuntimeError> {
        self.all_layered_images()
    }

    async fn name_image(&self, id: &str, name: &str) -> Result<(), RuntimeError> {
        self.add_name(id, name)
    }

    async fn save_image(&self, image: &ImageRef) -> Result<TarStream, RuntimeError> {
        self.save(image)
    }

    async fn load_image(&self, archive: TarSource) -> Result<(), RuntimeError> {
        self.load(archive).await
    }

    fn completes_images(&self) -> bool {
        self.completes_layered_images()
    }

    async fn networks(&self, labels: &Labels) -> Result<Vec<Network>, RuntimeError> {
        self.request(Op::Networks, "").await?;
        let world = self.lock();
        Ok(world.networks.values().filter(|n| matches(&n.labels, labels)).cloned().collect())
    }

    async fn create_network(&self, request: &NetworkRequest) -> Result<(), RuntimeError> {
        self.request(Op::CreateNetwork, &request.name).await?;
        let mut world = self.lock();
        if world.has_network(&request.name) {
            let message = format!("network with name {} already exists", request.name);
            return Err(RuntimeError::Conflict { message });
        }
        world.check_addresses(request)?;
        let id = format!("net{:08}", world.next_serial());
        world.requests.insert(id.clone(), request.clone());
        let labels = request.labels.clone();
        world.networks.insert(id.clone(), Network { id, name: request.name.clone(), labels });
        Ok(())
    }

    async fn remove_network(&self, id: &str) -> Result<(), RuntimeError> {
        self.request(Op::RemoveNetwork, id).await?;
        let mut world = self.lock();
        let Some(network) = world.networks.get(id).cloned() else {
            return Err(RuntimeError::NotFound { message: format!("network {id} not found") });
        };
        let uses = |f: &FakeContainer| {
            f.seen.status.is_alive() && f.request.networks.iter().any(|n| n.network == network.name)
        };
        if world.containers.values().any(uses) {
            let message = format!("network {} has active endpoints", network.name);
            return Err(RuntimeError::Conflict { message });
        }
        world.networks.remove(id);
        world.requests.remove(id);
        Ok(())
    }

    async fn volume(&self, name: &str) -> Result<Option<Volume>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        Ok(world
            .volumes
            .get(name)
            .map(|v| Volume { name: v.name.clone(), labels: v.labels.clone() }))
    }

    async fn create_volume(&self, request: &VolumeRequest) -> Result<(), RuntimeError> {
        self.request(Op::CreateVolume, &request.name).await?;
        self.lock().add_volume(request)
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        self.request(Op::RemoveVolume, name).await?;
        let mut world = self.lock();
        let mounts = |f: &FakeContainer| {
            f.request.spec.mounts.iter().any(
                |m| matches!(&m.source, MountSource::Volume { name: mounted, .. } if mounted == name),
            )
        };
        if world.containers.values().any(mounts) {
            return Err(RuntimeError::Conflict { message: format!("volume {name} is in use") });
        }
        if !world.delete_volume(name) {
            return Err(RuntimeError::NotFound { message: format!("no such volume: {name}") });
        }
        Ok(())
    }

    async fn volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        Ok(world.list_volumes())
    }

    async fn volume_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        Ok(world.volume_disk)
    }

    async fn disk_fault(&self, _: Option<DiskFault>) -> Result<Option<DiskFault>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        Ok(world.disk_fault)
    }

    async fn running_mounts(&self) -> Result<Vec<ContainerMounts>, RuntimeError> {
        self.request(Op::List, "mounts").await?;
        Ok(self.lock().running_mounts())
    }

    fn mounts_subpaths(&self) -> bool {
        self.lock().mounts_subpaths
    }

    async fn list(&self, labels: &Labels) -> Result<Vec<ContainerSummary>, RuntimeError> {
        self.request(Op::List, "").await?;
        let world = self.lock();
        let found = world.containers.values().filter(|f| matches(&f.request.labels, labels));
        Ok(found
            .map(|f| ContainerSummary {
                id: f.seen.id.clone(),
                name: f.seen.name.clone(),
                labels: f.request.labels.clone(),
                status: f.seen.status,
            })
            .collect())
    }

    async fn inspect(&self, id: &str) -> Result<Container, RuntimeError> {
        self.request(Op::Inspect, id).await?;
        self.lock().container(id).map(|f| f.seen.clone())
    }

    async fn mounted_volumes(&self, id: &str) -> Result<MountedVolumes, RuntimeError> {
        let mut world = self.lock();
        world.check_reachable()?;
        world.container(id).map(|fake| fake.volumes())
    }

    async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        self.request(Op::Create, &request.name).await?;
        let now = self.now();
        let mut world = self.lock();
        if let Some(other) = world.find_mut(&request.name) {
            let message = format!(
                "The container name \"/{}\" is already in use by container \"{}\"",
                request.name, other.seen.id
            );
            return Err(RuntimeError::Conflict { message });
        }
        let image = world.images.get(&request.spec.image).cloned().unwrap_or_default();
        if let Some(missing) =
            ImageRef::all(&request.spec).find(|image| world.image(&image.name).is_none())
        {
            let name = missing.name;
            let message = format!("No such image: {name}");
            return Err(RuntimeError::ImageNotFound { image: name, message });
        }
        let missing = request.networks.iter().find(|n| !world.has_network(&n.network));
        if let Some(missing) = missing {
            let message = format!("network {} not found", missing.network);
            return Err(RuntimeError::NotFound { message });
        }
        if let Some(main_id) = &request.lead {
            world.container(main_id)?;
        }
        let serial = world.next_serial();
        let mut fake = FakeContainer::new(request, &image, serial, now);
        for join in &request.networks {
            let own = world.free_address(&join.network);
            fake.seen.addresses.extend(own.map(|address| (join.network.clone(), address)));
        }
        for name in fake.volumes().into_values() {
            world.add_volume(&VolumeRequest { name, ..VolumeRequest::default() })?;
        }
        world.add_host_directories(&request.spec.mounts);
        let id = fake.seen.id.clone();
        world.containers.insert(id.clone(), fake);
        world.emit(&id, EventAction::Created);
        Ok(id)
    }

    async fn has_processes(&self, id: &str) -> Result<bool, RuntimeError> {
        Ok(self.lock().find_mut(id).is_some_and(|fake| fake.seen.status.is_alive()))
    }

    async fn kill_processes(&self, id: &str) -> Result<(), RuntimeError> {
        self.exit(id, 137);
        Ok(())
    }

    async fn set_paused(&self, id: &str, is_paused: bool) -> Result<(), RuntimeError> {
        let delay = self.lock().pause_delays.get(id).copied();
        if is_paused && let Some(delay) = delay {
            tokio::time::sleep(delay).await;
        }

        let mut world = self.lock();
        world.check_reachable()?;
        let status = &mut world.container(id)?.seen.status;
        if status.is_alive() {
            *status = if is_paused { ContainerStatus::Paused } else { ContainerStatus::Running };
        }
        Ok(())
    }

    async fn start(&self, id: &str) -> Result<(), RuntimeError> {
        self.request(Op::Start, id).await?;
        let now = self.now();
        let mut world = self.lock();
        let missing = {
            let networks: Vec<_> =
                world.container(id)?.request.networks.iter().map(|n| n.network.clone()).collect();
            networks.into_iter().find(|n| !world.has_network(n))
        };
        if let Some(missing) = missing {
            let message = format!("network {missing} not found");
            return Err(RuntimeError::NotFound { message });
        }
        if let Some(main_id) = world.container(id)?.request.lead.clone()
            && !world.container(&main_id)?.seen.status.is_alive()
        {
            let message = format!("cannot join network of a non running container: {main_id}");
            return Err(RuntimeError::Conflict { message });
        }
        let fake = world.container(id)?;
        if fake.seen.status.is_alive() {
            return Ok(());
        }
        if let Some(program) = fake.argv().first().filter(|a| a.starts_with("/nonexistent")) {
            let message = format!("exec: \"{program}\": stat {program}: no such file or directory");
            fake.seen.exit_code = Some(127);
            fake.seen.error = Some(message.clone());
            return Err(RuntimeError::Refused { status: 400, message });
        }
        fake.run += 1;
        fake.seen.status = ContainerStatus::Running;
        // Two runs never have the same start time.
        fake.seen.started_at = fake.seen.started_at.map(|t| Timestamp(t.0 + 1)).max(Some(now));
        fake.seen.finished_at = None;
        fake.seen.exit_code = None;
        fake.seen.oom_killed = false;
        fake.seen.error = None;
        fake.seen.health = if fake.health.is_some() { Health::Starting } else { Health::None };
        let id = fake.seen.id.clone();
        let run = fake.run;
        let program = fake.program.clone();
        let health = fake.health.clone();
        world.emit(&id, EventAction::Started);
        drop(world);
        self.output.send_modify(|n| *n += 1);
        if let Some(check) = health {
            tokio::spawn(self.clone().run_health_check(id.clone(), run, check));
        }
        if program.actions.first() != Some(&ProgramAction::Forever) {
            tokio::spawn(self.clone().run_program(id, run, program));
        }
        Ok(())
    }

    /// Does nothing: the files are never lost.
    async fn restore_files(&self, id: &str, _: &[AssignedFile]) -> Result<(), RuntimeError> {
        self.lock().container(id).map(drop)
    }

    async fn stop(&self, id: &str) -> Result<(), RuntimeError> {
        self.stop_container(id, None).await
    }

    async fn stop_within(&self, id: &str, limit: Duration) -> Result<(), RuntimeError> {
        self.stop_container(id, Some(limit)).await
    }

    async fn remove(&self, id: &str) -> Result<(), RuntimeError> {
        let volumes = self.mounted_volumes(id).await.unwrap_or_default();
        self.remove_keeping_volumes(id).await?;
        for name in volumes.values().filter(|name| is_anonymous(name)) {
            self.lock().delete_volume(name);
        }
        Ok(())
    }

    async fn remove_keeping_volumes(&self, id: &str) -> Result<(), RuntimeError> {
        self.request(Op::Remove, id).await?;
        self.lock().container(id)?;
        self.remove_behind(id);
        self.output.send_modify(|n| *n += 1);
        Ok(())
    }

    async fn logs(&self, id: &str, query: &ContainerLogQuery) -> Result<LogStream, RuntimeError> {
        self.request(Op::Logs, id).await?;
        let since = query.since.unwrap_or_default();
        let (id, old) = {
            let mut world = self.lock();
            let fake = world.container(id)?;
            (fake.seen.id.clone(), fake.logs.clone())
        };
        let next = old.len();
        let mut old: Vec<_> = old.into_iter().filter(|l| l.at >= since).collect();
        if let Some(tail) = query.tail {
            old.drain(..old.len().saturating_sub(tail as usize));
        }
        let old = stream::iter(old.into_iter().map(Ok));
        if !query.follow {
            return Ok(old.boxed());
        }
        let follow = stream::unfold(
            (self.clone(), self.output.subscribe(), id, next),
            |(fake, mut output, id, next)| async move {
                loop {
                    output.mark_unchanged();
                    let (line, alive) = {
                        let mut world = fake.lock();
                        let found = world.find_mut(&id)?;
                        (found.logs.get(next).cloned(), found.seen.status.is_alive())
                    };
                    if let Some(line) = line {
                        return Some((Ok(line), (fake, output, id, next + 1)));
                    }
                    if !alive || output.changed().await.is_err() {
                        return None;
                    }
                }
            },
        );
        Ok(old.chain(follow).boxed())
    }

    async fn events(&self, labels: &Labels) -> Result<EventStream, RuntimeError> {
        self.request(Op::Events, "").await?;
        let events = self.lock().events.subscribe();
        let labels = labels.clone();
        let all = stream::unfold(events, |mut events| async move {
            loop {
                match events.recv().await {
                    Ok(event) => return Some((Ok(event), events)),
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return None,
                }
            }
        });
        let requested = move |e: &Result<EngineEvent, RuntimeError>| {
            futures::future::ready(e.as_ref().map_or(true, |e| matches(&e.labels, &labels)))
        };
        Ok(all.filter(requested).boxed())
    }

    async fn stats(&self, id: &str) -> Result<Stats, RuntimeError> {
        self.request(Op::Stats, id).await?;
        let now = self.now();
        let mut world = self.lock();
        let fake = world.container(id)?;
        if !fake.seen.status.is_alive() {
            return Ok(Stats::default());
        }
        let ran = fake.seen.started_at.map_or(0, |started| now.0.saturating_sub(started.0));
        let Usage { cpu_permille, memory_bytes, received, sent } = fake.usage;
        Ok(Stats {
            // Milliseconds times thousandths are microseconds.
            cpu_ns: ran * cpu_permille * 1_000,
            memory_bytes,
            received_bytes: ran * received / 1_000,
            sent_bytes: ran * sent / 1_000,
        })
    }

    async fn exec(&self, id: &str, request: &ExecCommand) -> Result<Exec, RuntimeError> {
        self.request(Op::Exec, id).await?;
        self.execute(id, Some(request))
    }

    async fn attach(&self, id: &str) -> Result<Exec, RuntimeError> {
        self.request(Op::Exec, id).await?;
        self.execute(id, None)
    }

    async fn path(&self, id: &str, path: &str) -> Result<PathInfo, RuntimeError> {
        self.request(Op::Path, id).await?;
        self.lock().container(id)?.tree.info(path)
    }

    async fn copy_out(&self, id: &str, path: &str) -> Result<TarStream, RuntimeError> {
        self.request(Op::CopyOut, id).await?;
        let tar = Bytes::from(self.lock().container(id)?.tree.pack(path)?);
        let piece = |from: usize| tar.slice(from..tar.len().min(from + PIECE_BYTES));
        let pieces: Vec<Bytes> = (0..tar.len()).step_by(PIECE_BYTES).map(piece).collect();
        Ok(stream::iter(pieces.into_iter().map(Ok)).boxed())
    }

    async fn copy_in(&self, id: &str, path: &str, mut tar: TarSource) -> Result<(), RuntimeError> {
        self.request(Op::CopyIn, id).await?;
        self.lock().container(id)?.tree.info(path)?;
        let mut bytes = Vec::new();
        while let Some(piece) = tar.next().await {
            let piece = piece.map_err(|e| RuntimeError::BrokenOff { source: e.into() })?;
            bytes.extend_from_slice(&piece);
        }
        self.lock().container(id)?.tree.unpack(path, &bytes)
    }

    /// Uses no other thread, so that simulations are repeatable.
    async fn has_host_path(&self, path: &str) -> Result<bool, RuntimeError> {
        Ok(self.lock().host_directories.contains(path) || std::path::Path::new(path).exists())
    }

    async fn connect(&self, id: &str, port: u16) -> Result<Connection, RuntimeError> {
        self.request(Op::Connect, id).await?;
        let mut world = self.lock();
        let fake = world.container(id)?;
        let container = id.to_owned();
        if !fake.seen.status.is_alive() {
            return Err(RuntimeError::NotRunning {
                message: format!("Container {id} is not running"),
            });
        }
        if fake.seen.addresses.is_empty() {
            return Err(RuntimeError::NoNetwork { container });
        }
        if !fake.program.ports.contains(&port) {
            let source = std::io::Error::from(std::io::ErrorKind::ConnectionRefused).into();
            return Err(RuntimeError::PortUnreachable { container, port, source });
        }
        let run = fake.run;
        let engine = self.clone();
        let held = fake.seen.id.clone();
        let (ours, theirs) = tokio::io::duplex(PIECE_BYTES);
        tokio::spawn(async move {
            let (mut from, mut to) = tokio::io::split(theirs);
            tokio::select! {
                // The copy ends when the client closes its side.
                _ = tokio::io::copy(&mut from, &mut to) => drop(to.shutdown().await),
                () = engine.wait_until_ended(&held, run) => {}
            }
        });
        Ok(Connection(Box::new(ours)))
    }
}
