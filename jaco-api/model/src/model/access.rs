//! Settings that bound what deployments may take from each other and from the hosts.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::RangeInclusive,
    str::FromStr,
};

use super::InvalidSetting;

/// Maximum length of a list in a setting.
const MAX_LIST_BYTES: usize = 16 << 10;
/// The entry of `protected_ports` that stands for the ports on which the daemons listen.
const CLUSTER_PORTS: &str = "cluster";

/// A kind of resource that an administrator can share with all deployments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ResourceKind {
    /// A volume, or a share of a network file system.
    Volume,
    /// A network with a name in the cluster.
    Network,
    /// The domain of routes.
    Domain,
    /// An imported certificate.
    Certificate,
    /// An image, without its tag.
    Image,
    /// A service that authenticates the requests of routes, such as `sso/authelia`.
    Auth,
    /// A port on one address. It has an owner, but cannot be shared.
    Port,
}

impl ResourceKind {
    const ALL: [Self; 7] = [
        Self::Volume,
        Self::Network,
        Self::Domain,
        Self::Certificate,
        Self::Image,
        Self::Auth,
        Self::Port,
    ];

    /// Returns the stable name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Volume => "volume",
            Self::Network => "network",
            Self::Domain => "domain",
            Self::Certificate => "certificate",
            Self::Image => "image",
            Self::Auth => "auth",
            Self::Port => "port",
        }
    }
}

/// The name of a resource in the whole cluster, written as `network:proxy`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourceName {
    /// Its kind.
    pub kind: ResourceKind,
    /// Its name, which is unique within its kind.
    pub name: String,
}

impl ResourceName {
    /// Creates a name. Domains and certificates ignore letter case, and the routes for every domain have the domain `*`.
    #[must_use]
    pub fn new(kind: ResourceKind, name: &str) -> Self {
        let name = match kind {
            ResourceKind::Domain if name.is_empty() => "*".to_owned(),
            ResourceKind::Domain | ResourceKind::Certificate => name.to_ascii_lowercase(),
            _ => name.to_owned(),
        };
        Self { kind, name }
    }
}

impl fmt::Display for ResourceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind.as_str(), self.name)
    }
}

/// The text is not the name of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", InvalidResourceName::EXPECTED)]
pub struct InvalidResourceName;

impl InvalidResourceName {
    const EXPECTED: &str = "a comma-separated list of <kind>:<name>, such as network:proxy; \
                            the kinds are volume, network, domain, certificate, image and auth";
}

impl FromStr for ResourceName {
    type Err = InvalidResourceName;

    fn from_str(text: &str) -> Result<Self, InvalidResourceName> {
        let (kind, name) = text.split_once(':').ok_or(InvalidResourceName)?;
        let kind =
            ResourceKind::ALL.into_iter().find(|k| k.as_str().eq_ignore_ascii_case(kind.trim()));
        // Refusals quote names in a command for the administrator's shell.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:/*@[]".contains(&byte);
        let name = Some(name.trim()).filter(|name| !name.is_empty() && name.bytes().all(is_plain));
        kind.zip(name).map(|(kind, name)| Self::new(kind, name)).ok_or(InvalidResourceName)
    }
}

/// Settings of the cluster for access to resources. The state contains only the changed settings, because members before
/// 0.1.2 do not know them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessSettings {
    /// The resources that every deployment may use.
    pub shared_resources: BTreeSet<ResourceName>,
    /// The ports that only privileged callers may publish.
    pub protected_ports: Vec<RangeInclusive<u16>>,
    /// True if the ports on which the daemons listen are protected too.
    pub protects_cluster_ports: bool,
    /// The number of replicas at which a node stops accepting replicas of large deployments.
    pub node_replica_limit: u32,
    /// The globs of the deployments that may route a domain and the names below it, by domain. A
    /// key such as `*.shop.example` stands only for the names below.
    pub domain_owners: BTreeMap<String, BTreeSet<String>>,
}

impl Default for AccessSettings {
    fn default() -> Self {
        Self {
            shared_resources: BTreeSet::new(),
            protected_ports: vec![RangeInclusive::new(22, 22)],
            protects_cluster_ports: true,
            node_replica_limit: 500,
            domain_owners: BTreeMap::new(),
        }
    }
}

impl AccessSettings {
    /// The keys of these settings.
    pub const KEYS: &[&str] =
        &["domain_owners", "node_replica_limit", "protected_ports", "shared_resources"];

