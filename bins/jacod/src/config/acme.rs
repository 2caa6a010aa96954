//! Parses the keys of `jacod.yaml` about certificates. Pure: the node reads the files that they name at its
//! start.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::Deserialize;
use serde_saphyr::Spanned;

use super::{ConfigError, values::forwarder};

/// Production directory of Let's Encrypt.
const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// Maximum time for a DNS provider, including all its servers.
const DNS_PROVIDER_TIMEOUT: Duration = Duration::from_secs(120);

/// Settings for obtaining certificates while this node is the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Acme {
    pub(crate) enabled: bool,
    /// URL of the CA's ACME directory.
    pub(crate) ca: String,
    pub(crate) email: Option<String>,
    /// ACME directory for test orders. `None` means the staging directory of Let's Encrypt if the CA is Let's
    /// Encrypt.
    pub(crate) staging_ca: Option<String>,
    pub(crate) skip_staging: bool,
    /// PEM file with additional root certificates for the connection to the CA.
    pub(crate) ca_bundle: Option<PathBuf>,
    pub(crate) challenge: ChallengeSetting,
    pub(crate) eab: Option<ExternalAccountSection>,
    pub(crate) dns: Option<DnsProviderSection>,
    /// The resolvers that find the name servers of a zone.
    pub(crate) resolvers: Vec<SocketAddr>,
    /// How long to wait for those servers.
    pub(crate) propagation_timeout: Option<Duration>,
}

impl Default for Acme {
    fn default() -> Self {
        Self {
            enabled: true,
            ca: LETS_ENCRYPT.to_owned(),
            email: None,
            staging_ca: None,
            skip_staging: false,
            ca_bundle: None,
            challenge: ChallengeSetting::Auto,
            eab: None,
            dns: None,
            resolvers: Vec::new(),
            propagation_timeout: None,
        }
    }
}

/// Type of the ACME challenge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "lowercase", ascii_case_insensitive)]
pub(crate) enum ChallengeSetting {
    Auto,
    #[strum(serialize = "http-01")]
    Http01,
    #[strum(serialize = "tls-alpn-01")]
    TlsAlpn01,
    #[strum(serialize = "dns-01")]
    Dns01,
}

/// External account binding: an existing account at the CA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExternalAccountSection {
    pub(crate) key_id: String,
    /// File with its key, in base64url.
    pub(crate) key_file: PathBuf,
}

/// Publishes the TXT records of DNS challenges, and the records that follow the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DnsProviderSection {
    /// A program of the operator.
    Exec { program: PathBuf, timeout: Duration },
    /// Cloudflare's API.
    Cloudflare { token_file: PathBuf, url: Option<String> },
    /// A name server that accepts dynamic updates (RFC 2136).
    Update {
        server: SocketAddr,
        zones: Vec<String>,
        key: Option<UpdateKey>,
        secondaries: Vec<SocketAddr>,
        timeout: Duration,
    },
}

/// TSIG key of a name server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UpdateKey {
    pub(crate) name: String,
    pub(crate) algorithm: String,
    /// File with the key, in base64.
    pub(crate) file: PathBuf,
}

/// The value of `acme_eab` as written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EabText {
    key_id: Spanned<String>,
    key_file: Spanned<String>,
}

