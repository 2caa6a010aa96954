//! Writes a service in long form.

use serde_json::{Map, Value as Json, json};

use super::values::{
    boolean, bytes, duration, mode_as_number, mode_as_octal_string, number_or_text, pairs, plain,
    text, text_or_nothing, text_or_null, texts, truth, words,
};
use crate::{
    values::port_range,
    yaml::{MappingEntry, Value, YamlNode},
};

/// The networks, volumes, secrets and configs that services use: section and name.
type Used = Vec<(&'static str, String)>;

/// Writes a service, and adds the networks, volumes, secrets and configs that it uses to `used`.
pub(super) fn service(node: &YamlNode, used: &mut Used) -> Json {
    let mut out = Map::new();
    let Value::Map(attributes) = &node.value else { return Json::Null };
    for MappingEntry { key, value, .. } in attributes.iter().filter(|a| !a.value.is_null()) {
        let written = match key.as_str() {
            "command" | "entrypoint" => words(value),
            "environment" | "sysctls" => pairs(value, text_or_null),
            "labels" | "annotations" | "storage_opt" => pairs(value, text_or_nothing),
            "stop_grace_period" => duration(value),
            "mem_limit" | "mem_reservation" | "memswap_limit" | "shm_size" => bytes(value),
            "cpus" | "cpu_shares" | "pids_limit" | "scale" | "oom_score_adj" | "cpu_period"
            | "cpu_quota" | "mem_swappiness" => number_or_text(value),
            "init" | "tty" | "stdin_open" | "privileged" | "read_only" | "attach"
            | "oom_kill_disable" | "use_api_socket" => truth(value),
            "dns"
            | "dns_search"
            | "dns_opt"
            | "tmpfs"
            | "expose"
            | "cap_add"
            | "cap_drop"
            | "security_opt"
            | "group_add"
            | "links"
            | "external_links"
            | "profiles"
            | "volumes_from"
            | "device_cgroup_rules" => texts(value),
            "extra_hosts" => extra_hosts(value),
            "ports" => each(value, ports),
            "volumes" => volumes(value, used),
            "devices" => each(value, |item| vec![device(item)]),
            "secrets" => each(value, |item| vec![file(item, "secrets", used)]),
            "configs" => each(value, |item| vec![file(item, "configs", used)]),
            "networks" => networks(value, used),
            "depends_on" => depends_on(value),
            "healthcheck" => healthcheck(value),
            "ulimits" => ulimits(value),
            "logging" => logging(value),
            "deploy" => deploy(value),
            "build" => build(value, used),
            "gpus" | "blkio_config" | "develop" | "post_start" | "pre_stop" | "provider" => {
                plain(value)
            }
            key if key.starts_with("x-") => plain(value),
            _ => text(value),
        };
        out.insert(key.clone(), written);
    }
    out.retain(|_, value| !is_empty(value));
    for key in ["command", "entrypoint"] {
        out.entry(key).or_insert(Json::Null);
    }
    imply_dependencies(&mut out);
    if !out.contains_key("networks") && !out.contains_key("network_mode") {
        out.insert("networks".to_owned(), json!({ "default": null }));
        used.push(("networks", "default".to_owned()));
    }
    out.into()
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::String(text) => text.is_empty(),
        Json::Object(entries) => entries.is_empty(),
        _ => false,
    }
}

fn each(node: &YamlNode, mut write: impl FnMut(&YamlNode) -> Vec<Json>) -> Json {
    match &node.value {
        Value::List(items) => items.iter().flat_map(&mut write).collect(),
        _ => plain(node),
    }
}

