//! Shows problems, each with its cause, its last output and the next step.

use jaco_client::model::{ClusterProblem, ProblemKind, ProblemSubject, units};
use maud::{Markup, html};

use super::{prose, time};
use crate::{
    actions::Action,
    visit::{Visit, link_to},
};

const MAX_SHOWN_PROBLEMS: usize = 5;
const MAX_OUTPUT_LINES: usize = 4;
const MAX_LINE_CHARS: usize = 200;

pub(crate) fn render_problems(visit: &Visit, all: &[ClusterProblem]) -> Markup {
    let wants_all = visit.fields.text("problems") == "all";
    let limit = if wants_all { all.len() } else { MAX_SHOWN_PROBLEMS };

    html! {
        @if !all.is_empty() { h2 { (units::count(all.len(), "problem")) } }
        @for problem in all.iter().take(limit) { (render_problem(visit, problem)) }
        @if all.len() > limit {
            p { a.button href=(visit.link_with("problems", "all")) { "Show all problems" } }
        }
    }
}

fn render_problem(visit: &Visit, problem: &ClusterProblem) -> Markup {
    let first_line = problem.last_output.len().saturating_sub(MAX_OUTPUT_LINES);
    let output = &problem.last_output[first_line..];

    html! {
        article.card.problem.bad[problem.is_critical].warn[!problem.is_critical] {
            div.heading {
                h3 { (problem.title) }
                span.state { @if problem.is_critical { "critical" } @else { "warning" } }
                small { "began " (time(visit.now, problem.since)) }
            }
            dl {
                dt { "Cause" }
                dd { (prose(&problem.cause)) }

                @if !problem.effects.is_empty() {
                    dt { "Effects" }
                    dd { @for effect in &problem.effects { p { (effect) } } }
                }

                @if !output.is_empty() {
                    dt { "Output" }
                    dd { pre { @for line in output { (format!("{line:.MAX_LINE_CHARS$}\n")) } } }
                }

                dt { "Next" }
                dd.tools {
                    (render_remedies(visit, problem))
                    code.command { (problem.command) }
                }
            }
        }
    }
}

/// Shows a link to the page with the details of a problem, and the action that may end it.
fn render_remedies(visit: &Visit, problem: &ClusterProblem) -> Markup {
    let page_button = |page: &str, label: &str, name: &str| {
        html! { a.button href=(link_to(page, name)) { (label) } }
    };

    match problem.about() {
        Some(ProblemSubject::Service { deployment, service }) => {
            let id = format!("{deployment}/{service}");
            match problem.kind {
                // It has no logs yet, and a restart would be blocked in the same way.
                ProblemKind::ServiceBlocked => page_button("explain", "Explain", &id),
                ProblemKind::RunFailed => html! {
                    (page_button("logs", "Logs", &id))
                    (Action::Run.button(visit, &id))
                },
                _ => html! {
                    (page_button("logs", "Logs", &id))
                    (Action::Restart.button(visit, &id))
                },
            }
        }
        Some(ProblemSubject::Rollout(deployment)) => {
            page_button("revisions", "History", deployment.as_str())
        }
        Some(ProblemSubject::Volume(id)) => html! {
            (page_button("volumes", "Volumes", id.as_str()))
            (Action::BackUp.button(visit, id.as_str()))
        },
        Some(ProblemSubject::Failover(id)) => page_button("volumes", "Volumes", id.as_str()),
        Some(ProblemSubject::Certificate { domain }) => page_button("routes", "Routes", &domain),
        Some(ProblemSubject::Route { address }) => page_button("routes", "Routes", &address),
        Some(ProblemSubject::Ports(deployment)) => {
            page_button("routes", "Routes", deployment.as_str())
        }
        Some(ProblemSubject::Node(node) | ProblemSubject::Disk(node)) => {
            page_button("nodes", "Nodes", node.as_str())
        }
        _ => html! {},
    }
}