/// The value of `acme_dns` as written.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct DnsText {
    exec: Option<Spanned<String>>,
    cloudflare: Option<CloudflareText>,
    server: Option<Spanned<String>>,
    zones: Vec<Spanned<String>>,
    key: Option<KeyText>,
    secondaries: Vec<Spanned<String>>,
    #[serde(default)]
    resolvers: Vec<Spanned<String>>,
    propagation_timeout: Option<Spanned<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CloudflareText {
    token_file: Spanned<String>,
    url: Option<Spanned<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyText {
    name: Spanned<String>,
    algorithm: Option<Spanned<String>>,
    file: Spanned<String>,
}

/// All keys about certificates as written.
#[derive(Debug, Default)]
pub(super) struct Text {
    pub(super) enabled: Option<bool>,
    pub(super) ca: Option<Spanned<String>>,
    pub(super) email: Option<Spanned<String>>,
    pub(super) staging_ca: Option<Spanned<String>>,
    pub(super) skip_staging: Option<bool>,
    pub(super) ca_bundle: Option<Spanned<String>>,
    pub(super) challenge: Option<Spanned<ChallengeSetting>>,
    pub(super) eab: Option<EabText>,
    pub(super) dns: Option<Spanned<DnsText>>,
}

/// Validates the keys about certificates.
pub(super) fn read(
    text: Text,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError + Copy,
    misplaced: impl Fn(&'static str, serde_saphyr::Location, &str) -> ConfigError,
) -> Result<Acme, ConfigError> {
    let defaults = Acme::default();
    let section = text.dns.as_ref().map(|dns| &dns.value);
    let resolvers = section
        .iter()
        .flat_map(|dns| &dns.resolvers)
        .map(|written| {
            forwarder(&written.value).map_err(|problem| refuse("acme_dns", written, problem))
        })
        .collect::<Result<_, _>>()?;
    let propagation_timeout = section
        .and_then(|dns| dns.propagation_timeout.as_ref())
        .map(|written| {
            let time = written
                .value
                .parse()
                .ok()
                .map(jaco_model::model::Span::to_std)
                .filter(|time| (1..=24 * 3600).contains(&time.as_secs()));
            time.ok_or_else(|| {
                refuse("acme_dns", written, "must be a time from 1s to 24h".to_owned())
            })
        })
        .transpose()?;
    let dns = match text.dns {
        Some(Spanned { value, referenced, .. }) => {
            Some(dns(value, refuse, |problem| misplaced("acme_dns", referenced, problem))?)
        }
        None => None,
    };
    let challenge = text.challenge.as_ref().map_or(defaults.challenge, |written| written.value);
    if let (ChallengeSetting::Dns01, None, Some(written)) = (challenge, &dns, &text.challenge) {
        let problem = "dns-01 needs `acme_dns`, which sets where records are published";
        return Err(misplaced("acme_challenge", written.referenced, problem));
    }
    Ok(Acme {
        resolvers,
        propagation_timeout,
        enabled: text.enabled.unwrap_or(defaults.enabled),
        ca: match text.ca {
            Some(written) => directory("acme_ca", written, refuse)?,
            None => defaults.ca,
        },
        email: match text.email {
            Some(written) => Some(email(written, refuse)?),
            None => None,
        },
        staging_ca: (text.staging_ca)
            .map(|written| directory("acme_staging_ca", written, refuse))
            .transpose()?,
        skip_staging: text.skip_staging.unwrap_or(defaults.skip_staging),
        ca_bundle: text.ca_bundle.map(|p| path("acme_ca_bundle", p, refuse)).transpose()?,
        challenge,
        eab: match text.eab {
            Some(EabText { key_id, key_file }) => {
                let key_file = path("acme_eab", key_file, refuse)?;
                Some(ExternalAccountSection { key_id: key_id.value, key_file })
            }
            None => None,
        },
        dns,
    })
}

fn dns(
    text: DnsText,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError + Copy,
    misplaced: impl Fn(&str) -> ConfigError,
) -> Result<DnsProviderSection, ConfigError> {
    match (text.exec, text.server, text.cloudflare) {
        (None, None, Some(CloudflareText { token_file, url })) => {
            if !text.zones.is_empty() || text.key.is_some() || !text.secondaries.is_empty() {
                return Err(misplaced("takes `zones`, `key` and `secondaries` only with `server`"));
            }
            if let Some(url) = url.as_ref().filter(|url| !is_confidential(&url.value)) {
                return Err(refuse("acme_dns", url, "must be an https URL".to_owned()));
            }
            let token_file = path("acme_dns", token_file, refuse)?;
            Ok(DnsProviderSection::Cloudflare { token_file, url: url.map(|url| url.value) })
        }
        (Some(program), None, None) => {
            let program = path("acme_dns", program, refuse)?;
            Ok(DnsProviderSection::Exec { program, timeout: DNS_PROVIDER_TIMEOUT })
        }
        (None, Some(server), None) => {
            let address = |written: &Spanned<String>| {
                forwarder(&written.value).map_err(|problem| refuse("acme_dns", written, problem))
            };
            if text.zones.is_empty() {
                return Err(misplaced("needs `zones`, the zones that the server may update"));
            }
            let key = match text.key {
                Some(KeyText { name, algorithm, file }) => Some(UpdateKey {
                    name: name.value,
                    algorithm: algorithm.map_or_else(|| "hmac-sha256".to_owned(), |a| a.value),
                    file: path("acme_dns", file, refuse)?,
                }),
                None => None,
            };
            Ok(DnsProviderSection::Update {
                server: address(&server)?,
                zones: text.zones.into_iter().map(|zone| zone.value).collect(),
                key,
                secondaries: text.secondaries.iter().map(address).collect::<Result<_, _>>()?,
                timeout: DNS_PROVIDER_TIMEOUT,
            })
        }
        _ => Err(misplaced(
            "needs either `exec` (a command), `server` (a name server) or `cloudflare`",
        )),
    }
}

/// Returns whether the requests to a URL are encrypted, or stay on this host.
fn is_confidential(url: &str) -> bool {
    let host = url.strip_prefix("http://").and_then(|rest| rest.split('/').next());
    let is_local = |host: &str| host.parse().is_ok_and(|at: SocketAddr| at.ip().is_loopback());
    url.starts_with("https://") || host.is_some_and(is_local)
}

pub(super) fn path(
    key: &'static str,
    written: Spanned<String>,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<PathBuf, ConfigError> {
    if Path::new(&written.value).is_absolute() {
        return Ok(written.value.into());
    }
    Err(refuse(key, &written, "must be an absolute path".to_owned()))
}

fn directory(
    key: &'static str,
    written: Spanned<String>,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<String, ConfigError> {
    let rest = written.value.strip_prefix("https://").unwrap_or_default();
    if rest.is_empty() || rest.starts_with('/') || rest.contains(char::is_whitespace) {
        let problem = "must be the https URL of an ACME directory".to_owned();
        return Err(refuse(key, &written, problem));
    }
    Ok(written.value)
}

fn email(
    written: Spanned<String>,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<String, ConfigError> {
    let parts = written.value.split_once('@');
    let good = parts.is_some_and(|(who, at)| {
        let plain = |part: &str| !part.is_empty() && !part.contains(char::is_whitespace);
        plain(who) && plain(at) && !at.contains('@')
    });
    if good {
        Ok(written.value)
    } else {
        Err(refuse("acme_email", &written, "must be an e-mail address".to_owned()))
    }
}
