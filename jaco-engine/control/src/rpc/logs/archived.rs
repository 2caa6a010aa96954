//! Reads the lines that nodes have kept of removed containers.

use std::sync::Arc;

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use jaco_model::{
    model::Node,
    pb::{self, relay_client::RelayClient},
};
use jaco_state::state::State;
use tonic::Status;

use super::{
    LogSelector,
    outputs::{Item, OutputFailure, items},
};
use crate::rpc::Api;

/// Returns whether a node can be asked for its archive.
pub(super) fn has_archive(state: &State, node: &Node) -> bool {
    !state.is_down(&node.name)
}

pub(in crate::rpc) fn read_own(
    api: &Api,
    request: pb::LogsRequest,
) -> BoxStream<'static, Result<pb::RelayLines, Status>> {
    stream::iter(api.monitoring().map(|monitoring| monitoring.read_archive(request)))
        .flatten()
        .map(Ok)
        .boxed()
}

/// Opens the archive of each node, with its name, if a request has a time.
pub(super) fn open_all(
    api: &Arc<Api>,
    state: &State,
    selector: &LogSelector,
    request: &pb::LogsRequest,
) -> Vec<(String, BoxStream<'static, Item>)> {
    if request.since == 0 {
        return Vec::new();
    }
    let Some(row) = state.deployment(selector.deployment()) else { return Vec::new() };

    // An earlier deployment of this name may have been another team's.
    let request = pb::LogsRequest {
        deployment: row.name.to_string(),
        since: request.since.max(row.created_at.0),
        ..request.clone()
    };
    let open = |node: &Node| open_archive(api, state, node, request.clone());
    state.nodes().map(|node| (node.name.to_string(), open(node))).collect()
}

fn open_archive(
    api: &Api,
    state: &State,
    node: &Node,
    request: pb::LogsRequest,
) -> BoxStream<'static, Item> {
    let name = node.name.clone();
    let messages = if name == api.node {
        read_own(api, request)
    } else if has_archive(state, node) {
        let channel = api.peers.channel(node);
        let opening = async move {
            let response = RelayClient::new(channel?).archived_logs(request).await?;
            Ok::<_, Status>(response.into_inner())
        };
        stream::once(opening).try_flatten().boxed()
    } else if state.is_down(&name) {
        let failure = OutputFailure { whole_node: true, message: "it is down".to_owned() };
        return stream::iter([Item::Failed(failure)]).boxed();
    } else {
        // The node runs a version without an archive.
        return stream::empty().boxed();
    };

    let to_items = move |message| {
        stream::iter(items(&name, message).into_iter().chain([Item::Origin(String::new(), 0)]))
    };
    messages.flat_map(to_items).boxed()
}
