//! Runs the hosts under faults, and checks the invariants and the ledger while time passes.
//!
//! All workloads of a seed share one world. It follows the committed log and the engines, so that
//! the checks apply whatever a workload does.

pub mod acks;
pub mod data;
mod fault_steps;
mod faults;
mod joins;
mod losses;
pub mod manifest;
mod narration;
pub mod observer;
pub mod operate;
mod repair;
pub mod restore;
mod round;
mod time;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jaco_engine::testing::{
    Cluster, Host, Replay,
    cluster::{EPOCH, host_name},
    replay::{EntryContent, ReplayedEntry},
};
use jaco_model::model::{Availability, ContainerSpec, NodeId};
use jaco_runtime::{
    container::{Container, ContainerRequest, ContainerRuntime as _, Labels, label},
    testing::FakeRuntime,
};
use jaco_state::state::{Rules, State};
use tokio::{sync::mpsc, time::Instant};

pub use self::round::{Round, Upheaval};
use self::{
    acks::Fact,
    data::{commands::OperationLog, manifest::IMAGE_WITH_VOLUME, tokens::DataToken},
    fault_steps::FaultStep,
    joins::JoinHistory,
    observer::EngineObserver,
    operate::{Answer, Operator, host_of},
    restore::Recovery,
};
pub(crate) use self::{repair::REPAIR_INTERVAL, time::CHECK_INTERVAL};
use crate::{
    feature::Feature,
    invariants::{Checked, Invariants, Violation},
    ledger::Ledger,
    sabotage::Sabotage,
    scenario::{DataSource, Operation},
    site::{ClusterBackup, FOREIGN_CLUSTER, Site, SitePlan},
    trace::Trace,
};

/// Called whenever the hosts may have changed, to play a workload's containers or clients.
type Player = Box<dyn Fn(&World)>;

/// The hosts, their history and their checks.
pub struct World {
    /// The hosts.
    pub site: Site,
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
    /// False if frozen daemons stay frozen, as under a service manager other than systemd.
    pub has_watchdog: bool,
    pub(crate) ledger: Ledger,
    pub(crate) round: Round,
    /// The features that were in use when a fault began, each with the fault's name.
    pub(crate) pairs: BTreeSet<(Feature, &'static str)>,
    /// The number of faults so far, which tells whether one has disturbed some work.
    pub(crate) fault_count: u32,
    /// The backup that an old restore uses. It may be restored several times.
    pub(crate) old_backup: Option<ClusterBackup>,
    /// The names of the containers that a fault has ended with status 0.
    pub(crate) exited: Vec<String>,
    /// The names of the volumes that a fault has deleted and created again.
    namesakes: BTreeSet<String>,
    pub(crate) sabotage: Option<Sabotage>,
    invariants: Invariants,
    players: Vec<Player>,
    /// The committed state with the highest index so far.
    newest: Arc<State>,
    joins: Arc<JoinHistory>,
    observer: Arc<EngineObserver>,
    /// The highest commit index that each host's node has reported.
    commits: Vec<u64>,
    fault_steps: Vec<(Instant, FaultStep)>,
    answers: (mpsc::UnboundedSender<Reply>, mpsc::UnboundedReceiver<Reply>),
    /// The voters in the committed log; two sets during a change.
    voters: Vec<BTreeSet<NodeId>>,
    /// A host that has lost its disk and has not joined again.
    reinstalled: Option<usize>,
    /// The last time at which a member had an earlier version.
    held_at: Option<Duration>,
    /// The containers of each host at the last check.
    containers: Vec<Vec<Container>>,
}

type Reply = (usize, Answer);

impl World {
    /// Starts the hosts of a plan, without faults.
    pub async fn create(plan: SitePlan, sabotage: Option<Sabotage>, trace: Trace) -> Self {
        let observer = Arc::new(EngineObserver::new(sabotage));
        let hosts = plan.hosts;
        let prepare = |cluster: Cluster| cluster.observer(observer.clone());
        let site = Box::pin(Site::start_with(plan, prepare)).await;

        let mut world = Self {
            site,
            replay: Replay::default(),
            acks: Vec::new(),
            trace,
            attempts: BTreeMap::new(),
            operations: OperationLog::default(),
            recovery: Recovery::default(),
            has_watchdog: true,
            ledger: Ledger::default(),
            round: Round::default(),
            pairs: BTreeSet::new(),
            fault_count: 0,
            old_backup: None,
            exited: Vec::new(),
            namesakes: BTreeSet::new(),
            sabotage,
            invariants: Invariants::all(),
            players: Vec::new(),
            newest: Arc::default(),
            joins: Arc::default(),
            observer,
            commits: vec![0; hosts],
            fault_steps: Vec::new(),
            answers: mpsc::unbounded_channel(),
            voters: Vec::new(),
            reinstalled: None,
            held_at: None,
            containers: Vec::new(),
        };
        for at in 0..hosts {
            world.start(at).await;
            let host = world.site.cluster.host(at);
            add_foreign_containers(host.engine()).await;
            host.engine().image_declares(IMAGE_WITH_VOLUME, DataSource::Anonymous.target());
            world.observer.watch(host.name().as_str(), host.engine());
            host.disk().set_lies(sabotage == Some(Sabotage::ForgetfulDisks));
        }
        world.follow_hosts();
        world
    }

    /// Returns the simulated time since the start.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.site.elapsed()
    }

    pub(crate) fn add_player(&mut self, player: impl Fn(&Self) + 'static) {
        self.players.push(Box::new(player));
    }

    /// Lets the invariants look at the world of which they are a part.
    pub(crate) fn with_invariants<T>(
        &mut self,
        act: impl FnOnce(&mut Invariants, &Self) -> T,
    ) -> T {
        let mut invariants = std::mem::take(&mut self.invariants);
        let result = act(&mut invariants, self);
        self.invariants = invariants;
        result
    }

