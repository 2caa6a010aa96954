//! Obtains a certificate with one ACME order, which is new or continued.
//!
//! The process may end at any step. So the order and its key are stored before the CA is asked for the certificate,
//! which prevents a second certificate, and a challenge is published before the CA is told to validate it. This module
//! must not decide on the order, the CA or the type of challenge: the caller passes them.

use async_trait::async_trait;
use instant_acme::{
    AuthorizationStatus, CertificateIdentifier, ChallengeHandle, ChallengeStatus, ChallengeType,
    Identifier, NewOrder, Order, OrderStatus, RetryPolicy,
};
use jaco_model::model::{CertificateValidity, Timestamp};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use zeroize::Zeroizing;

use super::{
    challenge::{Challenge, ChallengeKind},
    client::{AcmeClient, AcmeSession, MAX_NONCE_RETRIES},
    error::{AcmeError, Cause},
    phase::IssuanceFailureKind,
};
use crate::{
    dns::TxtRecord,
    store::{Certificate, Domain},
    tls::check_certificate,
};

/// An order at the CA, with the private key for its certificate.
#[derive(Clone)]
pub struct PlacedOrder {
    /// The URL of the order.
    pub url: String,
    /// The private key, as PEM.
    pub key: Zeroizing<String>,
}

/// The request for a certificate.
#[derive(Clone)]
pub struct OrderRequest<'a> {
    /// The domain of the certificate.
    pub domain: &'a Domain,
    /// The type of challenge that validates the domain.
    pub challenge: ChallengeKind,
    /// The certificate chain that is replaced. CAs that support renewal information (ARI) are told. If the CA objects,
    /// the order is placed without it.
    pub replaces: Option<&'a str>,
    /// The order to continue. `None` places a new one.
    pub resume: Option<PlacedOrder>,
}

/// A certificate that was issued and checked.
#[derive(Debug, Clone)]
pub struct Obtained {
    /// The certificate chain and its key.
    pub certificate: Certificate,
    /// The time for which it is valid.
    pub validity: CertificateValidity,
}

/// Stores orders and publishes challenges on behalf of one attempt.
#[async_trait]
pub trait Publisher: Send + Sync {
    /// Stores the order, so that another issuer can continue it. When this returns, it is stored.
    ///
    /// # Errors
    /// The order cannot be stored, or the attempt has ended. Then the order must not be finalized.
    async fn keep(&self, order: &PlacedOrder) -> Result<(), Cause>;

    /// Publishes a challenge. Succeeds if it is published already. When this returns, every server that the CA may ask
    /// answers it.
    ///
    /// # Errors
    /// Some servers may not answer the challenge.
    async fn publish(&self, challenge: &Challenge) -> Result<(), Cause>;

    /// Withdraws a challenge. One that is not withdrawn expires.
    async fn withdraw(&self, challenge: &Challenge);
}

impl AcmeClient {
    /// Obtains a certificate. The future can be dropped at any time; this or another client can then continue the
    /// order. After a rejected nonce, the same order is continued.
    ///
    /// # Errors
    /// The CA refuses, does not answer or sends an invalid response, or the publisher fails.
    pub async fn obtain(
        &self,
        credentials: &str,
        mut request: OrderRequest<'_>,
        publisher: &dyn Publisher,
    ) -> Result<Obtained, AcmeError> {
        for _ in 0..MAX_NONCE_RETRIES {
            let mut placed = None;
            match self.run_order(credentials, &request, publisher, &mut placed).await {
                Err(error) if error.is_bad_nonce() => request.resume = placed.or(request.resume),
                ended => return ended,
            }
        }
        self.run_order(credentials, &request, publisher, &mut None).await
    }

    /// Runs one attempt to finish the order. Sets `placed` to the new order as soon as it is stored.
    async fn run_order(
        &self,
        credentials: &str,
        request: &OrderRequest<'_>,
        publisher: &dyn Publisher,
        placed: &mut Option<PlacedOrder>,
    ) -> Result<Obtained, AcmeError> {
        let session = self.session(credentials).await?;
        let (mut order, key) = match &request.resume {
            Some(placed) => {
                let order = session.account.order(placed.url.clone()).await;
                (order.map_err(session.error("continue the order"))?, placed.key.clone())
            }
            None => {
                let (order, new_order) = place_order(&session, request, publisher).await?;
                (order, placed.insert(new_order).key.clone())
            }
        };
        let mut published = Vec::new();
        let validated =
            self.validate_domain(&session, &mut order, request, publisher, &mut published).await;
        let chain = match validated {
            Ok(()) => self.fetch_certificate(&session, &mut order, request.domain, &key).await,
            Err(error) => Err(error),
        };
        // CAs validate from several places and more than once, so challenges are answered until the order has ended. If
        // its state is unknown, they stay published, because the order is continued later.
        if !matches!(&chain, Err(e) if e.failure().kind == IssuanceFailureKind::Unreachable) {
            for challenge in &published {
                publisher.withdraw(challenge).await;
            }
        }
        let chain = chain?;
        let now = Timestamp::from_system_time(std::time::SystemTime::now());
        let checked =
            check_certificate(&chain, &key, request.domain, now).map_err(AcmeError::Unusable)?;
        Ok(Obtained { certificate: Certificate { chain, key }, validity: checked.validity })
    }

