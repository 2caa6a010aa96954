//! Combines the symptoms with the records of open problems.
//!
//! A problem is not over when its symptom is gone, because a restart or an update replaces the
//! evidence. It is over when its subject is seen to be healthy, or is no longer meant to run.

use std::{collections::BTreeSet, time::Duration};

use jaco_model::model::{
    ClusterProblem, DeploymentName, DeploymentPhase, DeploymentState, Intent, Mode, Node,
    NodeCondition, ProblemKind, ProblemSubject, RolloutPhase, ServiceName, StackState, Timestamp,
    UpdatePolicy,
};

use super::Symptom;
use crate::{state::State, summary, updates::EffectiveRules};

/// What is known about the subject of an open problem that has no symptom.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SubjectHealth {
    Healthy,
    /// Something is under way, and its result is not known yet.
    Unknown,
    /// It has been stopped or removed.
    Gone,
}

impl SubjectHealth {
    fn unless_pending(is_pending: bool) -> Self {
        if is_pending { Self::Unknown } else { Self::Healthy }
    }
}

pub(super) fn assess_subject(state: &State, subject: &ProblemSubject) -> SubjectHealth {
    use ProblemSubject as Subject;

    let is_running =
        |name| state.deployment(name).is_some_and(|row| row.phase == DeploymentPhase::Running);
    match subject {
        Subject::Node(name) => {
            state.node_named(name).map_or(SubjectHealth::Gone, |node| assess_node(state, node))
        }
        Subject::Disk(name)
        | Subject::Clock(name)
        | Subject::Drain(name)
        | Subject::State(name)
        | Subject::DeletedCopies(name)
            if state.node_named(name).is_none() =>
        {
            SubjectHealth::Gone
        }
        Subject::Service { deployment, .. }
        | Subject::Schedule { deployment, .. }
        | Subject::Rollout(deployment)
        | Subject::Ports(deployment)
        | Subject::Maintenance(deployment)
        | Subject::LabelRoutes(deployment)
        | Subject::Images(deployment)
        | Subject::StoredSettings(deployment)
            if !is_running(deployment) =>
        {
            SubjectHealth::Gone
        }
        Subject::Service { deployment, service } => assess_service(state, deployment, service),
        Subject::Rollout(name) => {
            let rollout = state.deployment(name).and_then(|row| row.rollout.as_ref());
            SubjectHealth::unless_pending(
                rollout.is_some_and(|rollout| rollout.phase == RolloutPhase::Rolling),
            )
        }
        Subject::Images(name) => {
            // A changed service has not been checked yet.
            let mut findings = state.updates(name).findings.iter();
            let is_pending = findings.any(|(service, finding)| {
                finding.candidate.is_some() && state.image_finding(name, service).is_none()
            });
            let is_checked = EffectiveRules::new(state, name).policy != UpdatePolicy::Off;
            SubjectHealth::unless_pending(is_pending && is_checked)
        }
        Subject::Route { .. } | Subject::Port { .. } => {
            match state.list_served_entrances().get(subject) {
                Some(to) => SubjectHealth::unless_pending(
                    !state.has_healthy_replica(to.deployment, to.service),
                ),
                None => SubjectHealth::Gone,
            }
        }
        Subject::Certificate { domain } => match summary::certificate(state, domain) {
            Some(row) if row.deployments.is_empty() => SubjectHealth::Gone,
            Some(row) => SubjectHealth::unless_pending(row.certificate.is_none()),
            None => SubjectHealth::Gone,
        },
        Subject::Repo(name) | Subject::CommitStatuses(name) if state.repo(name).is_none() => {
            SubjectHealth::Gone
        }
        Subject::Stack { repo, label } => {
            let stacks = state.repo(repo).map(|row| summary::repos::describe_stacks(state, row));
            let stack = stacks.into_iter().flatten().find(|stack| stack.label() == *label);
            match stack.map(|stack| stack.state) {
                Some(StackState::Queued | StackState::Building) => SubjectHealth::Unknown,
                Some(_) => SubjectHealth::Healthy,
                None => SubjectHealth::Gone,
            }
        }
        Subject::FloatingAddress if state.edge().settings.floating_address.is_none() => {
            SubjectHealth::Gone
        }
        Subject::DnsRecords if state.edge().settings.dns_name.is_none() => SubjectHealth::Gone,
        Subject::Volume(id) | Subject::ReplacedData(id) if !is_volume_used(state, id.as_str()) => {
            SubjectHealth::Gone
        }
        Subject::Drill(name) if state.deployment(name).is_none() => SubjectHealth::Gone,
        Subject::ReplacedData(id) => assess_replaced_data(state, id.as_str()),
        Subject::Volume(id) => {
            // An overdue backup has only begun.
            let mut backups = state
                .transfers()
                .filter(|transfer| transfer.operation.writes_backup() && !transfer.has_ended());
            let is_pending = backups
                .any(|transfer| transfer.volumes.iter().any(|volume| volume.id == id.as_str()));
            SubjectHealth::unless_pending(is_pending)
        }
        _ => SubjectHealth::Healthy,
    }
}

