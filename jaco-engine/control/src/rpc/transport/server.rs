//! One server per listener, all with the same services behind the same gate.

use std::{
    io,
    sync::{Arc, LazyLock},
    time::Duration,
};

use futures::Stream;
use hyper_util::rt::TokioIo;
use jaco_model::pb::{
    self, audit_server::AuditServer, backup_schedule_server::BackupScheduleServer,
    backups_server::BackupsServer, certs_server::CertsServer, cluster_server::ClusterServer,
    contents_server::ContentsServer, deploy_server::DeployServer,
    deployment_modes_server::DeploymentModesServer, edge_server::EdgeServer,
    exec_server::ExecServer, files_server::FilesServer, images_server::ImagesServer,
    join_server::JoinServer, logs_server::LogsServer, monitoring_server::MonitoringServer,
    networks_server::NetworksServer, nodes_server::NodesServer,
    notifications_server::NotificationsServer, protection_server::ProtectionServer,
    registries_server::RegistriesServer, relay_server::RelayServer, repos_server::ReposServer,
    resources_server::ResourcesServer, routes_server::RoutesServer, tasks_server::TasksServer,
    token_server::TokenServer, transfer_progress_server::TransferProgressServer,
    troubleshooting_server::TroubleshootingServer, updates_server::UpdatesServer,
    upgrades_server::UpgradesServer, volume_recovery_server::VolumeRecoveryServer,
    volume_transfers_server::VolumeTransfersServer, watch_server::WatchServer,
};
use jaco_raft::raft::PeerServer;
use tokio::{
    io::{AsyncRead, AsyncWrite, DuplexStream},
    sync::mpsc,
};
use tokio_util::sync::CancellationToken;
use tonic::{
    service::Routes,
    transport::{Channel, Endpoint, server::Connected},
};

use super::{
    connection::duplex,
    gate::{AuthGateLayer, Delegation},
};
use crate::rpc::{
    Api,
    access::{audit, token},
    backups::{self, schedule},
    certificates, cluster, deployments, edge, exec,
    files::{self, contents},
    images::{self, registries},
    logs, monitoring, networks,
    nodes::{self, join},
    relay, repos, routes, status, tasks, updates, upgrades, volumes,
};

/// Maximum size of a request: a manifest with its compose file.
const MAX_REQUEST_BYTES: usize = 16 << 20;
/// Maximum number of streams of one connection.
const MAX_STREAMS: u32 = 256;
/// Bytes of one stream that may wait for its reader.
const STREAM_WINDOW: u32 = 1 << 20;
/// Bytes of all streams of a connection that may wait for their readers.
const CONNECTION_WINDOW: u32 = 64 * STREAM_WINDOW;
/// Fits a chunk of a volume. Each frame costs its sender a system call, and the default is 16 KiB.
const MAX_FRAME_BYTES: u32 = 256 << 10;
/// Bytes in flight of a connection inside the process.
const DUPLEX_BUFFER: usize = 64 << 10;

