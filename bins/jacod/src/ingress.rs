//! Builds the settings of the ingress and of certificates from the configuration and the files that it names.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use jaco_control::control::AcmeOptions;
use jaco_engine::node::{EdgeOptions, IngressOptions};
use jaco_ingress::{
    CertStoreError, DnsProvider, Limits, SealedCertStore,
    acme::ExternalAccount,
    dns::{
        CloudflareDns, CloudflareError, ExecDns, PropagatedDns, Rfc2136Dns, Rfc2136Error,
        Rfc2136Settings, TsigKey,
    },
};
use jaco_manifest::decode_text;
use jaco_model::model::ChallengeKind;

use crate::config::{
    Config,
    acme::{ChallengeSetting, DnsProviderSection, UpdateKey},
};

/// An error in the configuration of certificates.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IngressError {
    #[error("`{key}` in jacod.yaml: {} cannot be read", path.display())]
    File {
        key: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("`acme_dns` in jacod.yaml: {} does not hold a key in base64", path.display())]
    NoKey { path: PathBuf },
    #[error("`acme_dns` in jacod.yaml")]
    Dns(#[source] Rfc2136Error),
    #[error("`acme_dns.cloudflare` in jacod.yaml")]
    Cloudflare(#[source] CloudflareError),
    #[error("cannot open the certificate cache in the data directory")]
    Cache(#[source] CertStoreError),
}

/// Returns the settings of the ingress. `None` if it has no address.
pub(crate) fn options(config: &Config) -> Option<IngressOptions> {
    let mut limits = Limits::default();
    limits.trusted_proxies.clone_from(&config.trusted_proxies);
    limits.https_port = config.https_port;
    limits.threads = std::thread::available_parallelism().map_or(1, usize::from);
    let http = config.http_addr;
    let https = config.https_addr;
    (http.is_some() || https.is_some()).then_some(IngressOptions { http, https, limits })
}

/// Returns the settings for the floating address and the DNS records.
pub(crate) fn configure_edge(config: &Config) -> EdgeOptions {
    let mut options = EdgeOptions::from_host();
    options.hook.clone_from(&config.floating_address_hook);
    options.public_addresses.extend(&config.public_addrs);
    options
}

/// Returns the settings for obtaining certificates while this node is the leader.
pub(crate) fn acme(config: &Config) -> Result<AcmeOptions, IngressError> {
    let acme = &config.acme;
    let external_account = match &acme.eab {
        Some(eab) => Some(ExternalAccount {
            key_id: eab.key_id.clone(),
            hmac_key: read_file("acme_eab", &eab.key_file)?.trim().to_owned().into(),
        }),
        None => None,
    };
    let extra_roots = acme.ca_bundle.as_deref().map(|path| read_file("acme_ca_bundle", path));
    Ok(AcmeOptions {
        enabled: acme.enabled,
        directory: acme.ca.clone(),
        email: acme.email.clone(),
        staging: acme.staging_ca.clone(),
        skip_staging: acme.skip_staging,
        extra_roots: extra_roots.transpose()?,
        external_account,
        challenge: match acme.challenge {
            ChallengeSetting::Auto => None,
            ChallengeSetting::Http01 => Some(ChallengeKind::Http01),
            ChallengeSetting::TlsAlpn01 => Some(ChallengeKind::TlsAlpn01),
            ChallengeSetting::Dns01 => Some(ChallengeKind::Dns01),
        },
        dns: acme.dns.as_ref().map(|dns| build_dns_provider(dns, config)).transpose()?,
        ..AcmeOptions::default()
    })
}

/// Opens the certificate cache, which survives the loss of the cluster's state.
pub(crate) fn cache(config: &Config) -> Result<SealedCertStore, IngressError> {
    let cache = config.data_dir.join("cache");
    SealedCertStore::open_with_key_file(cache.join("certificates"), cache.join("certificates.key"))
        .map_err(IngressError::Cache)
}

fn build_dns_provider(
    dns: &DnsProviderSection,
    config: &Config,
) -> Result<Arc<dyn DnsProvider>, IngressError> {
    let limit = config.acme.propagation_timeout;
    let provider: Arc<dyn DnsProvider> = match dns {
        DnsProviderSection::Exec { program, timeout } => {
            Arc::new(ExecDns::new(program, limit.unwrap_or_default().max(*timeout)))
        }
        DnsProviderSection::Cloudflare { token_file, url } => {
            let token = read_file("acme_dns", token_file)?;
            let provider = CloudflareDns::new(token.trim()).map_err(IngressError::Cloudflare)?;
            match url {
                Some(url) => Arc::new(provider.with_url(url)),
                None => Arc::new(provider),
            }
        }
        DnsProviderSection::Update { server, zones, key, secondaries, timeout } => {
            let settings = Rfc2136Settings {
                server: *server,
                zones: zones.clone(),
                key: key.as_ref().map(read_tsig_key).transpose()?,
                secondaries: secondaries.clone(),
                timeout: limit.unwrap_or_default().max(*timeout),
            };
            Arc::new(Rfc2136Dns::new(settings).map_err(IngressError::Dns)?)
        }
    };
    let of_host = fs::read_to_string(crate::daemon::RESOLV_CONF).unwrap_or_default();
    let of_host = of_host.lines().filter_map(|line| {
        Some(std::net::SocketAddr::new(
            line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok()?,
            53,
        ))
    });
    let configured = [&config.acme.resolvers, &config.forwarders]
        .into_iter()
        .find(|servers| !servers.is_empty());
    Ok(Arc::new(PropagatedDns::new(
        provider,
        configured.cloned().unwrap_or_else(|| of_host.collect()),
        limit,
    )))
}

fn read_tsig_key(key: &UpdateKey) -> Result<TsigKey, IngressError> {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    let text = read_file("acme_dns", &key.file)?;
    let secret = BASE64_STANDARD
        .decode(text.trim())
        .map_err(|_| IngressError::NoKey { path: key.file.clone() })?;
    Ok(TsigKey { name: key.name.clone(), algorithm: key.algorithm.clone(), secret: secret.into() })
}

fn read_file(key: &'static str, path: &Path) -> Result<String, IngressError> {
    let file = |source| IngressError::File { key, path: path.to_owned(), source };
    let bytes = fs::read(path).map_err(file)?;
    decode_text(&bytes).map_err(|problem| file(io::Error::other(format!("it {problem}"))))
}
