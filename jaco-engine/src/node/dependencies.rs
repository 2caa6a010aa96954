//! The dependencies of a node: everything that it needs from the host and from its environment.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::{Arc, Weak},
};

use jaco_control::{contents::ContentStore, control::AcmeOptions};
use jaco_ingress::{CertStore, Limits};
use jaco_net::{
    Bridges, EngineChains, Firewall,
    edge::{HostInterfaces, KernelInterfaces},
};
use jaco_raft::{
    clock::Clock,
    raft::{GrpcTransport, PeerTransport, RaftTiming},
};
use jaco_runtime::ContainerRuntime;
use tokio::sync::watch;

use super::{
    containers::volumes::inventory::NodeVolumes,
    images::NodeImageCleaner,
    ingress::served::NodeIngress,
    metrics::counters::NodeCounters,
    mounts::MountReader,
    network::{dns_zone::Naming, doctor::ManagedNetwork, mesh::Mesh, mesh_api::MeshController},
    sockets::NodeSockets,
    status::{ports::DaemonPorts, readiness::Readiness},
};

/// Configures how a node serves clients.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IngressOptions {
    /// Address for HTTP. `None` serves published ports only.
    pub http: Option<SocketAddr>,
    /// Address for HTTPS, for domains that have a certificate.
    pub https: Option<SocketAddr>,
    /// Limits for clients, and the proxies whose headers are trusted.
    pub limits: Limits,
}

/// Configures how clients are led to a node.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct EdgeOptions {
    /// The interfaces of the host. Without them, the node cannot hold a floating address.
    pub interfaces: Option<Arc<dyn HostInterfaces>>,
    /// The script that moves a provider's floating IP.
    pub hook: Option<PathBuf>,
    /// The addresses for DNS records. If there are none, they are detected.
    pub public_addresses: BTreeSet<IpAddr>,
    /// True if the doctor may ask the host's resolver.
    pub resolves_domains: bool,
}

impl EdgeOptions {
    /// Returns the options of a node that uses this host's network.
    #[must_use]
    pub fn from_host() -> Self {
        let interfaces = Arc::new(KernelInterfaces::default());
        Self { interfaces: Some(interfaces), resolves_domains: true, ..Self::default() }
    }
}

/// The dependencies of a node. All of them can be replaced.
pub(crate) struct NodeDependencies {
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    /// Files and directories that manifests mount.
    pub(crate) contents: Arc<ContentStore>,
    pub(crate) monitoring: Arc<super::monitoring::NodeMonitoring>,
    /// Removes images while the node is a member.
    pub(crate) image_cleaner: watch::Sender<Weak<NodeImageCleaner>>,
    /// Lists volumes while the node is a member.
    pub(crate) volumes: watch::Sender<Weak<NodeVolumes>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) read_mounts: MountReader,
    /// `None` means mutual TLS.
    pub(crate) transport: Option<Arc<dyn PeerTransport>>,
    /// Mutual TLS between members. It trusts no peer before the node has a certificate.
    pub(crate) tls: GrpcTransport,
    pub(crate) timing: RaftTiming,
    pub(crate) firewall: Arc<dyn Firewall>,
    pub(crate) chains: Option<EngineChains>,
    pub(crate) bridges: Option<Bridges>,
    pub(crate) mesh: Option<Mesh>,
    pub(crate) names: Option<Naming>,
    pub(crate) ingress: Option<IngressOptions>,
    pub(crate) edge: EdgeOptions,
    /// Reads and builds Git repositories.
    pub(crate) repo_tools: Arc<dyn jaco_git::RepoTools>,
    /// Deploys from them while the node is a member.
    pub(crate) repos: watch::Sender<Weak<jaco_control::repos::NodeRepos>>,
    /// Routes, certificates and listeners of the ingress.
    pub(crate) node_ingress: NodeIngress,
    /// Replaces the ingress as the source of the requests' outcomes.
    pub(crate) traffic: Option<Arc<dyn super::monitoring::traffic::TrafficSource>>,
    /// Configuration for obtaining certificates.
    pub(crate) acme: Option<AcmeOptions>,
    /// Certificates that outlive the cluster's state.
    pub(crate) certs: Arc<dyn CertStore>,
    /// True if the node reports this machine's load to the leader.
    pub(crate) reports_load: bool,
    /// True if the node repairs the kernel's network configuration as soon as another program changes it.
    pub(crate) auto_repair: bool,
    /// The network configuration of this node, for the doctor.
    pub(crate) managed_network: watch::Sender<Option<Arc<dyn ManagedNetwork>>>,
    /// Readiness of the node.
    pub(crate) readiness: watch::Sender<Readiness>,
    /// Status and key of this node's mesh interface, while the node is a member.
    pub(crate) mesh_controller: watch::Sender<Option<Arc<MeshController>>>,
    /// Counters for the metrics.
    pub(crate) counters: Arc<NodeCounters>,
    /// Opens the sockets for clients, containers and members.
    pub(crate) sockets: NodeSockets,
    /// The ports of the daemon's own listeners.
    pub(crate) daemon_ports: DaemonPorts,
}

impl NodeDependencies {
    /// Returns the transport to other members.
    pub(crate) fn transport(&self) -> Arc<dyn PeerTransport> {
        self.transport.clone().unwrap_or_else(|| Arc::new(self.tls.clone()))
    }
}
