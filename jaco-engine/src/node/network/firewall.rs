//! Loads the firewall's rules, and restores them when another program changes them.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use jaco_control::rpc::Membership;
use jaco_model::{
    model::{Actor, AuditKind, NodeNetworkConfig},
    sync::replace_if_different,
};
use jaco_net::{EngineChains, Firewall, NetError, PortTargets, Ruleset};
use jaco_raft::retry::Backoff;
use jaco_runtime::reconcile::EngineStatus;
use jaco_state::{
    command::{Command, RecordAudit},
    state::payload,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

use super::{
    firewall_rules::{build_port_targets, build_ruleset},
    mesh::Mesh,
    resync::ResyncTrigger,
};
use crate::node::metrics::counters::NodeCounters;

/// Minimum time between two loads of the rules. Replicas start and stop in bursts, and each load is itself
/// announced as a change.
const MIN_LOAD_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of differences in an audit event. The event always contains the total number.
const MAX_REPORTED_DIFFERENCES: usize = 20;

/// Status of the firewall that isolates deployments from each other on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// The rules are not loaded yet.
    #[default]
    Unknown,
    /// The rules are loaded, or this node has no firewall on purpose. Contains the gateways of the bridges in
    /// the rules.
    Loaded(BTreeSet<IpAddr>),
    /// The rules cannot be loaded, for this reason.
    Unavailable(String),
}

/// Inputs and outputs of the task that loads the firewall's rules.
pub(crate) struct FirewallTask {
    pub(crate) firewall: Arc<dyn Firewall>,
    /// The chains of the container engine and of the host's firewall, which could drop traffic that the rules
    /// accept.
    pub(crate) chains: Option<EngineChains>,
    pub(crate) mesh: Option<Mesh>,
    pub(crate) network_config: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    pub(crate) engine: watch::Receiver<EngineStatus>,
    pub(crate) resync: ResyncTrigger,
    pub(crate) counters: Arc<NodeCounters>,
    /// Publishes the index of the network configuration whose rules are loaded.
    pub(crate) loaded: watch::Sender<u64>,
}

/// Loads the rules when they change or another program may have changed them, until the node stops.
pub(crate) async fn sync_firewall(
    membership: Arc<Membership>,
    mut task: FirewallTask,
    isolation: watch::Sender<Isolation>,
) {
    let mut drift = task.firewall.watch();
    let mut pauses = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
    let mut applied: Option<Ruleset> = None;
    let mut ports = None;
    let mut next_load_at = Instant::now();
    loop {
        sleep_until(next_load_at).await;
        drift.borrow_and_update();
        task.engine.borrow_and_update();
        let repair = task.resync.start_pass();
        let network_config = task.network_config.borrow_and_update().clone();
        let wanted = network_config.as_ref().map(|f| build_ruleset(f, task.mesh.as_ref()));
        let targets =
            network_config.as_ref().map(|f| build_port_targets(&membership.state.newest(), f));
        // The targets must be loaded for as long as the rules contain replicas with different ports.
        task.load_port_targets(targets.as_ref().filter(|all| !all.is_empty()), &mut ports).await;
        let loaded = match &applied {
            // Without automatic repair, changed rules stay as they are for the operator.
            Some(applied) if !repair && wanted.as_ref() == Some(applied) => Ok(Vec::new()),
            applied => task.load(wanted.as_ref(), applied.as_ref()).await,
        };
        task.load_port_targets(targets.as_ref(), &mut ports).await;
        next_load_at = Instant::now() + MIN_LOAD_INTERVAL;
        match loaded {
            Ok(differences) => {
                pauses.reset();
                if !differences.is_empty() {
                    task.counters.repairs.fetch_add(1, Ordering::Relaxed);
                    audit_repair(&membership, &differences).await;
                }
                let gateways = wanted.iter().flat_map(|rules| rules.bridges.values());
                let gateways = gateways.flat_map(|b| b.blocks.values().copied()).collect();
                applied = wanted.or(applied);
                let loaded = Isolation::Loaded(gateways);
                isolation.send_if_modified(|current| replace_if_different(current, loaded));
                task.loaded
                    .send_replace(network_config.map_or(0, |network_config| network_config.index));
                if drift.has_changed().is_err() {
                    // This firewall reports no changes, because it has no rules.
                    if task.network_config.changed().await.is_err() {
                        isolation.closed().await;
                        return;
                    }
                    continue;
                }
                tokio::select! {
                    () = task.resync.wait(&mut drift) => {}
                    changed = task.network_config.changed() => if changed.is_err() { return },
                    Ok(()) = task.engine.changed() => {}
                }
            }
            Err(error) => {
                let reason = error_chain(&error);
                tracing::error!(
                    error = reason,
                    "cannot load the firewall rules that isolate deployments; trying again"
                );
                let unavailable = Isolation::Unavailable(reason);
                isolation.send_if_modified(|current| replace_if_different(current, unavailable));
                tokio::select! {
                    () = sleep(pauses.pause()) => {}
                    () = task.resync.wait_for_request() => {}
                }
            }
        }
    }
}

