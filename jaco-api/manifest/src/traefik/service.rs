//! Finds the service and the port to which a router leads.

use jaco_model::model::{Protocol, ServiceName};

use super::{
    entry::RouteEntry,
    objects::{ObjectKind, ObjectOrigin, ObjectProvider, TraefikObject, TraefikProtocol},
    options::{Refusal, is_listed, is_section_on, is_true, translate_duration},
    proxy::is_traefik,
    router::Translator,
};
use crate::{
    compose::{ServiceDraft, SharedNamespace},
    report::cut,
};

/// The service that refuses every request. Routers that only redirect use it.
const NO_SERVICE: &str = "noop@internal";

/// The options of a service that make no difference here.
const IGNORED_OPTIONS: [&str; 8] = [
    "healthcheck.*",
    "passivehealthcheck.*",
    "responseforwarding.*",
    "server.preservepath",
    "server.weight",
    "sticky*",
    "strategy",
    "terminationdelay",
];

const RESPONSE_TIMEOUT: &str = "forwardingtimeouts.responseheadertimeout";

/// The options of a transport that are translated or make no difference. The mesh identifies each
/// container, so its certificate is not verified.
const TRANSPORT_OPTIONS: [&str; 6] = [
    "disablehttp2",
    "forwardingtimeouts.*",
    "insecureskipverify",
    "maxidleconnsperhost",
    "rootcas",
    "servername",
];

/// Returns whether a reference means Traefik's dashboard, its metrics or the like.
pub(super) fn is_dashboard(reference: &str) -> bool {
    reference.ends_with("@internal") && reference != NO_SERVICE
}

impl Translator<'_> {
    /// Returns the keys of a route that say where a router's requests go. Returns `None` if they
    /// go to nothing that will still run.
    pub(super) fn find_target(
        &self,
        protocol: TraefikProtocol,
        router: &TraefikObject,
    ) -> Result<Option<RouteEntry>, Refusal> {
        let Some(reference) = router.option("service") else {
            return Err("it has no `service`, and its container has several".to_owned());
        };
        if reference == NO_SERVICE {
            return Ok(None);
        }

        let kind = ObjectKind::Service(protocol);
        let service = self.objects.find(kind, reference, router.origin.provider())?;
        match &service.origin {
            ObjectOrigin::Labels(owner) if is_traefik(self.containers[owner].draft) => Ok(None),
            ObjectOrigin::Labels(owner) => self.translate_service(service, owner).map(Some),
            _ if self.belongs_to_proxy(router) => Ok(None),
            _ => Err(format!("its service `{}` is not a container", cut(reference))),
        }
    }

    pub(super) fn translate_service(
        &self,
        service: &TraefikObject,
        owner: &ServiceName,
    ) -> Result<RouteEntry, Refusal> {
        if self.objects.list_namesakes(service).len() > 1 {
            let name = cut(&service.name);
            return Err(format!("its service `{name}` belongs to several services of the file"));
        }

        let mut entry = RouteEntry::new();
        entry.keys["service"] = self.find_listener(owner).into();
        entry.keys["port"] = find_lowest_tcp_port(self.containers[owner].draft).into();
        entry.has_image_port = true;

        let mut timeout = self.proxy.settings.response_timeout.as_deref();
        for (key, value) in &service.options {
            let unsupported = || format!("`{key}={}` of its service is not supported", cut(value));
            match key.strip_prefix("loadbalancer.").ok_or_else(unsupported)? {
                "server.port" if value.is_empty() => {}
                "server.port" => {
                    entry.keys["port"] = value.parse::<u16>().map_err(|_| unsupported())?.into();
                    entry.has_image_port = false;
                }
                "server.scheme" if value == "http" => {}
                "server.scheme" if value == "https" || value == "h2c" => {
                    entry.keys["protocol"] = value.as_str().into();
                }
                "passhostheader" if is_true(value) => {}
                // A transport of its own replaces the default one.
                "serverstransport" => timeout = self.find_timeout(value)?,
                option if is_listed(&IGNORED_OPTIONS, option) => {}
                _ => return Err(unsupported()),
            }
        }

        if is_section_on(&service.options, "loadbalancer.sticky")?
            && service.option("loadbalancer.sticky.cookie") != Some("false")
        {
            entry.keys["sticky"] = "cookie".into();
        }
        // By default, Traefik waits for a response without a limit.
        let timeout = timeout.filter(|time| !["0", "0s"].contains(time));
        entry.keys["timeout"] = timeout.map_or("off".to_owned(), translate_duration).into();
        Ok(entry)
    }

    /// Returns the service in whose network a service listens: its own name, unless it is a
    /// sidecar.
    pub(super) fn find_listener<'s>(&'s self, service: &'s ServiceName) -> &'s str {
        let mut joins = self.containers[service].draft.joins.iter();
        let join = joins.find(|join| join.shared == SharedNamespace::Network);
        join.map_or(service.as_str(), |join| &join.service)
    }

    /// Returns the time for which a transport waits for a response, if it has a limit.
    fn find_timeout(&self, reference: &str) -> Result<Option<&str>, Refusal> {
        let kind = ObjectKind::ServersTransport;
        let transport = self.objects.find(kind, reference, ObjectProvider::Labels)?;
        let mut keys = transport.options.keys();
        if let Some(key) = keys.find(|key| !is_listed(&TRANSPORT_OPTIONS, key)) {
            let name = cut(reference);
            return Err(format!("`{}` of the transport `{name}` is not supported", cut(key)));
        }
        Ok(transport.option(RESPONSE_TIMEOUT))
    }
}

/// Returns the lowest port that the compose file gives a service.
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

    let exposed = draft.spec.expose.iter().filter_map(|range| {
        let first = range.strip_suffix("/tcp")?.split('-').next()?;
        first.parse::<u16>().ok()
    });
    ports.into_iter().chain(exposed).min()
}
