//! Decodes references of a sidecar to its main service: shared namespaces and mounts.

use std::collections::BTreeMap;

use super::ServiceDraft;
use crate::{
    report::{Mark, ProblemList, cut},
    values,
    yaml::YamlNode,
};
use jaco_model::model::ServiceName;

/// A shared namespace, or the shared mounts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SharedNamespace {
    /// `network_mode`.
    Network,
    /// `ipc`.
    Ipc,
    /// `pid`.
    Pid,
    /// `volumes_from`; true for read-only access.
    Volumes(bool),
}

impl SharedNamespace {
    /// Returns the attribute.
    pub(crate) fn attribute(self) -> &'static str {
        match self {
            Self::Network => "network_mode",
            Self::Ipc => "ipc",
            Self::Pid => "pid",
            Self::Volumes(_) => "volumes_from",
        }
    }
}

/// A reference to another service whose namespace or mounts a service uses.
pub(crate) struct JoinDraft {
    pub(crate) mark: Mark,
    /// The name of the other service. Until all services are decoded, it may be the name of its container.
    pub(crate) service: String,
    /// True if `service` is the name of a container.
    pub(super) names_container: bool,
    pub(crate) shared: SharedNamespace,
}

/// Attributes that configure the container's own network. They are invalid for a sidecar, which uses the network of
/// another container.
pub(crate) const NETWORK_ATTRIBUTES: [&str; 11] = [
    "networks",
    "ports",
    "expose",
    "container_name",
    "hostname",
    "domainname",
    "extra_hosts",
    "dns",
    "dns_search",
    "dns_opt",
    "links",
];

/// Adds a reference by the name after `service:` or `container:`. Reports a missing name.
pub(super) fn of(
    kind: &str,
    draft: &mut ServiceDraft,
    name: &str,
    shared: SharedNamespace,
    mark: Mark,
    report: &mut ProblemList<'_>,
) {
    if name.is_empty() {
        return report.error(mark, format!("the name of a {kind} after `{kind}:` is missing"));
    }
    let names_container = kind == "container";
    draft.joins.push(JoinDraft { mark, service: name.to_owned(), names_container, shared });
}

/// Replaces names of containers by those of their services. If a service has no `container_name`, Compose names its
/// container `<project>-<service>-1`.
pub(super) fn find_containers(
    services: &mut BTreeMap<ServiceName, ServiceDraft>,
    report: &mut ProblemList<'_>,
) {
    let named: BTreeMap<String, String> = services
        .iter()
        .filter_map(|(name, draft)| Some((draft.container_name.clone()?, name.to_string())))
        .collect();
    let names: Vec<String> = services.keys().map(ToString::to_string).collect();
    let by_default = |container: &str| {
        let plain = container.strip_suffix("-1")?;
        names.iter().find(|name| plain.ends_with(&format!("-{name}")))
    };
    for (name, draft) in services {
        for join in draft.joins.iter_mut().filter(|join| join.names_container) {
            if let Some(service) = named.get(&join.service).or_else(|| by_default(&join.service)) {
                join.service.clone_from(service);
                continue;
            }
            let path = format!("services.{name}.{}", join.shared.attribute());
            report.within(&path, |report| {
                let message = format!("no service has a container named `{}`", cut(&join.service));
                let hint = match join.shared {
                    SharedNamespace::Volumes(_) => {
                        "name a service of this file: `<name>` or `<name>:ro`"
                    }
                    _ => "name a service of this file: `service:<name>`",
                };
                report.error_hint(join.mark, message, hint);
            });
        }
        draft.joins.retain(|join| !join.names_container || names.contains(&join.service));
    }
}

/// Decodes `volumes_from`: `name`, `name:ro` or `name:rw`. With the prefix `container:` it is the name of a container.
pub(super) fn volumes_from(
    draft: &mut ServiceDraft,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) {
    values::items(node, report, |item, report| {
        let Some(text) = values::text(item, report) else { return };
        let container = text.strip_prefix("container:");
        // An old form has the prefix `service:`. But `service:ro` refers to a service with the name `service`.
        let old = text.strip_prefix("service:").filter(|rest| !["ro", "rw"].contains(rest));
        let text = container.or(old).unwrap_or(text);
        let (name, mode) = text.split_once(':').unwrap_or((text, "rw"));
        let read_only = match mode {
            "ro" => true,
            "rw" => false,
            _ => {
                let message = format!("`{}` is neither `ro` nor `rw`", cut(mode));
                return report.error_hint(item.mark, message, format!("write `{}:ro`", cut(name)));
            }
        };
        if name.is_empty() {
            return report.error(item.mark, "the name of the service is missing");
        }
        let twice =
            |j: &JoinDraft| matches!(j.shared, SharedNamespace::Volumes(_)) && j.service == name;
        if draft.joins.iter().any(twice) {
            return report.error(item.mark, format!("`{}` is listed twice", cut(name)));
        }
        let shared = SharedNamespace::Volumes(read_only);
        let mark = item.mark;
        let service = name.to_owned();
        let names_container = container.is_some();
        draft.joins.push(JoinDraft { mark, service, names_container, shared });
    });
    values::at_most(&mut draft.joins, 16, node, report);
}
