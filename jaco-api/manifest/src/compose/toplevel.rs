//! Decodes the top level of a compose file: services, networks and volumes.

use std::collections::BTreeMap;

use super::{
    ComposeDraft, MAX_SERVICES, files, named, service,
    undecoded::{MODELS, NO_MODELS},
    unresolved,
};
use crate::{
    fields::{Schema, Supported, accepted, ignored, rejected},
    report::{Mark, ProblemList},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{
    Digest, FileKind, InvalidName, NetworkName, NetworkSpec, ServiceName, VolumeName,
};

/// The schema of the top level.
pub(super) static COMPOSE: Schema<ComposeDraft> = Schema {
    what: "a compose file",
    at: &[""],
    extensions: true,
    attributes: &[
        accepted("version", "Obsolete version of the file format. Has no effect.", |_, _, _| {}),
        accepted(
            "name",
            "Name of the project. Becomes the name of the deployment if there is no jaco.yaml.",
            |_, _, _| {},
        ),
        accepted("services", "Services by name.", services),
        accepted("networks", "Networks by name. `default` needs no entry.", networks),
        accepted(
            "volumes",
            "Volumes by name. An empty entry uses the engine's `local` driver.",
            volumes,
        ),
        accepted(
            "secrets",
            "Secrets by name: in-memory files, mounted under `/run/secrets`.",
            |c, n, r| files::decode(c, FileKind::Secret, n, r),
        ),
        accepted(
            "configs",
            "Configs by name: in-memory files, mounted at the path that a service specifies.",
            |c, n, r| files::decode(c, FileKind::Config, n, r),
        ),
        accepted(
            "include",
            "Compose files to include: paths, or mappings with `path`, \
             `project_directory` and `env_file`. Read by the client.",
            |_, n, r| unresolved(n, r),
        ),
        rejected("models", "Machine learning models by name.", MODELS, NO_MODELS),
    ],
};

/// A decoded volume.
#[derive(Default)]
pub(crate) struct VolumeDraft {
    /// The name in the engine, if the file sets it.
    pub(crate) name: Option<String>,
    pub(crate) external: bool,
    pub(crate) driver: String,
    pub(crate) driver_opts: BTreeMap<String, String>,
    /// The position of the option `device`.
    pub(crate) device_at: Option<Mark>,
    pub(crate) labels: BTreeMap<String, String>,
    /// The digest of its initial content.
    pub(crate) content: Option<Digest>,
    /// The digest of the last content that was delivered after the initial one.
    pub(crate) delivery: Option<Digest>,
}

/// A decoded network.
#[derive(Default)]
struct NetworkDraft {
    spec: NetworkSpec,
    external: bool,
    /// The name in the cluster, if the file sets it.
    name: Option<String>,
}

static NETWORK: Schema<NetworkDraft> = Schema {
    what: "a network",
    at: &["networks.*"],
    extensions: true,
    attributes: &[
        accepted(
            "internal",
            "`true` lets replicas reach each other, but nothing outside the network.",
            |n, v, r| n.spec.internal = values::boolean(v, r).unwrap_or_default(),
        ),
        accepted(
            "labels",
            "Labels of the network in the engines: a mapping or a list of `key=value`.",
            |n, v, r| n.spec.labels = texts(v, r),
        ),
        accepted(
            "driver",
            "`bridge` or `overlay`. With either, the network connects all nodes.",
            network_driver,
        ),
        accepted("driver_opts", "Options of the engine's bridge driver.", |n, v, r| {
            n.spec.driver_opts = texts(v, r)
        }),
        accepted(
            "name",
            "Name in the cluster. Deployments that use the same name share the network.",
            |n, v, r| n.name = values::some_text(v, r),
        ),
        accepted(
            "attachable",
            "Has no effect: other deployments can always join the network by its `name`.",
            |_, _, _| {},
        ),
        accepted("enable_ipv4", "Must be `true`: networks always have IPv4.", |_, v, r| {
            enable_ipv4(v, r)
        }),
        accepted("enable_ipv6", "Has no effect: the cluster assigns IPv4 addresses.", |_, v, r| {
            if values::boolean(v, r) == Some(true) {
                r.notice(v.mark, "enable_ipv6", "the cluster assigns IPv4 addresses");
            }
        }),
        ignored("ipam", "Subnets and addresses of the network.", ASSIGNED),
        accepted(
            "external",
            "`true` makes it a shared network, which is created with the first deployment that \
             uses it and removed with the last.",
            |n, v, r| {
                let Value::Map(_) = v.value else {
                    n.external = values::boolean(v, r).unwrap_or_default();
                    return;
                };
                n.external = true;
                EXTERNAL_NETWORK.decode(v, n, r);
            },
        ),
    ],
};

const ASSIGNED: &str = "addresses are assigned by the cluster";

static IPAM: Schema<()> = Schema {
    what: "`ipam`",
    at: &["networks.*.ipam"],
    extensions: true,
    attributes: &[
        ignored("driver", "Driver that assigns addresses.", ASSIGNED),
        ignored("config", "Subnets.", ASSIGNED),
        ignored("options", "Options of the driver.", ASSIGNED),
    ],
};

static IPAM_CONFIG: Schema<()> = Schema {
    what: "a subnet of `ipam`",
    at: &["networks.*.ipam.config"],
    extensions: true,
    attributes: &[
        ignored("subnet", "The subnet.", ASSIGNED),
        ignored("ip_range", "Part of the subnet from which addresses are assigned.", ASSIGNED),
        ignored("gateway", "The gateway.", ASSIGNED),
        ignored("aux_addresses", "Addresses that are not assigned.", ASSIGNED),
    ],
};

static EXTERNAL_NETWORK: Schema<NetworkDraft> = Schema {
    what: "an external network",
    at: &["networks.*.external"],
    extensions: false,
    attributes: &[accepted(
        "name",
        "Name in the cluster. Legacy form of `name` with `external: true`.",
        |n, v, r| n.name = values::some_text(v, r),
    )],
};

static EXTERNAL_VOLUME: Schema<VolumeDraft> = Schema {
    what: "an external volume",
    at: &["volumes.*.external"],
    extensions: false,
    attributes: &[accepted(
        "name",
        "Name of the volume in the engine. Legacy form of `name` with `external: true`.",
        |v, n, r| v.name = volume_name(n, r),
    )],
};

static VOLUME: Schema<VolumeDraft> = Schema {
    what: "a volume",
    at: &["volumes.*"],
    extensions: true,
    attributes: &[
        accepted("name", "Name in the engine; default `jaco_<deployment>_<volume>`.", |v, n, r| {
            v.name = volume_name(n, r)
        }),
        accepted(
            "external",
            "`true` uses a volume that already exists in the engine. \
             JACO never creates or removes it.",
            external_volume,
        ),
        accepted("driver", "Volume driver of the engine; default `local`.", |v, n, r| {
            v.driver = values::some_text(n, r).unwrap_or_default()
        }),
        accepted(
            "x-jaco-content",
            "Set by the client: the digest of the volume's initial content.",
            |v, n, r| v.content = values::some_text(n, r).and_then(|d| content_digest(&d, n, r)),
        ),
        accepted(
            "driver_opts",
            "Driver options, up to 4 KiB. A `device` on the host requires `allow-privileged`, \
             except for the types nfs, cifs and tmpfs.",
            |v, n, r| {
                v.driver_opts = driver_opts(n, r);
                v.device_at = n.get("device").map(|device| device.mark);
            },
        ),
        accepted(
            "labels",
            "Labels of the volume in the engine: a mapping or a list of `key=value`.",
            |v, n, r| v.labels = texts(n, r),
        ),
    ],
};

/// Lists every key of networks and volumes at the top level.
pub(super) fn describe() -> Vec<Supported> {
    let mut out: Vec<Supported> = NETWORK.describe().collect();
    out.extend(IPAM.describe().chain(IPAM_CONFIG.describe()).chain(EXTERNAL_NETWORK.describe()));
    out.extend(VOLUME.describe().chain(EXTERNAL_VOLUME.describe()));
    out
}

fn services(draft: &mut ComposeDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let mut seen = 0;
    named(node, report, |key, mark, value, report| {
        seen += 1;
        draft.service_names.insert(key.to_owned());
        if seen > MAX_SERVICES {
            if seen == MAX_SERVICES + 1 {
                let message = format!("a deployment has at most {MAX_SERVICES} services");
                report.error(mark, message);
            }
            return;
        }
        let name = ServiceName::new(key).map_err(|e| report.error(mark, e.to_string()));
        if value.is_null() {
            return report.error(mark, "the service is empty; it needs at least `image`");
        }
        let decoded = service::decode(mark, value, report);
        if let (Ok(name), Some(decoded)) = (name, decoded) {
            draft.services.insert(name, decoded);
        }
    });
    if seen == 0 && draft.left_out.is_empty() && matches!(node.value, Value::Map(_)) {
        report.error(node.mark, "`services` is empty");
    }
}

fn networks(draft: &mut ComposeDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    named(node, report, |key, mark, value, report| {
        draft.other_names.insert(("network", key.to_owned()));
        let mut network = NetworkDraft::default();
        if !value.is_null() {
            NETWORK.decode(value, &mut network, report);
        }
        // As in Compose, other deployments can join any network by its name.
        let shared = match (network.name.as_deref(), network.external) {
            (name, true) => Some(NetworkName::new(name.unwrap_or(key))).transpose(),
            (Some(name), false) => Ok(NetworkName::new(name).ok()),
            (None, false) => Ok(None),
        };
        match (NetworkName::new(key), shared) {
            (Ok(name), Ok(shared)) => {
                if let Some(shared) = &shared {
                    network.spec.share_as(shared);
                }
                if network.external {
                    draft.external_networks.extend(shared);
                }

                draft.networks.insert(name, (network.spec, mark));
            }
            (Err(error), _) | (_, Err(error)) => report.error(mark, error.to_string()),
        }
    });
}

fn volumes(draft: &mut ComposeDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    named(node, report, |key, mark, value, report| {
        draft.other_names.insert(("volume", key.to_owned()));
        let mut volume = VolumeDraft::default();
        if !value.is_null() {
            VOLUME.decode(value, &mut volume, report);
        }
        match VolumeName::new(key) {
            Ok(name) => drop(draft.volumes.insert(name, volume)),
            Err(error) => report.error(mark, error.to_string()),
        }
    });
}

fn network_driver(_: &mut NetworkDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    match values::text(node, report) {
        None | Some("" | "bridge" | "default" | "overlay") => {}
        Some("host" | "none" | "macvlan" | "ipvlan") => report.error_hint(
            node.mark,
            format!(
                "`driver: {}` is not supported: it bypasses the cluster's networks",
                node.as_text().unwrap_or_default()
            ),
            "remove it; to use the network of the host, set `network_mode: host` in the service",
        ),
        Some(_) => drop(values::wrong::<()>(node, "bridge", report)),
    }
}

fn enable_ipv4(node: &YamlNode, report: &mut ProblemList<'_>) {
    if values::boolean(node, report) == Some(false) {
        let message = format!("{} can only be true", report.subject());
        let hint = "the cluster assigns IPv4 addresses to replicas";
        report.error_hint(node.mark, message, hint);
    }
}

fn external_volume(draft: &mut VolumeDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let Value::Map(_) = node.value else {
        draft.external = values::boolean(node, report).unwrap_or_default();
        return;
    };
    draft.external = true;
    EXTERNAL_VOLUME.decode(node, draft, report);
}

/// Decodes a volume name that the engine accepts: letters, digits, `_`, `.` and `-`, at least two
/// characters.
fn volume_name(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let name = values::some_text(node, report)?;
    match VolumeName::new(&name) {
        Ok(_) => Some(name),
        Err(error) => {
            report.error(node.mark, error.to_string());
            None
        }
    }
}

pub(super) fn content_digest(
    text: &str,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Option<Digest> {
    text.parse().map_err(|error: InvalidName| report.error(node.mark, error.to_string())).ok()
}

/// Decodes the options of a volume driver. The kernel accepts up to 4 KiB, and each mount repeats
/// them.
fn driver_opts(node: &YamlNode, report: &mut ProblemList<'_>) -> BTreeMap<String, String> {
    let options = texts(node, report);
    if options.iter().map(|(k, v)| k.len() + v.len()).sum::<usize>() > 4096 {
        report.error(node.mark, "the options of a driver have at most 4 KiB");
        return BTreeMap::new();
    }
    options
}

/// Decodes a mapping of texts. A missing value is an empty text.
pub(super) fn texts(node: &YamlNode, report: &mut ProblemList<'_>) -> BTreeMap<String, String> {
    values::pairs(node, report)
        .unwrap_or_default()
        .into_iter()
        .map(|(k, v)| (k, v.unwrap_or_default()))
        .collect()
}
