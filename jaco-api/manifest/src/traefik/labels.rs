//! Collects Traefik's configuration from a compose file: the labels of the services, and the
//! options of Traefik itself.

use std::{collections::BTreeMap, fmt};

use jaco_model::model::ServiceName;

use crate::{compose::ServiceDraft, report::cut};

/// The options of a router, a service or a middleware. Their names are in lower case.
pub(super) type LabelOptions<'a> = BTreeMap<String, &'a str>;

/// The first part of the name of a router, a service or a middleware.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TraefikProtocol {
    Http,
    Tcp,
    Udp,
}

impl fmt::Display for TraefikProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Http => "http",
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        })
    }
}

/// A router, a service or a middleware, with the compose service whose labels define it.
pub(super) struct TraefikObject<'a> {
    pub(super) owner: &'a ServiceName,
    pub(super) options: LabelOptions<'a>,
}

#[derive(Default)]
pub(super) struct TraefikConfig<'a> {
    /// By names such as `http.routers.web`. Several containers may define the same one.
    objects: BTreeMap<String, Vec<TraefikObject<'a>>>,
    /// The options of Traefik in lower case, such as `entrypoints.web.address`.
    settings: BTreeMap<String, String>,
    pub(super) services: BTreeMap<&'a ServiceName, &'a ServiceDraft>,
}

impl<'a> TraefikConfig<'a> {
    pub(super) fn new(services: BTreeMap<&'a ServiceName, &'a ServiceDraft>) -> Self {
        let mut config = Self::default();

        // The settings come first, because they decide whose labels apply.
        for draft in services.values() {
            if super::is_traefik(draft) {
                config.read_settings(draft);
            }
        }
        for (owner, draft) in &services {
            config.read_labels(owner, draft);
        }

        Self { services, ..config }
    }

    /// Reads the options of Traefik from its environment and its command. A flag replaces a
    /// variable.
    fn read_settings(&mut self, traefik: &ServiceDraft) {
        let mut set = |name: &str, value: &str| {
            self.settings.insert(name.to_ascii_lowercase(), value.to_ascii_lowercase());
        };

        for (name, value) in &traefik.spec.environment {
            if let Some(name) = name.strip_prefix("TRAEFIK_")
                && let Some(value) = value
            {
                set(&name.replace('_', "."), value);
            }
        }

        let words = traefik.spec.command.as_deref().unwrap_or_default();
        for (position, word) in words.iter().enumerate() {
            let Some(flag) = word.strip_prefix("--") else { continue };
            if let Some((name, value)) = flag.split_once('=') {
                set(name, value);
            } else if let Some(value) = words.get(position + 1) {
                set(flag, value);
            }
        }
    }

    /// Adds the objects that the labels of a service define, unless Traefik would ignore the
    /// service.
    fn read_labels(&mut self, owner: &'a ServiceName, draft: &'a ServiceDraft) {
        let mut labels = LabelOptions::new();
        for (name, value) in draft.spec.labels.iter().chain(&draft.deploy.labels) {
            if let Some(name) = name.to_ascii_lowercase().strip_prefix("traefik.") {
                labels.insert(name.to_owned(), value.trim());
            }
        }

        let by_default = self.setting("providers.docker.exposedbydefault");
        let is_enabled = labels.get("enable").copied().or(by_default).is_none_or(is_true);
        if !is_enabled {
            return;
        }

        // The third dot separates the object from its option: `http.routers.web` and
        // `tls.certresolver`.
        let mut objects: BTreeMap<&str, LabelOptions<'a>> = BTreeMap::new();
        for (label, value) in &labels {
            if let Some((dot, _)) = label.match_indices('.').nth(2) {
                let options = objects.entry(&label[..dot]).or_default();
                options.insert(label[dot + 1..].to_owned(), value);
            }
        }

        for (name, options) in objects {
            let definitions = self.objects.entry(name.to_owned()).or_default();
            definitions.push(TraefikObject { owner, options });
        }
    }

    pub(super) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    /// Lists the objects of a kind, such as `http.routers`, with their names.
    pub(super) fn list(&self, kind: &str) -> impl Iterator<Item = (&str, &TraefikObject<'a>)> {
        let prefix = format!("{kind}.");
        let named = self
            .objects
            .range(prefix.clone()..)
            .map_while(move |(name, all)| Some((name.strip_prefix(&prefix)?, all)));
        named.flat_map(|(name, all)| all.iter().map(move |object| (name, object)))
    }

    /// Returns the object that a router refers to.
    pub(super) fn find(&self, kind: &str, reference: &str) -> Result<&TraefikObject<'a>, String> {
        let name = reference.to_ascii_lowercase();
        let name = name.trim_end_matches("@docker").trim_end_matches("@swarm");
        let definitions = self.objects.get(&format!("{kind}.{name}"));
        let Some([first, others @ ..]) = definitions.map(Vec::as_slice) else {
            return Err(format!("`{}` is not defined by the labels of this file", cut(reference)));
        };

        if others.iter().any(|other| other.options != first.options) {
            return Err(format!("`{}` has several definitions", cut(reference)));
        }
        Ok(first)
    }

    /// Returns whether an entry point is port 443 rather than port 80. Fails for any other, because
    /// it may be private.
    pub(super) fn is_https(&self, entry_point: &str) -> Result<bool, String> {
        match self.find_public_port(entry_point) {
            Some(80) => Ok(false),
            Some(443) => Ok(true),
            _ => Err(format!(
                "the entry point `{}` is not known to be the public port 80 or 443",
                cut(entry_point)
            )),
        }
    }

    /// Returns the port of the host at which clients reach an entry point.
    fn find_public_port(&self, entry_point: &str) -> Option<u16> {
        let port = self.find_listening_port(entry_point)?;

        // If Traefik is in another file or has a `network_mode`, no mapping of ports is known.
        let mut services = self.services.values();
        let proxy =
            services.find(|draft| super::is_traefik(draft) && draft.spec.network_mode.is_none());
        let Some(proxy) = proxy else { return Some(port) };

        let (mapping, _) = proxy.web_ports.iter().find(|(mapping, _)| mapping.target == port)?;
        mapping.published
    }

    /// Returns the port of an entry point that listens on all addresses. Without a setting, it goes
    /// by the usual names.
    fn find_listening_port(&self, entry_point: &str) -> Option<u16> {
        let Some(address) = self.setting(&format!("entrypoints.{entry_point}.address")) else {
            return match entry_point {
                "web" | "http" => Some(80),
                "websecure" | "web-secure" | "https" => Some(443),
                _ => None,
            };
        };

        let port =
            address.trim_start_matches("0.0.0.0").trim_end_matches("/tcp").strip_prefix(':')?;
        port.parse().ok()
    }

    /// Lists the public entry points that Traefik's options define. A router that names none uses
    /// them all.
    pub(super) fn list_public_entry_points(&self) -> Vec<String> {
        let names = self
            .settings
            .keys()
            .filter_map(|name| name.strip_prefix("entrypoints.")?.strip_suffix(".address"));
        names.filter(|name| self.is_https(name).is_ok()).map(str::to_owned).collect()
    }
}

pub(super) fn is_true(value: &str) -> bool {
    matches!(value.to_ascii_lowercase().as_str(), "true" | "t" | "1")
}

pub(super) fn split_list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}
