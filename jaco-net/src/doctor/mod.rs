//! The doctor: checks the network of a node and reports what is broken.
//!
//! Input is [`DesiredNetwork`], the state that the agents of this node want the kernel to have, and [`Handles`], the
//! devices that they use. Output is one finding for each check. Pure functions evaluate what was read. Each check ends
//! within [`CHECK_TIMEOUT`]. The doctor must never change what exists: the caller repairs by applying the desired state
//! again, and then runs the checks again. `docs/design/doctor.md` describes each check.

mod bridge;
mod capability;
mod container_interface;
mod container_query;
mod container_traffic;
mod ethernet;
mod kernel;
mod mesh;
mod names;
mod path_mtu;
mod probe;
mod responder;
mod route;
mod rules;
mod silence;
mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use ipnet::IpNet;
use jaco_model::model::{Check, Finding, NodeName};

pub use container_query::check_container_query;
pub use container_traffic::check_container_traffic;
pub use responder::{ProbeResponder, Serving};
pub use silence::SilenceDetector;

use crate::{
    Bridge, Firewall, InterfaceName, MeshConfig, MeshDevice, MeshKey, NetError, Ruleset,
    mesh::link::{Link, Links},
};

/// Time limit of one check.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// The default port, UDP and TCP, on which the responders of all nodes listen on their mesh addresses.
pub const PROBE_PORT: u16 = crate::firewall::PROBE_PORT;
/// The port on which the gateways answer DNS queries.
const DNS_PORT: u16 = 53;

/// The state that the doctor checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredNetwork {
    /// The bridges of this node.
    pub bridges: BTreeMap<InterfaceName, Bridge>,
    /// True if this node answers names on the gateways. Otherwise the container engine does.
    pub names: bool,
    /// The desired firewall rules; absent on a node that has isolation disabled.
    pub rules: Option<Ruleset>,
    /// The mesh; absent on a node without one.
    pub mesh: Option<DesiredMesh>,
}

/// The desired state of the mesh.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredMesh {
    /// The mesh interface.
    pub interface: InterfaceName,
    /// The configuration that was applied.
    pub config: MeshConfig,
    /// The node behind each key of `config`.
    pub peers: BTreeMap<MeshKey, DesiredPeer>,
    /// The port on which the responders of all nodes listen.
    pub probe_port: u16,
}

/// Another node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredPeer {
    /// The name of the node.
    pub name: NodeName,
    /// The mesh address of the node.
    pub address: IpAddr,
}

/// The devices that the node uses to configure its network.
#[derive(Clone, Default)]
pub struct Handles {
    /// The firewall, if there is one.
    pub firewall: Option<Arc<dyn Firewall>>,
    /// The mesh, if there is one.
    pub mesh: Option<Arc<dyn MeshDevice>>,
}

impl std::fmt::Debug for Handles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mesh = self.mesh.as_ref().map(|mesh| mesh.kind());
        let firewall = self.firewall.as_ref().map(|firewall| firewall.enforces());
        f.debug_struct("Handles").field("enforces", &firewall).field("mesh", &mesh).finish()
    }
}

/// Runs all checks at the same time. If names and rules are sound, then asks for a name as a container does.
///
/// The caller needs a tokio runtime whose threads are in the network namespace of the node.
pub async fn examine(desired: &DesiredNetwork, handles: &Handles) -> Vec<Finding> {
    examine_with_timeout(desired, handles, CHECK_TIMEOUT).await
}

/// Like [`examine`], with another time limit for reading the firewall rules. That runs other programs, which are slow on a
/// busy host or beside a large firewall.
pub async fn examine_with_timeout(
    desired: &DesiredNetwork,
    handles: &Handles,
    rules_timeout: Duration,
) -> Vec<Finding> {
    let (links, mut names, rules, mesh) = tokio::join!(
        check_links(desired),
        check_names(desired),
        check_rules(desired, handles.firewall.as_deref(), rules_timeout),
        check_mesh(desired, handles.mesh.as_deref()),
    );
    if !rules.is_failed()
        && !names.iter().any(Finding::is_failed)
        && let Some(failure) = check_container_query(desired).await.filter(Finding::is_failed)
        && let Some(passed) = names.iter_mut().find(|finding| finding.subject == failure.subject)
    {
        *passed = failure;
    }
    let enforces = handles.firewall.as_ref().is_some_and(|firewall| firewall.enforces());
    let needed = enforces || handles.mesh.is_some();
    // A node without networks and without a mesh does not need to forward packets.
    let forwards = !desired.bridges.is_empty() || desired.mesh.is_some();
    let host = [capability::check(needed), kernel::check(forwards, enforces)];
    [host.to_vec(), vec![rules], links, names, mesh].concat()
}

/// Checks the bridges and the routes.
async fn check_links(desired: &DesiredNetwork) -> Vec<Finding> {
    let check = async {
        let seen = ExistingLinks::read(desired).await?;
        let mut findings: Vec<_> = desired
            .bridges
            .iter()
            .map(|(name, bridge)| bridge::judge(name, bridge, seen.links.get(name)))
            .collect();
        findings.extend(route::check(desired, &seen).await?);
        Ok::<_, NetError>(findings)
    };
    let cause = match tokio::time::timeout(CHECK_TIMEOUT, check).await {
        Ok(Ok(findings)) => return findings,
        Ok(Err(error)) => error_chain(&error),
        Err(_) => "the kernel has not answered within 2 s".to_owned(),
    };
    let fix = "check the logs of jacod and of the kernel (`dmesg`)";
    let unread = |check| Finding::failed(check, "", cause.clone(), fix);
    vec![unread(Check::Bridge), unread(Check::Route)]
}

