//! Decodes the networks of a service.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    ComposeDraft, ServiceDraft,
    join::{self, SharedNamespace},
    named,
    toplevel::texts,
};
use crate::{
    fields::{Schema, accepted, ignored},
    report::{Mark, ProblemList, cut},
    suggest, values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{NetworkName, NetworkSpec};

/// A network of a service.
#[derive(Default)]
pub(crate) struct AttachmentDraft {
    pub(crate) mark: Mark,
    pub(crate) network: String,
    pub(crate) aliases: Vec<String>,
    pub(crate) priority: i32,
    pub(crate) gw_priority: i32,
    pub(crate) interface_name: Option<String>,
    pub(crate) driver_opts: BTreeMap<String, String>,
    /// Fixed addresses in the file. They have no effect, because the cluster assigns the addresses.
    pub(crate) fixed: Vec<(String, Mark)>,
}

const ASSIGNED: &str = "addresses are assigned by the cluster; use the name of the service";
/// The reason why a MAC address has no effect.
pub(super) const MAC_REASON: &str = "every replica would have the same address";

pub(super) static ATTACHMENT: Schema<AttachmentDraft> = Schema {
    what: "a network of a service",
    at: &["services.*.networks.*"],
    extensions: true,
    attributes: &[
        accepted("aliases", "Additional names of the service on this network.", |a, n, r| {
            a.aliases = values::string_list(n, r).unwrap_or_default();
        }),
        accepted(
            "priority",
            "Order in which networks are attached, highest first. With Docker 28 or newer, \
             the first network provides the default gateway.",
            |a, n, r| {
                a.priority = priority(n, r);
            },
        ),
        accepted(
            "gw_priority",
            "The network with the highest value provides the default gateway; \
             overrides `priority`. Needs Docker 28.",
            |a, n, r| a.gw_priority = priority(n, r),
        ),
        accepted(
            "interface_name",
            "Name of the network interface in the container, at most 15 characters. \
             Needs Docker 28.1.",
            |a, n, r| a.interface_name = interface_name(n, r),
        ),
        accepted(
            "driver_opts",
            "Options of the engine's bridge driver for the containers of this service.",
            |a, n, r| a.driver_opts = texts(n, r),
        ),
        accepted(
            "ipv4_address",
            "Fixed IP address. Has no effect, and is an error if another value in the file \
             contains this address.",
            |a, n, r| fixed_address(a, n, "ipv4_address", r),
        ),
        accepted(
            "ipv6_address",
            "Fixed IP address. Has no effect, and is an error if another value in the file \
             contains this address.",
            |a, n, r| fixed_address(a, n, "ipv6_address", r),
        ),
        ignored("link_local_ips", "Link-local addresses.", ASSIGNED),
        ignored("mac_address", "MAC address.", MAC_REASON),
    ],
};

/// Decodes `networks` of a service: names, or names with options.
pub(super) fn decode(
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Option<Vec<AttachmentDraft>> {
    let mut out: Vec<AttachmentDraft> = Vec::new();
    let mut names = BTreeSet::new();
    if let Value::List(_) = node.value {
        values::items(node, report, |item, report| {
            let Some(name) = values::text(item, report) else { return };
            if !names.insert(name.to_owned()) {
                return report.error(item.mark, format!("`{}` is listed twice", cut(name)));
            }
            let network = name.to_owned();
            out.push(AttachmentDraft { mark: item.mark, network, ..AttachmentDraft::default() });
        });
    } else {
        named(node, report, |key, mark, value, report| {
            let network = key.to_owned();
            let mut attachment = AttachmentDraft { mark, network, ..AttachmentDraft::default() };
            if !value.is_null() {
                ATTACHMENT.decode(value, &mut attachment, report);
            }
            out.push(attachment);
        });
    }
    values::at_most(&mut out, 64, node, report);
    Some(out).filter(|networks| !networks.is_empty())
}

fn fixed_address(
    draft: &mut AttachmentDraft,
    node: &YamlNode,
    attribute: &'static str,
    report: &mut ProblemList<'_>,
) {
    let Some(address) = values::some_text(node, report) else { return };
    report.notice(node.mark, attribute, ASSIGNED);
    draft.fixed.push((address, node.mark));
}

fn priority(node: &YamlNode, report: &mut ProblemList<'_>) -> i32 {
    values::integer(node, i64::from(i32::MIN)..=i64::from(i32::MAX), report)
        .and_then(|p| i32::try_from(p).ok())
        .unwrap_or_default()
}

/// Decodes a name that the kernel accepts for a network interface.
fn interface_name(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let name = values::some_text(node, report)?;
    let fits = name.len() <= 15
        && !["lo", ".", ".."].contains(&name.as_str())
        && name.bytes().all(|b| b.is_ascii_graphic() && !b"/:%".contains(&b));
    if fits {
        return Some(name);
    }
    values::wrong(node, "an interface name of at most 15 characters", report)
}

/// Decodes `network_mode`.
pub(super) fn network_mode(
    draft: &mut ServiceDraft,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) {
    let Some(mode) = values::some_text(node, report) else { return };
    match mode.as_str() {
        "none" => {
            draft.network_mode = Some(node.mark);
            draft.spec.network_mode = Some(mode);
        }
        "host" => {
            draft.network_mode = Some(node.mark);
            draft.spec.network_mode = Some(mode);
            draft.privileged_at.push(node.mark);
        }
        "bridge" | "default" => report.notice(
            node.mark,
            "network_mode: bridge",
            "a service is attached to the networks of its deployment",
        ),
        m => match m.split_once(':') {
            Some((kind @ ("service" | "container"), name)) => {
                draft.network_mode = Some(node.mark);
                join::of(kind, draft, name, SharedNamespace::Network, node.mark, report);
            }
            _ => {
                let network = NetworkName::new(m)
                    .ok()
                    .filter(|_| suggest::nearest(m, ["none", "host", "bridge"]).is_none());
                draft.named_network = network
                    .or_else(|| {
                        values::wrong(node, "none, host, service:<name> or a network", report)
                    })
                    .map(|name| (name, node.mark));
            }
        },
    }
}

/// Attaches each service whose `network_mode` names a network to the external network of that name.
pub(super) fn join_named_networks(compose: &mut ComposeDraft) {
    for service in compose.services.values_mut() {
        let Some((name, mark)) = service.named_network.take() else { continue };
        let declared = compose
            .networks
            .iter()
            .find(|(_, (spec, _))| spec.shared_name().as_ref() == Some(&name));
        let key = declared.map_or(&name, |(key, _)| key).clone();
        service.networks.get_or_insert_with(|| {
            vec![AttachmentDraft { mark, network: key.to_string(), ..AttachmentDraft::default() }]
        });
        compose.networks.entry(key).or_insert_with(|| {
            let mut spec = NetworkSpec::default();
            spec.share_as(&name);
            compose.external_networks.insert(name);
            (spec, mark)
        });
    }
}
