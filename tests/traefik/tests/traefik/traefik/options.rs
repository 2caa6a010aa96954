//! Adapts the static options of a compose file's Traefik for a process that is confined to
//! this machine.
//!
//! The options keep their spelling, their order and their source, so that Traefik itself decides
//! what they mean. Only the addresses of entry points change.

use std::{collections::BTreeMap, net::SocketAddr, path::Path};

use super::PublicPort;
use crate::label_set::{ComposeService, interpolate};

pub(super) const ENGINE_SOCKET: &str = "engine.sock";
pub(super) const CERTIFICATE_FILE: &str = "certificate.yml";
/// The entry point of the markers. Routers do not use it by default, and Traefik would otherwise
/// open it on all addresses for its API.
pub(super) const OWN_ENTRY_POINT: &str = "traefik";

/// The options that Traefik gets. Others might make it contact an engine or another host.
const PASSED_OPTIONS: [&str; 7] = [
    "api",
    "entrypoints",
    "ping",
    "providers.docker.constraints",
    "providers.docker.defaultrule",
    "providers.docker.exposedbydefault",
    "providers.docker.network",
];
/// The options that Traefik does not get: it must not call a CA, and its log has the markers.
const DROPPED_OPTIONS: [&str; 3] = ["accesslog", "certificatesresolvers", "log"];

/// The address of `OWN_ENTRY_POINT`, and one for each entry point of the compose file.
pub(super) type EntryPointAddresses = [SocketAddr; 4];

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Invocation {
    pub(super) arguments: Vec<String>,
    pub(super) environment: BTreeMap<String, String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum OptionSource {
    Command,
    Environment,
}

/// A word of the command, or a variable.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct StaticOption {
    source: OptionSource,
    /// The name as it is written, such as `--api` or `TRAEFIK_API`.
    key: String,
    value: Option<String>,
}

impl StaticOption {
    fn from_word(word: &str) -> Self {
        let word = interpolate(word);
        let (key, value) = match word.split_once('=') {
            Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
            None => (word, None),
        };
        Self { source: OptionSource::Command, key, value }
    }

    /// Returns a name such as `entrypoints.web.address`. A word that is a flag's value has none.
    fn name(&self) -> Option<String> {
        let name = match self.source {
            OptionSource::Command => self.key.strip_prefix('-')?.trim_start_matches('-').to_owned(),
            OptionSource::Environment => self.key.strip_prefix("TRAEFIK_")?.replace('_', "."),
        };
        Some(name.to_ascii_lowercase())
    }

    fn belongs_to(&self, sections: &[&str]) -> bool {
        let name = format!("{}.", self.name().unwrap_or_default());
        sections.iter().any(|section| name.starts_with(&format!("{section}.")))
    }

    fn entry_point(&self) -> Option<String> {
        let name = self.name()?;
        let (entry_point, _) = name.strip_prefix("entrypoints.")?.split_once('.')?;
        Some(entry_point.to_owned())
    }

    fn is_address(&self) -> bool {
        self.entry_point().is_some() && self.name().is_some_and(|name| name.ends_with(".address"))
    }
}

/// Sets with equal options can share a process.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StaticOptions {
    /// The source that Traefik reads: it ignores its variables if it has any flag.
    active_source: OptionSource,
    options: Vec<StaticOption>,
}

impl StaticOptions {
    pub(crate) fn from_service(proxy: &ComposeService) -> Self {
        let mut options: Vec<_> =
            proxy.command.iter().map(|word| StaticOption::from_word(word)).collect();
        for (key, value) in &proxy.environment {
            let value = Some(interpolate(value));
            options.push(StaticOption {
                source: OptionSource::Environment,
                key: key.clone(),
                value,
            });
        }

        // The process always has the Docker provider.
        options.retain(|option| option.name().as_deref() != Some("providers.docker"));
        options.retain(|option| !option.belongs_to(&DROPPED_OPTIONS));

        let active_source = if proxy.command.is_empty() {
            OptionSource::Environment
        } else {
            OptionSource::Command
        };
        Self { active_source, options }
    }

