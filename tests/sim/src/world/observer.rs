//! Observes the actions of nodes on their engines.
//!
//! Records with each action what is only known at that time: whether the node had caught up, and which
//! containers of the same service ran on other hosts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use jaco_control::rpc::Membership;
use jaco_engine::testing::engine::{Act, EngineChangeObserver};
use jaco_model::model::NodeId;
use jaco_runtime::{
    container::{Container, label},
    testing::FakeRuntime,
};
use tokio::time::Instant;

use super::data::tokens::{DataStart, DataToken, DataTokens};
use crate::sabotage::Sabotage;

/// A running container of one of the scenario's deployments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningCopy {
    /// The name of the host.
    pub host: String,
    /// The ID of the container.
    pub container: String,
    /// The ID of the replica.
    pub replica: String,
    /// The generation of the replica.
    pub generation: u64,
    /// The time of the scheduled run, if it belongs to one.
    pub tick: Option<String>,
}

impl RunningCopy {
    /// Describes a container of a host. Returns `None` if it does not run, or belongs to no replica.
    #[must_use]
    pub fn new(host: &str, container: &Container) -> Option<Self> {
        let label = |key: &str| container.labels.get(key).filter(|_| container.status.is_alive());
        Some(Self {
            replica: label(label::REPLICA)?.clone(),
            generation: label(label::GENERATION)?.parse().ok()?,
            tick: label(label::SCHEDULED_RUN).cloned(),
            host: host.to_owned(),
            container: container.id.clone(),
        })
    }
}

/// An action of a node on its engine.
#[derive(Debug, Clone)]
pub struct ObservedAct {
    /// The simulated time.
    pub at: Duration,
    /// The name of the host.
    pub host: String,
    /// The action.
    pub act: Act,
    /// True if the action is complete, false if it was requested.
    pub done: bool,
    /// The ID of the node, if known.
    pub member: Option<NodeId>,
    /// True if the node had caught up; `None` if unknown.
    pub caught_up: Option<bool>,
    /// The time since the node has started as a member.
    pub uptime: Duration,
    /// True if the action is a step in the restart of an existing container of a service.
    pub restarts_service: bool,
    /// After a start, all running containers of the same service, including the new one.
    pub copies: Vec<RunningCopy>,
    /// After the start of a container with data, its tokens and those of its neighbours.
    pub data: Option<DataStart>,
    /// The tokens of the volumes that the action has deleted.
    pub deleted: Vec<DataToken>,
}

/// Observes the engines of all hosts.
#[derive(Default)]
pub struct EngineObserver {
    seen: Mutex<ObserverState>,
}

#[derive(Default)]
struct ObserverState {
    began: Option<Instant>,
    observed_acts: Vec<ObservedAct>,
    engines: BTreeMap<String, FakeRuntime>,
    members: BTreeMap<String, Weak<Membership>>,
    started_at: BTreeMap<String, Instant>,
    sabotage: Option<Sabotage>,
    tokens: DataTokens,
    /// The tokens of the volumes that faults have deleted.
    vanished: BTreeSet<DataToken>,
}

impl EngineObserver {
    /// Creates an observer without engines.
    #[must_use]
    pub fn new(sabotage: Option<Sabotage>) -> Self {
        let seen =
            ObserverState { began: Some(Instant::now()), sabotage, ..ObserverState::default() };
        Self { seen: Mutex::new(seen) }
    }
    /// Adds the engine of a host.
    pub fn watch(&self, host: &str, engine: &FakeRuntime) {
        self.lock().engines.insert(host.to_owned(), engine.clone());
    }
    /// Sets the membership of a host's node, which is `None` outside of the cluster.
    pub fn update_memberships(&self, host: &str, membership: Option<&Arc<Membership>>) {
        let weak = membership.map(Arc::downgrade).unwrap_or_default();
        let mut seen = self.lock();
        if !seen.members.get(host).is_some_and(|known| known.ptr_eq(&weak)) {
            seen.started_at.insert(host.to_owned(), Instant::now());
        }
        seen.members.insert(host.to_owned(), weak);
    }
    /// Returns the actions since the last call.
    pub fn take(&self) -> Vec<ObservedAct> {
        std::mem::take(&mut self.lock().observed_acts)
    }

    /// Records that a fault has deleted volumes of a host.
    pub fn record_vanished_volumes(&self, host: &str) {
        let seen = &mut *self.lock();
        seen.vanished.extend(seen.tokens.take_deleted(host, &seen.engines[host]));
    }
    /// Returns whether a fault has deleted the volume with this token.
    pub fn has_vanished(&self, token: &DataToken) -> bool {
        self.lock().vanished.contains(token)
    }

