//! Publishes DNS records by dynamic updates (RFC 2136), signed with a shared key (TSIG).

mod addresses;

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, SocketAddr},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use hickory_proto::{
    op::{Message, MessageType, ResponseCode, update_message},
    rr::{
        Name, RData, Record, RecordSet, RecordType, TSigner,
        rdata::{TXT, tsig::TsigAlgorithm},
    },
};
use tokio::time::Instant;
use zeroize::Zeroizing;

use self::addresses::AddressRecords;
use super::{
    DnsError, DnsProvider, TxtRecord,
    query::{ask, has_text, send_tcp},
};
use crate::store::Domain;

/// The TTL of a record. A challenge is only needed for minutes.
const RECORD_TTL_SECONDS: u32 = 60;
/// The largest accepted difference between the clocks of this node and the server.
const MAX_CLOCK_SKEW_SECONDS: u16 = 300;
/// The interval at which a secondary server is asked for a new record.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A TSIG key that this node shares with the server.
#[derive(Clone)]
pub struct TsigKey {
    /// The name of the key on the server.
    pub name: String,
    /// The algorithm: `hmac-sha256`, `hmac-sha384` or `hmac-sha512`.
    pub algorithm: String,
    /// The decoded key.
    pub secret: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for TsigKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("TsigKey");
        out.field("name", &self.name).field("algorithm", &self.algorithm).finish_non_exhaustive()
    }
}

/// The settings for dynamic updates.
#[derive(Debug, Clone)]
pub struct Rfc2136Settings {
    /// The primary server, which gets the updates.
    pub server: SocketAddr,
    /// The zones that may be changed on this server.
    pub zones: Vec<String>,
    /// The key that signs the updates.
    pub key: Option<TsigKey>,
    /// Other authoritative servers. A CA may ask them, and they get changes later than the primary server.
    pub secondaries: Vec<SocketAddr>,
    /// The longest time for one change, including all servers.
    pub timeout: Duration,
}

/// The reason for which an update failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Rfc2136Error {
    /// A name or key in the settings is invalid.
    #[error("{what} {value:?} cannot be used")]
    Settings {
        /// The invalid setting.
        what: &'static str,
        /// Its value, which never is the key itself.
        value: String,
    },
    /// The server cannot be reached.
    #[error("{server} cannot be reached")]
    Io {
        /// The address of the server.
        server: SocketAddr,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The server did not answer in time, or a secondary server did not get the change.
    #[error("{server} did not answer with the changed record in time")]
    TimedOut {
        /// The address of the server.
        server: SocketAddr,
    },
    /// The server refused the update.
    #[error("{server} refused the update: {code}{}", explain_code(*.code))]
    Code {
        /// The address of the server.
        server: SocketAddr,
        /// The response code.
        code: ResponseCode,
    },
    /// The answer of the server is invalid or not signed correctly.
    #[error("invalid answer from {server}: {reason}")]
    Message {
        /// The address of the server.
        server: SocketAddr,
        /// The reason.
        reason: String,
    },
}

/// Returns the usual causes of a response code.
fn explain_code(code: ResponseCode) -> &'static str {
    match code {
        ResponseCode::NotAuth => " (the key is wrong, or the server does not have the zone)",
        ResponseCode::Refused => {
            " (its update policy does not allow this key to change the record)"
        }
        _ => "",
    }
}

/// A DNS provider that sends dynamic updates.
pub struct Rfc2136Dns {
    server: SocketAddr,
    secondaries: Vec<SocketAddr>,
    zones: Vec<Name>,
    signer: Option<TSigner>,
    timeout: Duration,
}

impl fmt::Debug for Rfc2136Dns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Rfc2136Dns");
        out.field("server", &self.server).field("zones", &self.zones).finish_non_exhaustive()
    }
}

enum RecordChange {
    Add,
    Remove,
}

