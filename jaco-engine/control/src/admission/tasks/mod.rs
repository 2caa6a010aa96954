//! Turns the request for a one-off task into a command.
//!
//! In: a service and the caller's changes to its container. Out: a container without names, ports or restarts, its node, and
//! warnings about other writers of its data.

mod data;

use std::collections::BTreeMap;

use jaco_manifest::{Diagnostic, UNBUILT_IMAGE};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        ContainerSpec, DeploymentDefinition, DeploymentName, ExecCommand, Healthcheck, Logging,
        Mode, NetworkName, NetworkSpec, Placement, Principal, RestartCondition, RestartPolicy,
        ServiceDefinition, ServiceName,
    },
};
use jaco_state::{
    command::CreateTask,
    seal::{self, Keyring},
    state::{State, StoredService, TaskDefinition, VolumeRecord},
};

use super::volumes::databases::starts_database;
use super::{
    AdmittedManifest,
    gate::{Effect, review_stored},
    open_definition, permit_change,
};

/// A caller's request for a task.
pub(crate) struct TaskRequest {
    pub(crate) deployment: DeploymentName,
    pub(crate) service: ServiceName,
    /// The changes to the container. An empty command keeps the service's command.
    pub(crate) command: ExecCommand,
    pub(crate) entrypoint: Option<Vec<String>>,
    pub(crate) is_attached: bool,
}

/// A manifest that has passed the gate, from which a task takes its service.
pub(crate) struct TaskSource {
    document: DeploymentDefinition,
    /// The networks, with sealed options.
    networks: BTreeMap<NetworkName, NetworkSpec>,
    /// The volumes that nodes have and the state lacks.
    found: Vec<VolumeRecord>,
    /// The rights over the hosts that no apply has recorded.
    privileged: BTreeMap<ServiceName, Vec<String>>,
}

impl From<AdmittedManifest> for TaskSource {
    fn from(AdmittedManifest { document, command, found, .. }: AdmittedManifest) -> Self {
        Self { document, networks: command.networks, found, privileged: command.privileged }
    }
}

impl TaskRequest {
    /// Checks that the caller may create tasks in the deployment.
    pub(crate) fn permit(&self, state: &State, who: &Principal) -> Result<(), ApiError> {
        permit_change(who, &self.deployment)?;
        let reserved = self.service.for_tasks();
        if state.active_service(&self.deployment, &reserved).is_some() {
            let message =
                format!("the tasks of {} are named {reserved}, like another service", self.service);
            return Err(
                ApiError::new(ErrorCode::Conflict, message).with("hint", "rename that service")
            );
        }
        state.deployment(&self.deployment).map(drop).ok_or_else(|| self.explain_missing(state))
    }

    fn explain_missing(&self, state: &State) -> ApiError {
        let Self { deployment, service, .. } = self;
        let Some(revision) = state.active_revision(deployment) else {
            let message = format!("there is no deployment {deployment}");
            return ApiError::new(ErrorCode::DeploymentNotFound, message)
                .with("hint", "tasks run in an existing deployment; `jaco up -d` creates it");
        };
        let inactive =
            state.inactive_services(deployment).into_iter().flat_map(|row| &row.services);
        let names: Vec<_> =
            revision.services.keys().chain(inactive).map(ServiceName::as_str).collect();
        let hint = format!("its services are {}; apply a new service first", names.join(", "));
        let message = format!("deployment {deployment} has no service {service}");
        ApiError::new(ErrorCode::ServiceNotFound, message).with("hint", hint)
    }

    /// Returns the active revision, if the caller may add a replica to the service.
    pub(crate) fn admit_active(
        &self,
        state: &State,
        who: &Principal,
        keyring: &Keyring,
    ) -> Result<TaskSource, ApiError> {
        let revision =
            state.active_revision(&self.deployment).ok_or_else(|| self.explain_missing(state))?;
        let growing = [self.service.clone()].into();
        review_stored(state, who, keyring, (&self.deployment, None), Effect::Grow(&growing))?;
        let document = open_definition(state, keyring, &self.deployment, revision)?;
        Ok(TaskSource {
            document,
            networks: revision.networks.clone(),
            found: Vec::new(),
            privileged: BTreeMap::new(),
        })
    }

