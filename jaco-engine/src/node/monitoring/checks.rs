//! Runs the checks of routes through this node's ingress.
//!
//! The nodes take turns by their wall clocks, so a route gets one request in each interval, and the
//! way from every node is tried. A node on which a check fails repeats it until it passes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use jaco_control::rpc::Membership;
use jaco_ingress::{Ingress, proxy::CheckFailure};
use jaco_model::{
    model::{NodeCondition, NodeId, ProblemSubject, RolloutPhase, RouteCheck, Timestamp},
    sync::LockExt,
};
use jaco_raft::clock::Clock;
use jaco_state::state::State;
use tokio::time::{Instant, sleep};

use super::NodeMonitoring;

/// The time between two looks at the schedule, and between the checks during a rollout, which needs
/// enough requests to judge a version.
const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// The delay before a failed check is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The same once the failure has been reported.
const RECHECK_DELAY: Duration = Duration::from_secs(10);
/// The number of failures in a row that are reported.
const MIN_FAILURES: u32 = 3;

/// The results that the next heartbeat reports.
#[derive(Debug, Default)]
pub(super) struct CheckResults {
    pub(super) failed: BTreeMap<ProblemSubject, String>,
    pub(super) passed: BTreeSet<ProblemSubject>,
}

/// A route with a check.
#[derive(Debug, Clone)]
struct CheckedRoute {
    domain: String,
    path: String,
    check: RouteCheck,
    /// The time between two turns, or `None` while the service is down, which is a problem already.
    interval: Option<Duration>,
}

/// What this node has done about the check of a route.
#[derive(Debug, Default)]
struct CheckProgress {
    /// The number of the last interval that has been dealt with.
    turn: u64,
    is_running: bool,
    failures: u32,
    retry_at: Option<Instant>,
}

fn list_checked_routes(state: &State) -> BTreeMap<ProblemSubject, CheckedRoute> {
    let mut routes = BTreeMap::new();
    for row in state.deployments() {
        let is_rolling =
            row.rollout.as_ref().is_some_and(|rollout| rollout.phase == RolloutPhase::Rolling);
        for route in
            state.active_revision(&row.name).into_iter().flat_map(|revision| &revision.routes)
        {
            let Some(check) = route.options.check.clone() else { continue };
            let interval = if is_rolling { TICK_INTERVAL } else { check.interval.to_std() };
            let checked = CheckedRoute {
                domain: route.domain.clone(),
                path: route.path.clone(),
                interval: state.has_healthy_replica(&row.name, &route.service).then_some(interval),
                check,
            };
            routes.insert(ProblemSubject::from_route(&route.domain, &route.path), checked);
        }
    }
    routes
}

/// Returns whether the turn with this number is a node's.
fn is_own_turn(state: &State, node: NodeId, turn: u64) -> bool {
    let ready: Vec<_> =
        state.servers().filter(|server| server.condition == NodeCondition::Ready).collect();
    let position = turn.checked_rem(ready.len() as u64);
    position.is_some_and(|position| ready[position as usize].id == node)
}

impl CheckProgress {
    fn is_due(&mut self, interval: Duration, now: Timestamp, is_own: impl Fn(u64) -> bool) -> bool {
        let turn = now.0 / (interval.as_millis() as u64).max(1);
        let has_turn = std::mem::replace(&mut self.turn, turn) != turn && is_own(turn);
        let must_retry = self.retry_at.is_some_and(|at| at <= Instant::now());
        !self.is_running && (has_turn || must_retry)
    }

    fn record(
        &mut self,
        route: &ProblemSubject,
        result: Option<Result<(), CheckFailure>>,
        results: &mut CheckResults,
    ) {
        self.is_running = false;
        match result {
            // The ingress has not got the route yet.
            None => {}
            Some(Ok(())) => {
                self.failures = 0;
                self.retry_at = None;
                if results.failed.remove(route).is_some() {
                    tracing::info!(%route, "the check of a route passes again");
                }
                results.passed.insert(route.clone());
            }
            Some(Err(failure)) => {
                self.failures += 1;
                let is_reported = self.failures >= MIN_FAILURES;
                self.retry_at =
                    Some(Instant::now() + if is_reported { RECHECK_DELAY } else { RETRY_DELAY });
                if is_reported
                    && results.failed.insert(route.clone(), failure.to_string()).is_none()
                {
                    tracing::warn!(%route, %failure, "the check of a route fails");
                }
            }
        }
    }
}

impl NodeMonitoring {
    /// Runs checks until the node stops.
    pub(in crate::node) async fn run_checks(
        self: Arc<Self>,
        membership: Arc<Membership>,
        ingress: Ingress,
        clock: Arc<dyn Clock>,
    ) {
        let mut states = membership.state.subscribe();
        let mut progress = BTreeMap::<ProblemSubject, CheckProgress>::new();
        let mut running = FuturesUnordered::new();

        loop {
            let state = states.newest();
            let routes = list_checked_routes(&state);
            progress.retain(|subject, _| routes.contains_key(subject));
            self.checks.lock_anyway().failed.retain(|subject, _| routes.contains_key(subject));

            let has_checks = !routes.is_empty();
            for (subject, route) in routes {
                let own = progress.entry(subject.clone()).or_default();
                let is_own = |turn| is_own_turn(&state, membership.id, turn);
                if route.interval.is_some_and(|interval| own.is_due(interval, clock.now(), is_own))
                {
                    own.is_running = true;
                    let ingress = &ingress;
                    running.push(Box::pin(async move {
                        (
                            subject,
                            ingress.check_route(&route.domain, &route.path, &route.check).await,
                        )
                    }));
                }
            }
            drop(state);

            let mut tick = std::pin::pin!(sleep(TICK_INTERVAL));
            loop {
                tokio::select! {
                    () = &mut tick => break,
                    Some((subject, result)) = running.next() => {
                        if let Some(own) = progress.get_mut(&subject) {
                            own.record(&subject, result, &mut self.checks.lock_anyway());
                        }
                    }
                }
            }

            // A cluster without checks does no periodic work.
            if !has_checks && running.is_empty() && states.changed().await.is_err() {
                return;
            }
        }
    }
}
