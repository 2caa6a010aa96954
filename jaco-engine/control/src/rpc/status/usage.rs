//! `Watch.Usage`: measures the resource usage of every node and its replicas.
//!
//! Each node measures itself on request, for one interval. For a node that does not answer in time, the report says so.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use jaco_model::{
    error::ApiError,
    model::{Node, NodeId},
    pb::{self, relay_client::RelayClient},
};
use tokio::sync::mpsc;
use tonic::Response;

use crate::{
    admission::VisibleDeployments,
    rpc::{
        Api, Measurement, Membership,
        nodes::ask::with_time_limit,
        relay::relayed,
        transport::stream::{Answers, Gone, answers},
    },
};

/// Default duration of a measurement.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for the answer of another node, in addition to the measurement.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of replicas in one message.
const MAX_ROWS: usize = 256;
/// Maximum number of reports that wait for the client.
const MAX_WAITING_REPORTS: usize = 16;

/// Returns the duration of a measurement.
pub(in crate::rpc) fn interval(request: &pb::UsageRequest) -> Duration {
    match request.interval {
        0 => DEFAULT_INTERVAL,
        millis => Duration::from_millis(millis.into()).clamp(MIN_INTERVAL, MAX_INTERVAL),
    }
}

/// Streams the report of this node alone.
pub(in crate::rpc) fn of_this_node(
    api: &Arc<Api>,
    membership: Arc<Membership>,
    interval: Duration,
) -> Response<Answers<pb::UsageReport>> {
    let here = Arc::clone(api);
    answers(api, move |reader| {
        Box::pin(async move {
            for report in measure(&here, &membership, interval).await {
                reader.send(report).await?;
            }
            Ok(())
        })
    })
}

/// Streams the reports of all nodes, each as soon as it is there, with the replicas that the caller may see.
pub(in crate::rpc) fn of_every_node(
    api: &Arc<Api>,
    membership: Arc<Membership>,
    interval: Duration,
    visible: VisibleDeployments,
) -> Response<Answers<pb::UsageReport>> {
    let here = Arc::clone(api);
    answers(api, move |reader| {
        Box::pin(async move {
            let nodes: Vec<_> = membership.state.newest().nodes().cloned().collect();
            let (sender, mut reports) = mpsc::channel(MAX_WAITING_REPORTS);
            let mut asking: FuturesUnordered<_> = nodes
                .iter()
                .map(|node| report(&here, &membership, node, interval, sender.clone()))
                .collect();
            drop(sender);
            let asked = async { while asking.next().await.is_some() {} };
            let sent = async {
                while let Some(mut report) = reports.recv().await {
                    report.replicas.retain(|row| visible.includes_part(&row.replica));
                    reader.send(report).await?;
                }
                Ok(())
            };
            tokio::select! {
                (sent, ()) = async { tokio::join!(sent, asked) } => sent,
                () = reader.gone() => Err(Gone),
            }
        })
    })
}

/// Sends the reports of one node: this one or another member.
async fn report(
    api: &Api,
    membership: &Membership,
    node: &Node,
    interval: Duration,
    sender: mpsc::Sender<pb::UsageReport>,
) {
    if node.id == membership.id {
        for report in measure(api, membership, interval).await {
            // If the client has disconnected, the rest is not needed.
            let _ = sender.send(report).await;
        }
        return;
    }
    let limit = interval + ANSWER_TIMEOUT;
    if let Err(error) = with_time_limit(limit, node, ask(api, node, interval, &sender)).await {
        let _ = sender.send(failed(membership, node, &error)).await;
    }
}

async fn ask(
    api: &Api,
    node: &Node,
    interval: Duration,
    sender: &mpsc::Sender<pb::UsageReport>,
) -> Result<(), ApiError> {
    let mut client = RelayClient::new(api.peers.channel(node)?);
    let interval = u32::try_from(interval.as_millis()).unwrap_or(0);
    let answer = client.usage(pb::UsageRequest { interval }).await;
    let mut reports = answer.map_err(|s| relayed(&node.name, s))?.into_inner();
    while let Some(report) = reports.message().await.map_err(|s| relayed(&node.name, s))? {
        let _ = sender.send(report).await;
    }
    Ok(())
}

fn failed(membership: &Membership, node: &Node, error: &ApiError) -> pb::UsageReport {
    pb::UsageReport {
        node: node.name.to_string(),
        assigned: membership.state.newest().load(node.id),
        error: Some(error.to_string()),
        ..pb::UsageReport::default()
    }
}

/// Measures this node and the replicas that have a container here.
async fn measure(api: &Api, membership: &Membership, interval: Duration) -> Vec<pb::UsageReport> {
    let state = membership.state.newest();
    let here: NodeId = membership.id;
    let assigned = state.load(here);
    let containers = state
        .replicas_on(here)
        .filter_map(|r| Some((r.id.clone(), r.observed.container.clone()?)))
        .collect();
    match api.containers.measure(interval, containers).await {
        Ok(measured) => pages(api, assigned, measured),
        Err(error) => vec![pb::UsageReport {
            node: api.node.to_string(),
            assigned,
            error: Some(error.to_string()),
            ..pb::UsageReport::default()
        }],
    }
}

/// Splits a measurement into messages that do not grow with the number of replicas.
fn pages(api: &Api, assigned: u32, measured: Measurement) -> Vec<pb::UsageReport> {
    let rows: Vec<_> = measured
        .replicas
        .into_iter()
        .map(|(replica, usage)| {
            let (usage, error) = match usage {
                Ok(usage) => (Some(usage.into()), None),
                Err(error) => (None, Some(error.to_string())),
            };
            pb::ReplicaMeasurement { replica: replica.to_string(), usage, error }
        })
        .collect();
    let page = |replicas: &[pb::ReplicaMeasurement], more| pb::UsageReport {
        node: api.node.to_string(),
        assigned,
        usage: Some(measured.node.into()),
        error: None,
        replicas: replicas.to_vec(),
        more,
    };
    let count = rows.chunks(MAX_ROWS).len().max(1);
    let mut pages: Vec<_> =
        rows.chunks(MAX_ROWS).enumerate().map(|(i, rows)| page(rows, i + 1 < count)).collect();
    if pages.is_empty() {
        pages.push(page(&[], false));
    }
    pages
}
