//! Output of containers, merged over replicas.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use futures::{Stream, StreamExt as _, TryStreamExt as _, future::BoxFuture};
use jaco_model::{
    model::{DeploymentName, LogPosition, NodeName, ReplicaId, ServiceName, Timestamp},
    pb,
};
use serde::Serialize;
use tonic::Response;

use crate::{
    Client, Error,
    again::{Cursor, Opened, open_resumable},
    call::MAX_MESSAGE_BYTES,
    retry::Idempotent,
};

/// Selects log lines.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogQuery {
    /// The deployment. Needed unless there is a `replica`.
    pub deployment: Option<DeploymentName>,
    /// Only this service of it.
    pub service: Option<ServiceName>,
    /// Only this replica. Replaces the deployment and service.
    pub replica: Option<ReplicaId>,
    /// Keeps the stream open for new lines, also those of replicas that start later. Otherwise it ends after the present
    /// ones.
    pub follow: bool,
    /// Only lines after this time.
    pub since: Option<Timestamp>,
    /// Only the last lines of each replica, this many. 0 leaves out all present lines, which makes sense with `follow`.
    /// Replicas that start later are read from their first line. If the stream reconnects before a line of a replica was
    /// read, a limit above 0 applies to this replica again, so lines of the meantime can be missing.
    pub tail: Option<u32>,
}

/// One line of output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LogLine {
    /// The replica that wrote the line.
    pub replica: ReplicaId,
    /// The node of the replica.
    pub node: NodeName,
    /// Time of the line.
    pub at: Timestamp,
    /// True for standard error, false for standard output.
    pub stderr: bool,
    /// The text without its line end. Invalid UTF-8 is replaced.
    pub text: String,
}

/// Output that cannot be read at the moment. The other output is not affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LogGap {
    /// The replica. Absent when the whole node is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica: Option<ReplicaId>,
    /// The node.
    pub node: NodeName,
    /// The reason.
    pub message: String,
}

/// Lines and gaps that arrived together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogBatch {
    /// Lines, oldest first.
    pub lines: Vec<LogLine>,
    /// Output that is missing.
    pub gaps: Vec<LogGap>,
}

impl TryFrom<pb::LogBatch> for LogBatch {
    type Error = Error;
    fn try_from(b: pb::LogBatch) -> Result<Self, Error> {
        let line = |l: pb::LogLine| {
            Ok::<_, Error>(LogLine {
                replica: l.replica.parse().map_err(Error::answer)?,
                node: l.node.parse().map_err(Error::answer)?,
                at: Timestamp(l.at),
                stderr: l.stderr,
                text: String::from_utf8_lossy(&l.text).into_owned(),
            })
        };
        let gap = |g: pb::LogGap| {
            Ok::<_, Error>(LogGap {
                replica: Some(g.replica)
                    .filter(|replica| !replica.is_empty())
                    .map(|replica| replica.parse().map_err(Error::answer))
                    .transpose()?,
                node: g.node.parse().map_err(Error::answer)?,
                message: g.message,
            })
        };
        Ok(Self {
            lines: b.lines.into_iter().map(line).collect::<Result<_, _>>()?,
            gaps: b.gaps.into_iter().map(gap).collect::<Result<_, _>>()?,
        })
    }
}

/// The request, and how far the output of each replica was read.
struct LogCursor {
    request: pb::LogsRequest,
    read: BTreeMap<String, LogPosition>,
    /// The time at which the first stream began, by the clock of its node. Empty if the node has not reported it.
    began: Arc<OnceLock<u64>>,
}

impl LogCursor {
    /// Returns the request for the next stream.
    fn next_request(&self) -> pb::LogsRequest {
        let positions = self.read.iter().map(|(replica, position)| pb::LogPosition {
            replica: replica.clone(),
            generation: position.generation,
            at: position.at.0,
            lines: position.lines,
        });
        let request = pb::LogsRequest { after: positions.collect(), ..self.request.clone() };
        match (request.tail, self.began.get()) {
            // The lines of the meantime are not among those that the client has left out.
            (Some(0), Some(began)) => {
                pb::LogsRequest { since: request.since.max(*began), tail: None, ..request }
            }
            _ => request,
        }
    }
}

/// Reads the time at which the node began the stream.
fn read_start<T>(answer: &Response<T>) -> Option<u64> {
    answer.metadata().get(pb::LOG_START_HEADER)?.to_str().ok()?.parse().ok()
}

impl Cursor for LogCursor {
    type Item = pb::LogBatch;

    fn open(&self, client: Client) -> BoxFuture<'static, Result<Opened<pb::LogBatch>, Error>> {
        let request = self.next_request();
        let began = Arc::clone(&self.began);
        Box::pin(async move {
            let (start, stream) = client
                .call(Idempotent::Yes, &request, |c, r| async move {
                    let answer = pb::logs_client::LogsClient::new(c)
                        .max_decoding_message_size(MAX_MESSAGE_BYTES)
                        .stream(r)
                        .await?;
                    let start = read_start(&answer);
                    Ok(answer.map(|stream| (start, stream)))
                })
                .await?;
            if let Some(start) = start {
                // Has no effect for later streams, which continue the first one.
                let _ = began.set(start);
            }
            Ok(stream.map_err(Error::from).boxed())
        })
    }

    fn note(&mut self, batch: &pb::LogBatch) {
        for line in &batch.lines {
            let before = self.read.get(&line.replica).copied();
            let position = LogPosition::after(before, line.generation, Timestamp(line.at));
            self.read.insert(line.replica.clone(), position);
        }
    }
}

/// # Logs
impl Client {
    /// Streams output. With `follow`, the stream reconnects and continues where it was, without repeating or losing
    /// lines.
    ///
    /// # Errors
    /// `deployment_not_found`, `service_not_found`, `replica_not_found`.
    pub async fn logs(
        &self,
        query: &LogQuery,
    ) -> Result<impl Stream<Item = Result<LogBatch, Error>> + Send + Unpin + use<>, Error> {
        let request = pb::LogsRequest {
            deployment: query.deployment.as_ref().map(ToString::to_string).unwrap_or_default(),
            service: query.service.as_ref().map(ToString::to_string).unwrap_or_default(),
            replica: query.replica.as_ref().map(ToString::to_string).unwrap_or_default(),
            follow: query.follow,
            since: query.since.map_or(0, |t| t.0),
            tail: query.tail,
            after: Vec::new(),
        };
        let lines = LogCursor { request, read: BTreeMap::new(), began: Arc::default() };
        let batches = open_resumable(self.clone(), lines).await?;
        Ok(batches.map(|batch| batch.and_then(LogBatch::try_from)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_left_out_the_earlier_lines_continues_at_its_start() {
        let next = |tail, began: OnceLock<u64>| {
            let request = pb::LogsRequest { follow: true, tail, ..pb::LogsRequest::default() };
            let read = BTreeMap::new();
            let began = Arc::new(began);
            let request = LogCursor { request, read, began }.next_request();
            (request.since, request.tail)
        };
        assert_eq!(next(Some(0), OnceLock::new()), (0, Some(0)));
        assert_eq!(next(Some(0), OnceLock::from(70)), (70, None));
        assert_eq!(next(Some(5), OnceLock::from(70)), (0, Some(5)));
    }
}
