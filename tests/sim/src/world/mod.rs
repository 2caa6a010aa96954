//! Contains the simulated cluster, the operations on it, and its committed log.
//!
//! It applies the events of a scenario and provides everything that the invariants check. It checks nothing itself.

pub mod acks;
pub mod data;
pub mod heal;
mod inject;
mod joins;
pub mod manifest;
mod narration;
pub mod observer;
pub mod operate;
pub mod restore;
mod settled;
pub mod streams;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use jaco_engine::testing::{
    Cluster, Host, Replay,
    cluster::{EPOCH, host_name},
    network::NetworkConditions,
    replay::{EntryContent, ReplayError, ReplayedEntry},
};
use jaco_model::model::{ContainerSpec, NodeId};
use jaco_raft::raft::RaftTiming;
use jaco_runtime::{
    container::{Container, ContainerRequest, ContainerRuntime as _, Labels, label},
    testing::FakeRuntime,
};
use jaco_state::state::State;
use tokio::{sync::mpsc, time::Instant};

use self::{
    acks::Fact,
    data::{commands::OperationLog, manifest::IMAGE_WITH_VOLUME, tokens::DataToken},
    inject::Undo,
    joins::JoinHistory,
    observer::EngineObserver,
    operate::{Answer, Operator, host_of},
    restore::Recovery,
    streams::Streams,
};
use crate::{
    sabotage::Sabotage,
    scenario::{DataSource, Operation, Scenario},
    trace::Trace,
    upgrade::{Upgrade, UpgradePlan},
};

