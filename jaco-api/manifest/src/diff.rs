//! Computes the differences between two manifests, and masks secrets in them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Value, json};

use jaco_model::model::{
    Change, ContainerSpec, DeploymentDefinition, Difference, DifferenceSubject, Digest, FileSource,
    Healthcheck, Mode, MountSource, NO_ROUTE_TIMEOUT, NetworkName, Password, RouteDefinition,
    ServiceDefinition, ServiceName, UpdateOrder, VolumeName,
};

/// The placeholder for a secret.
const MASK: &str = "•••";

type Fields = BTreeMap<String, String>;
type Changes = BTreeMap<String, (Option<String>, Option<String>)>;

/// Returns the differences between two documents: services, networks, volumes, routes, certificates, in this
/// order.
///
/// Without `old`, everything is new. Values that may be secret are replaced by `•••` unless `show_secrets` is set;
/// the passwords of routes always are.
#[must_use]
pub fn diff(
    old: Option<&DeploymentDefinition>,
    new: &DeploymentDefinition,
    show_secrets: bool,
) -> Vec<Difference> {
    let none = DeploymentDefinition {
        deployment: new.deployment.clone(),
        services: BTreeMap::new(),
        networks: BTreeMap::new(),
        volumes: BTreeMap::new(),
        routes: Vec::new(),
        acme_email: None,
    };
    let old = old.unwrap_or(&none);
    let mut out = Vec::new();

    let service = |name: &ServiceName| DifferenceSubject::Service(name.clone());
    compare(&mut out, service, &old.services, &new.services, show_secrets, service_effect);

    let network = |name: &NetworkName| DifferenceSubject::Network(name.clone());
    compare(&mut out, network, &old.networks, &new.networks, show_secrets, |_, _| None);

    let volume = |name: &VolumeName| DifferenceSubject::Volume(name.clone());
    compare(&mut out, volume, &old.volumes, &new.volumes, show_secrets, |_, new| {
        new.is_none().then(|| "the volume and its data are kept".to_owned())
    });

    let route = |address: &String| DifferenceSubject::Route { address: address.clone() };
    compare(&mut out, route, &routes(old), &routes(new), show_secrets, |old, new| {
        route_effect(old.copied(), new.copied())
    });

    let page = |name: &&str| DifferenceSubject::Page { name: (*name).to_owned() };
    compare(&mut out, page, &pages(old), &pages(new), show_secrets, |_, _| None);

    let port = |binding: &String| DifferenceSubject::Port { binding: binding.clone() };
    compare(&mut out, port, &bound_ports(old), &bound_ports(new), show_secrets, |_, _| None);

    let certificates = |_: &&str| DifferenceSubject::Certificates;
    compare(&mut out, certificates, &contact(old), &contact(new), show_secrets, |_, _| None);

    out
}

/// Replaces the passwords of routes by `•••`, also in the labels from which they are translated.
#[must_use]
pub fn mask_passwords(document: &DeploymentDefinition) -> DeploymentDefinition {
    let mut document = document.clone();
    for route in &mut document.routes {
        hide(route.options.basic_auth.values_mut().map(|password| &mut password.0));
    }
    for (schedule, spec) in document.services.values_mut() {
        let labels = spec.labels.iter_mut().chain(&mut schedule.labels);
        hide(labels.filter(|(key, _)| is_password_label(key)).map(|(_, value)| value));
    }
    document
}

/// Replaces every value that may be secret by `•••`: environment, arguments, contents of secrets and configs,
/// options of drivers, passwords.
#[must_use]
pub fn mask(document: &DeploymentDefinition) -> DeploymentDefinition {
    let mut document = mask_passwords(document);
    for (_, spec) in document.services.values_mut() {
        mask_spec(spec);
    }
    for volume in document.volumes.values_mut() {
        hide(volume.driver_opts.values_mut());
    }
    for network in document.networks.values_mut() {
        hide(network.driver_opts.values_mut());
    }
    document
}

