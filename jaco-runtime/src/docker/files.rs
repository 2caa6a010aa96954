//! Files of containers of the Docker engine, and connections to their ports.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

use bollard::{
    models::{ContainerCreateBody, ContainerInspectResponse, HostConfig, Mount, MountType},
    query_parameters::{
        ContainerArchiveInfoOptionsBuilder, CreateContainerOptions,
        DownloadFromContainerOptionsBuilder, InspectContainerOptions,
        UploadToContainerOptionsBuilder,
    },
};
use futures::{StreamExt, TryStreamExt};
use jaco_model::{
    model::{MountSource, is_time_zone},
    sync::LockExt as _,
};
use tokio::net::TcpStream;

use super::{DockerRuntime, STOP_TIMEOUT, containers::time, error, error::EngineResult as _};
use crate::container::{
    Connection, ContainerRequest, PathInfo, PathKind, RuntimeError, TarSource, TarStream,
};

/// Time limit for connecting over a bridge of this host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Most containers in a row that share the network of the next one.
const MAX_NETWORK_HOPS: usize = 4;

/// Bits of the engine's file modes.
const MODE_DIRECTORY: u32 = 1 << 31;
const MODE_LINK: u32 = 1 << 27;
/// Device, pipe, socket, character device, irregular.
const MODE_OTHER: u32 = 1 << 26 | 1 << 25 | 1 << 24 | 1 << 21 | 1 << 19;
const MODE_PERMISSIONS: u32 = 0o777;

impl DockerRuntime {
    pub(super) async fn stat_path(&self, id: &str, path: &str) -> Result<PathInfo, RuntimeError> {
        let client = self.client().await?;
        let options = ContainerArchiveInfoOptionsBuilder::default().path(path).build();
        let found = client.get_container_archive_info(id, Some(options)).await;
        let stat = match found.engine(self, "path") {
            Ok(stat) => stat,
            // The response has no message. It may also mean that the container does not exist.
            Err(RuntimeError::NotFound { .. }) => {
                self.inspect_container(id).await?;
                return Err(RuntimeError::NoSuchPath { path: path.to_owned() });
            }
            Err(error) => return Err(error),
        };
        let kind = match stat.file_mode {
            mode if mode & MODE_DIRECTORY != 0 => PathKind::Directory,
            mode if mode & MODE_LINK != 0 => PathKind::Link(stat.link_target),
            mode if mode & MODE_OTHER != 0 => PathKind::Other,
            _ => PathKind::File,
        };
        Ok(PathInfo {
            name: stat.name,
            kind,
            size: stat.size.try_into().unwrap_or_default(),
            mode: stat.file_mode & MODE_PERMISSIONS,
            modified: time(stat.modification_time.as_deref()),
        })
    }

