//! Runs the container that loads a dump, and removes it whatever happens.
//!
//! It is no replica, so only its transfer knows of it. Its scratch volume exists as long as it does,
//! and has the id of the transfer in its name.

use std::{fs, path::Path, sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _};
use jaco_control::rpc::{VolumeChunks, fetch_content};
use jaco_model::model::{
    ContainerSpec, ExecCommand, Healthcheck, Hook, Mount, MountSource, TransferPhase,
    transferred_volume_name,
};
use jaco_runtime::{
    container::{ContainerLogQuery, ContainerRequest, Exec, Labels, RuntimeError, VolumeRequest},
    reconcile::{KnownSecrets, OutputTail},
};
use jaco_state::{assignment::gather_files, state::Transfer};
use jaco_volumes::Mirror;
use tokio::{
    io::AsyncWriteExt as _,
    time::{Instant, sleep, timeout},
};

use super::{SILENCE_TIMEOUT, load::LoadJob, writer::WritingService};
use crate::node::{
    containers::documents::OpenedDocuments,
    transfers::{
        NodeTransfers, error::TransferError, files::FileWorker, store::locate_data_in_copy,
    },
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time in which a database must have initialized an empty volume.
const SERVER_TIMEOUT: Duration = Duration::from_mins(30);
/// The time after which another program is assumed to listen on no port.
const LISTEN_TIMEOUT: Duration = Duration::from_mins(1);
/// The time between the opening of a server's port and its first answer.
const ACCEPT_DELAY: Duration = Duration::from_secs(2);
/// The least time that a database gets to write its files when it is stopped.
const STOP_TIMEOUT: Duration = Duration::from_mins(1);
/// The number of a container's last lines that explain its failure.
const QUOTED_LINES: u32 = 3;
/// The directories in which a server writes nothing that it needs later.
const TRANSIENT_PATHS: [&str; 4] = ["/run", "/tmp", "/var/log", "/var/run"];

/// The name of a container's first process, and the kernel's tables of its sockets.
const SERVER_FILES: [&str; 4] =
    ["/proc/1/comm", "/proc/net/tcp", "/proc/net/tcp6", "/proc/net/unix"];
/// The names of the servers whose images initialize a database with a temporary server.
const SERVER_NAMES: [&str; 3] = ["postgres", "mariadbd", "mysqld"];
/// The state of a listening TCP socket.
const TCP_LISTENING: &str = "0A";
/// The flags of a listening Unix socket.
const UNIX_LISTENING: &str = "00010000";

fn name_container(transfer: &str) -> String {
    format!("jaco-load.{transfer}")
}

/// Returns whether a container's server takes clients, by the content of its [`SERVER_FILES`].
///
/// While an image initializes a database, its first process is still a script, and its server
/// listens at most on the loopback address and a Unix socket.
fn is_serving(status: &str) -> bool {
    let is_initialized = status.lines().any(|name| SERVER_NAMES.contains(&name));
    status.lines().any(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_slot, local, _remote, TCP_LISTENING, ..] => {
            let address = local.split(':').next().unwrap_or_default();
            is_initialized || address.bytes().all(|digit| digit == b'0')
        }
        [_slot, _references, _protocol, UNIX_LISTENING, ..] => is_initialized,
        _ => false,
    })
}

/// Returns a service's container without its networks, and with other mounts.
fn isolate(container: &ContainerSpec, mounts: Vec<Mount>) -> ContainerSpec {
    ContainerSpec {
        mounts,
        networks: Vec::new(),
        network_mode: None,
        beside: None,
        dns: Vec::new(),
        labels: Labels::new(),
        healthcheck: Some(Healthcheck::Disabled),
        logging: None,
        ..container.clone()
    }
}

fn bind_read_only(path: &Path, target: &str) -> Mount {
    let source = MountSource::Bind {
        path: path.display().to_string(),
        create: false,
        propagation: None,
        selinux: None,
        recursive: None,
    };
    Mount { source, target: target.to_owned(), read_only: true }
}

