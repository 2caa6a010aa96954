//! Attaches sidecars to their main services: resolves the references, reports invalid attributes, and adapts both
//! services.

use std::collections::BTreeMap;

use super::{Merge, override_of, unknown_service};
use crate::{
    compose::{JoinDraft, ServiceDraft, SharedNamespace},
    report::{Mark, cut},
};
use jaco_model::model::{
    Borrowed, ContainerSpec, DependencyCondition, IpcMode, Mode, ServiceDefinition, ServiceName,
    Sharing, UpdateOrder,
};

type Services = BTreeMap<ServiceName, (ServiceDefinition, ContainerSpec)>;

impl<'a> Merge<'a, '_, '_> {
    /// Finds the main service of each sidecar. Reports invalid references.
    pub(super) fn main_services(&mut self) -> BTreeMap<&'a str, (&'a ServiceName, Mark)> {
        let compose = self.compose;
        let mut main_services: BTreeMap<&str, (&ServiceName, Mark)> = BTreeMap::new();
        for (name, draft) in &compose.services {
            if !self.enabled.contains(name.as_str()) {
                continue;
            }
            for join in &draft.joins {
                let Some(main) = self.main_service(name, join) else { continue };
                let (first, _) = *main_services.entry(name.as_str()).or_insert((main, join.mark));
                if first != main {
                    let path = format!("services.{name}.{}", join.shared.attribute());
                    self.report.within(&path, |report| {
                        let message = format!(
                            "`{name}` is already a sidecar of `{first}` and cannot also be \
                             one of `{main}`"
                        );
                        let hint = format!("write `{first}` here, too, or remove one of them");
                        report.error_hint(join.mark, message, hint);
                    });
                }
            }
        }
        let chained: Vec<_> = main_services
            .iter()
            .filter_map(|(name, (main, mark))| {
                Some((*name, *main, main_services.get(main.as_str())?.0, *mark))
            })
            .collect();
        for (name, main, first, mark) in chained {
            main_services.remove(name);
            if first.as_str() == name {
                if main.as_str() < name {
                    // It was reported for the other service.
                    continue;
                }
                self.report.within(&format!("services.{name}"), |report| {
                    let message = format!("`{first}` and `{main}` are sidecars of each other");
                    report.error_hint(mark, message, "remove the reference from one of them");
                });
                continue;
            }
            self.report.within(&format!("services.{name}"), |report| {
                let message = format!(
                    "`{}` cannot be a sidecar of `{main}`, which is itself a sidecar of `{first}`",
                    cut(name)
                );
                report.error_hint(mark, message, format!("write `{first}` here, too"));
            });
        }
        main_services
    }

    /// Resolves a reference to the main service. Reports an invalid one and then returns `None`.
    fn main_service(&mut self, name: &ServiceName, join: &JoinDraft) -> Option<&'a ServiceName> {
        let target = join.service.as_str();
        let mark = join.mark;
        let compose = self.compose;
        let file = self.report.file();
        let path = format!("services.{name}.{}", join.shared.attribute());
        let cron = self.cron_of(target).is_some();
        let enabled = self.enabled.contains(target);
        self.report.within(&path, |report| {
            if target == name.as_str() {
                report.error_hint(mark, format!("`{name}` cannot be its own sidecar"), "remove it");
                return None;
            }
            if !compose.service_names.contains(target) {
                unknown_service(target, mark, compose, file, report);
                return None;
            }
            let (main, _) = compose.services.get_key_value(target)?;
            if !enabled {
                report.once(format!("left out {target}"), mark, |report| {
                    let message = format!("the service `{main}` is disabled by its profile");
                    report.error_hint(mark, message, "list it under `services` in jaco.yaml");
                });
                return None;
            }
            if cron {
                let message =
                    format!("`{name}` cannot be a sidecar of `{main}`, which has a schedule");
                report.error_hint(mark, message, "remove the `schedule` in jaco.yaml");
                return None;
            }
            Some(main)
        })
    }

    /// Reports attributes that are invalid for a sidecar that uses the network of its main service.
    pub(super) fn check_shared_network(&mut self, name: &ServiceName, draft: &ServiceDraft) {
        let shares = |j: &&JoinDraft| j.shared == SharedNamespace::Network;
        let Some(join) = draft.joins.iter().find(shares) else { return };
        let main = cut(&join.service);
        for (key, mark) in &draft.network_attributes {
            let reason = "the service uses the network of another one";
            self.report.within(&format!("services.{name}.{key}"), |report| match *key {
                "expose" | "container_name" | "domainname" | "dns_search" | "dns_opt" => {
                    report.notice(*mark, key, reason)
                }
                "networks" => {
                    let message = "`networks` and `network_mode` exclude each other";
                    report.error_hint(*mark, message, format!("set it in `{main}`"));
                }
                key => {
                    let message = format!("`{key}` is invalid with `network_mode: service:{main}`");
                    report.error_hint(*mark, message, format!("set it in `{main}`"));
                }
            });
        }
    }

    /// Reports attributes of a sidecar that only its main service can set.
    fn check_sidecar(&mut self, name: &ServiceName, main: &ServiceName, services: &Services) {
        let Some(draft) = self.compose.services.get(name) else { return };
        let (Some((own, _)), Some((main_schedule, _))) = (services.get(name), services.get(main))
        else {
            return;
        };
        let path = format!("services.{name}");
        let given = override_of(self, name);
        let relation = format!("`{name}` is a sidecar of `{main}`");
        let there = format!("set it in `{main}`");
        let placed = format!("{relation} and runs on the same nodes");
        if let Some((_, mark)) = given.and_then(|o| o.cron.as_ref()) {
            let message = format!("{relation} and cannot have a schedule of its own");
            self.jaco_report.within("services", |r| r.error_hint(*mark, message, "remove it"));
        }
        let global = |o: &ServiceDefinition| o.is_global() && main_schedule.is_global();
        let at = given.and_then(|o| {
            let placement = o.placement.map(|p| p.1).filter(|_| !global(own));
            let constraints = o.constraints.as_ref().and(o.name.as_ref()).map(|n| n.1);
            placement.or(o.hosts.as_ref().map(|h| h.1)).or(constraints)
        });
        if let Some(mark) = at {
            self.jaco_report.within("services", |r| r.error_hint(mark, &*placed, &*there));
        }
        let deploy = &draft.deploy;
        let others = self.compose.services.get(main).map(|d| &d.deploy);
        if let Some(mark) = deploy.global
            && !main_schedule.is_global()
        {
            self.report.within(&format!("{path}.deploy.mode"), |r| {
                r.error_hint(mark, &*placed, &*there);
            });
        }
        let same = others.is_some_and(|o| {
            (&deploy.constraints, &deploy.spread_over, deploy.max_replicas_per_node)
                == (&o.constraints, &o.spread_over, o.max_replicas_per_node)
        });
        if !same && let Some(mark) = draft.placement_at {
            self.report.within(&format!("{path}.deploy.placement"), |r| {
                r.error_hint(mark, &*placed, &*there);
            });
        }
        let labels = &deploy.scheduler_labels;
        if !main_schedule.singleton
            && let Some((true, mark)) = labels.singleton
        {
            let message = format!("{relation}, which must also be a singleton");
            let hint = format!("set the label `jaco.io/singleton` in `{main}`");
            self.report.within(&path, |r| r.error_hint(mark, message, hint));
        }
        if let Some((_, mark)) = labels.reschedule_after {
            let message = format!("`jaco.io/reschedule-after` of `{name}` has no effect: {placed}");
            self.report.within(&path, |r| r.warn(mark, message, Some(there.clone())));
        }
        if let Some((UpdateOrder::StartFirst, mark)) = deploy.update.order {
            self.report.within(&format!("{path}.deploy.update_config.order"), |r| {
                let message = format!("{relation} and does not support `start-first`");
                r.error_hint(mark, message, "write `order: stop-first`, or remove it");
            });
        }
        self.check_sidecar_count(name, main, main_schedule);
    }

    /// Reports a number of replicas that differs from that of the main service.
    fn check_sidecar_count(
        &mut self,
        name: &ServiceName,
        main: &ServiceName,
        main_schedule: &ServiceDefinition,
    ) {
        let Some(draft) = self.compose.services.get(name) else { return };
        let own = override_of(self, name).and_then(|o| o.replicas);
        let deploy = draft.deploy.replicas.or(draft.deploy.scale);
        let Some((count, mark)) = own.or(deploy) else { return };
        if count == main_schedule.replicas && !main_schedule.is_global() {
            return;
        }
        let (message, hint) = if main_schedule.is_global() {
            let message = format!("`{name}` is a sidecar of `{main}` and runs on all its nodes");
            (message, "remove `replicas`".to_owned())
        } else {
            let expected = main_schedule.replicas;
            let message =
                format!("`{name}` is a sidecar of `{main}` and must have {expected} replicas, too");
            (message, format!("remove `replicas`, or write {expected}"))
        };
        if own.is_some() {
            self.jaco_report.within("services", |r| r.error_hint(mark, message, hint));
        } else {
            self.report.within(&format!("services.{name}.deploy.replicas"), |r| {
                r.error_hint(mark, message, hint);
            });
        }
    }

    /// Attaches each sidecar to its main service. The schedule of the main service gets the requirements of both for
    /// nodes, and the sidecar follows its placement.
    pub(super) fn attach_sidecars(&mut self, services: &mut Services) {
        let main_services = self.main_services.clone();
        for (name, (main, mark)) in &main_services {
            let Some((name, draft)) = self.compose.services.get_key_value(*name) else { continue };
            self.check_sidecar(name, main, services);
            let Some((main_schedule, main_spec)) = services.get(*main) else { continue };
            if main_schedule.mode == Mode::Job {
                self.report.within(&format!("services.{name}"), |report| {
                    let message = format!("`{name}` cannot be a sidecar of `{main}`: it is a job");
                    let hint = "the namespaces of a job end with its container: \
                                use a long-running service";
                    report.error_hint(*mark, message, hint);
                });
            }
            let shared_ipc = draft.joins.iter().find(|j| j.shared == SharedNamespace::Ipc);
            if let (Some(join), Some(mode)) =
                (shared_ipc, main_spec.ipc.filter(|m| *m != IpcMode::Shareable))
            {
                let (word, hint) = match mode {
                    IpcMode::Host => ("host", "write `ipc: host` here, too".to_owned()),
                    IpcMode::None => ("none", format!("set `ipc: shareable` in `{main}`")),
                    _ => ("private", format!("set `ipc: shareable` in `{main}`")),
                };
                self.report.within(&format!("services.{name}.ipc"), |report| {
                    let message = format!("the `ipc` of `{main}` is {word} and cannot be shared");
                    report.error_hint(join.mark, message, hint);
                });
            }
            let given = self.compose.services.get(*main).and_then(|d| d.deploy.update.order);
            attach(services, (name, draft), main, given.is_some());
        }
    }
}

