//! The ports on single addresses and the pages that a schedule stores in reserved labels.

use std::{fmt, net::SocketAddr};

use serde::{Deserialize, Serialize};

use super::{Protocol, ProxyProtocol, ResourceKind, ResourceName, ServiceSchedule};

const INGRESS: &str = "jaco.io/ingress.";
const PORTS: &str = "jaco.io/ingress.ports";
const PAGE: &str = "jaco.io/ingress.page.";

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

impl ServiceSchedule {
    /// Returns whether a service label configures the ingress. Manifests cannot set such labels.
    #[must_use]
    pub fn is_ingress_label(label: &str) -> bool {
        label.starts_with(INGRESS)
    }

    /// Lists the ports that it publishes on single addresses.
    #[must_use]
    pub fn bound_ports(&self) -> Vec<BoundPort> {
        self.service_labels
            .get(PORTS)
            .and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_default()
    }

    /// Replaces these ports.
    pub fn set_bound_ports(&mut self, ports: &[BoundPort]) {
        self.service_labels.remove(PORTS);
        let json = serde_json::to_string(ports).ok().filter(|_| !ports.is_empty());
        self.service_labels.extend(json.map(|json| (PORTS.to_owned(), json)));
    }

    /// Lists the names and the HTML of the pages that it stores for its whole deployment.
    pub fn pages(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels_below(PAGE)
    }

    /// Stores a page.
    pub fn set_page(&mut self, name: &str, html: &str) {
        self.service_labels.insert(format!("{PAGE}{name}"), html.to_owned());
    }
}
