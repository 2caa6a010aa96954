//! Runs the daemon: starts the node, handles signals, and stops the node.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use jaco_dashboard::Dashboard;
use jaco_engine::node::{
    Mesh, MountTable, Naming, Node, NodeConfig, NodeError, Readiness, StopTimeout,
};
use jaco_git::{DockerBuilder, SystemTools};
use jaco_model::model::is_public_address;
use jaco_net::{
    Bridges, EngineChains, NftFirewall,
    dns::Forwarders,
    mesh::{self, MeshMode},
};
use jaco_runtime::DockerRuntime;
use tokio::{
    net::TcpListener,
    signal::unix::{Signal, SignalKind, signal},
    time::MissedTickBehavior,
};

use crate::{
    config::{self, Config},
    detect::{self, NoAddress},
    ingress::{self, IngressError},
    logging::{LogLevelHandle, LoggingError},
    reload::Reload,
    sandbox::{self, PrivatePathError},
    socket_store::DescriptorStore,
    successor::{self, Job},
    systemd,
};

/// Interval between two checks of the host's addresses.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node that waits for its cluster may hold up the boot of its host.
const BOOT_TIMEOUT: Duration = Duration::from_mins(2);
/// File with the DNS servers of the host.
pub(crate) const RESOLV_CONF: &str = "/etc/resolv.conf";

