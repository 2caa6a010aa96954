//! Connects the clients of one-off tasks to their containers.
//!
//! The runtime agent creates and starts a task like any replica. This engine attaches the client
//! between those two steps.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use futures::{
    FutureExt as _, StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use jaco_control::rpc::{CommandInput, RunningCommand};
use jaco_model::{
    model::{ContainerLabels, ReplicaId},
    sync::LockExt as _,
};
use jaco_runtime::container::{ContainerRequest, ContainerRuntime, Exec, RuntimeError, label};
use tokio::sync::{oneshot, watch};

use super::exec::{ProcessEnd, connect_process};

/// Time within which a client must attach once its task is ready to start.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(30);

type WaitingClient = oneshot::Sender<Result<(Exec, ProcessEnd), RuntimeError>>;

/// An engine that starts the container of an attached task only when its client is connected.
pub(crate) struct TaskEngine {
    inner: Arc<dyn ContainerRuntime>,
    /// The replicas of the created containers that need a client, by container.
    created: Mutex<BTreeMap<String, String>>,
    /// The waiting clients, by replica.
    clients: watch::Sender<BTreeMap<String, WaitingClient>>,
}

impl TaskEngine {
    pub(crate) fn new(inner: Arc<dyn ContainerRuntime>) -> Self {
        Self { inner, created: Mutex::default(), clients: watch::Sender::default() }
    }

    /// Waits until the container of a task starts, and returns its streams.
    pub(super) async fn attach_client(
        &self,
        task: &ReplicaId,
        input: BoxStream<'static, CommandInput>,
    ) -> Result<RunningCommand, RuntimeError> {
        let (client, started) = oneshot::channel();
        self.clients.send_modify(|clients| {
            clients.retain(|_, client| !client.is_closed());
            clients.entry(task.to_string()).or_insert(client);
        });

        let taken = |_| RuntimeError::Conflict { message: format!("{task} has another client") };
        let (process, end) = started.await.map_err(taken)??;
        // A lost connection must not look like the end of the input: `psql --single-transaction`
        // would commit half a dump.
        Ok(connect_process(process, input.chain(stream::pending()).boxed(), end))
    }

    async fn wait_for_client(&self, task: &str) -> Option<WaitingClient> {
        let mut clients = self.clients.subscribe();
        let arrival = clients.wait_for(|clients| clients.contains_key(task)).map(drop);
        tokio::time::timeout(ATTACH_TIMEOUT, arrival).await.ok()?;

        let mut client = None;
        self.clients.send_modify(|clients| client = clients.remove(task));
        client.filter(|client| !client.is_closed())
    }

    async fn start_attached(&self, id: &str) -> Result<(Exec, ProcessEnd), RuntimeError> {
        let process = self.inner.attach(id).await?;
        self.inner.start(id).await.map_err(|error| match error {
            // These are the exit codes of a shell, and of `docker run`.
            RuntimeError::Refused { status: 400, message } => {
                let exit_code = if message.contains("permission denied") { 126 } else { 127 };
                RuntimeError::CannotExecute { exit_code, message }
            }
            error => error,
        })?;

        // The container may be removed before a slow client has read its output.
        let control = Arc::clone(&process.control);
        let (waiting, exit_code) = async move { control.wait().await }.remote_handle();
        tokio::spawn(waiting);

        let engine = Arc::clone(&self.inner);
        let id = id.to_owned();
        let abandon: BoxFuture<'static, _> = Box::pin(async move { engine.stop(&id).await });
        Ok((process, ProcessEnd { exit_code: exit_code.boxed(), abandon }))
    }
}

#[async_trait]
impl jaco_runtime::Delegate for TaskEngine {
    fn inner(&self) -> &dyn ContainerRuntime {
        &*self.inner
    }

    async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let id = self.inner.create(request).await?;
        let is_attached = ContainerLabels(&request.labels).is_attached();
        if is_attached && let Some(task) = request.labels.get(label::REPLICA) {
            self.created.lock_anyway().insert(id.clone(), task.clone());
        }
        Ok(id)
    }

    async fn start(&self, id: &str) -> Result<(), RuntimeError> {
        let task = self.created.lock_anyway().get(id).cloned();
        let Some(task) = task else { return self.inner.start(id).await };

        let refuse = |message| RuntimeError::Refused { status: 409, message };
        let client = self.wait_for_client(&task).await;
        let client = client.ok_or_else(|| refuse("its client is not connected".to_owned()))?;

        let started = self.start_attached(id).await;
        let result = match &started {
            Ok(_) => Ok(()),
            Err(error) => Err(refuse(error.to_string())),
        };

        match client.send(started) {
            // The client has left during the start.
            Err(Ok((_process, end))) => end.abandon.await,
            _ => result,
        }
    }

    async fn remove(&self, id: &str) -> Result<(), RuntimeError> {
        self.created.lock_anyway().remove(id);
        self.inner.remove(id).await
    }
}