/// An error of the simulation itself.
#[derive(Debug, thiserror::Error)]
pub enum WorldError {
    /// A committed entry cannot be read.
    #[error("a committed entry cannot be read")]
    Replay(#[from] ReplayError),
    /// A backup cannot be written or restored.
    #[error("a backup cannot be written or restored")]
    Backup(#[from] jaco_backup::BackupError),
    /// A node does not start.
    #[error("the node of host {host} does not start")]
    Start {
        /// The host.
        host: usize,
        /// The cause.
        source: jaco_engine::NodeError,
    },
}

/// A cluster and its history.
pub struct World {
    /// The hosts.
    pub cluster: Cluster,
    /// The committed log.
    pub replay: Replay,
    /// The acknowledged writes with their times.
    pub acks: Vec<(Duration, Fact)>,
    /// The events of the run.
    pub trace: Trace,
    /// The number of attempts for each operation that must not be applied twice, by its audit event.
    pub attempts: BTreeMap<String, u64>,
    /// The operations with their results.
    pub operations: OperationLog,
    /// The progress from a backup to the restored cluster.
    pub recovery: Recovery,
    /// The nodes that are held at the last release.
    pub(crate) upgrade: Upgrade,
    /// The committed state with the highest index so far.
    newest: Arc<State>,
    /// The streams between nodes, in scenarios about data.
    streams: Option<Streams>,
    joins: Arc<JoinHistory>,
    began: Instant,
    hosts: usize,
    observer: Arc<EngineObserver>,
    /// The highest commit index that each host's node has reported.
    commits: Vec<u64>,
    undo: Vec<(Instant, Undo)>,
    answers: (mpsc::UnboundedSender<Reply>, mpsc::UnboundedReceiver<Reply>),
    /// The voters in the committed log; two sets during a change.
    voters: Vec<BTreeSet<NodeId>>,
    /// The minimum and maximum delay of messages without faults.
    delay: (Duration, Duration),
    /// A host that has lost its disk and has not joined again.
    reinstalled: Option<usize>,
    /// The containers whose health check was made to fail, with their engines.
    ailing: Vec<(FakeRuntime, String)>,
    /// The names of the containers that a fault has ended with status 0.
    exited: Vec<String>,
    /// The containers of each host at the last check.
    containers: Vec<Vec<Container>>,
    sabotage: Option<Sabotage>,
}

type Reply = (usize, Answer);

impl World {
    /// Creates the cluster of a scenario, without faults.
    ///
    /// # Errors
    /// [`WorldError::Start`].
    pub async fn of(
        root: &Path,
        scenario: &Scenario,
        sabotage: Option<Sabotage>,
        trace: Trace,
    ) -> Result<Self, WorldError> {
        let observer = Arc::new(EngineObserver::new(sabotage));
        let (snapshot_every, keep) = scenario.snapshots;
        let timing = RaftTiming { snapshot_every, keep, ..RaftTiming::default() };
        let mut cluster =
            Cluster::new(root, scenario.seed).timing(timing).observer(observer.clone());
        cluster
            .network()
            .set_conditions(NetworkConditions { delay: scenario.delay, lost_permille: 0 });
        let streams = Scenario::is_about_data(scenario.seed).then(Streams::default);
        for at in 0..scenario.hosts {
            cluster.add_host();
            if let Some(streams) = &streams {
                cluster.set_peers(at, streams.peers_of(&host_name(at)));
            }
        }
        let plan = UpgradePlan::draw(scenario.seed, scenario.length);
        let upgrade = Upgrade::begin(plan, &mut cluster, scenario.members);
        cluster = cluster.with_members(scenario.members).await;
        let mut world = Self {
            cluster,
            replay: Replay::default(),
            acks: Vec::new(),
            trace,
            attempts: BTreeMap::new(),
            operations: OperationLog::default(),
            recovery: Recovery::default(),
            upgrade,
            newest: Arc::default(),
            streams,
            joins: Arc::default(),
            began: Instant::now(),
            hosts: scenario.hosts,
            observer,
            commits: vec![0; scenario.hosts],
            undo: Vec::new(),
            answers: mpsc::unbounded_channel(),
            voters: Vec::new(),
            delay: scenario.delay,
            reinstalled: None,
            ailing: Vec::new(),
            exited: Vec::new(),
            containers: Vec::new(),
            sabotage,
        };
        for at in 0..scenario.hosts {
            world.start(at).await?;
            let host = world.cluster.host(at);
            add_foreign_containers(host.engine()).await;
            host.engine().image_declares(IMAGE_WITH_VOLUME, DataSource::Anonymous.target());
            world.observer.watch(host.name().as_str(), host.engine());
            host.disk().set_lies(sabotage == Some(Sabotage::ForgetfulDisks));
        }
        world.update_memberships();
        Ok(world)
    }

    /// Returns the simulated time since the start.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Lists the containers of all hosts once for all invariants, because engines copy them.
    pub fn list_containers(&mut self) {
        let hosts = self.cluster.hosts().iter();
        self.containers = hosts.map(|host| host.engine().containers()).collect();
    }

    /// Returns the hosts with their containers at the last check.
    pub fn hosts_with_containers(&self) -> impl Iterator<Item = (&Host, &[Container])> {
        self.cluster.hosts().iter().zip(self.containers.iter().map(Vec::as_slice))
    }

    /// Updates the observer because nodes join and leave by themselves.
    pub fn update_memberships(&mut self) {
        for host in self.cluster.hosts() {
            self.observer.update_memberships(host.name().as_str(), host.membership().as_ref());
        }
        self.update_streams();
        if let Some(at) = self.reinstalled
            && self.cluster.host(at).membership().is_some()
        {
            self.reinstalled = None;
        }
    }

    /// Starts the node of a host.
    pub(crate) async fn start(&mut self, at: usize) -> Result<(), WorldError> {
        // The end of that fault starts the node.
        if self.has_broken_disk(at) {
            return Ok(());
        }
        let started = self.cluster.start(at).await;
        started.map_err(|source| WorldError::Start { host: at, source })?;
        let host = self.cluster.host(at);
        self.observer.update_memberships(host.name().as_str(), host.membership().as_ref());
        Ok(())
    }

    /// Starts an operation through the node of a host.
    pub fn operate(&mut self, operation: Operation, through: usize) {
        let through = match self.recovery {
            Recovery::Restored(first) if self.is_in_former_cluster(through) => first,
            _ => through,
        };
        let alive = |at: usize| self.cluster.node(at).is_some();
        if !alive(through) {
            return self.note(format_args!("{operation:?}: no answer from {through}"));
        }
        let number = self.operations.begin(operation, self.now());
        let answers = self.answers.0.clone();
        let there = host_of(&operation).filter(|at| alive(*at));
        let operator = Operator {
            through: self.cluster.client(through),
            there: there.map(|at| self.cluster.client(at)),
            node: host_name(through),
            hosts: self.hosts,
            joins: Arc::clone(&self.joins),
            former_members: self.list_former_members(),
            missing_volumes: self.list_missing_volumes(),
            ignores_hazards: self.sabotage == Some(Sabotage::IgnoredHazards),
        };
        if let Some(kind) = attempt(&operation) {
            *self.attempts.entry(kind).or_insert(0) += 1;
        }
        self.note(format_args!("#{number} {operation:?} through {through}"));
        tokio::spawn(async move {
            let answer = operator.perform(operation).await;
            // The receiver is gone if the run has ended.
            let _ = answers.send((number, answer));
        });
    }

    /// Records the results of operations that have ended.
    pub fn collect_answers(&mut self) {
        while let Ok((number, answer)) = self.answers.1.try_recv() {
            self.operations.finish(number, answer.clone(), self.now());
            match answer {
                Answer::Done(fact) => {
                    self.note(format_args!("#{number} done"));
                    let fact = fact.map(|fact| self.falsify(fact));
                    let now = self.now();
                    self.acks.extend(fact.map(|fact| (now, fact)));
                }
                Answer::DoneWithoutAllNodes => {
                    self.note(format_args!("#{number} done, but a node did not answer"))
                }
                Answer::Refused(why) => self.note(format_args!("#{number} refused: {why}")),
                Answer::Failed(why) => self.note(format_args!("#{number} failed: {why}")),
            }
        }
    }

    fn falsify(&self, mut fact: Fact) -> Fact {
        if self.sabotage == Some(Sabotage::InventedWrite) && self.acks.len() == 5 {
            fact.payload.insert("deployment", "never-applied".to_owned());
        }
        fact
    }

    /// Applies the entries that were committed since the last call, and returns them.
    ///
    /// # Errors
    /// [`WorldError::Replay`].
    pub fn follow(&mut self) -> Result<Vec<ReplayedEntry>, WorldError> {
        for (known, host) in self.commits.iter_mut().zip(self.cluster.hosts()) {
            let commit = host.status().filter(|s| s.initialized).map_or(0, |s| s.commit);
            *known = commit.max(*known);
        }
        let mut steps = Vec::new();
        if self.is_restored() {
            let states = self.cluster.hosts().iter().filter_map(Host::state);
            let newest = states.chain([self.newest_state()]).max_by_key(|state| state.index());
            self.newest = newest.unwrap_or_default();
            return Ok(steps);
        }
        while let Some(entry) = self.committed(self.replay.next()) {
            let step = self.replay.apply(entry)?;
            if let EntryContent::Members { voters, .. } = &step.content {
                self.voters.clone_from(voters);
            }
            steps.push(step);
        }
        self.newest = self.replay.newest();
        Ok(steps)
    }

    /// Returns the newest committed state, also after a restore.
    #[must_use]
    pub fn newest_state(&self) -> Arc<State> {
        Arc::clone(&self.newest)
    }

    /// Returns the host of the leader. After a restore, the former cluster may have one too.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        let leads = |at: &usize| self.cluster.host(*at).status().is_some_and(|s| s.is_leader);
        (0..self.hosts).filter(leads).find(|at| !self.is_in_former_cluster(*at))
    }

    /// Returns whether a fault has deleted the volume with this token.
    #[must_use]
    pub fn has_vanished(&self, token: &DataToken) -> bool {
        self.observer.has_vanished(token)
    }

    /// Updates which operations are under way.
    pub fn retire_operations(&mut self) {
        self.operations.retire_completed(self.began.elapsed(), &self.newest);
    }

    /// Returns a committed entry from the disk of any node that knows that it is committed.
    fn committed(&self, index: u64) -> Option<jaco_engine::testing::disk::Entry> {
        let knows = self.commits.iter().zip(self.cluster.hosts());
        knows.filter(|(commit, _)| **commit >= index).find_map(|(_, h)| h.disk().entry(index))
    }

    /// Violates an invariant: starts a copy of a container on another host.
    pub async fn copy_a_container(&mut self) {
        let ours = |host: &Host| {
            let all = host.engine().containers().into_iter();
            all.into_iter().find(|c| {
                let foreign = |cluster: &String| cluster == FOREIGN_CLUSTER;
                c.labels.get(label::CLUSTER).is_some_and(|c| !foreign(c)) && c.status.is_alive()
            })
        };
        let mut found = self.cluster.hosts().iter().enumerate();
        let Some((at, container)) = found.find_map(|(at, host)| Some((at, ours(host)?))) else {
            return;
        };
        let other = (at + 1) % self.hosts;
        let request = bare(format!("{}-copy", container.name), container.labels, "app:1");
        let engine = self.cluster.host(other).engine().clone();
        if other != at
            && let Ok(id) = engine.foreign(request).await
        {
            // The engine may be disconnected.
            let _ = engine.start(&id).await;
        }
    }

    /// Returns the highest index that a host's node has reported as committed.
    #[must_use]
    pub fn commit_of(&self, host: usize) -> u64 {
        self.commits[host]
    }
}

/// Returns the audit event and deployment of an operation that must not be applied twice.
fn attempt(operation: &Operation) -> Option<String> {
    match operation {
        Operation::Restart(d) => Some(format!("restart {}", d.name())),
        Operation::Rollback(d) => Some(format!("rollback {}", d.name())),
        _ => None,
    }
}

/// The label of containers that belong to another cluster.
pub const FOREIGN_CLUSTER: &str = "00000000-0000-0000-0000-0000000000ff";

/// Prepares an engine with images and with containers that JACO must not touch.
async fn add_foreign_containers(engine: &FakeRuntime) {
    engine.no_such_image("missing:1");
    let theirs = Labels::from([
        (label::CLUSTER.to_owned(), FOREIGN_CLUSTER.to_owned()),
        (label::REPLICA.to_owned(), "web.app.1".to_owned()),
        (label::GENERATION.to_owned(), "1".to_owned()),
    ]);
    for (name, labels) in [("jaco.theirs", theirs), ("postgres", Labels::new())] {
        let request = bare(name.to_owned(), labels, "other:1");
        let id = engine.foreign(request).await.expect("an engine in memory makes it");
        engine.start(&id).await.expect("an engine in memory starts it");
    }
}

/// Returns a container with nothing but a name, labels and an image.
fn bare(name: String, labels: Labels, image: &str) -> ContainerRequest {
    let spec = ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() };
    let networks = Vec::new();
    let files = Vec::new();
    ContainerRequest { name, labels, spec: Arc::new(spec), networks, files, lead: None }
}

/// Returns the name of a host.
#[must_use]
pub fn name(at: usize) -> String {
    host_name(at).to_string()
}

/// The time that all clocks show at the start.
pub const BEGINNING: jaco_model::model::Timestamp = EPOCH;