    /// Returns the command that creates the task, and warnings that may include hazards.
    pub(crate) fn to_command(
        &self,
        state: &State,
        keyring: &Keyring,
        source: &TaskSource,
    ) -> Result<(CreateTask, Vec<Diagnostic>), ApiError> {
        let Self { deployment, service, .. } = self;
        let found = source
            .document
            .services
            .get(service)
            .filter(|_| source.document.deployment == *deployment);
        let (schedule, spec) = found.ok_or_else(|| self.explain_missing(state))?;
        if spec.image == UNBUILT_IMAGE {
            let message = format!("the image of {deployment}/{service} is not built");
            let hint = format!("run `jaco run --build {service}` in the project's directory");
            return Err(ApiError::new(ErrorCode::ContentMissing, message).with("hint", hint));
        }
        let has_own_command = self.command.command.is_empty() && self.entrypoint.is_none();
        let is_manual_run =
            has_own_command && (schedule.never_runs_twice() || schedule.cron.is_some());
        let mut own = adapt_schedule(schedule, spec);
        let mut spec = self.adapt_container(spec, is_manual_run);
        data::mount_anonymous_volumes(state, self, &mut own, &mut spec);
        let mut networks = source.networks.clone();
        networks.retain(|name, _| own.networks.contains(name));
        let mut task = TaskDefinition {
            service: service.clone(),
            planned: StoredService::new(own, spec.digest()),
            networks,
            is_attached: self.is_attached,
            is_manual_run,
            exclusive_data: Vec::new(),
        };
        let main = schedule
            .beside
            .as_ref()
            .map(|main| data::find_main(state, deployment, main))
            .transpose()?;
        let node = data::choose_node(state, source, &task, main)?;
        let is_second_copy = (has_own_command || starts_database(&spec)) && !is_manual_run;
        let mut warnings = Vec::new();
        for data in task.planned.schedule.written_data() {
            let writers = data::list_writers(state, data, node);
            if writers.iter().all(|writer| state.task(writer).is_some()) {
                task.exclusive_data.push(data.to_string());
            }
            if !writers.is_empty() {
                warnings.push(data::warn_about_writers(
                    state,
                    self,
                    (data, node),
                    &writers,
                    is_second_copy,
                ));
            }
        }
        let command = CreateTask {
            deployment: deployment.clone(),
            node,
            document: keyring.seal(seal::CONTAINER, &spec.to_canonical()),
            main: main.map(|main| main.id.clone()),
            volumes: data::list_new_volumes(state, source, &task.planned.schedule, node),
            facts: BTreeMap::new(),
            privileges: source.privileged.get(service).cloned().unwrap_or_default(),
            task,
        };
        Ok((command, warnings))
    }

    fn adapt_container(&self, service: &ContainerSpec, is_manual_run: bool) -> ContainerSpec {
        let ExecCommand { command, environment, user, working_dir, terminal, stdin, .. } =
            self.command.clone();
        let mut spec = ContainerSpec {
            user: user.or_else(|| service.user.clone()),
            working_dir: working_dir.or_else(|| service.working_dir.clone()),
            tty: self.is_attached && terminal.is_some(),
            stdin_open: self.is_attached && stdin,
            healthcheck: Some(Healthcheck::Disabled),
            expose: Vec::new(),
            ..service.clone()
        };
        spec.environment.extend(environment.into_iter().map(|(name, value)| (name, Some(value))));
        for attachment in &mut spec.networks {
            attachment.aliases.clear();
        }
        if let Some(words) = &self.entrypoint {
            spec.entrypoint = Some(words.clone());
            spec.command = None;
        }
        if !command.is_empty() {
            spec.command = Some(command);
        }
        if !is_manual_run {
            // Hooks belong to the service's own process, and proxies such as Traefik find their backends by labels.
            (spec.post_start, spec.pre_stop, spec.labels) = Default::default();
            // The image's stop signal is meant for its server. PostgreSQL's SIGINT may make `psql` commit what it has read.
            spec.stop_signal = Some("SIGTERM".to_owned());
        }
        if self.is_attached {
            spec.mark_attached();
        }
        if self.is_attached && !is_manual_run {
            // The output may be a database dump, which must reach neither the disk nor the readers of logs.
            spec.logging = Some(Logging { driver: "none".to_owned(), options: BTreeMap::new() });
        }
        spec
    }
}

/// Returns the schedule of a job that starts once, waits for nothing and reserves nothing.
fn adapt_schedule(service: &ServiceDefinition, spec: &ContainerSpec) -> ServiceDefinition {
    ServiceDefinition {
        replicas: 1,
        placement: service.placement.clone().filter(|placement| *placement != Placement::Global),
        mode: Mode::Job,
        restart: RestartPolicy {
            condition: RestartCondition::None,
            max_attempts: 1,
            ..RestartPolicy::default()
        },
        depends_on: BTreeMap::new(),
        networks: spec.networks.iter().map(|attachment| attachment.network.clone()).collect(),
        ports: Vec::new(),
        singleton: false,
        reserved_cpu_millis: 0,
        reserved_memory_bytes: 0,
        cron: None,
        beside: None,
        ..service.clone()
    }
}
