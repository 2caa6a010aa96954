//! The interface to a container engine: a trait and the plain values that it uses.
//!
//! The requests are already decided by [`crate::spec`]. The results are what the engine has and did. An implementation
//! makes no decisions, does not remember the desired state, and never touches an object that the request does not name.

mod capability;
mod credentials;
mod delegate;
mod error;
mod exec;
mod files;
mod images;
mod labels;
mod types;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use async_trait::async_trait;
pub use capability::Capability;
pub use credentials::{
    Credential, Credentials, NoCredentials, PullLogin, longest_prefix, registry_host,
};
pub use delegate::Delegate;
pub use error::{Cause, RuntimeError};
pub use exec::{Exec, ExecControl, ExecOutput, ExecStream};
pub use files::{Connection, Duplex, TarSource, TarStream};
pub(crate) use images::name::full_reference;
pub use images::name::loaded_name;
#[cfg(feature = "docker")]
pub(crate) use images::name::{digest_as_tag, with_default_tag};
pub use images::source::{ImageSource, NoImageSource};
pub use images::{DiskSpace, EngineImage};
pub use jaco_model::model::{
    AssignedFile, ExecCommand, PathInfo, PathKind, Signal, StoredImage, TerminalSize,
};
use jaco_model::model::{DiskFault, Timestamp};
pub use labels::{Labels, label};
pub use types::*;
pub use volumes::{ContainerMounts, EngineVolume, identify_directory};

