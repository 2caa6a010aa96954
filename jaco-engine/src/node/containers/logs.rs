//! Reads the logs of this node's containers, for the API.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use jaco_control::rpc::{LogSource, ReplicaLogLine, ReplicaLogQuery, ReplicaOutput};
use jaco_runtime::container::{self, ContainerRuntime};

/// Reads logs from the container engine.
pub(crate) struct EngineLogs(pub(crate) Arc<dyn ContainerRuntime>);

impl LogSource for EngineLogs {
    fn open(&self, container: &str, query: ReplicaLogQuery) -> ReplicaOutput {
        let runtime = Arc::clone(&self.0);
        let id = container.to_owned();
        let query = container::ContainerLogQuery {
            follow: query.follow,
            since: query.since,
            tail: query.tail,
        };
        let lines = async move { runtime.logs(&id, &query).await };
        futures::stream::once(lines)
            .try_flatten()
            .map(|line| match line {
                Ok(line) => Ok(ReplicaLogLine {
                    at: line.at,
                    stderr: line.stderr,
                    text: line.text.into_bytes(),
                }),
                Err(error) => Err(error.to_string()),
            })
            .boxed()
    }
}
