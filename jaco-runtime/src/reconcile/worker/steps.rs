//! Carries out the steps of a worker.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use jaco_model::{
    error::ErrorCode,
    model::{AssignedReplica, ContainerSpec, Intent, PullPolicy, Reason},
};
use tokio_util::task::AbortOnDropHandle;

use super::{NextPass, Worker};
use crate::{
    container::{Container, ContainerStatus, ImageRef, RuntimeError, label},
    reconcile::{
        diff::WorkerAssignment,
        fill,
        hooks::Point,
        memory::WorkerMemory,
        step::{Desired, WorkerStep},
        volumes::{
            MountedVolumes,
            files::{add_mount_points_to_copies, is_file_volume},
            wait::read_volume_facts,
            with_named_volumes,
        },
    },
    spec,
};

/// Longest time that a main container waits for its sidecars to stop.
const SIDECAR_STOP_TIMEOUT: Duration = Duration::from_secs(60);

impl Worker {
    /// Carries out one step.
    pub(super) async fn execute(
        &mut self,
        assigned: &WorkerAssignment,
        desired: Desired<'_>,
        step: WorkerStep,
        containers: &[Container],
        main_container: Option<&Container>,
    ) -> Result<NextPass, RuntimeError> {
        if !matches!(step, WorkerStep::Wait(_)) {
            tracing::debug!(replica = self.key, ?step, "step");
        }
        let runtime = self.engine.runtime.clone();
        let known = |id: &str| containers.iter().find(|c| c.id == id);
        match (step, desired) {
            (WorkerStep::Wait(until), _) => return Ok(NextPass::Wait(until)),
            (
                WorkerStep::PreStop(_) | WorkerStep::Stop(_) | WorkerStep::StopWithin(..),
                Desired::Gone(_),
            ) if self.waits_for_sidecars(assigned).await? => {
                let until = self.stopping_since.map(|since| since + SIDECAR_STOP_TIMEOUT);
                return Ok(NextPass::Wait(until));
            }
            (WorkerStep::AwaitPreStop(_), _) => return Ok(NextPass::Wait(None)),
            (WorkerStep::PostStart(id), Desired::Running(replica, _)) => {
                if let Some(container) = known(&id) {
                    self.begin_hooks(Point::PostStart, replica, container);
                }
            }
            (
                WorkerStep::PreStop(id),
                Desired::Running(replica, _) | Desired::Gone(Some(replica)),
            ) => {
                if let Some(container) = known(&id) {
                    self.begin_hooks(Point::PreStop, replica, container);
                }
            }
            (WorkerStep::LookForImage(image), Desired::Running(replica, _)) => {
                let policy = policy_for(replica, &image);
                let now = self.now().wall;
                let stale = self.engine.is_stale(&image, policy, now).await?;
                let known = self.memory().images.entry(image).or_default();
                match stale {
                    Some(true) => known.stale(),
                    Some(false) => known.found(),
                    None => known.missing(),
                }
            }
            (WorkerStep::Fetch(image), Desired::Running(replica, _)) => {
                let policy = policy_for(replica, &image);
                self.start_fetch(image, policy);
            }
            (WorkerStep::Create, Desired::Running(replica, spec)) => {
                // The replica's own earlier container is gone by now, so two services can swap
                // their volumes.
                if let Some(_permit) = self.request_start(replica, spec, false).await? {
                    self.create(assigned, replica, spec, main_container).await?;
                }
            }
            (WorkerStep::Start(id), Desired::Running(replica, spec)) => {
                let again = known(&id).is_some_and(|c| c.status != ContainerStatus::Created);
                if let Some(_permit) = self.request_start(replica, spec, again).await? {
                    self.start(assigned, replica, spec, &id, again, main_container).await?;
                }
            }
            (WorkerStep::Stop(id), _) => {
                self.abort_hooks(&id);
                ignore_missing(runtime.stop(&id).await)?;
            }
            (WorkerStep::StopWithin(id, limit), _) => {
                self.abort_hooks(&id);
                ignore_missing(runtime.stop_within(&id, limit).await)?;
            }
            (WorkerStep::Remove(id), _) => {
                let container = known(&id);
                self.remove(assigned, id, container).await?;
            }
            // These steps exist only for a replica that is to run.
            (_, Desired::Gone(_) | Desired::Killed { .. } | Desired::Unknown) => {
                return Ok(NextPass::Wait(None));
            }
        }
        self.memory().clear_pauses();
        Ok(NextPass::Now)
    }

