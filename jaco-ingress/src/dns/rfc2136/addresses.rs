//! Reads and replaces the A and AAAA records of one name on the primary server.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode, UpdateMessage as _},
    rr::{DNSClass, Name, RData, Record, RecordType},
};
use tokio::time::Instant;

use super::{Rfc2136Dns, Rfc2136Error};
use crate::{
    dns::{ADDRESS_TTL_SECONDS, DnsError, query::ask},
    store::Domain,
};

const ADDRESS_TYPES: [RecordType; 2] = [RecordType::A, RecordType::AAAA];
/// The provider's own limit includes the secondary servers, for which addresses do not wait.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(10);

/// The address records of one name.
pub(super) struct AddressRecords<'a> {
    provider: &'a Rfc2136Dns,
    domain: &'a Domain,
    name: Name,
    zone: Name,
}

impl<'a> AddressRecords<'a> {
    pub(super) fn new(provider: &'a Rfc2136Dns, domain: &'a Domain) -> Result<Self, DnsError> {
        let (name, zone) = provider.find_zone(domain.as_str(), domain)?;
        Ok(Self { provider, domain, name, zone })
    }

    pub(super) async fn list(&self) -> Result<BTreeSet<IpAddr>, DnsError> {
        // An update without changes proves the key. Unlike a query, it also ignores wildcards.
        match self.send(self.begin_update_unless(RecordType::ANY)).await {
            Ok(()) => return Ok(BTreeSet::new()),
            Err(Rfc2136Error::Code { code: ResponseCode::YXDomain, .. }) => {}
            Err(error) => return Err(DnsError::from_cause(self.domain, error)),
        }

        let server = self.provider.server;
        let mut addresses = BTreeSet::new();
        for kind in ADDRESS_TYPES {
            let answer = ask(server, &self.name, kind).await;
            let Some(answer) = answer.filter(|answer| answer.authoritative) else {
                let reason = "it does not answer queries for this name with authority".to_owned();
                let cause = Rfc2136Error::Message { server, reason };
                return Err(DnsError::from_cause(self.domain, cause));
            };

            for record in &answer.answers {
                if record.record_type() == RecordType::CNAME {
                    return Err(DnsError::Alias { name: self.domain.clone() });
                }
                addresses.extend(record.data.ip_addr());
            }
        }
        Ok(addresses)
    }

    /// Replaces the records in one update, which the server applies atomically.
    pub(super) async fn replace(&self, addresses: &BTreeSet<IpAddr>) -> Result<(), DnsError> {
        // Beside a CNAME, the server would ignore the addresses and still report success.
        let mut update = self.begin_update_unless(RecordType::CNAME);
        for kind in ADDRESS_TYPES {
            update.add_update(self.name_record_set(DNSClass::ANY, kind));
        }
        for address in addresses {
            let data = RData::from(*address);
            update.add_update(Record::from_rdata(self.name.clone(), ADDRESS_TTL_SECONDS, data));
        }

        self.send(update).await.map_err(|error| match error {
            Rfc2136Error::Code { code: ResponseCode::YXRRSet, .. } => {
                DnsError::Alias { name: self.domain.clone() }
            }
            other => DnsError::from_cause(self.domain, other),
        })
    }

    /// Begins an update that fails if the name has a record of this type.
    fn begin_update_unless(&self, kind: RecordType) -> Message {
        let mut update = Message::new(rand::random(), MessageType::Query, OpCode::Update);
        update.add_zone(Query::query(self.zone.clone(), RecordType::SOA));
        update.add_pre_requisite(self.name_record_set(DNSClass::NONE, kind));
        update
    }

    /// Returns the entry that stands for all records of a type. Its class is `NONE` to require that
    /// there are none, and `ANY` to delete them.
    fn name_record_set(&self, class: DNSClass, kind: RecordType) -> Record {
        let mut record = Record::update0(self.name.clone(), 0, kind);
        record.dns_class = class;
        record
    }

    async fn send(&self, update: Message) -> Result<(), Rfc2136Error> {
        let provider = self.provider;
        let deadline = Instant::now() + provider.timeout.min(UPDATE_TIMEOUT);
        provider.run_until(deadline, provider.server, provider.update(update)).await
    }
}