    /// Validates the domain, until the order is ready to be finalized or further. Adds the challenges to `published`.
    async fn validate_domain(
        &self,
        session: &AcmeSession,
        order: &mut Order,
        request: &OrderRequest<'_>,
        publisher: &dyn Publisher,
        published: &mut Vec<Challenge>,
    ) -> Result<(), AcmeError> {
        let status = order.state().status;
        if matches!(status, OrderStatus::Ready | OrderStatus::Processing | OrderStatus::Valid) {
            if request.resume.is_some() {
                find_published(session, order, request, published).await?;
            }
            return Ok(());
        }
        if status == OrderStatus::Invalid {
            return Err(fetch_refusal(session, order).await);
        }
        let objection = answer_challenges(session, order, request, publisher, published).await?;
        if let Some(objection) = objection {
            // This refusal does not matter if an earlier issuer has already requested the validation and it is finished
            // by now.
            order.refresh().await.map_err(session.error("continue the order"))?;
            match order.state().status {
                OrderStatus::Pending => return Err(objection),
                OrderStatus::Invalid => return Err(fetch_refusal(session, order).await),
                OrderStatus::Ready | OrderStatus::Processing | OrderStatus::Valid => return Ok(()),
            }
        }
        match order.poll_ready(&self.retry_policy()).await {
            Ok(OrderStatus::Ready | OrderStatus::Processing | OrderStatus::Valid) => Ok(()),
            Err(error) if order.state().status != OrderStatus::Invalid => {
                Err(session.error("wait for the validation of the domain")(error))
            }
            Ok(_) | Err(_) => Err(fetch_refusal(session, order).await),
        }
    }

    async fn fetch_certificate(
        &self,
        session: &AcmeSession,
        order: &mut Order,
        domain: &Domain,
        key: &str,
    ) -> Result<String, AcmeError> {
        if order.state().status == OrderStatus::Ready {
            let request = create_signing_request(domain, key)
                .map_err(|e| AcmeError::Input { what: "the key of the order", source: e.into() })?;
            order.finalize_csr(request.der()).await.map_err(session.error("finalize the order"))?;
        }
        let operation = "fetch the certificate";
        if order.state().status == OrderStatus::Valid {
            let chain = order.certificate().await.map_err(session.error(operation))?;
            return chain.ok_or(AcmeError::TimedOut { operation });
        }
        match order.poll_certificate(&self.retry_policy()).await {
            Ok(chain) => Ok(chain),
            Err(_) if order.state().status == OrderStatus::Invalid => {
                Err(fetch_refusal(session, order).await)
            }
            Err(error) => Err(session.error(operation)(error)),
        }
    }

    fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy::new().backoff(1.5).timeout(self.limits.work)
    }
}

/// Places a new order and stores it.
async fn place_order(
    session: &AcmeSession,
    request: &OrderRequest<'_>,
    publisher: &dyn Publisher,
) -> Result<(Order, PlacedOrder), AcmeError> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .map_err(|e| AcmeError::Input { what: "the random number generator", source: e.into() })?;
    let key = Zeroizing::new(key.serialize_pem());
    let names = [Identifier::Dns(request.domain.as_str().to_owned())];
    let leaf = request.replaces.and_then(|c| CertificateDer::from_pem_slice(c.as_bytes()).ok());
    let replaces = leaf.as_ref().and_then(|leaf| CertificateIdentifier::try_from(leaf).ok());
    let order = match replaces {
        // A certificate is more important than the notice that it replaces another one.
        Some(old) => match request_order(session, &NewOrder::new(&names).replaces(old)).await {
            Err(error) if error.may_concern_replacement() => {
                request_order(session, &NewOrder::new(&names)).await?
            }
            placed => placed?,
        },
        None => request_order(session, &NewOrder::new(&names)).await?,
    };
    let placed = PlacedOrder { url: order.url().to_owned(), key };
    publisher
        .keep(&placed)
        .await
        .map_err(|source| AcmeError::Publish { operation: "keep the order", source })?;
    Ok((order, placed))
}

