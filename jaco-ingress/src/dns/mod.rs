//! Publishes the TXT records by which a CA validates a domain, and the addresses of a name.
//!
//! A provider must change only the given record and keep other records with the same name: a wildcard and its parent
//! domain are validated by two values under one name.

#[cfg(feature = "cloudflare")]
mod cloudflare;
mod exec;
#[cfg(feature = "rfc2136")]
mod propagation;
#[cfg(feature = "rfc2136")]
mod query;
#[cfg(feature = "rfc2136")]
mod rfc2136;

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use async_trait::async_trait;

#[cfg(feature = "cloudflare")]
pub use cloudflare::{CloudflareDns, CloudflareError};
pub use exec::ExecDns;
pub use jaco_model::model::TxtRecord;
#[cfg(feature = "rfc2136")]
pub use propagation::PropagatedDns;
#[cfg(feature = "rfc2136")]
pub use rfc2136::{Rfc2136Dns, Rfc2136Error, Rfc2136Settings, TsigKey};

#[doc(inline)]
pub use crate::hook::HookError;
use crate::store::Domain;

/// The TTL of A and AAAA records. Many providers allow no lower one.
#[doc(hidden)]
pub const ADDRESS_TTL_SECONDS: u32 = 60;

/// Publishes records in the zone of a domain.
#[async_trait]
pub trait DnsProvider: Send + Sync {
    /// Adds a record and keeps others with the same name. Succeeds if the record exists already. When this returns, all
    /// authoritative servers return the record.
    ///
    /// # Errors
    /// The provider is not responsible for the zone, or the server refuses the change.
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError>;

    /// Publishes a record like [`Self::publish`], and returns whether the name servers were seen to
    /// have it.
    ///
    /// # Errors
    /// See [`Self::publish`].
    async fn publish_and_confirm(&self, record: &TxtRecord) -> Result<RecordVisibility, DnsError> {
        self.publish(record).await?;
        Ok(RecordVisibility::Confirmed)
    }

    /// Removes this record only. Succeeds if the record does not exist.
    ///
    /// # Errors
    /// The provider is not responsible for the zone, or the server refuses the change.
    async fn withdraw(&self, record: &TxtRecord) -> Result<(), DnsError>;

    /// Adds the record under `name`, to which a CNAME leads. By default, the provider must find that name itself.
    ///
    /// # Errors
    /// See [`Self::publish`].
    async fn publish_at(&self, _name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        self.publish(record).await
    }

    /// Undoes [`Self::publish_at`].
    ///
    /// # Errors
    /// See [`Self::withdraw`].
    async fn withdraw_at(&self, _name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        self.withdraw(record).await
    }

    /// Returns how long publishing may wait for name servers. An order gets that much extra time.
    fn propagation_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns the A and AAAA records of exactly this name, without those of a wildcard.
    ///
    /// # Errors
    /// The provider is not responsible for the zone, refuses the credentials, or has a CNAME with
    /// this name. By default, it fails with [`DnsError::AddressesUnsupported`].
    async fn list_addresses(&self, _name: &Domain) -> Result<BTreeSet<IpAddr>, DnsError> {
        Err(DnsError::AddressesUnsupported)
    }

    /// Replaces the A and AAAA records of a name, and changes no other record. The set is not
    /// empty, and the name must have an address at every moment of the change.
    ///
    /// # Errors
    /// See [`Self::list_addresses`].
    async fn set_addresses(
        &self,
        _name: &Domain,
        _addresses: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        Err(DnsError::AddressesUnsupported)
    }
}

/// What is known about a published record when the CA is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordVisibility {
    /// Every name server that could be asked has it.
    Confirmed,
    /// No name server could be asked, and this time has passed instead.
    Unchecked(Duration),
    /// This name server still lacked it at the time limit.
    MissingAt(SocketAddr),
}

impl RecordVisibility {
    /// Explains why the CA may not find the record. Returns `None` if it should.
    #[must_use]
    pub fn describe_doubt(self) -> Option<String> {
        match self {
            Self::Confirmed => None,
            Self::Unchecked(waited) => Some(format!(
                "no name server of the zone could be asked, so JACO waited {} s for the record; \
                 allow outgoing DNS, or set `acme_dns.resolvers` or `acme_dns.propagation_timeout`",
                waited.as_secs()
            )),
            Self::MissingAt(server) => Some(format!(
                "the name server {server} still lacked the record; \
                 `acme_dns.propagation_timeout` sets a longer wait"
            )),
        }
    }
}

/// The reason for which a record could not be published or withdrawn.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DnsError {
    /// The provider is not responsible for the domain.
    #[error("the DNS provider is not responsible for {domain}")]
    NoZone {
        /// The domain.
        domain: Domain,
    },
    /// The server or program refused the change or could not be reached.
    #[error("the DNS provider refused a request for {name}")]
    Refused {
        /// The full name of the record.
        name: String,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },

    /// A name server did not get the record in time.
    #[error(
        "the name server {server} did not have the record {name} after {} s; \
         raise `acme_dns.propagation_timeout`",
        waited.as_secs()
    )]
    NotPropagated {
        /// The full name of the record.
        name: String,
        /// The server.
        server: SocketAddr,
        /// The time limit.
        waited: Duration,
    },
    /// The name is an alias, so it cannot have addresses.
    #[error("{name} is a CNAME; delete that record, or choose another name")]
    #[non_exhaustive]
    Alias {
        /// The name.
        name: Domain,
    },
    /// The provider publishes only challenges.
    #[error("the DNS provider cannot change A and AAAA records")]
    AddressesUnsupported,
}

impl DnsError {
    pub(crate) fn from_cause(
        name: impl ToString,
        cause: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self::Refused { name: name.to_string(), source: cause.into() }
    }
}
