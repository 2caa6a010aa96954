//! Interprets the options with which Traefik starts. Each is understood, known to be harmless, or
//! refused.

use std::borrow::Cow;

use super::entry_points::{self, EntryPoint};
use crate::{
    compose::ServiceDraft,
    report::cut,
    traefik::{
        expression::{self, Expression},
        options::{Refusal, WrittenOption, is_listed, is_true, parse_switch, split_complete},
        rule::RuleSyntax,
    },
};

/// Each router is compared with all entry points.
const MAX_ENTRY_POINTS: usize = 100;

/// The options that change neither who reaches a service nor which one.
const HARMLESS_OPTIONS: [&str; 22] = [
    "accesslog*",
    "api*",
    "certificatesresolvers.*",
    "configfile",
    "experimental.*",
    "global.*",
    "log*",
    "metrics*",
    "ocsp*",
    "pilot.*",
    "ping*",
    "providers.file.debugloggeneratedtemplate",
    "providers.file.watch",
    "providers.providersthrottleduration",
    "serverstransport.forwardingtimeouts.dialtimeout",
    "serverstransport.forwardingtimeouts.idleconntimeout",
    "serverstransport.insecureskipverify",
    "serverstransport.maxidleconnsperhost",
    "serverstransport.rootcas",
    "spiffe.*",
    "tcpserverstransport.*",
    "tracing*",
];

/// The same among the options of the providers `docker` and `swarm`.
const HARMLESS_PROVIDER_OPTIONS: [&str; 11] = [
    "allowemptyservices",
    "endpoint",
    "httpclienttimeout",
    "network",
    "password",
    "refreshseconds",
    "swarmmoderefreshseconds",
    "tls.*",
    "usebindportip",
    "username",
    "watch",
];

/// The provider with which Traefik reads labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::traefik) enum LabelProvider {
    Docker,
    Swarm,
}

impl LabelProvider {
    pub(in crate::traefik) const fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Swarm => "swarm",
        }
    }

    /// Returns the attribute of a service that it reads.
    pub(in crate::traefik) const fn attribute(self) -> &'static str {
        match self {
            Self::Docker => "labels",
            Self::Swarm => "deploy.labels",
        }
    }
}

/// What is known about the Traefik that serves the labels. By default, that is nothing.
#[derive(Debug, Default)]
pub(in crate::traefik) struct ProxySettings {
    /// Empty if they are unknown.
    pub(in crate::traefik) entry_points: Vec<EntryPoint>,
    /// `None` if it is unknown, or if Traefik has both.
    pub(in crate::traefik) provider: Option<LabelProvider>,
    /// The name after the `@` of the objects in labels, if it is known.
    pub(in crate::traefik) provider_suffix: Option<&'static str>,
    pub(in crate::traefik) is_exposed_by_default: Option<bool>,
    pub(in crate::traefik) constraints: Option<Expression>,
    pub(in crate::traefik) default_rule: Option<String>,
    pub(in crate::traefik) rule_syntax: Option<RuleSyntax>,
    pub(in crate::traefik) response_timeout: Option<String>,
    /// The files and directories of its provider `file`.
    pub(super) dynamic_paths: Vec<String>,
}

impl ProxySettings {
    /// Reads the options of a Traefik. `proxy` is its service, if it is in this file.
    pub(in crate::traefik) fn read(
        options: &[WrittenOption],
        proxy: Option<&ServiceDraft>,
    ) -> Result<Self, Refusal> {
        let entry_points = entry_points::read(options, proxy);
        if entry_points.len() > MAX_ENTRY_POINTS {
            return Err(format!("it has more than {MAX_ENTRY_POINTS} entry points"));
        }

        let mut settings = Self { entry_points, ..Self::default() };
        let mut providers = ProviderOptions::default();
        for option in options.iter().filter(|option| !is_harmless(option)) {
            let key = option.key.to_ascii_lowercase();
            let value = option.value.as_str();
            match key.as_str() {
                _ if key.starts_with("entrypoints.") => {}
                "core.defaultrulesyntax" => settings.rule_syntax = Some(RuleSyntax::parse(value)?),
                "providers.file.filename" | "providers.file.directory" => {
                    settings.dynamic_paths.push(value.to_owned());
                }
                "serverstransport.forwardingtimeouts.responseheadertimeout" => {
                    settings.response_timeout = Some(value.to_owned());
                }
                _ => providers
                    .add(&key, value)
                    .map_err(|reason| format!("its option `{}` {reason}", cut(&option.key)))?,
            }
        }

        providers.store(options, &mut settings);
        Ok(settings)
    }

