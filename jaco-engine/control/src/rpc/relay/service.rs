//! `jaco.v1.Relay`: executes calls that another node has received.
//!
//! The caller must be a present member, as its certificate says. The container must belong to the named replica in this
//! cluster. The node that authenticated the operator has checked the permission.

use std::{net::IpAddr, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, stream::BoxStream};
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{Actor, ExecCommand, Identity, NodeName, ReplicaId},
    pb::{self, relay_copy, relay_forward, relay_run, relay_server},
};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    admission::Peer,
    rpc::{
        Api, Membership,
        backups::schedule,
        edge,
        exec::{Piece, archive, connect, forward, inputs, pieces, port, run},
        files::contents,
        images, logs,
        networks::diagnose,
        routes::serving,
        status::usage,
        tasks::attach::attach,
        transport::stream::Answers,
        upgrades,
        volumes::{data::server::VolumeDataServer, inventories},
    },
};

/// The service of one node for other members.
#[derive(Clone)]
pub(crate) struct RelayService(pub(crate) Arc<Api>);

/// A container of this node on which a member may act.
struct AdmittedContainer {
    replica: ReplicaId,
    container: String,
}

impl RelayService {
    /// Refuses callers that are not present members.
    fn member<T>(&self, request: &Request<T>) -> Result<Arc<Membership>, ApiError> {
        let denied = |why: &str| ApiError::new(ErrorCode::PermissionDenied, why);
        let membership = self.0.membership()?;
        let Some(Peer::Remote { certificate: Some(shown), .. }) = request.extensions().get() else {
            return Err(denied("only nodes of the cluster may call this, with a certificate"));
        };
        if shown.cluster != membership.cluster {
            return Err(denied("the certificate belongs to another cluster"));
        }
        // A name can belong to another node by now; an id never does.
        let state = membership.state.newest();
        if state.node(shown.member).is_none_or(|node| node.name != shown.node) {
            return Err(denied("the certificate's node is not a member of the cluster"));
        }
        Ok(membership)
    }

    /// Returns the handler of calls about the data of volumes, if the caller is a member.
    fn admit_to_volumes<T>(&self, request: &Request<T>) -> Result<VolumeDataServer<'_>, ApiError> {
        self.member(request)?;
        VolumeDataServer::new(&self.0)
    }

    async fn admit(
        &self,
        membership: &Membership,
        what: &'static str,
        header: Option<pb::RelayHeader>,
    ) -> Result<AdmittedContainer, ApiError> {
        let header = header.unwrap_or_default();
        let identity: Identity = parse("identity", &header.identity)?;
        let asked: NodeName = parse("node", &header.node)?;
        let replica: ReplicaId = parse("replica", &header.replica)?;
        self.0.containers.check(membership.cluster, &replica, &header.container).await?;
        tracing::info!(%identity, uid = header.uid, %asked, %replica, what, "call of another node");
        Ok(AdmittedContainer { replica, container: header.container })
    }
}

pub(in crate::rpc) fn no_start() -> ApiError {
    ApiError::new(ErrorCode::VersionMismatch, "the first message is not a start message")
}

#[tonic::async_trait]
impl relay_server::Relay for RelayService {
    type RunStream = Answers<pb::ExecOutput>;
    type CopyOutStream = Answers<pb::CopyPiece>;
    type ForwardStream = Answers<pb::ForwardOutput>;
    type ArchivedLogsStream = BoxStream<'static, Result<pb::RelayLines, Status>>;
    type LogsStream = Answers<pb::RelayLines>;
    type UsageStream = Answers<pb::UsageReport>;
    type ContentStream = Answers<pb::ContentPiece>;
    type FillCopyStream = Answers<pb::RelayVolumeOutput>;
    type PackVolumeStream = Answers<pb::RelayVolumeOutput>;
    type RunDumpStream = Answers<pb::RelayVolumeOutput>;
    type ReadDumpStream = Answers<pb::RelayVolumeOutput>;
    type ReadRepositoryStream = Answers<pb::RelayVolumeOutput>;
    type SendImageStream = Answers<pb::ImagePiece>;

