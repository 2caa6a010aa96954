//! Decodes a service: its draft and the table of its attributes.

mod limits;
mod network;
mod rights;
mod run;

use self::{limits::LIMITS, network::NETWORK, rights::RIGHTS, run::RUN};
use super::{
    AttachmentDraft, DependencyDraft, DeployDraft, FileUseDraft, JoinDraft, LinkDraft, MountDraft,
    NETWORK_ATTRIBUTES, RestartValue, attach, deploy, host, image, join, mounts, namespaces,
    undecoded::{MODELS, NO_MODELS, NO_PROVIDER, PROVIDER, WINDOWS},
};
use crate::{
    fields::{Attribute, Schema, accepted, count, ignored, joined, legacy, rejected},
    report::{Mark, ProblemList},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{BoundPort, ContainerSpec, NetworkName, PublishedPort, Resources};

/// A decoded service. References to other services, networks, volumes and files are not resolved yet.
#[derive(Default)]
pub(crate) struct ServiceDraft {
    /// The position of its name.
    pub(crate) mark: Mark,
    /// The part of the container specification that depends only on this service.
    pub(crate) spec: ContainerSpec,
    pub(crate) ports: Vec<(PublishedPort, Mark)>,
    /// Its published ports 80 and 443, which the ingress serves.
    pub(crate) web_ports: Vec<(PublishedPort, Mark)>,
    /// The ports for one address.
    pub(crate) bound_ports: Vec<(BoundPort, Mark)>,
    /// The network that `network_mode` names.
    pub(super) named_network: Option<(NetworkName, Mark)>,
    pub(crate) external_links: Vec<LinkDraft>,
    /// The position of the labels, or else of the service.
    pub(crate) labels_at: Mark,
    /// Its networks; `None` means `default`.
    pub(crate) networks: Option<Vec<AttachmentDraft>>,
    pub(crate) depends_on: Vec<DependencyDraft>,
    pub(crate) links: Vec<LinkDraft>,
    pub(crate) mounts: Vec<MountDraft>,
    /// The secrets and configs that it uses.
    pub(crate) files: Vec<FileUseDraft>,
    pub(crate) container_name: Option<String>,
    pub(crate) deploy: DeployDraft,
    pub(crate) restart: Option<RestartValue>,
    /// Resource attributes of old formats. They are used if `deploy.resources` does not set the value.
    pub(crate) old_resources: Resources,
    pub(crate) profiles: Vec<String>,
    pub(crate) network_mode: Option<Mark>,
    /// References to services whose namespaces or mounts it uses.
    pub(crate) joins: Vec<JoinDraft>,
    /// The attributes for its own network, with their positions.
    pub(crate) network_attributes: Vec<(&'static str, Mark)>,
    /// The position of `deploy.placement`.
    pub(crate) placement_at: Option<Mark>,
    /// The positions of attributes that require the right to privileged workloads.
    pub(crate) privileged_at: Vec<Mark>,
    pub(super) image: Option<Mark>,
    /// The attributes for pulling its image again.
    pub(super) refresh: image::RefreshDraft,
    /// The position of `cpu_quota` or `cpu_period`.
    pub(super) quota_at: Option<Mark>,
}

/// Decodes a service. Returns `None` if it is not a mapping.
pub(super) fn decode(
    mark: Mark,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Option<ServiceDraft> {
    let labels_at =
        node.entries().iter().find(|entry| entry.key == "labels").map_or(mark, |entry| entry.mark);
    let mut draft = ServiceDraft { mark, labels_at, ..ServiceDraft::default() };
    SERVICE.decode(node, &mut draft, report);
    let Value::Map(_) = node.value else { return None };
    if draft.image.is_none() {
        match node.get("build") {
            Some(_) => report.error_hint(
                mark,
                "the service has `build` and no `image`",
                "`jaco apply --build` builds the image and sends it; otherwise, set `image:`",
            ),
            None if SERVICE.lacks(node, "image") => {
                report.error(mark, "the service has no `image`");
            }
            None => {}
        }
    }
    if draft.spec.network_mode.as_deref() == Some("host") {
        discard_ports(&mut draft, report);
    }
    let set = |key: &&'static str| {
        node.get(key).filter(|n| n.as_text().is_some() || n.size() > 1).map(|n| (*key, n.mark))
    };
    draft.network_attributes = NETWORK_ATTRIBUTES.iter().filter_map(set).collect();
    draft.placement_at = node
        .get("deploy")
        .and_then(|d| d.get("placement"))
        .filter(|n| !n.is_null())
        .map(|n| n.mark);
    draft.spec.device_requests.append(&mut draft.deploy.reservations.devices);
    image::combine_refresh(&mut draft, report);
    super::limits::check(mark, &draft, report);
    namespaces::check(mark, &draft, report);
    Some(draft)
}

/// Removes published ports of a service with `network_mode: host`, whose containers open their ports themselves.
fn discard_ports(draft: &mut ServiceDraft, report: &mut ProblemList<'_>) {
    let ports = std::mem::take(&mut draft.ports).into_iter().chain(draft.web_ports.drain(..));
    for mark in ports.map(|(_, mark)| mark).chain(draft.bound_ports.drain(..).map(|(_, mark)| mark))
    {
        report.notice(
            mark,
            "ports",
            "with `network_mode: host` a container opens its ports itself",
        );
    }
}

/// The schema of a service. To add an attribute, add an entry to a group and its decoder.
pub(super) static SERVICE: Schema<ServiceDraft> =
    Schema { what: "a service", at: &["services.*"], extensions: true, attributes: &ATTRIBUTES };

const GROUPS: &[&[Attribute<ServiceDraft>]] = &[RUN, NETWORK, RIGHTS, LIMITS, REST];
static ATTRIBUTES: [Attribute<ServiceDraft>; count(GROUPS)] = joined(GROUPS);

/// Attributes that fit no other group, those of old formats, and those that are refused.
const REST: &[Attribute<ServiceDraft>] = &[
    accepted(
        "logging",
        "Log driver of the engine and its options. \
         `jaco logs` needs a driver that supports reading, such as `json-file` or `local`.",
        |s, n, r| s.spec.logging = host::logging(n, r),
    ),
    accepted("deploy", "Number of replicas, placement, rollouts and resources.", |s, n, r| {
        deploy::decode(&mut s.deploy, n, r)
    }),
    accepted("scale", "Number of replicas if `deploy.replicas` is not set.", |s, n, r| {
        s.deploy.scale = deploy::replicas(n, r)
    }),
    accepted(
        "volumes_from",
        "Mounts all volumes of another service: `service` or `service:ro`. \
         This service becomes its sidecar.",
        join::volumes_from,
    ),
    // Attributes of old formats.
    legacy("log_driver", "Log driver.", "write `logging: {driver: …}`"),
    legacy("log_opt", "Options of the log driver.", "write `logging: {options: …}`"),
    legacy("net", "Network mode.", "write `network_mode:` or `networks:`"),
    legacy(
        "volume_driver",
        "Driver for the service's volumes.",
        "set `driver:` of the volume at the top level",
    ),
    legacy(
        "dockerfile",
        "Path of the Dockerfile.",
        "write `build: {dockerfile: …}`, and `image:` for the cluster",
    ),
    accepted(
        "external_links",
        "Aliases for containers: `container:alias`. They work for the services of this file; \
         others have only their own names on shared networks.",
        |s, n, r| s.external_links = super::depends::links(n, r),
    ),
    // Attributes that JACO does not support.
    ignored("isolation", "Isolation of containers on Windows.", WINDOWS),
    ignored("credential_spec", "Credentials of a Windows service account.", WINDOWS),
    ignored("cpu_count", "Number of CPUs on Windows.", "it exists on Windows only; use `cpus`"),
    ignored(
        "cpu_percent",
        "Percentage of CPU time on Windows.",
        "it exists on Windows only; use `cpus`",
    ),
    rejected(
        "provider",
        "External tool on the client that provides the service.",
        PROVIDER,
        NO_PROVIDER,
    ),
    rejected("models", "Machine learning models that the service uses.", MODELS, NO_MODELS),
    accepted(
        "use_api_socket",
        "`true` mounts the engine's API socket. Requires `allow-privileged`.",
        mounts::api_socket,
    ),
    ignored("mac_address", "MAC address of the container.", attach::MAC_REASON),
    rejected(
        "pre_start",
        "Commands that run before the container starts.",
        "is not supported yet",
        "run them in a separate service and wait for it: \
         `depends_on: {init: {condition: service_completed_successfully}}`",
    ),
];

/// Decodes a list of texts, sorts them and removes duplicates.
fn sorted(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<String> {
    let mut all = values::string_list(node, report).unwrap_or_default();
    all.sort_unstable();
    all.dedup();
    all
}
