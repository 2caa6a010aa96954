//! Reads the status of deployments and replicas, once or as a stream of changes.

use futures::{Stream, StreamExt as _, TryStreamExt as _, future::BoxFuture};
use jaco_model::{
    model::{
        CertificateSummary, DeploymentName, DeploymentStatus, ReplicaEvent, ReplicaId,
        ReplicaStatus, ServiceName,
    },
    pb,
};
use tonic::transport::Channel;

use crate::{
    Client, Error, StatusView,
    again::{Cursor, Opened, open_resumable},
    call::MAX_MESSAGE_BYTES,
    retry::Idempotent,
};

/// Selects status rows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatusQuery {
    /// Only this deployment.
    pub deployment: Option<DeploymentName>,
    /// Only this service of it.
    pub service: Option<ServiceName>,
    /// Reads the latest committed state from the leader instead of the state that the answering node has applied.
    pub consistent: bool,
}

/// Selects events.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EventQuery {
    /// Only events of this deployment.
    pub deployment: Option<DeploymentName>,
    /// Keeps the stream open for new events.
    pub follow: bool,
}

/// A part of the status rows or of their changes. [`StatusView`] combines the batches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatusBatch {
    /// New or changed deployments.
    pub deployments: Vec<DeploymentStatus>,
    /// New or changed replicas.
    pub replicas: Vec<ReplicaStatus>,
    /// Names of deleted deployments.
    pub removed_deployments: Vec<DeploymentName>,
    /// Ids of removed replicas.
    pub removed_replicas: Vec<ReplicaId>,
    /// New or changed certificates.
    pub certificates: Vec<CertificateSummary>,
    /// Domains of removed certificates.
    pub removed_certificates: Vec<String>,
    /// True for the last batch of a round: everything up to `index` has been sent.
    pub synced: bool,
    /// Log index of the rows.
    pub index: u64,
    /// True when the answering node has no leader, so the rows may be old.
    pub stale: bool,
}

impl TryFrom<pb::StatusBatch> for StatusBatch {
    type Error = Error;
    fn try_from(b: pb::StatusBatch) -> Result<Self, Error> {
        fn all<A, B>(rows: Vec<A>) -> Result<Vec<B>, Error>
        where
            B: TryFrom<A, Error: std::error::Error + Send + Sync + 'static>,
        {
            rows.into_iter().map(|r| r.try_into().map_err(Error::answer)).collect()
        }
        fn names<B>(names: &[String]) -> Result<Vec<B>, Error>
        where
            B: std::str::FromStr<Err: std::error::Error + Send + Sync + 'static>,
        {
            names.iter().map(|n| n.parse().map_err(Error::answer)).collect()
        }
        Ok(Self {
            deployments: all(b.deployments)?,
            replicas: all(b.replicas)?,
            removed_deployments: names(&b.removed_deployments)?,
            removed_replicas: names(&b.removed_replicas)?,
            certificates: all(b.certificates)?,
            removed_certificates: b.removed_certificates,
            synced: b.synced,
            index: b.index,
            stale: b.stale,
        })
    }
}

fn service(channel: Channel) -> pb::watch_client::WatchClient<Channel> {
    pb::watch_client::WatchClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

fn request_of(query: &StatusQuery) -> pb::StatusRequest {
    pb::StatusRequest {
        deployment: query.deployment.as_ref().map(ToString::to_string).unwrap_or_default(),
        service: query.service.as_ref().map(ToString::to_string).unwrap_or_default(),
        consistent: query.consistent,
        ..pb::StatusRequest::default()
    }
}

/// Resumes behind the last event that was read.
struct EventCursor(pb::EventsRequest);

impl Cursor for EventCursor {
    type Item = ReplicaEvent;
    fn open(&self, client: Client) -> BoxFuture<'static, Result<Opened<ReplicaEvent>, Error>> {
        let request = self.0.clone();
        Box::pin(async move {
            let stream = client
                .call(Idempotent::Yes, &request, |c, r| async move { service(c).events(r).await })
                .await?;
            Ok(stream.map(|event| event?.try_into().map_err(Error::answer)).boxed())
        })
    }
    fn note(&mut self, event: &ReplicaEvent) {
        self.0.after = event.sequence;
    }
}

/// # Status and events
impl Client {
    async fn status_batches(
        &self,
        request: pb::StatusRequest,
    ) -> Result<impl Stream<Item = Result<StatusBatch, Error>> + Send + Unpin + use<>, Error> {
        let stream = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).status(r).await })
            .await?;
        Ok(stream.map(|batch| batch.map_err(Error::from).and_then(StatusBatch::try_from)))
    }

    /// Returns the present status.
    ///
    /// # Errors
    /// `deployment_not_found` when the deployment does not exist.
    pub async fn status(&self, query: &StatusQuery) -> Result<StatusView, Error> {
        self.read_status(request_of(query)).await
    }

    /// Returns the latest committed status, once the nodes have reported which ports they cannot open.
    pub(crate) async fn status_with_ports(&self, query: &StatusQuery) -> Result<StatusView, Error> {
        let request =
            pb::StatusRequest { consistent: true, ports_reported: true, ..request_of(query) };
        self.read_status(request).await
    }

    async fn read_status(&self, request: pb::StatusRequest) -> Result<StatusView, Error> {
        let mut batches = self.status_batches(request).await?;
        let mut view = StatusView::default();
        while let Some(batch) = batches.try_next().await? {
            view.apply(batch);
        }
        Ok(view)
    }

    /// Streams the status and every change. [`StatusView`] combines the batches. The stream ends only with an error.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn watch(
        &self,
        query: &StatusQuery,
    ) -> Result<impl Stream<Item = Result<StatusBatch, Error>> + Send + Unpin + use<>, Error> {
        self.status_batches(pb::StatusRequest { follow: true, ..request_of(query) }).await
    }

    /// Streams state transitions of replicas, oldest first. With `follow`, the stream reconnects and continues where it
    /// was.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn events(
        &self,
        query: &EventQuery,
    ) -> Result<impl Stream<Item = Result<ReplicaEvent, Error>> + Send + Unpin + use<>, Error> {
        let events = EventCursor(pb::EventsRequest {
            deployment: query.deployment.as_ref().map(ToString::to_string).unwrap_or_default(),
            follow: query.follow,
            after: 0,
        });
        open_resumable(self.clone(), events).await
    }

    /// Returns a replica with its last log lines.
    ///
    /// # Errors
    /// `replica_not_found`.
    pub async fn replica(&self, id: &ReplicaId) -> Result<ReplicaStatus, Error> {
        let request = pb::ReplicaRequest { id: id.to_string() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).replica(r).await })
            .await?
            .try_into()
            .map_err(Error::answer)
    }
}
