//! Traefik's entry points: which of them are the public ports 80 and 443, and what they add to
//! their routers.

use std::collections::BTreeMap;

use crate::{
    compose::{ServiceDraft, SharedNamespace},
    report::cut,
    traefik::options::{
        Options, Refusal, WrittenOption, is_listed, is_section_on, is_true, split_complete,
    },
};

/// The options of an entry point that are translated, or change nobody's access.
const KNOWN_OPTIONS: [&str; 21] = [
    "address",
    "allowacmebypass",
    "asdefault",
    "forwardedheaders.*",
    "http.encodequerysemicolons",
    "http.maxheaderbytes",
    "http.middlewares",
    "http.redirections.entrypoint.*",
    "http.sanitizepath",
    "http.tls",
    "http.tls.certresolver",
    "http.tls.domains*",
    "http.tls.options",
    "http.underscoreheadersstrategy",
    "http2*",
    "http3*",
    "observability.*",
    "proxyprotocol*",
    "reuseport",
    "transport.*",
    "udp.*",
];

/// The usual names of entry points, without hyphens and underscores.
const HTTP_NAMES: [&str; 6] = ["web", "http", "insecure", "webinsecure", "http80", "port80"];
const HTTPS_NAMES: [&str; 6] = ["websecure", "https", "secure", "secureweb", "https443", "port443"];

/// The entry point of Traefik's dashboard, which no router gets by default.
const INTERNAL_NAME: &str = "traefik";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::traefik) enum WebPort {
    Http,
    Https,
}

#[derive(Debug, Clone, Default)]
pub(in crate::traefik) struct EntryPoint {
    pub(in crate::traefik) name: String,
    /// `None` unless everybody reaches it at port 80 or 443.
    pub(in crate::traefik) port: Option<WebPort>,
    /// False if only its name is known.
    pub(in crate::traefik) is_known: bool,
    options: Options,
}

impl EntryPoint {
    /// Returns the entry point of a Traefik whose options are unknown, going by its name.
    pub(in crate::traefik) fn guess(name: &str) -> Self {
        let words = name.split(['-', '_']).map(str::to_ascii_lowercase);
        let simple: String = words.filter(|word| word != "public" && word != "external").collect();
        let port = if HTTP_NAMES.contains(&simple.as_str()) {
            Some(WebPort::Http)
        } else if HTTPS_NAMES.contains(&simple.as_str()) {
            Some(WebPort::Https)
        } else {
            None
        };
        Self { name: name.to_owned(), port, ..Self::default() }
    }

    /// Checks that all its options are understood.
    pub(in crate::traefik) fn check(&self) -> Result<(), Refusal> {
        // To allow a character is harmless, and to refuse one is a guard.
        let is_known = |key: &str, value: &str| {
            is_listed(&KNOWN_OPTIONS, key)
                || (key.starts_with("http.encodedcharacters.") && is_true(value))
        };
        let unknown = self.options.iter().find(|(key, value)| !is_known(key, value));
        if let Some((key, _)) = unknown {
            return Err(self.explain(&format!("`{}` is not supported", cut(key))));
        }

        if self.port == Some(WebPort::Https) && self.find_redirect_priority().is_some() {
            return Err(self.explain("a redirection from port 443 is not supported"));
        }
        Ok(())
    }

    fn explain(&self, reason: &str) -> Refusal {
        format!("at the entry point `{}`, {reason}", cut(&self.name))
    }

    pub(in crate::traefik) fn has_tls(&self) -> Result<bool, Refusal> {
        is_section_on(&self.options, "http.tls").map_err(|reason| self.explain(&reason))
    }

    pub(in crate::traefik) fn tls_options(&self) -> Option<&str> {
        self.options.get("http.tls.options").map(String::as_str)
    }

    /// Lists the middlewares that run before each router's own.
    pub(in crate::traefik) fn list_middlewares(&self) -> Result<Vec<&str>, Refusal> {
        let Some(list) = self.options.get("http.middlewares") else { return Ok(Vec::new()) };
        split_complete("http.middlewares", list).map_err(|reason| self.explain(&reason))
    }

    /// Returns the priority with which it redirects requests instead of routing them, if it does.
    pub(in crate::traefik) fn find_redirect_priority(&self) -> Option<i64> {
        let mut keys = self.options.keys();
        if !keys.any(|key| key.starts_with("http.redirections.")) {
            return None;
        }
        let priority = self.options.get("http.redirections.entrypoint.priority");
        Some(priority.and_then(|number| number.parse().ok()).unwrap_or(i64::MAX))
    }

    /// Returns its TCP port if it listens on all addresses.
    fn find_listening_port(&self) -> Option<u16> {
        let address = self.options.get("address")?.to_ascii_lowercase();
        let (host, port) = address.trim_end_matches("/tcp").rsplit_once(':')?;
        if !["", "0.0.0.0", "[::]"].contains(&host) {
            return None;
        }
        port.parse().ok()
    }
}

/// Reads the entry points from Traefik's options. `proxy` is its service, if it is in this file.
pub(super) fn read(options: &[WrittenOption], proxy: Option<&ServiceDraft>) -> Vec<EntryPoint> {
    let mut named = BTreeMap::new();
    for option in options.iter().filter(|option| option.section() == "entrypoints") {
        let mut parts = option.key.splitn(3, '.').skip(1);
        let Some(name) = parts.next() else { continue };
        let entry_point = named.entry(name.to_ascii_lowercase()).or_insert_with(|| EntryPoint {
            name: name.to_owned(),
            is_known: true,
            ..EntryPoint::default()
        });
        if let Some(key) = parts.next() {
            entry_point.options.insert(key.to_ascii_lowercase(), option.value.clone());
        }
    }

    let mut entry_points: Vec<_> = named.into_values().collect();
    for entry_point in &mut entry_points {
        let port = entry_point.find_listening_port();
        entry_point.port = match port.and_then(|port| find_public_port(port, proxy)) {
            Some(80) => Some(WebPort::Http),
            Some(443) => Some(WebPort::Https),
            _ => None,
        };
    }
    entry_points
}

/// Returns the port of the host at which everybody reaches a port of Traefik.
fn find_public_port(port: u16, proxy: Option<&ServiceDraft>) -> Option<u16> {
    let Some(proxy) = proxy else { return Some(port) };

    // Traefik is then usually behind a VPN.
    if proxy.joins.iter().any(|join| join.shared == SharedNamespace::Network) {
        return None;
    }
    if publishes_nothing(proxy) {
        return Some(port);
    }
    let (mapping, _) = proxy.web_ports.iter().find(|(mapping, _)| mapping.target == port)?;
    mapping.published
}

/// Returns whether Traefik has no `ports`: it uses the host's network, or another file adds them.
pub(super) fn publishes_nothing(proxy: &ServiceDraft) -> bool {
    proxy.ports.is_empty() && proxy.web_ports.is_empty() && proxy.bound_ports.is_empty()
}

/// Lists the entry points of a router that names none.
pub(super) fn list_defaults(all: &[EntryPoint]) -> Vec<&EntryPoint> {
    let is_default =
        |point: &&EntryPoint| point.options.get("asdefault").is_some_and(|v| is_true(v));
    let chosen: Vec<_> = all.iter().filter(is_default).collect();
    if !chosen.is_empty() {
        return chosen;
    }
    all.iter().filter(|point| point.name != INTERNAL_NAME).collect()
}
