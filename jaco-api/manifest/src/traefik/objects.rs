//! Traefik's routers, services and middlewares, and the references between them.

use std::{collections::BTreeMap, fmt};

use jaco_model::model::ServiceName;

use super::options::{Options, Refusal, WrittenOption};
use crate::report::cut;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TraefikProtocol {
    Http,
    Tcp,
    Udp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ObjectKind {
    Router(TraefikProtocol),
    Service(TraefikProtocol),
    Middleware(TraefikProtocol),
    ServersTransport,
    TlsOptions,
}

impl ObjectKind {
    /// Returns the kind for the first two parts of a key, such as `http` and `routers`.
    fn from_parts(section: &str, collection: &str) -> Option<Self> {
        let collection = collection.to_ascii_lowercase();
        let protocol = match section.to_ascii_lowercase().as_str() {
            "http" => TraefikProtocol::Http,
            "tcp" => TraefikProtocol::Tcp,
            "udp" => TraefikProtocol::Udp,
            "tls" if collection == "options" => return Some(Self::TlsOptions),
            _ => return None,
        };

        match collection.as_str() {
            "routers" => Some(Self::Router(protocol)),
            "services" => Some(Self::Service(protocol)),
            "middlewares" => Some(Self::Middleware(protocol)),
            "serverstransports" => Some(Self::ServersTransport),
            _ => None,
        }
    }
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Router(_) => "router",
            Self::Service(_) => "service",
            Self::Middleware(_) => "middleware",
            Self::ServersTransport => "transport",
            Self::TlsOptions => "set of TLS options",
        })
    }
}

/// The place where an object is defined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ObjectOrigin {
    /// The labels of this service.
    Labels(ServiceName),
    /// A file that this service, which runs Traefik, mounts.
    File(ServiceName),
    /// The cluster's setting `traefik_config`.
    Setting,
}

impl ObjectOrigin {
    /// Returns the service of the compose file to which the object belongs.
    pub(super) const fn owner(&self) -> Option<&ServiceName> {
        match self {
            Self::Labels(owner) | Self::File(owner) => Some(owner),
            Self::Setting => None,
        }
    }

    pub(super) const fn provider(&self) -> ObjectProvider {
        match self {
            Self::Labels(_) => ObjectProvider::Labels,
            Self::File(_) => ObjectProvider::File,
            Self::Setting => ObjectProvider::Setting,
        }
    }
}

/// A namespace of objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectProvider {
    Labels,
    File,
    Setting,
}

#[derive(Debug, Clone)]
pub(super) struct TraefikObject {
    pub(super) kind: ObjectKind,
    /// As it is written, because references must have the same letter case.
    pub(super) name: String,
    pub(super) origin: ObjectOrigin,
    pub(super) options: Options,
}

impl TraefikObject {
    pub(super) fn new(kind: ObjectKind, name: &str, origin: &ObjectOrigin) -> Self {
        Self { kind, name: name.to_owned(), origin: origin.clone(), options: Options::new() }
    }

    pub(super) fn option(&self, key: &str) -> Option<&str> {
        self.options.get(key).map(String::as_str)
    }

    pub(super) fn count_bytes(&self) -> usize {
        self.options.iter().map(|(key, value)| key.len() + value.len()).sum()
    }
}

/// A key such as `http.routers.web.tls.certresolver`, in its parts.
pub(super) struct ObjectKey<'k> {
    pub(super) kind: ObjectKind,
    name: &'k str,
    /// In lower case. Empty for an object without options.
    pub(super) option: String,
}

impl<'k> ObjectKey<'k> {
    pub(super) fn parse(key: &'k str) -> Option<Self> {
        let mut parts = key.splitn(4, '.');
        let kind = ObjectKind::from_parts(parts.next()?, parts.next()?)?;
        let name = parts.next()?;
        Some(Self { kind, name, option: parts.next().unwrap_or("").to_ascii_lowercase() })
    }
}

/// Groups options into objects, and skips all other options. Names that differ only in case are
/// one object.
pub(super) fn group(options: &[WrittenOption], origin: &ObjectOrigin) -> Vec<TraefikObject> {
    let mut objects = BTreeMap::new();
    for written in options {
        let Some(key) = ObjectKey::parse(&written.key) else { continue };
        let object = objects
            .entry((key.kind, key.name.to_ascii_lowercase()))
            .or_insert_with(|| TraefikObject::new(key.kind, key.name, origin));
        if !key.option.is_empty() {
            object.options.insert(key.option, written.value.clone());
        }
    }
    objects.into_values().collect()
}

