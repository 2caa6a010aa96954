//! Runs commands in containers.

use std::pin::Pin;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream, stream::BoxStream};
use jaco_model::{
    model::{DeploymentName, ExecCommand, NodeName, ReplicaId, ServiceName, Signal, TerminalSize},
    pb::{self, exec_client::ExecClient, exec_input, exec_output},
};
use tokio::sync::mpsc;
use tonic::{Request, Streaming};

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, retry::Idempotent};

/// Messages that wait to be sent.
const MAX_QUEUED_MESSAGES: usize = 4;

/// Selects a container: that of one replica, or of the best running replica of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaTarget {
    /// A replica.
    Replica(ReplicaId),
    /// Any replica of a service.
    Service(DeploymentName, ServiceName),
}

impl From<&ReplicaTarget> for pb::ReplicaTarget {
    fn from(target: &ReplicaTarget) -> Self {
        match target {
            ReplicaTarget::Replica(id) => Self { replica: id.to_string(), ..Self::default() },
            ReplicaTarget::Service(deployment, service) => Self {
                replica: String::new(),
                deployment: deployment.to_string(),
                service: service.to_string(),
            },
        }
    }
}

/// The selected replica and its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaPlace {
    /// The replica.
    pub replica: ReplicaId,
    /// Its node.
    pub node: NodeName,
}

impl TryFrom<pb::ReplicaPlace> for ReplicaPlace {
    type Error = Error;
    fn try_from(p: pb::ReplicaPlace) -> Result<Self, Error> {
        Ok(Self {
            replica: p.replica.parse().map_err(Error::answer)?,
            node: p.node.parse().map_err(Error::answer)?,
        })
    }
}

/// A running command. When its input and output are dropped, it receives a hangup signal, as when a terminal is closed.
pub struct Exec {
    /// The replica in which the command runs.
    pub place: ReplicaPlace,
    /// Sends input and signals to the command.
    pub input: ExecInput,
    /// Streams the output of the command.
    pub output: ExecOutput,
}

/// Output of a command, or its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExecEvent {
    /// Bytes from its standard output or its terminal.
    Stdout(Bytes),
    /// Bytes from its standard error.
    Stderr(Bytes),
    /// The exit code; 128 and more when a signal ended the command. This is the last event.
    Exited(i32),
}

/// The command has ended, or the connection to it is lost. [`ExecOutput`] says which.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the command has ended, or the connection to it is lost")]
pub struct Deaf;

/// Sends input and signals to a command. Clones belong to the same command.
#[derive(Debug, Clone)]
pub struct ExecInput {
    sender: mpsc::Sender<pb::ExecInput>,
}

impl ExecInput {
    async fn send(&self, input: exec_input::Input) -> Result<(), Deaf> {
        self.sender.send(pb::ExecInput { input: Some(input) }).await.map_err(|_| Deaf)
    }
    /// Writes to the command's standard input. Waits while the command does not read.
    ///
    /// # Errors
    /// [`Deaf`].
    pub async fn write(&self, bytes: Bytes) -> Result<(), Deaf> {
        self.send(exec_input::Input::Stdin(bytes)).await
    }
    /// Closes the command's standard input.
    ///
    /// # Errors
    /// [`Deaf`].
    pub async fn end(&self) -> Result<(), Deaf> {
        self.send(exec_input::Input::End(true)).await
    }
    /// Changes the size of the command's terminal.
    ///
    /// # Errors
    /// [`Deaf`].
    pub async fn resize(&self, size: TerminalSize) -> Result<(), Deaf> {
        self.send(exec_input::Input::Resize(size.into())).await
    }
    /// Sends a signal to the command.
    ///
    /// # Errors
    /// [`Deaf`].
    pub async fn signal(&self, signal: Signal) -> Result<(), Deaf> {
        self.send(exec_input::Input::Signal(pb::ExecSignal::from(signal).into())).await
    }
}

