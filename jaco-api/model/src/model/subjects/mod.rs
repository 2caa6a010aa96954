//! The things that problems, explanations and differences are about.
//!
//! Messages, the state and JSON output carry a subject as the string that `Display` writes. Scripts
//! and earlier releases read these strings, so they must not change. `stored.rs` reads them back.

mod stored;

use std::fmt;

use super::{
    DeploymentName, NetworkName, NodeName, ReplicaId, RepoName, ServiceName, TransferId, VolumeId,
    VolumeName,
};

/// The subject of a [`ClusterProblem`](super::ClusterProblem). It displays as the problem's id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ProblemSubject {
    /// The leader, as the responding node sees it.
    Leader,
    /// The scheduled backups of the cluster state.
    ClusterBackup,
    /// A node.
    Node(NodeName),
    /// The disks of a node.
    Disk(NodeName),
    /// The latest rollout of a deployment.
    Rollout(DeploymentName),
    /// The ports that nodes open for a deployment.
    Ports(DeploymentName),
    /// The settings that the cluster stores for a deployment.
    StoredSettings(DeploymentName),
    /// The last drill of a deployment.
    Drill(DeploymentName),
    /// A service.
    Service {
        /// Its deployment.
        deployment: DeploymentName,
        /// Its name.
        service: ServiceName,
    },
    /// A route.
    Route {
        /// Its domain and path, without a trailing slash.
        address: String,
    },
    /// A certificate.
    Certificate {
        /// Its domain.
        domain: String,
    },
    /// The backups and the standing copy of a volume.
    Volume(VolumeId),
    /// A failover. The diverged copy that it leaves has the same id as its transfer.
    Failover(TransferId),
    /// A target of notifications.
    NotificationTarget {
        /// Its name.
        name: String,
    },
    /// The message of `jaco notify test`.
    TestMessage,
    /// A published port.
    Port {
        /// Its number and protocol, such as `5432/tcp`, after its address if it is bound to one.
        name: String,
    },
    /// The schedule of a service.
    Schedule {
        /// Its deployment.
        deployment: DeploymentName,
        /// The service.
        service: ServiceName,
    },
    /// The clock of a node.
    Clock(NodeName),
    /// The drain of a node.
    Drain(NodeName),
    /// The maintenance mode of a deployment.
    Maintenance(DeploymentName),
    /// The routes that were translated from the Traefik labels of a deployment.
    LabelRoutes(DeploymentName),
    /// The floating address.
    FloatingAddress,
    /// The DNS records that follow the nodes.
    DnsRecords,
    /// A Git repository.
    Repo(RepoName),
    /// The reports to the forge of a Git repository.
    CommitStatuses(RepoName),
    /// A directory of a Git repository.
    Stack {
        /// The repository.
        repo: RepoName,
        /// Its [label](super::StackStatus::label).
        label: String,
    },
    /// The images of a deployment, compared with their tags.
    Images(DeploymentName),
    /// The cluster state as a node has it.
    State(NodeName),
    /// The deletion of a volume.
    Deletion(VolumeId),
    /// A volume of a restored cluster that has returned to replaced data.
    ReplacedData(VolumeId),
    /// The copies that a node must delete.
    DeletedCopies(NodeName),
    /// The versions of the nodes.
    Versions,
}

impl ProblemSubject {
    /// Returns the subject of the route for a domain and a path. An empty domain is shown as `*`.
    #[must_use]
    pub fn from_route(domain: &str, path: &str) -> Self {
        let host = if domain.is_empty() { "*" } else { domain };
        Self::Route { address: format!("{host}{}", path.trim_end_matches('/')) }
    }
}

