//! Reports the ports on which this node's daemon listens, so that the cluster protects them.
//!
//! Every node opens a published port. On a node without such a listener, or while the daemon
//! restarts, a container would otherwise get the clients of the dashboard or the metrics.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::model::Actor;
use jaco_raft::retry::Backoff;
use jaco_state::command::UpdateMonitoring;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

/// Manifests may publish these: ports 80 and 443 become routes, and the DNS server shares port 53.
const SHARED_PORTS: [u16; 3] = [53, 80, 443];
/// The time after the start in which no port is withdrawn, because the dashboard opens later.
const WITHDRAWAL_DELAY: Duration = Duration::from_secs(30);

/// This daemon's ports, except for the API, raft and the mesh, which its facts contain.
#[derive(Debug, Clone, Default)]
pub(crate) struct DaemonPorts(watch::Sender<BTreeSet<u16>>);

impl DaemonPorts {
    /// Adds the port of a listener.
    pub(crate) fn add(&self, address: SocketAddr) {
        let port = address.port();
        // With port 0, the kernel chooses another port at each start.
        if port != 0 && !SHARED_PORTS.contains(&port) {
            self.0.send_if_modified(|ports| ports.insert(port));
        }
    }

    /// Submits the ports whenever the state has others, until the state machine stops.
    pub(crate) async fn report(self, membership: Arc<Membership>) {
        let mut states = membership.state.subscribe();
        let mut own = self.0.subscribe();
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
        let settled_at = Instant::now() + WITHDRAWAL_DELAY;

        loop {
            let state = states.newest();
            let known = state.daemon_ports_of(&membership.name).cloned().unwrap_or_default();
            let is_settled = Instant::now() >= settled_at;
            let mut ports = own.borrow_and_update().clone();
            if !is_settled {
                ports.extend(&known);
            }

            let is_member = state.node(membership.id).is_some();
            if ports != known && is_member {
                tracing::info!(?ports, "reporting the daemon's ports, to have them protected");
                let actor = Actor::system(Some(membership.name.clone()));
                let change = UpdateMonitoring::ReportPorts(membership.name.clone(), ports);
                if let Err(error) = membership.submitter.submit(actor, None, change.into()).await {
                    tracing::warn!(%error, "cannot report the daemon's ports; trying again");
                    sleep(backoff.pause()).await;
                    continue;
                }
                backoff.reset();
            }
            drop(state);

            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                Ok(()) = own.changed() => {}
                () = sleep_until(settled_at), if !is_settled => {}
            }
        }
    }
}
