//! The settings for the ways in which clients find the nodes.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::model::{Domain, InvalidSetting, Span};

/// A daemon that stops may wait twice as long, which its service manager must allow.
const MAX_BALANCER_DELAY: Span = Span::secs(60);

/// The cluster settings of the edge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeSettings {
    /// The address that one node holds at a time.
    pub floating_address: Option<IpAddr>,
    /// The name whose A and AAAA records follow the nodes.
    pub dns_name: Option<String>,
    /// The time that a load balancer needs to notice a change of a node's health.
    pub load_balancer_delay: Span,
}

impl Default for EdgeSettings {
    fn default() -> Self {
        Self { floating_address: None, dns_name: None, load_balancer_delay: Span::secs(15) }
    }
}

impl EdgeSettings {
    /// The key of [`Self::floating_address`].
    pub const FLOATING_ADDRESS: &'static str = "floating_address";
    /// The key of [`Self::dns_name`].
    pub const DNS_NAME: &'static str = "dns_name";
    const BALANCER_DELAY: &'static str = "load_balancer_delay";
    /// The keys of the settings.
    pub const KEYS: [&'static str; 3] =
        [Self::FLOATING_ADDRESS, Self::DNS_NAME, Self::BALANCER_DELAY];

    /// Lists the keys with their values.
    pub fn entries(&self) -> impl Iterator<Item = (&'static str, String)> {
        Self::KEYS.into_iter().zip([
            self.floating_address.map(|address| address.to_string()).unwrap_or_default(),
            self.dns_name.clone().unwrap_or_default(),
            self.load_balancer_delay.to_string(),
        ])
    }

    /// Returns the settings with one of the [`Self::KEYS`] changed.
    ///
    /// # Errors
    /// Fails if the value does not fit the key.
    pub fn with(&self, key: &str, value: &str) -> Result<Self, InvalidSetting> {
        let value = value.trim();
        let refuse = |key, expected| InvalidSetting::Value { key, value: value.into(), expected };

        let mut next = self.clone();
        match key {
            Self::FLOATING_ADDRESS if value.is_empty() => next.floating_address = None,
            Self::FLOATING_ADDRESS => {
                let address =
                    parse_address(value).map_err(|e| refuse(Self::FLOATING_ADDRESS, e))?;
                next.floating_address = Some(address);
            }
            Self::DNS_NAME if value.is_empty() => next.dns_name = None,
            Self::DNS_NAME => {
                let expected = "one full name in ASCII, such as edge.example.com";
                let name = parse_name(value).ok_or_else(|| refuse(Self::DNS_NAME, expected))?;
                next.dns_name = Some(name);
            }
            _ => {
                let delay =
                    value.parse::<Span>().ok().filter(|span| span.0 <= MAX_BALANCER_DELAY.0);
                next.load_balancer_delay =
                    delay.ok_or_else(|| refuse(Self::BALANCER_DELAY, "a duration up to 1m"))?;
            }
        }
        Ok(next)
    }
}

/// The error describes the expected form.
fn parse_address(value: &str) -> Result<IpAddr, &'static str> {
    let bare = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(value);
    let Ok(address) = bare.parse::<IpAddr>().map(|address| address.to_canonical()) else {
        return Err("one IPv4 or IPv6 address without a prefix length, such as 192.168.1.50");
    };

    let is_of_link = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    if is_of_link || address.is_loopback() || address.is_multicast() || address.is_unspecified() {
        return Err(
            "an address that clients can reach, not a loopback, link-local or group address",
        );
    }
    Ok(address)
}

fn parse_name(value: &str) -> Option<String> {
    let name = value.strip_suffix('.').unwrap_or(value).parse::<Domain>().ok()?.to_string();
    let is_host = name.contains('.') && !name.starts_with('*') && name.parse::<IpAddr>().is_err();
    is_host.then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_normalised_or_refused() {
        for (key, value, expected) in [
            ("floating_address", " 192.168.1.50\r\n", Some("192.168.1.50")),
            ("floating_address", "[FD00:0::50]", Some("fd00::50")),
            ("floating_address", "::ffff:10.0.0.9", Some("10.0.0.9")),
            ("floating_address", "", Some("")),
            ("floating_address", "192.168.1.50/24", None),
            ("floating_address", "::ffff:127.0.0.1", None),
            ("floating_address", "fe80::1", None),
            ("dns_name", "Edge.Example.COM.", Some("edge.example.com")),
            ("dns_name", "*.example.com", None),
            ("dns_name", "edge", None),
            ("dns_name", "192.0.2.1", None),
            ("dns_name", "https://edge.example.com", None),
            ("load_balancer_delay", "45s", Some("45s")),
            ("load_balancer_delay", "61s", None),
        ] {
            let changed = EdgeSettings::default().with(key, value).ok();
            let stored =
                changed.and_then(|settings| settings.entries().find(|(name, _)| *name == key));
            assert_eq!(stored.map(|(_, text)| text).as_deref(), expected, "{value:?}");
        }
    }
}