fn is_volume_used(state: &State, id: &str) -> bool {
    let mut records = state.volume_records().filter(|record| state.volume_id(record) == id);
    records.any(|record| state.dependants_of_volume(record).next().is_some())
}

fn assess_replaced_data(state: &State, id: &str) -> SubjectHealth {
    let mut volumes = state.volume_records().map(|record| state.volume_ref(record));
    match volumes.find(|volume| volume.id == id) {
        Some(volume) if state.has_lost_data(&volume) => SubjectHealth::Unknown,
        Some(volume) if state.find_succeeding_backup(&volume.name).is_none() => {
            SubjectHealth::Healthy
        }
        // The report has only expired.
        _ => SubjectHealth::Gone,
    }
}

fn assess_node(state: &State, node: &Node) -> SubjectHealth {
    if node.condition == NodeCondition::Ready {
        SubjectHealth::Healthy
    } else if node.is_being_emptied() && state.load(node.id) == 0 {
        SubjectHealth::Gone
    } else {
        SubjectHealth::Unknown
    }
}

fn assess_service(state: &State, deployment: &DeploymentName, name: &ServiceName) -> SubjectHealth {
    let services =
        summary::deployment(state, deployment).map(|status| status.services).unwrap_or_default();
    let status = services.into_iter().find(|service| service.name == *name);
    let (Some(status), Some(planned)) = (status, state.active_service(deployment, name)) else {
        return SubjectHealth::Gone;
    };

    if status.cron.is_some() {
        return SubjectHealth::Healthy;
    }
    if status.desired == 0 {
        return SubjectHealth::Gone;
    }
    // A job that runs has not succeeded yet.
    if planned.schedule.mode == Mode::Job {
        return SubjectHealth::unless_pending(status.state != DeploymentState::Active);
    }

    let wanted =
        state.replicas_of_service(deployment, name).filter(|replica| replica.intent == Intent::Run);
    let needed = wanted.count().max(status.desired as usize);
    SubjectHealth::unless_pending((status.running as usize) < needed)
}

/// Returns whether a problem of this kind tends to come back, so that its recovery stays listed
/// until the problem is closed.
fn may_recur(kind: ProblemKind) -> bool {
    use ProblemKind as Kind;
    matches!(kind, Kind::NodeDown | Kind::CrashLoop | Kind::RouteDown | Kind::RequestsFailing)
}

/// Gives a symptom the beginning that is on record.
pub(super) fn continue_record(symptom: &mut Symptom, recorded: &ClusterProblem) {
    let problem = &mut symptom.problem;
    problem.since = recorded.since;

    // Between two crashes, and after a restart, the replica only seems to be starting.
    if !symptom.grace.is_zero() && recorded.kind == ProblemKind::CrashLoop {
        problem.kind = recorded.kind;
        problem.title.clone_from(&recorded.title);
        problem.cause.clone_from(&recorded.cause);
    }
    symptom.grace = Duration::ZERO;
}

