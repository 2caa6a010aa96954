//! A DNS provider for tests that keeps its zone in memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Mutex, MutexGuard},
};

use async_trait::async_trait;
use jaco_model::sync::LockExt as _;

use crate::{DnsError, DnsProvider, TxtRecord, store::Domain};

/// A DNS provider that keeps its zone in memory.
#[derive(Debug)]
pub struct FakeDns {
    zone: String,
    records: Mutex<BTreeMap<String, BTreeSet<String>>>,
    addresses: Mutex<BTreeMap<Domain, BTreeSet<IpAddr>>>,
}

impl FakeDns {
    /// Creates a provider that is responsible for `zone` and all names below it.
    #[must_use]
    pub fn new(zone: &str) -> Self {
        Self {
            zone: zone.to_ascii_lowercase(),
            records: Mutex::default(),
            addresses: Mutex::default(),
        }
    }

    fn records(&self) -> MutexGuard<'_, BTreeMap<String, BTreeSet<String>>> {
        self.records.lock_anyway()
    }

    /// Returns the TXT records that a resolver would return for this name.
    #[must_use]
    pub fn lookup(&self, name: &str) -> Vec<String> {
        self.records().get(name).into_iter().flatten().cloned().collect()
    }

    fn check_zone(&self, domain: &Domain) -> Result<(), DnsError> {
        match domain.as_str().strip_suffix(&self.zone) {
            Some(rest) if rest.is_empty() || rest.ends_with('.') => Ok(()),
            _ => Err(DnsError::NoZone { domain: domain.clone() }),
        }
    }
}

#[async_trait]
impl DnsProvider for FakeDns {
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.check_zone(&record.domain)?;
        self.records().entry(record.name()).or_default().insert(record.value.clone());
        Ok(())
    }

    async fn withdraw(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.check_zone(&record.domain)?;
        let mut records = self.records();
        if let Some(values) = records.get_mut(&record.name()) {
            values.remove(&record.value);
            if values.is_empty() {
                records.remove(&record.name());
            }
        }
        Ok(())
    }

    async fn list_addresses(&self, name: &Domain) -> Result<BTreeSet<IpAddr>, DnsError> {
        self.check_zone(name)?;
        Ok(self.addresses.lock_anyway().get(name).cloned().unwrap_or_default())
    }

    async fn set_addresses(
        &self,
        name: &Domain,
        addresses: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        self.check_zone(name)?;
        self.addresses.lock_anyway().insert(name.clone(), addresses.clone());
        Ok(())
    }
}