    /// Returns true when a path exists on the engine's host. Requests a container that mounts the path and whose image
    /// does not exist. The engine checks the path first and creates nothing.
    pub(super) async fn host_path_exists(&self, path: &str) -> Result<bool, RuntimeError> {
        let mount = Mount {
            typ: Some(MountType::BIND),
            source: Some(path.to_owned()),
            target: Some("/path".to_owned()),
            ..Mount::default()
        };
        let body = ContainerCreateBody {
            image: Some("jaco.invalid/none:none".to_owned()),
            host_config: Some(HostConfig { mounts: Some(vec![mount]), ..HostConfig::default() }),
            ..ContainerCreateBody::default()
        };
        let options = None::<CreateContainerOptions>;
        let refused = self.client().await?.create_container(options, body).await;
        match refused.engine(self, "look at a path") {
            Err(RuntimeError::Refused { status: 400, .. }) => Ok(false),
            Ok(_) | Err(RuntimeError::NotFound { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Removes mounts of the host's time zone files that do not exist. The engine would create an empty directory for
    /// each.
    pub(super) async fn without_missing_time_zones(
        &self,
        request: &ContainerRequest,
    ) -> Result<ContainerRequest, RuntimeError> {
        let mut request = request.clone();
        for mount in &request.spec.clone().mounts {
            if let MountSource::Bind { path, .. } = &mount.source
                && is_time_zone(path)
                && !self.host_path_exists(path).await?
            {
                Arc::make_mut(&mut request.spec).mounts.retain(|other| other != mount);
            }
        }
        Ok(request)
    }

    pub(super) async fn download_archive(
        &self,
        id: &str,
        path: &str,
    ) -> Result<TarStream, RuntimeError> {
        // The stream is lazy, so a missing path is detected here.
        match self.stat_path(id, path).await {
            // Docker 28.5 refuses every copy if a container has a file mounted inside a read-only mount.
            Err(error @ RuntimeError::Refused { .. }) => {
                return self.archive_provided_file(id, path).await?.ok_or(error);
            }
            found => drop(found?),
        }
        let options = DownloadFromContainerOptionsBuilder::default().path(path).build();
        let pieces = self.client().await?.download_from_container(id, Some(options));
        let runtime = self.clone();
        Ok(pieces.map_err(move |e| error::from(e, &runtime, "copy out")).boxed())
    }

    pub(super) async fn upload_archive(
        &self,
        id: &str,
        path: &str,
        tar: TarSource,
    ) -> Result<(), RuntimeError> {
        let mut found = self.stat_path(id, path).await?;
        if let PathKind::Link(target) = &found.kind {
            // The engine has followed the link to its end.
            found = self.stat_path(id, target).await?;
        }
        if found.kind != PathKind::Directory {
            let message = format!("{path} is not a directory");
            return Err(RuntimeError::Refused { status: 400, message });
        }
        let options = UploadToContainerOptionsBuilder::default()
            .path(path)
            // A directory is not replaced by a file.
            .no_overwrite_dir_non_dir("true")
            .build();
        let broken = Arc::new(Mutex::new(None));
        let note = Arc::clone(&broken);
        let tar = tar.inspect_err(move |e| {
            let seen = std::io::Error::new(e.kind(), e.to_string());
            *note.lock_anyway() = Some(seen);
        });
        let client = self.client().await?.with_timeout(STOP_TIMEOUT);
        let body = bollard::body_try_stream(tar);
        let unpacked = client.upload_to_container(id, Some(options), body).await;
        // The archive was incomplete, whatever the engine answers.
        let broken = broken.lock_anyway().take();
        match broken {
            Some(source) => Err(RuntimeError::BrokenOff { source: source.into() }),
            None => unpacked.engine(self, "copy in"),
        }
    }

    pub(super) async fn connect_to_port(
        &self,
        id: &str,
        port: u16,
    ) -> Result<Connection, RuntimeError> {
        let mut refusal = RuntimeError::NoNetwork { container: id.to_owned() };
        for address in self.addresses(id).await? {
            let dialled = TcpStream::connect(SocketAddr::new(address, port));
            let failed = match tokio::time::timeout(CONNECT_TIMEOUT, dialled).await {
                Ok(Ok(stream)) => {
                    // Small messages are sent without delay.
                    let _ = stream.set_nodelay(true);
                    return Ok(Connection(Box::new(stream)));
                }
                Ok(Err(e)) => e.into(),
                Err(late) => late.into(),
            };
            let container = id.to_owned();
            refusal = RuntimeError::PortUnreachable { container, port, source: failed };
        }
        Err(refusal)
    }

    /// Returns false only if a container refuses a connection. This host may have no route to it at all.
    pub(super) async fn probe_port(&self, id: &str, port: u16) -> Result<bool, RuntimeError> {
        match self.connect_to_port(id, port).await {
            Err(RuntimeError::PortUnreachable { source, .. }) => {
                Ok(source.downcast_ref().map(std::io::Error::kind)
                    != Some(std::io::ErrorKind::ConnectionRefused))
            }
            Ok(_) | Err(RuntimeError::NoNetwork { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns the addresses at which this host reaches the ports of a container.
    async fn addresses(&self, id: &str) -> Result<Vec<IpAddr>, RuntimeError> {
        let client = self.client().await?;
        let mut id = id.to_owned();
        for _ in 0..MAX_NETWORK_HOPS {
            let found = client.inspect_container(&id, None::<InspectContainerOptions>).await;
            let found = found.engine(self, "inspect")?;
            let state = found.state.as_ref().and_then(|s| s.running);
            if !state.unwrap_or_default() {
                let message = format!("Container {id} is not running");
                return Err(RuntimeError::NotRunning { message });
            }
            let mode = found.host_config.as_ref().and_then(|h| h.network_mode.clone());
            let mode = mode.unwrap_or_default();
            match mode.strip_prefix("container:") {
                Some(lender) => id = lender.to_owned(),
                None if mode == "host" => return Ok(vec![Ipv4Addr::LOCALHOST.into()]),
                None => return Ok(own_addresses(found)),
            }
        }
        Ok(Vec::new())
    }
}

/// Returns the addresses of a container, sorted by network.
fn own_addresses(found: ContainerInspectResponse) -> Vec<IpAddr> {
    let networks = found.network_settings.and_then(|n| n.networks).unwrap_or_default();
    let networks: BTreeMap<_, _> = networks.into_iter().collect();
    networks.into_values().filter_map(|n| n.ip_address?.parse().ok()).collect()
}
