//! Publishes DNS records with a program of the operator.
//!
//! For a challenge, it is called as `program present|cleanup DOMAIN RECORD VALUE`. For the addresses
//! of a name, it is called as `program get-addresses NAME`, which prints them, and as
//! `program set-addresses NAME TTL ADDRESS…`.

use std::{collections::BTreeSet, net::IpAddr, path::PathBuf, time::Duration};

use async_trait::async_trait;

use super::{ADDRESS_TTL_SECONDS, DnsError, DnsProvider, TxtRecord};
use crate::{hook::HookScript, store::Domain};

/// A DNS provider that calls a program.
#[derive(Debug, Clone)]
pub struct ExecDns {
    script: HookScript,
}

/// The output is left out, because a script that was written for challenges may print anything.
#[derive(Debug, thiserror::Error)]
#[error("the script must print only IP addresses for `get-addresses`")]
struct UnexpectedOutput;

impl ExecDns {
    /// Creates a provider that calls `program` and kills it after `timeout`.
    #[must_use]
    pub fn new(program: impl Into<PathBuf>, timeout: Duration) -> Self {
        Self { script: HookScript::new(program, timeout) }
    }

    async fn run_hook(&self, verb: &str, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        let result = self.script.run(&[verb, record.domain.as_str(), name, &record.value]).await;
        result.map_err(|error| DnsError::from_cause(name, error))
    }
}

#[async_trait]
impl DnsProvider for ExecDns {
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.publish_at(&record.name(), record).await
    }

    async fn withdraw(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.withdraw_at(&record.name(), record).await
    }

    async fn publish_at(&self, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        self.run_hook("present", name, record).await
    }

    async fn withdraw_at(&self, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        self.run_hook("cleanup", name, record).await
    }

    async fn list_addresses(&self, name: &Domain) -> Result<BTreeSet<IpAddr>, DnsError> {
        let output = self.script.read(&["get-addresses", name.as_str()]).await;
        let output = output.map_err(|error| DnsError::from_cause(name, error))?;

        let addresses: Result<_, _> = output.split_whitespace().map(str::parse::<IpAddr>).collect();
        addresses.map_err(|_| DnsError::from_cause(name, UnexpectedOutput))
    }

    async fn set_addresses(
        &self,
        name: &Domain,
        addresses: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        let ttl = ADDRESS_TTL_SECONDS.to_string();
        let addresses: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
        let mut arguments = vec!["set-addresses", name.as_str(), &ttl];
        arguments.extend(addresses.iter().map(String::as_str));
        self.script.run(&arguments).await.map_err(|error| DnsError::from_cause(name, error))
    }
}
