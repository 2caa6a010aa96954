//! Creates the schedule of a service: replicas, placement, restarts and rollouts.

use std::collections::{BTreeMap, BTreeSet};

use super::{Merge, override_of, volumes::Storage};
use crate::{
    compose::{DeployDraft, RestartValue, ServiceDraft, SharedNamespace, UpdateDraft},
    jaco::{OverrideDraft, PlacementKind},
    report::{Mark, cut},
};
use jaco_model::{
    error::ErrorCode,
    model::{
        EndpointMode, FailureAction, Healthcheck, Mode, Placement, Resources, RestartCondition,
        RestartPolicy, ServiceDefinition, ServiceName, Span, UpdateConfig, UpdateOrder,
    },
};

impl Merge<'_, '_, '_> {
    pub(super) fn schedule(
        &mut self,
        name: &ServiceName,
        draft: &ServiceDraft,
        path: &str,
        storage: &Storage,
        awaited: bool,
    ) -> ServiceDefinition {
        let deploy = &draft.deploy;
        let own = override_of(self, name);
        let placement = self.placement(name, deploy, own);
        let (replicas, mark) = replicas(deploy, own);
        self.check_counts(name, path, placement.as_ref(), deploy, own);
        self.check_cron(name, draft, path, placement.as_ref());
        let cron = own.and_then(|o| o.cron.as_ref()).map(|(cron, _)| cron.clone());
        if let Some(Placement::Hosts(hosts)) = &placement
            && replicas as usize > hosts.len()
            && !hosts.is_empty()
        {
            let message = format!(
                "{replicas} replicas of `{name}` are more than the {} pinned hosts",
                hosts.len()
            );
            let at = own.and_then(|o| o.replicas.map(|r| r.1).or(o.hosts.as_ref().map(|h| h.1)));
            let mark = at.or(mark).unwrap_or_default();
            let code = ErrorCode::ReplicasExceedPinnedHosts;
            let hint = Some("add hosts, or reduce `replicas`".to_owned());
            self.jaco_report.within("services", |r| r.coded(code, mark, message, hint));
        }
        let singleton = self.singleton(name, path, placement.as_ref(), deploy, own);
        self.check_reschedule(name, path, placement.as_ref(), deploy, storage.has_local_data);
        self.check_order(name, path, deploy, storage);
        self.check_database_copies(name, draft, path, replicas, storage);
        let ends = deploy.job || awaited || cron.is_some();
        let restart = restart_policy(draft, (ends, awaited), self.is_reached(name, draft));
        // With two containers at once, both would write to the same files, or do the same work twice.
        let alone =
            storage.written.is_some() || singleton || restart.condition == RestartCondition::None;
        let update = update_config(&deploy.update, alone);
        let rollback = self.rollback_config(path, deploy, &update);
        let mut labels = deploy.labels.clone();
        labels.retain(|label, _| !ServiceDefinition::is_reserved_label(label));
        ServiceDefinition {
            replicas,
            placement,
            constraints: own
                .and_then(|o| o.constraints.clone())
                .unwrap_or_else(|| deploy.constraints.clone()),
            max_replicas_per_node: deploy.max_replicas_per_node,
            mode: if ends { Mode::Job } else { Mode::Service },
            restart,
            update,
            rollback,
            depends_on: self.dependencies(draft),
            volumes: storage.volumes.clone(),
            stateful: storage.stateful,

            endpoint: deploy.endpoint.map(|(mode, _)| mode).unwrap_or_default(),
            ports: draft.ports.iter().map(|(p, _)| p.clone()).collect(),
            platform: draft.spec.platform.clone(),
            singleton,
            reschedule_after: deploy.scheduler_labels.reschedule_after.map(|(after, _)| after),
            spread_over: deploy.spread_over.clone(),
            labels,
            reserved_cpu_millis: deploy.reservations.cpu_millis,
            reserved_memory_bytes: match deploy.reservations.memory_bytes {
                0 => draft.old_resources.memory_reservation_bytes,
                n => n,
            },
            cron,
            updates: self.jaco.updates.to_rules(name),
            ignores_requests: own.is_some_and(|o| o.watches_requests == Some(false)),
            bound_ports: draft.bound_ports.iter().map(|(port, _)| *port).collect(),
            initial_contents: storage.contents.clone(),
            mounted_contents: storage.mounted.clone(),
            ..ServiceDefinition::new(&draft.spec.image)
        }
    }

    /// Returns the endpoint mode of a service. Jobs and services without a network of their own have no virtual
    /// address.
    pub(super) fn endpoint(
        &mut self,
        name: &ServiceName,
        draft: &ServiceDraft,
        path: &str,
        schedule: &ServiceDefinition,
    ) -> EndpointMode {
        let why = if schedule.mode == Mode::Job {
            "it is a job"
        } else if schedule.networks.is_empty() {
            "it has no network of its own"
        } else {
            return schedule.endpoint;
        };
        if let Some((EndpointMode::Vip, mark)) = draft.deploy.endpoint {
            self.report.within(&format!("{path}.deploy.endpoint_mode"), |r| {
                let message = format!("`{name}` has no virtual address: {why}");
                r.warn(
                    mark,
                    message,
                    Some("write `endpoint_mode: dnsrr`, or remove it".to_owned()),
                );
            });
        }
        EndpointMode::Dnsrr
    }

    /// Returns the options of rollbacks, if they are set. The order must be that of `update_config`, because a service
    /// that is replaced in place cannot start first during a rollback.
    fn rollback_config(
        &mut self,
        path: &str,
        deploy: &DeployDraft,
        update: &UpdateConfig,
    ) -> Option<UpdateConfig> {
        let given = deploy.rollback.as_ref()?;
        if let Some((order, mark)) = given.order
            && order != update.order
        {
            self.report.within(&format!("{path}.deploy.rollback_config.order"), |r| {
                let message = "`order` of `rollback_config` has no effect: \
                               a rollback has the order of an update";
                r.warn(mark, message, Some("set `update_config.order`".to_owned()));
            });
        }
        let failure_action = given.failure_action.unwrap_or(FailureAction::Pause);
        let order = update.order;
        Some(UpdateConfig { order, failure_action, ..update_config(given, false) })
    }

    /// Returns the placement in jaco.yaml, else that of `deploy.mode`, else `None` for the cluster's default.
    fn placement(
        &mut self,
        name: &ServiceName,
        deploy: &DeployDraft,
        own: Option<&OverrideDraft>,
    ) -> Option<Placement> {
        let hosts = own.and_then(|o| o.hosts.as_ref());
        let kind = own.and_then(|o| o.placement);
        if let Some((hosts, mark)) = hosts {
            let message = match kind {
                Some((PlacementKind::Hosts, _)) if !hosts.is_empty() => None,
                Some((PlacementKind::Hosts, _)) => Some("`hosts` is empty".to_owned()),
                _ => Some(format!("`hosts` of `{name}` needs `placement: hosts`")),
            };
            if let Some(message) = message {
                self.jaco_report.within("services", |r| r.error(*mark, message));
            }
        }
        match kind {
            None => deploy.global.map(|_| Placement::Global),
            Some((PlacementKind::Spread, _)) => Some(Placement::Spread),
            Some((PlacementKind::Pack, _)) => Some(Placement::Pack),
            Some((PlacementKind::Global, _)) => Some(Placement::Global),
            Some((PlacementKind::Hosts, mark)) => {
                if hosts.is_none() {
                    self.jaco_report.within("services", |r| {
                        let message = format!("`placement: hosts` of `{name}` needs `hosts`");
                        r.error_hint(mark, message, "add `hosts: [<node>, …]`");
                    });
                }
                Some(Placement::Hosts(hosts.map(|(h, _)| h.clone()).unwrap_or_default()))
            }
        }
    }

    /// Returns true if the service has a route, a port or a health check, so that it must always run.
    fn is_reached(&self, name: &ServiceName, draft: &ServiceDraft) -> bool {
        let mut routes = self.jaco.routes.iter().filter_map(|route| route.service.as_ref());
        !draft.ports.is_empty()
            || !draft.web_ports.is_empty()
            || matches!(draft.spec.healthcheck, Some(Healthcheck::Check { .. }))
            || routes.any(|(service, _)| service == name.as_str())
    }

    /// Warns about an update order with which two containers write to the same files.
    fn check_order(
        &mut self,
        name: &ServiceName,
        path: &str,
        deploy: &DeployDraft,
        storage: &Storage,
    ) {
        let Some((UpdateOrder::StartFirst, mark)) = deploy.update.order else { return };
        let Some((written, _)) = &storage.written else { return };
        let message = format!(
            "during an update two containers of `{name}` write to `{}` at once: \
             the new one starts before the old one stops",
            cut(written)
        );
        let hint = "write `order: stop-first`, or mount it read-only (`:ro`)".to_owned();
        self.report.within(&format!("{path}.deploy.update_config.order"), |r| {
            r.warn(mark, message, Some(hint));
        });
    }

    /// Returns true if the service is a singleton. Reports attributes that are invalid then: it has at most one
    /// replica, and the old container stops before the new one starts.
    fn singleton(
        &mut self,
        name: &ServiceName,
        path: &str,
        placement: Option<&Placement>,
        deploy: &DeployDraft,
        own: Option<&OverrideDraft>,
    ) -> bool {
        let Some((true, mark)) = deploy.scheduler_labels.singleton else { return false };
        let hint = "remove the label `jaco.io/singleton`";
        if placement == Some(&Placement::Global) {
            let message = format!("`{name}` is a singleton and cannot be global");
            self.report.within(path, |r| r.error_hint(mark, message, hint));
        }
        let many = format!("`{name}` is a singleton: it has at most one replica");
        match (own.and_then(|o| o.replicas), deploy.replicas.or(deploy.scale)) {
            (Some((n, at)), _) if n > 1 => {
                let hint = format!("write `replicas: 1`, or {hint}");
                self.jaco_report.within("services", |r| r.error_hint(at, many, hint));
            }
            (None, Some((n, at))) if n > 1 => {
                let hint = format!("write `replicas: 1`, or {hint}");
                self.report.within(&format!("{path}.deploy.replicas"), |r| {
                    r.error_hint(at, many, hint);
                });
            }
            _ => {}
        }
        if let Some((UpdateOrder::StartFirst, at)) = deploy.update.order {
            let message = format!("`{name}` is a singleton and does not support `start-first`");
            self.report.within(&format!("{path}.deploy.update_config.order"), |r| {
                r.error_hint(at, message, "write `order: stop-first`, or remove it");
            });
        }
        true
    }

    /// Warns about `jaco.io/reschedule-after` if lost replicas are never placed on other nodes.
    fn check_reschedule(
        &mut self,
        name: &ServiceName,
        path: &str,
        placement: Option<&Placement>,
        deploy: &DeployDraft,
        stateful: bool,
    ) {
        let Some((_, mark)) = deploy.scheduler_labels.reschedule_after else { return };
        let why = match placement {
            Some(Placement::Global) => "it has one replica on every node",
            Some(Placement::Hosts(_)) => "it is pinned to its hosts",
            _ if stateful => "it stays on the node with its data",
            _ => return,
        };
        let message = format!("`jaco.io/reschedule-after` of `{name}` has no effect: {why}");
        self.report.within(path, |r| r.warn(mark, message, None));
    }

    /// Reports a number of replicas for a global service.
    fn check_counts(
        &mut self,
        name: &ServiceName,
        path: &str,
        placement: Option<&Placement>,
        deploy: &DeployDraft,
        own: Option<&OverrideDraft>,
    ) {
        if placement != Some(&Placement::Global) {
            return;
        }
        let message = format!("`{name}` is global and cannot have `replicas`: each node has one");
        if let Some((_, mark)) = own.and_then(|o| o.replicas) {
            self.jaco_report.within("services", |r| r.error(mark, message));
        } else if let Some((_, mark)) = deploy.replicas.or(deploy.scale) {
            self.report.within(&format!("{path}.deploy.replicas"), |r| {
                r.notice(mark, "replicas", "a global service has one replica on each node")
            });
        }
    }

    /// Reports ports that several services publish.
    pub(super) fn check_published(&mut self) {
        let mut owners: BTreeMap<(u16, jaco_model::model::Protocol), (&ServiceName, Mark)> =
            BTreeMap::new();
        let compose = self.compose;
        // Entries with a reported port. Other ports of the same range have the same cause.
        let mut reported = BTreeSet::new();
        let mut bound = BTreeMap::new();
        for (name, draft) in &compose.services {
            // Published ports of a sidecar were reported.
            let shared = draft.joins.iter().any(|j| j.shared == SharedNamespace::Network);
            if shared || !self.enabled.contains(name.as_str()) {
                continue;
            }
            for (port, mark) in &draft.bound_ports {
                let owner = *bound.entry((port.address, port.protocol)).or_insert(name);
                if owner != name && reported.insert((mark.file, mark.start)) {
                    self.report.within(&format!("services.{name}.ports"), |r| {
                        r.warn(
                            *mark,
                            format!("{port} already leads to `{owner}`"),
                            Some("choose another port".to_owned()),
                        )
                    });
                }
            }
            for (port, mark) in draft.ports.iter().chain(&draft.web_ports) {
                let Some(published) = port.published else { continue };
                let key = (published, port.protocol);
                let Some((owner, other)) = owners.insert(key, (name, *mark)) else {
                    continue;
                };
                // The ports of a service are ordered by number, not by line.
                let first = other.min(*mark);
                let mark = other.max(*mark);
                if !reported.insert((mark.file, mark.start)) {
                    continue;
                }
                self.report.within(&format!("services.{name}.ports"), |report| {
                    let there = format!("{}:{}", report.file_of(first), first.line);
                    let message =
                        format!("port {published} is already published by `{owner}`, at {there}");
                    let hint = Some("choose another port".to_owned());
                    report.coded(ErrorCode::PortConflict, mark, message, hint);
                });
            }
        }
    }
}

