//! Reads `jacod.yaml`. Unknown keys are errors, and every known key has an effect.
//!
//! In: text. Out: a [`Config`], or one error with its place in the file. The node checks ports and directories
//! when it starts.

pub(crate) mod acme;
mod error;
mod keywords;
mod values;

use std::{
    collections::BTreeMap,
    fs, io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use ipnet::IpNet;
use jaco_manifest::{Source, TextProblem, decode_text, explain_yaml};
use jaco_model::model::{AddressPools, Domain, InvalidAddresses, NodeName};
use serde::Deserialize;
use serde_saphyr::{Location, Spanned};

pub(crate) use self::error::{ConfigError, ConfigPosition};
use self::keywords::keyword;
use self::values::{
    absolute, advertised, engine, filled, forwarder, listener, own_loopback,
    parse_forwarder_timeout, parse_log_limit, port, proxies, socket_address,
};

/// Path of the file, unless `--config` or `JACO_CONFIG` sets another one.
pub(crate) const DEFAULT_PATH: &str = "/etc/jaco/jacod.yaml";

/// A checked configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Config {
    /// Directory for all durable data.
    pub(crate) data_dir: PathBuf,
    /// Name of the node. `None` means the host name.
    pub(crate) node_name: Option<NodeName>,
    /// Address of the operator API.
    pub(crate) listen_addr: SocketAddr,
    /// Address of raft.
    pub(crate) cluster_addr: SocketAddr,
    /// Address that other hosts use. `None` means that it is detected.
    pub(crate) advertise_addr: Option<IpAddr>,
    /// New addresses of other nodes by name, if all hosts have got new ones.
    pub(crate) peers: BTreeMap<NodeName, IpAddr>,
    /// Path of the local socket.
    pub(crate) unix_socket: PathBuf,
    /// Group that may use the local socket.
    pub(crate) socket_group: String,
    /// Socket of the container engine.
    pub(crate) engine_socket: String,
    /// Directory for secrets and configs of containers, in memory.
    pub(crate) files_dir: PathBuf,
    /// Limit for the logs of a container, in bytes. `None` leaves it to the container engine.
    pub(crate) container_log_limit: Option<u64>,
    /// UDP port of the mesh tunnels.
    pub(crate) wg_port: u16,
    /// WireGuard implementation of the mesh.
    pub(crate) mesh: MeshModeSetting,
    /// DNS servers for names outside the cluster. An empty list means those of the host.
    pub(crate) forwarders: Vec<SocketAddr>,
    /// Maximum time for an answer of one server.
    pub(crate) forwarder_timeout: Duration,
    /// Addresses where the DNS server answers programs of this host.
    pub(crate) dns_listen: Vec<SocketAddr>,
    /// Address for HTTP clients. `None` turns HTTP off.
    pub(crate) http_addr: Option<SocketAddr>,
    /// Address for HTTPS clients. `None` turns HTTPS off.
    pub(crate) https_addr: Option<SocketAddr>,
    /// Port of HTTPS in redirects. `None` means that it is detected.
    pub(crate) https_port: Option<u16>,
    /// Settings for obtaining certificates.
    pub(crate) acme: acme::Acme,
    /// Proxies whose forwarding headers are trusted.
    pub(crate) trusted_proxies: Vec<IpNet>,
    /// Addresses for the DNS records that follow the nodes. An empty list means that they are detected.
    pub(crate) public_addrs: Vec<IpAddr>,
    /// Script that moves a provider's floating IP. `None` means that the node announces the address itself.
    pub(crate) floating_address_hook: Option<PathBuf>,
    /// Automatic repair of the network after changes by other programs.
    pub(crate) repair: Repair,
    /// Address for metrics and health checks. `None` turns them off.
    pub(crate) metrics_addr: Option<SocketAddr>,
    /// Address of the dashboard; absent if it is off.
    pub(crate) dashboard_addr: Option<SocketAddr>,
    /// A name of the dashboard, besides the node's name and IP addresses.
    pub(crate) dashboard_domain: Option<Domain>,
    /// True if the dashboard offers terminals into replicas.
    pub(crate) dashboard_terminal: bool,
    /// Disk space for the logs of removed containers; absent for the node's default.
    pub(crate) log_archive_size: Option<u64>,
    /// The memory limit of a build; absent for half of the host's memory.
    pub(crate) build_memory: Option<u64>,
    /// The time limit of a build; absent for the default.
    pub(crate) build_timeout: Option<Duration>,
    /// Address pools for a cluster that is created on this node. `None` means the default pools.
    pub(crate) address_pools: Option<AddressPools>,
    /// Log level.
    pub(crate) log_level: DaemonLogLevel,
    /// Log format.
    pub(crate) log_format: LogFormat,
    /// True if requests to routes are logged.
    pub(crate) access_log: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            data_dir: "/var/lib/jaco".into(),
            node_name: None,
            listen_addr: SocketAddr::from(([0, 0, 0, 0], 7000)),
            cluster_addr: SocketAddr::from(([0, 0, 0, 0], 7001)),
            advertise_addr: None,
            peers: BTreeMap::new(),
            unix_socket: "/var/run/jaco/jaco.sock".into(),
            socket_group: "jaco".to_owned(),
            engine_socket: "unix:///var/run/docker.sock".to_owned(),
            files_dir: "/run/jaco/files".into(),
            container_log_limit: Some(30 << 20),
            wg_port: 51820,
            mesh: MeshModeSetting::Auto,
            forwarders: Vec::new(),
            forwarder_timeout: Duration::from_secs(2),
            dns_listen: Vec::new(),
            http_addr: Some((Ipv6Addr::UNSPECIFIED, 80).into()),
            https_addr: Some((Ipv6Addr::UNSPECIFIED, 443).into()),
            https_port: None,
            acme: acme::Acme::default(),
            trusted_proxies: Vec::new(),
            public_addrs: Vec::new(),
            floating_address_hook: None,
            repair: Repair::Auto,
            metrics_addr: None,
            dashboard_addr: None,
            dashboard_domain: None,
            dashboard_terminal: false,
            log_archive_size: None,
            build_memory: None,
            build_timeout: None,
            address_pools: None,
            log_level: DaemonLogLevel::Info,
            log_format: LogFormat::Auto,
            access_log: true,
        }
    }
}

