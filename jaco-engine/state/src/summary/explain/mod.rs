//! Explains deployments, services, replicas, routes, volumes and nodes in sentences.

mod deployment;
mod node;
mod volume;

use std::fmt::Display;

use jaco_model::model::{
    ClusterProblem, DeploymentName, Explanation, ExplanationSubject, OperatorAction,
    ProblemSubject, ServiceName, Timestamp, units,
};

use self::{deployment::DeploymentExplainer, node::explain_node, volume::explain_volume};
use crate::{
    state::State,
    summary::{self, problems::find_recovered_deployment},
};

/// The number of events that an explanation lists, and of the reasons why its replicas wait.
const MAX_LINES: usize = 8;

/// Explains everything that has this name and belongs to a visible deployment.
///
/// A route may be given as a URL. Each explanation ends with the remedies of the `problems` that
/// concern its subject.
pub fn explain(
    state: &State,
    name: &str,
    problems: &[ClusterProblem],
    now: Timestamp,
    is_visible: impl Fn(&DeploymentName) -> bool,
) -> Vec<Explanation> {
    let mut all = Vec::new();

    for deployment in summary::deployments(state) {
        if !is_visible(&deployment.name) {
            continue;
        }

        let explainer = DeploymentExplainer { state, deployment: &deployment, now };
        all.extend(explainer.explain_matches(name));
    }

    // Volumes are listed apart from deployments, because they may outlive them.
    let mut volumes = Vec::from_iter(summary::volume_details(state));
    volumes.sort_by_key(|(record, _)| record.spare);
    for (record, details) in volumes {
        if details.id == name && is_visible(&details.summary.deployment) {
            all.push(explain_volume(state, &record, &details, now));
        }
    }

    let node = state.nodes().find(|node| node.name == name);
    all.extend(node.map(|node| explain_node(state, node, now, &is_visible)));

    for explanation in &mut all {
        let Some(subject) = explanation.about() else { continue };
        for problem in problems.iter().filter(|problem| is_about(problem, &subject)) {
            explanation.next.extend(list_advice(problem, &subject));
        }
    }
    all
}

/// Returns whether a problem, or one of its effects, concerns what is explained.
fn is_about(problem: &ClusterProblem, subject: &ExplanationSubject) -> bool {
    use ProblemSubject as Subject;

    let of_service = |deployment: &DeploymentName, service: &ServiceName| {
        vec![
            Subject::Service { deployment: deployment.clone(), service: service.clone() },
            Subject::Schedule { deployment: deployment.clone(), service: service.clone() },
        ]
    };
    let subjects = match subject {
        ExplanationSubject::Deployment(name) => return problem.deployments.contains(name),
        ExplanationSubject::Service { deployment, service } => of_service(deployment, service),
        ExplanationSubject::Replica(id) => of_service(&id.deployment, &id.service),
        ExplanationSubject::Route { address } => {
            let (domain, path) = address.split_at(address.find('/').unwrap_or(address.len()));
            vec![
                Subject::from_route(domain, path),
                Subject::Certificate { domain: domain.to_owned() },
            ]
        }
        ExplanationSubject::Volume(id) => {
            let promotion = OperatorAction::Promote { volume: id.clone() };
            return problem.concerns(&Subject::Volume(id.clone()))
                || problem.concerns(&Subject::Deletion(id.clone()))
                || problem.concerns(&Subject::ReplacedData(id.clone()))
                || problem.remedies.iter().any(|remedy| remedy.action == promotion);
        }
        ExplanationSubject::Node(node) => [
            Subject::Node,
            Subject::Disk,
            Subject::Clock,
            Subject::Drain,
            Subject::State,
            Subject::DeletedCopies,
        ]
        .map(|of| of(node.clone()))
        .into(),
        _ => Vec::new(),
    };
    subjects.iter().any(|subject| problem.concerns(subject))
}

/// Returns the name of the deployment that a subject belongs to, if its name tells.
fn find_deployment(subject: &ExplanationSubject) -> Option<&str> {
    match subject {
        ExplanationSubject::Deployment(deployment)
        | ExplanationSubject::Service { deployment, .. } => Some(deployment.as_str()),
        ExplanationSubject::Replica(id) => Some(id.deployment.as_str()),
        ExplanationSubject::Volume(id) => Some(id.as_str().split_once('/')?.0),
        _ => None,
    }
}

fn list_advice(problem: &ClusterProblem, subject: &ExplanationSubject) -> Vec<String> {
    if problem.recovered_at.is_some() {
        return Vec::new();
    }
    let first = format!("{}: run `{}`", problem.title, problem.command);

    // A lost node also has the recoveries of other deployments.
    let others = problem.remedies.iter().skip(1).filter(|remedy| {
        let both = find_recovered_deployment(&remedy.action).zip(find_deployment(subject));
        both.is_none_or(|(recovered, current)| recovered == current)
    });
    let others = others.map(ToString::to_string);
    std::iter::once(first).chain(others).collect()
}

fn begin_explanation(subject: &ExplanationSubject, state: String) -> Explanation {
    let mut explanation = Explanation::default();
    explanation.subject = subject.to_string();
    explanation.state = state;
    explanation
}

/// Formats the newest events with their ages, the oldest first.
fn format_recent(now: Timestamp, mut events: Vec<(Timestamp, String)>) -> Vec<String> {
    events.sort_by_key(|(at, _)| *at);

    let first = events.len().saturating_sub(MAX_LINES);
    let recent = events[first..].iter();
    recent.map(|(at, event)| format!("{} ago: {event}", units::age(now, *at))).collect()
}

fn append_reason(sentence: String, reason: Option<impl Display>) -> String {
    match reason {
        Some(reason) => format!("{sentence}: {reason}"),
        None => sentence,
    }
}
