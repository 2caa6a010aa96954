//! Publishes the TXT records by which a CA validates a domain.
//!
//! A provider must change only the given record and keep other records with the same name: a wildcard and its parent
//! domain are validated by two values under one name.

mod exec;
#[cfg(feature = "rfc2136")]
mod propagation;
#[cfg(feature = "rfc2136")]
mod query;
#[cfg(feature = "rfc2136")]
mod rfc2136;

use std::{net::SocketAddr, time::Duration};

use async_trait::async_trait;

pub use exec::{ExecDns, HookError};
pub use jaco_model::model::TxtRecord;
#[cfg(feature = "rfc2136")]
pub use propagation::PropagatedDns;
#[cfg(feature = "rfc2136")]
pub use rfc2136::{Rfc2136Dns, Rfc2136Error, Rfc2136Settings, TsigKey};

use crate::store::Domain;

/// Publishes TXT records in the zone of a domain.
#[async_trait]
pub trait DnsProvider: Send + Sync {
    /// Adds a record and keeps others with the same name. Succeeds if the record exists already. When this returns, all
    /// authoritative servers return the record.
    ///
    /// # Errors
    /// The provider is not responsible for the zone, or the server refuses the change.
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError>;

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
    #[error("the DNS provider refused to change {name}")]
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
}
