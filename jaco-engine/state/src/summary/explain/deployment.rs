//! Explains a deployment, and its services, replicas and routes.

use std::collections::BTreeSet;

use jaco_model::model::{
    DeploymentName, DeploymentStatus, Explanation, ExplanationSubject, Hidden, OperatorAction,
    Placement, ProblemSubject, Remedy, Replica, ReplicaId, ReplicaState, ReplicaStatus,
    RouteDefinition, ServiceStatus, Timestamp, units,
};

use super::{MAX_LINES, append_reason, begin_explanation, format_recent};
use crate::{state::State, summary};

pub(super) struct DeploymentExplainer<'a> {
    pub(super) state: &'a State,
    pub(super) deployment: &'a DeploymentStatus,
    pub(super) now: Timestamp,
}

/// Says where the nodes send the clients of a route.
fn describe_forwarding(deployment: &DeploymentName, route: &RouteDefinition<Hidden>) -> String {
    let target = format!("port {} of {deployment}/{}", route.port, route.service);
    let Some(to) = &route.options.passthrough else {
        return format!("forwards it to {target}");
    };

    let tls = format!("passes its TLS through to port {} of {deployment}/{}", to.port, to.service);
    if to.redirects_http { tls } else { format!("{tls}, and forwards plain HTTP to {target}") }
}

/// Returns whether a domain, an address or a URL leads to a route. A domain names all its routes.
fn names_route(name: &str, route: &RouteDefinition<Hidden>) -> bool {
    let address = name.split_once("://").map_or(name, |(_scheme, address)| address);
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));

    route.domain.eq_ignore_ascii_case(host) && (path.is_empty() || path.starts_with(&route.path))
}

