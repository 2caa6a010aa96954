//! Cluster-wide settings, stored in the replicated state.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    AddressPools, AddressRange, BindAllowlist, InvalidAddresses, InvalidBindAllowlist, Span,
};

/// Settings that `jaco cluster set` changes. Every key has an effect or does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Pools from which networks get their blocks of addresses.
    pub address_pools: AddressPools,
    /// Host directories that services may mount without the right to privileged workloads.
    pub bind_allowlist: BindAllowlist,
    /// Number of audit events that are kept.
    pub audit_retention: u32,
    /// Number of revisions that are kept of each deployment.
    pub revision_retention: u32,
    /// Time in which a rollout step must succeed after the start of the container.
    pub rollout_step_timeout: Span,
    /// Range of the mesh addresses of nodes.
    pub mesh_pool: AddressRange,
    /// Range of the virtual addresses of services. A service has one on each of its networks.
    pub service_pool: AddressRange,
    /// Placement of services whose manifest sets none.
    pub default_placement: super::Placement,
    /// Time after the loss of a node until its replicas are placed on other nodes.
    pub node_down_grace: Span,
    /// Time after which another node replaces a voter that is down.
    pub voter_replace_after: Span,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            address_pools: AddressPools::default(),
            mesh_pool: AddressRange::of_nodes(),
            service_pool: AddressRange::of_services(),
            bind_allowlist: BindAllowlist::default(),
            audit_retention: 10_000,
            revision_retention: 10,
            rollout_step_timeout: Span::secs(60),
            default_placement: super::Placement::Spread,
            node_down_grace: Span::secs(2),
            voter_replace_after: Span::secs(600),
        }
    }
}

/// The reason why a setting was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSetting {
    /// There is no such key.
    #[error("unknown setting {key:?}; the settings are {known}")]
    Unknown {
        /// The key as given.
        key: String,
        /// All keys.
        known: String,
    },
    /// The value does not fit the key.
    #[error("setting {key} cannot be {value:?}: {expected}")]
    Value {
        /// The key.
        key: &'static str,
        /// The value as given.
        value: String,
        /// The expected form.
        expected: &'static str,
    },
    /// The addresses are invalid, or overlap with those of another key.
    #[error("setting {key} cannot be {value:?}: {problem}")]
    Addresses {
        /// The key.
        key: &'static str,
        /// The value as given.
        value: String,
        /// The problem.
        #[source]
        problem: InvalidAddresses,
    },
}

