//! Turns a manifest into a preview, which shares no storage, network, port or domain with any other
//! deployment.
//!
//! The client marks the compose document, and both the client and the daemon then isolate it in the
//! same way.

mod routes;

use std::collections::BTreeMap;

use jaco_model::model::{
    BindAllowlist, DeploymentDefinition, Digest, Mount, MountSource, PreviewSpec, TlsMode,
    VolumeName, is_system_path,
};

pub(crate) use self::routes::is_preview_variable;
pub use self::routes::list_preview_variables;
use crate::{
    compose::{ComposeDraft, MountDraft},
    fields::{Schema, accepted},
    jaco::JacoDraft,
    merge::MAX_COPIED_BYTES,
    name_rights,
    privilege::host_rights,
    report::{Mark, ProblemList, cut},
    route::place,
    values,
    yaml::YamlNode,
};

/// Not an `x-` key, so that a daemon without previews refuses the document.
const KEY: &str = "jaco-preview";
const DEFAULT_LIMIT: u32 = 10;
/// The number of names that a warning lists.
const MAX_SHOWN_NAMES: usize = 10;

/// A manifest's request to run as a preview.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PreviewRequest {
    /// Its name and lifetime.
    pub spec: PreviewSpec,
    /// The largest number of previews of the same deployment.
    pub limit: u32,
}

/// `previews` of jaco.yaml.
#[derive(Default)]
pub(super) struct PreviewDraft {
    domain: Option<String>,
    tls: Option<TlsMode>,
    limit: Option<u32>,
}

pub(super) static PREVIEWS: Schema<PreviewDraft> = Schema {
    what: "the options of previews",
    at: &["previews"],
    extensions: false,
    attributes: &[
        accepted(
            "domain",
            "Parent domain of all previews: `shop-pr-42.<domain>`. \
             Default: `pr-42.` before each route's domain.",
            |p, n, r| {
                p.domain = place::domain(n, r)
                    .map(|domain| domain.trim_start_matches("*.").to_owned())
                    .filter(|domain| !domain.is_empty());
                if n.as_text() == Some("*") {
                    values::wrong::<()>(n, "a domain such as preview.shop.example", r);
                }
            },
        ),
        accepted(
            "tls",
            "`auto`, `off`, or the name of a wildcard certificate; default: as for the route.",
            |p, n, r| {
                p.tls = place::tls(n, r);
                if matches!(&p.tls, Some(TlsMode::Imported(word)) if word == "passthrough") {
                    values::wrong::<()>(n, "auto, off or the name of a wildcard certificate", r);
                }
            },
        ),
        accepted("limit", "Maximum number of previews; default 10.", |p, n, r| {
            p.limit = values::count(n, 1000, r)
        }),
    ],
};

/// Marks a compose document as a preview.
pub(super) fn attach(root: &mut YamlNode, spec: &PreviewSpec) {
    root.set_text(KEY, serde_json::to_string(spec).expect("a preview has only string keys"));
}

/// Removes that mark, and returns what it says.
pub(super) fn detach(
    root: &mut YamlNode,
    jaco: Option<&JacoDraft>,
    report: &mut ProblemList<'_>,
) -> Option<PreviewRequest> {
    let entry = root.take(KEY)?;
    let jaco = jaco?;

    if let Some(spec) = parse_mark(&entry.value)
        && jaco.deployment.as_ref() == Some(&spec.deployment)
    {
        let limit = jaco.previews.limit.unwrap_or(DEFAULT_LIMIT);
        return Some(PreviewRequest { spec, limit });
    }

    let message = format!("`{KEY}` does not describe this deployment");
    report.error_hint(entry.mark, message, "use `jaco apply --preview`");
    None
}

/// Returns `None` if the mark is malformed.
fn parse_mark(mark: &YamlNode) -> Option<PreviewSpec> {
    let sent: PreviewSpec = serde_json::from_str(mark.as_text()?).ok()?;
    // The client is not trusted, so the constructor checks the values and derives the name again.
    PreviewSpec::new(sent.of, &sent.name, sent.ttl).ok()
}