/// The existing interfaces among the desired ones, and the connection that read them.
struct ExistingLinks {
    links: BTreeMap<InterfaceName, LinkState>,
    kernel: Links,
}

/// The state of one interface.
#[derive(Debug, Clone, PartialEq, Eq)]
struct LinkState {
    index: u32,
    up: bool,
    addresses: BTreeSet<IpNet>,
}

impl ExistingLinks {
    async fn read(desired: &DesiredNetwork) -> Result<Self, NetError> {
        let kernel = Links::connect()?;
        let mesh = desired.mesh.as_ref().map(|mesh| &mesh.interface);
        let mut links = BTreeMap::new();
        for name in desired.bridges.keys().chain(mesh) {
            if let Some(Link { index, up, .. }) = kernel.find(name.as_str()).await? {
                let addresses = kernel.addresses(index).await?;
                links.insert(name.clone(), LinkState { index, up, addresses });
            }
        }
        Ok(Self { links, kernel })
    }
}

async fn check_names(desired: &DesiredNetwork) -> Vec<Finding> {
    if !desired.names {
        let why = "this node does not answer DNS queries: the container engine does";
        return vec![Finding::skipped(Check::Names, "", why)];
    }
    join_all(desired.bridges.values().map(|bridge| names::check(bridge, DNS_PORT))).await
}

async fn check_rules(
    desired: &DesiredNetwork,
    firewall: Option<&dyn Firewall>,
    timeout: Duration,
) -> Finding {
    let (Some(desired), Some(firewall)) = (&desired.rules, firewall.filter(|f| f.enforces()))
    else {
        let why = "the firewall is disabled on this node: deployments are not isolated";
        return Finding::skipped(Check::Rules, "", why);
    };
    match tokio::time::timeout(timeout, firewall.read()).await {
        Ok(read) => rules::judge(desired, read),
        Err(_) => {
            let fix =
                "the machine is overloaded, or `nft` hangs: try `nft list ruleset` on the node";
            let cause =
                format!("the firewall rules could not be read within {} s", timeout.as_secs());
            Finding::failed(Check::Rules, "", cause, fix)
        }
    }
}

async fn check_mesh(desired: &DesiredNetwork, device: Option<&dyn MeshDevice>) -> Vec<Finding> {
    let (Some(desired), Some(device)) = (&desired.mesh, device) else {
        let why = "this node has no mesh: its containers cannot reach other nodes";
        return vec![Finding::skipped(Check::Mesh, "", why)];
    };
    let (probes, sizes, mesh) = tokio::join!(
        join_all(desired.peers.values().map(|peer| probe::check(desired, peer))),
        join_all(desired.peers.iter().map(|(key, peer)| path_mtu::check(desired, key, peer))),
        mesh::check(desired, device),
    );
    [mesh, probes, sizes].concat()
}

/// Returns the mesh address of this node of the same family as `like`.
fn own_address(mesh: &DesiredMesh, like: IpAddr) -> Option<IpAddr> {
    let own = mesh.config.addresses.iter().map(IpNet::addr);
    own.into_iter().find(|address| address.is_ipv4() == like.is_ipv4())
}

/// Returns the message of an error with those of its sources.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next = cause.source();
    }
    text
}

/// Joins the first few texts and counts the rest.
fn join_first(mut words: Vec<String>) -> String {
    const MAX_SHOWN: usize = 4;
    let more = words.len().saturating_sub(MAX_SHOWN);
    words.truncate(MAX_SHOWN);
    let text = words.join("; ");
    if more == 0 { text } else { format!("{text}; and {more} more") }
}

/// Entry points for the fuzz targets.
#[cfg(feature = "testing")]
pub(crate) mod sealed {
    use super::{
        ethernet::ReceivedFrame,
        names,
        wire::{EthernetFrame, FRAME_BYTES},
    };

    /// Checks that a frame is written as it was read, except for bytes without a meaning. Also reads the packet as a
    /// frame of a bridge.
    pub(crate) fn frame(packet: &[u8]) {
        if let Some(ReceivedFrame::Datagram { content, .. }) = ReceivedFrame::read(packet) {
            assert!(content.len() < packet.len());
        }
        let Some(frame) = EthernetFrame::read(packet) else { return };
        assert_eq!(EthernetFrame::read(&frame.bytes()), Some(frame));
        let padded = frame.padded(packet.len());
        assert_eq!((padded.len(), EthernetFrame::read(&padded)), (packet.len(), Some(frame)));
        assert!(padded.len() >= FRAME_BYTES);
    }

    /// Checks that an answer is accepted for one query number only.
    pub(crate) fn answer(answer: &[u8]) {
        let Some(number) = answer.first_chunk().map(|id| u16::from_be_bytes(*id)) else { return };
        let right = names::is_right(answer, number);
        assert!(
            !right || !names::is_right(answer, number.wrapping_add(1)),
            "the answer belongs to one query"
        );
    }
}