/// Returns whether a symptom needs no more time to be a problem: ordinary work cannot explain it, or
/// it continues a problem from which its subject has not recovered.
pub(super) fn is_established(state: &State, symptom: &Symptom) -> bool {
    let recorded = state.monitoring().find_open(&symptom.problem.id);
    symptom.grace.is_zero()
        || recorded.is_some_and(|problem| problem.recovered_at.or(problem.ended_at).is_none())
}

/// Lists the open problems that have no symptom, with the health of their subjects.
pub(super) fn list_without_symptom(
    state: &State,
    symptoms: &[Symptom],
) -> Vec<(Symptom, SubjectHealth)> {
    let monitoring = state.monitoring();
    let mut ids: BTreeSet<_> = monitoring.open.keys().chain(monitoring.announced.keys()).collect();
    for symptom in symptoms {
        ids.remove(&symptom.problem.id);
    }

    let recall = |id: &String| {
        let problem = monitoring.find_open(id)?.clone();
        let subject = problem.about()?;
        let health = assess_subject(state, &subject);

        let origin = monitoring.open.get(id).and_then(|record| record.origin.as_deref());
        let origin = origin.and_then(ProblemSubject::from_id);
        let mut symptom = Symptom::from_problem(problem, subject).with_origin(origin);
        symptom.problem.effects.clear();
        symptom.problem.effect_ids.clear();
        Some((symptom, health))
    };
    ids.into_iter().filter_map(recall).collect()
}

/// Returns the problems to show: the symptoms that have lasted long enough, and the open problems
/// that have none at the moment.
#[must_use]
pub fn consult_records(state: &State, mut symptoms: Vec<Symptom>, now: Timestamp) -> Vec<Symptom> {
    let monitoring = state.monitoring();
    symptoms.retain(|symptom| is_established(state, symptom));
    let without_symptom = list_without_symptom(state, &symptoms);

    for symptom in &mut symptoms {
        let Some(recorded) = monitoring.find_open(&symptom.problem.id) else { continue };
        continue_record(symptom, recorded);
        if !symptom.is_failing() {
            let record = monitoring.open.get(&symptom.problem.id);
            symptom.origin =
                record.and_then(|recorded| ProblemSubject::from_id(recorded.origin.as_ref()?));
        }
    }

    for (mut symptom, health) in without_symptom {
        let problem = &mut symptom.problem;
        let is_over = problem.recovered_at.or(problem.ended_at.take()).is_some();
        match health {
            SubjectHealth::Unknown if !is_over => {}
            SubjectHealth::Gone => continue,
            _ if !may_recur(problem.kind) => continue,
            _ => problem.recovered_at = problem.recovered_at.or(Some(now)),
        }
        symptoms.push(symptom);
    }

    for Symptom { problem, .. } in &mut symptoms {
        problem.silenced_until = monitoring.silences.get(&problem.id).copied();
    }
    symptoms
}

/// Lists the problems that are over and are not among the `current` ones, the newest first.
#[must_use]
pub fn list_ended(state: &State, current: &[Symptom], since: Timestamp) -> Vec<ClusterProblem> {
    let monitoring = state.monitoring();
    let is_current = |id: &str| current.iter().any(|symptom| symptom.problem.id == id);

    // These wait only for the time in which they could come back.
    let closing = monitoring.open.values().filter(|record| record.origin.is_none());
    let closing = closing.map(|record| &record.problem).filter(|problem| !is_current(&problem.id));

    let mut ended: Vec<_> = monitoring.closed.iter().chain(closing).cloned().collect();
    for problem in &mut ended {
        problem.ended_at = problem.ended_at.or(problem.recovered_at);
    }
    ended.retain(|problem| problem.ended_at >= Some(since));
    ended.reverse();
    ended
}
