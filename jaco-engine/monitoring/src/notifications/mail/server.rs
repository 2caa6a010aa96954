//! Reads the URL of an SMTP server, and hands a mail to that server.

use std::net::IpAddr;

use jaco_https::{CertificateDer, reqwest::Url, verify_server};
use lettre::{
    Address, Message,
    transport::smtp::{
        self, SMTP_PORT, SUBMISSION_PORT, SUBMISSIONS_PORT,
        authentication::{Credentials, DEFAULT_MECHANISMS},
        client::{AsyncSmtpConnection, CertificateStore, TlsParameters},
        extension::ClientId,
    },
};
use percent_encoding::percent_decode_str;

use super::{ChannelError, wrap_error};

const URL_FORM: &str = "smtp://user:password@mail.example:587, with special characters \
                        percent-encoded, and no parameter but `tls=off` or `tls=required`";

/// The point at which a connection is encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encryption {
    Never,
    /// With STARTTLS, if the server offers it.
    IfOffered,
    StartTls,
    FromStart,
}

/// An SMTP server, and how to talk to it.
pub(super) struct MailServer {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) encryption: Encryption,
    /// The name in `EHLO`.
    pub(super) greeting: ClientId,
    credentials: Option<Credentials>,
}

impl MailServer {
    /// Requires STARTTLS, unless the server is on this host or the URL has `tls=off`.
    pub(super) fn from_url(url: &Url, sender: &Address) -> Result<Self, ChannelError> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());

        let encryption = match (url.scheme(), url.query()) {
            // A `#` probably belongs to the password.
            _ if url.fragment().is_some() => return Err(ChannelError::Url(URL_FORM)),
            ("smtps", None) => Encryption::FromStart,
            ("smtps", Some(query)) if query.starts_with("tls=") => Encryption::FromStart,
            (_, None) if is_local => Encryption::Never,
            (_, None | Some("tls=required")) => Encryption::StartTls,
            (_, Some("tls=off")) => Encryption::Never,
            (_, Some("tls=opportunistic")) => Encryption::IfOffered,
            _ => return Err(ChannelError::Url(URL_FORM)),
        };
        let default_port = match encryption {
            Encryption::Never => SMTP_PORT,
            Encryption::IfOffered | Encryption::StartTls => SUBMISSION_PORT,
            Encryption::FromStart => SUBMISSIONS_PORT,
        };

        let credentials = match url.password() {
            Some(password) => Some(Credentials::new(decode(url.username())?, decode(password)?)),
            None => None,
        };
        Ok(Self {
            host: host.to_owned(),
            port: url.port().unwrap_or(default_port),
            encryption,
            greeting: choose_greeting(url, sender),
            credentials,
        })
    }

    /// Sends a mail. `load_roots` is called only for an encrypted connection.
    pub(super) async fn send(
        &self,
        mail: &Message,
        load_roots: impl FnOnce() -> Vec<CertificateDer<'static>>,
    ) -> Result<(), ChannelError> {
        let mut connection = self.connect().await.map_err(classify)?;

        // The server has got nothing but the greeting so far.
        if connection.is_encrypted() {
            let chain = connection.certificate_chain().map_err(wrap_error)?;
            verify_server(load_roots(), chain, &self.host).map_err(wrap_error)?;
        }

        if let Some(credentials) = &self.credentials {
            connection.auth(DEFAULT_MECHANISMS, credentials).await.map_err(classify)?;
        }
        connection.send(mail.envelope(), &mail.formatted()).await.map_err(classify)?;

        // This says `QUIT`. The mail is accepted even if that fails.
        connection.abort().await;
        Ok(())
    }

    /// Connects and greets. **The caller must verify the server's certificate.** lettre checks only
    /// that the server has its key, because lettre refuses a self-signed certificate that the host
    /// trusts, and takes no other verifier.
    async fn connect(&self) -> Result<AsyncSmtpConnection, smtp::Error> {
        let tls = TlsParameters::builder(self.host.clone())
            .certificate_store(CertificateStore::None)
            .dangerous_accept_invalid_certs(true)
            .dangerous_accept_invalid_hostnames(true)
            .build_rustls()?;

        let address = (self.host.as_str(), self.port);
        let from_start = (self.encryption == Encryption::FromStart).then(|| tls.clone());
        let mut connection =
            AsyncSmtpConnection::connect_tokio1(address, None, &self.greeting, from_start, None)
                .await?;

        let starts_tls = match self.encryption {
            Encryption::StartTls => true,
            Encryption::IfOffered => connection.can_starttls(),
            Encryption::Never | Encryption::FromStart => false,
        };
        if starts_tls {
            connection.starttls(tls, &self.greeting).await?;
        }
        Ok(connection)
    }
}

/// Returns the path of the URL, or else the sender's domain. Relays refuse a loopback address, and
/// the name of a host is often not qualified.
fn choose_greeting(url: &Url, sender: &Address) -> ClientId {
    let configured = url.path().trim_matches('/');
    if !configured.is_empty() {
        return ClientId::Domain(configured.to_owned());
    }

    // The parser of URLs converts an international name to ASCII.
    let converted = Url::parse(&format!("http://{}", sender.domain())).ok();
    let domain = converted.as_ref().and_then(Url::domain).unwrap_or(sender.domain());
    ClientId::Domain(domain.to_owned())
}

fn decode(text: &str) -> Result<String, ChannelError> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| ChannelError::Url(URL_FORM))?.into_owned())
}

fn classify(error: smtp::Error) -> ChannelError {
    if error.is_permanent() {
        ChannelError::MailRefused(Box::new(error))
    } else {
        wrap_error(error)
    }
}