    fn lock(&self) -> MutexGuard<'_, ObserverState> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, host: &str, act: &Act, done: bool) {
        let seen = &mut *self.lock();
        let member = seen.members.get(host).and_then(Weak::upgrade);
        let caught_up = member.as_deref().map(has_caught_up);
        let uptime = seen.started_at.get(host).map(Instant::elapsed).unwrap_or_default();
        let restarts_service =
            member.as_ref().is_some_and(|member| seen.restarts_service(host, member, act));
        let member = member.map(|m| m.id);
        let copies = match act {
            Act::Start(id) if done => seen.copies_of(host, id),
            _ => Vec::new(),
        };
        let (data, deleted) = match (act, seen.engines.get(host).filter(|_| done)) {
            (Act::Start(id), Some(engine)) => {
                (seen.tokens.record_start(host, engine, id), Vec::new())
            }
            (Act::Remove(_) | Act::RemoveVolume(_), Some(engine)) => {
                (None, seen.tokens.take_deleted(host, engine))
            }
            _ => (None, Vec::new()),
        };
        let at = seen.began.map(|began| began.elapsed()).unwrap_or_default();
        let host = host.to_owned();
        let act = act.clone();
        seen.observed_acts.push(ObservedAct {
            at,
            host,
            act,
            done,
            member,
            caught_up,
            uptime,
            restarts_service,
            copies,
            data,
            deleted,
        });
    }
}

/// Returns whether a node has applied all that was committed at some time after its start. Its
/// lease may prove that an instant before its raft status says so.
fn has_caught_up(membership: &Membership) -> bool {
    let commit = membership.lease.borrow().commit;
    let is_proved = commit != 0 && membership.state.newest().index() >= commit;
    is_proved || membership.raft.status().borrow().caught_up
}

impl ObserverState {
    /// Judges by the node's own state. Jobs and singletons must wait for a quorum.
    fn restarts_service(&self, host: &str, membership: &Membership, act: &Act) -> bool {
        let (Act::Start(id) | Act::Stop(id)) = act else { return false };
        let containers = self.engines.get(host).map(FakeRuntime::containers).unwrap_or_default();
        let container = containers.iter().find(|container| container.id == *id);
        let Some(name) = container.and_then(|container| container.labels.get(label::REPLICA))
        else {
            return false;
        };

        let state = membership.state.newest();
        let mut own = state.replicas_on(membership.id);
        own.find(|replica| replica.id.to_string() == *name).is_some_and(|replica| {
            let service = state.service_of_replica(replica);
            // A sidecar restarts after its main container.
            (matches!(act, Act::Start(_)) || replica.beside.is_some())
                && replica.tick.is_none()
                && service.is_some_and(|planned| !planned.schedule.never_runs_twice())
        })
    }

    fn copies_of(&self, host: &str, id: &str) -> Vec<RunningCopy> {
        let Some(engine) = self.engines.get(host) else { return Vec::new() };
        let present = engine.containers();
        let started = present.iter().find(|c| c.id == id || c.name == id);
        let Some(service) = started.and_then(service_of_replica) else { return Vec::new() };
        let mut copies = Vec::new();
        for (host, engine) in &self.engines {
            let containers = engine.containers();
            let of_service = containers.iter().filter(|c| service_of_replica(c) == Some(service));
            copies.extend(of_service.filter_map(|c| RunningCopy::new(host, c)));
        }
        copies
    }
}

/// Returns the deployment and service of a container, if it has them.
#[must_use]
pub fn service_of_replica(container: &Container) -> Option<(&str, &str)> {
    let label = |key: &str| container.labels.get(key).map(String::as_str);
    Some((label(label::DEPLOYMENT)?, label(label::SERVICE)?))
}

impl EngineChangeObserver for EngineObserver {
    fn asked(&self, host: &str, act: &Act) {
        self.note(host, act, false);
    }
    fn done(&self, host: &str, act: &Act) {
        self.note(host, act, true);
    }
    fn lies(&self, host: &str, act: &Act) -> bool {
        let seen = self.lock();
        let (Some(Sabotage::DeafEngine), Act::Remove(id)) = (seen.sabotage, act) else {
            return false;
        };
        // A container that stops properly is no longer running when it is removed. This one must be killed.
        let found = seen.engines.get(host).map(FakeRuntime::containers).unwrap_or_default();
        found.iter().any(|c| c.id == *id && c.status.is_alive())
    }
}
