//! Merges both files: resolves references, applies the overrides of `jaco.yaml` and sets defaults.
//!
//! In: the drafts of both files. Out: the [`DeploymentDefinition`], which is valid only if neither report contains an
//! error.

mod cron;
mod files;
mod graph;
mod networks;
mod proxy;
mod routes;
mod schedule;
mod sidecars;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{
    UNBUILT_IMAGE,
    compose::ComposeDraft,
    jaco::{JacoDraft, OverrideDraft},
    privilege::{host_rights, name_rights},
    report::{Mark, ProblemList, cut},
    suggest,
    updates::ListedService,
};
use jaco_model::{
    error::ErrorCode,
    model::{
        BindAllowlist, ContainerSpec, DeploymentDefinition, DeploymentName, Digest, NetworkName,
        NetworkSpec, NodeName, ServiceDefinition, ServiceName, VolumeName, VolumeSpec,
    },
};

/// Limit of the bytes that all services copy from the declarations of secrets, configs, volumes and
/// aliases.
pub(super) const MAX_COPIED_BYTES: usize = 64 << 20;

/// The drafts of both files with their reports.
pub(super) struct Merge<'a, 'j, 'c> {
    deployment: DeploymentName,
    compose: &'a ComposeDraft,
    jaco: &'a JacoDraft,
    overrides: BTreeMap<&'a str, &'a OverrideDraft>,
    /// Services that are deployed: all except those of inactive profiles.
    enabled: BTreeSet<&'a str>,
    /// The main services by sidecar, with the position of the reference.
    main_services: BTreeMap<&'a str, (&'a ServiceName, Mark)>,
    /// Networks and volumes with their digests. Computed once, because many services may use them.
    networks: BTreeMap<NetworkName, (NetworkSpec, Digest)>,
    volumes: BTreeMap<VolumeName, (VolumeSpec, Digest)>,
    /// The allowlist of host directories; absent if rights are not reported.
    rights_beyond: Option<&'a BindAllowlist>,
    /// The bytes that services have copied from top-level declarations.
    copied_bytes: usize,
    jaco_report: &'a mut ProblemList<'j>,
    report: &'a mut ProblemList<'c>,
}

/// Merges the drafts. Returns `None` if one of the files has an error.
pub(super) fn merge<'a>(
    jaco: &'a JacoDraft,
    compose: &'a ComposeDraft,
    rights_beyond: Option<&'a BindAllowlist>,
    jaco_report: &'a mut ProblemList<'_>,
    report: &'a mut ProblemList<'_>,
) -> Option<DeploymentDefinition> {
    // A missing name was reported. A placeholder allows finding other problems.
    let deployment = match &jaco.deployment {
        Some(name) => name.clone(),
        None => DeploymentName::new("unnamed").ok()?,
    };
    let mut merge = Merge {
        networks: networks::declared(compose),
        volumes: volumes::declared(&deployment, compose),
        overrides: BTreeMap::new(),
        enabled: BTreeSet::new(),
        main_services: BTreeMap::new(),
        deployment,
        compose,
        jaco,
        rights_beyond,
        copied_bytes: 0,
        jaco_report,
        report,
    };
    merge.overrides = merge.overrides();
    merge.enabled = merge.enabled();
    merge.main_services = merge.main_services();
    let document = merge.document();
    let failed = merge.jaco_report.failed() || merge.report.failed();
    (!failed).then_some(document)
}

impl<'a> Merge<'a, '_, '_> {
    /// Returns the overrides by service. Reports unknown services and duplicates.
    fn overrides(&mut self) -> BTreeMap<&'a str, &'a OverrideDraft> {
        let mut out: BTreeMap<&str, &OverrideDraft> = BTreeMap::new();
        for (index, service) in self.jaco.services.iter().enumerate() {
            let Some((name, mark)) = &service.name else { continue };
            self.jaco_report.within(&format!("services[{index}].name"), |report| {
                if !self.compose.service_names.contains(name) {
                    unknown_service(name, *mark, self.compose, self.report.file(), report);
                } else if out.insert(name, service).is_some() {
                    report.error(*mark, format!("the service `{}` is listed twice", cut(name)));
                }
            });
        }
        out
    }

