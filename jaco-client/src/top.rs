//! Measures the resource usage of nodes and replicas.

use std::time::Duration;

use futures::TryStreamExt as _;
use jaco_model::{
    model::{NodeName, NodeUsage, ReplicaId, ReplicaUsage},
    pb,
};
use serde::Serialize;

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, retry::Idempotent};

/// Present resource usage of nodes and replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Top {
    /// All nodes, sorted by name.
    pub nodes: Vec<NodeTop>,
    /// All replicas with a container on a node that answered, sorted by id.
    pub replicas: Vec<ReplicaTop>,
}

/// Resource usage of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeTop {
    /// The node.
    pub node: NodeName,
    /// Number of replicas that are assigned to the node.
    pub replicas: u32,
    /// The usage. Absent when it was not measured.
    #[serde(flatten)]
    pub usage: Option<NodeUsage>,
    /// The reason why it was not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Resource usage of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ReplicaTop {
    /// The replica.
    pub replica: ReplicaId,
    /// Its node.
    pub node: NodeName,
    /// The usage. Absent when it was not measured.
    #[serde(flatten)]
    pub usage: Option<ReplicaUsage>,
    /// The reason why it was not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl Top {
    fn add(&mut self, report: pb::UsageReport) -> Result<(), Error> {
        let node: NodeName = report.node.parse().map_err(Error::answer)?;
        for measured in report.replicas {
            self.replicas.push(ReplicaTop {
                replica: measured.replica.parse().map_err(Error::answer)?,
                node: node.clone(),
                usage: measured.usage.map(Into::into),
                error: measured.error,
            });
        }
        // The last page of a node has the usage of the node itself.
        if !report.more {
            self.nodes.push(NodeTop {
                node,
                replicas: report.assigned,
                usage: report.usage.map(Into::into),
                error: report.error,
            });
        }
        Ok(())
    }
}

/// # Resource usage
impl Client {
    /// Measures every node and its replicas for the time of `interval`. A node that does not answer has a row that says
    /// so.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn top(&self, interval: Duration) -> Result<Top, Error> {
        let interval = u32::try_from(interval.as_millis()).unwrap_or(u32::MAX);
        let reports = self
            .call(Idempotent::Yes, &pb::UsageRequest { interval }, |c, r| async move {
                pb::watch_client::WatchClient::new(c)
                    .max_decoding_message_size(MAX_MESSAGE_BYTES)
                    .usage(r)
                    .await
            })
            .await?;
        let mut top = reports
            .map_err(Error::from)
            .try_fold(Top::default(), |mut top, report| async {
                top.add(report)?;
                Ok(top)
            })
            .await?;
        top.nodes.sort_by(|a, b| a.node.cmp(&b.node));
        top.replicas.sort_by(|a, b| a.replica.cmp(&b.replica));
        Ok(top)
    }
}