    /// Removes a container, and keeps the data that its successor needs.
    async fn remove(
        &mut self,
        assigned: &WorkerAssignment,
        id: String,
        container: Option<&Container>,
    ) -> Result<(), RuntimeError> {
        self.abort_hooks(&id);
        if let Some(container) = container {
            let replica = self.last.as_deref();
            let rescue =
                self.engine.rescue_changed_copies(assigned.cluster, &self.key, replica, container);
            ignore_missing(rescue.await)?;
        }

        // A scheduled run begins without data. Every other container finds the volumes of the
        // previous one.
        let is_run = container.is_some_and(|c| c.labels.contains_key(label::SCHEDULED_RUN));
        if is_run {
            ignore_missing(self.engine.runtime.remove(&id).await)?;
        } else {
            ignore_missing(self.inherit_volumes(&id).await)?;
            ignore_missing(self.engine.runtime.remove_keeping_volumes(&id).await)?;
        }
        self.engine.freed.notify_one();

        // An engine that reports success without removing the container would make the worker spin.
        if self.removed.as_ref() == Some(&id) {
            let operation = "removing a container";
            let source = "it is still there".into();
            return Err(RuntimeError::NotUnderstood { operation, source });
        }
        self.removed = Some(id);
        Ok(())
    }

    /// Remembers the volumes of a container for the next one.
    async fn inherit_volumes(&mut self, id: &str) -> Result<(), RuntimeError> {
        let mut mounted = self.engine.runtime.mounted_volumes(id).await?;
        mounted.retain(|_, volume| !is_file_volume(volume));
        self.memory().inherited.extend(mounted);
        Ok(())
    }