/// Does the same as [`mask`], and also replaces the values of headers, labels, annotations and the options of network
/// attachments. Proxies read passwords from labels. JACO's own labels stay.
#[must_use]
pub fn mask_for_viewers(document: &DeploymentDefinition) -> DeploymentDefinition {
    let mut document = mask(document);
    let services = document.services.values_mut();
    let labels = services
        .flat_map(|(schedule, spec)| {
            let mounted = spec.mounts.iter_mut().filter_map(|mount| match &mut mount.source {
                MountSource::Volume { labels, .. } => Some(labels),
                _ => None,
            });
            let joined = spec.networks.iter_mut().map(|attachment| &mut attachment.driver_opts);
            mounted.chain(joined).chain([
                &mut schedule.labels,
                &mut spec.labels,
                &mut spec.annotations,
            ])
        })
        .chain(document.volumes.values_mut().map(|volume| &mut volume.labels))
        .chain(document.networks.values_mut().map(|network| &mut network.labels));
    hide(labels.flatten().filter(|(key, _)| !key.starts_with("jaco.io/")).map(|(_, value)| value));
    hide(document.routes.iter_mut().flat_map(|route| route.options.headers.values_mut()));
    document
}

fn mask_spec(spec: &mut ContainerSpec) {
    hide(spec.environment.values_mut().flatten());
    // The first word is the program.
    for words in [&mut spec.command, &mut spec.entrypoint].into_iter().flatten() {
        hide(words.iter_mut().skip(1));
    }
    if let Some(Healthcheck::Check { test, .. }) = &mut spec.healthcheck {
        hide(test.iter_mut().skip(1));
    }
    for hook in spec.post_start.iter_mut().chain(&mut spec.pre_stop) {
        hide(hook.command.iter_mut().skip(1));
        hide(hook.environment.values_mut());
    }
    if let Some(logging) = &mut spec.logging {
        hide(logging.options.values_mut());
    }
    for file in &mut spec.files {
        if let FileSource::Content(content) = &mut file.source {
            *content = MASK.into();
        }
    }
    for mount in &mut spec.mounts {
        if let MountSource::Volume { driver_opts, .. } = &mut mount.source {
            hide(driver_opts.values_mut());
        }
    }
    for attachment in &mut spec.networks {
        hide(attachment.driver_opts.values_mut());
    }
}

fn hide<'t>(texts: impl Iterator<Item = &'t mut String>) {
    for text in texts {
        MASK.clone_into(text);
    }
}

/// Returns the routes by domain and path.
fn routes(document: &DeploymentDefinition) -> BTreeMap<String, &RouteDefinition<Password>> {
    let domain = |r: &RouteDefinition<Password>| {
        if r.domain.is_empty() { "*" } else { &r.domain }.to_owned()
    };
    document.routes.iter().map(|r| (format!("{}{}", domain(r), r.path), r)).collect()
}

/// Describes the guards of a new or changed route, so that a missing one is noticed.
fn route_effect(
    old: Option<&RouteDefinition<Password>>,
    new: Option<&RouteDefinition<Password>>,
) -> Option<String> {
    if old == new {
        return None;
    }
    let guards = new?.describe_guards();
    Some(match old.map(RouteDefinition::describe_guards) {
        Some(before) if before != guards => format!("guards: {before} → {guards}"),
        _ => format!("guards: {guards}"),
    })
}

/// Returns the ACME email address, by the subject of its difference.
fn contact(document: &DeploymentDefinition) -> BTreeMap<&str, BTreeMap<&str, &String>> {
    let email = document.acme_email.iter();
    email.map(|email| ("certificates", BTreeMap::from([("acme_email", email)]))).collect()
}

fn pages(document: &DeploymentDefinition) -> BTreeMap<&str, Value> {
    let pages = document.services.values().flat_map(|(schedule, _)| &schedule.pages);
    let describe = |html: &str| json!({"digest": Digest::of(html.as_bytes()).short()});
    pages.map(|(name, html)| (name.as_str(), describe(html))).collect()
}

fn bound_ports(document: &DeploymentDefinition) -> BTreeMap<String, Value> {
    let mut ports = BTreeMap::new();
    for (name, (schedule, _)) in &document.services {
        for port in &schedule.bound_ports {
            let fields = json!({
                "service": name,
                "target": port.target,
                "proxy_protocol": port.proxy_protocol,
            });
            ports.insert(port.to_string(), fields);
        }
    }
    ports
}

