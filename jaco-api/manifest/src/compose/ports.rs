//! Decodes published and exposed ports.

use std::{collections::BTreeSet, net::IpAddr};

use super::ServiceDraft;
use crate::{
    fields::{Schema, accepted, ignored},
    report::{Mark, ProblemList, cut},
    values::{self, PortRange, port_range},
    yaml::{Value, YamlNode},
};
use jaco_model::model::{BoundPort, Protocol, ProxyProtocol, PublishedPort};

/// One entry of `ports`.
#[derive(Default)]
pub(super) struct PortDraft {
    host_ip: Option<(String, Mark)>,
    published: Option<(PortRange, Mark)>,
    target: Option<PortRange>,
    protocol: Protocol,
    proxy_protocol: Option<(ProxyProtocol, Mark)>,
    broken: bool,
}

pub(super) static LONG: Schema<PortDraft> = Schema {
    what: "a port",
    at: &["services.*.ports"],
    extensions: true,
    attributes: &[
        accepted("target", "Port in the container, or a range.", |e, n, r| {
            e.target = range(e, n, r)
        }),
        accepted(
            "published",
            "Port that every node opens, or a range. Without it, or with 0, \
             the port is not published.",
            |e, n, r| {
                if n.as_text() != Some("0") {
                    e.published = range(e, n, r).map(|p| (p, n.mark));
                }
            },
        ),
        accepted("protocol", "`tcp` (default) or `udp`.", |e, n, r| {
            e.protocol = protocol_of(values::text(n, r).unwrap_or_default())
                .map_err(|problem| r.error(n.mark, problem))
                .unwrap_or_default();
        }),
        accepted(
            "host_ip",
            "Address on which the port is open, on the nodes that have it; \
             default: all addresses of every node.",
            |e, n, r| {
                e.host_ip = values::text(n, r).map(|ip| (ip.to_owned(), n.mark));
            },
        ),
        accepted(
            "mode",
            "`ingress`. `host` has no effect: a published port is open on every node.",
            |_, n, r| {
                if values::one_of(n, &[("ingress", false), ("host", true)], r) == Some(true) {
                    r.notice(n.mark, "mode: host", "a published port is open on every node");
                }
            },
        ),
        ignored("name", "Name of the port.", "ports are identified by their number"),
        ignored(
            "app_protocol",
            "Application protocol.",
            "published ports forward all TCP or UDP traffic",
        ),
        accepted(
            "x-jaco-proxy-protocol",
            "`v1` or `v2`: begins each connection to a replica with a PROXY protocol header, \
             which contains the client's address. TCP only.",
            |e, n, r| {
                let words = [("v1", ProxyProtocol::V1), ("v2", ProxyProtocol::V2)];
                let version = values::one_of(n, &words, r);
                e.proxy_protocol = version.map(|version| (version, n.mark));
            },
        ),
    ],
};

/// The ports that the ingress uses on every node.
const INGRESS_PORTS: [u16; 2] = [80, 443];

/// Returns true if the ingress serves the port, by routes.
fn is_ingress_port(port: &PublishedPort) -> bool {
    port.protocol == Protocol::Tcp && port.published.is_some_and(|p| INGRESS_PORTS.contains(&p))
}

/// Decodes `ports`.
pub(super) fn decode(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let mut out = Vec::new();
    let mut bound = Vec::new();
    values::items(node, report, |item, report| {
        let mut entry = PortDraft::default();
        match &item.value {
            Value::Map(_) => LONG.decode(item, &mut entry, report),
            _ => short(&mut entry, item, report),
        }
        let host_ip = entry.host_ip.as_ref().filter(|(ip, _)| !ip.is_empty());
        match host_ip.map(|(ip, at)| (ip.parse::<IpAddr>().map(|ip| ip.to_canonical()), ip, *at)) {
            _ if entry.broken => {}
            Some((Err(_), ip, at)) => {
                report.error(at, format!("`{}` is not an IP address", cut(ip)))
            }
            Some((Ok(ip), ..)) if !ip.is_unspecified() => {
                bind(&entry, ip, item.mark, report, &mut bound)
            }
            _ => expand(&entry, item.mark, report, &mut out),
        }
    });
    out.sort();
    // One port is often listed for IPv4 and again for IPv6.
    out.dedup_by(|a, b| a.0 == b.0 && a.0.published.is_some());
    (draft.web_ports, draft.ports) = out.into_iter().partition(|(port, _)| is_ingress_port(port));
    draft.bound_ports = bound;
}

