//! Checks the network of this node: compares the configuration that the member's tasks want with the kernel's.
//!
//! In: the published [`ManagedNetwork`] and the node's dependencies. Out: findings. The doctor does not decide which
//! configuration is right. To repair, it asks the tasks to apply their configuration again.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_control::{mount_table::PathRestriction, rpc::Doctor};
use jaco_model::model::{Check, Finding, after_repair};
use jaco_net::{
    Firewall, MeshDevice,
    doctor::{
        CHECK_TIMEOUT, DesiredNetwork, Handles, check_container_query, check_container_traffic,
        examine_with_timeout,
    },
};
use jaco_runtime::{
    ContainerRuntime,
    container::{Labels, label},
};
use tokio::{sync::watch, time::Instant};

use super::mesh::Mesh;
use crate::node::mounts::MountReader;

/// Maximum time for an answer of the container engine.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time to read the firewall rules after a start. With the limit of `jaco doctor`, a busy node would never become ready.
const START_RULES_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time for a repair.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(8);
/// Time after a repair until remaining failures are final. For example, a mesh peer answers only after a handshake.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// Pause between two checks after a repair.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The network configuration that the tasks of a member manage in the kernel.
#[async_trait]
pub(crate) trait ManagedNetwork: Send + Sync {
    /// Returns the configuration that the kernel must have now. `None` until the node has the current state of
    /// its cluster.
    fn expected(&self) -> Option<DesiredNetwork>;
    /// Requests that the tasks apply their whole configuration again, as after a start. It can return before
    /// they are finished, so the caller must check again for a while.
    async fn reapply(&self);
}

/// Receives the managed network from the member's tasks. `None` while the node is not a member.
pub(crate) type ManagedNetworkWatch = watch::Receiver<Option<Arc<dyn ManagedNetwork>>>;

/// Checks this node, and repairs it on request.
pub(crate) struct NodeDoctor {
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) firewall: Arc<dyn Firewall>,
    pub(crate) mesh: Option<Arc<dyn MeshDevice>>,
    pub(crate) managed_network: ManagedNetworkWatch,
    pub(crate) read_mounts: MountReader,
}

#[async_trait]
impl Doctor for NodeDoctor {
    async fn diagnose(&self, repair: bool) -> Vec<Finding> {
        let before = self.run_checks().await;
        let managed_network = self.managed_network.borrow().clone();
        let has_failures = before.iter().any(Finding::is_failed);
        let (true, true, Some(managed_network)) = (repair, has_failures, managed_network) else {
            return before;
        };
        if tokio::time::timeout(REPAIR_TIMEOUT, managed_network.reapply()).await.is_err() {
            tracing::warn!("the network repair for `jaco doctor` did not end in time");
        }
        let deadline = Instant::now() + SETTLE_TIME;
        loop {
            let after = self.run_checks().await;
            if !after.iter().any(Finding::is_failed) || Instant::now() >= deadline {
                return after_repair(&before, after);
            }
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
    }
}

impl NodeDoctor {
    /// Creates a doctor that checks these parts of a node.
    pub(crate) fn new(
        runtime: Arc<dyn ContainerRuntime>,
        firewall: Arc<dyn Firewall>,
        mesh: Option<&Mesh>,
        managed_network: ManagedNetworkWatch,
        read_mounts: MountReader,
    ) -> Self {
        let mesh = mesh.map(|mesh| Arc::clone(&mesh.device));
        Self { runtime, firewall, mesh, managed_network, read_mounts }
    }

    async fn run_checks(&self) -> Vec<Finding> {
        let (engine, mut network) =
            tokio::join!(self.check_engine(), self.check_network(CHECK_TIMEOUT));
        let expected =
            self.managed_network.borrow().as_ref().and_then(|managed| managed.expected());
        if let Some(expected) = expected
            && !network.iter().any(Finding::is_failed)
        {
            network.extend(check_container_traffic(&expected, &network).await);
        }
        if !engine.is_failed() {
            network.extend(self.check_volumes().await);
        }
        network.push(engine);
        network
    }

    async fn check_engine(&self) -> Finding {
        let cause = match tokio::time::timeout(ENGINE_TIMEOUT, self.runtime.ping()).await {
            Ok(Ok(())) => return Finding::ok(Check::Engine, ""),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it did not answer within {} s", ENGINE_TIMEOUT.as_secs()),
        };
        let fix = "start the container engine (`systemctl start docker`), or correct \
                              `engine_socket` in jacod.yaml";
        Finding::failed(Check::Engine, "", cause, fix)
    }