    async fn run(
        &self,
        request: Request<Streaming<pb::RelayRun>>,
    ) -> Result<Response<Self::RunStream>, Status> {
        let membership = self.member(&request)?;
        let mut messages = request.into_inner();
        let Some(relay_run::Message::Start(start)) =
            messages.message().await?.and_then(|m| m.message)
        else {
            return Err(no_start().into());
        };
        let typed = messages.map(|message| match message.ok()?.message? {
            relay_run::Message::Input(input) => Some(input),
            relay_run::Message::Start(_) => None,
        });
        let inputs = inputs(typed.boxed());
        let Some(command) = start.command else {
            let task = parse("replica", &start.header.unwrap_or_default().replica);
            return Ok(attach(&self.0, task.map_err(ApiError::from)?, inputs).await?);
        };
        let command = ExecCommand::try_from(command).map_err(ApiError::from)?;
        let AdmittedContainer { replica, container } =
            self.admit(&membership, "run", start.header).await?;
        run(&self.0, &replica, &container, command, inputs).await
    }

    async fn path(
        &self,
        request: Request<pb::RelayPath>,
    ) -> Result<Response<pb::PathInfo>, Status> {
        let membership = self.member(&request)?;
        let pb::RelayPath { header, path } = request.into_inner();
        let admitted = self.admit(&membership, "path", header).await?;
        let info = self.0.containers.path(&admitted.container, &path).await?;
        Ok(Response::new(info.into()))
    }

    async fn copy_out(
        &self,
        request: Request<pb::RelayPath>,
    ) -> Result<Response<Self::CopyOutStream>, Status> {
        let membership = self.member(&request)?;
        let pb::RelayPath { header, path } = request.into_inner();
        let admitted = self.admit(&membership, "copy out", header).await?;
        Ok(pieces(&self.0, self.0.containers.copy_out(&admitted.container, &path).await?))
    }

    async fn copy_in(
        &self,
        request: Request<Streaming<pb::RelayCopy>>,
    ) -> Result<Response<pb::CopyInResponse>, Status> {
        let membership = self.member(&request)?;
        let mut messages = request.into_inner();
        let Some(relay_copy::Message::Start(start)) =
            messages.message().await?.and_then(|m| m.message)
        else {
            return Err(no_start().into());
        };
        let admitted = self.admit(&membership, "copy in", start.header).await?;
        let data = messages.map(|message| {
            Ok(match message?.message {
                Some(relay_copy::Message::End(_)) => Piece::End,
                Some(relay_copy::Message::Data(data)) => Piece::Data(data),
                Some(relay_copy::Message::Start(_)) | None => Piece::Data(Bytes::new()),
            })
        });
        let tar = archive(data.boxed());
        self.0.containers.copy_in(&admitted.container, &start.path, tar).await?;
        Ok(Response::new(pb::CopyInResponse {}))
    }

    async fn forward(
        &self,
        request: Request<Streaming<pb::RelayForward>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let membership = self.member(&request)?;
        let mut messages = request.into_inner();
        let Some(relay_forward::Message::Start(start)) =
            messages.message().await?.and_then(|m| m.message)
        else {
            return Err(no_start().into());
        };
        let port = port(start.port)?;
        let AdmittedContainer { replica, container } =
            self.admit(&membership, "forward", start.header).await?;
        let connection = connect(&self.0, &replica, &container, port).await?;
        let data: BoxStream<'static, Result<_, Status>> = messages
            .map(|message| {
                Ok(match message?.message {
                    Some(relay_forward::Message::Data(data)) => data,
                    Some(relay_forward::Message::Start(_)) | None => Bytes::new(),
                })
            })
            .boxed();
        Ok(forward(&self.0, &replica, connection, data))
    }

    async fn logs(
        &self,
        request: Request<pb::RelayLogs>,
    ) -> Result<Response<Self::LogsStream>, Status> {
        let membership = self.member(&request)?;
        let message = request.into_inner();
        let query = logs::query_of(&message, self.0.clock.now());
        let admitted = self.admit(&membership, "logs", message.header).await?;
        Ok(logs::lines(&self.0, &admitted.container, query))
    }