impl Ord for Mark {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let key = |mark: &Self| (mark.file, mark.line, mark.column);
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Mark {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

fn range(
    entry: &mut PortDraft,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Option<PortRange> {
    let text = values::text(node, report).unwrap_or_default();
    match port_range(text) {
        Ok(range) => Some(range),
        Err(problem) => {
            entry.broken = true;
            if !text.is_empty() {
                report.error(node.mark, problem);
            }
            None
        }
    }
}

/// Parses the short form: `[[ip:][published]:]target[/protocol]`.
fn short(entry: &mut PortDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let Some(text) = values::text(node, report) else {
        entry.broken = true;
        return;
    };
    let result = parse_short(entry, text, node.mark);
    if let Err(problem) = result {
        entry.broken = true;
        let hint = "write `published:target`, for example \"8080:80\"";
        report.error_hint(node.mark, problem, hint);
    }
}

fn parse_short(entry: &mut PortDraft, text: &str, mark: Mark) -> Result<(), String> {
    let (text, protocol) = text.rsplit_once('/').unwrap_or((text, "tcp"));
    entry.protocol = protocol_of(protocol)?;
    let (rest, target) = text.rsplit_once(':').map_or((None, text), |(r, t)| (Some(r), t));
    entry.target = Some(port_range(target)?);
    let Some(rest) = rest else { return Ok(()) };
    let (ip, published) = rest.rsplit_once(':').map_or((None, rest), |(i, p)| (Some(i), p));
    if !matches!(published, "" | "0") {
        entry.published = Some((port_range(published)?, mark));
    }
    entry.host_ip = ip.map(|ip| (ip.trim_matches(['[', ']']).to_owned(), mark));
    Ok(())
}

fn protocol_of(text: &str) -> Result<Protocol, String> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" | "" => Ok(Protocol::Tcp),
        "udp" => Ok(Protocol::Udp),
        other => Err(format!("the protocol `{}` is neither tcp nor udp", cut(other))),
    }
}

/// Adds one published port for each port of a range.
fn expand(
    entry: &PortDraft,
    mark: Mark,
    report: &mut ProblemList<'_>,
    out: &mut Vec<(PublishedPort, Mark)>,
) {
    let Some(target) = entry.target else {
        return report.error(mark, "the port has no `target`");
    };
    if !report.take_ports(target.len()) {
        return report.error(mark, "the port ranges of this file contain too many ports");
    }
    if let (Protocol::Udp, Some((_, at))) = (entry.protocol, entry.proxy_protocol) {
        let message = "the PROXY protocol needs TCP";
        return report.error_hint(at, message, "remove it, or write `protocol: tcp`");
    }
    let port = |published, target| PublishedPort {
        published,
        target,
        protocol: entry.protocol,
        proxy_protocol: entry.proxy_protocol.map(|(version, _)| version),
    };
    let Some((published, at)) = entry.published else {
        report.notice(
            mark,
            "ports",
            "without a number for the hosts, a port is not published; \
             `jaco port-forward` reaches it",
        );
        out.extend((target.first..=target.last).map(|target| (port(None, target), mark)));
        return;
    };
    if published.len() > 1 && target.len() == 1 {
        report.warn(
            at,
            format!(
                "only port {} of this range is published: it leads to all replicas",
                published.first
            ),
            None,
        );
    } else if published.len() != target.len() {
        let message = format!(
            "{} published ports cannot be mapped to {} ports of the container",
            published.len(),
            target.len()
        );
        return report.error_hint(at, message, "both ranges must have the same length");
    }
    let pairs = (published.first..=published.last).zip(target.first..=target.last);
    out.extend(pairs.map(|(published, target)| (port(Some(published), target), at)));
}

/// Adds the ports of an entry for one address.
fn bind(
    entry: &PortDraft,
    ip: IpAddr,
    mark: Mark,
    report: &mut ProblemList<'_>,
    out: &mut Vec<(BoundPort, Mark)>,
) {
    let mut ports = Vec::new();
    expand(entry, mark, report, &mut ports);
    for (port, at) in ports {
        let PublishedPort { published: Some(published), target, protocol, proxy_protocol } = port
        else {
            continue;
        };
        if is_ingress_port(&port) {
            let message = format!(
                "port {published} is not published on `{ip}`: the ingress has it on all addresses"
            );
            report.warn(
                at,
                message,
                Some("choose another port, or add a route with `allow` to jaco.yaml".to_owned()),
            );
            continue;
        }
        if !ip.is_loopback() {
            report.once(format!("address {ip}"), at, |report| {
                report.warn(
                    at,
                    format!("the port is open only while a node has the address {ip}"),
                    None,
                )
            });
        }
        out.push((
            BoundPort { address: (ip, published).into(), protocol, target, proxy_protocol },
            at,
        ));
    }
}

/// Decodes `expose` to entries such as `80/tcp`.
pub(super) fn expose(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<String> {
    let mut out = BTreeSet::new();
    values::items(node, report, |item, report| {
        let Some(text) = values::text(item, report) else { return };
        let (ports, protocol) = text.rsplit_once('/').unwrap_or((text, "tcp"));
        let parsed = port_range(ports).and_then(|p| Ok((p, protocol_of(protocol)?)));
        match parsed {
            Err(problem) => {
                report.warn(item.mark, format!("this entry has no effect: {problem}"), None)
            }
            Ok((range, _)) if !report.take_ports(range.len()) => {
                report.error(item.mark, "the port ranges of this file contain too many ports");
            }
            Ok((range, protocol)) => out.extend((range.first..=range.last).map(|p| {
                let name = if protocol == Protocol::Tcp { "tcp" } else { "udp" };
                (p, format!("{p}/{name}"))
            })),
        }
    });
    out.into_iter().map(|(_, text)| text).collect()
}
