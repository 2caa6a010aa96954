//! Shows one problem, during it and afterwards: its remedies, and what happened around its beginning.

use std::{collections::BTreeSet, time::Duration};

use futures::FutureExt as _;
use jaco_client::{
    Error, ErrorCode, UsageQuery,
    model::{ClusterProblem, DeploymentName, ProblemSubject, Timestamp, units},
};
use maud::{Html, html};
use tokio::time::timeout;

use super::{logs, timeline};
use crate::{
    actions::Action,
    html::{
        charts::{ChartFrame, Measure, note_missing_nodes, sum_services},
        clock, deployment_link, empty,
        layout::{Page, Refresh},
        problems::{rate_problem, render_cause, render_output, render_remedies},
    },
    visit::{Visit, before, link, refuse},
};

/// The time that the graphs show before and after an incident.
const GRAPH_MARGIN: Duration = Duration::from_mins(10);
const GRAPH_POINTS: u32 = 90;
/// The time before an incident in which a change may have caused it.
const LOOKBACK: Duration = Duration::from_hours(1);
/// The beginning of a problem can shift until the leader has recorded it.
const START_TOLERANCE: Duration = Duration::from_mins(1);
/// The remedies must not wait for the evidence on a lost host.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(3);

struct Incident<'a> {
    visit: &'a Visit,
    problem: &'a ClusterProblem,
    deployments: BTreeSet<DeploymentName>,
    /// The affected services, as `shop/web`.
    services: Vec<String>,
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let incident = Incident::new(visit, find_problem(visit)?);
    let problem = incident.problem;
    let is_open = problem.recovered_at.or(problem.ended_at).is_none();
    let period = before(problem.since, LOOKBACK)..incident.end().after(Duration::from_secs(1));

    let (changes, graphs, lines) = tokio::join!(
        gather(
            timeline::render_changes(visit, period, problem.since, &incident.deployments).boxed()
        ),
        gather(incident.draw_graphs().boxed()),
        gather(incident.render_logs().boxed()),
    );
    let body = html! {
        (incident.render_summary(is_open))
        section {
            @if is_open { h2 { "What to do" } div.card.stack { (render_remedies(visit, problem)) } }
        }
        section { (graphs.unwrap_or_else(|| empty("The graphs of that time are unavailable."))) }
        section { (changes.unwrap_or_else(|| empty("The audit log is unavailable."))) }
        section { (lines.unwrap_or_else(|| empty("The logs of that time are unavailable."))) }
    };

    let (tone, label) = rate_problem(problem);
    let silence =
        if problem.silenced_until.is_some() { Action::Unsilence } else { Action::Silence };
    let tools = html! { (tone.badge(label)) @if is_open { (silence.button(visit, &problem.id)) } };
    let refresh = if is_open { Refresh::Normal } else { Refresh::Slow };
    Ok(Page::new(&problem.title, body).with_tools(tools).with_refresh(refresh))
}

/// Finds the problem that a link names. It may have become the effect of another one since.
fn find_problem(visit: &Visit) -> Result<&ClusterProblem, Error> {
    let id = visit.fields.text("name");
    let at = visit.fields.parse("at")?.map(Timestamp);
    let covers = |problem: &ClusterProblem, at| {
        before(problem.since, START_TOLERANCE) <= at && problem.ended_at.is_none_or(|end| at <= end)
    };

    let named = visit
        .list_incidents()
        .filter(|incident| incident.id == id || incident.effect_ids.contains(id));
    let candidates = named.filter(|incident| at.is_none_or(|at| covers(incident, at)));
    let nearest = candidates.min_by_key(|incident| {
        (incident.id != id, incident.since.0.abs_diff(at.unwrap_or(visit.now).0))
    });
    nearest.ok_or_else(|| {
        refuse(
            ErrorCode::PathNotFound,
            "this incident is not on record, or your token may not see it",
        )
    })
}