/// WireGuard implementation of the mesh.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "lowercase", ascii_case_insensitive)]
pub(crate) enum MeshModeSetting {
    Auto,
    Kernel,
    Userspace,
    Off,
}

/// Automatic repair of the network after changes by other programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "lowercase", ascii_case_insensitive)]
pub(crate) enum Repair {
    Auto,
    Off,
}

/// `dns`: settings of the DNS server for containers.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct DnsSection {
    forwarders: Vec<Spanned<String>>,
    forwarder_timeout: Option<Spanned<String>>,
    listen: Vec<Spanned<String>>,
}

/// Log level.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, strum::EnumString, strum::VariantNames, strum::IntoStaticStr,
)]
#[strum(serialize_all = "lowercase", ascii_case_insensitive)]
pub(crate) enum DaemonLogLevel {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl DaemonLogLevel {
    pub(crate) fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Log format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "lowercase", ascii_case_insensitive)]
pub(crate) enum LogFormat {
    /// The journal under systemd, text on a terminal, JSON otherwise.
    Auto,
    Journald,
    Text,
    Json,
}

/// Reads the file. If the file at the default path is missing, the defaults apply. A file that was named
/// explicitly must exist.
pub(crate) fn load(path: &Path, is_explicit: bool) -> Result<Config, ConfigError> {
    match fs::read(path) {
        Ok(bytes) => match decode_text(&bytes) {
            Ok(text) => parse(&path.display().to_string(), &text),
            Err(problem) => Err(encoding_error(path, &bytes, &problem)),
        },
        Err(e) if e.kind() == io::ErrorKind::NotFound && !is_explicit => Ok(Config::default()),
        Err(source) => Err(ConfigError::Read { path: path.to_owned(), source }),
    }
}

