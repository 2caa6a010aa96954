//! Shows problems, each with its cause, its last output and the next step.

use jaco_client::model::{ClusterProblem, ProblemKind, units};
use maud::{Markup, html};

use super::{prose, time};
use crate::{
    actions::Action,
    visit::{Visit, link},
};

const MAX_SHOWN: usize = 5;
const MAX_LINES: usize = 4;

pub(crate) fn render_problems(visit: &Visit, all: &[ClusterProblem]) -> Markup {
    let shown =
        if visit.fields.text("problems") == "all" { all } else { &all[..all.len().min(MAX_SHOWN)] };
    html! {
        @if !all.is_empty() { h2 { (units::count(all.len(), "problem")) } }
        @for problem in shown {
            article.card.problem.bad[problem.is_critical].warn[!problem.is_critical] {
                div.heading {
                    h3 { (problem.title) }
                    span.state { @if problem.is_critical { "critical" } @else { "warning" } }
                    small { "began " (time(visit.now, problem.since)) }
                }
                dl {
                    dt { "Cause" } dd { (prose(&problem.cause)) }
                    @if !problem.effects.is_empty() { dt { "Effects" } dd { @for effect in &problem.effects { p { (effect) } } } }
                    @if let Some(lines) = problem.last_output.rchunks(MAX_LINES).next() { dt { "Output" } dd { pre { @for line in lines { (format!("{line:.200}\n")) } } } }
                    dt { "Next" } dd.tools { (render_remedies(visit, problem)) code.command { (problem.command) } }
                }
            }
        }
        @if shown.len() < all.len() { p { a.button href=(visit.link_with("problems", "all")) { "Show all problems" } } }
    }
}

fn render_remedies(visit: &Visit, problem: &ClusterProblem) -> Markup {
    let (scope, name) = problem.id.split_once('/').unwrap_or_default();
    let (page, label, action) = match (scope, problem.kind) {
        ("service", ProblemKind::ServiceBlocked) => ("explain", "Explain", None),
        ("service", ProblemKind::RunFailed) => ("logs", "Logs", Some(Action::Run)),
        ("service", _) => ("logs", "Logs", Some(Action::Restart)),
        ("rollout", _) => ("revisions", "History", None),
        ("volume", _) => ("volumes", "Volumes", Some(Action::BackUp)),
        ("failover", _) => ("volumes", "Volumes", None),
        ("certificate" | "route" | "ports", _) => ("routes", "Routes", None),
        ("node" | "disk", _) => ("nodes", "Nodes", None),
        _ => return html! {},
    };
    html! { a.button href=(link(page, &[("name", name)])) { (label) } @if let Some(action) = action { (action.button(visit, name)) } }
}