/// Output of a command, in order. A stream without [`ExecEvent::Exited`] ends with an error that has the reason, such
/// as `exec_failed` when the command could not be started.
pub struct ExecOutput {
    events: BoxStream<'static, Result<ExecEvent, Error>>,
}

impl Stream for ExecOutput {
    type Item = Result<ExecEvent, Error>;
    fn poll_next(
        mut self: Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Self::Item>> {
        self.events.poll_next_unpin(cx)
    }
}

impl std::fmt::Debug for ExecOutput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ExecOutput")
    }
}

impl std::fmt::Debug for Exec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Exec").field("place", &self.place).finish_non_exhaustive()
    }
}

/// Returns a stream that begins with `first` and continues with the messages that the sender receives.
pub(crate) fn message_stream<T: Send + 'static>(
    first: T,
) -> (mpsc::Sender<T>, impl Stream<Item = T> + Send + 'static) {
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_MESSAGES);
    let rest =
        stream::unfold(
            receiver,
            |mut receiver| async move { Some((receiver.recv().await?, receiver)) },
        );
    (sender, stream::once(async { first }).chain(rest))
}

/// Turns a call with one message into a streaming call. The metadata are kept.
pub(crate) fn streaming_request<T: Send + 'static>(
    call: Request<T>,
) -> (mpsc::Sender<T>, Request<impl Stream<Item = T> + Send + 'static>) {
    let (metadata, extensions, first) = call.into_parts();
    let (sender, stream) = message_stream(first);
    (sender, Request::from_parts(metadata, extensions, stream))
}

/// # Commands in containers
impl Client {
    /// Runs a command in a container on any node.
    ///
    /// # Errors
    /// `replica_not_found`, `replica_not_running`, `permission_denied`, `node_unreachable`. When the command cannot be
    /// started, its output has the error.
    pub async fn exec(&self, target: &ReplicaTarget, command: &ExecCommand) -> Result<Exec, Error> {
        self.open_streams(target, Some(command.clone().into())).await
    }

    /// Runs a command or, without one, attaches to a task.
    pub(crate) async fn open_streams(
        &self,
        target: &ReplicaTarget,
        command: Option<pb::ExecCommand>,
    ) -> Result<Exec, Error> {
        let start = pb::ExecStart { target: Some(target.into()), command };
        let first = pb::ExecInput { input: Some(exec_input::Input::Start(start)) };
        let (sender, mut outputs) = self
            .call(Idempotent::No, &first, |c, r| async move {
                let (sender, r) = streaming_request(r);
                let mut client = ExecClient::new(c).max_decoding_message_size(MAX_MESSAGE_BYTES);
                Ok(client.run(r).await?.map(|outputs| (sender, outputs)))
            })
            .await?;
        let place = read_place(&mut outputs).await?;
        let events = outputs.filter_map(|output| async {
            match output {
                Ok(output) => exec_event(output).map(Ok),
                Err(status) => Some(Err(Error::from(status))),
            }
        });
        let output = ExecOutput { events: events.boxed() };
        Ok(Exec { place, input: ExecInput { sender }, output })
    }
}

async fn read_place(outputs: &mut Streaming<pb::ExecOutput>) -> Result<ReplicaPlace, Error> {
    match outputs.message().await?.and_then(|m| m.output) {
        Some(exec_output::Output::Started(place)) => place.try_into(),
        _ => Err(Error::answer("the first message does not name the replica")),
    }
}

fn exec_event(output: pb::ExecOutput) -> Option<ExecEvent> {
    match output.output? {
        exec_output::Output::Started(_) => None,
        exec_output::Output::Stdout(bytes) => Some(ExecEvent::Stdout(bytes)),
        exec_output::Output::Stderr(bytes) => Some(ExecEvent::Stderr(bytes)),
        exec_output::Output::ExitCode(code) => Some(ExecEvent::Exited(code)),
    }
}
