//! Reads the output of a container: on this node, or from the node that runs it.

use std::sync::Arc;

use futures::{StreamExt as _, stream, stream::BoxStream};
use jaco_model::{
    error::ErrorCode,
    model::{Actor, Node, NodeId, NodeName, Replica, Timestamp},
    pb::{self, relay_client::RelayClient},
};
use tonic::Status;

use super::{
    super::relay::{Peers, header, relayed},
    LogSource, ReplicaLogLine, ReplicaLogQuery,
    quota::{FollowQuota, MAX_FOLLOWED},
};

/// An item of one container's output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Item {
    /// The replica and the generation of the next lines of an archive.
    Origin(String, u64),
    /// Its node answers.
    Opened,
    Line(ReplicaLogLine),
    /// The reason why there is no more output for now.
    Failed(OutputFailure),
    /// This run of the container writes nothing more.
    End,
}

/// The reason why output cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OutputFailure {
    /// True if the node is unreachable, so that none of its containers can be read.
    pub(super) whole_node: bool,
    pub(super) message: String,
}

/// Opens the output of containers.
pub(super) struct Outputs {
    pub(super) here: NodeId,
    pub(super) source: Arc<dyn LogSource>,
    pub(super) peers: Arc<dyn Peers>,
    /// The operator who reads it.
    pub(super) actor: Actor,
    pub(super) quota: Arc<FollowQuota>,
}

impl Outputs {
    /// Opens the output of a replica's container. `node` is `None` when it is no longer a member.
    pub(super) fn open(
        &self,
        replica: &Replica,
        node: Option<&Node>,
        container: &str,
        query: ReplicaLogQuery,
    ) -> BoxStream<'static, Item> {
        let permit = query.follow.then(|| self.quota.take(&self.actor.identity, replica.node));
        let items = if matches!(permit, Some(None)) {
            let identity = &self.actor.identity;
            failed(
                false,
                format!(
                    "{identity} already follows {MAX_FOLLOWED} containers of this node; \
                     end some of its `jaco logs -f`"
                ),
            )
        } else if replica.node == self.here {
            self.source.open(container, query).map(to_item).boxed()
        } else {
            match node {
                Some(node) => self.open_remote(replica, node, container, query),
                None => failed(true, "it is no longer a member of the cluster".to_owned()),
            }
        };
        items
            .chain(stream::once(async move {
                drop(permit);
                Item::End
            }))
            .boxed()
    }

    fn open_remote(
        &self,
        replica: &Replica,
        node: &Node,
        container: &str,
        query: ReplicaLogQuery,
    ) -> BoxStream<'static, Item> {
        let channel = match self.peers.channel(node) {
            Ok(channel) => channel,
            Err(error) => return failed(true, error.message),
        };
        let request = pb::RelayLogs {
            header: Some(header(&self.actor, &replica.id, container)),
            follow: query.follow,
            since: query.since.map_or(0, |at| at.0),
            tail: query.tail,
        };
        let name = node.name.clone();
        let opened = async move {
            match RelayClient::new(channel).logs(request).await {
                Ok(answer) => answer
                    .into_inner()
                    .flat_map(move |message| stream::iter(items(&name, message)))
                    .boxed(),
                Err(status) => stream::iter([of_status(&name, status)]).boxed(),
            }
        };
        stream::once(opened).flatten().boxed()
    }
}

fn to_item(line: Result<ReplicaLogLine, String>) -> Item {
    match line {
        Ok(line) => Item::Line(line),
        Err(message) => Item::Failed(OutputFailure { whole_node: false, message }),
    }
}

fn failed(whole_node: bool, message: String) -> BoxStream<'static, Item> {
    stream::iter([Item::Failed(OutputFailure { whole_node, message })]).boxed()
}

fn of_status(node: &NodeName, status: Status) -> Item {
    let error = relayed(node, status);
    let whole_node = matches!(error.code, ErrorCode::NodeUnreachable | ErrorCode::NoLeader);
    Item::Failed(OutputFailure { whole_node, message: error.message })
}

pub(super) fn items(node: &NodeName, message: Result<pb::RelayLines, Status>) -> Vec<Item> {
    let message = match message {
        Ok(message) => message,
        Err(status) => return vec![of_status(node, status)],
    };
    let lines = message.lines.into_iter().flat_map(|line| {
        let origin =
            (!line.replica.is_empty()).then_some(Item::Origin(line.replica, line.generation));
        origin.into_iter().chain([Item::Line(ReplicaLogLine {
            at: Timestamp(line.at),
            stderr: line.stderr,
            text: line.text,
        })])
    });
    let gap =
        message.gap.map(|why| Item::Failed(OutputFailure { whole_node: false, message: why }));
    std::iter::once(Item::Opened).chain(lines).chain(gap).collect()
}
