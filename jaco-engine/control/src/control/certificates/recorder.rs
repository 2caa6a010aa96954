//! Writes the progress of an attempt to the log: its order, and the challenge of the domain.

use std::{sync::Mutex, time::Duration};

use async_trait::async_trait;
use jaco_ingress::acme::{Cause, PlacedOrder, Publisher, challenge::CHALLENGE_LIFE};
use jaco_model::{
    model::{AcmeOrder, Challenge, Domain},
    sync::LockExt as _,
};
use jaco_state::{
    command::{AdvanceIssuance, Command, PublishChallenge, WithdrawChallenge},
    seal,
    state::{Issuance, Published, row::Row as _},
};
use prost::Message as _;
use zeroize::Zeroizing;

use super::IssuerContext;

/// Interval between checks whether the nodes serve a challenge.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time limit for the nodes to serve a challenge. The attempt continues without those that exceed it.
const SERVING_TIMEOUT: Duration = Duration::from_secs(10);

/// Writes on behalf of one attempt.
pub(super) struct Recorder<'a> {
    pub(super) context: &'a IssuerContext,
    pub(super) domain: &'a Domain,
    pub(super) attempt: u32,
    /// The directory of the CA.
    pub(super) directory: &'a str,
    /// The reason why the CA may not find the record of a DNS challenge.
    pub(super) doubt: Mutex<Option<String>>,
}

impl Recorder<'_> {
    /// Seals the key of an order for its row.
    fn seal_key(&self, key: &str) -> Vec<u8> {
        let sealed = self.context.issuer.keyring.seal(seal::CERTIFICATE, key.as_bytes());
        sealed.write().encode_to_vec()
    }

    /// Opens the order of a row, so that it can be continued. Returns `None` when its key cannot be read.
    pub(super) fn open_order(&self, order: &AcmeOrder) -> Option<PlacedOrder> {
        let sealed = jaco_model::pb::SealedValue::decode(order.sealed_key.as_slice()).ok()?;
        let sealed = jaco_model::model::Sealed::read(sealed).ok()?;
        let plain = self.context.issuer.keyring.open(seal::CERTIFICATE, &sealed).ok()?;
        let key = Zeroizing::new(std::str::from_utf8(&plain).ok()?.to_owned());
        Some(PlacedOrder { url: order.url.clone(), key })
    }

    /// Waits until every node that the CA may ask serves the published challenge.
    async fn wait_until_served(&self) {
        let IssuerContext { state, clock, .. } = self.context;
        let Some(published) = self.context.row(self.domain, self.attempt) else { return };
        let until = clock.now().after(SERVING_TIMEOUT);
        while !self.context.is_served(&state.newest(), published.version) {
            if clock.now() >= until {
                tracing::warn!(domain = %self.domain, "some nodes do not serve the challenge yet");
                return;
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }
}

#[async_trait]
impl Publisher for Recorder<'_> {
    async fn keep(&self, order: &PlacedOrder) -> Result<(), Cause> {
        let order = AcmeOrder {
            directory: self.directory.to_owned(),
            url: order.url.clone(),
            sealed_key: self.seal_key(&order.key),
        };
        loop {
            let present =
                self.context.row(self.domain, self.attempt).ok_or("the attempt is over")?;
            let row = present.row.placed(self.attempt, order.clone());
            let row = row.ok_or("another order was placed in this attempt")?;
            let issuance = Issuance { row, ..Issuance::clone(&present) };
            if self.context.advance(AdvanceIssuance { issuance, certificate: None }).await? {
                return Ok(());
            }
        }
    }

    async fn publish(&self, challenge: &Challenge) -> Result<(), Cause> {
        if let Challenge::Dns01(record) = challenge {
            let dns = self.context.issuer.options.dns.as_ref().ok_or("there is no DNS provider")?;
            let visibility = dns.publish_and_confirm(record).await?;
            *self.doubt.lock_anyway() = visibility.describe_doubt();
            return Ok(());
        }
        let until = self.context.clock.now().after(CHALLENGE_LIFE);
        let command = Command::PublishChallenge(PublishChallenge {
            domain: self.domain.clone(),
            attempt: self.attempt,
            challenge: Published { challenge: challenge.clone(), until },
        });
        self.context.propose.propose(None, command).await?;
        self.wait_until_served().await;
        Ok(())
    }

    async fn withdraw(&self, challenge: &Challenge) {
        let withdrawn: Result<(), Cause> = match (challenge, &self.context.issuer.options.dns) {
            (Challenge::Dns01(record), Some(dns)) => dns.withdraw(record).await.map_err(Into::into),
            (Challenge::Dns01(_), None) => Ok(()),
            _ => {
                let until = self.context.clock.now();
                let challenge = Published { challenge: challenge.clone(), until };
                let domain = self.domain.clone();
                let command = Command::WithdrawChallenge(WithdrawChallenge { domain, challenge });
                self.context.propose.propose(None, command).await.map(|_| ()).map_err(Into::into)
            }
        };
        if let Err(error) = withdrawn {
            tracing::warn!(domain = %self.domain, %error, "cannot remove an ACME challenge");
        }
    }
}