    /// Returns true while sidecars of this replica that are to be removed still run. They are
    /// stopped first, within a time limit.
    async fn waits_for_sidecars(
        &mut self,
        assigned: &WorkerAssignment,
    ) -> Result<bool, RuntimeError> {
        let now = self.now().at;
        let since = *self.stopping_since.get_or_insert(now);
        if now >= since + SIDECAR_STOP_TIMEOUT {
            return Ok(false);
        }
        let Some(assignment) = self.engine.newest() else { return Ok(false) };
        let goes = |r: &&AssignedReplica| {
            let is_attached = r.beside.as_ref().is_some_and(|b| b.replica.to_string() == self.key);
            is_attached && r.intent == Intent::Remove
        };
        for sidecar in assignment.replicas.values().filter(goes) {
            let labels = spec::replica_labels(assigned.cluster, &sidecar.id.to_string());
            if self.engine.runtime.list(&labels).await?.iter().any(|c| c.status.is_alive()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn memory(&mut self) -> &mut WorkerMemory {
        self.memory.get_or_insert_default()
    }

    async fn create(
        &mut self,
        assigned: &WorkerAssignment,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
        main_container: Option<&Container>,
    ) -> Result<(), RuntimeError> {
        let made = self.try_create(assigned, replica, spec, main_container).await;
        let now = self.now().at;
        match made {
            Ok((id, delivered)) => {
                let memory = self.memory();
                memory.delivered = delivered;
                memory.made.insert(id);
                memory.lacked_image = false;
                // The images are checked again for the next container.
                for image in ImageRef::all(spec) {
                    memory.images.remove(&image);
                }
                Ok(())
            }
            Err(error @ RuntimeError::Conflict { .. }) if self.owns_container(assigned).await => {
                tracing::debug!(replica = self.key, %error, "the container exists already");
                Ok(())
            }
            Err(error) if self.has_lost_main(assigned, main_container, &error).await => Ok(()),
            Err(error) if error.is_definitive_for_image() => {
                let memory = self.memory();
                for image in ImageRef::all(spec) {
                    memory.images.remove(&image);
                }
                if std::mem::replace(&mut memory.lacked_image, true) {
                    return self.handle_refusal(replica, error, now);
                }
                // It was there a moment ago. Fetching it again does not count as a failure of the
                // replica.
                tracing::info!(
                    replica = self.key,
                    %error,
                    "the image was removed before its container was created"
                );
                Ok(())
            }
            Err(error) => self.handle_refusal(replica, error, now),
        }
    }

    /// Creates the container. Returns its id, and the volumes that have their sent directory
    /// already.
    async fn try_create(
        &self,
        assigned: &WorkerAssignment,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
        main_container: Option<&Container>,
    ) -> Result<(String, BTreeSet<String>), RuntimeError> {
        self.engine.ensure_networks(assigned.cluster, replica, spec).await?;
        self.engine.wait_for_networks(replica, spec).await?;

        let mut spec = self.with_volumes(replica, spec).await?;
        fill::disable_image_copy(&mut spec, &replica.files);
        let cluster = assigned.cluster;
        let facts = read_volume_facts(replica).unwrap_or_default();
        let delivered = self.engine.deliver_directories(cluster, replica, &spec, &facts).await?;
        self.engine.ensure_volumes(cluster, replica, &spec, &facts).await?;

        let mut replica = replica.clone();
        add_mount_points_to_copies(&spec, &mut replica.files)?;
        self.engine
            .deliver_files(cluster, &replica.id, &mut spec, &mut replica.files, &facts)
            .await?;
        let replica = &replica;
        let spec = Arc::new(spec);

        let readiness = self.engine.wait_for_network_readiness().await?;
        let mut request = spec::container(assigned.cluster, replica, &spec);
        self.engine.prefer_open_networks(&mut request.networks);
        if readiness.is_some_and(|u| u.names) {
            // The node's DNS server is the only one that knows the health of replicas, so the
            // engine gets no aliases.
            for join in &mut request.networks {
                join.aliases.clear();
            }
            // The engine's own DNS server at 127.0.0.11 forwards queries to the node as well.
            let shares = spec.beside.as_ref().is_some_and(|sharing| sharing.network);
            let resolver = self.engine.resolver_of(replica, &spec);
            if let Some(resolver) = resolver
                && !shares
            {
                Arc::make_mut(&mut request.spec).dns = vec![resolver];
            }
            request.files = self.engine.files_of(replica, &spec);
        }
        let request = match main_container {
            Some(main_container) => spec::attach_to_container(&main_container.id, request),
            None => request,
        };

        // The container starts after DNS and firewall rules know the replicas that it depends on.
        let caught_up = async {
            self.engine.wait_for_network_progress().await;
            Ok(())
        };
        let (id, ()) = tokio::try_join!(self.engine.runtime.create(&request), caught_up)?;
        Ok((id, delivered))
    }

    /// Names the volumes that the compose file and the image leave unnamed. The volumes of a
    /// scheduled run are removed with it.
    pub(super) async fn with_volumes(
        &self,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
    ) -> Result<ContainerSpec, RuntimeError> {
        if replica.tick.is_some() {
            return Ok(spec.clone());
        }
        let image = ImageRef { name: spec.image.clone(), platform: spec.platform.clone() };
        let declared = self.engine.runtime.image_volumes(&image).await?;
        let nothing = MountedVolumes::new();
        let inherited = self.memory.as_ref().map_or(&nothing, |memory| &memory.inherited);
        Ok(with_named_volumes(&replica.id, spec, &declared, inherited))
    }

    /// Returns true when the main container was replaced or has stopped. Then the error is not a
    /// failure of this replica.
    async fn has_lost_main(
        &self,
        assigned: &WorkerAssignment,
        main_container: Option<&Container>,
        error: &RuntimeError,
    ) -> bool {
        let Some(main) = main_container else { return false };
        if error.is_unreachable() {
            return false;
        }

        let same = |c: &Container| {
            c.status.is_alive() && (&c.id, c.started_at) == (&main.id, main.started_at)
        };
        let now = self.inspect_main_container(assigned).await;
        let lost = matches!(now, Ok(now) if !now.as_ref().is_some_and(same));
        if lost {
            tracing::debug!(replica = self.key, %error, "its main container is gone");
        }
        lost
    }

    /// Returns true when the container with this replica's name belongs to it.
    async fn owns_container(&self, assigned: &WorkerAssignment) -> bool {
        let name = format!("jaco.{}", self.key);
        let desired = spec::replica_labels(assigned.cluster, &self.key);
        match self.engine.runtime.inspect(&name).await {
            Ok(found) => desired.iter().all(|(k, v)| found.labels.get(k) == Some(v)),
            Err(_) => false,
        }
    }

    async fn start(
        &mut self,
        assigned: &WorkerAssignment,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
        id: &str,
        again: bool,
        main_container: Option<&Container>,
    ) -> Result<(), RuntimeError> {
        // A container that ran before may have lost its networks, and its files after a reboot. A
        // new one has just got them.
        let ready = if again {
            self.prepare_restart(assigned, replica, spec, id).await
        } else {
            let delivered = self.memory().delivered.clone();
            self.engine.fill_volumes(id, spec, &replica.files, &delivered).await
        };
        let started = match ready {
            Ok(()) => self.engine.runtime.start(id).await,
            Err(error) => Err(error),
        };

        let now = self.now().at;
        match started {
            Ok(()) => {
                let memory = self.memory();
                memory.made.insert(id.to_owned());
                if again && !memory.ended_with_main {
                    memory.restarts += 1;
                }
                Ok(())
            }
            Err(error) if self.has_lost_main(assigned, main_container, &error).await => Ok(()),
            Err(error) if error.is_not_found() => {
                self.memory().mark_incomplete(id);
                if again {
                    // It has worked before, so the replica has not failed.
                    tracing::info!(replica = self.key, %error, "the container is recreated");
                    return Ok(());
                }
                self.handle_refusal(replica, error, now)
            }
            Err(error) => self.handle_refusal(replica, error, now),
        }
    }

    /// Prepares everything that a container needs to be started again.
    async fn prepare_restart(
        &self,
        assigned: &WorkerAssignment,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
        id: &str,
    ) -> Result<(), RuntimeError> {
        self.engine.ensure_networks(assigned.cluster, replica, spec).await?;
        self.engine.wait_for_networks(replica, spec).await?;

        let names = self.engine.wait_for_network_readiness().await?.is_some_and(|u| u.names);
        let mut files =
            if names { self.engine.files_of(replica, spec) } else { replica.files.clone() };
        if files.iter().any(|file| file.is_directory()) {
            // The image is needed only for its volumes, and a container can outlive its name.
            let named = self.with_volumes(replica, spec).await;
            add_mount_points_to_copies(named.as_ref().unwrap_or(spec), &mut files)?;
        }
        self.engine.runtime.restore_files(id, &files).await?;
        // It may be started because another service has just become healthy, or after a reboot with
        // other addresses.
        self.engine.wait_for_network_progress().await;
        Ok(())
    }

    /// Counts an error of the engine as a failure of the replica. Returns the error when the engine
    /// does not answer or the network is not ready, because the replica has not failed then.
    fn handle_refusal(
        &mut self,
        replica: &AssignedReplica,
        error: RuntimeError,
        now: Duration,
    ) -> Result<(), RuntimeError> {
        match error {
            RuntimeError::TimedOut { .. } | RuntimeError::NotUnderstood { .. } => Err(error),
            RuntimeError::NetworkNotReady { .. } => {
                let code = Some(ErrorCode::IsolationUnavailable);
                self.memory().failure = Some(Reason { code, message: error.to_string() });
                Err(error)
            }
            _ if error.is_unreachable() => Err(error),
            _ => {
                tracing::info!(replica = self.key, %error, "the container engine refused");
                self.memory().refused(replica, &error, now);
                Ok(())
            }
        }
    }

    fn start_fetch(&mut self, image: ImageRef, policy: PullPolicy) {
        let engine = self.engine.clone();
        let desired = image.clone();
        let now = self.now().wall;
        let task = tokio::spawn(async move { engine.fetch(&desired, policy, now).await });
        if let Some((old, _)) = self.fetch.replace((image.clone(), AbortOnDropHandle::new(task))) {
            self.memory().images.entry(old).or_default().cancel_fetch();
        }
        self.memory().images.entry(image).or_default().fetching();
    }

    /// Cancels a fetch whose image is no longer needed.
    pub(super) fn cancel_unwanted_fetch(
        &mut self,
        replica: &AssignedReplica,
        memory: &mut WorkerMemory,
    ) {
        let wants = |spec: &Option<Arc<ContainerSpec>>, image: &ImageRef| {
            spec.as_deref().is_some_and(|s| ImageRef::all(s).any(|i| i == *image))
        };
        let Some((image, _)) = &self.fetch else { return };
        let run = replica.intent == Intent::Run;
        if !(run && (wants(&replica.spec, image) || wants(&replica.prepare, image))) {
            memory.images.remove(image);
            self.fetch = None;
        } else {
            // The state of a new generation does not know of the fetch.
            memory.images.entry(image.clone()).or_default().fetching();
        }
    }

    pub(super) fn handle_fetch_end(&mut self, result: Result<(), RuntimeError>) {
        let now = self.now().at;
        let Some((image, _)) = self.fetch.take() else { return };
        match result {
            Ok(()) => self.memory().images.entry(image).or_default().found(),
            Err(error) if error.is_unreachable() => {
                self.memory().images.entry(image).or_default().cancel_fetch();
                self.engine.mark_down(&error.to_string());
            }
            Err(error) => {
                let replica = self.key.clone();
                let known = self.memory().images.entry(image.clone()).or_default();
                known.failed(&error, now);
                if known.is_present() {
                    tracing::warn!(
                        replica, %image, %error,
                        "cannot refresh the image, using the old one"
                    )
                } else {
                    tracing::info!(replica, %image, %error, "cannot fetch the image")
                }
            }
        }
    }
}

/// Returns the pull policy for an image of this replica.
fn policy_for(replica: &AssignedReplica, image: &ImageRef) -> PullPolicy {
    let mut specs = replica.spec.iter().chain(&replica.prepare);
    let user = specs.find(|spec| ImageRef::all(spec).any(|other| other == *image));
    user.map(|spec| spec.pull_policy).unwrap_or_default()
}

fn ignore_missing(result: Result<(), RuntimeError>) -> Result<(), RuntimeError> {
    match result {
        Err(error) if error.is_not_found() => Ok(()),
        other => other,
    }
}
