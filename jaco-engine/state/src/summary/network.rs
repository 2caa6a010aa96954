//! Summarizes networks and the services that are in them.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{DeploymentName, NetworkName, NetworkSummary, SubnetKey};

use crate::state::State;

/// Lists the networks of all revisions in force, those that deployments share first.
#[must_use]
pub fn networks(state: &State) -> Vec<NetworkSummary> {
    let mut found: BTreeMap<(bool, String), NetworkSummary> = BTreeMap::new();
    for deployment in state.deployments() {
        let Some(revision) = state.active_revision(&deployment.name) else { continue };
        for (network, spec) in &revision.networks {
            let name = state.name_network(&deployment.name, network, spec);
            let is_own = name.contains('/');
            let summary = found.entry((is_own, name.clone())).or_insert_with(|| NetworkSummary {
                name,
                shared: !is_own,
                services: Vec::new(),
                nodes: Vec::new(),
            });
            summary.shared |= spec.shared_name().is_some();
            let services = revision.services.iter();
            let services =
                services.filter(|(_, s)| s.schedule.own_networks().any(|n| n == network));
            let services = services.map(|(service, _)| format!("{}/{service}", deployment.name));
            summary.services.extend(services);
            let nodes: BTreeSet<_> =
                summary.nodes.drain(..).chain(nodes(state, &deployment.name, network)).collect();
            summary.nodes = nodes.into_iter().collect();
        }
    }
    found.into_values().collect()
}

/// Returns the nodes that have containers in a network of a deployment.
fn nodes(
    state: &State,
    deployment: &DeploymentName,
    network: &NetworkName,
) -> impl Iterator<Item = jaco_model::model::NodeName> {
    state.nodes().filter_map(move |node| {
        let deployment = deployment.clone();
        let network = network.clone();
        let subnet = state.subnet(&SubnetKey { deployment, network, node: node.id })?;
        subnet.released.is_none().then(|| node.name.clone())
    })
}
