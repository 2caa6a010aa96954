//! Handles the services that bring their own proxy: those on ports 80 and 443, and those that watch
//! the engine.

use jaco_model::model::{
    NetworkSpec, Password, RouteDefinition, RouteOptions, ServiceName, TlsMode, TlsPassthrough,
};

use super::Merge;
use crate::{compose::ServiceDraft, privilege::reaches_engine, traefik};

impl Merge<'_, '_, '_> {
    /// Gives the domains that no route claims to the services that publish port 80 or 443, because
    /// the ingress has these ports on every node. Skips services with routes.
    pub(super) fn web_ports(&mut self, routes: &mut Vec<RouteDefinition<Password>>) {
        let compose = self.compose;
        let routed = self.jaco.list_routed_services();
        let candidates = compose.services.iter().filter(|(name, _)| {
            self.enabled.contains(name.as_str()) && !routed.contains(name.as_str())
        });
        let mut ports: Vec<_> = candidates
            .flat_map(|(name, draft)| {
                draft.web_ports.iter().map(move |(port, mark)| (name, draft, port, *mark))
            })
            .collect();

        // Each port goes to the first service that publishes it, and port 80 is handled before 443.
        ports.sort_by_key(|(_, _, port, _)| port.published);
        ports.dedup_by_key(|(_, _, port, _)| port.published);

        let mut messages = Vec::new();
        let mut hints = Vec::new();
        for &(name, draft, port, _) in &ports {
            let target = port.target;
            let is_tls = port.published == Some(443);
            let present =
                routes.iter().position(|route| route.domain.is_empty() && route.path == "/");
            if present.is_none() {
                routes.push(
                    RouteDefinition::new("", "/", name.clone(), target).with_tls(TlsMode::Off),
                );
            }
            let at = present.unwrap_or(routes.len() - 1);
            let RouteDefinition { tls, options, .. } = &mut routes[at];

            let message = if is_tls && *tls == TlsMode::Off && *options == RouteOptions::default() {
                options.passthrough = Some(TlsPassthrough {
                    service: name.clone(),
                    port: target,
                    proxy_protocol: port.proxy_protocol,
                    redirects_http: present.is_none(),
                });

                format!(
                    "TLS connections for domains without a route are passed through to `{name}`, \
                     port {target}"
                )
            } else if present.is_none() {
                format!(
                    "the ingress answers on port 80 of every node: \
                     requests for any domain go to `{name}`, port {target}"
                )
            } else {
                format!(
                    "port {} belongs to the ingress, \
                     and another route already matches every domain",
                    port.published.unwrap_or_default()
                )
            };

            let hint = if traefik::is_traefik(draft) {
                "`routes_from_labels: traefik` in jaco.yaml lets the ingress replace this proxy"
                    .to_owned()
            } else if is_tls {
                "on port 443 it sees a node as the client, unless the port has \
                 `x-jaco-proxy-protocol`"
                    .to_owned()
            } else {
                format!(
                    "name the domain in jaco.yaml: \
                     `routes: [{{domain: shop.example, service: {name}, port: {target}}}]`"
                )
            };
            messages.push(message);
            hints.push(hint);
        }

        // Both ports usually belong to one proxy, so they share a warning.
        hints.dedup();
        if let Some((name, _, _, mark)) = ports.first()
            && compose.preview.is_none()
        {
            self.report.within(&format!("services.{name}.ports"), |report| {
                report.warn(*mark, messages.join("; "), Some(hints.join("; ")))
            });
        }
    }

    /// Warns that a service with the engine's socket does not find what it would under Compose.
    pub(super) fn warn_about_engine_names(
        &mut self,
        name: &ServiceName,
        draft: &ServiceDraft,
        path: &str,
    ) {
        let Some(socket) = draft.mounts.iter().find(|mount| reaches_engine(&mount.mount.source))
        else {
            return;
        };

        let named = self
            .compose
            .networks
            .iter()
            .find_map(|(key, (spec, _))| Some((spec.shared_name()?.to_string(), key.clone())));
        let (usual, key) = named.unwrap_or_else(|| {
            (
                format!("{}_default", self.deployment),
                jaco_model::model::NetworkName::default_network(),
            )
        });

        let message = format!(
            "`{name}` sees only its own node's engine, where containers and networks have other \
             names: starting a container on `{usual}` fails"
        );
        let hint = format!(
            "there, that network is `{}`",
            NetworkSpec::engine_name(&self.deployment, &key)
        );
        self.report.within(path, |report| {
            report.once("engine names".to_owned(), socket.mark, |report| {
                report.warn(socket.mark, message, Some(hint))
            })
        });
    }
}