fn encoding_error(path: &Path, bytes: &[u8], problem: &TextProblem) -> ConfigError {
    let good = match problem {
        TextProblem::NotUtf8 { at } => &bytes[..*at],
        _ => &[],
    };
    let line = good.iter().filter(|b| **b == b'\n').count() + 1;
    let column = good.iter().rev().take_while(|b| **b != b'\n').count() + 1;
    let place = ConfigPosition {
        file: path.display().to_string(),
        line: line as u64,
        column: column as u64,
    };
    ConfigError::Parse { place, message: format!("the file {problem}") }
}

/// Declares the keys of the file.
macro_rules! schema {
    ($($key:ident: $type:ty,)*) => {
        /// All keys of the file with their values as written.
        #[derive(Debug, Default, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        struct File {
            $($key: Option<$type>,)*
        }

        /// All supported keys.
        #[cfg(test)]
        const KEYS: &[&str] = &[$(stringify!($key),)*];
    };
}

schema! {
    data_dir: Spanned<String>,
    node_name: Spanned<String>,
    listen_addr: Spanned<String>,
    cluster_addr: Spanned<String>,
    advertise_addr: Spanned<String>,
    peers: BTreeMap<String, Spanned<String>>,
    unix_socket: Spanned<String>,
    socket_group: Spanned<String>,
    engine_socket: Spanned<String>,
    files_dir: Spanned<String>,
    container_log_limit: Spanned<String>,
    wg_port: Spanned<String>,
    mesh: Spanned<String>,
    dns: DnsSection,
    http_addr: Spanned<String>,
    https_addr: Spanned<String>,
    https_port: Spanned<String>,
    acme_enabled: bool,
    acme_ca: Spanned<String>,
    acme_email: Spanned<String>,
    acme_staging_ca: Spanned<String>,
    acme_skip_staging: bool,
    acme_ca_bundle: Spanned<String>,
    acme_challenge: Spanned<String>,
    acme_eab: acme::EabText,
    acme_dns: Spanned<acme::DnsText>,
    trusted_proxies: Vec<Spanned<String>>,
    public_addrs: Vec<Spanned<String>>,
    floating_address_hook: Spanned<String>,
    repair: Spanned<String>,
    ipam_pool: Spanned<String>,
    metrics_addr: Spanned<String>,
    dashboard_addr: Spanned<String>,
    dashboard_domain: Spanned<String>,
    dashboard_terminal: bool,
    log_archive_size: Spanned<String>,
    build_memory: Spanned<String>,
    build_timeout: Spanned<String>,
    log_level: Spanned<String>,
    log_format: Spanned<String>,
    access_log: bool,
}