    /// Tells the invariants of a fault or an operation, before any node reacts.
    pub(crate) fn tell_invariants(&mut self) {
        self.with_invariants(Invariants::fault_injected);
    }

    /// Lists the containers of all hosts once for all invariants, because engines copy them.
    pub fn list_containers(&mut self) {
        let hosts = self.site.cluster.hosts().iter();
        self.containers = hosts.map(|host| host.engine().containers()).collect();
    }

    /// Returns the hosts with their containers at the last check.
    pub fn hosts_with_containers(&self) -> impl Iterator<Item = (&Host, &[Container])> {
        self.site.cluster.hosts().iter().zip(self.containers.iter().map(Vec::as_slice))
    }

    /// Updates whatever depends on the hosts, because nodes also join and leave by themselves.
    pub(crate) fn follow_hosts(&mut self) {
        for host in self.site.cluster.hosts() {
            self.observer.update_memberships(host.name().as_str(), host.membership().as_ref());
        }
        self.site.connect();
        self.site.note_joins();
        self.reinstalled.take_if(|at| self.site.cluster.host(*at).membership().is_some());
        for play in &self.players {
            play(self);
        }
    }

    /// Starts the node of a host, unless it runs.
    async fn start(&mut self, at: usize) {
        // The end of that fault starts the node.
        if self.has_broken_disk(at) {
            return;
        }
        self.site.switch_on(at).await;
        let host = self.site.cluster.host(at);
        self.observer.update_memberships(host.name().as_str(), host.membership().as_ref());
    }

    /// Joins a host as a new node. It keeps its volumes and its backups.
    pub(crate) async fn join(&mut self, at: usize, is_witness: bool) {
        self.note(format_args!("{} joins", host_name(at)));
        self.commits[at] = 0;
        let result = self.site.join_as(at, is_witness).await;
        self.accept(result);
        self.switch_on(at).await;
    }

    /// Starts an operation through the node of a host.
    pub fn operate(&mut self, operation: Operation, through: usize) {
        let through = match self.recovery {
            Recovery::Restored(first) if self.is_in_former_cluster(through) => first,
            _ => through,
        };
        let alive = |at: usize| self.site.cluster.node(at).is_some();
        if !alive(through) {
            return self.note(format_args!("{operation:?}: no answer from {through}"));
        }
        let number = self.operations.begin(operation, self.now());
        let answers = self.answers.0.clone();
        let there = host_of(&operation).filter(|at| alive(*at));
        let operator = Operator {
            through: self.site.cluster.client(through),
            there: there.map(|at| self.site.cluster.client(at)),
            node: host_name(through),
            hosts: self.site.plan.hosts,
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
    fn follow_log(&mut self) -> Checked<Vec<ReplayedEntry>> {
        for (known, host) in self.commits.iter_mut().zip(self.site.cluster.hosts()) {
            let commit = host.status().filter(|s| s.initialized).map_or(0, |s| s.commit);
            *known = commit.max(*known);
        }
        let mut steps = Vec::new();
        if self.is_restored() {
            let states = self.site.cluster.hosts().iter().filter_map(Host::state);
            let newest = states.chain([self.newest_state()]).max_by_key(|state| state.index());
            self.set_newest(newest.unwrap_or_default());
            return Ok(steps);
        }
        while let Some(entry) = self.committed(self.replay.next()) {
            let step = self.replay.apply(entry).map_err(|error| Violation {
                invariant: "every committed entry can be read",
                what: format!("{error:?}"),
            })?;
            if let EntryContent::Members { voters, .. } = &step.content {
                self.voters.clone_from(voters);
            }
            steps.push(step);
        }
        self.set_newest(self.replay.newest());
        Ok(steps)
    }

    fn set_newest(&mut self, state: Arc<State>) {
        let is_gone =
            |id| state.node(id).is_none_or(|node| node.availability == Availability::Leaving);
        if self.newest.nodes().any(|node| is_gone(node.id)) {
            self.round.upheavals.insert(Upheaval::Loss);
        }
        if !state.follows(Rules::CURRENT) {
            self.held_at = Some(self.now());
        }
        self.newest = state;
    }

    /// Returns the newest committed state, also after a restore.
    #[must_use]
    pub fn newest_state(&self) -> Arc<State> {
        Arc::clone(&self.newest)
    }

    /// Returns the host of the leader. After a restore, the former cluster may have one too.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        let leads = |at: &usize| self.site.cluster.host(*at).status().is_some_and(|s| s.is_leader);
        self.site.hosts().filter(leads).find(|at| !self.is_in_former_cluster(*at))
    }

    /// Returns whether a fault has deleted the volume with this token.
    #[must_use]
    pub fn has_vanished(&self, token: &DataToken) -> bool {
        self.observer.has_vanished(token)
    }

    /// Updates which operations are under way.
    pub fn retire_operations(&mut self) {
        self.operations.retire_completed(self.site.elapsed(), &self.newest);
    }

    /// Returns a committed entry from the disk of any node that knows that it is committed.
    fn committed(&self, index: u64) -> Option<jaco_engine::testing::disk::Entry> {
        let knows = self.commits.iter().zip(self.site.cluster.hosts());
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
        let mut found = self.site.cluster.hosts().iter().enumerate();
        let Some((at, container)) = found.find_map(|(at, host)| Some((at, ours(host)?))) else {
            return;
        };
        let other = (at + 1) % self.site.plan.hosts;
        let request = bare(format!("{}-copy", container.name), container.labels, "app:1");
        let engine = self.site.cluster.host(other).engine().clone();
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
