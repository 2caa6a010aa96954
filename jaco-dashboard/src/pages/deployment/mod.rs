//! Shows a deployment: its problems, its rollout, its services, its graphs and its scheduled runs.

mod rollout;
mod service;

use jaco_client::{
    Error, ErrorCode, LastDeploy, RevisionSummary, StatusQuery, StatusView,
    model::{
        DeploymentName, DeploymentState, DeploymentStatus, Exposure, ProblemSubject, ReplicaStatus,
        RunStatus, ServiceName, ServiceStatus, UsageHistory, VolumeDetails, units,
    },
};
use maud::{Html, html};

use super::{
    overview::{read_exposure, render_author, render_loss, render_urls, render_version},
    replicas::render_replicas,
};
use crate::{
    actions::Action,
    html::{
        Tone, badge,
        charts::{ChartFrame, Measure, note_missing_nodes, sum_services},
        chip, current_badge, explain_link,
        layout::{Page, Refresh},
        note, periods, plain,
        problems::render_problems,
        prose, shorten_replica, table, time,
    },
    visit::{Visit, link_to, refuse},
};

const GRAPH_POINTS: u32 = 60;

/// Everything that the sections of the page show.
struct DeploymentView<'a> {
    visit: &'a Visit,
    status: &'a StatusView,
    row: &'a DeploymentStatus,
    volumes: Vec<VolumeDetails>,
    usage: UsageHistory,
    revisions: Vec<RevisionSummary>,
    deploy: Option<LastDeploy>,
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let client = &visit.client;
    let name: DeploymentName = visit.fields.require("name")?;

    let query = StatusQuery { deployment: Some(name.clone()), ..StatusQuery::default() };
    let status = client.status(&query).await?;
    let Some(row) = status.deployment(&name) else {
        return Err(refuse(
            ErrorCode::DeploymentNotFound,
            format!("there is no deployment {name}"),
        ));
    };

    let (repos, updates, revisions, volumes, usage) = tokio::join!(
        client.repos(),
        super::updates::read_updates(visit, &name),
        client.history(&name),
        client.volume_details(false),
        visit.read_usage(GRAPH_POINTS, Some(&name))
    );
    let (deploys, exposure) = tokio::try_join!(visit.client.last_deploys(), read_exposure(visit))?;
    let view = DeploymentView {
        visit,
        status: &status,
        row,
        volumes: volumes?,
        usage: usage?,
        revisions: revisions?,
        deploy: deploys.into_iter().find(|deploy| deploy.deployment == name),
    };
    let mut problems = Vec::from_iter(visit.list_problems());
    problems.retain(|problem| problem.deployments.contains(&name));

    let body = html! {
        (view.render_facts(&exposure))
        section { (view.render_mode()) }
        section { (render_problems(visit, &problems)) }
        section { (view.render_rollout()) }
        section { (super::repos::render_commits(visit, &repos?, Some(&name))) }
        section { (view.render_usage()) }
        section { (view.render_services()) }
        section { (super::updates::render_images(visit, &updates?)) }
        section { h2 { "Replicas" } (render_replicas(visit, status.replicas())) }
        section { (view.render_runs()) }
    };

    let is_changing = matches!(row.state, DeploymentState::Updating | DeploymentState::Pending);
    let refresh = if is_changing { Refresh::Fast } else { Refresh::Normal };
    Ok(Page::new(&name, body).with_tools(view.render_tools()).with_refresh(refresh))
}

/// Shows the state of a deployment as its clients see it, which its containers do not tell.
pub(super) fn render_state(visit: &Visit, row: &DeploymentStatus) -> Html {
    let is_failing = row.routes.iter().any(|route| {
        visit.find_problem(&ProblemSubject::from_route(&route.domain, &route.path)).is_some()
    });

    if row.state != DeploymentState::Active || visit.is_outdated() {
        current_badge(visit, &row.state)
    } else if visit.is_in_maintenance(&row.name) {
        Tone::Warning.badge("maintenance")
    } else if is_failing {
        Tone::Bad.badge("failing")
    } else {
        badge(&row.state)
    }
}

/// Shows a replica with its node.
fn render_replica(replica: &ReplicaStatus) -> Html {
    chip(replica, format!("{} on {}", shorten_replica(&replica.id), replica.node))
}

