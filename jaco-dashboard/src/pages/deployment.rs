//! Shows a deployment: its rollout, its graphs, the way from each route to its volumes, and its runs.

use jaco_client::{
    Error, ErrorCode, StatusQuery, StatusView,
    model::{
        DeploymentName, DeploymentState, DeploymentStatus, ReplicaStatus, RolloutPhase,
        ServiceStatus, UsageHistory, VolumeDetails, units,
    },
};
use maud::{Markup, html};

use super::routes::route_link;
use crate::{
    actions::Action,
    html::{
        badge,
        charts::{Measure::*, note_missing_nodes, sum_services},
        chip, explain_link,
        layout::Page,
        note, periods, plain,
        problems::render_problems,
        table, time,
    },
    visit::{Visit, if_supported, link, refuse},
};

struct DeploymentView<'a> {
    visit: &'a Visit,
    status: &'a StatusView,
    row: &'a DeploymentStatus,
    volumes: Vec<VolumeDetails>,
    usage: UsageHistory,
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let client = &visit.client;
    let name: DeploymentName = visit.fields.require("name")?;
    let status = client
        .status(&StatusQuery { deployment: Some(name.clone()), ..StatusQuery::default() })
        .await?;
    let row = status.deployment(&name).ok_or_else(|| {
        refuse(ErrorCode::DeploymentNotFound, format!("there is no deployment {name}"))
    })?;
    let (problems, history, volumes, usage) = tokio::join!(
        client.problems(),
        client.history(&name),
        client.volume_details(false),
        visit.read_usage(120, Some(&name))
    );
    let view = DeploymentView { visit, status: &status, row, volumes: volumes?, usage: usage? };
    let mut problems = if_supported(problems)?.unwrap_or_default();
    problems.retain(|problem| problem.deployments.contains(&name));
    let total = sum_services(&view.usage);
    let revisions = Vec::from_iter(history?.iter().map(|revision| (revision.number, revision.at)));
    let mut services = Vec::from_iter(&row.services);
    services.sort_by_key(|service| {
        (row.routes.iter().all(|route| route.service != service.name), service.cron.is_some())
    });
    let tools = html! {
        (badge(row.state))
        small { "revision " (row.revision) ", " (time(visit.now, row.updated_at)) }
        div.tools {
            @for (page, label) in [("logs", "Logs"), ("revisions", "History"), ("timeline", "Timeline")] { a.button href=(link(page, &[("name", name.as_str())])) { (label) } }
            (Action::Restart.button(visit, name.as_str()))
        }
    };
    let body = html! {
        section { (render_problems(visit, &problems)) }
        section { (view.render_rollout()) }
        section { h2 { "Services" } @for service in services { (view.render_service(service)) } }
        section {
            div.heading { h2 { "Usage" } (periods(visit)) }
            div.card.charts {
                @for measure in [Requests, Errors, Latency, Cpu, Memory, Network].into_iter().skip(if row.routes.is_empty() { 3 } else { 0 }) {
                    (measure.of(Some(&total)).chart(&view.usage, &revisions))
                }
            }
            (note_missing_nodes(&view.usage))
        }
        section { (view.render_runs()) }
    };
    let is_changing = matches!(row.state, DeploymentState::Updating | DeploymentState::Pending);
    Ok(Page { refresh: Some(if is_changing { 1 } else { 3 }), ..Page::new(&name, tools, body) })
}

fn place_replica(replica: &ReplicaStatus) -> Markup {
    chip(
        replica,
        format!(
            "{} on {}",
            replica.id.to_string().split_once('.').unwrap_or_default().1,
            replica.node
        ),
    )
}

