//! Describes the containers that Compose would create for a set, as the engine's inspection does.
//!
//! Ports and the address of the authentication service are changed to point at the backends.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};

use super::options::OWN_ENTRY_POINT;
use crate::{
    backends::{AUTH_ORIGIN, Backends, find_ip},
    label_set::{ComposeService, LabelSet, PROJECT, PROXY, interpolate},
    rule,
};

/// Describes the containers of a set, and a container with a marker.
pub(super) fn describe_all(set: &LabelSet, marker: &str, backends: &Backends) -> Vec<Json> {
    let describe = |project: &str, name: &str, service: &ComposeService| {
        let mut ports = service.list_container_ports();
        rule::hide_udp_ports(&mut ports);
        let ports: Map<_, _> =
            ports.iter().map(|port| (replace_port(port, backends), Json::Null)).collect();

        json!({
            // No two sets share an ID, so Traefik cannot mix their containers.
            "Id": format!("{marker}-{project}-{name}"),
            "Name": format!("/{project}-{name}-1"),
            "State": {"Status": "running", "Running": true},
            "Config": {"Labels": resolve_labels(project, name, service, backends)},
            "NetworkSettings": {
                "Ports": ports,
                "Networks": {"proxy": {"IPAddress": find_ip(name)}},
            },
        })
    };

    let mut containers = vec![describe("marker", PROXY, &build_marker(marker))];
    for (name, service) in &set.file.services {
        containers.push(describe(PROJECT, name, service));
    }
    if let Some(proxy) = &set.outside_proxy {
        containers.push(describe("edge", PROXY, proxy));
    }
    containers
}

fn build_marker(marker: &str) -> ComposeService {
    let mut service = ComposeService { expose: vec!["80".to_owned()], ..ComposeService::default() };
    service.set_label("traefik.enable", "true");
    // The constraints of all sets admit this label.
    service.set_label("tier", "public");
    service.set_label("traefik.http.routers.marker.rule", "Host(`marker.invalid`)");
    service.set_label("traefik.http.routers.marker.entrypoints", OWN_ENTRY_POINT);
    service.set_label("traefik.http.routers.marker.tls.certresolver", marker);
    service
}

fn resolve_labels(
    project: &str,
    name: &str,
    service: &ComposeService,
    backends: &Backends,
) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    for (key, value) in &service.labels {
        labels.insert(key.clone(), resolve_value(key, interpolate(value), backends));
    }
    rule::hide_dashboard(&mut labels);

    labels.insert("com.docker.compose.project".to_owned(), project.to_owned());
    labels.insert("com.docker.compose.service".to_owned(), name.to_owned());
    labels
}

fn resolve_value(key: &str, value: String, backends: &Backends) -> String {
    let key = key.to_ascii_lowercase();
    if value.is_empty() {
        return value;
    }
    if key.ends_with(".server.port") {
        return replace_port(&value, backends);
    }

    // Traefik must not contact any other address.
    if key.ends_with(".address") || key.ends_with(".url") {
        let path = value.strip_prefix(AUTH_ORIGIN).expect("a URL of the authentication service");
        return format!("http://{}{path}", backends.find_address("auth", 9091));
    }
    value
}

/// Replaces the number at the start of a string such as `80` or `80/tcp`.
fn replace_port(port: &str, backends: &Backends) -> String {
    let digits = port.bytes().take_while(u8::is_ascii_digit).count();
    let (number, rest) = port.split_at(digits);
    format!("{}{rest}", backends.find_port(number.parse().expect("a port")))
}