/// The nodes of a process share this service, because it takes longer to build than the rest of a node.
static REFLECTION: LazyLock<Routes> = LazyLock::new(|| {
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(pb::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1();
    Routes::new(reflection.expect("the descriptors are part of the program"))
});

/// The services of one node.
#[derive(Clone)]
pub struct Server {
    api: Arc<Api>,
    services: Routes,
    delegation: Option<Arc<Delegation>>,
}

impl Server {
    /// Creates the services over this node's [`Api`].
    #[must_use]
    pub fn new(api: Arc<Api>) -> Self {
        let (health, healthy) = tonic_health::server::health_reporter();
        drop(health);
        let deploy = DeployServer::new(deployments::DeployService(Arc::clone(&api)))
            .max_decoding_message_size(MAX_REQUEST_BYTES);
        let images = ImagesServer::new(images::ImageService(Arc::clone(&api)))
            .max_decoding_message_size(images::MAX_MESSAGE_BYTES);
        let services = REFLECTION
            .clone()
            .add_service(ClusterServer::new(cluster::ClusterService(Arc::clone(&api))))
            .add_service(NodesServer::new(nodes::NodeService(Arc::clone(&api))))
            .add_service(EdgeServer::new(edge::EdgeService(Arc::clone(&api))))
            .add_service(ReposServer::new(repos::RepoService(Arc::clone(&api))))
            .add_service(UpdatesServer::new(updates::UpdateService(Arc::clone(&api))))
            .add_service(deploy)
            .add_service(images)
            .add_service(ContentsServer::new(contents::ContentService(Arc::clone(&api))))
            .add_service(WatchServer::new(status::WatchService(Arc::clone(&api))))
            .add_service(LogsServer::new(logs::LogService(Arc::clone(&api), Arc::default())))
            .add_service(VolumeTransfersServer::new(volumes::transfers::TransferService(
                Arc::clone(&api),
            )))
            .add_service(VolumeRecoveryServer::new(volumes::transfers::TransferService(
                Arc::clone(&api),
            )))
            .add_service(ProtectionServer::new(volumes::transfers::TransferService(Arc::clone(
                &api,
            ))))
            .add_service(TransferProgressServer::new(volumes::transfers::TransferService(
                Arc::clone(&api),
            )))
            .add_service(MonitoringServer::new(monitoring::MonitoringService(Arc::clone(&api))))
            .add_service(NotificationsServer::new(monitoring::MonitoringService(Arc::clone(&api))))
            .add_service(TroubleshootingServer::new(monitoring::MonitoringService(Arc::clone(
                &api,
            ))))
            .add_service(DeploymentModesServer::new(deployments::modes::ModeService(Arc::clone(
                &api,
            ))))
            .add_service(TasksServer::new(tasks::TaskService(Arc::clone(&api))))
            .add_service(ExecServer::new(exec::ExecService(Arc::clone(&api))))
            .add_service(FilesServer::new(files::FileService(Arc::clone(&api))))
            .add_service(CertsServer::new(certificates::CertService(Arc::clone(&api))))
            .add_service(NetworksServer::new(networks::NetworkService(Arc::clone(&api))))
            .add_service(ResourcesServer::new(volumes::ResourceService(Arc::clone(&api))))
            .add_service(RoutesServer::new(routes::RouteService(Arc::clone(&api))))
            .add_service(TokenServer::new(token::TokenService(Arc::clone(&api))))
            .add_service(AuditServer::new(audit::AuditService(Arc::clone(&api))))
            .add_service(BackupsServer::new(backups::BackupService(Arc::clone(&api))))
            .add_service(BackupScheduleServer::new(schedule::BackupScheduleService(Arc::clone(
                &api,
            ))))
            .add_service(UpgradesServer::new(upgrades::UpgradeService(Arc::clone(&api))))
            .add_service(RegistriesServer::new(registries::RegistryService(Arc::clone(&api))))
            .add_service(JoinServer::new(join::JoinService(Arc::clone(&api))))
            .add_service(healthy);
        Self { api, services, delegation: None }
    }

    /// Returns a client in this process that has only the permissions of a delegation. Its server
    /// ends when it is dropped.
    pub(crate) fn delegate(&self, delegation: Delegation) -> jaco_client::Client {
        let (dial, incoming) = mpsc::channel(1);
        let server = Self { delegation: Some(Arc::new(delegation)), ..self.clone() };
        tokio::spawn(server.serve(duplex(incoming), self.api.stopping.child_token()));
        jaco_client::Client::from_channel(client(dial))
    }

    /// Adds the services for members on the API port.
    #[must_use]
    pub fn with_internal(mut self, peers: &PeerServer) -> Self {
        let relay = RelayServer::new(relay::RelayService(Arc::clone(&self.api)));
        self.services = self.services.add_service(peers.internal()).add_service(relay);
        self
    }

    /// Returns a server with only the service for members on the raft port, behind the same gate.
    #[must_use]
    pub fn raft_only(&self, peers: &PeerServer) -> Self {
        Self { api: Arc::clone(&self.api), services: Routes::new(peers.raft()), delegation: None }
    }

    /// Serves the connections of one listener until `stop`; requests in flight are finished.
    ///
    /// # Errors
    /// When the listener itself fails.
    pub async fn serve<I, T>(
        self,
        incoming: I,
        stop: CancellationToken,
    ) -> Result<(), tonic::transport::Error>
    where
        I: Stream<Item = io::Result<T>>,
        T: AsyncRead + AsyncWrite + Connected<ConnectInfo: Clone> + Unpin + Send + 'static,
    {
        tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(Duration::from_secs(30)))
            .http2_keepalive_timeout(Some(Duration::from_secs(10)))
            .max_concurrent_streams(MAX_STREAMS)
            .max_frame_size(MAX_FRAME_BYTES)
            // A stream whose client does not read must leave room for the others.
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .layer(AuthGateLayer { api: self.api, delegation: self.delegation })
            .add_routes(self.services)
            .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
            .await
    }
}

/// Returns a channel to a server in this process. Each connection goes through `dial`.
#[must_use]
pub fn client(dial: mpsc::Sender<DuplexStream>) -> Channel {
    let endpoint = Endpoint::from_static("http://jaco.local")
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(MAX_STREAMS * STREAM_WINDOW);
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: http::Uri| {
        let dial = dial.clone();
        async move {
            let (ours, theirs) = tokio::io::duplex(DUPLEX_BUFFER);
            match dial.send(theirs).await {
                Ok(()) => Ok(TokioIo::new(ours)),
                Err(_) => Err(io::Error::new(
                    io::ErrorKind::ConnectionRefused,
                    "the node has been shut down",
                )),
            }
        }
    }))
}