/// An error that ends the daemon.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DaemonError {
    #[error(transparent)]
    Logging(#[from] LoggingError),
    #[error(transparent)]
    PrivatePath(#[from] PrivatePathError),
    #[error("the asynchronous runtime cannot be started")]
    Runtime(#[source] io::Error),
    #[error("signals cannot be received")]
    Signals(#[source] io::Error),
    #[error("the addresses of this host cannot be listed; set `advertise_addr`")]
    Addresses(#[source] io::Error),
    #[error(transparent)]
    NoAddress(#[from] NoAddress),
    #[error("the container engine cannot be used (`engine_socket` in jacod.yaml)")]
    Engine(#[source] jaco_runtime::RuntimeError),
    #[error("the mesh cannot be started (`mesh` in jacod.yaml)")]
    Mesh(#[source] jaco_net::NetError),
    #[error(transparent)]
    Ingress(#[from] IngressError),
    #[error(transparent)]
    Start(#[from] NodeError),
    #[error(transparent)]
    Stop(#[from] StopTimeout),
    #[error("the dashboard cannot be served (`dashboard_addr` in jacod.yaml)")]
    Dashboard(#[source] io::Error),
    #[error("the node has stopped unexpectedly")]
    Ended,
}

impl DaemonError {
    /// Returns true if the node has run before this error.
    pub(crate) fn is_after_start(&self) -> bool {
        matches!(self, Self::Stop(_) | Self::Ended)
    }
}

/// Runs until a signal arrives or the node stops.
pub(crate) fn run(config: Config, path: PathBuf, is_explicit: bool) -> Result<(), DaemonError> {
    let logging = LogLevelHandle::start(&config)?;
    sandbox::check_paths(&config, &MountTable::from_process())?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(DaemonError::Runtime)?;
    let reload = Reload { started: config.clone(), path, is_explicit };
    runtime.block_on(serve(config, &logging, reload))
}

async fn serve(
    config: Config,
    logging: &LogLevelHandle,
    reload: Reload,
) -> Result<(), DaemonError> {
    let mut signals = Signals::new().map_err(DaemonError::Signals)?;
    // The container engine may be unavailable now. The node reports this and continues when the engine is back.
    let engine = DockerRuntime::lazy(&config.engine_socket).map_err(DaemonError::Engine)?;
    let engine = engine
        .files_at(&config.files_dir)
        .writable_files_at(&config.data_dir.join("containers"))
        .with_files_on_engine_disk()
        .with_log_limit(config.container_log_limit);
    let dns_settings = dns_settings(&config);
    let ingress = ingress::options(&config);
    let edge = ingress::configure_edge(&config);
    let acme = ingress::acme(&config)?;
    let cache = ingress::cache(&config)?;
    let mesh = mesh(&config).await?;
    let repair = config.repair;
    let docker =
        DockerBuilder::new(&config.engine_socket, config.build_memory, config.build_timeout);
    let detects_address = detects_address(&config);
    let has_terminal = config.dashboard_terminal;
    let dashboard = match config.dashboard_addr {
        Some(address) => Some((
            TcpListener::bind(address).await.map_err(DaemonError::Dashboard)?,
            config.dashboard_domain.clone(),
        )),
        None => None,
    };
    let mut builder = Node::builder(node_config(config).await?)
        .edge(edge)
        .repo_tools(Arc::new(SystemTools { builder: Some(docker), ..SystemTools::default() }))
        .runtime(engine)
        .firewall(NftFirewall::new())
        .engine_chains(EngineChains::new())
        .bridges(Bridges::new())
        .names(dns_settings);
    if let Some(ingress) = ingress {
        builder = builder.ingress(ingress).acme(acme).certs(cache);
    }
    if let Some(mesh) = mesh {
        builder = builder.mesh(mesh);
    }
    let socket_store = DescriptorStore::find();
    if let Some(store) = &socket_store {
        builder = builder.socket_store(store.clone());
    }
    if repair == config::Repair::Off {
        tracing::warn!(
            "`repair: off` in jacod.yaml: changes of the network by other programs stay until \
             `jaco doctor` repairs them"
        );
        builder = builder.unrepaired();
    }
    let mut node = builder.start().await?;
    if let Some((listener, domain)) = dashboard {
        let web = node.web_access();
        let names =
            domain.iter().map(ToString::to_string).chain([node.name().to_string()]).collect();

        let mut address = listener.local_addr().map_err(DaemonError::Dashboard)?;
        if address.ip().is_unspecified() {
            address.set_ip(node.api_addr().ip());
        }
        web.set_url(match &domain {
            Some(domain) => format!("https://{domain}:{}", address.port()),
            None => format!("https://{address}"),
        });

        let incoming = web.accept_tls(listener).map_err(DaemonError::Dashboard)?;
        tokio::spawn(
            Dashboard::with_login(names, move |token, visitor| web.connect(token, visitor))
                .with_terminal(has_terminal)
                .serve(incoming),
        );
    }
    let feeding = tokio::spawn(crate::watchdog::feed(node.watchdog()));
    let mut readiness = node.readiness();
    let mut address_checks = tokio::time::interval(ADDRESS_CHECK_INTERVAL);
    address_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut has_started = false;
    let boot_deadline = tokio::time::Instant::now() + BOOT_TIMEOUT;
    loop {
        has_started |= report_readiness(&readiness.borrow_and_update());
        tokio::select! {
            Ok(()) = readiness.changed() => {}
            reason = signals.next() => match reason {
                SignalRequest::Stop(name) => {
                    tracing::info!(signal = name, "stopping");
                    break;
                }
                SignalRequest::Reload => reload.run(logging, has_started),
            },
            () = tokio::time::sleep_until(boot_deadline), if !has_started => {
                systemd::ready("waiting for its cluster");
                has_started = true;
            }
            _ = address_checks.tick(), if detects_address => follow_address(&node).await,
            () = node.stopped() => return Err(DaemonError::Ended),
        }
    }
    feeding.abort();
    systemd::stopping();
    let (job, is_host_stopping) =
        tokio::join!(successor::find_job(), successor::is_host_stopping());
    if job == Some(Job::Restart) {
        tracing::info!("systemd restarts this daemon, so the other nodes will wait for it");
    }
    if let Some(store) = socket_store
        && job == Some(Job::Stop)
    {
        store.close().await;
    }
    match job {
        _ if is_host_stopping => {
            tracing::info!("the host shuts down, so the standing copies get the last writes");
            node.shutdown_with_host().await?;
        }
        Some(Job::Restart) => node.shutdown_for_restart().await?,
        Some(Job::Stop) | None => node.shutdown().await?,
    }
    Ok(())
}

/// Reports the readiness of the node to the service manager. A waiting node only changes the status text,
/// because it may have been ready before. Returns whether the node is ready.
fn report_readiness(readiness: &Readiness) -> bool {
    match readiness {
        Readiness::Alone => systemd::ready("does not belong to a cluster"),
        Readiness::Waiting(what) => systemd::status(what),
        Readiness::Ready => systemd::ready("serving"),
    }
    !matches!(readiness, Readiness::Waiting(_))
}

/// Returns the settings of the DNS server for containers.
fn dns_settings(config: &Config) -> Naming {
    let forwarders = match config.forwarders.as_slice() {
        [] => Forwarders::ResolvConf(RESOLV_CONF.into()),
        given => Forwarders::Given(given.to_vec()),
    };
    Naming {
        forwarders,
        patience: config.forwarder_timeout,
        host: config.dns_listen.iter().copied().collect(),
    }
}

/// Opens the mesh interface of this node. `None` if the mesh is off.
async fn mesh(config: &Config) -> Result<Option<Mesh>, DaemonError> {
    let mode = match config.mesh {
        config::MeshModeSetting::Auto => MeshMode::Auto,
        config::MeshModeSetting::Kernel => MeshMode::Kernel,
        config::MeshModeSetting::Userspace => MeshMode::Userspace,
        config::MeshModeSetting::Off => MeshMode::Off,
    };
    let (device, choice) = mesh::open(mode, mesh::INTERFACE).await.map_err(DaemonError::Mesh)?;
    let kind = choice.kind.map_or("off", |kind| kind.as_str());
    tracing::info!(device = kind, reason = %choice.reason, "mesh");
    Ok(device.map(|device| Mesh {
        reason: Some(choice.reason.to_string()),
        port: config.wg_port,
        ..Mesh::new(device)
    }))
}

/// Returns true if the configuration leaves open which address other hosts use.
fn detects_address(config: &Config) -> bool {
    config.advertise_addr.is_none() && config.listen_addr.ip().is_unspecified()
}

/// Tells the cluster if other hosts must use another address of this host from now on.
async fn follow_address(node: &Node) {
    let present = node.api_addr().ip();
    let found = detect::host_addresses()
        .await
        .inspect_err(|error| tracing::warn!(%error, "cannot list the addresses of this host"));
    if let Some(next) = found.ok().and_then(|all| detect::successor(present, &all)) {
        tracing::info!(former = %present, present = %next, "the address of this host has changed");
        node.set_advertised_ip(next);
    }
}

async fn node_config(config: Config) -> Result<NodeConfig, DaemonError> {
    let advertise = match config.advertise_addr {
        Some(ip) => ip,
        None if detects_address(&config) => detect::choose_at_start(
            &detect::host_addresses().await.map_err(DaemonError::Addresses)?,
            &config.data_dir,
        )?,
        None => config.listen_addr.ip(),
    };
    if is_public_address(advertise) {
        let api = config.listen_addr.port();
        let raft = config.cluster_addr.port();
        let mesh = config.wg_port;
        tracing::warn!(
            address = %advertise,
            api,
            raft,
            mesh,
            "the address is public, so these ports are exposed: the API needs TLS and a token, \
             Raft a node's certificate, the mesh a WireGuard key"
        );
    }
    let mut node = NodeConfig::new(config.data_dir);
    node.name = config.node_name;
    node.listen_addr = config.listen_addr;
    node.cluster_addr = config.cluster_addr;
    node.advertise = Some(advertise);
    node.peers = config.peers;
    node.unix_socket = Some(config.unix_socket);
    node.socket_group = Some(config.socket_group);
    node.metrics_addr = config.metrics_addr;
    node.log_archive_bytes = config.log_archive_size.unwrap_or(node.log_archive_bytes);
    node.address_pools = config.address_pools;
    Ok(node)
}

/// The request that a signal stands for.
enum SignalRequest {
    Stop(&'static str),
    Reload,
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    async fn next(&mut self) -> SignalRequest {
        tokio::select! {
            _ = self.terminate.recv() => SignalRequest::Stop("SIGTERM"),
            _ = self.interrupt.recv() => SignalRequest::Stop("SIGINT"),
            _ = self.hang_up.recv() => SignalRequest::Reload,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parser cannot use the driver's constant, because fuzz tests include it without the driver.
    #[test]
    fn logs_have_the_default_limit_of_the_driver() {
        let expected = Some(jaco_runtime::docker::DEFAULT_LOG_LIMIT);
        assert_eq!(Config::default().container_log_limit, expected);
    }
}
