//! Translates a router into entries of `routes` in jaco.yaml.

use jaco_model::model::Protocol;
use serde_json::{Value as Json, json};

use super::{
    labels::{TraefikConfig, TraefikObject, TraefikProtocol, is_true, split_list},
    middleware::MiddlewareChain,
    rule,
};
use crate::{
    compose::{ServiceDraft, SharedNamespace},
    report::cut,
};

/// The options of a router that are translated, or make no difference here.
const KNOWN_OPTIONS: [&str; 9] = [
    "rule",
    "rulesyntax",
    "entrypoints",
    "middlewares",
    "service",
    "priority",
    "tls",
    "tls.certresolver",
    "tls.passthrough",
];
const KNOWN_PREFIXES: [&str; 2] = ["tls.domains", "observability."];

/// A route as jaco.yaml would have it.
pub(super) struct TranslatedRoute {
    pub(super) entry: Json,
    pub(super) has_tls: bool,
    /// True if the router only sends plain HTTP on to HTTPS, which the ingress does by itself.
    pub(super) is_upgrade: bool,
}

impl TraefikConfig<'_> {
    /// Translates a router. Returns the reason if routes cannot do what it does.
    pub(super) fn translate(
        &self,
        protocol: TraefikProtocol,
        name: &str,
        router: &TraefikObject<'_>,
    ) -> Result<Vec<TranslatedRoute>, String> {
        let option = |key: &str| router.options.get(key).copied();
        if let Some(key) = router.options.keys().find(|key| !is_known_option(key)) {
            return Err(format!("its option `{}` is not supported", cut(key)));
        }

        let mut entry_points: Vec<_> = split_list(option("entrypoints").unwrap_or_default())
            .map(str::to_ascii_lowercase)
            .collect();
        let is_everywhere = entry_points.is_empty();
        if is_everywhere {
            entry_points = self.list_public_entry_points();
        }
        if entry_points.is_empty() {
            // The settings show no public entry point, so one with a usual name must be public.
            self.is_https("websecure").or_else(|_| self.is_https("web"))?;
        }

        let mut has_tls = match option("tls") {
            Some(tls) => tls.is_empty() || is_true(tls),
            None => router.options.keys().any(|key| key.starts_with("tls.")),
        };

        // The middlewares of the entry points come before the router's own.
        let mut middlewares = Vec::new();
        for entry_point in &entry_points {
            has_tls |= self.is_https(entry_point)?;
            let setting = |key| self.setting(&format!("entrypoints.{entry_point}.http.{key}"));
            if setting("tls.options").is_some() {
                return Err(format!(
                    "the TLS options of the entry point `{}` are unknown",
                    cut(entry_point)
                ));
            }
            if protocol == TraefikProtocol::Http {
                middlewares.extend(split_list(setting("middlewares").unwrap_or_default()));
            }
        }
        middlewares.extend(split_list(option("middlewares").unwrap_or_default()));

        let mut target = self.find_target(protocol, name, router)?;
        if protocol != TraefikProtocol::Http {
            if !option("tls.passthrough").is_some_and(is_true) {
                return Err(
                    "only routers for HTTP and for TLS passthrough become routes".to_owned()
                );
            }
            target["tls"] = "passthrough".into();
        }

        let rule = option("rule").ok_or("it has no rule")?;
        let mut routes = Vec::new();
        for alternative in rule::parse(rule)? {
            let mut chain = MiddlewareChain::new(self, protocol, &alternative, target.clone());
            for middleware in &middlewares {
                chain.add(middleware)?;
            }

            // A router on all entry points also serves the requests that it redirects to HTTPS.
            let has_tls = has_tls || (is_everywhere && chain.requires_https);
            let is_upgrade = !has_tls && chain.requires_https;
            routes.push(TranslatedRoute { entry: chain.route, has_tls, is_upgrade });
        }
        Ok(routes)
    }

    /// Returns the keys of a route that say where a router's requests go.
    fn find_target(
        &self,
        protocol: TraefikProtocol,
        name: &str,
        router: &TraefikObject<'_>,
    ) -> Result<Json, String> {
        let kind = format!("{protocol}.services");
        let own: Vec<_> =
            self.list(&kind).filter(|(_, service)| service.owner == router.owner).collect();
        let balancer = match (router.options.get("service").copied(), &own[..]) {
            (Some(reference), _) => Some(self.find(&kind, reference)?),
            (None, []) => None,
            (None, [(_, only)]) => Some(*only),
            // Among several, the one with the router's name applies.
            (None, _) => Some(self.find(&kind, name)?),
        };

        // A sidecar listens in the network of its main service.
        let owner = balancer.map_or(router.owner, |balancer| balancer.owner);
        let draft = self.services[owner];
        let join = draft.joins.iter().find(|join| join.shared == SharedNamespace::Network);
        let service = join.map_or(owner.as_str(), |join| &join.service);

        let mut route = json!({"service": service, "port": find_lowest_tcp_port(draft)});
        if let Some(balancer) = balancer {
            for (key, value) in &balancer.options {
                apply_balancer_option(&mut route, key, value)?;
            }
        }

        if route["port"].is_null() {
            return Err(format!(
                "its port is unknown without `expose` or the label \
         `traefik.{kind}.{}.loadbalancer.server.port`",
                cut(name)
            ));
        }
        Ok(route)
    }
}

fn is_known_option(key: &str) -> bool {
    KNOWN_OPTIONS.contains(&key) || KNOWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Returns the port that a route uses if the labels name none.
fn find_lowest_tcp_port(draft: &ServiceDraft) -> Option<u16> {
    let mut ports = Vec::new();
    for (port, _) in draft.ports.iter().chain(&draft.web_ports) {
        if port.protocol == Protocol::Tcp {
            ports.push(port.target);
        }
    }
    for (port, _) in &draft.bound_ports {
        if port.protocol == Protocol::Tcp {
            ports.push(port.target);
        }
    }

    let exposed =
        draft.spec.expose.iter().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok());
    ports.into_iter().chain(exposed).min()
}

/// Translates an option of one of Traefik's services into keys of a route.
fn apply_balancer_option(route: &mut Json, key: &str, value: &str) -> Result<(), String> {
    match key.trim_start_matches("loadbalancer.") {
        "server.port" => route["port"] = value.into(),
        "server.scheme" if matches!(value, "http" | "h2c") => route["protocol"] = value.into(),
        "passhostheader" if is_true(value) => {}
        option if option.starts_with("sticky") => {
            if value != "false" {
                route["sticky"] = "cookie".into();
            }
        }
        option if option.starts_with("healthcheck.") => {}
        option if option.starts_with("responseforwarding.") => {}
        _ => return Err(format!("`{}={}` of its service is not supported", cut(key), cut(value))),
    }
    Ok(())
}