impl Rfc2136Dns {
    /// Creates a provider for the zones of a server.
    ///
    /// # Errors
    /// A name is invalid, or the algorithm is not supported.
    pub fn new(settings: Rfc2136Settings) -> Result<Self, Rfc2136Error> {
        let invalid = |what, value: &str| Rfc2136Error::Settings { what, value: value.to_owned() };
        let name = |what: &'static str, text: &str| {
            let mut name = Name::from_ascii(text).map_err(|_| invalid(what, text))?;
            name.set_fqdn(true);
            Ok::<_, Rfc2136Error>(name)
        };
        let zones = settings.zones.iter().map(|zone| name("the zone", zone));
        let mut zones = zones.collect::<Result<Vec<_>, _>>()?;
        zones.sort_by_key(|zone| std::cmp::Reverse(zone.num_labels()));
        let signer = settings.key.map(|key| {
            let algorithm = match key.algorithm.to_ascii_lowercase().as_str() {
                "hmac-sha256" => TsigAlgorithm::HmacSha256,
                "hmac-sha384" => TsigAlgorithm::HmacSha384,
                "hmac-sha512" => TsigAlgorithm::HmacSha512,
                _ => return Err(invalid("the algorithm", &key.algorithm)),
            };
            let key_name = name("the name of the key", &key.name)?;
            TSigner::new(key.secret.to_vec(), algorithm, key_name, MAX_CLOCK_SKEW_SECONDS)
                .map_err(|_| invalid("the key", &key.name))
        });
        Ok(Self {
            server: settings.server,
            secondaries: settings.secondaries,
            zones,
            signer: signer.transpose()?,
            timeout: settings.timeout,
        })
    }

    /// Parses the name of a record that belongs to `domain`. Returns it with its zone.
    fn find_zone(&self, text: &str, domain: &Domain) -> Result<(Name, Name), DnsError> {
        let mut name = Name::from_ascii(text).map_err(|_| {
            let cause = Rfc2136Error::Settings { what: "the name", value: text.to_owned() };
            DnsError::from_cause(text, cause)
        })?;
        name.set_fqdn(true);

        let zone = self.zones.iter().find(|zone| zone.zone_of(&name));
        let zone = zone.ok_or_else(|| DnsError::NoZone { domain: domain.clone() })?;
        Ok((name, zone.clone()))
    }

    async fn change(
        &self,
        change: RecordChange,
        text: &str,
        record: &TxtRecord,
    ) -> Result<(), DnsError> {
        let refused = |cause: Rfc2136Error| DnsError::from_cause(text, cause);
        let (name, zone) = self.find_zone(text, &record.domain)?;

        let data = TXT::try_from(record.value.clone()).map(RData::TXT).map_err(|error| {
            refused(Rfc2136Error::Message { server: self.server, reason: error.to_string() })
        })?;
        let set = RecordSet::from(Record::from_rdata(name.clone(), RECORD_TTL_SECONDS, data));
        let deadline = Instant::now() + self.timeout;
        let (message, must_appear) = match change {
            RecordChange::Add => (update_message::append(set, zone, false, false), true),
            RecordChange::Remove => (update_message::delete_by_rdata(set, zone, false), false),
        };
        self.run_until(deadline, self.server, self.update(message)).await.map_err(refused)?;
        if must_appear {
            for server in &self.secondaries {
                let appeared = self.wait_for_record(*server, &name, &record.value);
                self.run_until(deadline, *server, appeared).await.map_err(refused)?;
            }
        }
        Ok(())
    }

    async fn run_until(
        &self,
        deadline: Instant,
        server: SocketAddr,
        work: impl Future<Output = Result<(), Rfc2136Error>>,
    ) -> Result<(), Rfc2136Error> {
        let done = tokio::time::timeout_at(deadline, work).await;
        done.unwrap_or(Err(Rfc2136Error::TimedOut { server }))
    }

    async fn update(&self, mut message: Message) -> Result<(), Rfc2136Error> {
        let server = self.server;
        let invalid_message = |reason: String| Rfc2136Error::Message { server, reason };
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let verifier = match &self.signer {
            Some(signer) => message
                .finalize(signer, now.as_secs())
                .map_err(|e| invalid_message(e.to_string()))?,
            None => None,
        };
        let bytes = query(server, &message).await?;
        let answer = Message::from_vec(&bytes).map_err(|e| invalid_message(e.to_string()))?;
        if answer.id != message.id || answer.message_type != MessageType::Response {
            return Err(invalid_message("it does not belong to this update".to_owned()));
        }
        // A server that does not know the key cannot sign its refusal.
        if answer.response_code != ResponseCode::NoError {
            return Err(Rfc2136Error::Code { server, code: answer.response_code });
        }
        match verifier {
            Some(mut verifier) => {
                verifier.verify(&bytes).map(drop).map_err(|e| invalid_message(e.to_string()))
            }
            None => Ok(()),
        }
    }

    /// Waits until a server returns the record.
    async fn wait_for_record(
        &self,
        server: SocketAddr,
        name: &Name,
        value: &str,
    ) -> Result<(), Rfc2136Error> {
        loop {
            if ask(server, name, RecordType::TXT).await.is_some_and(|reply| has_text(&reply, value))
            {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Sends a message over TCP and returns the answer.
async fn query(server: SocketAddr, message: &Message) -> Result<Vec<u8>, Rfc2136Error> {
    let bytes =
        message.to_vec().map_err(|e| Rfc2136Error::Message { server, reason: e.to_string() })?;
    send_tcp(server, &bytes).await.map_err(|source| Rfc2136Error::Io { server, source })
}

#[async_trait]
impl DnsProvider for Rfc2136Dns {
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.publish_at(&record.name(), record).await
    }

    async fn withdraw(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.withdraw_at(&record.name(), record).await
    }

    async fn publish_at(&self, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        self.change(RecordChange::Add, name, record).await
    }

    async fn withdraw_at(&self, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        self.change(RecordChange::Remove, name, record).await
    }

    async fn list_addresses(&self, name: &Domain) -> Result<BTreeSet<IpAddr>, DnsError> {
        AddressRecords::new(self, name)?.list().await
    }

    async fn set_addresses(
        &self,
        name: &Domain,
        addresses: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        AddressRecords::new(self, name)?.replace(addresses).await
    }
}