fn compare<K: Ord, V: Serialize>(
    out: &mut Vec<Difference>,
    subject: impl Fn(&K) -> DifferenceSubject,
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
    show_secrets: bool,
    effect: impl Fn(Option<&V>, Option<&V>) -> Option<String>,
) {
    let keys: BTreeSet<&K> = old.keys().chain(new.keys()).collect();
    for key in keys {
        let before = old.get(key);
        let after = new.get(key);
        let fields = changes(&fields(before), &fields(after), show_secrets);
        let effect = effect(before, after);
        let change = match (before, after) {
            (None, _) => Change::Added,
            (_, None) => Change::Removed,
            _ if fields.is_empty() && effect.is_none() => continue,
            _ => Change::Changed,
        };
        let subject = subject(key).to_string();
        out.push(Difference { change, subject, fields, effect });
    }
}

fn changes(old: &Fields, new: &Fields, show_secrets: bool) -> Changes {
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    keys.into_iter()
        .filter(|k| old.get(*k) != new.get(*k))
        .map(|key| {
            let shown = |v: Option<&String>| {
                v.map(|v| {
                    if password(key) || !show_secrets && secret(key) {
                        MASK.to_owned()
                    } else {
                        v.clone()
                    }
                })
            };
            (key.clone(), (shown(old.get(key)), shown(new.get(key))))
        })
        .collect()
}

/// Returns true if a field is the password of a route, which is never shown.
fn password(field: &str) -> bool {
    field.starts_with("basic_auth.") || is_password_label(field)
}

/// Returns true if a label lists users with their password hashes for Traefik.
fn is_password_label(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    key.ends_with(".basicauth.users") || key.ends_with(".digestauth.users")
}

/// Returns true if the value of a field may be secret.
fn secret(field: &str) -> bool {
    let first = field.split(['.', '[']).next().unwrap_or(field);
    matches!(first, "environment" | "command" | "entrypoint")
        || (matches!(first, "post_start" | "pre_stop")
            && (field.contains("].environment.") || field.contains("].command")))
        || field.starts_with("healthcheck.test")
        || field.starts_with("logging.options")
        || field.contains("driver_opts")
        || field.contains(".source.content")
}

/// Returns the text of every field of a value, by path. The two parts of a service are merged.
fn fields<V: Serialize>(value: Option<&V>) -> Fields {
    let mut out = Fields::new();
    match value.and_then(|v| serde_json::to_value(v).ok()) {
        Some(Value::Array(halves)) => {
            for half in &halves {
                flatten(&mut out, "", half);
            }
        }
        Some(value) => flatten(&mut out, "", &value),
        None => {}
    }
    if out.get("placement").is_some_and(|p| p == "global") {
        out.remove("replicas");
    }
    if let Some(timeout) = out.get_mut("timeout")
        && *timeout == NO_ROUTE_TIMEOUT.to_string()
    {
        "off".clone_into(timeout);
    }
    // These fields are derived from others.
    out.retain(|k, _| {
        let derived = matches!(
            k.as_str(),
            "stateful" | "volumes" | "files" | "networks" | "networks_beside" | "beside.lead"
        );
        let is_reserved =
            k.strip_prefix("service_labels.").is_some_and(ServiceDefinition::is_derived_label);
        !k.starts_with("references.") && !derived && !is_reserved
    });
    out
}

fn flatten(out: &mut Fields, path: &str, value: &Value) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                flatten(out, &path, value);
            }
        }
        Value::Array(items) if path == "ports" => {
            let text = items.iter().map(port).collect::<Vec<_>>().join(", ");
            out.insert(path.to_owned(), text);
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            for (index, item) in items.iter().enumerate() {
                flatten(out, &format!("{path}[{}]", label(item, index)), item);
            }
        }
        Value::Array(items) => {
            let text = items.iter().map(shown).collect::<Vec<_>>().join(", ");
            out.insert(path.to_owned(), format!("[{text}]"));
        }
        // A variable without a value, which removes it from the environment.
        Value::Null if path.starts_with("environment.") => {
            out.insert(path.to_owned(), "(unset)".to_owned());
        }
        Value::Null => {}
        other => drop(out.insert(path.to_owned(), shown(other))),
    }
}

/// Formats a published port as in Compose, with the version of its PROXY protocol header.
fn port(item: &Value) -> String {
    let part = |key| item.get(key).map_or_else(|| "*".to_owned(), shown);
    let header = item.get("proxy_protocol").map(|version| format!(" (PROXY {})", shown(version)));
    let header = header.unwrap_or_default();
    format!("{}:{}/{}{header}", part("published"), part("target"), part("protocol"))
}

