//! Finds the owners of a name.

use std::cmp::Ordering;

use jaco_model::model::Slot;

use super::{NameOwner, Zone, ZoneNetwork};
use crate::dns::labels::{Labels, key};

/// The text before the index in a replica's reverse name. MariaDB and MySQL reject host names that begin with a number.
pub(super) const REPLICA_PREFIX: &str = "replica-";

/// The owners of a name, each with the index of its network.
#[derive(Debug)]
pub(super) enum NameMatch {
    NotFound,
    /// The name only exists because other names end with it.
    EmptyNonTerminal,
    Targets(Vec<(usize, NameOwner)>),
    /// The ports of services: network, service and port number.
    Ports(Vec<(usize, usize, u16)>),
}

impl NameMatch {
    pub(super) fn exists(&self) -> bool {
        !matches!(self, Self::NotFound)
    }
}

impl Zone {
    /// Finds the labels of `name` before `end` in these networks, or in those of one deployment.
    ///
    /// Names that the user chose take precedence over derived ones, such as `<slot>.<service>`.
    pub(super) fn find(
        &self,
        networks: &[usize],
        name: &Labels,
        end: usize,
        deployment: Option<&[u8]>,
    ) -> NameMatch {
        let here = || {
            let all = networks.iter().map(|number| (*number, &self.networks[*number]));
            all.filter(move |(_, n)| deployment.is_none_or(|d| *n.deployment == *d))
        };
        let whole = name.range(0, end);
        let given: Vec<_> = here()
            .flat_map(|(n, network)| network.targets_of(whole).iter().map(move |t| (n, *t)))
            .collect();
        if !given.is_empty() {
            return NameMatch::Targets(given);
        }
        let mut replicas = Vec::new();
        let mut ports = Vec::new();
        let mut empty_non_terminal = false;
        for (n, network) in here() {
            replicas.extend(network.replica(name, end).map(|target| (n, target)));
            replicas.extend(network.compose_container(name, end).map(|target| (n, target)));
            ports.extend(network.port(name, end).map(|(service, port)| (n, service, port)));
            empty_non_terminal |= network.has_ports(name, end);
            // Names without records only count below a name of the cluster. Others may exist outside.
            empty_non_terminal |= deployment.is_some() && network.parents.contains(whole);
        }
        if !replicas.is_empty() {
            NameMatch::Targets(replicas)
        } else if !ports.is_empty() {
            NameMatch::Ports(ports)
        } else if empty_non_terminal {
            NameMatch::EmptyNonTerminal
        } else {
            NameMatch::NotFound
        }
    }
}

impl Zone {
    /// Returns true if `name` is a number and a service. It belongs to a former replica and must not be forwarded.
    pub(super) fn is_former_replica(&self, networks: &[usize], name: &Labels) -> bool {
        let slot = name.text(0);
        let service = name.range(1, name.count());
        let number = slot.bytes().all(|byte| byte.is_ascii_digit());
        number && networks.iter().any(|n| self.networks[*n].services(service).next().is_some())
    }
}

impl ZoneNetwork {
    fn targets_of(&self, name: &[u8]) -> &[NameOwner] {
        self.names.get(name).map_or(&[], Vec::as_slice)
    }

    fn services(&self, name: &[u8]) -> impl Iterator<Item = usize> {
        self.targets_of(name).iter().filter_map(|target| match target {
            NameOwner::Service(service) => Some(*service),
            NameOwner::Replica(..) => None,
        })
    }

    /// Finds `<slot>.<service>`.
    fn replica(&self, name: &Labels, end: usize) -> impl Iterator<Item = NameOwner> {
        let service_name = if end > 1 { name.range(1, end) } else { &[] };
        let slot = name.text(0);
        let services = self.services(service_name);
        services.filter(|s| *self.services[*s].name == *service_name).flat_map(move |service| {
            let replicas = &self.services[service].replicas;
            let is_numbered = replicas.first().is_some_and(|r| r.slot.index().is_some());
            let slot = slot.strip_prefix(REPLICA_PREFIX).filter(|_| is_numbered).unwrap_or(slot);
            let from = replicas.partition_point(|r| compare(&r.slot, slot) == Ordering::Less);
            let same = replicas[from..].iter().take_while(|r| compare(&r.slot, slot).is_eq());
            (from..).zip(same).map(move |(replica, _)| NameOwner::Replica(service, replica))
        })
    }

    /// Finds `<deployment>-<service>-<number>`, the name of a container in Compose.
    ///
    /// The number counts the existing replicas, because their slots may change with each update. For a single replica,
    /// the name resolves to the service, whose address stays the same.
    fn compose_container(&self, name: &Labels, end: usize) -> Option<NameOwner> {
        let text = if end == 1 { name.text(0) } else { "" };
        let deployment = std::str::from_utf8(self.deployment.get(1..)?).ok()?;
        let (service, number) =
            text.strip_prefix(deployment)?.strip_prefix('-')?.rsplit_once('-')?;
        let number = number.parse::<usize>().ok().filter(|n| *n > 0 && n.to_string() == number)?;
        let service_name = key(service)?;
        let mut services = self.services(&service_name);
        let service = services.find(|s| self.services[*s].name == service_name)?;
        match self.services[service].replicas.len() {
            1 if number == 1 => Some(NameOwner::Service(service)),
            count => (number <= count).then(|| NameOwner::Replica(service, number - 1)),
        }
    }

    /// Finds `_<port>._<protocol>.<service>`.
    fn port(&self, name: &Labels, end: usize) -> impl Iterator<Item = (usize, u16)> {
        let service_name = if end > 2 { name.range(2, end) } else { &[] };
        let port = name.range(0, 1);
        let protocol = name.label(1);
        self.services(service_name).flat_map(move |service| {
            let all = self.services[service].ports.iter();
            let same = all.filter(move |p| {
                p.protocol == protocol && (*p.digits == *port || p.name.as_deref() == Some(port))
            });
            same.map(move |p| (service, p.number))
        })
    }

    /// Returns true if the name is `_<protocol>.<service>`, for a service with ports of that protocol.
    fn has_ports(&self, name: &Labels, end: usize) -> bool {
        let service_name = if end > 1 { name.range(1, end) } else { &[] };
        let protocol = name.label(0);
        let mut services = self.services(service_name);
        services.any(|s| self.services[s].ports.iter().any(|port| port.protocol == protocol))
    }
}

/// Compares a slot with a label that names a slot, in the order of slots.
fn compare(slot: &Slot, label: &str) -> Ordering {
    let canonical = |n: &u32| *n > 0 && !label.starts_with(['0', '+']);
    match (slot, label.parse::<u32>().ok().filter(canonical)) {
        (Slot::Index(index), Some(requested)) => index.cmp(&requested),
        (Slot::Index(_), None) => Ordering::Less,
        (Slot::Node(_), Some(_)) => Ordering::Greater,
        (Slot::Node(node), None) => node.as_str().cmp(label),
    }
}
