//! Runs one-off tasks: new containers of a service that get no traffic and never start twice.

use std::fmt;

use jaco_model::{
    model::{DeploymentName, ExecCommand, ReplicaId, ServiceName, TerminalSize},
    pb::{self, create_task_request::Entrypoint, tasks_client::TasksClient},
};

use crate::{
    Client, Diagnostic, Error, Exec, Hazard, ReplicaPlace, ReplicaTarget, ResolvedManifest,
    call::request_id, deploy::decode_warnings, retry::Idempotent,
};

/// The options of a one-off task. By default, it runs the service's own command without input.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct TaskOptions {
    /// The command and its environment, user, directory, terminal and input. An empty command keeps the service's command.
    pub command: ExecCommand,
    /// Replaces the entry point, and drops the service's command.
    pub entrypoint: Option<Vec<String>>,
    /// Runs the task without a client. Its output goes to the logs.
    pub detach: bool,
    /// The hazards that the caller accepts.
    pub allow: Vec<Hazard>,
    /// Takes the service from this manifest instead of the applied manifest. Nothing is applied.
    pub manifest: Option<ResolvedManifest>,
}

impl TaskOptions {
    /// Returns the options for a command, which is passed to the image's entry point.
    #[must_use]
    pub fn new(command: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut options = Self::default();
        options.command.command = command.into_iter().map(Into::into).collect();
        options
    }
}

// Arguments and variables may be secret.
impl fmt::Debug for TaskOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskOptions").field("detach", &self.detach).finish_non_exhaustive()
    }
}

/// A task that the cluster has accepted.
#[derive(Debug)]
#[must_use = "unless it is detached, a task runs only after `start`"]
pub struct CreatedTask {
    /// The task's replica and node.
    pub place: ReplicaPlace,
    /// Warnings about running containers that write to the task's volumes.
    pub warnings: Vec<Diagnostic>,
    client: Client,
    terminal: Option<TerminalSize>,
}

impl CreatedTask {
    /// Waits until the container has started, and returns its streams. Dropping them stops the task, and only
    /// [`ExecInput::end`](crate::ExecInput::end) ends its input. The cluster removes a task that is not started within 30 s.
    ///
    /// A detached task starts by itself, and its output stream is empty.
    ///
    /// # Errors
    /// `exec_failed` if the command cannot be started, or the reason why the image or a volume is missing.
    pub async fn start(self) -> Result<Exec, Error> {
        let exec =
            self.client.open_streams(&ReplicaTarget::Replica(self.place.replica), None).await?;
        if let Some(size) = self.terminal {
            // A task that has already ended needs no size.
            let _ = exec.input.resize(size).await;
        }
        Ok(exec)
    }
}

/// # One-off tasks
impl Client {
    /// Creates a container with a service's image, environment, secrets, networks and volumes, like `jaco run`. The service
    /// need not be running, and may be in an inactive profile.
    ///
    /// ```no_run
    /// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
    /// use futures::TryStreamExt as _;
    /// use jaco_client::{ExecEvent, TaskOptions};
    ///
    /// let options = TaskOptions::new(["./manage.py", "migrate"]);
    /// let task = client.create_task(&"shop".parse()?, &"web".parse()?, options).await?;
    /// let events: Vec<ExecEvent> = task.start().await?.output.try_collect().await?;
    /// assert_eq!(events.last(), Some(&ExecEvent::Exited(0)));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `deployment_not_found`, `service_not_found`, `permission_denied`; `conflict` while another run of a job is open;
    /// `confirmation_required` if the task would be a second copy of a service that writes to a volume.
    pub async fn create_task(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        options: TaskOptions,
    ) -> Result<CreatedTask, Error> {
        let terminal = options.command.terminal;
        let manifest = match options.manifest {
            Some(manifest) => Some(manifest.upload(self).await?),
            None => None,
        };
        let request = pb::CreateTaskRequest {
            deployment: deployment.to_string(),
            service: service.to_string(),
            command: Some(options.command.into()),
            entrypoint: options.entrypoint.map(|words| Entrypoint { words }),
            detach: options.detach,
            allow: options.allow.iter().map(ToString::to_string).collect(),
            manifest,
            request_id: request_id(),
        };
        let response =
            self.call(Idempotent::Yes, &request, |c, r| async move {
                TasksClient::new(c).create(r).await
            })
            .await?;
        Ok(CreatedTask {
            place: response.place.unwrap_or_default().try_into()?,
            warnings: decode_warnings(response.warnings).map_err(Error::answer)?,
            client: self.clone(),
            terminal,
        })
    }

    /// Stops and removes a task.
    ///
    /// # Errors
    /// `replica_not_found`, `permission_denied`.
    pub async fn stop_task(&self, task: &ReplicaId) -> Result<(), Error> {
        let request = pb::StopTaskRequest { replica: task.to_string(), request_id: request_id() };
        self.call(
            Idempotent::Yes,
            &request,
            |c, r| async move { TasksClient::new(c).stop(r).await },
        )
        .await?;
        Ok(())
    }
}