/// Gives a preview its own volumes instead of shared ones and of directories of the hosts.
pub(super) fn isolate_storage(
    jaco: &mut JacoDraft,
    compose: &mut ComposeDraft,
    report: &mut ProblemList<'_>,
) {
    if compose.preview.is_none() {
        return;
    }

    // A preview has no standing copies, backups, failover or updates.
    jaco.volumes.clear();
    jaco.failover = None;
    jaco.updates = Default::default();

    let mut replaced = Vec::new();
    for (key, volume) in &mut compose.volumes {
        if volume.external || volume.name.is_some() || !volume.driver_opts.is_empty() {
            replaced.push(key.to_string());
        }
        volume.external = false;
        volume.name = None;
        volume.driver = String::new();
        volume.driver_opts = BTreeMap::new();
    }

    for draft in compose.services.values_mut().flat_map(|service| &mut service.mounts) {
        if let MountSource::Bind { path, .. } = &draft.mount.source
            && path.starts_with('/')
            && !is_system_path(path)
        {
            let key = VolumeName::new(format!("host-{}", Digest::of(path.as_bytes()).short()))
                .expect("a short digest is a valid name");
            replaced.push(path.clone());
            let mount = Mount {
                read_only: draft.mount.read_only,
                ..Mount::volume("", &draft.mount.target)
            };
            *draft =
                MountDraft { key: Some(key.to_string()), ..MountDraft::new(draft.mark, mount) };
            compose.volumes.entry(key).or_default();
        }
    }

    note("gets its own volumes for", replaced, report);
}

/// Isolates the rest of a preview. Refuses access to the hosts, which would lead to other
/// deployments.
pub(super) fn isolate(
    document: &mut DeploymentDefinition,
    spec: &PreviewSpec,
    jaco: &JacoDraft,
    report: &mut ProblemList<'_>,
) {
    routes::rename(document, spec, jaco, report);
    let variables = list_preview_variables(document, spec);

    // Every service gets the URL of every other one.
    let bytes: usize = variables.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes * document.services.len() > MAX_COPIED_BYTES {
        let message = "the variables with the preview's URLs are larger than 64 MiB in total";
        return report.error_hint(Mark::default(), message, "preview fewer services with routes");
    }

    let mut networks = Vec::new();
    for network in document.networks.values_mut() {
        networks.extend(network.stop_sharing());
        network.leave();
        network.set_host_access(false);
    }

    let mut ports = Vec::new();
    let mut schedules = Vec::new();
    for (name, (schedule, container)) in &mut document.services {
        for port in &mut schedule.ports {
            if let Some(published) = port.published.take() {
                ports.push(published.to_string());
            }
        }
        ports.extend(schedule.bound_ports.drain(..).map(|port| port.address.to_string()));

        if schedule.cron.is_some() {
            schedule.replicas = 0;
            schedules.push(name.to_string());
        }

        // A proxy that watches the engine would send it the requests of production.
        container.labels.retain(|label, _| !is_proxy_label(label));
        container.environment.remove("VIRTUAL_HOST");

        for (name, value) in &variables {
            container.environment.insert(name.clone(), Some(value.clone()));
        }
    }

    note("gets its own networks for", networks, report);
    note("does not publish", ports, report);
    note("suspends the schedule of", schedules, report);

    let rights = host_rights(document, &BindAllowlist::default());
    if !rights.is_empty() {
        let message =
            format!("a preview cannot have access to the hosts: {}", name_rights(&rights));
        report.error_hint(
            Mark::default(),
            message,
            "remove it with `!reset` in an override file for previews",
        );
    }
}

fn is_proxy_label(label: &str) -> bool {
    let label = label.to_ascii_lowercase();
    label.starts_with("traefik.") || label.starts_with("caddy")
}

/// Warns that the preview differs from its deployment in these things, if there are any.
fn note(change: &str, mut names: Vec<String>, report: &mut ProblemList<'_>) {
    if names.is_empty() {
        return;
    }
    names.sort();
    names.dedup();

    let shown: Vec<_> =
        names.iter().take(MAX_SHOWN_NAMES).map(|name| format!("`{}`", cut(name))).collect();
    let mut message = format!("the preview {change} {}", shown.join(", "));
    if names.len() > MAX_SHOWN_NAMES {
        message.push_str(" and more");
    }
    report.warn_in_general(message, None);
}
