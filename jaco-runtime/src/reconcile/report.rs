//! Reports the differences between the containers of the node and the replicated state.
//!
//! Reporting is level-triggered. A difference is sent at once and then repeated with growing delays until an assignment
//! shows that the replicated state has it. Without a difference nothing is sent. While the engine does not answer,
//! nothing is known of its containers, so nothing is sent about them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use jaco_model::{
    delay::backoff,
    model::{
        AssignedReplica, Assignment, ContainerSpec, Digest, Intent, Observation, Reason, ReplicaId,
    },
    sync::LockExt as _,
};
use tokio::{
    sync::{Notify, mpsc, watch},
    time::Instant,
};

use super::{
    engine::{EngineConnection, SharedEngine},
    volumes::MountedVolumes,
};
use crate::container::EngineVersion;

/// Status of the connection to the engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum EngineStatus {
    /// The agent has not reached the engine yet.
    #[default]
    Connecting,
    /// The engine answers.
    Up(EngineVersion),
    /// The engine does not answer. No step is taken until it does.
    Down {
        /// The reason.
        reason: String,
    },
}

/// The part of an [`AgentReport`] about one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentReplicaReport {
    /// The replica.
    pub id: ReplicaId,
    /// The observation. Absent when the replica was to be removed and is gone.
    pub observation: Option<Observation>,
    /// Result of fetching the image of the next generation, with the digest of the document that asked for it.
    pub prepared: Option<(Digest, Result<(), Reason>)>,
    /// The last lines of output of a failed container.
    pub log_tail: Vec<String>,
}

/// The differences from the replicated state as the newest assignment shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgentReport {
    /// Changed replicas.
    pub replicas: Vec<AgentReplicaReport>,
    /// Volumes that were to be removed and are gone, by name in the engine.
    pub removed_volumes: Vec<String>,
    /// Present status of the engine.
    pub engine: EngineStatus,
}

/// Time in which changes are collected into one report.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// First and longest delay before a difference is sent again. A new leader waits ten seconds for reports before it lets a
/// rollout time out.
const RESEND_DELAYS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(5));

/// The state of a replica as its worker sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ObservedReplica {
    /// The session of the engine in which the worker looked.
    pub(crate) session: u64,
    pub(crate) observation: Option<Observation>,
    /// The result with the document that asked for it, so that it is never taken for the result of another document.
    pub(crate) prepared: Option<(Arc<ContainerSpec>, Result<(), Reason>)>,
    /// True when the replicated state had a result for the images of the next generation.
    pub(crate) had_prepared: bool,
    pub(crate) log_tail: Vec<String>,
}

/// The observations of all workers.
#[derive(Default)]
pub(crate) struct ObservationStore {
    replicas: Mutex<BTreeMap<ReplicaId, ObservedReplica>>,
    removed_volumes: Mutex<BTreeSet<String>>,
    /// Mounted volumes by replica.
    mounted: watch::Sender<BTreeMap<ReplicaId, MountedVolumes>>,
    changed: Notify,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock_anyway()
}

impl ObservationStore {
    /// Records the state of a replica.
    pub(crate) fn record(&self, id: &ReplicaId, observed: ObservedReplica) {
        let mut replicas = lock(&self.replicas);
        if replicas.get(id) != Some(&observed) {
            replicas.insert(id.clone(), observed);
            self.changed.notify_one();
        }
    }
    /// Returns the last observation of each replica that has one.
    pub(crate) fn list(&self) -> BTreeMap<ReplicaId, Observation> {
        let replicas = lock(&self.replicas);
        replicas
            .iter()
            .filter_map(|(id, entry)| Some((id.clone(), entry.observation.clone()?)))
            .collect()
    }

    /// Adds a reason to the last known state of a replica that has not started.
    pub(crate) fn record_reason(&self, replica: &AssignedReplica, session: u64, reason: Reason) {
        let last = lock(&self.replicas).get(&replica.id).cloned().unwrap_or_default();
        let mut known = last.observation.iter().chain([&replica.observed]);
        let seen =
            known.find(|seen| seen.generation == replica.generation).cloned().unwrap_or_default();
        if seen.container.is_none() && replica.intent == Intent::Run {
            let seen = Observation { generation: replica.generation, reason: Some(reason), ..seen };
            self.record(&replica.id, ObservedReplica { session, observation: Some(seen), ..last });
        }
    }
    /// Records the anonymous volumes that the container of a replica mounts.
    pub(crate) fn record_mounted(&self, id: &ReplicaId, volumes: MountedVolumes) {
        self.mounted.send_if_modified(|all| {
            let has_changed = all.get(id) != Some(&volumes);
            if has_changed {
                all.insert(id.clone(), volumes);
            }
            has_changed
        });
    }
    /// Returns the mounted volumes, to be watched.
    pub(crate) fn mounted(&self) -> watch::Receiver<BTreeMap<ReplicaId, MountedVolumes>> {
        self.mounted.subscribe()
    }
    /// Removes a replica that no longer has a worker.
    pub(crate) fn forget(&self, id: &ReplicaId) {
        lock(&self.replicas).remove(id);
        self.mounted.send_if_modified(|all| all.remove(id).is_some());
    }
    /// Records the volumes that were to be removed and are gone.
    pub(crate) fn record_removed_volumes(&self, gone: BTreeSet<String>) {
        let mut volumes = lock(&self.removed_volumes);
        if *volumes != gone {
            *volumes = gone;
            self.changed.notify_one();
        }
    }
}

