//! Lists each deployment with its URL, its version, its last deploy and what it would lose.

use jaco_client::{
    LastDeploy,
    model::{DeploymentName, DeploymentState, DeploymentStatus, ExpectedLoss, Exposure, units},
};
use maud::{Html, html};

use super::Overview;
use crate::{
    html::{Tone, deployment_link, plain, strip_digest, table, time},
    pages::{deployment::render_state, routes::route_link, updates::render_badge},
    visit::Visit,
};

impl Overview<'_> {
    pub(super) fn render_applications(&self) -> Html {
        // Deployments that need attention come first.
        let mut rows = Vec::from_iter(self.status.deployments());
        rows.sort_by_key(|row| {
            matches!(row.state, DeploymentState::Active | DeploymentState::Stopped)
        });

        let list = table(
            ["Name", "State", "URL", "Version", "Deployed", "Data at risk"],
            rows.into_iter().map(|row| self.list_application(row)),
            "Nothing is deployed yet. Run `jaco up` in a directory with a compose file.",
        );
        html! { h2 { "Applications" } (list) }
    }

    fn list_application(&self, row: &DeploymentStatus) -> [Html; 6] {
        // The runs of a scheduled service come and go.
        let services = || row.services.iter().filter(|service| service.cron.is_none());
        let running: u32 = services().map(|service| service.running).sum();
        let desired: u32 = services().map(|service| service.desired).sum();
        let deploy = self.deploys.iter().find(|deploy| deploy.deployment == row.name);
        let is_preview = deploy.is_some_and(|deploy| deploy.preview_of.is_some());

        [
            html! {
                span.swatch.(self.find_hue(&row.name)) { (deployment_link(&row.name)) }
                small { (running) "/" (desired) " replicas" @if is_preview { " · preview" } }
            },
            html! { (render_state(self.visit, row)) (render_badge(&self.updates, &row.name)) },
            render_urls(row),
            render_version(row, deploy),
            render_author(self.visit, row, deploy),
            if is_preview {
                plain("–")
            } else {
                render_loss(self.visit, &self.exposure, &row.name)
            },
        ]
    }
}

pub(in crate::pages) fn render_urls(row: &DeploymentStatus) -> Html {
    let main = row
        .routes
        .iter()
        .min_by_key(|route| (route.options.redirect_to.is_some(), route.path.len()));
    html! {
        @if let Some(route) = main { (route_link(route)) } @else { "–" }
        @if row.routes.len() > 1 { small { "and " (row.routes.len() - 1) " more" } }
    }
}

/// Shows the commit, or else the image that serves the routes.
pub(in crate::pages) fn render_version(
    row: &DeploymentStatus,
    deploy: Option<&LastDeploy>,
) -> Html {
    let routed = row
        .services
        .iter()
        .find(|service| row.routes.iter().any(|route| route.service == service.name));
    let image = routed
        .or(row.services.first())
        .and_then(|service| strip_digest(&service.image).rsplit('/').next());
    let commit = deploy.and_then(|deploy| deploy.commit.as_deref());

    html! { (commit.or(image).unwrap_or_default()) small { "revision " (row.revision) } }
}

pub(in crate::pages) fn render_author(
    visit: &Visit,
    row: &DeploymentStatus,
    deploy: Option<&LastDeploy>,
) -> Html {
    html! {
        (time(visit.now, deploy.map_or(row.updated_at, |deploy| deploy.at)))
        @if let Some(deploy) = deploy { small { "by " (deploy.author) } }
    }
}

/// Says what the loss of a host would cost the worst protected volume of a deployment.
pub(in crate::pages) fn render_loss(
    visit: &Visit,
    exposure: &Exposure,
    name: &DeploymentName,
) -> Html {
    let volumes = || exposure.volumes.iter().filter(|exposed| exposed.volume.deployment == *name);
    let count = |loss| volumes().filter(|exposed| exposed.if_node_lost == loss).count();
    let unprotected = count(ExpectedLoss::Everything);
    let oldest = volumes()
        .filter_map(|exposed| exposed.if_node_lost.recovery_point())
        .map(|point| point.taken_at)
        .min();

    html! {
        @if unprotected > 0 {
            a href="./volumes" { (Tone::Warning.badge(&units::count(unprotected, "volume"))) }
        } @else if count(ExpectedLoss::Unknown) > 0 || *exposure == Exposure::default() {
            "unknown"
        } @else if let Some(at) = oldest {
            (units::age(visit.now, at)) " of writes"
        } @else {
            "none"
        }
    }
}
