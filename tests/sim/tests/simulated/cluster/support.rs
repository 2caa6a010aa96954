//! Provides a cluster in a temporary directory, and waits with a timeout.

use std::{
    ops::{Deref, DerefMut},
    sync::Arc,
    time::Duration,
};

use jaco_engine::testing::{Cluster, Host};
use jaco_model::{
    error::ErrorCode,
    model::{Actor, AuditKind, NodeStatus},
};
use jaco_raft::raft::voters::voters_of;
use jaco_sim::{
    run::scratch,
    runner::lower_priority,
    scenario::{Deployment, Recipe},
    world::manifest::manifest,
};
use jaco_state::{
    command::{Command, RecordAudit},
    state::{State, snapshot},
};
use tokio::time::Instant;

/// The timeout of all waits in simulated time.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Sim {
    cluster: Cluster,
    _dir: tempfile::TempDir,
}

impl Deref for Sim {
    type Target = Cluster;
    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}
impl DerefMut for Sim {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl Sim {
    /// Creates a cluster with `size` ready nodes and the right number of voters.
    pub(crate) async fn of(size: usize) -> Self {
        Self::with(size, |cluster| cluster).await
    }

    /// Works like [`Self::of`] but changes the cluster before it forms.
    pub(crate) async fn with(size: usize, change: impl FnOnce(Cluster) -> Cluster) -> Self {
        lower_priority();
        let dir = scratch();
        let cluster = change(Cluster::new(dir.path(), 1)).with_members(size).await;
        let sim = Self { cluster, _dir: dir };
        sim.wait_formed(size).await;
        sim
    }

    /// Waits until `size` nodes are ready members and the number of voters is right.
    pub(crate) async fn wait_formed(&self, size: usize) {
        self.until("the cluster to form", |sim| {
            let leader = sim.leader()?;
            let status = sim.host(leader).status()?;
            let state = sim.host(leader).state()?;
            let ready = state.nodes().all(|n| n.status == NodeStatus::Ready);
            let all = (status.members.len(), status.voters().count(), state.nodes().count());
            (ready && all == (size, voters_of(size), size)).then_some(())
        })
        .await;
    }

    /// Repeats `ask` until it returns a value.
    pub(crate) async fn until<T>(&self, what: &str, ask: impl Fn(&Self) -> Option<T>) -> T {
        let began = Instant::now();
        loop {
            if let Some(answer) = ask(self) {
                return answer;
            }
            let line = |h: &Host| (h.name().clone(), h.status());
            let shown = || self.hosts().iter().map(line).collect::<Vec<_>>();
            assert!(began.elapsed() < TIMEOUT, "{what} did not happen: {:#?}", shown());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the newest state of a host's node.
    pub(crate) fn state(&self, at: usize) -> Arc<State> {
        self.host(at).state().expect("it is a member")
    }

    /// Waits until these nodes have the same state, and compares it byte by byte.
    pub(crate) async fn wait_same_state(&self, hosts: &[usize]) {
        self.until("the same state everywhere", |sim| {
            let newest = hosts.iter().map(|at| sim.state(*at).index()).max()?;
            hosts.iter().all(|at| sim.state(*at).index() == newest).then_some(())
        })
        .await;
        let written = |at: usize| snapshot::write(&self.state(at));
        hosts.iter().for_each(|at| assert_eq!(written(*at), written(hosts[0])));
    }

    /// Applies a deployment and waits until all its replicas run.
    pub(crate) async fn deploy(&self, deployment: Deployment, replicas: u32) {
        let apply = manifest(deployment, &Recipe::good(1, replicas), self.hosts().len());
        self.client(0).apply(apply).await.unwrap();
        let name = deployment.name().parse().unwrap();
        self.until("every replica to run", |sim| {
            let running = sim.state(0).replicas_of(&name).filter(|r| r.is_running()).count();
            (running == replicas as usize).then_some(())
        })
        .await;
    }

    /// Returns the number of running containers on a host.
    pub(crate) fn running_on(&self, at: usize) -> usize {
        let all = self.host(at).engine().containers();
        all.iter().filter(|c| c.status.is_alive()).count()
    }
}

/// Returns a command that only adds an event to the audit log.
pub(crate) fn audit_command() -> Command {
    let payload = std::collections::BTreeMap::new();
    Command::RecordAudit(RecordAudit { kind: AuditKind::UpgradeSucceeded, payload })
}

/// Writes an entry through the node of a host.
pub(crate) async fn write(sim: &Sim, at: usize) -> Result<(), ErrorCode> {
    let membership = sim.host(at).membership().expect("it is a member");
    let written = membership.submitter.submit(Actor::system(None), None, audit_command()).await;
    written.map(drop).map_err(|e| e.code)
}