fn object(entries: impl IntoIterator<Item = (&'static str, Json)>) -> Json {
    let present = entries.into_iter().filter(|(_, value)| !value.is_null());
    Json::Object(present.map(|(key, value)| (key.to_owned(), value)).collect())
}

/// Adds the dependencies on services whose namespaces, volumes or links it uses.
fn imply_dependencies(service: &mut Map<String, Json>) {
    let mut implied: Vec<(String, bool)> = Vec::new();
    let first = |text: &str| text.split(':').next().unwrap_or_default().to_owned();
    let texts = |key: &str| -> Vec<String> {
        let all = service.get(key).and_then(Json::as_array);
        all.into_iter().flatten().filter_map(|t| t.as_str().map(str::to_owned)).collect()
    };
    implied.extend(texts("links").iter().map(|link| (first(link), true)));
    for key in ["network_mode", "ipc", "pid", "uts", "cgroup"] {
        let of = service.get(key).and_then(Json::as_str).and_then(|t| t.strip_prefix("service:"));
        implied.extend(of.map(|name| (name.to_owned(), true)));
    }
    let mounted = texts("volumes_from");
    let mounted = mounted.iter().filter(|text| !text.starts_with("container:"));
    implied.extend(mounted.map(|text| (first(text), false)));
    if implied.is_empty() {
        return;
    }
    let present = service.entry("depends_on").or_insert_with(|| Map::new().into());
    let Some(present) = present.as_object_mut() else { return };
    for (name, restart) in implied {
        present.entry(name).or_insert_with(|| {
            if restart {
                json!({ "condition": "service_started", "required": true, "restart": true })
            } else {
                json!({ "condition": "service_started", "required": true })
            }
        });
    }
}

fn extra_hosts(node: &YamlNode) -> Json {
    let line = |name: &str, address: &str| Json::from(format!("{name}={address}"));
    match &node.value {
        Value::List(items) => {
            let split = |text: &str| {
                let (name, address) = text.split_once('=').or_else(|| text.split_once(':'))?;
                Some(line(name, address.trim_matches(['[', ']'])))
            };
            items
                .iter()
                .map(|item| item.as_text().and_then(split).unwrap_or_else(|| text(item)))
                .collect()
        }
        Value::Map(entries) => {
            let addresses = |entry: &MappingEntry| -> Vec<Json> {
                let all = texts(&entry.value);
                let all = all.as_array().into_iter().flatten().filter_map(Json::as_str);
                all.map(|address| line(&entry.key, address)).collect()
            };
            entries.iter().flat_map(addresses).collect()
        }
        Value::Scalar(_) => texts(node),
    }
}

/// Writes one entry for each port of a range.
fn ports(item: &YamlNode) -> Vec<Json> {
    if let Value::Map(_) = item.value {
        let or = |key: &str, default: &str| match item.get(key) {
            Some(value) => text(value),
            None => default.into(),
        };
        return vec![object([
            ("name", item.get("name").map_or(Json::Null, text)),
            ("mode", or("mode", "ingress")),
            ("host_ip", item.get("host_ip").map_or(Json::Null, text)),
            ("target", item.get("target").map_or(Json::Null, number_or_text)),
            ("published", item.get("published").map_or(Json::Null, text)),
            ("protocol", or("protocol", "tcp")),
            ("app_protocol", item.get("app_protocol").map_or(Json::Null, text)),
        ])];
    }
    let Some(written) = item.as_text() else { return vec![Json::Null] };
    let (rest, protocol) = written.rsplit_once('/').unwrap_or((written, "tcp"));
    let (rest, target) = rest.rsplit_once(':').map_or((None, rest), |(rest, t)| (Some(rest), t));
    let (address, published) = match rest.map(|rest| rest.rsplit_once(':').unwrap_or(("", rest))) {
        Some((address, published)) => (address.trim_matches(['[', ']']), published),
        None => ("", ""),
    };
    let Ok(targets) = port_range(target) else { return vec![written.into()] };
    let published_range = port_range(published).ok();
    let one = |at: u16| {
        let published = published_range.map(|range| {
            if range.len() == targets.len() {
                (range.first + at).to_string()
            } else {
                published.to_owned()
            }
        });
        object([
            ("mode", "ingress".into()),
            ("host_ip", if address.is_empty() { Json::Null } else { address.into() }),
            ("target", (targets.first + at).into()),
            ("published", published.map_or(Json::Null, Json::from)),
            ("protocol", protocol.into()),
        ])
    };
    (0..=targets.last - targets.first).map(one).collect()
}

/// Writes the mounts. The last of several mounts at the same path replaces the others.
fn volumes(node: &YamlNode, used: &mut Used) -> Json {
    let Value::List(items) = &node.value else { return plain(node) };
    let mut out: Vec<Json> = Vec::with_capacity(items.len());
    for item in items {
        let volume = volume(item, used);
        match out.iter_mut().find(|other| other["target"] == volume["target"]) {
            Some(other) => *other = volume,
            None => out.push(volume),
        }
    }
    out.into()
}

fn volume(item: &YamlNode, used: &mut Used) -> Json {
    let mut out = match &item.value {
        Value::Map(entries) => long_volume(entries),
        _ => match item.as_text() {
            Some(text) => short_volume(text),
            None => return Json::Null,
        },
    };
    let kind = out.get("type").and_then(Json::as_str).unwrap_or_default();
    if let ("volume", Some(source)) = (kind, out.get("source").and_then(Json::as_str)) {
        used.push(("volumes", source.to_owned()));
    }
    if kind == "volume" {
        out.entry("volume").or_insert_with(|| Map::new().into());
    }
    out.remove("consistency");
    if let Some(Json::String(target)) = out.get_mut("target") {
        target.truncate(target.trim_end_matches('/').len().max(1));
    }
    out.into()
}

fn long_volume(entries: &[MappingEntry]) -> Map<String, Json> {
    let value = |entry: &MappingEntry| match entry.key.as_str() {
        "read_only" => truth(&entry.value),
        "tmpfs" => {
            let mut options = plain(&entry.value);
            if let (Some(size), Some(options)) = (entry.value.get("size"), options.as_object_mut())
            {
                options.insert("size".to_owned(), bytes(size));
            }
            if let (Some(mode), Some(options)) = (entry.value.get("mode"), options.as_object_mut())
            {
                options.insert("mode".to_owned(), mode_as_number(mode));
            }
            options
        }
        "bind" | "volume" | "image" => plain(&entry.value),
        _ => text(&entry.value),
    };
    let mut out: Map<String, Json> =
        entries.iter().filter(|e| !e.value.is_null()).map(|e| (e.key.clone(), value(e))).collect();
    if out.get("read_only") == Some(&false.into()) {
        out.remove("read_only");
    }
    if let Some(options) = out.get_mut("bind").and_then(Json::as_object_mut) {
        options.entry("create_host_path").or_insert_with(|| true.into());
    }
    out
}

fn short_volume(written: &str) -> Map<String, Json> {
    let mut parts = written.splitn(3, ':');
    let first = parts.next().unwrap_or_default();
    let second = parts.next();
    let options = parts.next();
    let (source, target) = second.map_or((None, first), |target| (Some(first), target));
    let is_path = source.is_some_and(|source| source.starts_with(['/', '.', '~']));
    let mut out = Map::new();
    let mut set = |key: &str, value: Json| drop(out.insert(key.to_owned(), value));
    set("type", if is_path { "bind" } else { "volume" }.into());
    if let Some(source) = source {
        set("source", source.into());
    }
    set("target", target.into());
    let mut bind = Map::new();
    let mut volume = Map::new();
    for option in options.unwrap_or_default().split(',') {
        match option {
            "ro" => set("read_only", true.into()),
            "z" | "Z" => drop(bind.insert("selinux".to_owned(), option.into())),
            "nocopy" => drop(volume.insert("nocopy".to_owned(), true.into())),
            "" | "rw" | "cached" | "delegated" | "consistent" => {}
            propagation => drop(bind.insert("propagation".to_owned(), propagation.into())),
        }
    }
    if is_path {
        bind.insert("create_host_path".to_owned(), true.into());
    }
    if !bind.is_empty() {
        set("bind", bind.into());
    }
    if !is_path {
        set("volume", volume.into());
    }
    out
}

fn device(item: &YamlNode) -> Json {
    let Some(written) = item.as_text() else { return plain(item) };
    let mut parts = written.split(':');
    let source = parts.next().unwrap_or_default();
    let target = parts.next().unwrap_or(source);
    json!({ "source": source, "target": target, "permissions": parts.next().unwrap_or("rwm") })
}

fn file(item: &YamlNode, section: &'static str, used: &mut Used) -> Json {
    let below = if section == "secrets" { "/run/secrets/" } else { "/" };
    let source = item.as_text().or_else(|| item.get("source")?.as_text()).unwrap_or_default();
    used.push((section, source.to_owned()));
    let target = item.get("target").and_then(YamlNode::as_text);
    let target = match target {
        Some(target) if target.starts_with('/') || section == "configs" => target.to_owned(),
        Some(target) => format!("{below}{target}"),
        None => format!("{below}{source}"),
    };
    let given = |key: &str| item.get(key).map_or(Json::Null, text);
    object([
        ("source", source.into()),
        ("target", target.into()),
        ("uid", given("uid")),
        ("gid", given("gid")),
        ("mode", item.get("mode").map_or(Json::Null, mode_as_octal_string)),
    ])
}

fn networks(node: &YamlNode, used: &mut Used) -> Json {
    let mut out = Map::new();
    match &node.value {
        Value::List(items) => {
            out.extend(
                items.iter().filter_map(|item| Some((item.as_text()?.to_owned(), Json::Null))),
            );
        }
        Value::Map(entries) => out.extend(entries.iter().map(|e| (e.key.clone(), plain(&e.value)))),
        Value::Scalar(_) => {}
    }
    used.extend(out.keys().map(|name| ("networks", name.clone())));
    out.into()
}

fn depends_on(node: &YamlNode) -> Json {
    let mut out = Map::new();
    let plain_dependency = || json!({ "condition": "service_started", "required": true });
    match &node.value {
        Value::List(items) => {
            let names = items.iter().filter_map(YamlNode::as_text);
            out.extend(names.map(|name| (name.to_owned(), plain_dependency())));
        }
        Value::Map(entries) => {
            for entry in entries {
                let mut options = plain(&entry.value);
                if let Some(options) = options.as_object_mut() {
                    options.entry("required").or_insert_with(|| true.into());
                    options.entry("condition").or_insert_with(|| "service_started".into());
                }
                out.insert(entry.key.clone(), options);
            }
        }
        Value::Scalar(_) => {}
    }
    out.into()
}

fn healthcheck(node: &YamlNode) -> Json {
    let Value::Map(entries) = &node.value else { return plain(node) };
    let value = |entry: &MappingEntry| match entry.key.as_str() {
        "test" => match entry.value.as_text() {
            Some(command) => json!(["CMD-SHELL", command]),
            None => texts(&entry.value),
        },
        "interval" | "timeout" | "start_period" | "start_interval" => duration(&entry.value),
        "retries" => number_or_text(&entry.value),
        "disable" => truth(&entry.value),
        _ => plain(&entry.value),
    };
    Json::Object(entries.iter().map(|entry| (entry.key.clone(), value(entry))).collect())
}

fn ulimits(node: &YamlNode) -> Json {
    let Value::Map(entries) = &node.value else { return plain(node) };
    let value = |node: &YamlNode| match &node.value {
        Value::Map(both) => {
            Json::Object(both.iter().map(|e| (e.key.clone(), number_or_text(&e.value))).collect())
        }
        _ => number_or_text(node),
    };
    Json::Object(entries.iter().map(|entry| (entry.key.clone(), value(&entry.value))).collect())
}

fn logging(node: &YamlNode) -> Json {
    object([
        ("driver", node.get("driver").map_or(Json::Null, text)),
        ("options", node.get("options").map_or(Json::Null, |o| pairs(o, text_or_nothing))),
    ])
}

fn deploy(node: &YamlNode) -> Json {
    let Value::Map(entries) = &node.value else { return plain(node) };
    let value = |entry: &MappingEntry| match entry.key.as_str() {
        "labels" => pairs(&entry.value, text_or_nothing),
        "replicas" => number_or_text(&entry.value),
        "resources" => resources(&entry.value),
        "update_config" | "rollback_config" | "restart_policy" => policy(&entry.value),
        _ => plain(&entry.value),
    };
    let mut out: Map<String, Json> =
        entries.iter().filter(|e| !e.value.is_null()).map(|e| (e.key.clone(), value(e))).collect();
    out.entry("resources").or_insert_with(|| Map::new().into());
    out.entry("placement").or_insert_with(|| Map::new().into());
    out.into()
}

fn resources(node: &YamlNode) -> Json {
    let Value::Map(entries) = &node.value else { return plain(node) };
    let amounts = |node: &YamlNode| {
        let Value::Map(amounts) = &node.value else { return plain(node) };
        let value = |entry: &MappingEntry| match entry.key.as_str() {
            "memory" => bytes(&entry.value),
            "cpus" | "pids" => number_or_text(&entry.value),
            "devices" => each(&entry.value, |item| vec![device_request(item)]),
            _ => plain(&entry.value),
        };
        Json::Object(amounts.iter().map(|entry| (entry.key.clone(), value(entry))).collect())
    };
    Json::Object(entries.iter().map(|entry| (entry.key.clone(), amounts(&entry.value))).collect())
}

fn device_request(node: &YamlNode) -> Json {
    let mut out = plain(node);
    if let (Some(count), Some(out)) = (node.get("count"), out.as_object_mut()) {
        let all = count.as_text() == Some("all");
        out.insert("count".to_owned(), if all { (-1).into() } else { number_or_text(count) });
    }
    out
}

fn policy(node: &YamlNode) -> Json {
    let Value::Map(entries) = &node.value else { return plain(node) };
    let value = |entry: &MappingEntry| match entry.key.as_str() {
        "delay" | "monitor" | "window" => duration(&entry.value),
        "max_attempts" | "parallelism" | "max_failure_ratio" => number_or_text(&entry.value),
        _ => text(&entry.value),
    };
    Json::Object(entries.iter().map(|entry| (entry.key.clone(), value(entry))).collect())
}

fn build(node: &YamlNode, used: &mut Used) -> Json {
    if let Some(Value::List(secrets)) = node.get("secrets").map(|secrets| &secrets.value) {
        let names = secrets.iter().filter_map(|item| item.get("source").unwrap_or(item).as_text());
        used.extend(names.map(|name| ("secrets", name.to_owned())));
    }
    let Value::Map(entries) = &node.value else {
        return object([("context", text(node)), ("dockerfile", "Dockerfile".into())]);
    };
    let value = |entry: &MappingEntry| match entry.key.as_str() {
        "args" | "labels" => pairs(&entry.value, text_or_null),
        "no_cache" | "pull" | "privileged" => boolean(&entry.value).map_or(Json::Null, Json::from),
        "shm_size" => bytes(&entry.value),
        _ => plain(&entry.value),
    };
    let mut out: Map<String, Json> =
        entries.iter().filter(|e| !e.value.is_null()).map(|e| (e.key.clone(), value(e))).collect();
    if !out.contains_key("dockerfile_inline") {
        out.entry("dockerfile").or_insert_with(|| "Dockerfile".into());
    }
    out.into()
}