/// Adapts the schedules and specifications of a sidecar and its main service.
fn attach(
    services: &mut Services,
    (name, draft): (&ServiceName, &ServiceDraft),
    main: &ServiceName,
    order_is_given: bool,
) {
    let Some((mut own, mut spec)) = services.remove(name) else { return };
    if let Some((main_schedule, main_spec)) = services.get_mut(main) {
        share(&mut spec, draft, main, main_spec);
        main_schedule.volumes.extend(own.volumes.iter().cloned());
        main_schedule.volumes.sort_unstable();
        main_schedule.volumes.dedup();
        main_schedule.stateful |= own.stateful;
        let writes = !own.written_data().is_empty();
        main_schedule.describe_sidecar_storage(&own);
        if (main_schedule.stateful || writes) && !order_is_given {
            main_schedule.update.order = UpdateOrder::StopFirst;
            if let Some(r) = &mut main_schedule.rollback {
                r.order = UpdateOrder::StopFirst;
            }
        }
        if main_schedule.platform.is_none() {
            main_schedule.platform.clone_from(&own.platform);
        }
        let beside = own.networks.difference(&main_schedule.networks).cloned();
        main_schedule.networks_beside.extend(beside);
        main_schedule.networks.extend(own.networks.iter().cloned());
        main_schedule.reserved_cpu_millis += std::mem::take(&mut own.reserved_cpu_millis);
        main_schedule.reserved_memory_bytes += std::mem::take(&mut own.reserved_memory_bytes);
        own.replicas = main_schedule.replicas;
        own.singleton = main_schedule.singleton;
        own.depends_on.entry(main.clone()).or_insert(DependencyCondition::Started);
    }
    own.beside = Some(main.clone());
    own.placement = None;
    own.max_replicas_per_node = 0;
    own.reschedule_after = None;
    own.constraints.clear();
    own.spread_over.clear();
    own.update.order = UpdateOrder::StopFirst;
    if let Some(r) = &mut own.rollback {
        r.order = UpdateOrder::StopFirst;
    }
    services.insert(name.clone(), (own, spec));
}

/// Sets the namespaces and mounts that a sidecar shares, and makes the main service share its IPC namespace if needed.
fn share(
    spec: &mut ContainerSpec,
    draft: &ServiceDraft,
    main: &ServiceName,
    main_spec: &mut ContainerSpec,
) {
    let mut sharing = Sharing::with(main.clone());
    for join in &draft.joins {
        match join.shared {
            SharedNamespace::Network => {
                sharing.network = true;
                spec.expose.clear();
                (spec.domainname, spec.dns_search, spec.dns_opt) = Default::default();
            }
            SharedNamespace::Ipc => {
                sharing.ipc = true;
                main_spec.ipc.get_or_insert(IpcMode::Shareable);
            }
            SharedNamespace::Pid => sharing.pid = true,
            SharedNamespace::Volumes(true) => sharing.volumes = Some(Borrowed::ReadOnly),
            SharedNamespace::Volumes(false) => sharing.volumes = Some(Borrowed::AsMounted),
        }
    }
    spec.beside = Some(sharing);
}