impl DeploymentView<'_> {
    fn render_rollout(&self) -> Markup {
        let Some(rollout) = self.row.rollout.as_ref().filter(|rollout| {
            !matches!(rollout.phase, RolloutPhase::Completed | RolloutPhase::Failed)
        }) else {
            return html! {};
        };
        let changed: Vec<_> = self
            .row
            .services
            .iter()
            .filter(|s| {
                s.cron.is_none()
                    && (s.updated < s.desired
                        || self.list_replicas(s).any(|r| r.revision == rollout.to)
                        || s.state == DeploymentState::Updating)
            })
            .collect();
        let (done, all) = changed.iter().fold((0, 0), |sum, service| {
            (sum.0 + service.updated.min(service.desired), sum.1 + service.desired)
        });
        // A restart replaces replicas within one revision.
        let is_new = |replica: &ReplicaStatus| {
            replica.revision == rollout.to
                && (rollout.from != rollout.to
                    || !matches!(replica.state.as_str(), "updating" | "stopping"))
        };
        html! {
            h2 { "Rollout" }
            div.card.stack {
                div.heading { b { (done) " of " (all) " replicas updated" } progress.busy max=(all) value=(done) aria-label="Rollout" {} }
                (note(rollout.reason.as_ref().or(changed.iter().find_map(|service| service.reason.as_ref()))))
                div.sides {
                    @for (label, revision, side) in [("Old", rollout.from, false), ("New", rollout.to, true)] {
                        div {
                            small { (label) ": revision " (revision) }
                            @for replica in changed.iter().flat_map(|service| self.list_replicas(service)).filter(|r| is_new(r) == side) { (place_replica(replica)) }
                        }
                    }
                }
            }
        }
    }

    fn list_replicas<'a>(
        &'a self,
        service: &'a ServiceStatus,
    ) -> impl Iterator<Item = &'a ReplicaStatus> {
        self.status.replicas().filter(|replica| replica.id.belongs_to(&service.name))
    }

    fn render_service(&self, service: &ServiceStatus) -> Markup {
        let visit = self.visit;
        let id = format!("{}/{}", self.row.name, service.name);
        let series = self.usage.services.get(&id);
        let is_job = service.cron.is_some()
            || self
                .list_replicas(service)
                .any(|r| r.id.service == service.name && r.state.as_str() == "completed");
        let volumes = self.volumes.iter().filter(|volume| {
            volume
                .users
                .iter()
                .any(|user| (&user.deployment, &user.service) == (&self.row.name, &service.name))
        });
        html! {
            article.card.stack {
                div.heading {
                    h3 { a.name href=(link("explain", &[("name", &id)])) { (service.name) } }
                    (badge(service.state))
                    div.tools {
                        a.button href=(link("logs", &[("name", &id)])) aria-label={ "Logs of " (id) } { "Logs" }
                        @if is_job { (Action::Run.button(visit, &id)) } @else { (Action::Scale.button(visit, &id)) (Action::Restart.button(visit, &id)) }
                    }
                }
                div.flow {
                    div { small { "Routes" } @for route in self.row.routes.iter().filter(|route| route.service == service.name) { p { (route_link(route)) } } }
                    div {
                        small { "Service" }
                        p { code { (service.image.split('@').next().unwrap_or_default()) } }
                        @if let Some(next) = service.cron.as_ref().and_then(|cron| cron.next) { small { "next run " (time(visit.now, next)) } }
                        @if !is_job && Cpu.of(series).last().is_some() { small {
                            (Cpu.of(series).figure()) " CPU · " (Memory.of(series).figure())
                            @if let Some(limit) = series.and_then(|series| series.memory_limit_bytes) { " of " (units::bytes(limit.saturating_mul(service.desired.into()))) }
                        } }
                    }
                    div {
                        small { @if is_job { "Runs" } @else { "Replicas " (service.running) "/" (service.desired) } }
                        @for replica in self.list_replicas(service) { (place_replica(replica)) }
                    }
                    div { small { "Volumes" } @for volume in volumes { p { (explain_link(&volume.id)) " on " (volume.summary.node) } } }
                }
                (note(service.reason.as_ref().filter(|_| service.cron.is_none())))
            }
        }
    }

    fn render_runs(&self) -> Markup {
        let schedules: Vec<_> = self
            .row
            .services
            .iter()
            .filter_map(|service| Some((&service.name, service.cron.as_ref()?)))
            .collect();
        let rows = schedules.iter().flat_map(|(name, cron)| {
            cron.runs.iter().map(move |run| {
                [
                    run.replica.as_ref().map_or(plain(name), |id| explain_link(&id.to_string())),
                    badge(format!("{:?}", run.state)),
                    time(self.visit.now, run.tick),
                    plain(
                        run.ended_at
                            .zip(run.started_at)
                            .map(|(end, start)| units::age(end, start))
                            .unwrap_or_default(),
                    ),
                    note(run.reason.as_ref()),
                ]
            })
        });
        html! { @if !schedules.is_empty() { h2 { "Scheduled runs" } (table(["Run", "State", "Due", "Took", "Details"], rows, "No run has been due yet.")) } }
    }
}