    /// Returns a failure if the daemon's sandbox keeps it from writing to the engine's volumes.
    async fn check_volumes(&self) -> Option<Finding> {
        let listed = tokio::time::timeout(ENGINE_TIMEOUT, self.runtime.volumes()).await;
        // All local volumes are in one directory.
        let path = listed.ok()?.ok()?.into_iter().find_map(|volume| volume.path)?;
        if (self.read_mounts)().find_restriction(&path)? != PathRestriction::ReadOnly {
            return None;
        }

        let cause = format!(
            "{} is read-only for the daemon, so backups, restores and moves of volumes fail",
            path.display()
        );
        let fix = "add Docker's `data-root` to `ReadWritePaths` with `sudo systemctl edit jaco`, \
                   and restart the daemon";
        Some(Finding::failed(Check::Engine, "volumes", cause, fix))
    }

    /// Checks everything but the container engine, for a node that is not ready yet.
    pub(crate) async fn check_network_after_start(&self) -> Vec<Finding> {
        self.check_network(START_RULES_TIMEOUT).await
    }

    async fn check_network(&self, rules_timeout: Duration) -> Vec<Finding> {
        if !self.firewall.enforces() && self.mesh.is_none() {
            let without = |check, what| {
                Finding::skipped(check, "", format!("the node was built without {what}"))
            };
            return vec![without(Check::Rules, "a firewall"), without(Check::Mesh, "a mesh")];
        }
        let managed_network = self.managed_network.borrow().clone();
        let Some(mut wanted) = managed_network.and_then(|network| network.expected()) else {
            let cause = "the node does not have the current state of its cluster yet";
            let fix = "try again when `jaco node list` shows it as ready; `jaco node inspect` \
                       shows what it waits for";
            return vec![Finding::failed(Check::Node, "", cause, fix)];
        };
        // A network is created with its first container, so it has no bridge while all its replicas wait.
        if !wanted.bridges.is_empty()
            && let Ok(Ok(networks)) =
                tokio::time::timeout(ENGINE_TIMEOUT, self.runtime.networks(&Labels::new())).await
        {
            let created: Vec<_> = networks
                .iter()
                .filter_map(|network| network.labels.get(label::SUBNET)?.parse().ok())
                .collect();
            wanted
                .bridges
                .retain(|_, bridge| bridge.blocks.keys().any(|block| created.contains(block)));
        }
        let handles =
            Handles { firewall: Some(Arc::clone(&self.firewall)), mesh: self.mesh.clone() };
        examine_with_timeout(&wanted, &handles, rules_timeout).await
    }