    /// Returns the services that are deployed. As in Compose, a service with a profile is disabled unless it is named.
    /// Here `services` and `routes` in jaco.yaml name it.
    fn enabled(&mut self) -> BTreeSet<&'a str> {
        let in_jaco = self.jaco.list_named_services();
        let mut out = BTreeSet::new();
        for (name, draft) in &self.compose.services {
            let named = in_jaco.contains(name.as_str());
            let is_unbuilt = !draft.profiles.is_empty() && draft.spec.image == UNBUILT_IMAGE;
            if named && is_unbuilt && self.rights_beyond.is_none() {
                let message =
                    format!("the service `{name}` is not built, because its profile is not active");
                self.report.error_hint(draft.mark, message, "apply with `--build` and `--profile`");
            }
            if draft.profiles.is_empty() || named {
                out.insert(name.as_str());
            }
        }
        out
    }

    fn document(&mut self) -> DeploymentDefinition {
        let mut document = DeploymentDefinition {
            deployment: self.deployment.clone(),
            services: BTreeMap::new(),
            networks: BTreeMap::new(),
            volumes: BTreeMap::new(),
            routes: Vec::new(),
            acme_email: self.jaco.acme_email.clone(),
        };
        let compose = self.compose;
        let completed = self.awaited_completions();
        let mut nodes = Vec::new();
        for (name, draft) in &compose.services {
            if !self.enabled.contains(name.as_str()) {
                continue;
            }
            let path = format!("services.{name}");
            let mut spec = draft.spec.clone();
            self.attachments(name, draft, &path, &mut spec, &mut document.networks);
            let storage = self.mounts(name, draft, &path, &mut spec, &mut document.volumes);
            nodes.extend(storage.nodes.iter().map(|node| (name.clone(), node.clone())));
            spec.resources = schedule::resources(draft);
            let mut schedule =
                self.schedule(name, draft, &path, &storage, completed.contains(name.as_str()));
            storage.describe(&mut schedule);

            self.warn_about_engine_names(name, draft, &path);
            schedule.networks = spec.networks.iter().map(|a| a.network.clone()).collect();
            schedule.endpoint = self.endpoint(name, draft, &path, &schedule);
            self.files(name, draft, &path, &mut spec, &mut schedule);
            document.services.insert(name.clone(), (schedule, spec));
        }
        self.link_aliases(&mut document.services);
        if self.copied_bytes > MAX_COPIED_BYTES {
            let message = "the secrets, configs, volume options and aliases of all services are \
                           larger than 64 MiB in total";
            let hint = "each use counts; `jaco config set` stores a config once for all services";
            self.report.error_hint(Mark::default(), message, hint);
        }
        self.attach_sidecars(&mut document.services);
        self.stay_on_nodes(&nodes, &mut document.services);
        if !self.report.failed() {
            self.attach_policies(&mut document);
        }
        self.check_update_rules();
        self.check_dependencies();
        self.check_published();
        self.check_shared_names(&document.networks);
        document.routes = self.routes();
        if document.routes.is_empty() && !self.jaco_report.failed() && !self.report.failed() {
            crate::pages::warn_without_routes(self.jaco, self.jaco_report);
        }
        if let Some((first, _)) = document.services.values_mut().next() {
            first.pages.extend(compose.pages.clone());
        }
        match &compose.preview {
            Some(preview) => {
                super::preview::isolate(&mut document, &preview.spec, self.jaco, self.report)
            }
            None => self.note_rights(&document),
        }
        document
    }

    /// Reports the unknown services under `updates`. A typo must not update a database.
    fn check_update_rules(&mut self) {
        let compose = self.compose;
        for ListedService { name, mark, .. } in &self.jaco.updates.listed {
            if !compose.service_names.contains(name) && !compose.left_out.contains(name) {
                self.jaco_report.within("updates", |report| {
                    unknown_service(name, *mark, compose, self.report.file(), report);
                });
            }
        }
    }

    /// Gives the volumes the rules of jaco.yaml.
    fn attach_policies(&mut self, document: &mut DeploymentDefinition) {
        let knows_storage = self.compose.describes_storage;
        // No cluster will check the relative paths of a manifest that is only validated.
        let mounted = self.rights_beyond.map(|_| self.list_mounted_paths());
        let mut attached = Vec::new();
        for volume in &self.jaco.volumes {
            self.jaco_report.within("volumes", |report| {
                if let Some(mounted) = &mounted {
                    volume.check_relative_path(mounted, report);
                }
                attached.push((volume, volume.attach(document, knows_storage, report)));
            });
        }

        if let Some(default) = &self.jaco.failover {
            self.jaco_report.within("failover", |report| {
                crate::copies::spread_failover(default, &attached, document, report);
            });
        }
    }

    /// Binds services to the nodes whose directories they mount. For a sidecar, this binds its main service.
    fn stay_on_nodes(
        &self,
        nodes: &[(ServiceName, NodeName)],
        services: &mut BTreeMap<ServiceName, (ServiceDefinition, ContainerSpec)>,
    ) {
        for (service, node) in nodes {
            let placed = self.main_services.get(service.as_str()).map_or(service, |(main, _)| main);
            if let Some((schedule, _)) = services.get_mut(placed) {
                schedule.constraints.push(format!("node.hostname == {node}"));
                schedule.constraints.sort_unstable();
                schedule.constraints.dedup();
            }
        }
    }

    /// Warns about the rights over hosts that the manifest requires from the caller.
    fn note_rights(&mut self, document: &DeploymentDefinition) {
        let Some(allowed) = self.rights_beyond else { return };
        let rights = host_rights(document, allowed);
        if rights.is_empty() {
            return;
        }
        let drafts =
            self.compose.services.iter().filter(|(n, _)| self.enabled.contains(n.as_str()));
        let first = drafts.flat_map(|(_, draft)| &draft.privileged_at).min();
        let device =
            || document.volumes.keys().find_map(|key| self.compose.volumes.get(key)?.device_at);
        let mark = first.copied().or_else(device).unwrap_or_default();
        self.report.within("services", |report| {
            let message = format!("this is access to the hosts: {}", name_rights(&rights));
            let hint = "apply it on a node, or with a token that has `--allow-privileged`";
            report.warn(mark, message, Some(hint.to_owned()));
        });
    }
}

