//! Also saves the certificates of CAs on this node's disk, for a cluster that loses its state.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_control::{control::open_certificate, rpc::Membership};
use jaco_ingress::CertStore;
use jaco_model::model::{CertificateSource, Digest, Domain};
use jaco_state::state::State;
use tokio::time::sleep;

/// Pause before failed changes of the cache are retried.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Follows the state until the node stops. Certificates that were in the cache before and are not in the state
/// stay: the cluster may need them.
pub(crate) async fn cache_certificates(membership: Arc<Membership>, cache: Arc<dyn CertStore>) {
    let mut state = membership.state.subscribe();
    let mut cached = BTreeMap::new();
    loop {
        let certificates = ca_certificates(&state.newest());
        let is_complete = if certificates == cached {
            true
        } else {
            update_cache(&membership, &*cache, &mut cached, &certificates).await
        };
        let retry = async {
            if is_complete { std::future::pending().await } else { sleep(RETRY_DELAY).await }
        };
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = retry => {}
        }
    }
}

/// Returns the fingerprints of all certificates from CAs, by domain.
fn ca_certificates(state: &State) -> BTreeMap<Domain, Digest> {
    let all = state.certificates().iter().filter(|(_, c)| c.source == CertificateSource::Acme);
    all.map(|(domain, certificate)| (domain.clone(), certificate.fingerprint)).collect()
}

/// Saves and removes certificates. Returns false if something failed.
async fn update_cache(
    membership: &Membership,
    cache: &dyn CertStore,
    cached: &mut BTreeMap<Domain, Digest>,
    certificates: &BTreeMap<Domain, Digest>,
) -> bool {
    let state = membership.state.newest();
    let mut is_complete = true;
    let removed: Vec<_> =
        cached.keys().filter(|domain| !certificates.contains_key(*domain)).cloned().collect();
    for domain in removed {
        match cache.remove(&domain).await {
            Ok(()) => {
                cached.remove(&domain);
            }
            Err(error) => {
                tracing::warn!(%domain, %error,
                    "cannot remove a certificate from the cache; trying again");
                is_complete = false;
            }
        }
    }
    for (domain, fingerprint) in certificates {
        if cached.get(domain) == Some(fingerprint) {
            continue;
        }
        let certificate = state.certificates().find(domain);
        let Some(certificate) = certificate.and_then(|c| open_certificate(c, &membership.keyring))
        else {
            is_complete = false;
            continue;
        };
        match cache.save(domain, &certificate).await {
            Ok(()) => drop(cached.insert(domain.clone(), *fingerprint)),
            Err(error) => {
                tracing::warn!(%domain, %error,
                    "cannot save a certificate in the cache; trying again");
                is_complete = false;
            }
        }
    }
    is_complete
}
