//! TLS certificates of domains.

use futures::TryStreamExt as _;
use jaco_model::{
    model::{CertificateSummary, DeploymentName},
    pb,
};
use serde::Serialize;
use tonic::transport::Channel;

use crate::{Client, Error, call::request_id, retry::Idempotent};

/// A certificate to import. Every node serves it.
#[derive(Clone, PartialEq, Eq)]
pub struct ImportCert {
    /// The domain, or a wildcard such as `*.example.com`.
    pub domain: String,
    /// The certificate chain as PEM, leaf first.
    pub chain: String,
    /// The private key as PEM, unencrypted. The cluster stores it encrypted and never returns it.
    pub key: String,
}

impl std::fmt::Debug for ImportCert {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ImportCert").field("domain", &self.domain).finish_non_exhaustive()
    }
}

/// The result of a change to a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CertChanged {
    /// The certificate after the change.
    #[serde(flatten)]
    pub certificate: CertificateSummary,
    /// False when there was nothing to change.
    pub changed: bool,
}

impl TryFrom<pb::CertResponse> for CertChanged {
    type Error = Error;
    fn try_from(answer: pb::CertResponse) -> Result<Self, Error> {
        let certificate =
            answer.certificate.ok_or_else(|| Error::answer("no certificate in the response"))?;
        let certificate = certificate.try_into().map_err(Error::answer)?;
        Ok(Self { certificate, changed: answer.changed })
    }
}

fn service(channel: Channel) -> pb::certs_client::CertsClient<Channel> {
    pb::certs_client::CertsClient::new(channel)
}

/// # Certificates
impl Client {
    /// Lists the domains that have a certificate or need one, sorted by domain. With a deployment, only the domains of
    /// its routes.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn certs(
        &self,
        deployment: Option<&DeploymentName>,
    ) -> Result<Vec<CertificateSummary>, Error> {
        let deployment = deployment.map(ToString::to_string).unwrap_or_default();
        let request = pb::ListCertsRequest { deployment };
        let rows = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).list(r).await })
            .await?;
        rows.map_err(Error::from)
            .and_then(async |row| row.try_into().map_err(Error::answer))
            .try_collect()
            .await
    }

    /// Imports a certificate for a domain. Every node serves it.
    ///
    /// # Errors
    /// `validation_failed` when the certificate does not fit the domain; `permission_denied`.
    pub async fn import_cert(&self, cert: &ImportCert) -> Result<CertChanged, Error> {
        let request = pb::ImportCertRequest {
            domain: cert.domain.clone(),
            chain: cert.chain.clone(),
            key: cert.key.clone(),
            request_id: request_id(),
        };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).import(r).await })
            .await?
            .try_into()
    }

    /// Renews the certificate of a domain now. Does nothing while a renewal is running.
    ///
    /// # Errors
    /// `certificate_not_found` when the cluster obtains none for the domain, `conflict` when it was imported.
    pub async fn renew_cert(&self, domain: &str) -> Result<CertChanged, Error> {
        let request = pb::RenewCertRequest { domain: domain.to_owned(), request_id: request_id() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).renew(r).await })
            .await?
            .try_into()
    }

    /// Deletes a certificate that no route uses.
    ///
    /// # Errors
    /// `certificate_not_found`, or `conflict` with the deployments that use it.
    pub async fn remove_cert(&self, domain: &str) -> Result<(), Error> {
        let request = pb::RemoveCertRequest { domain: domain.to_owned(), request_id: request_id() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).remove(r).await })
            .await?;
        Ok(())
    }
}