impl FirewallTask {
    /// Loads port targets that have changed. A failure does not affect isolation, so the node stays ready.
    async fn load_port_targets(
        &self,
        wanted: Option<&PortTargets>,
        loaded: &mut Option<PortTargets>,
    ) {
        let Some(wanted) = wanted.filter(|_| wanted != loaded.as_ref()) else { return };
        match self.firewall.set_port_targets(wanted).await {
            Ok(()) => *loaded = Some(wanted.clone()),
            Err(error) => tracing::warn!(%error, "cannot select the replicas of services by port"),
        }
    }

    /// Loads the rules unless the kernel already has them. Returns the differences between the kernel's rules
    /// and the last loaded ones, which another program must have changed. Before the node knows its rules,
    /// those of an earlier daemon stay loaded. If there are none, an empty ruleset is loaded as a test: a
    /// firewall that cannot load it must not protect containers.
    async fn load(
        &self,
        wanted: Option<&Ruleset>,
        applied: Option<&Ruleset>,
    ) -> Result<Vec<String>, NetError> {
        let firewall = &*self.firewall;
        let loaded_rules = match wanted {
            Some(wanted) => firewall.apply(wanted).await?,
            None => match firewall.read().await? {
                None => firewall.apply(&Ruleset::default()).await?,
                loaded_rules => loaded_rules,
            },
        };
        let differs = |applied: &Ruleset| match loaded_rules {
            Some(loaded_rules) => loaded_rules.drift(applied),
            None => vec!["the whole table was missing".to_owned()],
        };
        let applied = applied.filter(|_| firewall.enforces());
        let differences = applied.map(differs).unwrap_or_default();
        if let (Some(chains), Some(wanted)) = (&self.chains, wanted) {
            chains.pin(wanted).await?;
        }
        Ok(differences)
    }
}

/// Records in the audit log which rules another program had changed.
async fn audit_repair(membership: &Membership, differences: &[String]) {
    tracing::warn!(?differences, "restored firewall rules that another program had changed");
    let reported: Vec<_> =
        differences.iter().take(MAX_REPORTED_DIFFERENCES).map(String::as_str).collect();
    let facts = payload([
        ("node", membership.name.to_string()),
        ("count", differences.len().to_string()),
        ("differences", reported.join("; ")),
    ]);
    let audit = RecordAudit { kind: AuditKind::IsolationRulesetReconciled, payload: facts };
    let actor = Actor::system(Some(membership.name.clone()));
    let submitted = membership.submitter.submit(actor, None, Command::RecordAudit(audit)).await;
    if let Err(error) = submitted {
        tracing::warn!(%error, "cannot record the restored firewall rules in the audit log");
    }
}

fn error_chain(error: &NetError) -> String {
    let mut reason = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(source) = cause {
        reason = format!("{reason}: {source}");
        cause = source.source();
    }
    reason
}
