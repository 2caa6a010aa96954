//! Decodes a compose file: from the YAML tree to drafts of services, networks and volumes.
//!
//! Each module decodes one group of attributes. Checks that depend on several services, on `jaco.yaml` or on the name
//! of the deployment are in the module `merge`.

mod attach;
mod depends;
mod deploy;
mod devices;
mod files;
mod fixed;
mod health;
pub(super) mod hooks;
mod host;
mod image;
mod join;
mod limits;
mod mounts;
mod namespaces;
mod ports;
mod restart;
mod rollout;
mod scheduler_labels;
mod service;
mod tmpfs;
mod toplevel;
mod undecoded;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use attach::AttachmentDraft;
pub(super) use depends::{DependencyDraft, LinkDraft};
#[cfg(feature = "fuzzing")]
pub(super) use deploy::constraint;
pub(super) use deploy::{DeployDraft, constraints, replicas};
pub(super) use files::{FileDraft, FileUseDraft};
pub(super) use join::{JoinDraft, NETWORK_ATTRIBUTES, SharedNamespace};
pub(super) use mounts::MountDraft;
pub(super) use restart::RestartValue;
pub(super) use rollout::UpdateDraft;
pub(super) use service::ServiceDraft;
pub(super) use toplevel::VolumeDraft;

use super::{
    fields::Supported,
    report::{Mark, ProblemList},
    unused,
    yaml::YamlNode,
};
use jaco_model::{
    error::ErrorCode,
    model::{FileKind, NetworkName, NetworkSpec, ServiceName, VolumeName},
};

/// Limit of the services of a deployment.
const MAX_SERVICES: usize = 1_000;

/// A decoded compose file.
#[derive(Default)]
pub(super) struct ComposeDraft {
    /// Services by name.
    pub(super) services: BTreeMap<ServiceName, ServiceDraft>,
    /// Every key below `services`, including invalid services.
    pub(super) service_names: BTreeSet<String>,
    /// The services of inactive profiles that the client has left out because of their errors.
    pub(super) left_out: BTreeSet<String>,
    /// Networks with the position of their key.
    pub(super) networks: BTreeMap<NetworkName, (NetworkSpec, Mark)>,
    /// The names in the cluster of the networks that are declared as external.
    pub(super) external_networks: BTreeSet<NetworkName>,
    /// Volumes.
    pub(super) volumes: BTreeMap<VolumeName, VolumeDraft>,
    /// Secrets and configs with the position of their key, by kind and key.
    pub(super) files: BTreeMap<(FileKind, String), (FileDraft, Mark)>,
    /// Every key below `networks` and `volumes`, including invalid entries.
    pub(super) other_names: BTreeSet<(&'static str, String)>,
    /// True if an included file could not be read. It may define missing names.
    pub(super) partial: bool,
    /// True if the schedules of the services must describe their storage.
    pub(super) describes_storage: bool,
    /// The HTML of the pages that `jaco.yaml` names.
    pub(super) pages: BTreeMap<String, String>,
    /// True if Traefik's labels have become routes.
    pub(super) has_label_routes: bool,
    pub(super) preview: Option<crate::PreviewRequest>,
}

/// Decodes a compose file and reports all its problems.
pub(super) fn decode(root: &YamlNode, report: &mut ProblemList<'_>) -> ComposeDraft {
    let mut draft = ComposeDraft {
        partial: !report.is_complete(),
        left_out: unused::read_left_out(root),
        ..ComposeDraft::default()
    };
    if root.is_null() {
        report.error_hint(
            root.mark,
            "the compose file is empty",
            "it needs at least `services:` with one service",
        );
        return draft;
    }
    toplevel::COMPOSE.decode(root, &mut draft, report);
    join::find_containers(&mut draft.services, report);
    depends::find_external_links(&mut draft.services, report);
    attach::join_named_networks(&mut draft);
    fixed::check_values(&draft, root, report);
    if !draft.partial && toplevel::COMPOSE.lacks(root, "services") {
        report.error(root.mark, "the compose file has no `services`");
    }
    draft
}

/// Lists every key of a compose file, except those that only the client reads.
pub(super) fn describe() -> Vec<Supported> {
    let mut out: Vec<Supported> = toplevel::COMPOSE.describe().collect();
    out.extend(service::SERVICE.describe());
    out.extend(deploy::describe());
    out.extend(health::HEALTHCHECK.describe());
    out.extend(hooks::HOOK.describe());
    out.extend(depends::LONG.describe());
    out.extend(ports::LONG.describe());
    out.extend(mounts::describe());
    out.extend(attach::ATTACHMENT.describe());
    out.extend(files::describe());
    out.extend(host::LOGGING.describe());
    out.extend(host::ULIMIT.describe());
    out.extend(devices::describe());
    out.extend(limits::describe());
    out.extend(toplevel::describe());
    out.extend(undecoded::describe());
    out
}

/// Reports an attribute that names a file of the client. The client must replace it by the content of the file.
fn unresolved(node: &YamlNode, report: &mut ProblemList<'_>) {
    let message = format!(
        "the document still carries {}, which only the client can follow",
        report.subject()
    );
    report.coded(ErrorCode::ManifestUnresolved, node.mark, message, None);
}

/// Calls `f` for every entry of a mapping, except extension keys.
fn named(
    node: &YamlNode,
    report: &mut ProblemList<'_>,
    mut f: impl FnMut(&str, Mark, &YamlNode, &mut ProblemList<'_>),
) {
    let super::yaml::Value::Map(entries) = &node.value else {
        let message = format!("{} must be a mapping, not {}", report.subject(), node.kind());
        return report.error(node.mark, message);
    };
    for entry in entries.iter().filter(|e| !e.key.starts_with("x-")) {
        report.within(&entry.key, |report| f(&entry.key, entry.mark, &entry.value, report));
    }
}
