//! Finds the problems of rollouts, services and routes.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{
    Deployment, DeploymentPhase, Health, Intent, Mode, ProblemKind, Replica, ReplicaId,
    ReplicaState, RevisionOrigin, RolloutPhase, ServiceName, ServiceStatus, Timestamp,
};

use super::{Symptom, cluster::identify_outage};
use crate::{
    state::State,
    summary::{self, cron::last_failure, deployment::is_rolling_out, listeners::why_closed},
};

/// A replica is in a crash loop after this number of failures, each within `CRASH_INTERVAL` of the next.
const MIN_CRASHES: u32 = 3;
const CRASH_INTERVAL: Duration = Duration::from_mins(5);
/// The time for which a replica may take to start, and for which a route may wait for it.
const START_GRACE: Duration = Duration::from_mins(5);
/// The time for which a rollout that was rolled back stays a problem.
const ROLLBACK_NOTICE: Duration = Duration::from_hours(24);

/// The latest series of failures of a container.
#[derive(Default)]
struct CrashSeries {
    first: Timestamp,
    last: Timestamp,
    count: u32,
    reason: Option<String>,
}

type Crashes<'a> = BTreeMap<(&'a ReplicaId, u64), CrashSeries>;

struct DeploymentCheck<'a> {
    state: &'a State,
    row: &'a Deployment,
    crashes: &'a Crashes<'a>,
    applied_at: Timestamp,
    now: Timestamp,
}

pub(super) fn check_deployments(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut crashes = Crashes::new();
    for event in state
        .events_after(0)
        .filter(|event| matches!(event.state, ReplicaState::Degraded | ReplicaState::Failed))
    {
        let series = crashes.entry((&event.replica, event.generation)).or_default();
        if series.count == 0 || event.at.since(series.last) > CRASH_INTERVAL {
            series.first = event.at;
            series.count = 0;
        }
        series.last = event.at;
        series.count = series.count + 1;
        series.reason = event.reason.as_ref().map(|reason| reason.message.clone());
    }
    let running = state.deployments().filter(|row| row.phase == DeploymentPhase::Running);
    running
        .flat_map(|row| {
            DeploymentCheck {
                state,
                row,
                crashes: &crashes,
                applied_at: state.active_revision(&row.name).map_or(row.created_at, |r| r.at),
                now,
            }
            .run()
        })
        .collect()
}

