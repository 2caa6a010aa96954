//! The edge of a cluster: the nodes that take traffic, and the ways in which clients find them.

pub(super) mod settings;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};

use serde::{Deserialize, Serialize};

use super::NodeName;

named_enum! {
    /// The reason why a node may not take traffic.
    TrafficExclusion {
        /// A reason that this version does not know.
        #[default]
        Other = "other",
        /// It only votes.
        Witness = "witness",
        /// It is being drained or removed.
        Draining = "draining",
        /// Its daemon is stopping, or has stopped.
        Stopping = "stopping",
        /// It is down, has not joined yet, or cannot run containers.
        NotReady = "not_ready",
        /// Its ingress is turned off, or cannot open its port for HTTP or HTTPS.
        NoIngress = "no_ingress",
        /// It cannot reach some service over the mesh.
        CutOff = "cut_off",
        /// Its daemon is restarting.
        Restarting = "restarting",
    }
}

/// The floating address and the DNS records that lead clients to a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct EdgeStatus {
    /// Absent unless `floating_address` is set.
    pub floating_address: Option<FloatingAddressStatus>,
    /// Absent unless `dns_name` is set.
    pub dns_records: Option<DnsRecordsStatus>,
    /// The nodes that may not take traffic.
    pub excluded_nodes: BTreeMap<NodeName, TrafficExclusion>,
}

impl EdgeStatus {
    /// Returns whether a node is a witness.
    #[must_use]
    pub fn is_witness(&self, node: &NodeName) -> bool {
        self.excluded_nodes.get(node) == Some(&TrafficExclusion::Witness)
    }

    /// Returns whether the cluster has a floating address or DNS records.
    #[must_use]
    pub fn is_configured(&self) -> bool {
        self.floating_address.is_some() || self.dns_records.is_some()
    }
}

/// The address that moves between nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FloatingAddressStatus {
    /// The address.
    pub address: IpAddr,
    /// The node that has reported that it holds the address.
    pub holder: Option<NodeName>,
    /// A description of what is wrong.
    pub problem: Option<String>,
}

impl FloatingAddressStatus {
    /// Creates the status of an address without a holder.
    #[must_use]
    pub const fn new(address: IpAddr) -> Self {
        Self { address, holder: None, problem: None }
    }
}

/// The A and AAAA records that follow the nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DnsRecordsStatus {
    /// The name of the records.
    pub name: String,
    /// The addresses that the provider has last returned.
    pub addresses: BTreeSet<IpAddr>,
    /// The nodes that have these addresses.
    pub nodes: BTreeSet<NodeName>,
    /// A description of what is wrong.
    pub problem: Option<String>,
}