impl DeploymentExplainer<'_> {
    /// Explains each part of the deployment that has this name.
    pub(super) fn explain_matches(&self, name: &str) -> Vec<Explanation> {
        let deployment = self.deployment;
        let mut found = Vec::new();

        if deployment.name == name {
            found.push(self.explain_deployment());
        }

        for service in &deployment.services {
            if format!("{}/{}", deployment.name, service.name) == name {
                found.push(self.explain_service(service));
            }
        }

        if let Ok(id) = name.parse::<ReplicaId>()
            && id.deployment == deployment.name
            && let Some(replica) = self.state.replica(&id).or(self.state.failed_replica(&id))
        {
            found.push(self.explain_replica(replica));
        }

        for route in &deployment.routes {
            if names_route(name, route) {
                found.push(self.explain_route(route));
            }
        }

        found
    }

    fn explain_deployment(&self) -> Explanation {
        let DeploymentStatus { name, state, revision, reason, services, .. } = self.deployment;
        let subject = ExplanationSubject::Deployment(name.clone());
        let mut state = append_reason(format!("{state} at revision {revision}"), reason.as_ref());
        state.extend(self.describe_commit());

        let mut explanation = begin_explanation(&subject, state);
        for service in services {
            self.add_service(&mut explanation, service);
        }
        explanation.happened = self.list_recent_events(|_| true);
        explanation
    }

    /// Describes the progress of the last commit, if the deployment comes from a repository.
    fn describe_commit(&self) -> Option<String> {
        let name = &self.deployment.name;
        let repo = self.state.find_repo_of(name)?;
        let stacks = summary::repos::describe_stacks(self.state, self.state.repo(repo)?);
        let stack = stacks.iter().find(|stack| stack.deployment.as_ref() == Some(name))?;
        let text = format!("; commit {} of {repo} is {}", stack.commit.short_id(), stack.state);
        Some(append_reason(text, stack.reason.as_ref()))
    }

    fn explain_service(&self, service: &ServiceStatus) -> Explanation {
        let ServiceStatus { name, state, running, desired, .. } = service;
        let subject = ExplanationSubject::Service {
            deployment: self.deployment.name.clone(),
            service: name.clone(),
        };
        let mut state = format!("{state}, with {running} of {desired} replicas");
        let is_routed = self.deployment.routes.iter().any(|route| route.service == *name);
        if is_routed && self.state.is_closed_to_clients(&self.deployment.name) {
            state.push_str(", but its routes show the maintenance page");
        }

        let mut explanation = begin_explanation(&subject, state);
        self.add_service(&mut explanation, service);
        explanation.happened = self.list_recent_events(|id| id.belongs_to(name));
        explanation
    }

    fn explain_replica(&self, replica: &Replica) -> Explanation {
        let status = summary::replica(self.state, replica);
        let subject = ExplanationSubject::Replica(status.id);
        let age = units::age(self.now, status.since);
        let state = format!("{} for {age}, at revision {}", status.state, status.revision);

        let mut explanation = begin_explanation(&subject, state);
        let place = format!("it is on {}", status.node);
        explanation.placement.push(append_reason(place, self.justify_placement(replica)));
        self.add_replica(&mut explanation, replica);
        explanation.happened = self.list_recent_events(|id| *id == replica.id);
        explanation
    }

    /// Explains a route as its service, with its target and its certificate.
    fn explain_route(&self, route: &RouteDefinition<Hidden>) -> Explanation {
        let DeploymentStatus { name, services, .. } = self.deployment;
        let service = services.iter().find(|service| service.name == route.service);
        let mut explanation =
            service.map(|service| self.explain_service(service)).unwrap_or_default();

        let address = format!("{}{}", route.domain, route.path);
        explanation.subject = ExplanationSubject::Route { address }.to_string();

        let subject = ProblemSubject::from_route(&route.domain, &route.path);
        if self.state.monitoring().failing_entrances.contains_key(&subject.to_string()) {
            explanation.state = format!("failing, although its service is {}", explanation.state);
        }

        let target = match &route.options.redirect_to {
            _ if self.state.is_closed_to_clients(name) => {
                explanation.state = "in maintenance".to_owned();
                "shows the maintenance page".to_owned()
            }
            Some(redirect) => format!("redirects it to {}", redirect.url),
            None => describe_forwarding(name, route),
        };
        explanation.placement.insert(0, format!("every node {target}"));

        if self.state.maintenance(name).is_some() {
            let end = OperatorAction::EndMaintenance { deployment: name.clone() };
            explanation.next.push(Remedy::new(end, "lets clients in again").to_string());
        }

        if let Some(row) = summary::certificate(self.state, &route.domain) {
            if let Some(reason) = row.reason {
                explanation.waits_for.push(format!("its certificate: {reason}"));
            }
            if let Some(served) = row.certificate {
                explanation.next.push(format!("its certificate expires at {}", served.not_after));
            }
        }

        explanation
    }

    /// Adds where the replicas of a service are, what they wait for, and what happens next.
    fn add_service(&self, explanation: &mut Explanation, service: &ServiceStatus) {
        let state = self.state;
        let name = &service.name;
        let replicas: Vec<_> = state.replicas_of_service(&self.deployment.name, name).collect();

        if let Some(first) = replicas.first() {
            let nodes: BTreeSet<_> =
                replicas.iter().map(|replica| state.node_name(replica.node).to_string()).collect();
            let place = format!("{name} is on {}", Vec::from_iter(nodes).join(", "));
            explanation.placement.push(append_reason(place, self.justify_placement(first)));
        }

        let row = state.deployment(&self.deployment.name);
        if let Some(reason) = row.and_then(|row| row.unplaced.get(name)) {
            explanation.waits_for.push(format!("{name} needs a node: {reason}"));
        }

        for replica in replicas {
            let is_ended_run = replica.tick.is_some() && replica.has_ended();
            if !is_ended_run {
                self.add_replica(explanation, replica);
            }
        }

        if let Some(at) = service.cron.as_ref().and_then(|cron| cron.next) {
            explanation.next.push(format!("{name} runs at {at}"));
        }
    }

    /// Adds what a replica waits for, and what happens to it next.
    fn add_replica(&self, explanation: &mut Explanation, replica: &Replica) {
        if explanation.waits_for.len() >= MAX_LINES {
            return;
        }

        let status = summary::replica(self.state, replica);
        if let Some(reason) = &status.reason {
            explanation.waits_for.push(format!("{}: {}", status.id, reason.message));
        }
        explanation.next.extend(self.describe_next_step(&status));
    }

    fn describe_next_step(&self, replica: &ReplicaStatus) -> Option<String> {
        let id = &replica.id;
        match replica.state {
            ReplicaState::Failed => Some(format!(
                "{id} is retried only as its restart policy allows; \
                 `{}` tries it now",
                OperatorAction::Restart {
                    deployment: id.deployment.clone(),
                    service: Some(id.service.clone())
                }
            )),
            ReplicaState::Degraded => Some(format!(
                "{id} gets no traffic until it runs and is healthy; it has had {}",
                units::count(replica.restarts as usize, "restart")
            )),
            ReplicaState::Pending | ReplicaState::Pulling | ReplicaState::Starting => {
                Some(format!("{id} counts as running once it has started and is healthy"))
            }
            ReplicaState::Updating => {
                Some(format!("{id} is replaced by revision {}", self.deployment.revision))
            }
            _ => None,
        }
    }

    /// Returns the rule that decides where a replica is.
    fn justify_placement(&self, replica: &Replica) -> Option<String> {
        let state = self.state;
        let schedule = &state.service_of_replica(replica)?.schedule;
        let placement = schedule.placement.as_ref().unwrap_or(&state.settings().default_placement);
        let has_data = state
            .local_volumes_on(replica.node)
            .any(|record| state.mounts_volume(replica, &record.volume.name));

        let mut rule = match (&schedule.beside, placement) {
            (Some(main), _) => format!("it is a sidecar of {main}"),
            (_, Placement::Global) => "it runs on every eligible node".to_owned(),
            _ if has_data => "its data is there".to_owned(),
            (_, Placement::Hosts(_)) => "jaco.yaml lists its hosts".to_owned(),
            (_, Placement::Pack) => "replicas are packed onto few nodes".to_owned(),
            (_, Placement::Spread) => "replicas are spread over the least loaded nodes".to_owned(),
        };

        for constraint in &schedule.constraints {
            rule.push_str(&format!(", and it requires `{constraint}`"));
        }
        Some(rule)
    }

    /// Lists the last apply, and the newest events of the selected replicas.
    fn list_recent_events(&self, is_selected: impl Fn(&ReplicaId) -> bool) -> Vec<String> {
        let name = &self.deployment.name;
        let mut events = Vec::new();

        if let Some(revision) = self.state.active_revision(name) {
            let author = &revision.actor.identity;
            events.push((revision.at, format!("{author} created revision {}", revision.number)));
        }

        for event in self.state.events_after(0) {
            if event.replica.deployment == *name && is_selected(&event.replica) {
                let change = format!("{} {} on {}", event.replica, event.state, event.node);
                let reason = event.reason.as_ref().map(|reason| &reason.message);
                events.push((event.at, append_reason(change, reason)));
            }
        }

        format_recent(self.now, events)
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{TlsMode, TlsPassthrough};

    use super::*;
    use crate::testing::builders::name;

    #[test]
    fn a_passthrough_is_explained_with_the_port_for_tls() {
        let mut route = RouteDefinition::new("mail.example", "/", name("proxy"), 80);
        let service = name("proxy");
        route.options.passthrough = Some(TlsPassthrough {
            service,
            port: 443,
            proxy_protocol: None,
            redirects_http: false,
        });

        assert_eq!(
            describe_forwarding(&name("mail"), &route.with_tls(TlsMode::Off)),
            "passes its TLS through to port 443 of mail/proxy, and forwards plain HTTP to port 80 \
             of mail/proxy"
        );
    }
}
