//! Runs the scheduler: plans the deployments that a change of the state concerns, and proposes every plan.
//!
//! It makes no decisions. The state machine refuses a batch that was planned from an outdated version. The change that
//! outdated it leads to the next plan. If every batch of a deployment is refused, the attempts become rare, because each one
//! is an entry in the log.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt, stream};
use jaco_model::{
    delay::backoff,
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Timestamp},
};
use jaco_raft::clock::Clock;
use jaco_state::{
    command::{Command, Reconcile},
    scheduler::{self, Readings},
    state::State,
};
use tokio::time::Instant;

use super::{
    super::{driver::Task, former_hosts::FormerHosts, propose::Propose, samples::Sampler},
    lost::LostNodes,
};
use crate::control::Sessions;

/// Maximum number of batches that are proposed at a time: they share entries of the log.
const MAX_PROPOSALS: usize = 64;
/// Number of refusals in a row up to which a deployment is planned again at once.
const MAX_QUICK_RETRIES: u32 = 3;
/// First and longest delay after further refusals, unless the deployment changes.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// The step of the wall clock from which it counts as having been set.
const MIN_CLOCK_JUMP: Duration = Duration::from_secs(2);

/// Plans the deployments and proposes the changes.
pub(in crate::control) struct Schedule {
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
    sampler: Option<Arc<dyn Sampler>>,
    /// The heartbeats, with the requests by which rollouts are judged.
    sessions: Sessions,
    lost: LostNodes,
    former_hosts: FormerHosts,
    measuring_since: Timestamp,
    /// The time of the last pass by the wall clock, and by a clock that does not jump.
    last_pass: (Timestamp, Instant),
    /// The state of the last pass; `None` before the first pass of a term.
    seen: Option<Arc<State>>,
    /// Deployments whose last batch was not applied.
    retries: BTreeSet<DeploymentName>,
    /// Number of refusals in a row, by deployment.
    refusals: BTreeMap<DeploymentName, u32>,
    /// Times at which deployments are planned even without a change.
    timers: BTreeMap<DeploymentName, Timestamp>,
}

impl Schedule {
    pub(in crate::control) fn new(propose: Arc<dyn Propose>, clock: Arc<dyn Clock>) -> Self {
        let (sampler, lost, seen, retries, refusals, timers) = Default::default();
        let former_hosts = FormerHosts::new();
        let sessions = Sessions::default();
        let now = clock.now();
        Self {
            propose,
            clock,
            sampler,
            sessions,
            lost,
            former_hosts,
            measuring_since: now,
            last_pass: (now, Instant::now()),
            seen,
            retries,
            refusals,
            timers,
        }
    }

    /// Lets the scheduler wait for hosts of the former cluster that answer.
    pub(in crate::control) fn with_former_hosts(self, former_hosts: FormerHosts) -> Self {
        Self { former_hosts, ..self }
    }

    /// Lets the scheduler prefer nodes with less pressure if they are equal otherwise.
    pub(in crate::control) fn with_sampler(self, sampler: Arc<dyn Sampler>) -> Self {
        Self { sampler: Some(sampler), ..self }
    }

    /// Lets rollouts heed the requests that the nodes report.
    pub(in crate::control) fn with_sessions(self, sessions: Sessions) -> Self {
        Self { sessions, ..self }
    }

    fn readings(&mut self, state: &State, now: Timestamp) -> Readings {
        let samples = self.sampler.as_ref().map(|s| s.samples()).unwrap_or_default();
        let pressure = samples.nodes.iter().map(|(node, load)| (*node, load.pressure())).collect();
        let mut lost_since = self.lost.update(state, now);
        for (node, since) in lost_since.iter_mut().filter(|(id, _)| state.is_former_member(**id)) {
            *since = self.former_hosts.lost_since(*node, now);
        }
        self.notice_clock_jump(now);
        Readings { pressure, lost_since, measuring_since: self.measuring_since }
    }

    fn notice_clock_jump(&mut self, now: Timestamp) {
        let (then, instant) = std::mem::replace(&mut self.last_pass, (now, Instant::now()));
        let is_set_forward = now > then.after(instant.elapsed() + MIN_CLOCK_JUMP);
        let is_set_back = now < self.measuring_since;
        if is_set_forward || is_set_back {
            self.measuring_since = now;
        }
    }

    /// Returns the deployments to plan: those that have changed, those whose batch was not applied, and those that are
    /// due.
    fn touched(&mut self, state: &State, now: Timestamp) -> BTreeSet<DeploymentName> {
        let mut touched = match &self.seen {
            None => state.deployments().map(|d| d.name.clone()).collect(),
            Some(seen) => scheduler::touched(seen, state),
        };
        touched.append(&mut self.retries);
        touched.extend(self.timers.iter().filter(|(_, at)| **at <= now).map(|(n, _)| n.clone()));
        self.timers.retain(|name, _| !touched.contains(name) && state.deployment(name).is_some());
        touched
    }

    /// Proposes every batch.
    ///
    /// # Errors
    /// The first failure that the next change of the state does not correct.
    async fn carry_out(&mut self, batches: Vec<Reconcile>) -> Result<(), ApiError> {
        let propose = &self.propose;
        let results: Vec<_> = stream::iter(batches)
            .map(|batch| async move {
                let name = batch.deployment.clone();
                (name, propose.propose(None, Command::Reconcile(batch)).await)
            })
            .buffer_unordered(MAX_PROPOSALS)
            .collect()
            .await;
        let mut first = Ok(());
        for (name, result) in results {
            match result {
                Ok(_) => {
                    self.refusals.remove(&name);
                }
                // The state has changed: this node sees it now or soon. The change need not concern
                // the deployment itself.
                Err(error) if is_outdated(&error) => {
                    tracing::debug!(deployment = %name, %error, "planned from an older state");
                    self.retry_refused(name);
                }
                Err(error) if error.code == ErrorCode::DeploymentNotFound => {}
                Err(error) => {
                    self.retries.insert(name);
                    first = first.and(Err(error));
                }
            }
        }
        first
    }

    /// Plans a deployment again whose batch was refused.
    fn retry_refused(&mut self, name: DeploymentName) {
        let refusals = self.refusals.entry(name.clone()).or_default();
        *refusals += 1;
        if *refusals <= MAX_QUICK_RETRIES {
            self.retries.insert(name);
            return;
        }
        let delay = backoff(RETRY_DELAYS.0, *refusals - MAX_QUICK_RETRIES - 1, RETRY_DELAYS.1);
        let at = self.clock.now().after(delay);
        let timer = self.timers.entry(name).or_insert(at);
        *timer = at.min(*timer);
    }
}

/// Returns true if a batch was refused because the state has changed since it was planned, so that something it needs
/// is taken.
fn is_outdated(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::Conflict | ErrorCode::SubnetPoolExhausted)
}

#[async_trait]
impl Task for Schedule {
    fn name(&self) -> &'static str {
        "schedule"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        let now = self.clock.now();
        let touched = self.touched(&state, now);
        let readings = self.readings(&state, now);
        let trials = self.sessions.observations().list_trials(&state, now);
        let plan = scheduler::plan_with_trials(&state, &touched, now, &readings, &trials);
        self.seen = Some(state);
        self.timers.extend(plan.wakes);
        let is_planned = |name: &DeploymentName| plan.batches.iter().any(|b| b.deployment == *name);
        self.refusals.retain(|name, _| !touched.contains(name) || is_planned(name));
        self.carry_out(plan.batches).await?;
        Ok(self.timers.values().min().copied())
    }
}
