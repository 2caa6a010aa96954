//! Configures the bridges of this node's container networks, and repairs them.

use std::{sync::Arc, time::Duration};

use jaco_model::model::{ClusterId, NodeNetworkConfig};
use jaco_net::{BridgeChange, Bridges, NetError};
use jaco_raft::retry::Backoff;
use jaco_runtime::{ContainerRuntime, RuntimeError, container::Network, spec::cluster_labels};
use tokio::{sync::watch, time::sleep};

use super::{
    bridge_plan::{build_bridges, created_bridges},
    firewall::Isolation,
    resync::ResyncTrigger,
};

/// Changes within this time are handled together.
const COALESCE_DELAY: Duration = Duration::from_millis(50);

/// An error while bridges are configured or repaired.
#[derive(Debug, thiserror::Error)]
enum BridgeError {
    #[error(transparent)]
    Kernel(#[from] NetError),
    #[error("cannot list the networks of the container engine")]
    Engine(#[from] RuntimeError),
}

/// Inputs of the task that configures bridges.
pub(crate) struct BridgeTask {
    pub(crate) bridges: Bridges,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) cluster: ClusterId,
    pub(crate) network_config: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    pub(crate) isolation: watch::Receiver<Isolation>,
    pub(crate) resync: ResyncTrigger,
}

/// Configures and repairs bridges when the network configuration, the firewall or the kernel's interfaces
/// change, until the node stops. Does nothing while the firewall's rules are not loaded, because they isolate
/// the networks that a bridge connects. A failure is logged and retried, and does not stop the other changes.
pub(crate) async fn sync_bridges(mut task: BridgeTask) {
    let mut changes = task.bridges.watch();
    let mut pauses = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
    loop {
        changes.borrow_and_update();
        let repair = task.resync.start_pass();
        let isolated = matches!(*task.isolation.borrow_and_update(), Isolation::Loaded(_));
        let network_config = task.network_config.borrow_and_update().clone();
        if isolated && let Some(network_config) = network_config {
            if let Err(error) = task.configure(&network_config, repair).await {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                tracing::warn!(%error, cause,
                    "cannot configure the bridges of container networks; trying again");
                sleep(pauses.pause()).await;
                continue;
            }
            pauses.reset();
        }
        tokio::select! {
            changed = task.network_config.changed() => if changed.is_err() { return },
            Ok(()) = task.isolation.changed() => {}
            () = task.resync.wait(&mut changes) => {}
        }
        sleep(COALESCE_DELAY).await;
    }
}

impl BridgeTask {
    async fn configure(
        &self,
        network_config: &NodeNetworkConfig,
        repair: bool,
    ) -> Result<(), BridgeError> {
        let repaired = if repair { self.repair_bridges(network_config).await } else { Ok(()) };
        let set = self.bridges.settle(&build_bridges(network_config)).await;
        self.bridges.sweep(&build_bridges(network_config)).await?;
        repaired?;
        for (bridge, change) in set? {
            tracing::debug!(%bridge, %change, "configured a bridge");
        }
        Ok(())
    }

    /// Repairs bridges that the container engine created and another program has damaged.
    async fn repair_bridges(&self, network_config: &NodeNetworkConfig) -> Result<(), BridgeError> {
        if self.bridges.forward()? {
            tracing::warn!(
                "net.ipv4.ip_forward was off, so containers had no connections; turned it on again"
            );
        }
        if self.bridges.damage(&build_bridges(network_config)).await?.is_empty() {
            return Ok(());
        }
        // The order matters: the engine lists its networks first, and then the bridges are checked. A bridge
        // that the engine created in between exists then, and one that it is still creating is not in the list.
        let created = created_bridges(network_config, &self.engine_networks().await?);
        let repaired = self.bridges.mend(&created).await?;
        for (bridge, change) in &repaired {
            tracing::warn!(%bridge, %change, "repaired a bridge that another program had damaged");
        }
        let recreated: Vec<_> = repaired
            .into_iter()
            .filter(|(_, c)| *c == BridgeChange::Missing)
            .map(|(b, _)| b)
            .collect();
        if recreated.is_empty() {
            return Ok(());
        }
        // The engine may have removed a network with its bridge in the meantime.
        let remaining = created_bridges(network_config, &self.engine_networks().await?);
        for bridge in recreated.iter().filter(|name| remaining.iter().all(|b| b.name != **name)) {
            self.bridges.remove(bridge).await?;
        }
        Ok(())
    }

    async fn engine_networks(&self) -> Result<Vec<Network>, RuntimeError> {
        self.runtime.networks(&cluster_labels(self.cluster)).await
    }
}