impl NodeTransfers {
    fn prefix_of_scratch_volumes(&self) -> String {
        format!("{}_load_", self.name_store())
    }

    /// Loads a dump in a container of its service, and makes the result a root of a copy.
    pub(super) async fn run_loader(
        &self,
        transfer: &Transfer,
        job: &LoadJob,
        dump: VolumeChunks,
        root: String,
        mirror: &FileWorker<Mirror>,
    ) -> Result<(), TransferError> {
        let WritingService { deployment, name, .. } = &job.service;
        tracing::info!(transfer = transfer.id, %deployment, service = %name, "loading a dump");

        // The daemon may have stopped during an earlier attempt.
        self.remove_loader(&transfer.id).await?;
        let scratch = format!("{}{}", self.prefix_of_scratch_volumes(), transfer.id);
        let request = VolumeRequest { name: scratch.clone(), ..VolumeRequest::default() };
        self.runtime.create_volume(&request).await?;
        let directory = self.locate(&scratch).await?;

        // After a failure, the transfer ends, and the sweep removes the container.
        let request = self.prepare_loader(transfer, &job.service, &scratch).await?;
        let container = self.runtime.create(&request).await?;
        self.runtime.start(&container).await?;

        let secrets = KnownSecrets::default()
            .with_spec(&request.spec)
            .with_files(&request.files)
            .with_hook(&job.command);
        self.wait_for_server(&container, job, &secrets).await?;
        self.feed(&container, &job.command, dump, &secrets).await?;
        let grace = job.service.container.grace().to_std();
        self.runtime.stop_within(&container, grace.max(STOP_TIMEOUT)).await?;

        if fs::read_dir(&directory).is_ok_and(|mut entries| entries.next().is_none()) {
            let message =
                format!("{deployment}/{name} has loaded the dump, but not into its volume");
            return Err(TransferError::fail(message));
        }
        self.runtime.remove(&container).await?;
        mirror.run(move |mirror| mirror.take_over(&root, &directory)).await?;
        self.remove_loader(&transfer.id).await
    }

    /// Fetches the image and the files of a loader, and describes its container.
    async fn prepare_loader(
        &self,
        transfer: &Transfer,
        service: &WritingService,
        scratch: &str,
    ) -> Result<ContainerRequest, TransferError> {
        let mut mounts = Vec::new();
        for mount in &service.container.mounts {
            mounts.extend(self.replace_mount(transfer, service, mount, scratch).await?);
        }
        let spec = isolate(&service.container, mounts);
        self.files.fetch_images(&spec, self.api.clock.now()).await?;

        let mut documents = OpenedDocuments::new(self.membership.keyring.clone());
        if let Some(contents) = self.api.containers.contents() {
            for content in service.schedule.contents().filter(|content| !contents.has(content)) {
                let fetched = fetch_content(&self.api, &self.membership, content).await;
                fetched.map_err(TransferError::Retry)?;
            }
            documents = documents.with_contents(contents);
        }
        let state = self.state();
        let (files, missing) = documents.project_with(&state, |documents| {
            gather_files(&state, &service.deployment, &spec, &service.schedule, documents)
        });
        if let Some(first) = missing.first() {
            return Err(TransferError::fail(format!("loading the dump needs {first}")));
        }

        Ok(ContainerRequest {
            name: name_container(&transfer.id),
            labels: Labels::new(),
            spec: Arc::new(spec),
            networks: Vec::new(),
            files,
            lead: None,
        })
    }