    /// Returns every key with its current value as text.
    #[must_use]
    pub fn entries(&self) -> BTreeMap<&'static str, String> {
        let Self {
            shared_resources,
            protected_ports,
            protects_cluster_ports,
            node_replica_limit,
            domain_owners,
        } = self;
        let ports = protected_ports.iter().map(|range| match (range.start(), range.end()) {
            (first, last) if first == last => first.to_string(),
            (first, last) => format!("{first}-{last}"),
        });
        let ports = ports.chain(protects_cluster_ports.then(|| CLUSTER_PORTS.to_owned()));
        let shared = shared_resources.iter().map(ToString::to_string);
        let owners = domain_owners
            .iter()
            .flat_map(|(domain, globs)| globs.iter().map(move |glob| format!("{domain}={glob}")));
        BTreeMap::from([
            ("domain_owners", owners.collect::<Vec<_>>().join(",")),
            ("node_replica_limit", node_replica_limit.to_string()),
            ("protected_ports", ports.collect::<Vec<_>>().join(",")),
            ("shared_resources", shared.collect::<Vec<_>>().join(",")),
        ])
    }

    /// Returns the keys whose values are not the defaults.
    #[must_use]
    pub fn changed_entries(&self) -> BTreeMap<&'static str, String> {
        let defaults = Self::default().entries();
        self.entries().into_iter().filter(|(key, value)| defaults[key] != *value).collect()
    }

    /// Returns the settings with one key changed.
    ///
    /// # Errors
    /// [`InvalidSetting`] if the key does not exist or the value is invalid.
    pub fn with(&self, key: &str, value: &str) -> Result<Self, InvalidSetting> {
        let Some(&key) = Self::KEYS.iter().find(|known| **known == key) else {
            return Err(InvalidSetting::Unknown {
                key: key.to_owned(),
                known: Self::KEYS.join(", "),
            });
        };
        let invalid = |value: &str, expected| InvalidSetting::Value {
            key,
            value: value.chars().take(100).collect(),
            expected,
        };
        if value.len() > MAX_LIST_BYTES {
            return Err(invalid(value, "a list of at most 16 KiB"));
        }
        let mut next = self.clone();
        let items = value.split(',').map(str::trim).filter(|item| !item.is_empty());
        match key {
            "domain_owners" => {
                let expected = "a comma-separated list of <domain>=<deployments>, \
                                such as blog.shop.example=blog,*.apps.example.com=team-*";
                next.domain_owners.clear();
                for item in items {
                    let (domain, glob) =
                        parse_domain_owner(item).ok_or_else(|| invalid(item, expected))?;
                    next.domain_owners.entry(domain).or_default().insert(glob);
                }
            }
            "node_replica_limit" => {
                let limit =
                    value.trim().parse().ok().filter(|limit| (10..=100_000).contains(limit));
                next.node_replica_limit =
                    limit.ok_or_else(|| invalid(value, "a number from 10 to 100000"))?;
            }
            "protected_ports" => {
                let expected =
                    "a comma-separated list of ports, ranges such as 9000-9100, and `cluster`";
                let (own, ports): (Vec<_>, Vec<_>) =
                    items.partition(|item| item.eq_ignore_ascii_case(CLUSTER_PORTS));
                let parse = |item| parse_ports(item).ok_or_else(|| invalid(item, expected));
                next.protected_ports = ports.into_iter().map(parse).collect::<Result<_, _>>()?;
                next.protects_cluster_ports = !own.is_empty();
            }
            _ => {
                let parse = |item: &str| {
                    item.parse()
                        .ok()
                        .filter(|name: &ResourceName| name.kind != ResourceKind::Port)
                        .ok_or_else(|| invalid(item, InvalidResourceName::EXPECTED))
                };
                next.shared_resources = items.map(parse).collect::<Result<_, _>>()?;
            }
        }
        Ok(next)
    }
}

/// Parses `<domain>=<glob>`. Refuses what no route or deployment could match.
fn parse_domain_owner(text: &str) -> Option<(String, String)> {
    let text = text.to_ascii_lowercase();
    let (domain, glob) = text.split_once('=')?;
    let domain = domain.trim().trim_end_matches('.');
    let glob = glob.trim();

    let consists_of = |name: &str, also: &[u8]| {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || also.contains(&b))
    };
    let mut labels = domain.strip_prefix("*.").unwrap_or(domain).split('.');
    let is_valid = labels.all(|label| consists_of(label, b"-_")) && consists_of(glob, b"-_*?");
    is_valid.then(|| (domain.to_owned(), glob.to_owned()))
}

fn parse_ports(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = first.trim().parse().ok()?..=last.trim().parse().ok()?;
    (*range.start() > 0 && !range.is_empty()).then_some(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(key: &str, value: &str) -> Result<String, InvalidSetting> {
        Ok(AccessSettings::default().with(key, value)?.entries().remove(key).unwrap())
    }

    #[test]
    fn lists_are_read_as_people_type_them() {
        let shared = set("shared_resources", " Domain: Shop.Example ,volume:Media,\r\n");
        assert_eq!(shared.unwrap(), "volume:Media,domain:shop.example");
        assert_eq!(set("protected_ports", "CLUSTER, 22, 80 - 90").unwrap(), "22,80-90,cluster");
        assert_eq!(set("protected_ports", "").unwrap(), "");
        let owners = set("domain_owners", "Shop.Example. = shop*, *.a.example=*,shop.example=ci");
        assert_eq!(owners.unwrap(), "*.a.example=*,shop.example=ci,shop.example=shop*");
        assert!(AccessSettings::default().changed_entries().is_empty());
    }

    #[test]
    fn a_wrong_entry_is_named() {
        for (key, list, wrong) in [
            ("shared_resources", "network:a,proxy", "proxy"),
            ("shared_resources", "port:22", "port:22"),
            ("shared_resources", "volume:", "volume:"),
            ("shared_resources", "volume:a';reboot", "volume:a';reboot"),
            ("protected_ports", "22,ssh", "ssh"),
            ("protected_ports", "90-80", "90-80"),
            ("protected_ports", "65536", "65536"),
            ("node_replica_limit", "0", "0"),
            ("domain_owners", "shop.example=shop,blog", "blog"),
            ("domain_owners", "shop.example=", "shop.example="),
            ("domain_owners", "*=shop", "*=shop"),
            ("domain_owners", "https://shop.example=shop", "https://shop.example=shop"),
            ("domain_owners", "shop=shop.example", "shop=shop.example"),
        ] {
            let error = set(key, list).unwrap_err();
            assert!(
                matches!(&error, InvalidSetting::Value { value, .. } if value == wrong),
                "{error}"
            );
        }
    }
}
