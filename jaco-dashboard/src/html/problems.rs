//! Shows problems, each with its cause, its last output and its remedies.

use jaco_client::model::{ClusterProblem, OperatorAction, Remedy, units};
use maud::{Html, html};

use super::{Tone, humanize, prose, time};
use crate::{
    actions::Action,
    visit::{Visit, link, link_to},
};

const MAX_SHOWN_PROBLEMS: usize = 5;
const MAX_OUTPUT_LINES: usize = 4;
const MAX_LINE_CHARS: usize = 200;

pub(crate) fn render_problems(visit: &Visit, all: &[&ClusterProblem]) -> Html {
    let wants_all = visit.fields.text("problems") == "all";
    let limit = if wants_all { all.len() } else { MAX_SHOWN_PROBLEMS };

    let title = match all.iter().filter(|problem| problem.recovered_at.is_none()).count() {
        0 => "Just recovered".to_owned(),
        open => units::count(open, "problem"),
    };

    html! {
        @if !all.is_empty() { h2 { (title) } }
        @for problem in all.iter().take(limit) { (render_problem(visit, problem)) }
        @if all.len() > limit {
            p { a.button href=(visit.link_with("problems", "all")) { "Show all problems" } }
        }
    }
}

/// Returns the colour and the label of a problem.
pub(crate) fn rate_problem(problem: &ClusterProblem) -> (Tone, &'static str) {
    match problem {
        ClusterProblem { recovered_at: Some(_), .. } => (Tone::Good, "recovered"),
        ClusterProblem { ended_at: Some(_), .. } => (Tone::Idle, "ended"),
        ClusterProblem { is_critical: true, .. } => (Tone::Bad, "critical"),
        _ => (Tone::Warning, "warning"),
    }
}

/// Counts the problems that have not recovered, and rates the worst of them.
pub(crate) fn count_trouble(visit: &Visit) -> (usize, Tone) {
    let open = || visit.list_problems().filter(|problem| problem.recovered_at.is_none());
    let is_critical = open().any(|problem| problem.is_critical && !problem.is_preview);
    (open().count(), if is_critical { Tone::Bad } else { Tone::Warning })
}

/// Returns the URL of a problem's page. Its id alone would also name the next incident.
pub(crate) fn link_incident(problem: &ClusterProblem) -> String {
    link("incident", &[("name", &problem.id), ("at", &problem.since.0.to_string())])
}

/// Shows a problem in a few lines, with the rest folded.
pub(crate) fn render_problem(visit: &Visit, problem: &ClusterProblem) -> Html {
    let (tone, label) = rate_problem(problem);

    html! {
        article.card.problem.(tone.class()) {
            div.heading {
                h3 { a.name href=(link_incident(problem)) { (problem.title) } }
                (tone.badge(label))
                @if problem.is_preview { (Tone::Idle.badge("preview")) }
                (render_course(visit, problem))
            }
            p { (render_cause(problem)) }
            @if !problem.effects.is_empty() { small { (problem.effects.join(" · ")) } }
            @if problem.recovered_at.is_none() {
                details {
                    summary { "What to do" }
                    div.stack { (render_output(problem)) (render_remedies(visit, problem)) }
                }
            }
        }
    }
}

pub(crate) fn render_cause(problem: &ClusterProblem) -> Html {
    // The cause quotes the output, whose backticks are not ours.
    if problem.last_output.is_empty() { prose(&problem.cause) } else { humanize(&problem.cause) }
}

pub(crate) fn render_output(problem: &ClusterProblem) -> Html {
    let first_line = problem.last_output.len().saturating_sub(MAX_OUTPUT_LINES);
    let output = &problem.last_output[first_line..];

    html! {
        @if !output.is_empty() {
            pre { @for line in output { (format!("{line:.MAX_LINE_CHARS$}\n")) } }
        }
    }
}

fn render_course(visit: &Visit, problem: &ClusterProblem) -> Html {
    html! {
        small {
            "began " (time(visit.now, problem.since))
            @if let Some(at) = problem.recovered_at {
                " · recovered " (time(visit.now, at)) ", watching"
            }
            @if let Some(until) = problem.silenced_until {
                " · silenced for " (units::age(until, visit.now))
            }
        }
    }
}

pub(crate) fn render_remedies(visit: &Visit, problem: &ClusterProblem) -> Html {
    html! {
        @for remedy in &problem.remedies {
            div.tools.remedy {
                (render_button(visit, remedy))
                code.command { (remedy.command) }
                @if !remedy.effect.is_empty() {
                    small { (prose(&remedy.effect)) }
                }
            }
        }
    }
}

fn link_to_page(page: &str, label: &str, name: &str) -> Html {
    html! { a.button href=(link_to(page, name)) { (label) } }
}

/// Shows a link to the page or the action that does what a remedy's command does, if there is one.
fn render_button(visit: &Visit, remedy: &Remedy) -> Html {
    match &remedy.action {
        // Only the command line accepts hazards.
        _ if !remedy.allow.is_empty() => html! {},
        OperatorAction::ShowLogs { deployment, service: Some(service) } => {
            link_to_page("logs", "Logs", &format!("{deployment}/{service}"))
        }
        OperatorAction::ShowLogs { deployment, service: None } => {
            link_to_page("logs", "Logs", deployment.as_str())
        }
        OperatorAction::Explain { name } => link_to_page("explain", "Explain", name),
        OperatorAction::InspectNode { node } => link_to_page("nodes", "Show node", node.as_str()),
        OperatorAction::ShowBuildLog { deployment, .. } => {
            link_to_page("build", "Build log", deployment.as_str())
        }
        OperatorAction::ListCopies | OperatorAction::ShowProtection => {
            link_to_page("volumes", "Volumes", "")
        }
        action => Action::button_for(visit, action),
    }
}