async fn request_order(session: &AcmeSession, order: &NewOrder<'_>) -> Result<Order, AcmeError> {
    session.account.new_order(order).await.map_err(session.error("place an order"))
}

/// Adds the challenges that a lost issuer may have left published. Unreadable ones are skipped and expire.
async fn find_published(
    session: &AcmeSession,
    order: &mut Order,
    request: &OrderRequest<'_>,
    published: &mut Vec<Challenge>,
) -> Result<(), AcmeError> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        match authorization.map_err(session.error("read the authorization")) {
            Ok(mut authorization) => {
                let handle = authorization.challenge(challenge_type(request.challenge));
                published.extend(handle.map(|handle| build_challenge(&handle, request)));
            }
            Err(error) if error.is_bad_nonce() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(())
}

/// Publishes the challenges and asks the CA to validate them. Returns a refusal that may not matter, because the
/// validation may have been requested before.
async fn answer_challenges(
    session: &AcmeSession,
    order: &mut Order,
    request: &OrderRequest<'_>,
    publisher: &dyn Publisher,
    published: &mut Vec<Challenge>,
) -> Result<Option<AcmeError>, AcmeError> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization.map_err(session.error("read the authorization"))?;
        match authorization.status {
            AuthorizationStatus::Valid => continue,
            AuthorizationStatus::Pending => {}
            _ => return Err(fetch_refusal(session, order).await),
        }
        let offered = authorization.challenges.iter().map(|c| format!("{:?}", c.r#type)).collect();
        let Some(mut handle) = authorization.challenge(challenge_type(request.challenge)) else {
            let name = request.domain.to_string();
            let wanted = request.challenge.as_str();
            return Err(AcmeError::NoChallenge { name, wanted, offered });
        };
        let challenge = build_challenge(&handle, request);
        published.push(challenge.clone());
        publisher
            .publish(&challenge)
            .await
            .map_err(|source| AcmeError::Publish { operation: "publish the challenge", source })?;
        if handle.status == ChallengeStatus::Pending
            && let Err(error) = handle.set_ready().await
        {
            return Ok(Some(session.error("request the validation of the domain")(error)));
        }
    }
    Ok(None)
}

fn challenge_type(kind: ChallengeKind) -> ChallengeType {
    match kind {
        ChallengeKind::Http01 => ChallengeType::Http01,
        ChallengeKind::TlsAlpn01 => ChallengeType::TlsAlpn01,
        ChallengeKind::Dns01 => ChallengeType::Dns01,
    }
}

/// Returns the challenge with its answer.
fn build_challenge(handle: &ChallengeHandle<'_>, request: &OrderRequest<'_>) -> Challenge {
    let domain = request.domain.clone();
    let authorized = handle.key_authorization();
    match request.challenge {
        ChallengeKind::Http01 => Challenge::Http01 {
            domain,
            token: handle.token.clone(),
            key_authorization: authorized.as_str().to_owned(),
        },
        ChallengeKind::TlsAlpn01 => {
            let mut digest = [0; 32];
            digest.copy_from_slice(authorized.digest().as_ref());
            Challenge::TlsAlpn01 { domain, digest }
        }
        ChallengeKind::Dns01 => {
            Challenge::Dns01(TxtRecord { domain, value: authorized.dns_value() })
        }
    }
}

/// Returns the reason for which the CA rejected the order. Most CAs store it in the challenge, some in the order.
async fn fetch_refusal(session: &AcmeSession, order: &Order) -> AcmeError {
    let operation = "validate the domain";
    let mut order = match session.account.order(order.url().to_owned()).await {
        Ok(order) => order,
        Err(error) => return session.error(operation)(error),
    };
    let order_error = order.state().error.clone();
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let authorization = match authorization.map_err(session.error(operation)) {
            Ok(authorization) => authorization,
            Err(error) if error.is_bad_nonce() => return error,
            Err(_) => break,
        };
        if let Some(problem) = authorization.challenges.iter().find_map(|c| c.error.as_ref()) {
            return AcmeError::from_problem(operation, problem, None);
        }
    }
    match order_error {
        Some(problem) => AcmeError::from_problem(operation, &problem, None),
        None => AcmeError::Refused {
            operation,
            kind: "about:blank".to_owned(),
            detail: "the CA rejected the order without a reason".to_owned(),
            status: None,
            retry_after: None,
        },
    }
}

fn create_signing_request(
    domain: &Domain,
    key: &str,
) -> Result<rcgen::CertificateSigningRequest, rcgen::Error> {
    let mut params = rcgen::CertificateParams::new([domain.as_str().to_owned()])?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.serialize_request(&rcgen::KeyPair::from_pem(key)?)
}
