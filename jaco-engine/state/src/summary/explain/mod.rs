//! Explains deployments, services, replicas, routes and volumes in sentences.

mod deployment;
mod volume;

use std::fmt::Display;

use jaco_model::model::{DeploymentName, Explanation, ExplanationSubject, Timestamp, units};

use self::{deployment::DeploymentExplainer, volume::explain_volume};
use super::problems::{Symptom, find_symptoms, fold_symptoms};
use crate::{state::State, summary};

/// The number of events that an explanation lists, and of the reasons why its replicas wait.
const MAX_LINES: usize = 8;

/// Explains everything that has this name and belongs to a visible deployment.
///
/// A route may be given as a URL.
pub fn explain(
    state: &State,
    name: &str,
    now: Timestamp,
    is_visible: impl Fn(&DeploymentName) -> bool,
) -> Vec<Explanation> {
    let problems = fold_symptoms(find_symptoms(state, now), &is_visible);
    let mut all = Vec::new();

    for deployment in summary::deployments(state) {
        if !is_visible(&deployment.name) {
            continue;
        }

        let explainer = DeploymentExplainer { state, deployment: &deployment, now };
        for mut explanation in explainer.explain_matches(name) {
            explanation.next.extend(list_advice(&problems, &deployment.name));
            all.push(explanation);
        }
    }

    // Volumes are listed apart from deployments, because they may outlive them.
    for (record, details) in summary::volume_details(state) {
        if details.id == name && is_visible(&details.summary.deployment) {
            all.push(explain_volume(state, &state.volume_ref(&record), &details, now));
        }
    }

    all
}

/// Lists the commands to run for the problems that affect a deployment.
fn list_advice(problems: &[Symptom], deployment: &DeploymentName) -> Vec<String> {
    problems
        .iter()
        .map(|symptom| &symptom.problem)
        .filter(|problem| problem.deployments.contains(deployment))
        .map(|problem| format!("{}: run `{}`", problem.title, problem.command))
        .collect()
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
