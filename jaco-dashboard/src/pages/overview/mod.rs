//! Shows the sites, the map of the cluster, the problems and the applications.

mod applications;
mod map;
mod sites;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::FutureExt as _;
use jaco_client::{
    Error, LastDeploy, NodeSummary, StatusQuery, StatusView, UpdateQuery, UsageQuery,
    model::{
        DeploymentName, DeploymentUpdates, EdgeStatus, Exposure, UsageHistory, VolumeDetails, units,
    },
};
use maud::{Html, html};

pub(super) use self::applications::{render_author, render_loss, render_urls, render_version};
use super::{edge::render_addresses, repos::render_commits};
use crate::{
    cache::Cached,
    html::{
        Tone, choose_hue,
        layout::{Page, Refresh},
        problems::{count_trouble, link_incident, render_problems},
    },
    visit::Visit,
};

const DAY_INTERVAL: Duration = Duration::from_secs(30);
const USAGE_INTERVAL: Duration = Duration::from_secs(10);
const DATA_INTERVAL: Duration = Duration::from_secs(3);

/// Everything that the sections of the page show.
struct Overview<'a> {
    visit: &'a Visit,
    status: StatusView,
    nodes: Vec<NodeSummary>,
    edge: EdgeStatus,
    deploys: Vec<LastDeploy>,
    updates: Vec<DeploymentUpdates>,
    last_day: Arc<UsageHistory>,
    last_minute: Arc<UsageHistory>,
    volumes: Arc<Vec<VolumeDetails>>,
    exposure: Arc<Exposure>,
    hues: BTreeMap<DeploymentName, &'static str>,
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let (view, repos) = tokio::try_join!(Overview::read(visit).boxed(), visit.client.repos())?;

    // The problems come after the map, so that it does not jump when a host is lost.
    let body = html! {
        section { (view.render_sites()) }
        section { (view.render_map()) }
        section { (render_problems(visit, &Vec::from_iter(visit.list_problems()))) }
        section { (view.render_applications()) }
        section { (render_commits(visit, &repos, None)) }
        @if view.edge.is_configured() { section { (render_addresses(visit, &view.edge)) } }
    };
    Ok(Page::new("Overview", body).with_tools(view.render_verdict()).with_refresh(Refresh::Live))
}

async fn read_sites(
    visit: &Visit,
    cached: &Cached<UsageHistory>,
    mut query: UsageQuery,
    interval: Duration,
) -> Result<Arc<UsageHistory>, Error> {
    query.by_site = true;
    let client = visit.client.clone();
    let fetch = async move { client.usage_history(&query).await };
    cached.read(interval, fetch.boxed()).await
}

/// Reads the current usage of the nodes and the sites.
pub(super) async fn read_last_minute(visit: &Visit) -> Result<Arc<UsageHistory>, Error> {
    let query = UsageQuery::new(Duration::from_mins(1), 4);
    read_sites(visit, &visit.session.cache.last_minute, query, USAGE_INTERVAL).await
}

pub(super) async fn read_exposure(visit: &Visit) -> Result<Arc<Exposure>, Error> {
    let client = visit.client.clone();
    let fetch = async move { client.exposure().await };
    visit.session.cache.exposure.read(USAGE_INTERVAL, fetch.boxed()).await
}

impl<'a> Overview<'a> {
    async fn read(visit: &'a Visit) -> Result<Self, Error> {
        let cache = &visit.session.cache;
        let client = visit.client.clone();
        let fetch_volumes = async move { client.volume_details(false).await };
        let day = UsageQuery::new(Duration::from_hours(24), sites::STRIP_HOURS);
        let (last_day, last_minute, volumes, exposure) = tokio::try_join!(
            read_sites(visit, &cache.last_day, day, DAY_INTERVAL),
            read_last_minute(visit),
            cache.volumes.read(DATA_INTERVAL, fetch_volumes.boxed()),
            read_exposure(visit),
        )?;

        let query = StatusQuery::default();
        let last_checks = UpdateQuery::new();
        let (status, nodes, edge, deploys, updates) = tokio::try_join!(
            visit.client.status(&query),
            visit.client.nodes(),
            visit.client.edge_status(),
            visit.client.last_deploys(),
            visit.client.updates(&last_checks),
        )?;

        // A new deployment changes the colour of no other.
        let mut by_age = Vec::from_iter(status.deployments());
        by_age.sort_by_key(|row| row.created_at);
        let hues = by_age.iter().map(|row| row.name.clone()).zip((0..).map(choose_hue)).collect();

        Ok(Self {
            visit,
            status,
            nodes,
            edge,
            deploys,
            updates,
            last_day,
            last_minute,
            volumes,
            exposure,
            hues,
        })
    }

    fn find_hue(&self, deployment: &DeploymentName) -> &'static str {
        self.hues.get(deployment).copied().unwrap_or(Tone::Idle.class())
    }

    /// Says in one line how the cluster is.
    fn render_verdict(&self) -> Html {
        let visit = self.visit;
        let (count, tone) = count_trouble(visit);
        let worst = visit.list_problems().find(|problem| problem.recovered_at.is_none());

        html! {
            @if let Some(problem) = worst {
                a.verdict.(tone.class()) href=(link_incident(problem)) {
                    span {
                        b { (problem.title) }
                        @if count > 1 { ", and " (units::count(count - 1, "other problem")) }
                    }
                    span.button { "Open incident" }
                }
            } @else if let Some(doubt) = self.find_doubt() {
                p.verdict.busy { b { (doubt) } }
            } @else {
                p.verdict.good {
                    span {
                        b { "All is well." } " " (units::count(self.hues.len(), "deployment"))
                        " on " (units::count(self.nodes.len(), "node")) "."
                    }
                }
            }
        }
    }

    /// Names trouble that the page shows before it has lasted long enough to be a problem.
    fn find_doubt(&self) -> Option<String> {
        let in_use = |row: &&NodeSummary| !row.node.is_being_emptied();
        match self.nodes.iter().filter(in_use).find(|row| map::is_silent(row)) {
            Some(row) => Some(format!("{} does not respond.", row.node.name)),
            None => Some(format!("{} is not serving.", self.find_failing_site()?)),
        }
    }
}