    /// Returns what a loader has in place of a mount of its service. It can write only to the
    /// scratch volume, so a database that needs two volumes fails, instead of losing one of them.
    async fn replace_mount(
        &self,
        transfer: &Transfer,
        service: &WritingService,
        mount: &Mount,
        scratch: &str,
    ) -> Result<Option<Mount>, TransferError> {
        let target = mount.target.as_str();
        let volume = service.identify(mount);
        if volume == Some(&service.volume) {
            return Ok(Some(Mount::volume(scratch, target)));
        }

        let is_transient = TRANSIENT_PATHS.iter().any(|path| Path::new(target).starts_with(path));
        let read_only = Mount { read_only: true, ..mount.clone() };
        let Some(volume) = volume else {
            return Ok(match &mount.source {
                MountSource::Bind { .. } if mount.as_content().is_some() => Some(read_only),
                MountSource::Bind { .. } if is_transient && !mount.read_only => None,
                MountSource::Bind { path, .. } => {
                    self.runtime.has_host_path(path).await?.then_some(read_only)
                }
                _ => Some(mount.clone()),
            });
        };
        if is_transient && !mount.read_only {
            return Ok(None);
        }

        if let Some(content) = service.schedule.initial_contents.get(volume) {
            return Ok(Some(Mount::content(*content, target, true)));
        }
        let copy = locate_data_in_copy(&self.open_store().await?, &transfer.copy);
        let restored = copy.join(transferred_volume_name(volume));
        if restored.is_dir() {
            return Ok(Some(bind_read_only(&restored, target)));
        }
        let record = self.state().live_volume(volume, &self.api.node).cloned();
        if let Some(record) = record.filter(|record| record.has_data()) {
            return Ok(Some(bind_read_only(&self.locate(&record.location()).await?, target)));
        }

        let source = MountSource::Tmpfs { size_bytes: 0, mode: 0, options: Vec::new() };
        Ok(Some(Mount { source, ..read_only }))
    }

    async fn wait_for_server(
        &self,
        container: &str,
        job: &LoadJob,
        secrets: &KnownSecrets,
    ) -> Result<(), TransferError> {
        let WritingService { deployment, name, .. } = &job.service;
        let began = Instant::now();
        loop {
            let status = self.read_server_files(container).await;
            if !self.runtime.inspect(container).await?.status.is_alive() {
                let output = secrets.mask(&self.read_last_lines(container).await);
                return Err(TransferError::fail(format!(
                    "{deployment}/{name} does not start on an empty volume without a network: \
                     {output}"
                )));
            }

            match status {
                Some(status) if is_serving(&status) => break,
                // Without `cat`, the command must do the waiting.
                None => return Ok(()),
                Some(_) if !job.needs_server && began.elapsed() > LISTEN_TIMEOUT => return Ok(()),
                Some(_) if began.elapsed() > SERVER_TIMEOUT => {
                    let message = format!("{deployment}/{name} has opened no TCP port");
                    return Err(TransferError::fail(message));
                }
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
        sleep(ACCEPT_DELAY).await;
        Ok(())
    }

    /// Returns the content of a container's [`SERVER_FILES`], if they can be read.
    async fn read_server_files(&self, container: &str) -> Option<String> {
        let command = ["cat"].into_iter().chain(SERVER_FILES).map(str::to_owned).collect();
        let request = Hook { command, ..Hook::default() }.to_exec();
        let Exec { mut output, .. } = self.runtime.exec(container, &request).await.ok()?;

        let mut table = Vec::new();
        while let Some(piece) = output.try_next().await.ok()? {
            if !piece.stderr {
                table.extend(piece.bytes);
            }
        }
        String::from_utf8(table).ok().filter(|table| table.contains("local_address"))
    }

    async fn read_last_lines(&self, container: &str) -> String {
        let query = ContainerLogQuery { tail: Some(QUOTED_LINES), ..ContainerLogQuery::default() };
        let Ok(lines) = self.runtime.logs(container, &query).await else { return String::new() };
        let lines: Vec<_> = lines.collect().await;
        Vec::from_iter(lines.into_iter().flatten().map(|line| line.text)).join(" ")
    }

    /// Runs a command with a dump as its input. It must read all of that, and succeed.
    async fn feed(
        &self,
        container: &str,
        command: &Hook,
        mut dump: VolumeChunks,
        secrets: &KnownSecrets,
    ) -> Result<(), TransferError> {
        let request = ExecCommand { stdin: true, ..command.to_exec() };
        let Exec { mut input, mut output, control } =
            self.runtime.exec(container, &request).await?;

        // The result is false if the command has closed its input.
        let writing = async move {
            while let Some(chunk) = dump.try_next().await.map_err(TransferError::from_peer)? {
                match timeout(SILENCE_TIMEOUT, input.write_all(&chunk)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_closed)) => return Ok(false),
                    Err(_) => return Err(TransferError::fail("the load has stopped reading")),
                }
            }
            Ok(input.shutdown().await.is_ok())
        };
        let reading = async {
            let mut errors = OutputTail::default();
            while let Some(Ok(piece)) = output.next().await {
                if piece.stderr {
                    errors.push(&piece.bytes);
                }
            }
            (control.wait().await, errors.quote(secrets))
        };

        let mut reading = std::pin::pin!(reading);
        let (is_read, (code, errors)) = tokio::select! {
            biased;
            written = writing => (written?, reading.await),
            ended = &mut reading => (false, ended),
        };
        match code? {
            0 if is_read => Ok(()),
            0 => Err(TransferError::fail("the `load` command has not read the whole dump")),
            code => Err(TransferError::fail(format!(
                "loading the dump has failed with code {code}: {errors}"
            ))),
        }
    }