/// All objects, by kind and by name in lower case. Several containers may define the same one.
#[derive(Default)]
pub(super) struct ObjectTable {
    objects: BTreeMap<(ObjectKind, String), Vec<TraefikObject>>,
    /// The name of the provider that reads the labels, if it is known.
    label_provider: Option<&'static str>,
}

impl ObjectTable {
    pub(super) fn new(label_provider: Option<&'static str>) -> Self {
        Self { objects: BTreeMap::new(), label_provider }
    }

    pub(super) fn extend(&mut self, objects: Vec<TraefikObject>) {
        for object in objects {
            let key = (object.kind, object.name.to_ascii_lowercase());
            self.objects.entry(key).or_default().push(object);
        }
    }

    /// Lists the routers, those for HTTP first.
    pub(super) fn list_routers(&self) -> impl Iterator<Item = &TraefikObject> {
        let all = self.objects.values().flatten();
        all.filter(|object| matches!(object.kind, ObjectKind::Router(_)))
    }

    /// Lists all definitions of an object that its own provider has, including itself.
    pub(super) fn list_namesakes(&self, object: &TraefikObject) -> Vec<&TraefikObject> {
        let mut found = self.list_in(object.origin.provider(), object.kind, &object.name);
        found.retain(|other| other.name == object.name);
        found
    }

    fn list_in(
        &self,
        provider: ObjectProvider,
        kind: ObjectKind,
        name: &str,
    ) -> Vec<&TraefikObject> {
        let named = self.objects.get(&(kind, name.to_ascii_lowercase())).into_iter().flatten();
        named.filter(|object| object.origin.provider() == provider).collect()
    }

    /// Returns the object that a reference such as `auth` or `auth@file` means, where `from` is
    /// the provider of the object that refers to it.
    pub(super) fn find(
        &self,
        kind: ObjectKind,
        reference: &str,
        from: ObjectProvider,
    ) -> Result<&TraefikObject, Refusal> {
        let subject = format!("the {kind} `{}`", cut(reference));
        let (name, suffix) = reference.split_once('@').unwrap_or((reference, ""));
        let mut providers = self.list_providers(suffix, from).into_iter();
        let found = providers.find_map(|provider| {
            let definitions = self.list_in(provider, kind, name);
            (!definitions.is_empty()).then_some(definitions)
        });
        let Some(definitions) = found else {
            return Err(format!(
                "{subject} is not defined in this file, nor in the cluster's setting \
                 `traefik_config` (for `jaco validate`: `--traefik-config`)"
            ));
        };

        let mut same_case = definitions.iter().filter(|object| object.name == name);
        let Some(first) = same_case.next() else {
            let defined = cut(&definitions[0].name);
            return Err(format!("{subject} is not defined, but `{defined}` is; the case matters"));
        };
        if same_case.any(|other| other.options != first.options) {
            return Err(format!("{subject} has several definitions"));
        }
        if first.options.values().any(|value| value.contains("{{")) && is_templated(first) {
            return Err(format!("{subject} has a template, which only Traefik can fill in"));
        }
        Ok(first)
    }

    /// Lists the namespaces in which a reference is looked up. The setting stands for everything
    /// that Traefik knew from elsewhere, whatever its provider was.
    fn list_providers(&self, suffix: &str, from: ObjectProvider) -> Vec<ObjectProvider> {
        let named = match suffix {
            "" => Some(from),
            "file" => Some(ObjectProvider::File),
            "docker" | "swarm" if self.label_provider.is_none_or(|provider| provider == suffix) => {
                Some(ObjectProvider::Labels)
            }
            _ => None,
        };

        // A deployment must not replace a guard to which the cluster's own configuration refers.
        if from == ObjectProvider::Setting {
            return [ObjectProvider::Setting].into_iter().chain(named).collect();
        }
        named.into_iter().chain([ObjectProvider::Setting]).collect()
    }
}

/// Returns whether Traefik reads an object from a file, which it treats as a template.
fn is_templated(object: &TraefikObject) -> bool {
    object.origin.provider() != ObjectProvider::Labels
}