impl fmt::Display for ProblemSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => write!(f, "cluster/leader"),
            Self::ClusterBackup => write!(f, "cluster/backup"),
            Self::FloatingAddress => write!(f, "cluster/floating-address"),
            Self::Versions => write!(f, "cluster/versions"),
            Self::DnsRecords => write!(f, "cluster/dns-records"),
            Self::Repo(repo) => write!(f, "repo/{repo}"),
            Self::CommitStatuses(repo) => write!(f, "forge/{repo}"),
            Self::Stack { repo, label } => write!(f, "stack/{repo}/{label}"),
            Self::Images(deployment) => write!(f, "images/{deployment}"),
            Self::Node(node) => write!(f, "node/{node}"),
            Self::Disk(node) => write!(f, "disk/{node}"),
            Self::Rollout(deployment) => write!(f, "rollout/{deployment}"),
            Self::Ports(deployment) => write!(f, "ports/{deployment}"),
            Self::StoredSettings(deployment) => write!(f, "settings/{deployment}"),
            Self::Drill(deployment) => write!(f, "drill/{deployment}"),
            Self::Service { deployment, service } => write!(f, "service/{deployment}/{service}"),
            Self::Route { address } => write!(f, "route/{address}"),
            Self::Certificate { domain } => write!(f, "certificate/{domain}"),
            Self::Volume(id) => write!(f, "volume/{id}"),
            Self::Failover(id) => write!(f, "failover/{id}"),
            Self::NotificationTarget { name } => write!(f, "notify/{name}"),
            Self::TestMessage => write!(f, "test"),
            Self::Port { name } => write!(f, "port/{name}"),
            Self::Schedule { deployment, service } => write!(f, "schedule/{deployment}/{service}"),
            Self::Clock(node) => write!(f, "clock/{node}"),
            Self::Drain(node) => write!(f, "drain/{node}"),
            Self::Maintenance(deployment) => write!(f, "maintenance/{deployment}"),
            Self::LabelRoutes(deployment) => write!(f, "traefik/{deployment}"),
            Self::State(node) => write!(f, "state/{node}"),
            Self::Deletion(volume) => write!(f, "deletion/{volume}"),
            Self::ReplacedData(volume) => write!(f, "replaced/{volume}"),
            Self::DeletedCopies(node) => write!(f, "deleted-copies/{node}"),
        }
    }
}

/// The subject of an [`Explanation`](super::Explanation).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExplanationSubject {
    /// A deployment.
    Deployment(DeploymentName),
    /// A service.
    Service {
        /// Its deployment.
        deployment: DeploymentName,
        /// Its name.
        service: ServiceName,
    },
    /// A replica.
    Replica(ReplicaId),
    /// A route.
    Route {
        /// Its domain and path.
        address: String,
    },
    /// A volume.
    Volume(VolumeId),
    /// A node.
    Node(NodeName),
}

impl fmt::Display for ExplanationSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deployment(deployment) => write!(f, "deployment {deployment}"),
            Self::Service { deployment, service } => write!(f, "service {deployment}/{service}"),
            Self::Replica(replica) => write!(f, "replica {replica}"),
            Self::Route { address } => write!(f, "route {address}"),
            Self::Volume(id) => write!(f, "volume {id}"),
            Self::Node(node) => write!(f, "node {node}"),
        }
    }
}

/// The part of a manifest that a [`Difference`](super::Difference) is about.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum DifferenceSubject {
    /// A service.
    Service(ServiceName),
    /// A network.
    Network(NetworkName),
    /// A volume.
    Volume(VolumeName),
    /// A route.
    Route {
        /// Its domain and path.
        address: String,
    },
    /// An error or maintenance page.
    Page {
        /// Its name.
        name: String,
    },
    /// A port that is bound to one address.
    Port {
        /// The address, the port and the protocol.
        binding: String,
    },
    /// The options for obtaining certificates.
    Certificates,
}

impl fmt::Display for DifferenceSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(service) => write!(f, "service {service}"),
            Self::Network(network) => write!(f, "network {network}"),
            Self::Volume(volume) => write!(f, "volume {volume}"),
            Self::Route { address } => write!(f, "route {address}"),
            Self::Page { name } => write!(f, "page {name}"),
            Self::Port { binding } => write!(f, "port {binding}"),
            Self::Certificates => write!(f, "certificates"),
        }
    }
}