    /// Asks for a name as a container does. `None` while there is no network for containers, or if this host
    /// cannot do it.
    pub(crate) async fn check_names(&self) -> Option<Finding> {
        let managed_network = self.managed_network.borrow().clone()?;
        check_container_query(&managed_network.expected()?).await
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;
    use jaco_net::{Loaded, NetError, NoFirewall, Ruleset, testing::FakeFirewall};
    use jaco_runtime::testing::FakeRuntime;

    use super::*;

    /// Member tasks that manage one ruleset.
    struct ManagedRules {
        firewall: Arc<FakeFirewall>,
        caught_up: bool,
    }

    fn rules() -> Ruleset {
        Ruleset { pools: ["10.244.0.0/14".parse().unwrap()].into(), ..Ruleset::default() }
    }

    #[async_trait]
    impl ManagedNetwork for ManagedRules {
        fn expected(&self) -> Option<DesiredNetwork> {
            let wanted = DesiredNetwork {
                bridges: Default::default(),
                names: false,
                rules: Some(rules()),
                mesh: None,
            };
            self.caught_up.then_some(wanted)
        }
        async fn reapply(&self) {
            // The next check finds rules that were refused.
            let _ = self.firewall.apply(&rules()).await;
        }
    }

    struct CheckedNode {
        runtime: FakeRuntime,
        firewall: Arc<FakeFirewall>,
        managed_network: watch::Sender<Option<Arc<dyn ManagedNetwork>>>,
        doctor: NodeDoctor,
    }

    /// Returns a node whose rules are loaded.
    async fn start_node() -> CheckedNode {
        let runtime = FakeRuntime::new();
        let firewall = Arc::new(FakeFirewall::default());
        firewall.apply(&rules()).await.unwrap();
        let rules_task: Arc<dyn ManagedNetwork> =
            Arc::new(ManagedRules { firewall: Arc::clone(&firewall), caught_up: true });
        let (managed_network, managed_network_watch) = watch::channel(Some(rules_task));
        let doctor = NodeDoctor {
            read_mounts: Arc::new(jaco_control::mount_table::MountTable::from_process),
            runtime: Arc::new(runtime.clone()),
            firewall: Arc::<FakeFirewall>::clone(&firewall),
            mesh: None,
            managed_network: managed_network_watch,
        };
        CheckedNode { runtime, firewall, managed_network, doctor }
    }

    fn outcome_of(findings: &[Finding], check: Check) -> FindingOutcome {
        let found: Vec<_> = findings.iter().filter(|finding| finding.check == check).collect();
        let [finding] = found.as_slice() else { panic!("{check}: {findings:#?}") };
        finding.outcome.clone()
    }

    #[tokio::test]
    async fn what_the_agents_put_right_is_told_as_repaired() {
        let CheckedNode { firewall, doctor, .. } = start_node().await;
        assert_eq!(outcome_of(&doctor.diagnose(true).await, Check::Rules), FindingOutcome::Ok);
        assert_eq!(firewall.transactions(), 1, "a healthy firewall is not changed");

        firewall.tamper(|loaded| *loaded = None);
        let outcome = outcome_of(&doctor.diagnose(true).await, Check::Rules);
        let FindingOutcome::Repaired { cause } = outcome else { panic!("{outcome:?}") };
        assert!(cause.contains("not loaded"), "{cause}");
        assert_eq!(outcome_of(&doctor.diagnose(true).await, Check::Rules), FindingOutcome::Ok);
    }

    /// A firewall whose rules take long to read.
    struct SlowFirewall(Arc<FakeFirewall>);

    #[async_trait]
    impl Firewall for SlowFirewall {
        async fn apply(&self, ruleset: &Ruleset) -> Result<Option<Loaded>, NetError> {
            self.0.apply(ruleset).await
        }
        async fn read(&self) -> Result<Option<Loaded>, NetError> {
            tokio::time::sleep(5 * CHECK_TIMEOUT).await;
            self.0.read().await
        }
        async fn remove(&self) -> Result<(), NetError> {
            self.0.remove().await
        }
        fn watch(&self) -> watch::Receiver<u64> {
            self.0.watch()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_firewall_does_not_keep_a_node_from_becoming_ready() {
        let CheckedNode { firewall, mut doctor, .. } = start_node().await;
        doctor.firewall = Arc::new(SlowFirewall(firewall));
        let outcome = outcome_of(&doctor.diagnose(false).await, Check::Rules);
        assert!(matches!(outcome, FindingOutcome::Failed { .. }), "{outcome:?}");
        let outcome = outcome_of(&doctor.check_network_after_start().await, Check::Rules);
        assert_eq!(outcome, FindingOutcome::Ok);
    }

    #[tokio::test]
    async fn looking_alone_changes_nothing() {
        let CheckedNode { firewall, doctor, .. } = start_node().await;
        firewall.tamper(|loaded| *loaded = None);
        let outcome = outcome_of(&doctor.diagnose(false).await, Check::Rules);
        assert!(matches!(outcome, FindingOutcome::Failed { .. }), "{outcome:?}");
        assert_eq!(firewall.transactions(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn what_cannot_be_put_right_stays_a_failure() {
        let CheckedNode { firewall, doctor, runtime, .. } = start_node().await;
        firewall.tamper(|loaded| *loaded = None);
        firewall.refuse(true);
        runtime.disconnect();
        let findings = doctor.diagnose(true).await;
        for check in [Check::Rules, Check::Engine] {
            let outcome = outcome_of(&findings, check);
            assert!(matches!(outcome, FindingOutcome::Failed { .. }), "{outcome:?}");
        }
    }

    #[tokio::test]
    async fn a_node_that_has_not_caught_up_says_so() {
        let CheckedNode { firewall, doctor, managed_network, .. } = start_node().await;
        managed_network.send_replace(Some(Arc::new(ManagedRules { firewall, caught_up: false })));
        let behind = outcome_of(&doctor.run_checks().await, Check::Node);
        assert!(matches!(behind, FindingOutcome::Failed { .. }), "{behind:?}");
        managed_network.send_replace(None);
        assert_eq!(outcome_of(&doctor.run_checks().await, Check::Node), behind);
    }

    #[tokio::test]
    async fn a_node_without_firewall_and_mesh_says_what_was_not_looked_at() {
        let CheckedNode { mut doctor, .. } = start_node().await;
        doctor.firewall = Arc::new(NoFirewall::new());
        let findings = doctor.diagnose(true).await;
        for check in [Check::Rules, Check::Mesh] {
            let outcome = outcome_of(&findings, check);
            assert!(matches!(outcome, FindingOutcome::Skipped { .. }), "{outcome:?}");
        }
        assert!(!findings.iter().any(Finding::is_failed), "{findings:#?}");
    }
}