    async fn remove_loader(&self, transfer: &str) -> Result<(), TransferError> {
        let unless_gone = |result: Result<(), RuntimeError>| match result {
            Err(error) if error.is_not_found() => Ok(()),
            other => other,
        };

        unless_gone(self.runtime.remove(&name_container(transfer)).await)?;
        let scratch = format!("{}{transfer}", self.prefix_of_scratch_volumes());
        Ok(unless_gone(self.runtime.remove_volume(&scratch).await)?)
    }

    /// Removes the loaders of the restores that have failed or were cancelled.
    pub(in crate::node::transfers) async fn remove_abandoned_loaders(
        &self,
    ) -> Result<(), TransferError> {
        let prefix = self.prefix_of_scratch_volumes();
        for volume in self.runtime.volumes().await? {
            let Some(id) = volume.name.strip_prefix(&prefix) else { continue };
            if self
                .state()
                .transfer(id)
                .is_none_or(|transfer| transfer.phase != TransferPhase::Copying)
            {
                tracing::info!(transfer = id, "removing the container that was loading a dump");
                self.remove_loader(id).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::is_serving;

    #[test]
    fn only_a_listener_on_all_addresses_is_an_open_port() {
        let header = "  sl  local_address rem_address   st tx_queue\n";
        let cases = [
            ("", false),
            ("   0: 0100007F:69A9 00000000:0000 0A 00000000", false),
            ("   0: 00000000:1538 0100007F:9C40 01 00000000", false),
            ("   0: 00000000:1538 00000000:0000 0A 00000000", true),
            ("   0: 00000000000000000000000000000000:0CEA 0:0000 0A 00000000", true),
        ];

        for (socket, is_open) in cases {
            assert_eq!(is_serving(&format!("{header}{socket}")), is_open, "{socket}");
        }
    }

    #[test]
    fn a_database_that_has_replaced_its_entrypoint_may_listen_anywhere() {
        let cases = [
            ("   0: 0100007F:1538 00000000:0000 0A 00000000", true),
            ("ffff8880: 00000002 00000000 00010000 0001 01 7 /run/mysqld/mysqld.sock", true),
            ("ffff8880: 00000003 00000000 00000000 0001 03 8", false),
        ];

        for (socket, is_listening) in cases {
            assert_eq!(is_serving(&format!("postgres\n{socket}")), is_listening, "{socket}");
            assert!(!is_serving(&format!("docker-entrypoi\n{socket}")), "{socket}");
        }
    }
}
