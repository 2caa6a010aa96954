//! Checks the dependencies between services: unknown services, cycles, and conditions that can never be met.

use std::collections::{BTreeMap, BTreeSet};

use super::{Merge, unknown_service};
use crate::{
    compose::ServiceDraft,
    report::{Mark, cut},
};
use jaco_model::{
    error::ErrorCode,
    model::{
        ContainerSpec, DependencyCondition, NetworkName, RestartCondition, ServiceDefinition,
        ServiceName,
    },
};

impl<'a> Merge<'a, '_, '_> {
    /// Finds the services whose completion others wait for. These services are jobs.
    pub(super) fn awaited_completions(&mut self) -> BTreeSet<&'a str> {
        let mut out = BTreeSet::new();
        let compose = self.compose;
        for (name, draft) in &compose.services {
            if !self.enabled.contains(name.as_str()) {
                continue;
            }
            for dependency in &draft.depends_on {
                if dependency.condition == DependencyCondition::Completed {
                    out.insert(dependency.service.as_str());
                    self.check_can_complete(name, dependency.mark, &dependency.service);
                }
            }
        }
        out
    }

    fn check_can_complete(&mut self, waiting: &ServiceName, mark: Mark, service: &str) {
        let target = self.compose.services.get(service);
        let condition = target.and_then(|t| t.deploy.restart.condition);
        if let Some((RestartCondition::Any, _)) = condition {
            self.report.within(&format!("services.{waiting}.depends_on"), |report| {
                let message =
                    format!("`{}` never completes: its restart policy is `any`", cut(service));
                let hint = "set its `restart_policy.condition` to on-failure or none";
                report.error_hint(mark, message, hint);
            });
        }
    }

    /// Returns the dependencies of a service, including its `links`.
    pub(super) fn dependencies(
        &self,
        draft: &ServiceDraft,
    ) -> BTreeMap<ServiceName, DependencyCondition> {
        let mut out = BTreeMap::new();
        let links = draft.links.iter().map(|l| (&l.service, DependencyCondition::Started));
        let named = draft.depends_on.iter().map(|d| (&d.service, d.condition));
        for (service, condition) in links.chain(named) {
            if self.enabled.contains(service.as_str())
                && let Ok(service) = ServiceName::new(service)
            {
                out.insert(service, condition);
            }
        }
        out
    }

    /// Reports dependencies on unknown or disabled services, and cycles.
    pub(super) fn check_dependencies(&mut self) {
        let compose = self.compose;
        let mut edges: BTreeMap<&str, BTreeMap<&str, Mark>> = BTreeMap::new();
        for (name, draft) in &compose.services {
            if !self.enabled.contains(name.as_str()) {
                continue;
            }
            let links = draft.links.iter().map(|l| ("links", &l.service, l.mark, true));
            let named =
                draft.depends_on.iter().map(|d| ("depends_on", &d.service, d.mark, d.required));
            for (attribute, target, mark, required) in links.chain(named) {
                if self.check_edge(name, attribute, target, mark, required) {
                    self.check_cron_dependency(name, attribute, target, mark);
                    edges.entry(name.as_str()).or_default().insert(target, mark);
                }
            }
        }
        // A sidecar also depends on its main service, whose namespaces it uses.
        for (sidecar, (main, mark)) in &self.main_services {
            edges.entry(sidecar).or_default().entry(main.as_str()).or_insert(*mark);
        }
        let edges = edges.into_iter().map(|(k, v)| (k, v.into_iter().collect())).collect();
        self.check_circles(&edges);
    }

    /// Checks a dependency. Returns true if it may be part of a cycle.
    fn check_edge(
        &mut self,
        name: &ServiceName,
        attribute: &str,
        target: &str,
        mark: Mark,
        required: bool,
    ) -> bool {
        let file = self.report.file();
        self.report.within(&format!("services.{name}.{attribute}"), |report| {
            if target == name.as_str() {
                report.error(mark, format!("the service `{name}` depends on itself"));
                return false;
            }
            if self.enabled.contains(target) {
                return true;
            }
            if !required {
                return false;
            }
            if !self.compose.service_names.contains(target) {
                unknown_service(target, mark, self.compose, file, report);
            } else if self.compose.services.contains_key(target) {
                report.once(format!("left out {target}"), mark, |report| {
                    let message =
                        format!("the service `{}` is disabled by its profile", cut(target));
                    let hint = "list it under `services` in jaco.yaml, or set `required: false`";
                    report.error_hint(mark, message, hint);
                });
            }
            false
        })
    }

    /// Reports each cycle once, at the dependency that closes it.
    fn check_circles(&mut self, edges: &BTreeMap<&str, Vec<(&str, Mark)>>) {
        let mut done: BTreeSet<&str> = BTreeSet::new();
        // Several cycles may have the same closing dependency, which is reported once.
        let mut closed: BTreeSet<Mark> = BTreeSet::new();
        for start in edges.keys() {
            // The path from `start` to the current service, with the next dependency to visit for each.
            let mut stack: Vec<(&str, usize)> = vec![(start, 0)];
            let mut on_stack = BTreeSet::from([*start]);
            while let Some((service, next)) = stack.last_mut() {
                let service = *service;
                let edge = edges.get(service).and_then(|e| e.get(*next)).copied();
                *next += 1;
                let Some((target, mark)) = edge else {
                    done.insert(service);
                    on_stack.remove(service);
                    stack.pop();
                    continue;
                };
                if done.contains(target) {
                    continue;
                }
                if !on_stack.insert(target) {
                    if !closed.insert(mark) {
                        continue;
                    }
                    let from = stack.iter().position(|(s, _)| *s == target).unwrap_or(0);
                    let mut names: Vec<String> =
                        stack[from..].iter().take(8).map(|(s, _)| cut(s)).collect();
                    names.push(cut(target));
                    let message = format!("circular dependency: {}", names.join(" → "));
                    self.report.within(&format!("services.{service}.depends_on"), |report| {
                        report.coded(ErrorCode::ValidationFailed, mark, message, None);
                    });
                    continue;
                }
                stack.push((target, 0));
            }
        }
    }

    /// Adds the aliases in `links` to their targets, on the networks that both services use.
    pub(super) fn link_aliases(
        &mut self,
        services: &mut BTreeMap<ServiceName, (ServiceDefinition, ContainerSpec)>,
    ) {
        let mut more: BTreeMap<&str, BTreeMap<NetworkName, Vec<&str>>> = BTreeMap::new();
        for (name, draft) in &self.compose.services {
            let Some((_, spec)) = services.get(name) else { continue };
            for link in draft.links.iter().chain(&draft.external_links) {
                let Some(alias) = &link.alias else { continue };
                self.copied_bytes += (size_of::<String>() + alias.len()) * spec.networks.len();
                if self.copied_bytes > super::MAX_COPIED_BYTES {
                    return;
                }
                let of_target = more.entry(&link.service).or_default();
                for attachment in &spec.networks {
                    of_target.entry(attachment.network.clone()).or_default().push(alias);
                }
            }
        }
        for (target, names) in more {
            let Some((_, spec)) = services.get_mut(target) else { continue };
            for attachment in &mut spec.networks {
                let here = names.get(&attachment.network).into_iter().flatten();
                attachment.aliases.extend(here.map(|alias| (*alias).to_owned()));
                attachment.aliases.sort_unstable();
                attachment.aliases.dedup();
            }
        }
    }
}