impl DeploymentView<'_> {
    fn list_replicas<'a>(
        &'a self,
        service: &'a ServiceStatus,
    ) -> impl Iterator<Item = &'a ReplicaStatus> {
        self.status.replicas().filter(|replica| replica.id.belongs_to(&service.name))
    }

    /// Says that the deployment is a preview or in maintenance mode. The reason of any other state
    /// is a problem or belongs to the rollout.
    fn render_mode(&self) -> Html {
        let row = self.row;
        let is_in_maintenance = self.visit.is_in_maintenance(&row.name);
        let is_shown = is_in_maintenance || row.state == DeploymentState::Active;

        html! {
            @if let Some(reason) = row.reason.as_ref().filter(|_| is_shown) {
                p.card.well.warn[is_in_maintenance] { (prose(reason)) }
            }
        }
    }

    fn render_facts(&self, exposure: &Exposure) -> Html {
        let Self { visit, row, .. } = self;
        let name = row.name.as_str();
        let deploy = self.deploy.as_ref();

        html! {
            div.card.stack {
                dl.facts {
                    div { dt { "URL" } dd { (render_urls(row)) } }
                    div { dt { "Version" } dd { (render_version(row, deploy)) } }
                    div { dt { "Deployed" } dd { (render_author(visit, row, deploy)) } }
                    @if let Some(at) = deploy.and_then(|deploy| deploy.expires_at) {
                        div { dt { "Expires" } dd { (time(visit.now, at)) } }
                    } @else {
                        div {
                            dt { "Data at risk" }
                            dd { (render_loss(visit, exposure, &row.name)) }
                        }
                    }
                }
                div.tools { @for action in self.list_actions() { (action.button(visit, name)) } }
            }
        }
    }

    fn list_actions(&self) -> Vec<Action> {
        let mut actions = match self.row.state {
            DeploymentState::Deleting => return Vec::new(),
            DeploymentState::Stopped => vec![Action::Start],
            _ => vec![Action::Restart, Action::Stop],
        };
        if self.visit.is_in_maintenance(&self.row.name) {
            actions.push(Action::EndMaintenance);
        } else if !self.row.routes.is_empty() {
            actions.push(Action::BeginMaintenance);
        }
        if self.deploy.as_ref().is_some_and(|deploy| deploy.preview_of.is_some()) {
            actions.extend([Action::ExtendPreview, Action::DeletePreview]);
        }
        actions
    }

    fn render_tools(&self) -> Html {
        let name = self.row.name.as_str();

        html! {
            (render_state(self.visit, self.row))
            small { "revision " (self.row.revision) }
            div.tools {
                a.button href=(link_to("logs", name)) { "Logs" }
                a.button href=(link_to("revisions", name)) { "History" }
                a.button href=(link_to("timeline", name)) { "Timeline" }
                a.button href=(link_to("manifest", name)) { "Manifest" }
            }
        }
    }

    /// Returns the frame for the graphs of the deployment, or of one of its services.
    fn frame_charts<'a>(&'a self, name: &'a str) -> ChartFrame<'a> {
        ChartFrame {
            revisions: &self.revisions,
            logs: Some(name),
            ..ChartFrame::new(self.visit, &self.usage)
        }
    }

    fn render_usage(&self) -> Html {
        let total = sum_services(&self.usage);
        let frame = self.frame_charts(self.row.name.as_str());
        // Only routes count requests.
        let (title, measures) = if self.row.routes.is_empty() {
            ("Usage", Measure::RESOURCES)
        } else {
            ("Traffic", Measure::TRAFFIC)
        };

        html! {
            div.heading { h2 { (title) } (periods(self.visit)) }
            div.card { (frame.draw(&measures, Some(&total))) }
            (note_missing_nodes(&self.usage))
        }
    }

    fn render_runs(&self) -> Html {
        if self.row.services.iter().all(|service| service.cron.is_none()) {
            return html! {};
        }

        let mut rows = Vec::new();
        for service in &self.row.services {
            if let Some(cron) = &service.cron {
                rows.extend(cron.runs.iter().map(|run| self.list_run(&service.name, run)));
            }
        }

        html! {
            h2 { "Scheduled runs" }
            (table(["Run", "State", "Due", "Took", "Details"], rows, "No run has been due yet."))
        }
    }

    fn list_run(&self, service: &ServiceName, run: &RunStatus) -> [Html; 5] {
        // A run that was skipped or missed has no replica.
        let name = match &run.replica {
            Some(replica) => explain_link(&replica.to_string()),
            None => plain(service),
        };
        let duration = match (run.started_at, run.ended_at) {
            (Some(start), Some(end)) => units::age(end, start),
            _ => String::new(),
        };
        let due = time(self.visit.now, run.tick);

        [name, badge(&run.state), due, plain(duration), note(run.reason.as_ref())]
    }
}
