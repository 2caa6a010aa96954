//! `jaco.v1.Watch`.

pub(super) mod outdated;
pub(super) mod rows;
pub(super) mod usage;

use std::sync::Arc;

use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{ReplicaEvent, ReplicaId},
    pb::{self, watch_server},
};
use jaco_raft::watch::StateWatch;
use jaco_state::{seal, state::State, summary};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tonic::{Request, Response, Status};

use super::LocalView;
use super::{
    Api,
    deployments::port_reports::wait_for_port_reports,
    routes::headers::HeaderView,
    transport::{
        gate::caller,
        stream::{Answers, Gone, StreamClient, answers},
    },
};
use crate::{
    admission::{VisibleDeployments, permit_read},
    control::Lease,
};
use rows::{Changes, RowSelection};

/// Delay after a change before it is sent, so that a burst becomes one update.
const UPDATE_DELAY: std::time::Duration = std::time::Duration::from_millis(50);

/// Shows deployments and replicas, and follows their changes.
pub(crate) struct WatchService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl watch_server::Watch for WatchService {
    type StatusStream = Answers<pb::StatusBatch>;
    type EventsStream = Answers<pb::ReplicaEvent>;
    type UsageStream = Answers<pb::UsageReport>;

    async fn status(
        &self,
        request: Request<pb::StatusRequest>,
    ) -> Result<Response<Self::StatusStream>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        let scope = RowSelection::parse(&message.deployment, &message.service)?.visible_to(&who)?;
        let membership = self.0.membership()?;
        let mut state = membership.state.subscribe();
        if message.consistent {
            let index = membership.raft.read_index().await?;
            state.wait_for_index(index).await.map_err(|_| stopped())?;
        }
        if message.ports_reported {
            wait_for_port_reports(&self.0, &membership, &message.deployment).await;
        }
        scope.check(&state.newest())?;
        let staleness =
            StalenessCheck { raft: membership.raft.status(), lease: membership.lease.subscribe() };
        let headers = HeaderView::new(&who, &membership.keyring);
        let state = membership.subscribe_to_local_view();
        let follower = StatusFollower { state, staleness, scope, headers, follow: message.follow };
        Ok(answers(&self.0, |reader| Box::pin(follower.run(reader))))
    }

    async fn events(
        &self,
        request: Request<pb::EventsRequest>,
    ) -> Result<Response<Self::EventsStream>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        let scope = RowSelection::parse(&message.deployment, "")?.visible_to(&who)?;
        let state = self.0.membership()?.state.subscribe();
        if !message.follow {
            scope.check(&state.newest())?;
        }
        let filter = EventFilter { scope, follow: message.follow, after: message.after };
        Ok(answers(&self.0, move |reader| Box::pin(events(state, filter, reader))))
    }

    async fn usage(
        &self,
        request: Request<pb::UsageRequest>,
    ) -> Result<Response<Self::UsageStream>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let interval = usage::interval(&request.into_inner());
        Ok(usage::of_every_node(&self.0, self.0.membership()?, interval, visible))
    }

    async fn replica(
        &self,
        request: Request<pb::ReplicaRequest>,
    ) -> Result<Response<pb::ReplicaStatus>, Status> {
        let who = caller(&request)?;
        let id: ReplicaId = parse("id", &request.into_inner().id).map_err(ApiError::from)?;
        permit_read(&who, &id.deployment)?;
        let membership = self.0.membership()?;
        let state = membership.subscribe_to_local_view().newest();
        // The last state of its failed container, if the container no longer exists.
        let former = state.failed_replica(&id);
        let replica = state.replica(&id).or(former);
        let replica = replica.ok_or_else(|| summary::missing_replica(&state, &id))?;
        let mut status = summary::replica(&state, replica);
        let output = replica.log_tail.as_ref().or_else(|| former?.log_tail.as_ref());
        if let Some(sealed) = output {
            let opened = membership.keyring.open(seal::LOG_TAIL, sealed).map_err(|e| {
                ApiError::new(ErrorCode::Internal, format!("the log tail cannot be opened: {e}"))
            })?;
            let text = String::from_utf8_lossy(&opened);
            status.log_tail = text.lines().map(str::to_owned).collect();
        }
        Ok(Response::new(status.into()))
    }
}

/// Detects whether this node's state may be out of date: the node has not heard for a while from a leader that a
/// majority follows.
struct StalenessCheck {
    raft: watch::Receiver<jaco_raft::raft::RaftStatus>,
    lease: watch::Receiver<Lease>,
}

impl StalenessCheck {
    fn is_stale(&mut self) -> bool {
        let raft = self.raft.borrow_and_update();
        let over = Instant::now() >= self.lease.borrow_and_update().fence_at();
        raft.leader.is_none() || (over && !raft.is_leader)
    }

    /// Waits until the result of [`Self::is_stale`] differs from `stale`.
    async fn changed(&mut self, stale: bool) -> Result<(), Gone> {
        while self.is_stale() == stale {
            let end = self.lease.borrow().fence_at();
            let ends =
                async { if stale { std::future::pending().await } else { sleep_until(end).await } };
            tokio::select! {
                changed = self.raft.changed() => changed.map_err(|_| Gone)?,
                Ok(()) = self.lease.changed() => {}
                () = ends => {}
            }
        }
        Ok(())
    }
}

struct StatusFollower {
    state: LocalView,
    staleness: StalenessCheck,
    headers: HeaderView,
    scope: RowSelection,
    follow: bool,
}

impl StatusFollower {
    async fn run(mut self, reader: StreamClient<pb::StatusBatch>) -> Result<(), Gone> {
        let mut sent = Arc::<State>::default();
        loop {
            let newest = self.state.newest();
            for batch in
                Changes::between(&sent, &newest, &self.scope).with_headers(&self.headers).batches()
            {
                reader.send(batch).await?;
            }
            let stale = self.staleness.is_stale();
            let index = newest.index();
            let end = pb::StatusBatch { synced: true, index, stale, ..pb::StatusBatch::default() };
            reader.send(end).await?;
            sent = newest;
            if !self.follow {
                return Ok(());
            }
            tokio::select! {
                changed = self.state.changed() => {
                    changed.map_err(|_| Gone)?;
                    tokio::time::sleep(UPDATE_DELAY).await;
                }
                changed = self.staleness.changed(stale) => changed?,
                () = reader.gone() => return Err(Gone),
            }
        }
    }
}

/// Selects events.
struct EventFilter {
    scope: RowSelection,
    follow: bool,
    /// Only those with a higher sequence.
    after: u64,
}

async fn events(
    mut watch: StateWatch,
    filter: EventFilter,
    reader: StreamClient<pb::ReplicaEvent>,
) -> Result<(), Gone> {
    let mut last = filter.after;
    loop {
        let state = watch.newest();
        for event in state.events_after(last) {
            last = event.sequence;
            if filter.scope.includes(&event.replica) {
                reader.send(ReplicaEvent::clone(event).into()).await?;
            }
        }
        if !filter.follow {
            return Ok(());
        }
        tokio::select! {
            changed = watch.changed() => drop(changed.map_err(|_| Gone)?),
            () = reader.gone() => return Err(Gone),
        }
    }
}

fn stopped() -> ApiError {
    ApiError::new(ErrorCode::NoLeader, "this node is shutting down")
}
