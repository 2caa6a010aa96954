//! The cluster's account at each CA: registered once, with sealed credentials in the state.
//!
//! A CA renews a certificate only for the account that obtained it, so all domains share one account. Its contact
//! follows the settings.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use jaco_ingress::acme::{AcmeClient, phase::IssuanceFailure};
use jaco_model::{model::Sealed, sync::LockExt as _};
use jaco_state::{
    command::{Command, KeepAccount},
    seal,
    state::State,
};
use zeroize::Zeroizing;

use super::{IssuerContext, local};

/// Allows one change of the account at each CA at a time. Clones share the same locks.
#[derive(Debug, Clone, Default)]
pub(in crate::control) struct AccountLocks(Arc<Mutex<BTreeMap<String, Arc<AccountLock>>>>);

#[derive(Debug, Default)]
struct AccountLock {
    /// The number of requests for the account.
    requests: AtomicU64,
    /// The last failure, and the number of requests that had been made by then.
    failed: tokio::sync::Mutex<Option<(u64, IssuanceFailure)>>,
}

impl AccountLocks {
    fn of(&self, directory: &str) -> Arc<AccountLock> {
        Arc::clone(self.0.lock_anyway().entry(directory.to_owned()).or_default())
    }
}

impl IssuerContext {
    /// Returns the credentials of the cluster's account at a CA. Registers an account if there is none, or none but
    /// the one with the `refused` credentials, which the CA does not know any more.
    pub(super) async fn account(
        &self,
        client: &AcmeClient,
        refused: Option<&Zeroizing<String>>,
    ) -> Result<Zeroizing<String>, IssuanceFailure> {
        let lock = self.accounts.of(client.directory());
        let request = lock.requests.fetch_add(1, Ordering::Relaxed);
        let mut failed = lock.failed.lock().await;
        // Requests that waited for a failed registration share its failure. Otherwise each would ask the CA again.
        if let Some((requests, failure)) = &*failed
            && request < *requests
        {
            return Err(failure.clone());
        }
        let account = self.find_or_register(client, refused).await;
        let requests = lock.requests.load(Ordering::Relaxed);
        *failed = account.as_ref().err().map(|failure| (requests, failure.clone()));
        account
    }

    async fn find_or_register(
        &self,
        client: &AcmeClient,
        refused: Option<&Zeroizing<String>>,
    ) -> Result<Zeroizing<String>, IssuanceFailure> {
        let directory = client.directory();
        let state = self.state.newest();
        let contact = list_contact(&state, self.issuer.options.email.as_deref());
        let stored: Vec<_> = state
            .acme_accounts(directory)
            .map(|(email, sealed)| (email, self.open_account(sealed)))
            .collect();
        let usable = stored.iter().filter_map(|(email, account)| Some((*email, account.as_ref()?)));
        let present = usable
            .filter(|(_, account)| Some(*account) != refused)
            .min_by_key(|(email, _)| *email != contact.join(","));
        let (email, account) = match present {
            Some((email, account)) => {
                (self.update_contact(client, account, email, &contact).await?, account.clone())
            }
            None => self.register(client, &contact).await?,
        };
        for (former, _) in &stored {
            if *former != email {
                self.keep_account(directory, former, None).await?;
            }
        }
        Ok(account)
    }

    /// Registers an account with the first address of the contact, and stores it. Returns the address and the
    /// credentials. The next request adds the other addresses, because a CA may refuse more than one.
    async fn register(
        &self,
        client: &AcmeClient,
        contact: &[String],
    ) -> Result<(String, Zeroizing<String>), IssuanceFailure> {
        let options = &self.issuer.options;
        // External accounts exist only at the configured CA, not at the one for dry runs.
        let external = options.external_account.as_ref();
        let external = external.filter(|_| client.directory() == options.directory);
        let address = contact.first();
        let registered = client.register(address.map(String::as_str), external).await;
        let account = registered.map_err(|error| error.failure())?;
        let email = address.cloned().unwrap_or_default();
        self.keep_account(client.directory(), &email, Some(&account)).await?;
        Ok((email, account))
    }

    /// Updates the contact of an account if it has changed. Returns the addresses under which the account is stored
    /// now. The account can also be used if the CA refuses the new contact.
    async fn update_contact(
        &self,
        client: &AcmeClient,
        account: &Zeroizing<String>,
        stored: &str,
        contact: &[String],
    ) -> Result<String, IssuanceFailure> {
        let joined = contact.join(",");
        if joined == stored {
            return Ok(joined);
        }
        let addresses: Vec<&str> = contact.iter().map(String::as_str).collect();
        if let Err(error) = client.update_contact(account, &addresses).await {
            tracing::warn!(%error, "the ACME account keeps its former contact");
            return Ok(stored.to_owned());
        }
        self.keep_account(client.directory(), &joined, Some(account)).await?;
        Ok(joined)
    }

    /// Decrypts the credentials of an account. Returns `None` if this node cannot.
    fn open_account(&self, sealed: &Sealed) -> Option<Zeroizing<String>> {
        let plain = self.issuer.keyring.open(seal::ACCOUNT, sealed).ok()?;
        std::str::from_utf8(&plain).ok().map(|text| Zeroizing::new(text.to_owned()))
    }

    /// Stores the credentials of an account, or deletes them.
    async fn keep_account(
        &self,
        directory: &str,
        email: &str,
        account: Option<&Zeroizing<String>>,
    ) -> Result<(), IssuanceFailure> {
        let credentials =
            account.map(|account| self.issuer.keyring.seal(seal::ACCOUNT, account.as_bytes()));
        let directory = directory.to_owned();
        let email = email.to_owned();
        let command = Command::KeepAccount(KeepAccount { directory, email, credentials });
        let kept = self.propose.propose(None, command).await;
        kept.map(|_| ()).map_err(|error| local(format!("cannot store the ACME account: {error}")))
    }
}

/// Returns the e-mail addresses for all domains that need certificates. Deployments without one use `default`.
fn list_contact(state: &State, default: Option<&str>) -> Vec<String> {
    let emails = state.domains_to_obtain().filter_map(|(_, owner)| {
        let own = state.active_revision(owner).and_then(|revision| revision.acme_email.clone());
        own.or_else(|| default.map(str::to_owned))
    });
    emails.collect::<BTreeSet<_>>().into_iter().collect()
}