/// Returns a part of the page, unless its data has expired, was deleted or is out of reach.
async fn gather(part: impl Future<Output = Result<Html, Error>>) -> Option<Html> {
    let result = timeout(EVIDENCE_TIMEOUT, part).await.ok()?;
    result.inspect_err(|error| tracing::debug!(%error, "cannot show a part of an incident")).ok()
}

impl<'a> Incident<'a> {
    fn new(visit: &'a Visit, problem: &'a ClusterProblem) -> Self {
        let mut deployments = problem.deployments.clone();
        let mut services = Vec::new();
        let effects = problem.effect_ids.iter().filter_map(|id| ProblemSubject::from_id(id));
        for subject in problem.about().into_iter().chain(effects) {
            if let ProblemSubject::Service { deployment, service } = subject {
                services.push(format!("{deployment}/{service}"));
                deployments.insert(deployment);
            }
        }
        Self { visit, problem, deployments, services }
    }

    fn end(&self) -> Timestamp {
        self.problem.since.after(self.problem.measure_duration(self.visit.now))
    }

    fn render_summary(&self, is_open: bool) -> Html {
        let Self { visit, problem, .. } = self;
        let duration = units::span(problem.measure_duration(visit.now));

        html! {
            div.card.problem.(rate_problem(problem).0.class()) {
                p.lead { (render_cause(problem)) }
                ul { @for effect in &problem.effects { li { (effect) } } }
                (render_output(problem))
                dl.facts {
                    div { dt { "Began" } dd { (clock(visit, problem.since)) } }
                    div { dt { @if is_open { "Open for" } @else { "Lasted" } } dd { (duration) } }
                    @if let Some(until) = problem.silenced_until {
                        div { dt { "Silenced until" } dd { (clock(visit, until)) } }
                    }
                    @if !self.deployments.is_empty() {
                        div {
                            dt { "Applications" }
                            dd.tools { @for name in &self.deployments { (deployment_link(name)) } }
                        }
                    }
                }
            }
        }
    }

    async fn draw_graphs(&self) -> Result<Html, Error> {
        let client = &self.visit.client;
        let only = self.deployments.first().filter(|_| self.deployments.len() == 1);
        let until = self.end().after(GRAPH_MARGIN).min(self.visit.now);
        let mut query =
            UsageQuery::new(until.since(self.problem.since) + GRAPH_MARGIN, GRAPH_POINTS);
        query.until = Some(until);
        query.by_deployment = true;
        query.deployment = only.cloned();

        let mut history = client.usage_history(&query).await?;
        if !self.deployments.is_empty() {
            history
                .services
                .retain(|name, _| self.deployments.iter().any(|shown| shown.as_str() == name));
        }
        let mut revisions = match only {
            Some(name) => client.history(name).await?,
            None => Vec::new(),
        };
        revisions.retain(|revision| revision.at <= until);

        let total = sum_services(&history);
        let measures =
            if total.mean().requests > 0.0 { Measure::TRAFFIC } else { Measure::RESOURCES };
        let frame = ChartFrame {
            revisions: &revisions,
            logs: self.choose_log(),
            incident: Some([self.problem.since, self.end()]),
            ..ChartFrame::new(self.visit, &history)
        };
        Ok(html! {
            h2 { "Impact" }
            div.card.stack { (frame.draw(&measures, Some(&total))) (note_missing_nodes(&history)) }
        })
    }

    /// Chooses the failing service, or else a whole deployment.
    fn choose_log(&self) -> Option<&str> {
        match self.problem.about() {
            Some(ProblemSubject::Service { .. }) => self.services.first().map(String::as_str),
            _ => self.deployments.first().map(DeploymentName::as_str),
        }
    }

    async fn render_logs(&self) -> Result<Html, Error> {
        let Some(name) = self.choose_log() else { return Ok(html! {}) };
        let at = self.problem.since;
        let lines = logs::render_moment(self.visit, name, at).await?;
        let url = link("logs", &[("name", name), ("at", &at.0.to_string())]);

        Ok(html! {
            div.heading {
                h2 { "Logs of " (name) " at that moment" }
                a.button href=(url) { "More" }
            }
            (lines)
        })
    }
}
