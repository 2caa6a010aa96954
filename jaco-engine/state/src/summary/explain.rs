//! Explains deployments, services, replicas, routes and volumes in sentences.

use std::collections::BTreeSet;

use jaco_model::model::{
    CronSchedule, DeploymentName, DeploymentStatus, Explanation, Placement, Replica, ReplicaId,
    ReplicaState, ServiceStatus, Timestamp, Timetable, VolumeDetails, VolumeRef, units,
};

use super::problems::{find_symptoms, fold_symptoms};
use crate::{state::State, summary};

const MAX_LINES: usize = 8;

struct Explainer<'a> {
    state: &'a State,
    deployment: DeploymentStatus,
    now: Timestamp,
}

/// Explains everything that has this name and belongs to a visible deployment. A route may be given as a URL.
pub fn explain(
    state: &State,
    name: &str,
    now: Timestamp,
    is_visible: impl Fn(&DeploymentName) -> bool,
) -> Vec<Explanation> {
    let problems = fold_symptoms(find_symptoms(state, now), &is_visible);
    let mut all = Vec::new();
    let address = name.split_once("://").map_or(name, |(_, rest)| rest);
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    for deployment in
        summary::deployments(state).into_iter().filter(|deployment| is_visible(&deployment.name))
    {
        let own = Explainer { state, deployment, now };
        let owner = &own.deployment.name;
        let services = &own.deployment.services;
        let mut found = Vec::from_iter((*owner == name).then(|| own.explain_deployment()));
        found.extend(
            services
                .iter()
                .filter(|s| format!("{owner}/{}", s.name) == name)
                .map(|service| own.explain_service(service)),
        );
        let replica = name
            .parse()
            .ok()
            .filter(|id: &ReplicaId| id.deployment == *owner)
            .and_then(|id| state.replica(&id).or(state.failed_replica(&id)));
        found.extend(replica.map(|replica| own.explain_replica(replica)));
        for route in own.deployment.routes.iter().filter(|r| {
            r.domain.eq_ignore_ascii_case(host) && (path.is_empty() || path.starts_with(&r.path))
        }) {
            let mut text = services
                .iter()
                .find(|s| s.name == route.service)
                .map(|service| own.explain_service(service))
                .unwrap_or_default();
            text.subject = format!("route {}{}", route.domain, route.path);
            text.placement.insert(
                0,
                match &route.options.redirect_to {
                    Some(redirect) => format!("every node redirects it to {}", redirect.url),
                    None => format!(
                        "every node forwards it to port {} of {owner}/{}",
                        route.port, route.service
                    ),
                },
            );
            if let Some(row) = summary::certificate(state, &route.domain) {
                text.waits_for
                    .extend(row.reason.map(|reason| format!("its certificate: {reason}")));
                text.next.extend(
                    row.certificate
                        .map(|served| format!("its certificate expires at {}", served.not_after)),
                );
            }
            found.push(text);
        }
        for text in &mut found {
            let related = problems
                .iter()
                .map(|symptom| &symptom.problem)
                .filter(|problem| problem.deployments.contains(owner));
            text.next.extend(
                related.map(|problem| format!("{}: run `{}`", problem.title, problem.command)),
            );
        }
        all.extend(found);
    }
    let volumes = summary::volume_details(state)
        .into_iter()
        .filter(|(_, volume)| volume.id == name && is_visible(&volume.summary.deployment));
    all.extend(
        volumes.map(|(record, volume)| {
            explain_volume(state, &state.volume_ref(&record), &volume, now)
        }),
    );
    all
}

fn begin(subject: String, state: String) -> Explanation {
    let mut text = Explanation::default();
    text.subject = subject;
    text.state = state;
    text
}

fn keep_last(now: Timestamp, mut events: Vec<(Timestamp, String)>) -> Vec<String> {
    events.sort_by_key(|(at, _)| *at);
    events[events.len().saturating_sub(MAX_LINES)..]
        .iter()
        .map(|(at, text)| format!("{} ago: {text}", units::age(now, *at)))
        .collect()
}

fn append(text: String, reason: Option<impl std::fmt::Display>) -> String {
    reason.map(|reason| format!("{text}: {reason}")).unwrap_or(text)
}

