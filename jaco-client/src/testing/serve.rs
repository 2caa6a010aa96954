//! Serves the fake cluster inside the process or on a Unix socket.

use std::{io, path::Path};

use hyper_util::rt::TokioIo;
use jaco_model::pb::{
    audit_server::AuditServer, backup_schedule_server::BackupScheduleServer,
    backups_server::BackupsServer, certs_server::CertsServer, cluster_server::ClusterServer,
    contents_server::ContentsServer, deploy_server::DeployServer,
    deployment_modes_server::DeploymentModesServer, edge_server::EdgeServer,
    exec_server::ExecServer, files_server::FilesServer, images_server::ImagesServer,
    logs_server::LogsServer, monitoring_server::MonitoringServer, networks_server::NetworksServer,
    nodes_server::NodesServer, notifications_server::NotificationsServer,
    protection_server::ProtectionServer, registries_server::RegistriesServer,
    repos_server::ReposServer, resources_server::ResourcesServer, routes_server::RoutesServer,
    tasks_server::TasksServer, token_server::TokenServer,
    transfer_progress_server::TransferProgressServer,
    troubleshooting_server::TroubleshootingServer, updates_server::UpdatesServer,
    upgrades_server::UpgradesServer, volume_recovery_server::VolumeRecoveryServer,
    volume_transfers_server::VolumeTransfersServer, watch_server::WatchServer,
};
use tokio::{net::UnixListener, sync::mpsc, task::JoinHandle};
use tokio_stream::wrappers::{ReceiverStream, UnixListenerStream};
use tonic::transport::{Channel, Server, server::Router};

use super::FakeCluster;
use crate::Client;

impl FakeCluster {
    pub(super) fn router(&self) -> Router {
        Server::builder()
            .add_service(ClusterServer::new(self.clone()))
            .add_service(NodesServer::new(self.clone()))
            .add_service(DeployServer::new(self.clone()))
            .add_service(DeploymentModesServer::new(self.clone()))
            .add_service(WatchServer::new(self.clone()))
            .add_service(LogsServer::new(self.clone()))
            .add_service(VolumeTransfersServer::new(self.clone()))
            .add_service(ProtectionServer::new(self.clone()))
            .add_service(VolumeRecoveryServer::new(self.clone()))
            .add_service(TransferProgressServer::new(self.clone()))
            .add_service(MonitoringServer::new(self.clone()))
            .add_service(NotificationsServer::new(self.clone()))
            .add_service(TroubleshootingServer::new(self.clone()))
            .add_service(TasksServer::new(self.clone()))
            .add_service(ExecServer::new(self.clone()))
            .add_service(FilesServer::new(self.clone()))
            .add_service(CertsServer::new(self.clone()))
            .add_service(ImagesServer::new(self.clone()))
            .add_service(RoutesServer::new(self.clone()))
            .add_service(TokenServer::new(self.clone()))
            .add_service(AuditServer::new(self.clone()))
            .add_service(BackupsServer::new(self.clone()))
            .add_service(BackupScheduleServer::new(self.clone()))
            .add_service(ContentsServer::new(self.clone()))
            .add_service(NetworksServer::new(self.clone()))
            .add_service(ResourcesServer::new(self.clone()))
            .add_service(UpgradesServer::new(self.clone()))
            .add_service(RegistriesServer::new(self.clone()))
            .add_service(EdgeServer::new(self.clone()))
            .add_service(ReposServer::new(self.clone()))
            .add_service(UpdatesServer::new(self.clone()))
    }

    /// Returns a connection inside the process.
    #[must_use]
    pub fn channel(&self) -> Channel {
        let (dialled, accepted) = mpsc::channel(8);
        let router = self.router();
        tokio::spawn(async move {
            // Ends when the channel is dropped.
            let _ = router.serve_with_incoming(ReceiverStream::new(accepted)).await;
        });
        tonic::transport::Endpoint::from_static("http://fake.local").connect_with_connector_lazy(
            tower::service_fn(move |_| {
                let dialled = dialled.clone();
                async move {
                    let (near, far) = tokio::io::duplex(64 << 10);
                    dialled.send(Ok::<_, io::Error>(far)).await.map_err(io::Error::other)?;
                    Ok::<_, io::Error>(TokioIo::new(near))
                }
            }),
        )
    }

    /// Returns a client inside the process.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::from_channel(self.channel())
    }

    /// Serves a Unix socket until the task is aborted.
    ///
    /// # Errors
    /// When the socket cannot be created.
    pub fn serve_unix(&self, path: &Path) -> io::Result<JoinHandle<()>> {
        let listener = UnixListener::bind(path)?;
        let router = self.router();
        Ok(tokio::spawn(async move {
            let _ = router.serve_with_incoming(UnixListenerStream::new(listener)).await;
        }))
    }
}