/// Returns the digest of a network or volume. Services contain it, so that a change of the network or volume also
/// changes them.
fn digest(value: &impl Serialize) -> Digest {
    let json = serde_json::to_vec(value);
    Digest::of(&json.expect("networks and volumes have only string keys and no numbers"))
}

/// Reports a service that the compose file does not define.
fn unknown_service(
    name: &str,
    mark: Mark,
    compose: &ComposeDraft,
    file: &str,
    report: &mut ProblemList<'_>,
) {
    // A file without services has a single mistake, which was reported. A missing file may define the service.
    if compose.partial || (compose.service_names.is_empty() && compose.left_out.is_empty()) {
        return;
    }
    if compose.left_out.contains(name) {
        let message = format!("the service `{}` is disabled by its profile", cut(name));
        return report.error_hint(mark, message, "list it under `services` in jaco.yaml");
    }
    report.once(format!("unknown service {name}"), mark, |report| {
        let known = compose.service_names.iter().map(String::as_str);
        let hint = suggest::hint(report, name, &format!("the services of {file}"), known);
        let message = format!("the service `{}` is not defined in {file}", cut(name));
        report.coded(ErrorCode::UnknownService, mark, message, hint);
    });
}

/// Returns the override of a service.
fn override_of<'a>(merge: &Merge<'a, '_, '_>, name: &ServiceName) -> Option<&'a OverrideDraft> {
    merge.overrides.get(name.as_str()).copied()
}