    async fn usage(
        &self,
        request: Request<pb::UsageRequest>,
    ) -> Result<Response<Self::UsageStream>, Status> {
        let membership = self.member(&request)?;
        let interval = usage::interval(&request.into_inner());
        Ok(usage::of_this_node(&self.0, membership, interval))
    }

    async fn diagnose(
        &self,
        request: Request<pb::RelayDiagnose>,
    ) -> Result<Response<pb::DoctorReport>, Status> {
        self.member(&request)?;
        let report = diagnose::of_this_node(&self.0, request.into_inner().repair).await;
        Ok(Response::new(report.into()))
    }

    async fn serving(
        &self,
        request: Request<pb::RelayServing>,
    ) -> Result<Response<pb::ServedDomain>, Status> {
        self.member(&request)?;
        let domain = request.into_inner().domain;
        Ok(Response::new(serving::of_this_node(&self.0, domain.as_deref()).into()))
    }

    async fn keep_content(
        &self,
        request: Request<Streaming<pb::ContentPiece>>,
    ) -> Result<Response<pb::PutContentResponse>, Status> {
        let membership = self.member(&request)?;
        let (content, archive) = contents::collect(request.into_inner()).await?;
        self.0.contents()?.put(&membership.keyring, &content, &archive)?;
        Ok(Response::new(pb::PutContentResponse {}))
    }

    async fn content(
        &self,
        request: Request<pb::RelayContent>,
    ) -> Result<Response<Self::ContentStream>, Status> {
        let membership = self.member(&request)?;
        Ok(contents::send(&self.0, &membership, &request.into_inner().digest)?)
    }

    async fn host_paths(
        &self,
        request: Request<pb::RelayHostPaths>,
    ) -> Result<Response<pb::RelayHostPaths>, Status> {
        self.member(&request)?;
        let paths = self.0.containers.host_paths(request.into_inner().paths).await?;
        Ok(Response::new(pb::RelayHostPaths { paths }))
    }

    async fn volumes(
        &self,
        request: Request<pb::RelayVolumes>,
    ) -> Result<Response<pb::RelayVolumes>, Status> {
        self.member(&request)?;
        Ok(Response::new(inventories::answer(&self.0, request.get_ref()).await?))
    }

    async fn history(
        &self,
        request: Request<pb::UsageHistoryRequest>,
    ) -> Result<Response<pb::UsageHistory>, Status> {
        self.member(&request)?;
        Ok(Response::new(self.0.monitoring()?.read_history(request.get_ref())?.into()))
    }

    async fn archived_logs(
        &self,
        request: Request<pb::LogsRequest>,
    ) -> Result<Response<Self::ArchivedLogsStream>, Status> {
        self.member(&request)?;
        Ok(Response::new(logs::archived::read_own(&self.0, request.into_inner())))
    }

    async fn measure_transfer(
        &self,
        request: Request<pb::RelayPlannedTransfer>,
    ) -> Result<Response<pb::RelayTransferEstimate>, Status> {
        Ok(self.admit_to_volumes(&request)?.measure(request.into_inner()).await?)
    }

    async fn check_transfer_target(
        &self,
        request: Request<pb::RelayPlannedTransfer>,
    ) -> Result<Response<pb::RelayAcceptedTransfer>, Status> {
        Ok(self.admit_to_volumes(&request)?.check_target(request.into_inner()).await?)
    }

    async fn read_transfer_progress(
        &self,
        request: Request<pb::RelayTransfer>,
    ) -> Result<Response<pb::RelayTransferProgress>, Status> {
        Ok(self.admit_to_volumes(&request)?.read_progress(request.into_inner()).await?)
    }

    async fn fill_copy(
        &self,
        request: Request<Streaming<pb::RelayVolumeInput>>,
    ) -> Result<Response<Self::FillCopyStream>, Status> {
        Ok(self.admit_to_volumes(&request)?.fill_copy(request.into_inner()).await?)
    }

    async fn unpack_archive(
        &self,
        request: Request<Streaming<pb::RelayVolumeInput>>,
    ) -> Result<Response<pb::RelayUnpackedArchive>, Status> {
        Ok(self.admit_to_volumes(&request)?.unpack_archive(request.into_inner()).await?)
    }

