//! The part of a service that the scheduler uses. It contains no secrets and is stored unencrypted.

pub(super) mod definition;
pub(super) mod storage;
pub(super) mod stored;
#[cfg(test)]
mod tests;

use std::{fmt, net::SocketAddr};

use serde::{Deserialize, Serialize};

use super::{NodeName, ResourceKind, ResourceName, Span};

/// The distribution of a service's replicas over nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    /// As evenly as possible.
    #[default]
    Spread,
    /// On as few nodes as possible.
    Pack,
    /// As evenly as possible over these nodes only.
    Hosts(Vec<NodeName>),
    /// One on every eligible node.
    Global,
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Spread => "spread",
            Self::Pack => "pack",
            Self::Hosts(_) => "hosts",
            Self::Global => "global",
        })
    }
}

/// The kind of a service: a long-running one, or a job.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Runs until it is stopped.
    #[default]
    Service,
    /// Runs to completion: a container that exits successfully is `completed`.
    Job,
}

/// The addresses that the name of a service resolves to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndpointMode {
    /// One virtual address, which distributes connections over the replicas.
    #[default]
    Vip,
    /// The addresses of the replicas (DNS round robin).
    Dnsrr,
}

/// The exits after which a container restarts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartCondition {
    /// Every exit.
    #[default]
    Any,
    /// Exits with a code other than zero.
    OnFailure,
    /// None.
    None,
}

/// The rules by which a node restarts an exited container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    /// The exits after which it restarts.
    pub condition: RestartCondition,
    /// Consecutive failures after which the replica is `failed` and not restarted any more; 0 means no limit.
    pub max_attempts: u32,
    /// First delay before a restart. It doubles with every failure, up to a minute.
    pub delay: Span,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self { condition: RestartCondition::Any, max_attempts: 3, delay: Span::secs(1) }
    }
}

impl RestartPolicy {
    /// Returns true if the number of restarts is not limited.
    #[must_use]
    pub const fn never_gives_up(&self) -> bool {
        self.max_attempts == 0 && !matches!(self.condition, RestartCondition::None)
    }
}

/// The order in which a replica is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateOrder {
    /// The old container stops when the new one is healthy.
    StartFirst,
    /// The new container starts when the old one has stopped.
    StopFirst,
}

/// The reaction to a failed step of a rollout.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureAction {
    /// Restores the previous revision.
    #[default]
    Rollback,
    /// Pauses the rollout.
    Pause,
    /// Records the failure and continues the rollout.
    Continue,
}

/// The options of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateConfig {
    /// Number of replicas that are replaced at a time; 0 means all.
    pub parallelism: u32,
    /// Pause between steps.
    pub delay: Span,
    /// Order in which a replica is replaced.
    pub order: UpdateOrder,
    /// Time for which a new replica must stay healthy. Zero selects the default, which depends on its health check.
    pub monitor: Span,
    /// Share of replicas that may fail, in thousandths.
    pub max_failure_permille: u32,
    /// Reaction if more fail.
    pub failure_action: FailureAction,
}

impl UpdateConfig {
    /// Returns the defaults for a service with or without data.
    #[must_use]
    pub fn default_for(stateful: bool) -> Self {
        Self {
            parallelism: 1,
            delay: Span(0),
            order: if stateful { UpdateOrder::StopFirst } else { UpdateOrder::StartFirst },
            monitor: Span(0),
            max_failure_permille: 0,
            failure_action: FailureAction::Rollback,
        }
    }
}

/// The condition that another service must meet before a replica starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DependencyCondition {
    /// One of its replicas has started.
    Started,
    /// One of its replicas is healthy.
    Healthy,
    /// One of its replicas has completed.
    Completed,
}

/// Transport protocol of a published port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        })
    }
}

/// Version of the PROXY protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyProtocol {
    /// A line of text.
    V1,
    /// Binary.
    V2,
}

/// A port that every node listens on for this service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    /// Port on the nodes; absent when the cluster chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published: Option<u16>,
    /// Port in the container.
    pub target: u16,
    /// Transport protocol.
    pub protocol: Protocol,
    /// Version of the PROXY protocol header that begins each TCP connection to a replica and contains the client's
    /// address; absent for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<ProxyProtocol>,
}

/// The name of the page that clients get during maintenance. Error pages are named after their status.
pub const MAINTENANCE_PAGE: &str = "maintenance";
/// The name of the page for the errors that have no page of their own.
pub const DEFAULT_PAGE: &str = "default";

/// A port that is published on one address, by the nodes that have this address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundPort {
    /// The address and the published port.
    pub address: SocketAddr,
    /// The protocol.
    pub protocol: Protocol,
    /// The port in the containers.
    pub target: u16,
    /// The PROXY protocol header that begins each connection, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<ProxyProtocol>,
}

impl BoundPort {
    /// Returns the name under which the cluster records which deployment had it first.
    #[must_use]
    pub fn to_resource(&self) -> ResourceName {
        ResourceName::new(ResourceKind::Port, &self.to_string())
    }
}

impl fmt::Display for BoundPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.protocol)
    }
}