/// Parses the text of the file `file`.
pub(crate) fn parse(file: &str, text: &str) -> Result<Config, ConfigError> {
    // Templates often quote numbers and booleans.
    let options = serde_saphyr::options! { coerce_quoted_scalars: true };
    let read: Option<File> = serde_saphyr::from_str_with_options(text, options)
        .map_err(|e| parse_error(file, text, &e))?;
    let read = read.unwrap_or_default();
    let at = |at: Location| ConfigPosition::of(file, Some(at));
    let value = |key, from: &Spanned<String>, problem: String| ConfigError::Value {
        place: at(from.referenced),
        key,
        problem,
    };
    let defaults = Config::default();
    let dns = read.dns.unwrap_or_default();
    let config = Config {
        data_dir: absolute("data_dir", read.data_dir, defaults.data_dir, value)?,
        node_name: (read.node_name.as_ref())
            .map(|v| NodeName::new(&v.value).map_err(|e| value("node_name", v, e.problem)))
            .transpose()?,
        listen_addr: socket_address("listen_addr", &read.listen_addr, value)?
            .unwrap_or(defaults.listen_addr),
        cluster_addr: socket_address("cluster_addr", &read.cluster_addr, value)?
            .unwrap_or(defaults.cluster_addr),
        advertise_addr: (read.advertise_addr.as_ref())
            .map(|v| advertised(&v.value).map_err(|p| value("advertise_addr", v, p)))
            .transpose()?,
        peers: (read.peers.iter().flatten())
            .map(|(name, v)| {
                let name = NodeName::new(name).map_err(|e| value("peers", v, e.problem))?;
                let ip = advertised(&v.value).map_err(|p| value("peers", v, p))?;
                Ok::<_, ConfigError>((name, ip))
            })
            .collect::<Result<_, _>>()?,
        unix_socket: absolute("unix_socket", read.unix_socket, defaults.unix_socket, value)?,
        socket_group: filled("socket_group", read.socket_group, defaults.socket_group, value)?,
        engine_socket: engine(read.engine_socket, defaults.engine_socket, value)?,
        files_dir: absolute("files_dir", read.files_dir, defaults.files_dir, value)?,
        container_log_limit: (read.container_log_limit.as_ref())
            .map(|v| parse_log_limit(&v.value).map_err(|p| value("container_log_limit", v, p)))
            .transpose()?
            .unwrap_or(defaults.container_log_limit),
        wg_port: port("wg_port", read.wg_port.as_ref(), at)?.unwrap_or(defaults.wg_port),
        mesh: keyword("mesh", read.mesh, value)?.map_or(defaults.mesh, |word| word.value),
        forwarders: (dns.forwarders.iter())
            .map(|v| forwarder(&v.value).map_err(|p| value("dns.forwarders", v, p)))
            .collect::<Result<_, _>>()?,
        forwarder_timeout: (dns.forwarder_timeout.as_ref())
            .map(|v| {
                parse_forwarder_timeout(&v.value).map_err(|p| value("dns.forwarder_timeout", v, p))
            })
            .transpose()?
            .unwrap_or(defaults.forwarder_timeout),
        dns_listen: (dns.listen.iter())
            .map(|v| own_loopback(&v.value).map_err(|p| value("dns.listen", v, p)))
            .collect::<Result<_, _>>()?,
        http_addr: listener("http_addr", &read.http_addr, defaults.http_addr, value)?,
        https_addr: listener("https_addr", &read.https_addr, defaults.https_addr, value)?,
        https_port: port("https_port", read.https_port.as_ref(), at)?,
        acme: acme::read(
            acme::Text {
                enabled: read.acme_enabled,
                ca: read.acme_ca,
                email: read.acme_email,
                staging_ca: read.acme_staging_ca,
                skip_staging: read.acme_skip_staging,
                ca_bundle: read.acme_ca_bundle,
                challenge: keyword("acme_challenge", read.acme_challenge, value)?,
                eab: read.acme_eab,
                dns: read.acme_dns,
            },
            value,
            |key, location, problem| {
                let problem = problem.to_owned();
                ConfigError::Value { place: at(location), key, problem }
            },
        )?,
        trusted_proxies: (read.trusted_proxies.iter().flatten())
            .map(|v| proxies(&v.value).map_err(|p| value("trusted_proxies", v, p)))
            .collect::<Result<_, _>>()?,
        public_addrs: (read.public_addrs.iter().flatten())
            .map(|v| advertised(&v.value).map_err(|p| value("public_addrs", v, p)))
            .collect::<Result<_, _>>()?,
        floating_address_hook: (read.floating_address_hook)
            .map(|v| acme::path("floating_address_hook", v, value))
            .transpose()?,
        repair: keyword("repair", read.repair, value)?.map_or(defaults.repair, |word| word.value),
        address_pools: (read.ipam_pool.as_ref())
            .map(|v| {
                v.value.parse().map_err(|e: InvalidAddresses| value("ipam_pool", v, e.to_string()))
            })
            .transpose()?,
        metrics_addr: socket_address("metrics_addr", &read.metrics_addr, value)?,
        dashboard_addr: socket_address("dashboard_addr", &read.dashboard_addr, value)?,
        dashboard_terminal: read.dashboard_terminal.unwrap_or(false),
        dashboard_domain: (read.dashboard_domain.as_ref())
            .map(|v| {
                v.value
                    .to_lowercase()
                    .parse::<Domain>()
                    .map_err(|e| value("dashboard_domain", v, e.to_string()))
            })
            .transpose()?,
        log_archive_size: (read.log_archive_size.as_ref())
            .map(|v| {
                values::parse_archive_size(&v.value).map_err(|p| value("log_archive_size", v, p))
            })
            .transpose()?,
        build_memory: (read.build_memory.as_ref())
            .map(|v| values::parse_build_memory(&v.value).map_err(|p| value("build_memory", v, p)))
            .transpose()?,
        build_timeout: (read.build_timeout.as_ref())
            .map(|v| {
                values::parse_build_timeout(&v.value).map_err(|p| value("build_timeout", v, p))
            })
            .transpose()?,
        log_level: keyword("log_level", read.log_level, value)?
            .map_or(defaults.log_level, |word| word.value),
        log_format: keyword("log_format", read.log_format, value)?
            .map_or(defaults.log_format, |word| word.value),
        access_log: read.access_log.unwrap_or(defaults.access_log),
    };
    if config.listen_addr.port() == config.cluster_addr.port() && config.listen_addr.port() != 0 {
        let (key, written) = match (read.cluster_addr, read.listen_addr) {
            (Some(written), _) => ("cluster_addr", Some(written.referenced)),
            (None, written) => ("listen_addr", written.map(|w| w.referenced)),
        };
        let problem = "needs another port: listen_addr and cluster_addr must differ".to_owned();
        return Err(ConfigError::Value { place: ConfigPosition::of(file, written), key, problem });
    }
    Ok(config)
}