    async fn pack_volume(
        &self,
        request: Request<pb::RelayCopiedVolume>,
    ) -> Result<Response<Self::PackVolumeStream>, Status> {
        Ok(self.admit_to_volumes(&request)?.pack_volume(request.into_inner()).await?)
    }

    async fn run_dump(
        &self,
        request: Request<pb::RelayTransfer>,
    ) -> Result<Response<Self::RunDumpStream>, Status> {
        Ok(self.admit_to_volumes(&request)?.run_dump(request.into_inner()).await?)
    }

    async fn read_dump(
        &self,
        request: Request<pb::RelayDump>,
    ) -> Result<Response<Self::ReadDumpStream>, Status> {
        Ok(self.admit_to_volumes(&request)?.read_dump(request.into_inner()).await?)
    }

    async fn list_volume_backups(
        &self,
        request: Request<pb::RelayListBackups>,
    ) -> Result<Response<pb::RelayBackupList>, Status> {
        Ok(self.admit_to_volumes(&request)?.list_backups(request.into_inner()).await?)
    }

    async fn list_repository(
        &self,
        request: Request<pb::RelayRepositoryDirectory>,
    ) -> Result<Response<pb::RelayRepositoryListing>, Status> {
        Ok(self.admit_to_volumes(&request)?.list_repository(request.into_inner()).await?)
    }

    async fn read_repository(
        &self,
        request: Request<pb::RelayRepositoryFile>,
    ) -> Result<Response<Self::ReadRepositoryStream>, Status> {
        Ok(self.admit_to_volumes(&request)?.read_repository(request.into_inner()).await?)
    }

    async fn change_volume_backup(
        &self,
        request: Request<pb::RelayBackupChange>,
    ) -> Result<Response<pb::RelayChangedBackup>, Status> {
        Ok(self.admit_to_volumes(&request)?.change_backup(request.into_inner()).await?)
    }

    async fn test_backup_targets(
        &self,
        request: Request<pb::RelayTestTargets>,
    ) -> Result<Response<pb::RelayTestedTargets>, Status> {
        Ok(self.admit_to_volumes(&request)?.test_targets().await?)
    }

    async fn try_backup_target(
        &self,
        request: Request<pb::TryTargetRequest>,
    ) -> Result<Response<pb::TryTargetResponse>, Status> {
        Ok(self.admit_to_volumes(&request)?.try_target(request.into_inner()).await?)
    }

    async fn survey_address(
        &self,
        request: Request<pb::RelaySurveyAddress>,
    ) -> Result<Response<pb::AddressSurvey>, Status> {
        self.member(&request)?;
        Ok(Response::new(edge::survey_address(&self.0, request.get_ref()).await?))
    }

    async fn poll_repo(
        &self,
        request: Request<pb::RelayPollRepo>,
    ) -> Result<Response<pb::RelayPolledRepo>, Status> {
        self.member(&request)?;
        self.0.repos()?.poll_here(request.get_ref()).await?;
        Ok(Response::new(pb::RelayPolledRepo {}))
    }

    async fn build_images(
        &self,
        request: Request<pb::RelayBuild>,
    ) -> Result<Response<pb::RelayBuiltImages>, Status> {
        self.member(&request)?;
        Ok(Response::new(self.0.repos()?.build_here(request.into_inner()).await?))
    }

    async fn read_build_log(
        &self,
        request: Request<pb::BuildLogRequest>,
    ) -> Result<Response<pb::BuildLog>, Status> {
        self.member(&request)?;
        let name = parse("deployment", &request.get_ref().deployment).map_err(ApiError::from)?;
        Ok(Response::new(self.0.repos()?.logs.read(&name).await?.into()))
    }

    async fn sync_records(
        &self,
        request: Request<pb::RelayRecords>,
    ) -> Result<Response<pb::RelayRecords>, Status> {
        self.member(&request)?;
        Ok(Response::new(edge::sync_records(&self.0, request.into_inner()).await?))
    }