impl DeploymentCheck<'_> {
    fn run(&self) -> Vec<Symptom> {
        let name = &self.row.name;
        let status = summary::deployment::status(self.state, self.row);
        let mut services: BTreeMap<_, _> = status
            .services
            .iter()
            .filter_map(|service| Some((&service.name, self.check_service(service)?)))
            .collect();
        let roots: Vec<_> =
            services.keys().map(|service| self.find_root(service, &services)).collect();
        for (symptom, root) in services.values_mut().zip(roots) {
            symptom.origin = Some(root).filter(|root| *root != symptom.problem.id);
        }
        let mut found = Vec::from_iter(self.check_rollout());
        let served = status.routes.iter().filter(|_| self.state.maintenance(name).is_none());
        for route in served.filter(|route| route.options.redirect_to.is_none()) {
            if let Some(cause) =
                services.get(&route.service).filter(|symptom| symptom.problem.is_critical)
            {
                let address = format!("{}{}", route.domain, route.path.trim_end_matches('/'));
                let symptom = Symptom::new(
                    ProblemKind::RouteDown,
                    format!("route/{address}"),
                    format!("{address} has no healthy replica"),
                    cause.problem.since,
                );
                found.push(Symptom {
                    origin: Some(cause.root()),
                    ..symptom
                        .with_advice(&cause.problem.title, &cause.problem.command)
                        .with_impact([name], true)
                });
            }
        }
        found.extend(why_closed(self.state, self.row).map(|cause| {
            Symptom::new(
                ProblemKind::RouteDown,
                format!("ports/{name}"),
                format!("A port of {name} is closed"),
                self.applied_at,
            )
            .with_advice(cause, "jaco doctor")
            .with_impact([name], true)
        }));
        found.extend(services.into_values());
        found
    }

    /// Follows `depends_on` to the first service that is down. Without one, a service that went down with its node explains later failures.
    fn find_root<'a>(
        &'a self,
        mut name: &'a ServiceName,
        all: &BTreeMap<&ServiceName, Symptom>,
    ) -> String {
        for _ in all {
            let schedule =
                self.state.active_service(&self.row.name, name).map(|service| &service.schedule);
            let mut needed = schedule
                .into_iter()
                .flat_map(|schedule| schedule.depends_on.keys().chain(&schedule.beside));
            let Some(next) = needed
                .find(|other| all.get(other).is_some_and(|symptom| symptom.problem.is_critical))
            else {
                break;
            };
            name = next;
        }
        let own = &all[name];
        all.values()
            .find(|other| {
                own.origin.is_none()
                    && other.origin.is_some()
                    && other.problem.is_critical
                    && other.problem.since <= own.problem.since.after(Duration::from_secs(10))
            })
            .unwrap_or(own)
            .root()
    }

    fn check_rollout(&self) -> Option<Symptom> {
        let name = &self.row.name;
        let rollout =
            self.row.rollout.as_ref().filter(|rollout| rollout.to == self.row.revision)?;
        let (revision, verdict, command) =
            match (self.state.active_revision(name)?.origin, &rollout.phase) {
                (_, RolloutPhase::Paused | RolloutPhase::Failed) => {
                    (rollout.to, "has failed", format!("jaco rollback {name}"))
                }
                (RevisionOrigin::AutoRollback(_), _)
                    if self.now.since(self.applied_at) < ROLLBACK_NOTICE =>
                {
                    (rollout.from, "was rolled back", format!("jaco logs {name} --since 1d"))
                }
                _ => return None,
            };
        let mut replicas = self
            .state
            .failed_replicas_of(name)
            .chain(self.state.replicas_of(name))
            .map(|replica| &**replica);
        let symptom = Symptom::new(
            ProblemKind::RolloutFailed,
            format!("rollout/{name}"),
            format!("Revision {revision} of {name} {verdict}"),
            self.applied_at,
        );
        Some(
            symptom
                .with_advice(rollout.reason.as_ref()?, command)
                .with_impact([name], false)
                .with_output(replicas.find(|r| r.revision == revision && r.log_tail.is_some())),
        )
    }

    fn check_service(&self, service: &ServiceStatus) -> Option<Symptom> {
        let state = self.state;
        let name = &self.row.name;
        let id = format!("{name}/{}", service.name);
        let describe = |kind, verdict: &str, since, cause: &str| {
            let command = if kind == ProblemKind::ServiceBlocked {
                format!("jaco explain {id}")
            } else {
                format!("jaco logs {id} --tail 100")
            };
            Symptom::new(kind, format!("service/{id}"), format!("{id} {verdict}"), since)
                .with_advice(cause, command)
                .with_impact([name], service.running == 0 && service.cron.is_none())
        };
        if let Some(run) = service.cron.as_ref().and_then(last_failure) {
            let symptom = describe(
                ProblemKind::RunFailed,
                "has failed its last run",
                run.ended_at.unwrap_or(run.tick),
                run.reason.as_deref().unwrap_or_default(),
            );
            return Some(symptom.with_output(
                run.replica.as_ref().and_then(|id| state.replica(id)).map(|replica| &**replica),
            ));
        }
        let wanted = state.replicas_of_service(name, &service.name).filter(|r| {
            r.intent == Intent::Run && !r.is_completed() && !(r.tick.is_some() && r.has_ended())
        });
        let symptoms = wanted.filter_map(|replica| {
            let (kind, verdict, since, cause) = self.check_replica(replica)?;
            let of_rollout = || {
                self.row
                    .rollout
                    .as_ref()
                    .filter(|r| {
                        r.to == replica.revision
                            && matches!(r.phase, RolloutPhase::Paused | RolloutPhase::Failed)
                    })
                    .map(|_| format!("rollout/{name}"))
            };
            let origin =
                state.node(replica.node).and_then(|node| identify_outage(node)).or_else(of_rollout);
            Some(Symptom {
                origin,
                ..describe(kind, verdict, since, &cause).with_output(Some(replica))
            })
        });
        symptoms.min_by_key(|symptom| (symptom.origin.is_some(), symptom.output.is_none())).or_else(
            || {
                let cause = self
                    .row
                    .unplaced
                    .get(&service.name)
                    .filter(|_| service.running < service.desired)?;
                let is_planned =
                    service.running > 0 && state.nodes().any(|node| node.is_being_emptied());
                let origin = state
                    .nodes()
                    .filter(|node| node.condition_since >= self.applied_at)
                    .find_map(|node| identify_outage(node));
                (!is_planned).then(|| Symptom {
                    origin,
                    ..describe(
                        ProblemKind::ServiceBlocked,
                        "cannot be placed",
                        self.applied_at,
                        cause,
                    )
                })
            },
        )
    }

    fn check_replica(
        &self,
        replica: &Replica,
    ) -> Option<(ProblemKind, &'static str, Timestamp, String)> {
        let state = self.state;
        let seen = &replica.observed;
        let node = state.node(replica.node)?;
        let crashes = self.crashes.get(&(&replica.id, replica.generation));
        let looping = crashes.filter(|series| {
            series.count >= MIN_CRASHES && self.now.since(series.last) < CRASH_INTERVAL
        });
        // A rollout and a transfer report their own failures.
        let is_planned = || {
            (is_rolling_out(self.row) && replica.revision == self.row.revision)
                || state.holding_transfer(replica).is_some()
        };
        if node.condition.holds_replicas()
            && ((replica.is_running() && looping.is_none()) || is_planned())
        {
            return None;
        }
        let status = summary::replica(state, replica);
        let has_error = status.reason.as_ref().is_some_and(|reason| reason.code.is_some())
            || state.find_awaited_volume(replica).is_some();
        let cause = status.reason.map(|reason| reason.message).unwrap_or_default();
        let since = crashes.map_or(status.since, |series| series.first);
        Some(match (status.state, looping) {
            (ReplicaState::Lost, _) => {
                (ProblemKind::ServiceBlocked, "waits for its node", node.condition_since, cause)
            }
            (ReplicaState::Failed, _)
                if state.service_of_replica(replica)?.schedule.mode == Mode::Job =>
            {
                (ProblemKind::RunFailed, "has failed", since, cause)
            }
            (ReplicaState::Failed, None) => (ProblemKind::CrashLoop, "has failed", since, cause),
            (ReplicaState::Degraded, _) if seen.health == Health::Unhealthy => {
                (ProblemKind::CrashLoop, "is unhealthy", since, cause)
            }
            (_, Some(series)) => (
                ProblemKind::CrashLoop,
                "keeps crashing",
                since,
                series.reason.clone().unwrap_or(cause),
            ),
            (ReplicaState::Degraded, _) => (ProblemKind::CrashLoop, "has crashed", since, cause),
            _ if has_error
                || seen.pull_failures > 0
                || self.now.since(status.since) > START_GRACE =>
            {
                (
                    ProblemKind::ServiceBlocked,
                    "cannot start",
                    replica.created_at.max(self.applied_at),
                    cause,
                )
            }
            _ => return None,
        })
    }
}
