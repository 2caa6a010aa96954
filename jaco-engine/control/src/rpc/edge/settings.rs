//! Tries a floating address or a DNS name on the nodes before it becomes a setting.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_model::{
    convert::parse_all,
    error::{ApiError, ErrorCode},
    model::{EdgeSettings, Node, NodeCondition, units},
    pb::{self, relay_client::RelayClient},
};
use jaco_state::{
    edge::{
        SteadyTimes,
        records::{list_addresses, list_equipped, plan_records},
    },
    state::State,
};

use super::{survey_address, sync_records};
use crate::rpc::{Api, nodes::ask::with_time_limit, relay::relayed};

/// The time limit of a node for each of the two steps: the check and the first change.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(13);
const PROVIDER_HINT: &str =
    "check the name, and `acme_dns` in jacod.yaml on every node; a change there needs a restart";

fn refuse(message: String, hint: &str) -> ApiError {
    ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint)
}

/// Checks that a new value works. For a DNS name, that includes writing its first records.
pub(in crate::rpc) async fn prove_setting(
    api: &Api,
    state: &State,
    key: &str,
    value: &str,
) -> Result<(), ApiError> {
    let current = &state.edge().settings;
    let next = current.with(key, value);
    let next = next.map_err(|e| ApiError::new(ErrorCode::ValidationFailed, e.to_string()))?;

    if next.floating_address != current.floating_address
        && let Some(address) = next.floating_address
    {
        prove_address(api, state, address).await?;
    }
    if next.dns_name != current.dns_name
        && let Some(name) = &next.dns_name
    {
        prove_name(api, state, name).await?;
    }
    Ok(())
}

async fn prove_address(api: &Api, state: &State, address: IpAddr) -> Result<(), ApiError> {
    let unusable = |why: &str| {
        let hint = "choose a free address in the nodes' network, outside of its DHCP range; \
                    a provider's floating IP needs a working `floating_address_hook` in jacod.yaml";
        refuse(format!("{address} cannot be the floating address: {why}"), hint)
    };
    // A node that is down would not answer a probe.
    if let Some(owner) = state.nodes().find(|node| node.facts.api_addr.ip() == address) {
        return Err(unusable(&format!("it is the address of {}", owner.name)));
    }

    let ask = async |node: &Node| {
        let request = pb::RelaySurveyAddress { address: address.to_string() };
        if node.name == api.node {
            return survey_address(api, &request).await;
        }
        let response = RelayClient::new(api.peers.channel(node)?).survey_address(request).await;
        Ok(response.map_err(|status| relayed(&node.name, status))?.into_inner())
    };
    let nodes = list_running(state.servers());
    let calls = Vec::from_iter(nodes.iter().map(|n| with_time_limit(TRIAL_TIMEOUT, n, ask(n))));
    let surveys = collect_results(&nodes, join_all(calls).await).map_err(|why| unusable(&why))?;

    // The setting may have been cleared a moment ago.
    let is_ours = surveys.iter().any(|(_, survey)| survey.is_held);
    if !is_ours && let Some(rival) = surveys.iter().find_map(|(_, survey)| survey.rival.as_ref()) {
        return Err(unusable(&format!("it is in use by the machine with the MAC address {rival}")));
    }
    if surveys.iter().all(|(_, survey)| survey.obstacle.is_some()) {
        let (node, survey) = &surveys[0];
        return Err(unusable(&format!(
            "no node can hold it; {}: {}",
            node.name,
            survey.obstacle()
        )));
    }
    Ok(())
}

async fn prove_name(api: &Api, state: &State, name: &str) -> Result<(), ApiError> {
    let unusable = |why: &str| refuse(format!("cannot publish {name}: {why}"), PROVIDER_HINT);
    let nodes = list_running(list_equipped(state));
    if nodes.is_empty() {
        return Err(unusable("no running node has a DNS provider"));
    }
    let Some(wanted) = plan_records(state, &SteadyTimes::new()) else {
        let message = format!("cannot publish {name}: no node may take traffic");
        return Err(refuse(message, "`jaco node list` shows which nodes are down or drained"));
    };

    // Every node's credentials are checked before anything is written.
    let calls = Vec::from_iter(nodes.iter().map(|node| call_provider(api, node, name, None)));
    let found = collect_results(&nodes, join_all(calls).await).map_err(|why| unusable(&why))?;
    let (node, existing) = &found[0];
    refuse_foreign_records(state, name, existing)?;

    let written = call_provider(api, node, name, Some(&wanted)).await;
    written.map_err(|error| unusable(&format!("{}: {}", node.name, error.message)))?;
    Ok(())
}

/// Refuses a name that leads to other machines, because a typo would take down another site.
fn refuse_foreign_records(
    state: &State,
    name: &str,
    existing: &BTreeSet<IpAddr>,
) -> Result<(), ApiError> {
    let edge = state.edge();
    let mut own: BTreeSet<_> = state.nodes().flat_map(|node| list_addresses(state, node)).collect();
    own.extend(edge.settings.floating_address);
    let is_restored =
        edge.suspended.get(EdgeSettings::DNS_NAME).is_some_and(|suspended| suspended == name);
    if is_restored || existing.is_subset(&own) {
        return Ok(());
    }

    let foreign = units::join(existing.difference(&own));
    let hint = "choose another name, or delete these records; \
                if they are addresses of nodes behind NAT, set `public_addrs` in jacod.yaml";
    Err(refuse(format!("{name} points at {foreign}, which no node has"), hint))
}

/// Returns the addresses of a name from a node's provider, after writing them if they are given.
async fn call_provider(
    api: &Api,
    node: &Node,
    name: &str,
    wanted: Option<&BTreeSet<IpAddr>>,
) -> Result<BTreeSet<IpAddr>, ApiError> {
    let addresses = wanted.into_iter().flatten().map(IpAddr::to_string).collect();
    let request = pb::RelayRecords { name: name.to_owned(), addresses };
    let call = async {
        if node.name == api.node {
            return sync_records(api, request).await;
        }
        let response = RelayClient::new(api.peers.channel(node)?).sync_records(request).await;
        Ok(response.map_err(|status| relayed(&node.name, status))?.into_inner())
    };
    Ok(parse_all("addresses", &with_time_limit(TRIAL_TIMEOUT, node, call).await?.addresses)?)
}

fn list_running<'a>(nodes: impl Iterator<Item = &'a Arc<Node>>) -> Vec<&'a Node> {
    nodes.map(|node| &**node).filter(|node| node.condition != NodeCondition::Down).collect()
}

/// Returns at least one result. A node that cannot be reached is skipped, but a refusal is an error.
fn collect_results<'a, T>(
    nodes: &[&'a Node],
    results: Vec<Result<T, ApiError>>,
) -> Result<Vec<(&'a Node, T)>, String> {
    let mut found = Vec::new();
    let mut failure = "no server is running".to_owned();
    for (node, result) in nodes.iter().zip(results) {
        match result {
            Ok(value) => found.push((*node, value)),
            Err(error) => {
                failure = format!("{}: {}", node.name, error.message);
                if error.code == ErrorCode::ValidationFailed {
                    return Err(failure);
                }
            }
        }
    }
    if found.is_empty() { Err(failure) } else { Ok(found) }
}
