//! Translates a router into entries of `routes` in jaco.yaml.

use jaco_model::model::Protocol;
use serde_json::{Value as Json, json};

use super::{
    labels::{TraefikConfig, TraefikObject, is_true, split_list},
    middleware::MiddlewareChain,
    rule,
};
use crate::{compose::SharedNamespace, report::cut};

/// A route as jaco.yaml would have it.
pub(super) struct TranslatedRoute {
    pub(super) entry: Json,
    pub(super) has_tls: bool,
    /// True if the router only sends plain HTTP on to HTTPS, which the ingress does by itself.
    pub(super) is_upgrade: bool,
}

impl TraefikConfig<'_> {
    /// Translates a router of the `protocol` http, tcp or udp. Returns the reason if routes cannot do what it does.
    pub(super) fn translate(
        &self,
        protocol: &str,
        name: &str,
        router: &TraefikObject<'_>,
    ) -> Result<Vec<TranslatedRoute>, String> {
        let option = |key: &str| router.options.get(key).copied();
        let is_known = |key: &str| {
            matches!(
                key,
                "rule"
                    | "rulesyntax"
                    | "entrypoints"
                    | "middlewares"
                    | "service"
                    | "priority"
                    | "tls"
                    | "tls.certresolver"
                    | "tls.passthrough"
            ) || key.starts_with("tls.domains")
                || key.starts_with("observability.")
        };
        if let Some(key) = router.options.keys().find(|key| !is_known(key)) {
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
            self.is_https("websecure").or_else(|_| self.is_https("web"))?;
        }
        let mut has_tls = option("tls").map_or_else(
            || router.options.keys().any(|key| key.starts_with("tls.")),
            |tls| tls.is_empty() || is_true(tls),
        );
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
            middlewares.extend(
                split_list(setting("middlewares").unwrap_or_default())
                    .filter(|_| protocol == "http"),
            );
        }
        middlewares.extend(split_list(option("middlewares").unwrap_or_default()));
        let mut target = self.find_target(protocol, name, router)?;
        if protocol != "http" {
            if !option("tls.passthrough").is_some_and(is_true) {
                return Err(
                    "only routers for HTTP and for TLS passthrough become routes".to_owned()
                );
            }
            target["tls"] = "passthrough".into();
        }
        let matches = rule::parse(option("rule").ok_or("it has no rule")?)?;
        let routes = matches.into_iter().map(|found| {
            let mut chain = MiddlewareChain::new(self, protocol, &found, target.clone());
            middlewares.iter().try_for_each(|name| chain.add(name))?;
            let has_tls = has_tls || (is_everywhere && chain.requires_https);
            Ok(TranslatedRoute {
                has_tls,
                is_upgrade: !has_tls && chain.requires_https,
                entry: chain.route,
            })
        });
        routes.collect()
    }

    /// Returns the keys of a route that say where a router's requests go.
    fn find_target(
        &self,
        protocol: &str,
        name: &str,
        router: &TraefikObject<'_>,
    ) -> Result<Json, String> {
        let kind = format!("{protocol}.services");
        let own: Vec<_> =
            self.list(&kind).filter(|(_, service)| service.owner == router.owner).collect();
        let balancer = match (router.options.get("service").copied(), &own[..]) {
            (None, []) => None,
            (None, [(_, only)]) => Some(*only),
            (reference, _) => Some(self.find(&kind, reference.unwrap_or(name))?),
        };
        let owner = balancer.map_or(router.owner, |balancer| balancer.owner);
        let draft = self.services[owner];
        let main = draft.joins.iter().find(|join| join.shared == SharedNamespace::Network);
        let published = draft
            .ports
            .iter()
            .chain(&draft.web_ports)
            .map(|(port, _)| (port.target, port.protocol));
        let ports =
            published.chain(draft.bound_ports.iter().map(|(port, _)| (port.target, port.protocol)));
        let exposed =
            draft.spec.expose.iter().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok());
        let lowest = ports
            .filter(|(_, protocol)| *protocol == Protocol::Tcp)
            .map(|(port, _)| port)
            .chain(exposed)
            .min();
        let mut route =
            json!({"service": main.map_or(owner.as_str(), |join| &join.service), "port": lowest});
        for (key, value) in balancer.into_iter().flat_map(|balancer| &balancer.options) {
            match (key.trim_start_matches("loadbalancer."), *value) {
                ("server.port", port) => route["port"] = port.into(),
                ("server.scheme", scheme @ ("http" | "h2c")) => route["protocol"] = scheme.into(),
                ("passhostheader", on) if is_true(on) => {}
                (key, value) if key.starts_with("sticky") => {
                    if value != "false" {
                        route["sticky"] = "cookie".into()
                    }
                }
                (key, _)
                    if key.starts_with("healthcheck.")
                        || key.starts_with("responseforwarding.") => {}
                _ => {
                    return Err(format!(
                        "`{}={}` of its service is not supported",
                        cut(key),
                        cut(value)
                    ));
                }
            }
        }
        match route["port"].is_null() {
            true => Err(format!(
                "its port is unknown without `expose` or the label `traefik.{kind}.{}.loadbalancer.server.port`",
                cut(name)
            )),
            false => Ok(route),
        }
    }
}
