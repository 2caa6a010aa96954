//! Follows the CNAME of a challenge, and waits until the name servers of its zone have the record.

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use hickory_proto::{
    op::ResponseCode,
    rr::{Name, RData, RecordType},
};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    DnsError, DnsProvider, RecordVisibility, TxtRecord,
    query::{ask, has_text},
};
use crate::store::Domain;

const DEFAULT_TIMEOUT: Duration = Duration::from_mins(10);
/// The time that a record gets by default if no name server can be asked.
const UNCHECKED_DELAY: Duration = Duration::from_mins(2);
/// An anycast address shows only the nearest of many servers, and the CA asks from other places.
const SETTLING_DELAY: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const MAX_CNAMES: usize = 8;
const DNS_PORT: u16 = 53;

/// Wraps a provider that returns before its change has reached all name servers.
pub struct PropagatedDns {
    provider: Arc<dyn DnsProvider>,
    resolvers: Vec<SocketAddr>,
    timeout: Option<Duration>,
    settling_delay: Duration,
    /// The port of the name servers, which their records do not contain.
    port: u16,
}

/// The result of polling one name server.
enum ServerCheck {
    HasRecord,
    LacksRecord,
    /// It does not respond, or not with authority.
    NoAuthority,
}

impl fmt::Debug for PropagatedDns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PropagatedDns").field("resolvers", &self.resolvers).finish_non_exhaustive()
    }
}

impl PropagatedDns {
    /// Finds CNAMEs and name servers through `resolvers`, and fails if a server lacks the record
    /// after `timeout`. Without a timeout, it lets the CA try after ten minutes, because the
    /// resolvers may show an internal view of the zone. If no server can be asked, it waits for
    /// `timeout`, or else for two minutes.
    #[must_use]
    pub fn new(
        provider: Arc<dyn DnsProvider>,
        resolvers: Vec<SocketAddr>,
        timeout: Option<Duration>,
    ) -> Self {
        Self { provider, resolvers, timeout, settling_delay: SETTLING_DELAY, port: DNS_PORT }
    }

    /// Returns the records of exactly this name, from the first resolver that knows.
    async fn look_up(&self, name: &Name, kind: RecordType) -> Vec<RData> {
        for resolver in &self.resolvers {
            if let Some(reply) = ask(*resolver, name, kind).await
                && matches!(reply.response_code, ResponseCode::NoError | ResponseCode::NXDomain)
            {
                return reply
                    .answers
                    .into_iter()
                    .filter(|record| record.name == *name && record.record_type() == kind)
                    .map(|record| record.data)
                    .collect();
            }
        }
        Vec::new()
    }

    /// Returns the name at which the CA will look for a record.
    async fn follow_cnames(&self, record: &TxtRecord) -> Result<Name, DnsError> {
        let refused = |source| DnsError::Refused { name: record.name(), source };
        let mut name = Name::from_ascii(format!("{}.", record.name()))
            .map_err(|error| refused(error.into()))?;

        for _ in 0..MAX_CNAMES {
            let found = self.look_up(&name, RecordType::CNAME).await;
            let Some(RData::CNAME(target)) = found.first() else { return Ok(name) };

            // The CNAME of `*.example.com` also covers the challenge's name, but only until that
            // has a record.
            let wildcard = name.clone().into_wildcard();
            if found == self.look_up(&wildcard, RecordType::CNAME).await {
                return Ok(name);
            }
            name = target.0.clone();
        }
        Err(refused("its CNAME records form a loop".into()))
    }

    /// Returns the addresses of the name servers of the closest zone that contains a name.
    async fn find_name_servers(&self, name: &Name) -> Vec<SocketAddr> {
        let mut zone = name.clone();
        let mut records = Vec::new();
        while records.is_empty() && !zone.is_root() {
            records = self.look_up(&zone, RecordType::NS).await;
            zone = zone.base_name();
        }

        let mut servers = Vec::new();
        for record in records {
            let RData::NS(server) = record else { continue };
            for kind in [RecordType::A, RecordType::AAAA] {
                let records = self.look_up(&server, kind).await;
                let addresses = records.iter().filter_map(RData::ip_addr);
                servers.extend(addresses.map(|address| SocketAddr::new(address, self.port)));
            }
        }
        servers
    }

    /// Waits until the name servers have a TXT record, or for a fixed time if none can be asked.
    async fn wait_for_name_servers(&self, name: &Name, value: &str) -> RecordVisibility {
        tracing::info!(%name, "waiting until the name servers have the challenge");
        let began = Instant::now();
        let mut is_confirmed = false;
        for server in self.find_name_servers(name).await {
            match self.wait_for_record(server, name, value, began).await {
                ServerCheck::HasRecord => is_confirmed = true,
                ServerCheck::LacksRecord => return RecordVisibility::MissingAt(server),
                // A server that this host cannot reach, for example over IPv6, does not count.
                ServerCheck::NoAuthority => tracing::debug!(
                    %server,
                    %name,
                    "skipping a name server that gives no authoritative answer"
                ),
            }
        }

        if is_confirmed {
            sleep(self.settling_delay).await;
            return RecordVisibility::Confirmed;
        }

        let delay = self.timeout.unwrap_or(UNCHECKED_DELAY);
        tracing::warn!(
            %name,
            seconds = delay.as_secs(),
            "cannot ask any name server of the zone for the challenge; waiting for a fixed time"
        );
        sleep_until(began + delay).await;
        RecordVisibility::Unchecked(delay)
    }

    /// Polls a name server until it has a TXT record, or until the time limit.
    async fn wait_for_record(
        &self,
        server: SocketAddr,
        name: &Name,
        value: &str,
        began: Instant,
    ) -> ServerCheck {
        let first = ask(server, name, RecordType::TXT).await;
        let Some(mut response) = first.filter(|response| response.authoritative) else {
            return ServerCheck::NoAuthority;
        };

        while !has_text(&response, value) {
            if began.elapsed() >= self.propagation_timeout() {
                return ServerCheck::LacksRecord;
            }
            sleep(POLL_INTERVAL).await;
            if let Some(newer) = ask(server, name, RecordType::TXT).await {
                response = newer;
            }
        }
        ServerCheck::HasRecord
    }
}

/// Formats a name as providers expect it, without the final dot.
fn format_name(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_owned()
}

#[async_trait]
impl DnsProvider for PropagatedDns {
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.publish_and_confirm(record).await?;
        Ok(())
    }

    async fn publish_and_confirm(&self, record: &TxtRecord) -> Result<RecordVisibility, DnsError> {
        let name = self.follow_cnames(record).await?;
        let target = format_name(&name);
        self.provider.publish_at(&target, record).await?;

        let visibility = self.wait_for_name_servers(&name, &record.value).await;
        if let RecordVisibility::MissingAt(server) = visibility {
            if let Some(waited) = self.timeout {
                return Err(DnsError::NotPropagated { name: target, server, waited });
            }
            tracing::warn!(
                %server,
                %name,
                "a name server still lacks the challenge; asking the CA anyway"
            );
        }
        Ok(visibility)
    }

    async fn withdraw(&self, record: &TxtRecord) -> Result<(), DnsError> {
        let name = self.follow_cnames(record).await?;
        self.provider.withdraw_at(&format_name(&name), record).await
    }

    fn propagation_timeout(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    async fn list_addresses(&self, name: &Domain) -> Result<BTreeSet<IpAddr>, DnsError> {
        self.provider.list_addresses(name).await
    }

    async fn set_addresses(
        &self,
        name: &Domain,
        addresses: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        self.provider.set_addresses(name, addresses).await
    }
}

#[cfg(test)]
mod tests;
