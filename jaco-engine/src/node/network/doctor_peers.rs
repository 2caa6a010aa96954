//! Publishes the managed network configuration for this node's doctor, and answers the probes of other nodes.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_model::model::NodeNetworkConfig;
use jaco_net::doctor::{DesiredNetwork, ProbeResponder};
use tokio::sync::watch;

use super::{
    doctor::ManagedNetwork,
    doctor_expectations::{build_expected_state, build_probe_config},
    mesh::Mesh,
};

/// The network configuration that the tasks of a member manage.
pub(crate) struct MemberNetwork {
    pub(crate) network_config: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    /// The mesh, and the largest packet size that fits through it once that is known.
    pub(crate) mesh: Option<(Mesh, watch::Receiver<Option<u32>>)>,
    pub(crate) policed: bool,
    pub(crate) names: bool,
    /// Wakes the tasks to apply their whole configuration again.
    pub(crate) resync_request: watch::Sender<u64>,
}

#[async_trait]
impl ManagedNetwork for MemberNetwork {
    fn expected(&self) -> Option<DesiredNetwork> {
        let network_config = self.network_config.borrow().clone()?;
        let mesh = match &self.mesh {
            None => None,
            Some((mesh, mtu)) => {
                let mtu = *mtu.borrow();
                Some((mesh, mtu?))
            }
        };
        Some(build_expected_state(&network_config, mesh, self.policed, self.names))
    }

    async fn reapply(&self) {
        self.resync_request.send_modify(|n| *n += 1);
    }
}

/// Publishes a value of the current membership in a channel. Dropping the guard empties the channel.
pub(crate) struct PublishGuard<'p, T>(&'p watch::Sender<Option<T>>);

impl<'p, T> PublishGuard<'p, T> {
    /// Publishes the value.
    pub(crate) fn new(channel: &'p watch::Sender<Option<T>>, value: T) -> Self {
        channel.send_replace(Some(value));
        Self(channel)
    }
}

impl<T> Drop for PublishGuard<'_, T> {
    fn drop(&mut self) {
        self.0.send_replace(None);
    }
}

/// Publishes the configuration, and answers probes until the node stops.
pub(crate) async fn answer_probes(
    network: MemberNetwork,
    managed_network: watch::Sender<Option<Arc<dyn ManagedNetwork>>>,
) {
    let mut network_config = network.network_config.clone();
    let meshed = network.mesh.is_some();
    let network = Arc::new(network) as Arc<dyn ManagedNetwork>;
    let _published = PublishGuard::new(&managed_network, network);
    let responder = ProbeResponder::start();
    loop {
        let known = network_config.borrow_and_update().clone();
        if meshed && let Some(network_config) = known {
            responder.set(build_probe_config(&network_config));
        }
        if network_config.changed().await.is_err() {
            return;
        }
    }
}
