//! Shows a tile for each domain, with its last minute and its last day.

use std::{collections::BTreeMap, time::Duration};

use jaco_client::model::{
    ClusterProblem, DeploymentStatus, Hidden, ProblemSubject, RouteDefinition, Timestamp,
    UsageHistory, UsagePoint, UsageSeries,
};
use maud::{Html, html};

use super::Overview;
use crate::{
    html::{
        Tone,
        charts::{Measure, note_missing_nodes},
    },
    pages::routes::RouteState,
    visit::{Visit, link_to},
};

pub(super) const STRIP_HOURS: u32 = 24;
const HOUR: Duration = Duration::from_hours(1);
const MAX_SHOWN_SITES: usize = 12;
/// The shares of failed requests from which an hour is marked.
const WARNING_SHARE: f32 = 0.01;
const FAILURE_SHARE: f32 = 0.05;

struct SiteRoute<'a> {
    deployment: &'a DeploymentStatus,
    route: &'a RouteDefinition<Hidden>,
    state: RouteState,
}

/// The routes of a domain, which several deployments may share. The worst comes first.
struct SiteTile<'a>(Vec<SiteRoute<'a>>);

impl Overview<'_> {
    fn list_sites(&self) -> Vec<SiteTile<'_>> {
        let mut by_domain = BTreeMap::<&str, Vec<_>>::new();
        for deployment in self.status.deployments() {
            for route in &deployment.routes {
                let state = RouteState::assess(self.visit, deployment, route);
                by_domain.entry(&route.domain).or_default().push(SiteRoute {
                    deployment,
                    route,
                    state,
                });
            }
        }

        let mut sites = Vec::from_iter(by_domain.into_values().map(SiteTile));
        for site in &mut sites {
            site.0.sort_by_key(|route| route.state);
        }
        sites.sort_by_key(|site| site.0[0].state);
        sites
    }

    pub(super) fn find_failing_site(&self) -> Option<String> {
        let worst = self.list_sites().into_iter().next()?;
        (worst.0[0].state.rate().0 == Tone::Bad).then(|| worst.name().to_owned())
    }

    pub(super) fn render_sites(&self) -> Html {
        let sites = self.list_sites();
        let wants_all = self.visit.fields.text("sites") == "all";
        let limit = if wants_all { sites.len() } else { MAX_SHOWN_SITES };

        html! {
            @if !sites.is_empty() {
                div.heading {
                    h2 { "Sites" }
                    (note_missing_nodes(&self.last_minute))
                    @if sites.len() > limit {
                        a.button href=(self.visit.link_with("sites", "all")) {
                            "Show all " (sites.len())
                        }
                    }
                }
                div.sites { @for site in sites.iter().take(limit) { (self.render_site(site)) } }
            }
        }
    }

    fn render_site(&self, site: &SiteTile<'_>) -> Html {
        let worst = &site.0[0];
        let (tone, label) = worst.state.rate();
        let recent = site.add_up(&self.last_minute).mean();
        // A lost node may have had all the visitors, so no requests on the others prove nothing.
        let is_known = recent.requests > 0.0 || self.last_minute.missing_nodes.is_empty();
        let day = site.add_up(&self.last_day);
        let incidents = site.list_incidents(self.visit);

        html! {
            a.card.site.(tone.class()) href=(link_to("deployment", worst.deployment.name.as_str()))
            {
                div.heading { h3 { (site.name()) } (tone.badge(label)) }
                div.figures {
                    @for (measure, label) in [
                        (Measure::Errors, "errors"),
                        (Measure::Latency, "response"),
                        (Measure::Requests, "requests"),
                    ] {
                        @let value = measure.read(&recent).filter(|_| is_known);
                        @let value = value.map(|number| measure.format(number));
                        p { b { (value.as_deref().unwrap_or("–")) } small { (label) } }
                    }
                }
                div.strip {
                    @for hour in 0..STRIP_HOURS {
                        @let start = self.last_day.start.after(HOUR * hour);
                        @let point = day.points.get(hour as usize).copied().flatten();
                        @let (tone, label) = rate_hour(start, point, &incidents);
                        i.(tone.class()) title={ (self.visit.format_time(start, "%R: ")) (label) }
                        {}
                    }
                }
                small.heading {
                    span { "Last 24 hours" }
                    @if let Some(share) = Measure::Errors.read(&day.mean()) {
                        span { (Measure::Errors.format(share)) " errors" }
                    }
                }
            }
        }
    }
}

impl SiteTile<'_> {
    fn name(&self) -> &str {
        match self.0[0].route.domain.as_str() {
            "" | "*" => "Any domain",
            domain => domain,
        }
    }

    fn add_up(&self, history: &UsageHistory) -> UsageSeries {
        let mut names = Vec::from_iter(
            self.0.iter().map(|shown| format!("{}/{}", shown.deployment.name, shown.route.domain)),
        );
        names.sort();
        names.dedup();

        let mut sum = UsageSeries::default();
        for series in names.iter().filter_map(|name| history.sites.get(name)) {
            sum.add_points(&series.points);
        }
        sum
    }

    fn list_incidents<'a>(&self, visit: &'a Visit) -> Vec<&'a ClusterProblem> {
        let subjects = Vec::from_iter(
            self.0
                .iter()
                .map(|shown| ProblemSubject::from_route(&shown.route.domain, &shown.route.path)),
        );
        let critical = visit.list_incidents().filter(|problem| problem.is_critical);
        critical
            .filter(|problem| subjects.iter().any(|subject| problem.concerns(subject)))
            .collect()
    }
}

/// Returns the colour and the description of one hour of a site.
fn rate_hour(
    start: Timestamp,
    point: Option<UsagePoint>,
    incidents: &[&ClusterProblem],
) -> (Tone, String) {
    let share = point.and_then(|point| Measure::Errors.read(&point));
    // An outage without visitors must not look like a quiet hour. But a node can stay down long
    // after its sites have recovered, so good requests outweigh an earlier incident.
    let incident = incidents.iter().find(|problem| {
        let has_lasted = problem.recovered_at.or(problem.ended_at).is_none_or(|end| end > start);
        problem.since < start.after(HOUR)
            && (problem.since >= start || (has_lasted && share.is_none()))
    });

    let describe = |share| format!("{} errors", Measure::Errors.format(share));
    match (share, incident) {
        (Some(share @ FAILURE_SHARE..), _) => (Tone::Bad, describe(share)),
        (_, Some(problem)) => (Tone::Warning, problem.title.clone()),
        (Some(share @ WARNING_SHARE..), None) => (Tone::Warning, describe(share)),
        (Some(share), None) => (Tone::Good, describe(share)),
        (None, None) => (Tone::Idle, "no requests".to_owned()),
    }
}
