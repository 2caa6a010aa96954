//! Decides which containers and networks of a host are from another incarnation of its cluster. Pure.
//!
//! In: the restored state, and what the container engine has. The runtime agent removes everything else that the state
//! does not want, in the right order. But some leftovers look like what the state wants.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{
    Intent, NetworkSpec, NodeId, Observation, Reason, Replica, ReplicaId, ReplicaReport,
    ReplicaState,
};
use jaco_runtime::container::{ContainerSummary, Network, label};
use jaco_state::state::State;

/// Returns the networks whose block of addresses does not belong to them on this node. The cluster may have assigned the
/// block to another network, also on another node.
pub(super) fn outdated_networks(state: &State, node: NodeId, found: Vec<Network>) -> Vec<Network> {
    let own = state.subnets_on(node).map(|subnet| {
        let name = NetworkSpec::engine_name(&subnet.key.deployment, &subnet.key.network);
        (name, subnet.prefix.to_string())
    });
    let own: BTreeMap<String, String> = own.collect();
    let is_outdated = |network: &Network| {
        let block = network.labels.get(label::SUBNET);
        block.is_some() && block != own.get(&network.name)
    };
    found.into_iter().filter(is_outdated).collect()
}

/// Returns whether a container has the present generation of its replica, but was created after the backup. A deployment that
/// was deleted and applied again began with the same generations, perhaps with another content.
pub(super) fn is_mistakable(state: &State, node: NodeId, container: &ContainerSummary) -> bool {
    let id = container.labels.get(label::REPLICA).and_then(|id| id.parse::<ReplicaId>().ok());
    let replica = id.and_then(|id| state.replica(&id)).filter(|replica| replica.node == node);
    replica.is_some_and(|replica| {
        let is_present =
            container.labels.get(label::GENERATION) == Some(&replica.generation.to_string());
        is_present && known_container(replica) != Some(&container.id)
    })
}

/// Returns the container of the present generation that the state knows.
fn known_container(replica: &Replica) -> Option<&String> {
    let observed = Some(&replica.observed).filter(|seen| seen.generation == replica.generation);
    observed?.container.as_ref()
}

/// Reports the replicas as lost that had a container at the time of the backup, but have none here. Otherwise the
/// runtime agent would take it for removed by hand, and not replace it if the restart policy is `no`.
pub(super) fn report_lost(
    state: &State,
    node: NodeId,
    present: &BTreeSet<String>,
) -> Vec<ReplicaReport> {
    let is_lost = |replica: &&Replica| {
        let is_due = replica.intent == Intent::Run && !replica.has_ended();
        is_due
            && replica.observed.state != ReplicaState::Lost
            && known_container(replica).is_some_and(|id| !present.contains(id))
    };
    let report = |replica: &Replica| {
        let message = "its container was not on the host when the cluster was restored".to_owned();
        let observation = Observation {
            state: ReplicaState::Lost,
            reason: Some(Reason { code: None, message }),
            ..replica.observed.clone()
        };
        let id = replica.id.clone();
        let observation = Some(observation);
        ReplicaReport { id, observation, prepared: None, log_tail: None }
    };
    state.replicas_on(node).map(|replica| &**replica).filter(is_lost).map(report).collect()
}

#[cfg(test)]
mod tests {
    use jaco_runtime::container::{ContainerStatus, Labels};

    use super::*;
    use crate::testing::builders::{Scenario, Stack};

    const NODE: NodeId = NodeId(1);

    fn labels<const N: usize>(pairs: [(&str, &str); N]) -> Labels {
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    fn container(id: &str, replica: &ReplicaId, generation: u64) -> ContainerSummary {
        let replica = replica.to_string();
        let generation = generation.to_string();
        ContainerSummary {
            id: id.to_owned(),
            name: format!("jaco.{replica}"),
            labels: labels([
                (label::REPLICA, replica.as_str()),
                (label::GENERATION, generation.as_str()),
            ]),
            status: ContainerStatus::Running,
        }
    }

    /// Returns a cluster with a replica that runs in the container `known`.
    fn shop() -> (Scenario, ReplicaId) {
        let mut s = Scenario::new().with_nodes(2);
        let id = s.deploy(Stack::new("shop").service("web", "web:1", 1)).remove(0);
        let observed = s.replica(&id).observed;
        s.report(&id, Some(Observation { container: Some("known".to_owned()), ..observed }));
        (s, id)
    }

    #[test]
    fn only_networks_with_their_own_block_stay() {
        let (s, _) = shop();
        let own = s.state.subnets_on(NODE).next().unwrap().prefix.to_string();
        let network = |name: &str, block: &str| Network {
            id: format!("{name} {block}"),
            name: name.to_owned(),
            labels: labels([(label::SUBNET, block)]),
        };
        let unnumbered = Network { labels: Labels::new(), ..network("jaco_shop_default", "") };
        let found = vec![
            network("jaco_shop_default", &own),
            network("jaco_shop_default", "10.9.9.0/24"),
            network("jaco_later_default", &own),
            unnumbered,
        ];
        let outdated = outdated_networks(&s.state, NODE, found);
        let outdated: Vec<_> = outdated.iter().map(|network| network.id.as_str()).collect();
        let others = format!("jaco_later_default {own}");
        assert_eq!(outdated, ["jaco_shop_default 10.9.9.0/24", others.as_str()]);
    }

    #[test]
    fn a_container_of_a_deployment_that_was_applied_again_is_not_the_known_one() {
        let (s, id) = shop();
        let generation = s.replica(&id).generation;
        let other: ReplicaId = "later.web.1".parse().unwrap();
        let is = |container| is_mistakable(&s.state, NODE, &container);
        assert!(is(container("other", &id, generation)));
        assert!(!is(container("known", &id, generation)));
        // The runtime agent replaces or removes these.
        assert!(!is(container("other", &id, generation + 1)));
        assert!(!is(container("other", &other, generation)));
        assert!(!is_mistakable(&s.state, NodeId(2), &container("other", &id, generation)));
    }

    #[test]
    fn a_replica_without_its_container_is_lost_and_will_be_created_again() {
        let (mut s, id) = shop();
        assert_eq!(report_lost(&s.state, NODE, &["known".to_owned()].into()), []);
        let lost = report_lost(&s.state, NODE, &BTreeSet::new());
        assert_eq!(lost.len(), 1);
        s.report(&id, lost[0].observation.clone());
        assert_eq!(s.replica(&id).observed.state, ReplicaState::Lost);
        assert_eq!(report_lost(&s.state, NODE, &BTreeSet::new()), []);
        s.observe(&id, ReplicaState::Completed);
        assert_eq!(report_lost(&s.state, NODE, &BTreeSet::new()), []);
    }
}
