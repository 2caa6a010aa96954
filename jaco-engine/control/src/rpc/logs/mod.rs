//! `jaco.v1.Logs`.

pub(super) mod archived;
mod former;
mod merge;
mod order;
mod ordered;
mod outputs;
mod position;
mod quota;

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt as _, stream::BoxStream};
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{DeploymentName, LogPosition, Replica, ReplicaId, ServiceName, Timestamp},
    pb::{self, logs_server},
};
use jaco_state::{state::State, summary};
use tonic::{Request, Response, Status};

use self::{
    former::read_former, merge::LogMerger, ordered::OrderedLogs, outputs::Outputs,
    position::oldest_line,
};
use super::{
    Api,
    transport::{
        gate::caller,
        stream::{Answers, Gone, StreamClient, answers},
    },
};
use crate::admission;

/// Maximum number of lines in one message.
const MAX_LINES: usize = 256;

/// A line of a container's output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaLogLine {
    /// Time at which the engine received it.
    pub at: Timestamp,
    /// True if it came from standard error.
    pub stderr: bool,
    /// The text without the line break.
    pub text: Vec<u8>,
}

/// Selects lines of a container's output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaLogQuery {
    /// True if the stream continues with later lines.
    pub follow: bool,
    /// Time of the oldest line to read.
    pub since: Option<Timestamp>,
    /// Maximum number of lines, counted from the end.
    pub tail: Option<u32>,
}

/// Lines of one container. The last item can be the reason why there are no more.
pub type ReplicaOutput = BoxStream<'static, Result<ReplicaLogLine, String>>;

/// Reads the output of this node's containers.
pub trait LogSource: Send + Sync {
    /// Returns the output of one container, by its id in the engine. Errors are items of the stream, so that one
    /// container never fails the others.
    fn open(&self, container: &str, query: ReplicaLogQuery) -> ReplicaOutput;
}

/// Streams the merged output of containers.
pub(crate) struct LogService(pub(crate) Arc<Api>, pub(crate) Arc<quota::FollowQuota>);

#[tonic::async_trait]
impl logs_server::Logs for LogService {
    type StreamStream = Answers<pb::LogBatch>;

    async fn stream(
        &self,
        request: Request<pb::LogsRequest>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        let began = self.0.clock.now();
        let (membership, state) = self.0.state()?;
        let selector = LogSelector::parse(&message)?;
        admission::permit_read(&who, selector.deployment())?;
        let has_existed = || {
            state.deployment(selector.deployment()).is_some()
                && state.events_after(0).any(|event| selector.includes(&event.replica))
        };
        selector.check(&state).or_else(|error| {
            if message.since > 0 && has_existed() { Ok(()) } else { Err(error) }
        })?;
        let archives = archived::open_all(&self.0, &state, &selector, &message);
        let query = ReplicaLogQuery {
            follow: message.follow,
            since: oldest_line(message.since, began),
            tail: message.tail,
        };
        let outputs = Outputs {
            here: membership.id,
            source: Arc::clone(&self.0.logs),
            peers: Arc::clone(&self.0.peers),
            actor: membership.actor(&who),
            quota: Arc::clone(&self.1),
        };
        let after = positions(message.after)?;
        let former = read_former(&state, &selector, query, &after, &membership.keyring);
        if !query.follow {
            let present = OrderedLogs::open(&state, &outputs, &selector, query, &after);
            return Ok(answers(&self.0, |reader| {
                Box::pin(async move {
                    send_former(former, &reader).await?;
                    present.with_archives(archives).run(&reader).await
                })
            }));
        }
        let state = membership.state.subscribe();
        let merge = LogMerger::new(state, outputs, selector, query, after, began);
        let mut answer = answers(&self.0, |reader| {
            Box::pin(async move {
                send_former(former, &reader).await?;
                OrderedLogs::default().with_archives(archives).run(&reader).await?;
                merge.run(reader).await
            })
        });
        answer.metadata_mut().insert(pb::LOG_START_HEADER, began.0.into());
        Ok(answer)
    }
}

/// Sends the last lines of containers that are gone, if there are any.
async fn send_former(
    former: pb::LogBatch,
    reader: &StreamClient<pb::LogBatch>,
) -> Result<(), Gone> {
    if former.lines.is_empty() { Ok(()) } else { reader.send(former).await }
}

