//! Publishes DNS records through Cloudflare's API.

mod api;

use std::{collections::BTreeSet, net::IpAddr};

use async_trait::async_trait;
use jaco_https::reqwest::Method;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use self::api::CloudflareApi;
pub use self::api::CloudflareError;
use super::{ADDRESS_TTL_SECONDS, DnsError, DnsProvider, TxtRecord};
use crate::store::Domain;

/// The error codes for a record that exists already, and for one that is gone already.
const ALREADY_DONE: [u32; 3] = [81_057, 81_058, 81_044];
/// The TTL "automatic", which proxied records have.
const AUTOMATIC_TTL: u32 = 1;

/// A DNS provider for the zones that an API token of Cloudflare may edit.
#[derive(Debug)]
pub struct CloudflareDns {
    api: CloudflareApi,
}

#[derive(Deserialize)]
struct ListedZone {
    id: String,
}

#[derive(Deserialize)]
struct ListedRecord {
    id: String,
    name: String,
    #[serde(rename = "type")]
    kind: String,
    content: String,
    #[serde(default)]
    proxied: bool,
}

impl ListedRecord {
    fn address(&self) -> Option<IpAddr> {
        if matches!(self.kind.as_str(), "A" | "AAAA") { self.content.parse().ok() } else { None }
    }

    fn has_text(&self, value: &str) -> bool {
        self.kind == "TXT" && self.content.trim_matches('"') == value
    }
}

/// The records of one name.
struct NamedRecords<'a> {
    api: &'a CloudflareApi,
    name: &'a str,
    /// The path of the zone's records.
    path: String,
    records: Vec<ListedRecord>,
}

impl CloudflareDns {
    /// Creates a provider. The token needs the permissions Zone:Read and DNS:Edit.
    ///
    /// # Errors
    /// The token is malformed, or the environment specifies an invalid proxy.
    pub fn new(token: &str) -> Result<Self, CloudflareError> {
        Ok(Self { api: CloudflareApi::new(token)? })
    }

    /// Sends the requests to another URL than `https://api.cloudflare.com/client/v4`.
    #[must_use]
    pub fn with_url(mut self, url: &str) -> Self {
        url.trim_end_matches('/').clone_into(&mut self.api.url);
        self
    }

    /// Returns the closest zone that contains a name. Only an active zone answers queries.
    async fn find_zone(&self, name: &str) -> Result<Option<ListedZone>, CloudflareError> {
        let mut candidate = name.trim_start_matches("_acme-challenge.");
        while let Some((_, parent)) = candidate.split_once('.') {
            let mut zones =
                self.api.list(&format!("/zones?name={candidate}&status=active")).await?;
            if !zones.is_empty() {
                return Ok(zones.pop());
            }
            candidate = parent;
        }
        Ok(None)
    }

    /// Reads the records of a name that belongs to `domain`.
    async fn read<'a>(
        &'a self,
        name: &'a str,
        domain: &Domain,
    ) -> Result<NamedRecords<'a>, DnsError> {
        let refused = |error| DnsError::from_cause(name, error);
        let zone = self.find_zone(name).await.map_err(refused)?;
        let zone = zone.ok_or_else(|| DnsError::NoZone { domain: domain.clone() })?;

        let path = format!("/zones/{}/dns_records", zone.id);
        let listed = self.api.list(&format!("{path}?name.exact={name}")).await;
        let mut records: Vec<ListedRecord> = listed.map_err(refused)?;
        // What is listed may be deleted, so this does not rely on the server's filter.
        records.retain(|record| record.name.eq_ignore_ascii_case(name));
        Ok(NamedRecords { api: &self.api, name, path, records })
    }

    async fn read_unless_alias<'a>(
        &'a self,
        name: &'a Domain,
    ) -> Result<NamedRecords<'a>, DnsError> {
        let found = self.read(name.as_str(), name).await?;
        if found.records.iter().any(|record| record.kind == "CNAME") {
            return Err(DnsError::Alias { name: name.clone() });
        }
        Ok(found)
    }
}

impl NamedRecords<'_> {
    fn list_addresses(&self) -> BTreeSet<IpAddr> {
        self.records.iter().filter_map(ListedRecord::address).collect()
    }

    async fn create(&self, kind: &str, content: String, proxied: bool) -> Result<(), DnsError> {
        let record = json!({
            "type": kind,
            "name": self.name,
            "content": content,
            "ttl": if proxied { AUTOMATIC_TTL } else { ADDRESS_TTL_SECONDS },
            "proxied": proxied,
            "comment": "Managed by JACO",
        });
        self.change(Method::POST, &self.path, Some(record)).await
    }

    async fn delete_where(&self, is_stale: impl Fn(&ListedRecord) -> bool) -> Result<(), DnsError> {
        for record in &self.records {
            if is_stale(record) {
                self.change(Method::DELETE, &format!("{}/{}", self.path, record.id), None).await?;
            }
        }
        Ok(())
    }

    async fn change(
        &self,
        method: Method,
        path: &str,
        body: Option<serde_json::Value>,
    ) -> Result<(), DnsError> {
        match self.api.call::<IgnoredAny>(method, path, body).await {
            Ok(_) => Ok(()),
            Err(CloudflareError::Refused { code, .. }) if ALREADY_DONE.contains(&code) => Ok(()),
            Err(error) => Err(DnsError::from_cause(self.name, error)),
        }
    }
}

#[async_trait]
impl DnsProvider for CloudflareDns {
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.publish_at(&record.name(), record).await
    }

    async fn withdraw(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.withdraw_at(&record.name(), record).await
    }

    async fn publish_at(&self, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        let found = self.read(name, &record.domain).await?;
        found.create("TXT", format!("\"{}\"", record.value), false).await
    }

    async fn withdraw_at(&self, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        let found = self.read(name, &record.domain).await?;
        found.delete_where(|listed| listed.has_text(&record.value)).await
    }

    async fn list_addresses(&self, name: &Domain) -> Result<BTreeSet<IpAddr>, DnsError> {
        Ok(self.read_unless_alias(name).await?.list_addresses())
    }

    async fn set_addresses(
        &self,
        name: &Domain,
        addresses: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        let found = self.read_unless_alias(name).await?;
        // An operator who has turned the proxy on relies on it to hide the nodes.
        let is_proxied = found.records.iter().any(|record| record.proxied);

        // A batch would delete first, and does not reach the name servers atomically.
        for address in addresses.difference(&found.list_addresses()) {
            let kind = if address.is_ipv4() { "A" } else { "AAAA" };
            found.create(kind, address.to_string(), is_proxied).await?;
        }
        found
            .delete_where(|record| {
                record.address().is_some_and(|address| !addresses.contains(&address))
            })
            .await
    }
}