impl ConfigPosition {
    fn of(file: &str, at: Option<Location>) -> Self {
        let (line, column) = at.map_or((1, 1), |at| (at.line(), at.column()));
        Self { file: file.to_owned(), line, column }
    }
}

fn parse_error(file: &str, text: &str, error: &serde_saphyr::Error) -> ConfigError {
    use serde_saphyr::Error;

    // A mistake in the syntax often shows as a value of the wrong kind.
    if let Some(error) = find_syntax_error(file, text) {
        return error;
    }

    let message = match error.without_snippet() {
        Error::SerdeUnknownField { field, expected, .. } => {
            let field = field.escape_default();
            format!("there is no key `{field}`; the keys are {}", expected.join(", "))
        }
        Error::Unexpected { expected, .. } => format!("expected {}", describe_kind(expected)),
        other => other.to_string(),
    };
    ConfigError::Parse { place: ConfigPosition::of(file, error.location()), message }
}

/// Explains invalid YAML in the same words as for a manifest.
fn find_syntax_error(file: &str, text: &str) -> Option<ConfigError> {
    let problem = explain_yaml(&Source { name: file.to_owned(), text: text.to_owned() })?;
    let line = problem.line.into();
    let place = ConfigPosition { file: problem.file, line, column: problem.column.into() };
    let message = match problem.hint {
        Some(hint) => format!("{}; {hint}", problem.message),
        None => problem.message,
    };
    Some(ConfigError::Parse { place, message })
}

/// Translates the parser's name for a kind of value.
fn describe_kind(kind: &str) -> &str {
    match kind {
        "mapping start" => "keys with values, written as `key: value`",
        "sequence start" => "a list, written as `[a, b]`",
        "string scalar" => "a single value",
        other => other,
    }
}

#[cfg(test)]
mod tests;