    /// Lists the public entry points of a router, given its option `entrypoints`.
    pub(in crate::traefik) fn choose_entry_points(
        &self,
        names: Option<&str>,
    ) -> Result<Vec<Cow<'_, EntryPoint>>, Refusal> {
        let mut chosen = Vec::new();
        match names {
            None if self.entry_points.is_empty() => {
                chosen.extend(["web", "websecure"].map(|name| Cow::Owned(EntryPoint::guess(name))));
            }
            None => {
                let defaults = entry_points::list_defaults(&self.entry_points);
                chosen.extend(defaults.into_iter().map(Cow::Borrowed));
            }
            Some(names) => {
                for name in split_complete("entrypoints", names)? {
                    chosen.push(self.find_entry_point(name)?);
                }
            }
        }

        let first = chosen.first().map_or(String::new(), |point| point.name.clone());
        chosen.retain(|point| point.port.is_some());
        if chosen.is_empty() {
            return Err(describe_private(&first));
        }
        // A name that is repeated must not multiply the work.
        chosen.sort_by(|a, b| a.name.cmp(&b.name));
        chosen.dedup_by(|a, b| a.name == b.name || (!a.is_known && a.port == b.port));
        Ok(chosen)
    }

    fn find_entry_point(&self, name: &str) -> Result<Cow<'_, EntryPoint>, Refusal> {
        if self.entry_points.is_empty() {
            let guessed = EntryPoint::guess(name);
            return match guessed.port {
                Some(_) => Ok(Cow::Owned(guessed)),
                None => Err(describe_private(name)),
            };
        }

        let found = self.entry_points.iter().find(|point| point.name == name);
        found
            .map(Cow::Borrowed)
            .ok_or_else(|| format!("Traefik has no entry point `{}`", cut(name)))
    }
}

fn describe_private(entry_point: &str) -> Refusal {
    format!("the entry point `{}` is not known to be the public port 80 or 443", cut(entry_point))
}

/// Returns whether an option changes neither who reaches a service nor which one.
pub(in crate::traefik) fn is_harmless(option: &WrittenOption) -> bool {
    let key = option.key.to_ascii_lowercase();
    let of_provider = split_provider(&key).map(|(_, option)| option);
    is_listed(&HARMLESS_OPTIONS, &key)
        || of_provider.is_some_and(|option| is_listed(&HARMLESS_PROVIDER_OPTIONS, option))
}

/// Splits a key such as `providers.docker.constraints`. The rest is empty for the provider itself.
fn split_provider(key: &str) -> Option<(LabelProvider, &str)> {
    let rest = key.strip_prefix("providers.")?;
    let (name, option) = rest.split_once('.').unwrap_or((rest, ""));
    let mut providers = [LabelProvider::Docker, LabelProvider::Swarm].into_iter();
    Some((providers.find(|provider| provider.name() == name)?, option))
}

/// The options of the providers `docker` and `swarm`. If Traefik has both, the stricter apply.
#[derive(Default)]
struct ProviderOptions {
    hides_by_default: bool,
    /// Traefik 2 reads the labels of Swarm with its provider `docker`.
    is_swarm_mode: bool,
    constraints: Vec<Expression>,
    default_rule: Option<String>,
}

impl ProviderOptions {
    fn add(&mut self, key: &str, value: &str) -> Result<(), Refusal> {
        match split_provider(key).map(|(_, option)| option) {
            Some("") if value.is_empty() || is_true(value) => {}
            Some("") => return Err("turns the labels off".to_owned()),
            Some("exposedbydefault") => {
                self.hides_by_default |= !parse_switch(value).ok_or("must be `true` or `false`")?;
            }
            Some("swarmmode") => self.is_swarm_mode = is_true(value),
            Some("constraints") if value.is_empty() => {
                return Err("is empty, perhaps because a variable is not set".to_owned());
            }
            Some("constraints") => self.constraints.push(expression::parse(value)?),
            Some("defaultrule") => self.default_rule = Some(value.to_owned()),
            _ => return Err("is not supported".to_owned()),
        }
        Ok(())
    }

    fn store(self, all: &[WrittenOption], settings: &mut ProxySettings) {
        let has = |wanted| {
            let mut keys = all.iter().map(|option| option.key.to_ascii_lowercase());
            keys.any(|key| split_provider(&key).is_some_and(|(provider, _)| provider == wanted))
        };
        let has_docker = has(LabelProvider::Docker);
        let has_swarm = has(LabelProvider::Swarm);
        if !has_docker && !has_swarm {
            return;
        }

        if has_docker != has_swarm {
            let named = if has_swarm { LabelProvider::Swarm } else { LabelProvider::Docker };
            settings.provider_suffix = Some(named.name());
            settings.provider = Some(if self.is_swarm_mode { LabelProvider::Swarm } else { named });
        }
        settings.is_exposed_by_default = Some(!self.hides_by_default);
        settings.default_rule = self.default_rule;
        if !self.constraints.is_empty() {
            settings.constraints = Some(Expression::All(self.constraints));
        }
    }
}
