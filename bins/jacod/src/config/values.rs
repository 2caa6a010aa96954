//! Parses the values of `jacod.yaml`. Pure. Every error says what the value must be.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use ipnet::IpNet;
use jaco_model::model::Span;
use serde_saphyr::{Location, Spanned};

use super::{ConfigError, ConfigPosition};

pub(super) fn absolute(
    key: &'static str,
    written: Option<Spanned<String>>,
    default: PathBuf,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<PathBuf, ConfigError> {
    let Some(written) = written else { return Ok(default) };
    if Path::new(&written.value).is_absolute() {
        return Ok(written.value.into());
    }
    Err(refuse(key, &written, "must be an absolute path".to_owned()))
}

pub(super) fn filled(
    key: &'static str,
    written: Option<Spanned<String>>,
    default: String,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<String, ConfigError> {
    let Some(written) = written else { return Ok(default) };
    if !written.value.trim().is_empty() {
        return Ok(written.value);
    }
    Err(refuse(key, &written, "must not be empty".to_owned()))
}

pub(super) fn engine(
    written: Option<Spanned<String>>,
    default: String,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<String, ConfigError> {
    let Some(written) = written else { return Ok(default) };
    match written.value.strip_prefix("unix://") {
        Some(path) if Path::new(path).is_absolute() => Ok(written.value),
        _ => Err(refuse(
            "engine_socket",
            &written,
            "must be unix:// and an absolute path".to_owned(),
        )),
    }
}

pub(super) fn socket_address(
    key: &'static str,
    written: &Option<Spanned<String>>,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<Option<SocketAddr>, ConfigError> {
    let Some(written) = written else { return Ok(None) };
    written.value.parse().map(Some).map_err(|_| {
        refuse(key, written, "must be an IP address and a port, like 0.0.0.0:7000".to_owned())
    })
}

/// Parses a value like [`socket_address`]. An empty text turns the listener off.
pub(super) fn listener(
    key: &'static str,
    written: &Option<Spanned<String>>,
    default: Option<SocketAddr>,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<Option<SocketAddr>, ConfigError> {
    match written {
        Some(written) if written.value.is_empty() => Ok(None),
        written => Ok(socket_address(key, written, refuse)?.or(default)),
    }
}

pub(super) fn port(
    key: &'static str,
    written: Option<&Spanned<String>>,
    place: impl Fn(Location) -> ConfigPosition,
) -> Result<Option<u16>, ConfigError> {
    let Some(written) = written else { return Ok(None) };
    match written.value.parse() {
        Ok(0) | Err(_) => Err(ConfigError::Value {
            place: place(written.referenced),
            key,
            problem: "must be a port from 1 to 65535".to_owned(),
        }),
        Ok(port) => Ok(Some(port)),
    }
}

pub(super) fn forwarder(text: &str) -> Result<SocketAddr, String> {
    let at: Result<SocketAddr, _> = text.parse();
    let at = at.or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, 53)));
    at.ok().filter(|at: &SocketAddr| !at.ip().is_unspecified() && at.port() != 0).ok_or_else(|| {
        "must be an IP address, with a port where that is not 53, like 9.9.9.9 or 10.0.0.2:5353"
            .to_owned()
    })
}

/// Minimum timeout: a shorter one can be less than the round trip to a server.
const MIN_FORWARDER_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum timeout: clients do not wait longer for an answer.
const MAX_FORWARDER_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn parse_forwarder_timeout(text: &str) -> Result<Duration, String> {
    let timeout = text.parse().ok().map(Span::to_std);
    timeout
        .filter(|time| (MIN_FORWARDER_TIMEOUT..=MAX_FORWARDER_TIMEOUT).contains(time))
        .ok_or_else(|| "must be from 100ms to 30s, like 2s".to_owned())
}

/// Minimum limit for the logs of a container: a lower one would hardly keep the last lines.
const MIN_LOG_LIMIT: u64 = 64 << 10;

/// Parses an amount of bytes such as `30m`, or `engine`, which means no limit of this node.
pub(super) fn parse_log_limit(text: &str) -> Result<Option<u64>, String> {
    if text == "engine" {
        return Ok(None);
    }
    let bytes = jaco_model::model::units::parse_bytes(text).filter(|bytes| *bytes >= MIN_LOG_LIMIT);
    bytes.map(Some).ok_or_else(|| "must be at least 64k, like 30m, or `engine`".to_owned())
}

pub(super) fn proxies(text: &str) -> Result<IpNet, String> {
    let block: Result<IpNet, _> = text.parse();
    block.or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).map_err(|_| {
        "must be an IP address or a CIDR range, like 10.0.0.5 or 10.0.0.0/24".to_owned()
    })
}

pub(super) fn own_loopback(text: &str) -> Result<SocketAddr, String> {
    let at: Result<SocketAddr, _> = text.parse();
    let at = at.or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, 53)));
    at.ok().filter(|at: &SocketAddr| at.ip().is_loopback() && at.port() != 0).ok_or_else(|| {
        "must be a loopback address, like 127.0.0.54, with a port unless it is 53: \
         it serves processes on this host, while containers query their gateway"
            .to_owned()
    })
}

pub(super) fn advertised(text: &str) -> Result<IpAddr, String> {
    let ip: IpAddr = text
        .parse()
        .map_err(|_| "must be an IP address without a port, like 10.0.0.5".to_owned())?;
    if ip.is_unspecified() || ip.is_multicast() {
        return Err("must be an address that other hosts can reach".to_owned());
    }
    Ok(ip)
}

/// Parses a size like a log limit, or `off`.
pub(super) fn parse_archive_size(text: &str) -> Result<u64, String> {
    let size = if text == "0" || text.eq_ignore_ascii_case("off") {
        Some(0)
    } else {
        parse_log_limit(text).ok().flatten().filter(|bytes| *bytes >= 1 << 20)
    };
    size.ok_or_else(|| "must be at least 1m, like 100m, or `off`".to_owned())
}

pub(super) fn parse_build_memory(text: &str) -> Result<u64, String> {
    let bytes = jaco_model::model::units::parse_bytes(text).filter(|bytes| *bytes >= 64 << 20);
    bytes.ok_or_else(|| "must be at least 64m, like 2g".to_owned())
}

pub(super) fn parse_build_timeout(text: &str) -> Result<Duration, String> {
    let timeout = text.parse().ok().map(Span::to_std);
    timeout
        .filter(|time| (Duration::from_secs(10)..=Duration::from_hours(6)).contains(time))
        .ok_or_else(|| "must be from 10s to 6h, like 30m".to_owned())
}