/// Returns what the replicated state does not have yet. Pure.
fn difference(replica: &AssignedReplica, observed: &ObservedReplica) -> Option<AgentReplicaReport> {
    // If the state has forgotten the result, the worker has not looked again yet.
    let is_outdated = observed.had_prepared && replica.prepared.is_none();
    let prepared = match (&observed.prepared, &replica.prepare) {
        _ if is_outdated => None,
        (Some((of, result)), Some(desired)) if of == desired => {
            (replica.prepared.as_ref() != Some(result)).then(|| (desired.digest(), result.clone()))
        }
        _ => None,
    };
    let is_new = match &observed.observation {
        Some(seen) => seen.generation == replica.generation && *seen != replica.observed,
        None => replica.intent == Intent::Remove,
    };
    if !is_new && prepared.is_none() {
        return None;
    }
    let observation = match &observed.observation {
        // The observation is of an older generation, so only the result for the image is new.
        Some(seen) if seen.generation != replica.generation => Some(replica.observed.clone()),
        other => other.clone(),
    };
    let log_tail = if is_new { observed.log_tail.clone() } else { Vec::new() };
    Some(AgentReplicaReport { id: replica.id.clone(), observation, prepared, log_tail })
}

/// An item that was sent and that the replicated state does not have yet.
struct SentItem<T> {
    item: T,
    repeats: u32,
    resend_at: Instant,
}

/// Decides when a difference is sent again.
struct ResendSchedule<K, T>(BTreeMap<K, SentItem<T>>);

impl<K: Ord + Clone, T: PartialEq + Clone> ResendSchedule<K, T> {
    /// Returns the differences that are due now.
    fn due(&mut self, differences: BTreeMap<K, T>, now: Instant) -> Vec<(K, T)> {
        self.0.retain(|key, _| differences.contains_key(key));
        differences
            .into_iter()
            .filter(|(key, item)| {
                self.0.get(key).is_none_or(|sent| sent.item != *item || sent.resend_at <= now)
            })
            .collect()
    }
    fn mark_sent(&mut self, key: K, item: T, now: Instant) {
        let sent = self.0.get(&key).filter(|sent| sent.item == item);
        let repeats = sent.map_or(0, |sent| sent.repeats + 1);
        let resend_at = now + backoff(RESEND_DELAYS.0, repeats, RESEND_DELAYS.1);
        self.0.insert(key, SentItem { item, repeats, resend_at });
    }
    fn next_resend(&self) -> Option<Instant> {
        self.0.values().map(|sent| sent.resend_at).min()
    }
}

/// The task that sends the reports.
pub(crate) struct Reporter {
    pub(crate) engine: Arc<SharedEngine>,
    pub(crate) observations: Arc<ObservationStore>,
    pub(crate) reports: mpsc::Sender<AgentReport>,
}

impl Reporter {
    /// Sends reports until the receiver is gone.
    pub(crate) async fn run(self) {
        let mut assignments = self.engine.assignment.clone();
        let mut link = self.engine.link();
        let mut replicas = ResendSchedule(BTreeMap::new());
        let mut volumes = ResendSchedule(BTreeMap::new());
        let mut status = EngineStatus::Connecting;
        loop {
            let now = Instant::now();
            let assignment = assignments.borrow_and_update().clone();
            let connection = link.borrow_and_update().clone();
            let due = replicas.due(self.differences(assignment.as_deref(), &connection), now);
            let seen = connection.status;
            let gone = volumes.due(self.removed_volumes(assignment.as_deref()), now);
            if !due.is_empty() || !gone.is_empty() || seen != status {
                let Ok(slot) = self.reports.reserve().await else { return };
                slot.send(AgentReport {
                    replicas: due.iter().map(|(_, r)| r.clone()).collect(),
                    removed_volumes: gone.iter().map(|(v, ())| v.clone()).collect(),
                    engine: seen.clone(),
                });
                status = seen;
                for (id, report) in due {
                    replicas.mark_sent(id, report, now);
                }
                for (name, ()) in gone {
                    volumes.mark_sent(name, (), now);
                }
            }
            let resend_at = replicas.next_resend().into_iter().chain(volumes.next_resend()).min();
            tokio::select! {
                () = self.observations.changed.notified() => tokio::time::sleep(BATCH_DELAY).await,
                changed = assignments.changed() => if changed.is_err() { return },
                changed = link.changed() => if changed.is_err() { return },
                () = wait_until(resend_at) => {}
                () = self.reports.closed() => return,
            }
        }
    }

    fn differences(
        &self,
        assignment: Option<&Assignment>,
        connection: &EngineConnection,
    ) -> BTreeMap<ReplicaId, AgentReplicaReport> {
        let is_up = matches!(connection.status, EngineStatus::Up(_));
        let Some(assignment) = assignment.filter(|a| a.caught_up && is_up) else {
            return BTreeMap::new();
        };
        let replicas = lock(&self.observations.replicas);
        replicas
            .iter()
            .filter(|(_, observed)| observed.session == connection.session)
            .filter_map(|(id, observed)| difference(assignment.replicas.get(id)?, observed))
            .map(|report| (report.id.clone(), report))
            .collect()
    }

    fn removed_volumes(&self, assignment: Option<&Assignment>) -> BTreeMap<String, ()> {
        let Some(assignment) = assignment.filter(|a| a.caught_up) else { return BTreeMap::new() };
        let volumes = lock(&self.observations.removed_volumes);
        volumes.intersection(&assignment.remove_volumes).map(|v| (v.clone(), ())).collect()
    }
}

/// Waits until a time, or forever without one.
pub(crate) async fn wait_until(then: Option<Instant>) {
    match then {
        Some(then) => tokio::time::sleep_until(then).await,
        None => std::future::pending().await,
    }
}
