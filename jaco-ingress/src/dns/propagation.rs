//! Follows the CNAME of a challenge, and waits until the name servers of its zone have the record.

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use hickory_proto::{
    op::ResponseCode,
    rr::{Name, RData, RecordType},
};
use tokio::time::{Instant, sleep};

use super::{
    DnsError, DnsProvider, TxtRecord,
    query::{ask, has_text},
};

const DEFAULT_TIMEOUT: Duration = Duration::from_mins(10);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const MAX_CNAMES: usize = 8;

/// Wraps a provider that returns before its change has reached all name servers.
pub struct PropagatedDns {
    provider: Arc<dyn DnsProvider>,
    resolvers: Vec<SocketAddr>,
    timeout: Option<Duration>,
}

impl fmt::Debug for PropagatedDns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PropagatedDns").field("resolvers", &self.resolvers).finish_non_exhaustive()
    }
}

impl PropagatedDns {
    /// Finds CNAMEs and name servers through `resolvers`, and fails if a server lacks the record after `timeout`. Without a
    /// timeout, it lets the CA try after ten minutes, because the resolvers may show an internal view of the zone.
    #[must_use]
    pub fn new(
        provider: Arc<dyn DnsProvider>,
        resolvers: Vec<SocketAddr>,
        timeout: Option<Duration>,
    ) -> Self {
        Self { provider, resolvers, timeout }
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

    async fn follow_cnames(&self, record: &TxtRecord) -> Result<Name, DnsError> {
        let refused = |source| DnsError::Refused { name: record.name(), source };
        let mut name = Name::from_ascii(format!("{}.", record.name()))
            .map_err(|error| refused(error.into()))?;
        for _ in 0..MAX_CNAMES {
            let found = self.look_up(&name, RecordType::CNAME).await;
            let Some(RData::CNAME(target)) = found.first() else { return Ok(name) };
            // The CNAME of `*.example.com` also covers the challenge's name, but only until that has a record.
            if found == self.look_up(&name.clone().into_wildcard(), RecordType::CNAME).await {
                return Ok(name);
            }
            name = target.0.clone();
        }
        Err(refused("its CNAME records form a loop".into()))
    }

    async fn find_name_servers(&self, name: &Name) -> Vec<SocketAddr> {
        let mut zone = name.clone();
        let mut names = Vec::new();
        let mut servers = Vec::new();
        while names.is_empty() && !zone.is_root() {
            names = self.look_up(&zone, RecordType::NS).await;
            zone = zone.base_name();
        }
        for server in names {
            let RData::NS(server) = server else { continue };
            let addresses = [
                self.look_up(&server, RecordType::A).await,
                self.look_up(&server, RecordType::AAAA).await,
            ]
            .concat();
            servers.extend(
                addresses.iter().filter_map(RData::ip_addr).map(|ip| SocketAddr::new(ip, 53)),
            );
        }
        servers
    }
}

#[async_trait]
impl DnsProvider for PropagatedDns {
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError> {
        let name = self.follow_cnames(record).await?;
        let text = name.to_ascii().trim_end_matches('.').to_owned();
        self.provider.publish_at(&text, record).await?;
        let waited = self.propagation_timeout();
        let began = Instant::now();
        for server in self.find_name_servers(&name).await {
            // A server that this host cannot reach, for example over IPv6, does not count.
            let Some(mut reply) =
                ask(server, &name, RecordType::TXT).await.filter(|reply| reply.authoritative)
            else {
                continue;
            };
            while !has_text(&reply, &record.value) {
                if began.elapsed() >= waited {
                    return self.timeout.map_or(Ok(()), |_| {
                        Err(DnsError::NotPropagated { name: text, server, waited })
                    });
                }
                sleep(POLL_INTERVAL).await;
                reply = ask(server, &name, RecordType::TXT).await.unwrap_or(reply);
            }
        }
        Ok(())
    }

    async fn withdraw(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.provider
            .withdraw_at(self.follow_cnames(record).await?.to_ascii().trim_end_matches('.'), record)
            .await
    }

    fn propagation_timeout(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }
}