/// Returns the number of replicas: that in jaco.yaml, else `deploy.replicas`, else `scale`, else one.
fn replicas(deploy: &DeployDraft, own: Option<&OverrideDraft>) -> (u32, Option<Mark>) {
    let given = own.and_then(|o| o.replicas).or(deploy.replicas).or(deploy.scale);
    given.map_or((1, None), |(n, mark)| (n, Some(mark)))
}

/// Returns the restart policy: `deploy.restart_policy`, else `restart`, else a default that depends on the kind of the
/// service.
fn restart_policy(
    draft: &ServiceDraft,
    (ends, awaited): (bool, bool),
    reached: bool,
) -> RestartPolicy {
    let given = &draft.deploy.restart;
    let unset = match (ends, reached) {
        // Services that wait for this job must see its failure. A migration must not be retried automatically.
        (true, _) if awaited => RestartCondition::None,
        (false, true) => RestartCondition::Any,
        _ => RestartCondition::OnFailure,
    };
    let default = RestartPolicy { condition: unset, max_attempts: 0, ..RestartPolicy::default() };
    let of_service = match draft.restart {
        // A job must not restart after success, even if a shared anchor sets `always`.
        Some(restart) if ends && restart.condition == RestartCondition::Any => {
            RestartPolicy { condition: RestartCondition::OnFailure, ..default }
        }
        Some(RestartValue { condition, max_failures }) => {
            RestartPolicy { condition, max_attempts: max_failures, ..default }
        }
        None => default,
    };
    let is_given =
        given.condition.is_some() || given.max_attempts.is_some() || given.delay.is_some();
    let condition = match given.condition {
        Some((condition, _)) => condition,
        None if is_given && !ends => RestartCondition::Any,
        None => of_service.condition,
    };
    let max_attempts = if is_given { 0 } else { of_service.max_attempts };
    RestartPolicy {
        condition,
        // As Docker counts: the first start is not an attempt.
        max_attempts: match given.max_attempts {
            Some(0) => 0,
            Some(retries) => retries + 1,
            None => max_attempts,
        },
        delay: given.delay.unwrap_or(of_service.delay),
    }
}

