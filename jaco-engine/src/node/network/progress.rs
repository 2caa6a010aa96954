//! Reports which state the network of this node has reached.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_control::rpc::Membership;
use jaco_model::{model::NodeNetworkConfig, sync::replace_if_different};
use jaco_runtime::reconcile::NetworkProgress;
use tokio::sync::watch;

use super::dns::DnsListenerStatus;

/// The parts of the network that containers need to connect to each other.
pub(crate) struct NetworkProgressInputs {
    /// Index of the newest state that `network_config` was made from.
    pub(crate) projected: watch::Receiver<u64>,
    pub(crate) network_config: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    /// Index of the network configuration whose firewall rules are loaded.
    pub(crate) rules: watch::Receiver<u64>,
    /// Status of the DNS server. `None` if the container engine answers.
    pub(crate) dns: Option<watch::Receiver<DnsListenerStatus>>,
}

/// Reports the index of the newest state whose firewall rules and names are active, until the node stops.
pub(crate) async fn report_network_progress(
    mut inputs: NetworkProgressInputs,
    reached: watch::Sender<Option<u64>>,
) {
    loop {
        if let Some(index) = inputs.active_index() {
            reached.send_if_modified(|present| replace_if_different(present, Some(index)));
        }
        let dns = async {
            match &mut inputs.dns {
                Some(dns) => dns.changed().await,
                None => std::future::pending().await,
            }
        };
        let changed = tokio::select! {
            changed = inputs.projected.changed() => changed,
            changed = inputs.rules.changed() => changed,
            changed = dns => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

impl NetworkProgressInputs {
    /// Returns the index of the newest state that is active. `None` while rules or names are older than the
    /// network configuration.
    fn active_index(&mut self) -> Option<u64> {
        // The order matters: the configuration is then from this state or a newer one.
        let projected = *self.projected.borrow_and_update();
        let required =
            self.network_config.borrow().as_ref().map(|network_config| network_config.index)?;
        let rules = *self.rules.borrow_and_update();
        let dns = self.dns.as_mut().map(|dns| dns.borrow_and_update().index);
        (rules >= required && dns.is_none_or(|names| names >= required)).then_some(projected)
    }
}

/// Lets the runtime agent wait until the network has reached the newest state.
pub(crate) struct NetworkProgressWatch {
    pub(crate) membership: Arc<Membership>,
    /// Index of the newest state whose firewall rules and names are active.
    pub(crate) reached: watch::Receiver<Option<u64>>,
}

#[async_trait]
impl NetworkProgress for NetworkProgressWatch {
    async fn caught_up(&self) {
        let newest = self.membership.state.newest().index();
        // The channel closes only when the node stops.
        let _ = self.reached.clone().wait_for(|reached| *reached >= Some(newest)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::world::World;

    #[test]
    fn the_network_has_caught_up_when_rules_and_names_have() {
        let world = World::new(&["a"]);
        let network_config = |index| {
            let node = world.state().nodes().next().unwrap().id;
            let network_config =
                jaco_state::assignment::node_network_config(world.state(), node, &NoDocuments)
                    .unwrap();
            Some(Arc::new(NodeNetworkConfig { index, ..network_config }))
        };
        let (projected, at) = watch::channel(5);
        let (network_configs, network_config_watch) = watch::channel(None);
        let (loaded, rules) = watch::channel(0);
        let (answers, dns) = watch::channel(DnsListenerStatus::default());
        let mut inputs = NetworkProgressInputs {
            projected: at,
            network_config: network_config_watch,
            rules,
            dns: Some(dns),
        };
        assert_eq!(inputs.active_index(), None, "nothing is known yet");
        network_configs.send_replace(network_config(5));
        loaded.send_replace(5);
        assert_eq!(inputs.active_index(), None, "names are of an earlier configuration");
        answers.send_modify(|dns| dns.index = 5);
        assert_eq!(inputs.active_index(), Some(5));
        projected.send_replace(9);
        assert_eq!(inputs.active_index(), Some(9), "a state that changes nothing in the network");
        network_configs.send_replace(network_config(12));
        projected.send_replace(12);
        assert_eq!(inputs.active_index(), None);
    }

    struct NoDocuments;

    impl jaco_state::assignment::Documents for NoDocuments {
        fn container(
            &self,
            _: &jaco_model::model::Digest,
        ) -> Option<Arc<jaco_model::model::ContainerSpec>> {
            None
        }
        fn file(&self, _: &jaco_model::model::NamedFile) -> Option<jaco_model::model::FileContent> {
            None
        }
    }
}