impl Settings {
    /// Returns every key with its present value as text.
    #[must_use]
    pub fn entries(&self) -> BTreeMap<&'static str, String> {
        BTreeMap::from([
            ("address_pools", self.address_pools.to_string()),
            ("audit_retention", self.audit_retention.to_string()),
            ("bind_allowlist", self.bind_allowlist.to_string()),
            ("default_placement", self.default_placement.to_string()),
            ("mesh_pool", self.mesh_pool.to_string()),
            ("node_down_grace", self.node_down_grace.to_string()),
            ("revision_retention", self.revision_retention.to_string()),
            ("rollout_step_timeout", self.rollout_step_timeout.to_string()),
            ("service_pool", self.service_pool.to_string()),
            ("voter_replace_after", self.voter_replace_after.to_string()),
        ])
    }

    /// Returns the settings with one key changed.
    ///
    /// # Errors
    /// [`InvalidSetting`] if the key does not exist, or if the value is invalid or in conflict with another key.
    pub fn with(&self, key: &str, value: &str) -> Result<Self, InvalidSetting> {
        let next = self.with_one(key, value)?;
        next.agree(key, value)?;
        Ok(next)
    }

    /// Parses the texts of [`Self::entries`]. Checks conflicts between keys only at the end, because single keys
    /// may be in conflict with the defaults of others.
    ///
    /// # Errors
    /// [`InvalidSetting`] if a key does not exist or a value is invalid.
    pub fn from_entries<'a>(
        entries: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, InvalidSetting> {
        let one = |settings: Self, (key, value)| settings.with_one(key, value);
        let settings = entries.into_iter().try_fold(Self::default(), one)?;
        settings.agree("mesh_pool", &settings.mesh_pool.to_string())?;
        Ok(settings)
    }

    /// Checks that the addresses of nodes, services and networks do not overlap.
    fn agree(&self, key: &str, value: &str) -> Result<(), InvalidSetting> {
        let key = match key {
            "address_pools" => "address_pools",
            "service_pool" => "service_pool",
            _ => "mesh_pool",
        };
        let refused = |problem| InvalidSetting::Addresses { key, value: value.to_owned(), problem };
        let nodes = self.mesh_pool;
        let services = self.service_pool;
        nodes
            .apart_from(&self.address_pools)
            .and_then(|()| services.apart_from(&self.address_pools))
            .and_then(|()| services.apart_from_range(&nodes))
            .map_err(refused)
    }

    /// Returns the settings with one key changed, without checking conflicts with other keys.
    fn with_one(&self, key: &str, value: &str) -> Result<Self, InvalidSetting> {
        let mut next = self.clone();
        let number = |key, low: u32, high: u32, expected| {
            value.parse().ok().filter(|n| (low..=high).contains(n)).ok_or(InvalidSetting::Value {
                key,
                value: value.to_owned(),
                expected,
            })
        };
        let span = |key, low: u64, high: u64, expected| {
            let parsed = value.parse::<Span>().ok().filter(|s| (low..=high).contains(&s.0));
            parsed.ok_or(InvalidSetting::Value { key, value: value.to_owned(), expected })
        };
        let addresses =
            |key, problem| InvalidSetting::Addresses { key, value: value.to_owned(), problem };
        match key {
            "address_pools" => {
                next.address_pools = value.parse().map_err(|e| addresses("address_pools", e))?;
            }
            "mesh_pool" => {
                next.mesh_pool = value.parse().map_err(|e| addresses("mesh_pool", e))?;
            }
            "service_pool" => {
                next.service_pool = value.parse().map_err(|e| addresses("service_pool", e))?;
            }
            "audit_retention" => {
                next.audit_retention =
                    number("audit_retention", 100, 1_000_000, "a number from 100 to 1000000")?;
            }
            "revision_retention" => {
                next.revision_retention =
                    number("revision_retention", 2, 100, "a number from 2 to 100")?;
            }
            "rollout_step_timeout" => {
                next.rollout_step_timeout =
                    span("rollout_step_timeout", 1_000, 86_400_000, "a duration from 1s to 1day")?;
            }
            "node_down_grace" => {
                next.node_down_grace =
                    span("node_down_grace", 0, 86_400_000, "a duration up to 1day")?;
            }
            "voter_replace_after" => {
                next.voter_replace_after =
                    span("voter_replace_after", 10_000, 86_400_000, "a duration from 10s to 1day")?;
            }
            "bind_allowlist" => {
                next.bind_allowlist = value.parse().map_err(|_| InvalidSetting::Value {
                    key: "bind_allowlist",
                    value: value.to_owned(),
                    expected: InvalidBindAllowlist::EXPECTED,
                })?;
            }
            "default_placement" => {
                next.default_placement = match value {
                    "spread" => super::Placement::Spread,
                    "pack" => super::Placement::Pack,
                    _ => {
                        return Err(InvalidSetting::Value {
                            key: "default_placement",
                            value: value.to_owned(),
                            expected: "spread or pack",
                        });
                    }
                };
            }
            _ => {
                let known = self.entries().into_keys().collect::<Vec<_>>().join(", ");
                return Err(InvalidSetting::Unknown { key: key.to_owned(), known });
            }
        }
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_has_addresses_in_common_whatever_comes_first() {
        let settings = Settings::default();
        let error = settings.with("mesh_pool", "10.245.0.0/16").unwrap_err().to_string();
        assert!(error.contains("10.245.0.0/16 and 10.244.0.0/14 overlap"), "{error}");
        let error = settings.with("address_pools", "10.243.0.0/20:24").unwrap_err().to_string();
        assert!(error.contains("setting address_pools cannot be"), "{error}");
        for (key, value, both) in [
            ("service_pool", "10.245.0.0/16", "10.245.0.0/16 and 10.244.0.0/14"),
            ("service_pool", "10.243.8.0/24", "10.243.8.0/24 and 10.243.0.0/16"),
            ("mesh_pool", "10.242.0.0/24", "10.242.0.0/16 and 10.242.0.0/24"),
            ("address_pools", "10.242.0.0/20:24", "10.242.0.0/16 and 10.242.0.0/20"),
        ] {
            let error = settings.with(key, value).unwrap_err().to_string();
            assert!(error.contains(&format!("setting {key} cannot be")), "{error}");
            assert!(error.contains(&format!("{both} overlap")), "{error}");
        }
        let moved = settings.with("mesh_pool", "10.9.0.0/16").unwrap();
        let both = moved.with("address_pools", "10.243.0.0/20:24").unwrap();
        // The pool of blocks now has the default range of the nodes.
        let entries = both.entries();
        let read = Settings::from_entries(entries.iter().map(|(k, v)| (*k, v.as_str())));
        assert_eq!(read, Ok(both));
        let swapped = settings
            .with("service_pool", "10.9.0.0/16")
            .and_then(|s| s.with("mesh_pool", "10.242.0.0/16"))
            .and_then(|s| s.with("service_pool", "10.243.0.0/16"))
            .unwrap();
        let entries = swapped.entries();
        let read = Settings::from_entries(entries.iter().map(|(k, v)| (*k, v.as_str())));
        assert_eq!(read, Ok(swapped));
    }
}