/// Returns the rollout options. The default order depends on `alone`: true if two containers must not run at once.
fn update_config(given: &UpdateDraft, alone: bool) -> UpdateConfig {
    let default = UpdateConfig::default_for(alone);
    UpdateConfig {
        parallelism: given.parallelism.unwrap_or(default.parallelism),
        delay: given.delay.unwrap_or(default.delay),
        order: given.order.map_or(default.order, |(order, _)| order),
        // Zero stands for the default, so `0s` becomes the shortest time.
        monitor: given.monitor.map_or(default.monitor, |time| time.max(Span(1))),
        max_failure_permille: given.max_failure_permille.unwrap_or(default.max_failure_permille),
        failure_action: given.failure_action.unwrap_or(default.failure_action),
    }
}

/// Returns the resources of `deploy.resources`, and those of old formats where it sets none.
pub(super) fn resources(draft: &ServiceDraft) -> Resources {
    let mut out = draft.old_resources.clone();
    let limits = &draft.deploy.limits;
    let reservations = &draft.deploy.reservations;
    if limits.cpu_millis > 0 {
        out.cpu_millis = limits.cpu_millis;
    }
    if limits.memory_bytes > 0 {
        out.memory_bytes = limits.memory_bytes;
    }
    if limits.pids != 0 {
        out.pids = limits.pids;
    }
    if reservations.memory_bytes > 0 {
        out.memory_reservation_bytes = reservations.memory_bytes;
    }
    out
}