fn positions(messages: Vec<pb::LogPosition>) -> Result<BTreeMap<ReplicaId, LogPosition>, ApiError> {
    let position = |message: pb::LogPosition| {
        let replica = parse("replica", &message.replica)?;
        let pb::LogPosition { generation, at, lines, .. } = message;
        Ok((replica, LogPosition { generation, at: Timestamp(at), lines }))
    };
    messages.into_iter().map(position).collect()
}

/// Returns the query of another node.
pub(super) fn query_of(message: &pb::RelayLogs, now: Timestamp) -> ReplicaLogQuery {
    ReplicaLogQuery {
        follow: message.follow,
        since: oldest_line(message.since, now),
        tail: message.tail,
    }
}

/// Streams the output of one container of this node to another node.
pub(super) fn lines(
    api: &Arc<Api>,
    container: &str,
    query: ReplicaLogQuery,
) -> Response<Answers<pb::RelayLines>> {
    let mut output = api.logs.open(container, query).ready_chunks(MAX_LINES);
    answers(api, |reader| {
        Box::pin(async move {
            reader.send(pb::RelayLines::default()).await?;
            loop {
                let chunk = tokio::select! {
                    chunk = output.next() => chunk,
                    () = reader.gone() => return Err(Gone),
                };
                let Some(chunk) = chunk else { return Ok(()) };
                let mut message = pb::RelayLines::default();
                for line in chunk {
                    match line {
                        Ok(ReplicaLogLine { at, stderr, text }) => message
                            .lines
                            .push(pb::LogLine { at: at.0, stderr, text, ..pb::LogLine::default() }),
                        Err(why) => message.gap = Some(why),
                    }
                }
                reader.send(message).await?;
            }
        })
    })
}

/// Selects the replicas whose output is read.
#[derive(Debug)]
enum LogSelector {
    Replica(ReplicaId),
    Service(DeploymentName, Option<ServiceName>),
}

impl LogSelector {
    fn parse(message: &pb::LogsRequest) -> Result<Self, ApiError> {
        if !message.replica.is_empty() {
            return Ok(Self::Replica(parse("replica", &message.replica)?));
        }
        let deployment = parse("deployment", &message.deployment)?;
        let service = match message.service.as_str() {
            "" => None,
            name => Some(parse("service", name)?),
        };
        Ok(Self::Service(deployment, service))
    }

    fn deployment(&self) -> &DeploymentName {
        match self {
            Self::Replica(id) => &id.deployment,
            Self::Service(deployment, _) => deployment,
        }
    }

    fn check(&self, state: &State) -> Result<(), ApiError> {
        let missing = |code, message| Err(ApiError::new(code, message));
        match self {
            Self::Replica(id)
                if state.replica(id).is_none() && state.failed_replica(id).is_none() =>
            {
                Err(summary::missing_replica(state, id))
            }
            Self::Service(deployment, _) if state.deployment(deployment).is_none() => missing(
                ErrorCode::DeploymentNotFound,
                format!("there is no deployment {deployment}"),
            ),
            Self::Service(deployment, Some(service))
                if state.active_service(deployment, service).is_none()
                    && self.replicas(state).is_empty()
                    && self.former_replicas(state).next().is_none() =>
            {
                missing(
                    ErrorCode::ServiceNotFound,
                    format!("deployment {deployment} has no service {service}"),
                )
            }
            _ => Ok(()),
        }
    }

    /// Returns the last states of failed containers that are gone.
    fn former_replicas<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a Replica> {
        state
            .failed_replicas_of(self.deployment())
            .map(|replica| &**replica)
            .filter(|replica| self.includes(&replica.id))
    }

    fn includes(&self, replica: &ReplicaId) -> bool {
        match self {
            Self::Replica(id) => replica == id,
            Self::Service(deployment, service) => {
                replica.deployment == *deployment
                    && service.iter().all(|service| replica.belongs_to(service))
            }
        }
    }

    fn replicas(&self, state: &State) -> Vec<Arc<Replica>> {
        let has_log = |replica: &&Arc<Replica>| {
            state.task(&replica.id).is_none_or(|task| task.is_manual_run || !task.is_attached)
        };
        match self {
            Self::Replica(id) => state.replica(id).cloned().into_iter().collect(),
            Self::Service(deployment, None) => {
                state.replicas_of(deployment).filter(has_log).cloned().collect()
            }
            Self::Service(deployment, Some(service)) => {
                let tasks = state.tasks_of(deployment).filter(|(_, task)| task.service == *service);
                let tasks = tasks.map(|(replica, _)| replica).filter(has_log);
                state.replicas_of_service(deployment, service).chain(tasks).cloned().collect()
            }
        }
    }
}
