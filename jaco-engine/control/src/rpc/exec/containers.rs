//! The operations of the API on containers of this node.
//!
//! A trait for the part of the node that knows container engines. Containers are identified by their id in the engine.
//! [`Containers::check`] must be called first, so that the id of a foreign container gives no access to it.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{future::BoxFuture, stream::BoxStream};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        ClusterId, ExecCommand, NodeUsage, PathInfo, RegistryPath, ReplicaId, ReplicaUsage, Signal,
        TerminalSize,
    },
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
};

use crate::{
    admission::{NodeInventory, VolumeQuery},
    contents::ContentStore,
    rpc::OwnImages,
    rpc::VolumeData,
};

/// Input for a running command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandInput {
    /// Bytes for its standard input.
    Stdin(Bytes),
    /// The end of its standard input.
    End,
    /// The new size of its terminal.
    Resize(TerminalSize),
    /// A signal for its process.
    Signal(Signal),
}

/// Output of a running command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandOutput {
    /// Bytes from its standard output, or its terminal.
    Stdout(Bytes),
    /// Bytes from its standard error.
    Stderr(Bytes),
    /// Its exit code. Nothing follows.
    Exited(i64),
}

/// A running command.
pub struct RunningCommand {
    /// Its output. The last item is the exit code, or the reason why there is none. Dropping the output sends a hangup
    /// to the command.
    pub output: mpsc::Receiver<Result<CommandOutput, ApiError>>,
    /// Transfers input and output. A task of its own must run it.
    pub work: BoxFuture<'static, ()>,
}

/// A connection to a port of a container.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A tar archive in pieces.
pub type Archive = BoxStream<'static, Result<Bytes, ApiError>>;

/// A tar archive to unpack in a container; an error aborts it.
pub type IncomingArchive = BoxStream<'static, io::Result<Bytes>>;

/// The resource usage of a node and some of its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Measurement {
    /// The node.
    pub node: NodeUsage,
    /// Replicas, each with its usage or the reason why it is unknown.
    pub replicas: Vec<(ReplicaId, Result<ReplicaUsage, ApiError>)>,
}

/// Containers of this node, by their ids in the engine.
#[async_trait]
pub trait Containers: Send + Sync {
    /// Refuses a container that does not belong to the replica in this cluster.
    ///
    /// # Errors
    /// `replica_not_found`, or the engine's error.
    async fn check(
        &self,
        cluster: ClusterId,
        replica: &ReplicaId,
        container: &str,
    ) -> Result<(), ApiError>;
    /// Runs a command. The end of `input` is the end of its standard input.
    ///
    /// # Errors
    /// `replica_not_running`, or the engine's error. If the command cannot be started, its output says so.
    async fn run(
        &self,
        container: &str,
        command: ExecCommand,
        input: BoxStream<'static, CommandInput>,
    ) -> Result<RunningCommand, ApiError>;
    /// Waits until the container of an attached task starts, and returns its main process. Dropping the output stops it.
    ///
    /// # Errors
    /// `exec_failed`, or the engine's error.
    async fn attach(
        &self,
        task: &ReplicaId,
        input: BoxStream<'static, CommandInput>,
    ) -> Result<RunningCommand, ApiError> {
        drop(input);
        Err(ApiError::new(ErrorCode::EngineError, format!("this node cannot attach to {task}")))
    }
    /// Describes the file or directory at a path.
    ///
    /// # Errors
    /// `path_not_found`.
    async fn path(&self, container: &str, path: &str) -> Result<PathInfo, ApiError>;
    /// Returns the file or directory at a path, with everything below it.
    ///
    /// # Errors
    /// `path_not_found`.
    async fn copy_out(&self, container: &str, path: &str) -> Result<Archive, ApiError>;
    /// Unpacks an archive in a directory.
    ///
    /// # Errors
    /// `path_not_found`, `validation_failed` when the path is not a directory.
    async fn copy_in(
        &self,
        container: &str,
        path: &str,
        tar: IncomingArchive,
    ) -> Result<(), ApiError>;
    /// Connects to a TCP port.
    ///
    /// # Errors
    /// `port_unreachable`, `replica_not_running`.
    async fn connect(&self, container: &str, port: u16) -> Result<Box<dyn Duplex>, ApiError>;
    /// Measures the node and these containers for as long as `interval`.
    ///
    /// # Errors
    /// When the node itself cannot be measured.
    async fn measure(
        &self,
        interval: Duration,
        containers: Vec<(ReplicaId, String)>,
    ) -> Result<Measurement, ApiError>;
    /// Returns those of these paths that exist on the node. Returns all of them if the node cannot check.
    ///
    /// # Errors
    /// The errors of the engine.
    async fn host_paths(&self, paths: Vec<String>) -> Result<Vec<String>, ApiError> {
        Ok(paths)
    }
    /// Returns the data of the node's volumes, once the node is a member.
    fn volume_data(&self) -> Option<Arc<dyn VolumeData>> {
        None
    }
    /// Lists the volumes of the node.
    ///
    /// # Errors
    /// The errors of the engine.
    async fn inventory(&self, query: VolumeQuery) -> Result<NodeInventory, ApiError> {
        let _ = query;
        Err(ApiError::new(ErrorCode::EngineError, "this node cannot list its volumes"))
    }
    /// Asks an image registry from this node if it accepts a login. Returns false if it asks nobody for one, so that the
    /// password cannot be checked.
    ///
    /// # Errors
    /// `registry_login_refused`, `registry_unreachable`.
    async fn check_login(
        &self,
        registry: &RegistryPath,
        username: &str,
        password: &str,
    ) -> Result<bool, ApiError> {
        let _ = (username, password);
        let message = format!("this node cannot ask {registry}");
        Err(ApiError::new(ErrorCode::RegistryUnreachable, message))
    }
    /// Returns the store of manifest files; `None` if the node has none.
    fn contents(&self) -> Option<Arc<ContentStore>> {
        None
    }
    /// Returns the images of the engine; `None` if the node has no access to them.
    fn own_images(&self) -> Option<Arc<dyn OwnImages>> {
        None
    }

    /// Returns the part of the node that deploys from Git repositories, while it is a member.
    #[doc(hidden)]
    fn repos(&self) -> Option<Arc<crate::repos::NodeRepos>> {
        None
    }

    /// Returns the node's history, and its way to send notifications.
    fn monitoring(&self) -> Option<Arc<dyn crate::rpc::OwnMonitoring>> {
        None
    }
}