/// Returns the key that identifies an item of a list.
fn label(item: &Value, index: usize) -> String {
    ["target", "network"]
        .iter()
        .find_map(|k| item.get(*k).and_then(Value::as_str))
        .map_or_else(|| index.to_string(), str::to_owned)
}

fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => crate::privilege::shorten_profile(text),
        other => other.to_string(),
    }
}

type Service = (ServiceDefinition, ContainerSpec);

/// Describes the effect of a change of a service on its replicas.
fn service_effect(old: Option<&Service>, new: Option<&Service>) -> Option<String> {
    match (old, new) {
        (None, None) => None,
        (_, Some((schedule, _))) if schedule.cron.is_some() => schedule_effect(old, new),
        (None, Some((schedule, _))) => Some(match schedule.mode {
            Mode::Job => format!("{} started as a job", replicas(schedule)),
            Mode::Service => format!("{} started", replicas(schedule)),
        }),
        (Some((schedule, _)), None) => Some(format!("{} removed", replicas(schedule))),
        (Some((before, old)), Some((after, new))) => {
            let replaced = old.split_off_dumps().0 != new.split_off_dumps().0;
            if !replaced && before == after {
                return None;
            }
            let mut parts = Vec::new();
            if replaced {
                parts.push(replacement(before, after, old, new));
            }
            parts.extend(describe_scaling(before, after));
            if parts.is_empty() {
                parts.push("nothing is restarted".to_owned());
            }
            Some(parts.join("; "))
        }
    }
}

/// Describes the effect for a service with a schedule. A change does not stop running containers.
fn schedule_effect(old: Option<&Service>, new: Option<&Service>) -> Option<String> {
    let (after, spec) = new?;
    let cron = after.cron.as_ref()?;
    let times = format!("runs at {} ({})", cron.expression, cron.timezone);
    let Some((before, old)) = old else { return Some(times) };
    let Some(former) = &before.cron else {
        return Some(format!("{} removed; then {times}", replicas(before)));
    };
    if before == after && old.digest() == spec.digest() {
        return None;
    }
    let mut parts = Vec::new();
    if old.digest() != spec.digest() {
        parts.push("the change applies from its next run".to_owned());
    }
    match (before.replicas, after.replicas) {
        (1.., 0) => parts.push("suspended".to_owned()),
        (0, 1..) => parts.push("resumed".to_owned()),
        _ => {}
    }
    if !former.has_same_times(cron) {
        parts.push(times);
    }
    Some(if parts.is_empty() { "nothing is restarted".to_owned() } else { parts.join("; ") })
}

fn replacement(
    before: &ServiceDefinition,
    after: &ServiceDefinition,
    old: &ContainerSpec,
    new: &ContainerSpec,
) -> String {
    let order = match after.update.order {
        UpdateOrder::StartFirst if !after.is_global() => "start-first",
        _ => "stop-first",
    };
    let count = if after.is_global() || before.is_global() {
        replicas(before)
    } else {
        format_replicas(before.replicas.min(after.replicas))
    };
    let mut text = format!("{count} replaced, {order}");
    let mut rest = (old.clone(), new.clone());
    rest.0.references.clear();
    rest.1.references.clear();
    if rest.0 == rest.1 {
        let changed: Vec<String> = new
            .references
            .iter()
            .filter(|(k, v)| old.references.get(*k) != Some(*v))
            .map(|(k, _)| k.replacen(':', " ", 1))
            .collect();
        text.push_str(&format!(", because of {}", changed.join(", ")));
    }
    text
}

fn describe_scaling(before: &ServiceDefinition, after: &ServiceDefinition) -> Option<String> {
    if before.is_global() != after.is_global() {
        return Some(format!("then {}", replicas(after)));
    }
    if after.is_global() || before.replicas == after.replicas {
        return None;
    }
    Some(if after.replicas > before.replicas {
        format!("{} added", format_replicas(after.replicas - before.replicas))
    } else {
        format!("{} removed", format_replicas(before.replicas - after.replicas))
    })
}

fn replicas(schedule: &ServiceDefinition) -> String {
    if schedule.is_global() {
        "one replica on every node".to_owned()
    } else {
        format_replicas(schedule.replicas)
    }
}

fn format_replicas(n: u32) -> String {
    match n {
        0 => "no replica".to_owned(),
        1 => "1 replica".to_owned(),
        n => format!("{n} replicas"),
    }
}
