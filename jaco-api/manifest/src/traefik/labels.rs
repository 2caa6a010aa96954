//! Collects Traefik's configuration from a compose file: the labels of the services, and the options of Traefik itself.

use std::collections::BTreeMap;

use jaco_model::model::ServiceName;

use crate::{compose::ServiceDraft, report::cut};

/// The options of a router, a service or a middleware. Their names are in lower case.
pub(super) type LabelOptions<'a> = BTreeMap<String, &'a str>;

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
        for spec in
            services.values().filter(|draft| super::is_traefik(draft)).map(|draft| &draft.spec)
        {
            let variables = spec.environment.iter().filter_map(|(name, value)| {
                Some((name.strip_prefix("TRAEFIK_")?.replace('_', "."), value.as_deref()?))
            });
            let words = spec.command.as_deref().unwrap_or_default();
            let flags = words.iter().enumerate().filter_map(|(at, word)| {
                let flag = word.strip_prefix("--")?;
                flag.split_once('=')
                    .or_else(|| Some((flag, words.get(at + 1)?.as_str())))
                    .map(|(name, value)| (name.to_owned(), value))
            });
            config.settings.extend(
                variables
                    .chain(flags)
                    .map(|(name, value)| (name.to_ascii_lowercase(), value.to_ascii_lowercase())),
            );
        }
        for (owner, draft) in &services {
            let labels = draft.spec.labels.iter().chain(&draft.deploy.labels);
            let labels: LabelOptions<'a> = labels
                .filter_map(|(name, value)| {
                    Some((
                        name.to_ascii_lowercase().strip_prefix("traefik.")?.to_owned(),
                        value.trim(),
                    ))
                })
                .collect();
            if !labels
                .get("enable")
                .copied()
                .or(config.setting("providers.docker.exposedbydefault"))
                .is_none_or(is_true)
            {
                continue;
            }
            let mut own: BTreeMap<&str, LabelOptions<'a>> = BTreeMap::new();
            for (label, value) in &labels {
                if let Some((end, _)) = label.match_indices('.').nth(2) {
                    own.entry(&label[..end])
                        .or_default()
                        .insert(label[end + 1..].to_owned(), value);
                }
            }
            for (name, options) in own {
                config
                    .objects
                    .entry(name.to_owned())
                    .or_default()
                    .push(TraefikObject { owner, options });
            }
        }
        Self { services, ..config }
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
        match self.objects.get(&format!("{kind}.{name}")).map(Vec::as_slice) {
            Some([first, others @ ..])
                if others.iter().all(|other| other.options == first.options) =>
            {
                Ok(first)
            }
            Some(_) => Err(format!("`{}` has several definitions", cut(reference))),
            None => Err(format!("`{}` is not defined by the labels of this file", cut(reference))),
        }
    }

    /// Returns whether an entry point is port 443 rather than port 80. Fails for any other, because it may be private.
    pub(super) fn is_https(&self, entry_point: &str) -> Result<bool, String> {
        let address = self.setting(&format!("entrypoints.{entry_point}.address"));
        let port = match (address, entry_point) {
            (Some(address), _) => address
                .trim_start_matches("0.0.0.0")
                .trim_end_matches("/tcp")
                .strip_prefix(':')
                .and_then(|port| port.parse().ok()),
            (None, "web" | "http") => Some(80),
            (None, "websecure" | "web-secure" | "https") => Some(443),
            (None, _) => None,
        };
        // What counts is where Traefik's container publishes it.
        let published = match self
            .services
            .values()
            .find(|draft| super::is_traefik(draft) && draft.spec.network_mode.is_none())
        {
            Some(proxy) => proxy
                .web_ports
                .iter()
                .find(|(p, _)| Some(p.target) == port)
                .and_then(|(p, _)| p.published),
            None => port,
        };
        match published {
            Some(public @ (80 | 443)) => Ok(public == 443),
            _ => Err(format!(
                "the entry point `{}` is not known to be the public port 80 or 443",
                cut(entry_point)
            )),
        }
    }

    /// Lists the public entry points that Traefik's options define. A router that names none uses them all.
    pub(super) fn list_public_entry_points(&self) -> Vec<String> {
        let names = self
            .settings
            .keys()
            .filter_map(|name| name.strip_prefix("entrypoints.")?.strip_suffix(".address"));
        names.filter(|name| self.is_https(name).is_ok()).map(str::to_owned).collect()
    }
}

pub(super) fn is_true(value: &str) -> bool {
    ["true", "t", "1"].contains(&&*value.to_ascii_lowercase())
}

pub(super) fn split_list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}
