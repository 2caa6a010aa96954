//! Shows each service as the way from its routes through its replicas to its volumes.

use jaco_client::model::{ReplicaState, ServiceStatus, UsageSeries, units};
use maud::{Html, html};

use super::{DeploymentView, render_replica};
use crate::{
    actions::Action,
    html::{charts::Measure, current_badge, explain_link, note, strip_digest, time},
    pages::routes::route_link,
    visit::link_to,
};

impl DeploymentView<'_> {
    pub(super) fn render_services(&self) -> Html {
        // Services with routes come first, and scheduled services last.
        let mut services = Vec::from_iter(&self.row.services);
        services.sort_by_key(|service| {
            let has_route = self.row.routes.iter().any(|route| route.service == service.name);
            (!has_route, service.cron.is_some())
        });

        html! {
            h2 { "Services" }
            @for service in services { (self.render_service(service)) }
        }
    }

    fn render_service(&self, service: &ServiceStatus) -> Html {
        let id = format!("{}/{}", self.row.name, service.name);
        let is_job = self.is_job(service);

        // The table of runs has the reasons of a scheduled service.
        let reason = if service.cron.is_some() { None } else { service.reason.as_ref() };

        html! {
            article.card.stack {
                div.heading {
                    h3 { a.name href=(link_to("explain", &id)) { (service.name) } }
                    (current_badge(self.visit, &service.state))
                    (self.render_service_tools(&id, is_job))
                }
                div.flow {
                    (self.render_routes(service))
                    div {
                        small { "Service" }
                        p { code { (strip_digest(&service.image)) } }
                        @if let Some(next) = service.cron.as_ref().and_then(|cron| cron.next) {
                            small { "next run " (time(self.visit.now, next)) }
                        }
                        @if !is_job { (render_load(service, self.usage.services.get(&id))) }
                    }
                    (self.render_replicas(service, is_job))
                    (self.render_volumes(service))
                }
                (note(reason))
                @if !is_job { (self.draw_service(service, &id)) }
            }
        }
    }

    fn draw_service(&self, service: &ServiceStatus, id: &str) -> Html {
        // If it has all routes, the graphs of the deployment show its traffic.
        let routes = &self.row.routes;
        let own_routes = routes.iter().filter(|route| route.service == service.name).count();
        let mut measures = Measure::RESOURCES.to_vec();
        if (1..routes.len()).contains(&own_routes) {
            measures.extend(Measure::TRAFFIC);
        }
        self.frame_charts(id).draw(&measures, self.usage.services.get(id))
    }

    /// Returns whether a service runs to completion. Its status does not have its mode.
    fn is_job(&self, service: &ServiceStatus) -> bool {
        // The tasks of a long-running service complete too, but under another name.
        let mut own = self.list_replicas(service).filter(|r| r.id.service == service.name);
        service.cron.is_some() || own.any(|replica| replica.state == ReplicaState::Completed)
    }

    fn render_service_tools(&self, id: &str, is_job: bool) -> Html {
        html! {
            div.tools {
                a.button href=(link_to("logs", id)) aria-label={ "Logs of " (id) } { "Logs" }
                @if is_job {
                    (Action::Run.button(self.visit, id))
                } @else {
                    (Action::Scale.button(self.visit, id))
                    (Action::Restart.button(self.visit, id))
                }
            }
        }
    }

    fn render_routes(&self, service: &ServiceStatus) -> Html {
        let routes = self.row.routes.iter().filter(|route| route.service == service.name);

        html! {
            div {
                small { "Routes" }
                @for route in routes { p { (route_link(route)) } }
            }
        }
    }

    fn render_replicas(&self, service: &ServiceStatus, is_job: bool) -> Html {
        html! {
            div {
                @if is_job {
                    small { "Runs" }
                } @else {
                    small { "Replicas " (service.running) "/" (service.desired) }
                }
                @for replica in self.list_replicas(service) { (render_replica(replica)) }
            }
        }
    }

    fn render_volumes(&self, service: &ServiceStatus) -> Html {
        let volumes = self.volumes.iter().filter(|volume| {
            let mut users = volume.users.iter();
            users.any(|user| user.deployment == self.row.name && user.service == service.name)
        });

        html! {
            div {
                small { "Volumes" }
                @for volume in volumes {
                    p { (explain_link(&volume.id)) " on " (volume.summary.node) }
                }
            }
        }
    }
}

/// Shows the CPU and the memory that all replicas of a service use, if they were recorded.
fn render_load(service: &ServiceStatus, series: Option<&UsageSeries>) -> Html {
    let cpu = Measure::Cpu.of(series);
    if cpu.last().is_none() {
        return html! {};
    }

    let replica_limit = series.and_then(|series| series.memory_limit_bytes);
    let limit = replica_limit.map(|bytes| bytes.saturating_mul(service.desired.into()));

    html! {
        small {
            (cpu.figure()) " CPU · " (Measure::Memory.of(series).figure())
            @if let Some(limit) = limit { " of " (units::bytes(limit)) }
        }
    }
}