    pub(super) fn build_invocation(
        &self,
        directory: &Path,
        addresses: &EntryPointAddresses,
    ) -> Invocation {
        self.assert_confined();

        // These come first, because a stray word makes Traefik ignore the flags after it.
        let mut options = self.list_own_options(directory, addresses[0]);
        let mut unused_addresses = addresses[1..].iter();
        for option in &self.options {
            let mut option = option.clone();
            if option.is_address() {
                let address = unused_addresses.next().expect("at most three entry points");
                option.value = Some(address.to_string());
            }
            options.push(option);
        }

        let mut invocation = Invocation::default();
        for StaticOption { source, key, value } in options {
            match (source, value) {
                (OptionSource::Command, None) => invocation.arguments.push(key),
                (OptionSource::Command, Some(value)) => {
                    invocation.arguments.push(format!("{key}={value}"));
                }
                (OptionSource::Environment, value) => {
                    invocation.environment.insert(key, value.unwrap_or_default());
                }
            }
        }
        invocation
    }

    /// Panics if an option could make Traefik use anything but the test's own sockets.
    fn assert_confined(&self) {
        for option in self.options.iter().filter(|option| option.name().is_some()) {
            assert!(option.belongs_to(&PASSED_OPTIONS), "`{}` is not passed on", option.key);
        }

        // An entry point without an address would listen on all addresses.
        let active = self.options.iter().filter(|option| option.source == self.active_source);
        let before_stray_words = active.clone().take_while(|option| option.name().is_some());
        let addresses = before_stray_words.filter(|option| option.is_address());
        let with_address: Vec<_> = addresses.filter_map(StaticOption::entry_point).collect();
        for entry_point in active.filter_map(StaticOption::entry_point) {
            assert!(with_address.contains(&entry_point), "`{entry_point}` needs an address");
        }
    }

    fn list_own_options(&self, directory: &Path, address: SocketAddr) -> Vec<StaticOption> {
        let directory = directory.display();
        let flags = [
            "global.checknewversion=false".to_owned(),
            "global.sendanonymoususage=false".to_owned(),
            "log.format=json".to_owned(),
            format!("entrypoints.{OWN_ENTRY_POINT}.address={address}"),
            format!("providers.docker.endpoint=unix://{directory}/{ENGINE_SOCKET}"),
            format!("providers.file.filename={directory}/{CERTIFICATE_FILE}"),
            "providers.file.watch=false".to_owned(),
            "providers.providersthrottleduration=0s".to_owned(),
        ];

        let convert = |flag: String| {
            let (name, value) = flag.split_once('=').expect("a flag with a value");
            let key = match self.active_source {
                OptionSource::Command => format!("--{name}"),
                OptionSource::Environment => {
                    format!("TRAEFIK_{}", name.replace('.', "_").to_ascii_uppercase())
                }
            };
            StaticOption { source: self.active_source, key, value: Some(value.to_owned()) }
        };
        flags.map(convert).into()
    }

    /// Returns the address that stands for a public port of the host, if an entry point has it.
    pub(super) fn find_public(
        &self,
        proxy: &ComposeService,
        port: PublicPort,
        addresses: &EntryPointAddresses,
    ) -> Option<SocketAddr> {
        let published = (port as u16).to_string();
        let target = if proxy.network_mode.as_deref() == Some("host") {
            published.as_str()
        } else {
            let mut mappings = proxy.ports.iter().map(|all| all.trim_start_matches("0.0.0.0:"));
            mappings.find_map(|mapping| mapping.strip_prefix(&format!("{published}:")))?
        };

        let listens_there = |option: &StaticOption| {
            let address = option.value.as_deref().unwrap_or_default();
            let port = address.trim_start_matches("0.0.0.0").trim_end_matches("/tcp");
            option.source == self.active_source && port.strip_prefix(':') == Some(target)
        };
        let entry_points = self.options.iter().filter(|option| option.is_address());
        let (_, address) =
            entry_points.zip(&addresses[1..]).find(|(option, _)| listens_there(option))?;
        Some(*address)
    }
}