    async fn led_away(
        &self,
        request: Request<pb::RelayLedAway>,
    ) -> Result<Response<pb::RelayLedAwayAnswer>, Status> {
        self.member(&request)?;
        let pb::RelayLedAway { addresses, index } = request.into_inner();
        let addresses = addresses.iter().map(|address| parse("addresses", address));
        let addresses: Vec<IpAddr> = addresses.collect::<Result<_, _>>().map_err(ApiError::from)?;
        let is_drained = serving::is_drained(&*self.0.serving, &addresses, index).await;
        Ok(Response::new(pb::RelayLedAwayAnswer { led_away: is_drained }))
    }

    async fn backup_schedule(
        &self,
        request: Request<pb::BackupStatusRequest>,
    ) -> Result<Response<pb::BackupStatusResponse>, Status> {
        let membership = self.member(&request)?;
        Ok(Response::new(schedule::of_this_node(&self.0, &membership)))
    }

    async fn upgrade(
        &self,
        request: Request<pb::RelayUpgrade>,
    ) -> Result<Response<pb::NodeUpgrade>, Status> {
        self.member(&request)?;
        let pb::RelayUpgrade { actor, change } = request.into_inner();
        let by = Actor::try_from(actor.unwrap_or_default()).map_err(ApiError::from)?;
        let change = change.and_then(|request| request.change);
        if change.is_some() {
            tracing::info!(
                identity = %by.identity,
                uid = by.uid,
                "upgrade change for another node"
            );
        }
        Ok(Response::new(upgrades::of_this_node(&self.0, change).await?))
    }

    async fn prune_images(
        &self,
        request: Request<pb::RelayPruneImages>,
    ) -> Result<Response<pb::PrunedNode>, Status> {
        self.member(&request)?;
        let dry_run = request.into_inner().dry_run;
        Ok(Response::new(images::prune_own(&self.0, dry_run).await?))
    }

    async fn find_image(
        &self,
        request: Request<pb::RelayImage>,
    ) -> Result<Response<pb::RelayFoundImage>, Status> {
        self.member(&request)?;
        Ok(Response::new(images::find(&self.0, request.into_inner()).await?))
    }

    async fn read_image_ports(
        &self,
        request: Request<pb::RelayReadImagePorts>,
    ) -> Result<Response<pb::RelayImagePorts>, Status> {
        self.member(&request)?;
        Ok(Response::new(images::ports::read_own(&self.0, request.into_inner()).await?))
    }

    async fn send_image(
        &self,
        request: Request<pb::RelaySendImage>,
    ) -> Result<Response<Self::SendImageStream>, Status> {
        self.member(&request)?;
        Ok(images::send(&self.0, request.into_inner()).await?)
    }

    async fn fetch_image(
        &self,
        request: Request<pb::RelayFetchImage>,
    ) -> Result<Response<pb::RelayFetchedImage>, Status> {
        let membership = self.member(&request)?;
        images::accept(&self.0, &membership, request.into_inner()).await?;
        Ok(Response::new(pb::RelayFetchedImage {}))
    }

    async fn name_image(
        &self,
        request: Request<pb::RelayNameImage>,
    ) -> Result<Response<pb::RelayFetchedImage>, Status> {
        self.member(&request)?;
        images::add_name(&self.0, request.into_inner()).await?;
        Ok(Response::new(pb::RelayFetchedImage {}))
    }

    async fn images(
        &self,
        request: Request<pb::RelayImages>,
    ) -> Result<Response<pb::RelayImageList>, Status> {
        self.member(&request)?;
        let images = self.0.images()?.list().await?.into_iter().map(Into::into).collect();
        Ok(Response::new(pb::RelayImageList { images }))
    }

    async fn mesh(
        &self,
        request: Request<pb::RelayMesh>,
    ) -> Result<Response<pb::MeshStatus>, Status> {
        self.member(&request)?;
        Ok(Response::new(self.0.mesh.status().await?.into()))
    }

    async fn rotate_mesh_key(
        &self,
        request: Request<pb::RelayRotateMeshKey>,
    ) -> Result<Response<pb::MeshKeyRotation>, Status> {
        self.member(&request)?;
        let message = request.into_inner().actor.unwrap_or_default();
        let by = Actor::try_from(message).map_err(ApiError::from)?;
        tracing::info!(identity = %by.identity, uid = by.uid, "mesh key rotation for another node");
        Ok(Response::new(self.0.mesh.rotate_key(by).await?.into()))
    }
}