impl Explainer<'_> {
    fn explain_deployment(&self) -> Explanation {
        let DeploymentStatus { name, state, revision, reason, services, .. } = &self.deployment;
        let mut text = begin(
            format!("deployment {name}"),
            append(format!("{state} at revision {revision}"), reason.as_ref()),
        );
        services.iter().for_each(|service| self.add_service(&mut text, service));
        text.happened = self.recall(|_| true);
        text
    }

    fn explain_service(&self, service: &ServiceStatus) -> Explanation {
        let ServiceStatus { name, state, running, desired, .. } = service;
        let mut text = begin(
            format!("service {}/{name}", self.deployment.name),
            format!("{state}, with {running} of {desired} replicas"),
        );
        self.add_service(&mut text, service);
        text.happened = self.recall(|id| id.belongs_to(name));
        text
    }

    fn explain_replica(&self, replica: &Replica) -> Explanation {
        let status = summary::replica(self.state, replica);
        let mut text = begin(
            format!("replica {}", status.id),
            format!(
                "{} for {}, at revision {}",
                status.state,
                units::age(self.now, status.since),
                status.revision
            ),
        );
        text.placement.push(append(format!("it is on {}", status.node), self.justify(replica)));
        self.add_replica(&mut text, replica);
        text.happened = self.recall(|id| *id == replica.id);
        text
    }

    fn add_service(
        &self,
        text: &mut Explanation,
        ServiceStatus { name, cron, .. }: &ServiceStatus,
    ) {
        let replicas: Vec<_> =
            self.state.replicas_of_service(&self.deployment.name, name).collect();
        let nodes = Vec::from_iter(BTreeSet::from_iter(
            replicas.iter().map(|replica| self.state.node_name(replica.node).to_string()),
        ));
        text.placement.extend(replicas.first().map(|first| {
            append(format!("{name} is on {}", nodes.join(", ")), self.justify(first))
        }));
        let unplaced =
            self.state.deployment(&self.deployment.name).and_then(|row| row.unplaced.get(name));
        text.waits_for.extend(unplaced.map(|reason| format!("{name} needs a node: {reason}")));
        replicas
            .iter()
            .filter(|replica| replica.tick.is_none() || !replica.has_ended())
            .for_each(|replica| self.add_replica(text, replica));
        text.next.extend(
            cron.as_ref().and_then(|cron| cron.next).map(|at| format!("{name} runs at {at}")),
        );
    }

    fn add_replica(&self, text: &mut Explanation, replica: &Replica) {
        let status = summary::replica(self.state, replica);
        let id = &replica.id;
        if text.waits_for.len() >= MAX_LINES {
            return;
        }
        text.waits_for.extend(status.reason.map(|reason| format!("{id}: {}", reason.message)));
        text.next.extend(match status.state {
            ReplicaState::Failed => Some(format!(
                "{id} is retried only as its restart policy allows; `jaco restart {}/{}` tries it now",
                id.deployment, id.service
            )),
            ReplicaState::Degraded => Some(format!(
                "{id} gets no traffic until it runs and is healthy; it has had {}",
                units::count(status.restarts as usize, "restart")
            )),
            ReplicaState::Pending | ReplicaState::Pulling | ReplicaState::Starting => {
                Some(format!("{id} counts as running once it has started and is healthy"))
            }
            ReplicaState::Updating => {
                Some(format!("{id} is replaced by revision {}", self.deployment.revision))
            }
            _ => None,
        });
    }

    /// Returns the rule that decides where a replica is.
    fn justify(&self, replica: &Replica) -> Option<String> {
        let state = self.state;
        let schedule = &self.state.service_of_replica(replica)?.schedule;
        let has_data = state
            .local_volumes_on(replica.node)
            .any(|record| state.mounts_volume(replica, &record.volume.name));
        let rule = match (
            &schedule.beside,
            schedule.placement.as_ref().unwrap_or(&state.settings().default_placement),
        ) {
            (Some(main), _) => format!("it is a sidecar of {main}"),
            (_, Placement::Global) => "it runs on every eligible node".to_owned(),
            _ if has_data => "its data is there".to_owned(),
            (_, Placement::Hosts(_)) => "jaco.yaml lists its hosts".to_owned(),
            (_, Placement::Pack) => "replicas are packed onto few nodes".to_owned(),
            (_, Placement::Spread) => "replicas are spread over the least loaded nodes".to_owned(),
        };
        Some(
            schedule
                .constraints
                .iter()
                .fold(rule, |rule, constraint| format!("{rule}, and it requires `{constraint}`")),
        )
    }

    fn recall(&self, selects: impl Fn(&ReplicaId) -> bool) -> Vec<String> {
        let name = &self.deployment.name;
        let events = self
            .state
            .events_after(0)
            .filter(|event| event.replica.deployment == *name && selects(&event.replica));
        let events = events.map(|e| {
            (
                e.at,
                append(
                    format!("{} {} on {}", e.replica, e.state, e.node),
                    e.reason.as_ref().map(|reason| &reason.message),
                ),
            )
        });
        let applied = self
            .state
            .active_revision(name)
            .map(|r| (r.at, format!("{} created revision {}", r.actor.identity, r.number)));
        keep_last(self.now, applied.into_iter().chain(events).collect())
    }
}

fn explain_volume(
    state: &State,
    volume: &VolumeRef,
    details: &VolumeDetails,
    now: Timestamp,
) -> Explanation {
    let mut text = begin(format!("volume {}", volume.id), details.state.as_str().replace('_', " "));
    let node = &details.summary.node;
    text.placement.push(format!(
        "it is on {node}, as {}; only a move, a restore or a failover takes it elsewhere",
        details.location()
    ));
    text.placement.extend(details.copies.iter().map(|copy| {
        append(format!("{} has a {} copy", copy.node, copy.role), copy.error.as_ref())
    }));
    text.waits_for.extend(state.is_down(node).then(|| format!("{node} is down")));
    let (ended, open): (Vec<_>, Vec<_>) = state
        .transfers()
        .filter(|t| t.all_volumes().any(|other| other == volume))
        .partition(|t| t.has_ended());
    text.waits_for
        .extend(open.iter().map(|t| format!("its {} to {} is {}", t.kind, t.to, t.phase)));
    text.happened = keep_last(
        now,
        ended
            .iter()
            .map(|t| (t.changed_at, format!("{} to {} {}", t.kind, t.to, t.phase)))
            .collect(),
    );
    let next = state
        .backup_policy(volume)
        .schedule
        .and_then(|cron| Timetable::of(&CronSchedule::new(cron))?.next_after(now));
    text.next.push(
        next.map_or("no backup is scheduled".to_owned(), |at| format!("it is backed up at {at}")),
    );
    text.next.extend(
        summary::protection_gaps(state)
            .into_iter()
            .filter(|gap| gap.volume == *volume)
            .filter_map(|gap| gap.problem),
    );
    text
}