/// A container engine.
///
/// The trait is object safe: nodes use it as `Arc<dyn ContainerRuntime>`. Every call may be cancelled at any await, and
/// the engine may still finish what it has begun. When the engine does not answer, every method returns
/// [`RuntimeError::Unreachable`], and later calls reconnect.
///
/// Methods with a default body belong to optional features, which [`capabilities`](Self::capabilities) names. An engine
/// that differs from another one in a few methods implements [`Delegate`] instead. An `Arc` of an engine is an engine, too.
#[async_trait]
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a container engine",
    note = "implement `ContainerRuntime`, or `Delegate` if it differs from another engine in \
            a few methods"
)]
pub trait ContainerRuntime: Send + Sync + 'static {
    /// Returns the optional features of the engine. The conformance suite tests these, and checks that the engine refuses
    /// the others. Does not ask the engine. By default, these are [`Capability::assumed`].
    fn capabilities(&self) -> BTreeSet<Capability> {
        Capability::assumed()
    }
    /// Checks that the engine answers.
    async fn ping(&self) -> Result<(), RuntimeError>;
    /// Returns name, version and platform of the engine. Fails with [`RuntimeError::EngineTooOld`] when it is not
    /// supported.
    async fn version(&self) -> Result<EngineVersion, RuntimeError>;
    /// Returns true when containers keep running while the engine restarts. Does not ask the engine: the answer is that
    /// of the last connection.
    fn keeps_containers(&self) -> bool {
        false
    }

    /// Returns true when the engine has the image.
    async fn image_present(&self, image: &ImageRef) -> Result<bool, RuntimeError>;
    /// Returns when the engine last fetched or tagged the image; `None` when the engine does not know, or does not have
    /// the image. A pull that found the same image at the registry need not count.
    async fn image_fetched_at(&self, image: &ImageRef) -> Result<Option<Timestamp>, RuntimeError> {
        let _ = image;
        Ok(None)
    }
    /// Returns the paths at which an image declares volumes. Empty when the engine does not know.
    async fn image_volumes(&self, image: &ImageRef) -> Result<BTreeSet<String>, RuntimeError> {
        let _ = image;
        Ok(BTreeSet::new())
    }
    /// Returns the TCP ports that an image exposes, or `None` if the engine does not have the
    /// image. Without this method, routes from Traefik labels must specify their ports.
    async fn image_ports(&self, image: &ImageRef) -> Result<Option<BTreeSet<u16>>, RuntimeError> {
        let _ = image;
        Err(RuntimeError::Unsupported { operation: "read the ports of images" })
    }
    /// Fetches an image. Returns [`RuntimeError::ImageNotFound`] when it does not exist.
    async fn pull(
        &self,
        image: &ImageRef,
        credential: Option<&Credential>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError>;
    /// Logs in to a registry as a pull would. Returns false if the engine cannot try that.
    async fn check_login(&self, host: &str, credential: &Credential) -> Result<bool, RuntimeError> {
        let _ = (host, credential);
        Ok(false)
    }
    /// Returns true when the engine may pull from a registry without TLS. `host` may have a port.
    async fn allows_plain_registry(&self, host: &str) -> Result<bool, RuntimeError> {
        let _ = host;
        Ok(false)
    }
    /// Asks the registry of an image which digest its tag has there, without fetching the image. A name with a digest has that
    /// one, if the registry has the image. `None` when the engine cannot ask registries.
    async fn registry_digest(
        &self,
        image: &str,
        credential: Option<&Credential>,
    ) -> Result<Option<String>, RuntimeError> {
        let _ = (image, credential);
        Ok(None)
    }
    /// Returns the platforms of a digest that [`registry_digest`](Self::registry_digest) has returned, without asking the
    /// registry again. Empty if they are unknown.
    async fn registry_platforms(&self, digest: &str) -> Result<BTreeSet<String>, RuntimeError> {
        let _ = digest;
        Ok(BTreeSet::new())
    }
    /// Lists all images, with the containers that were created from them. Without this list, a node removes no images.
    async fn images(&self) -> Result<Vec<EngineImage>, RuntimeError> {
        Err(RuntimeError::Unsupported { operation: "list images" })
    }
    /// Removes an image with all its names. Returns [`RuntimeError::Conflict`] when a container was created from it.
    async fn remove_image(&self, image: &EngineImage) -> Result<(), RuntimeError> {
        let _ = image;
        Err(RuntimeError::Unsupported { operation: "remove images" })
    }
    /// Returns the space on the disk that has the images; `None` when the engine does not know.
    async fn image_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        Ok(None)
    }
    /// Describes an image by its name or id. `None` when the engine does not have it, or cannot save it.
    async fn stored_image(&self, image: &ImageRef) -> Result<Option<StoredImage>, RuntimeError> {
        let _ = image;
        Ok(None)
    }
    /// Lists the images that the engine can save, also those without a name.
    async fn stored_images(&self) -> Result<Vec<StoredImage>, RuntimeError> {
        Ok(Vec::new())
    }
    /// Gives an image a further name. Another image loses it.
    async fn name_image(&self, id: &str, name: &str) -> Result<(), RuntimeError> {
        let _ = (id, name);
        Err(RuntimeError::Unsupported { operation: "name images" })
    }
    /// Saves an image as a tar archive, like `docker save`.
    async fn save_image(&self, image: &ImageRef) -> Result<TarStream, RuntimeError> {
        let _ = image;
        Err(RuntimeError::Unsupported { operation: "save images" })
    }
    /// Loads an image from a tar archive, like `docker load`.
    async fn load_image(&self, archive: TarSource) -> Result<(), RuntimeError> {
        let _ = archive;
        Err(RuntimeError::Unsupported { operation: "load images" })
    }
    /// Returns true when an archive need not contain the lowest layers of an image if another image of the engine has them.
    /// Does not ask the engine: the answer is that of the last connection.
    fn completes_images(&self) -> bool {
        false
    }
    /// Returns whether the engine loads an OCI image layout without the blobs that it has from other images. The image's id
    /// is then the digest of its manifest.
    fn reuses_blobs(&self) -> bool {
        false
    }

    /// Lists the networks with all these labels. Without labels, lists every network.
    async fn networks(&self, labels: &Labels) -> Result<Vec<Network>, RuntimeError>;
    /// Creates a network. Returns [`RuntimeError::Conflict`] when the name is in use.
    async fn create_network(&self, request: &NetworkRequest) -> Result<(), RuntimeError>;
    /// Removes a network by id. Returns [`RuntimeError::Conflict`] while a container is attached.
    async fn remove_network(&self, id: &str) -> Result<(), RuntimeError>;
    /// Replaces a network, by id, by another one with the same name and addresses. Returns [`RuntimeError::Conflict`] while a
    /// container runs in it. Stopped containers move to the new network if the engine can do that. Nodes recreate those that
    /// cannot start any more.
    async fn replace_network(
        &self,
        id: &str,
        request: &NetworkRequest,
    ) -> Result<(), RuntimeError> {
        self.remove_network(id).await?;
        self.create_network(request).await
    }

    /// Finds a volume by name.
    async fn volume(&self, name: &str) -> Result<Option<Volume>, RuntimeError>;
    /// Creates a volume. An existing one is not changed.
    async fn create_volume(&self, request: &VolumeRequest) -> Result<(), RuntimeError>;
    /// Removes a volume. Returns [`RuntimeError::Conflict`] while a container mounts it.
    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError>;
    /// Lists all volumes, including those that JACO did not create.
    async fn volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        Err(RuntimeError::Unsupported { operation: "list volumes" })
    }
    /// Returns the space on the disk on which new local volumes are created; `None` when the engine does not know.
    #[doc(hidden)]
    async fn volume_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        Ok(None)
    }
    /// Returns a fault of the disks of images or volumes that their free space does not show. `known` is the last result.
    #[doc(hidden)]
    async fn disk_fault(
        &self,
        known: Option<DiskFault>,
    ) -> Result<Option<DiskFault>, RuntimeError> {
        Ok(known)
    }
    /// Lists all containers that are alive, including those that JACO did not create, with the data that they may change.
    /// By default, every volume that a container mounts counts as writable, and host paths are unknown.
    async fn running_mounts(&self) -> Result<Vec<ContainerMounts>, RuntimeError> {
        let mut running = Vec::new();
        for ContainerSummary { id, name, labels, status } in self.list(&Labels::new()).await? {
            if !status.is_alive() {
                continue;
            }
            let written = match self.mounted_volumes(&id).await {
                Ok(volumes) => volumes.into_values().collect(),
                Err(error) if error.is_not_found() => continue,
                Err(error) => return Err(error),
            };
            running.push(ContainerMounts { name, labels, written });
        }
        Ok(running)
    }
    /// Returns whether containers can mount a `subpath` of a volume. Does not ask the engine: the result is that of the last
    /// connection.
    fn mounts_subpaths(&self) -> bool {
        false
    }
    /// Returns whether it pulls from the registries that the names of images specify, so that the
    /// node may check their tags directly. Otherwise the node calls [`Self::registry_digest`].
    fn pulls_from_registries(&self) -> bool {
        false
    }

    /// Lists the containers with all these labels, in any state.
    async fn list(&self, labels: &Labels) -> Result<Vec<ContainerSummary>, RuntimeError>;
    /// Returns a container by id or name.
    async fn inspect(&self, id: &str) -> Result<Container, RuntimeError>;
    /// Returns the volumes that a container mounts: names in the engine by path in the container. Empty when the engine
    /// does not know.
    async fn mounted_volumes(&self, id: &str) -> Result<BTreeMap<String, String>, RuntimeError> {
        let _ = id;
        Ok(BTreeMap::new())
    }
    /// Returns whether a running container accepts TCP connections on a port. True when the engine cannot find out.
    async fn is_listening(&self, id: &str, port: u16) -> Result<bool, RuntimeError> {
        let _ = (id, port);
        Ok(true)
    }
    /// Creates a container with its files, attached to all its networks, and returns its id. Leaves nothing behind when
    /// it fails. Returns [`RuntimeError::Unsupported`] for a request with files or volumes if the engine lacks
    /// [`Capability::MemoryFiles`] or [`Capability::Volumes`].
    async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError>;
    /// Starts a container. Does nothing when it runs.
    async fn start(&self, id: &str) -> Result<(), RuntimeError>;
    /// Freezes or thaws all processes of a running container. A pause must not make its health check fail.
    async fn set_paused(&self, _id: &str, _is_paused: bool) -> Result<(), RuntimeError> {
        Err(RuntimeError::Unsupported { operation: "pause containers" })
    }
    /// Returns whether this process sees any process of a container. Works while the engine does not respond.
    async fn has_processes(&self, _id: &str) -> Result<bool, RuntimeError> {
        Err(RuntimeError::Unsupported { operation: "find the processes of containers" })
    }

    /// Kills the processes that [`has_processes`](Self::has_processes) sees. Works while the engine does not respond.
    async fn kill_processes(&self, _id: &str) -> Result<(), RuntimeError> {
        Err(RuntimeError::Unsupported { operation: "kill the processes of containers" })
    }

    /// Restores the files of a stopped container that were lost from memory, as in a reboot.
    async fn restore_files(&self, id: &str, files: &[AssignedFile]) -> Result<(), RuntimeError> {
        let _ = id;
        match files {
            [] => Ok(()),
            _ => Err(RuntimeError::Unsupported { operation: "keep files in memory" }),
        }
    }
    /// Stops a container with its own signal and grace period. Returns when it has stopped.
    async fn stop(&self, id: &str) -> Result<(), RuntimeError>;
    /// Stops a container with its own signal and kills it after `limit`, in whole seconds. An engine that supports only
    /// the container's own grace period uses that.
    async fn stop_within(&self, id: &str, limit: Duration) -> Result<(), RuntimeError> {
        let _ = limit;
        self.stop(id).await
    }
    /// Removes a container with its anonymous volumes. Kills it when it runs.
    async fn remove(&self, id: &str) -> Result<(), RuntimeError>;
    /// Removes a container and keeps its volumes. Kills it when it runs. An engine whose anonymous volumes hold no data
    /// removes them as well.
    async fn remove_keeping_volumes(&self, id: &str) -> Result<(), RuntimeError> {
        self.remove(id).await
    }

    /// Reads the output of a container. Without `follow`, or without [`Capability::FollowLogs`], the stream ends after the
    /// existing lines.
    async fn logs(&self, id: &str, query: &ContainerLogQuery) -> Result<LogStream, RuntimeError>;
    /// Streams the events of containers with all these labels. The stream has every event after this call has returned,
    /// and possibly a few earlier ones. When the engine stops, the stream ends, with or without an error. An engine without
    /// [`Capability::Events`] returns a stream that stays open and has no items.
    async fn events(&self, labels: &Labels) -> Result<EventStream, RuntimeError>;
    /// Returns the present resource usage of a running container. An engine without [`Capability::Stats`] returns
    /// [`RuntimeError::Unsupported`].
    async fn stats(&self, id: &str) -> Result<Stats, RuntimeError>;

    /// Runs a command in a running container. Returns [`RuntimeError::NotRunning`] for a stopped one. When the command
    /// cannot be started, [`ExecControl::wait`] returns the error.
    async fn exec(&self, id: &str, request: &ExecCommand) -> Result<Exec, RuntimeError> {
        let _ = (id, request);
        Err(RuntimeError::Unsupported { operation: "run commands in containers" })
    }
    /// Connects to the standard streams of a container that has not started yet, so that no output is lost. The
    /// [`ExecControl`] acts on the main process, and may be used once the container has started.
    async fn attach(&self, id: &str) -> Result<Exec, RuntimeError> {
        let _ = id;
        Err(RuntimeError::Unsupported { operation: "attach to containers" })
    }
    /// Describes the file at an absolute path of a container, running or not. Links are not followed. Returns
    /// [`RuntimeError::NoSuchPath`] when the path does not exist.
    async fn path(&self, id: &str, path: &str) -> Result<PathInfo, RuntimeError> {
        let _ = (id, path);
        Err(RuntimeError::Unsupported { operation: "read files of containers" })
    }
    /// Copies a path with everything below it, as a tar archive. Its first entry has the last part of the path as its
    /// name.
    async fn copy_out(&self, id: &str, path: &str) -> Result<TarStream, RuntimeError> {
        let _ = (id, path);
        Err(RuntimeError::Unsupported { operation: "copy files out of containers" })
    }
    /// Unpacks a tar archive in an existing directory.
    async fn copy_in(&self, id: &str, path: &str, tar: TarSource) -> Result<(), RuntimeError> {
        let _ = (id, path, tar);
        Err(RuntimeError::Unsupported { operation: "copy files into containers" })
    }
    /// Returns true when a path exists on the engine's host. The daemon may see other files than the engine.
    async fn has_host_path(&self, path: &str) -> Result<bool, RuntimeError> {
        let path = std::path::PathBuf::from(path);
        let found = tokio::task::spawn_blocking(move || path.exists()).await;
        Ok(found.unwrap_or_default())
    }
    /// Connects to a TCP port of a running container over its network on this host.
    async fn connect(&self, id: &str, port: u16) -> Result<Connection, RuntimeError> {
        let _ = (id, port);
        Err(RuntimeError::Unsupported { operation: "connect to ports of containers" })
    }
}
