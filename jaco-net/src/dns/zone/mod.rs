//! The answers to DNS queries, computed from data. Pure: the seed for random order is an argument.
//!
//! Input is [`Names`]. Output is the answer to a query of a source: records from the networks of that source, or the
//! decision to forward the query. A zone never changes; a new one replaces it. It must never answer with an address of
//! a network that the source is not in, and never forward a name that only this cluster can know.
//! `docs/design/names.md` has the rules.

mod build;
mod client;
mod find;
mod order;
mod records;
mod reverse;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use hickory_proto::rr::{Name, RData, RecordType};
use ipnet::IpNet;
use jaco_model::model::{NetworkId, Slot};

use self::client::{ClientContainer, OwnReplica};
use super::{labels::Labels, names::Names};

pub(crate) use records::{SOA_DATA, TTL};

/// `jaco.internal`, as a key.
const APEX: &[u8] = b"\x04jaco\x08internal";

const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// The names of every network, ready for lookups.
#[derive(Debug)]
pub struct Zone {
    pools: Vec<IpNet>,
    networks: Vec<ZoneNetwork>,
    /// For each shared network: the networks of other deployments that are the same.
    shared: BTreeMap<usize, Vec<usize>>,
    /// The networks of each deployment.
    deployments: BTreeMap<Box<[u8]>, Vec<usize>>,
    /// The networks by their names in Compose, `<deployment>_<network>`.
    compose_names: BTreeMap<Box<[u8]>, usize>,
    bridges: BTreeMap<IpAddr, (IpNet, [usize; 1])>,
    /// The addresses that answer programs of the host, and the networks that these see, which are all.
    host: (BTreeSet<IpAddr>, Vec<usize>),
    /// The local containers, by each of their addresses.
    client_containers: BTreeMap<IpAddr, ClientContainer>,
    left_out: Vec<String>,
}

/// The names of one network.
#[derive(Debug)]
struct ZoneNetwork {
    deployment: Box<[u8]>,
    services: Vec<ServiceEntry>,
    names: BTreeMap<Box<[u8]>, Vec<NameOwner>>,
    /// Names that only exist because other names end with them.
    parents: BTreeSet<Box<[u8]>>,
    /// The owner of each address, sorted by address.
    owners: Vec<(IpAddr, NameOwner)>,
}

#[derive(Debug)]
struct ServiceEntry {
    name: Box<[u8]>,
    vip: Vec<IpAddr>,
    ports: Vec<ZonePort>,
    /// Sorted by slot.
    replicas: Vec<ReplicaEntry>,
    /// The healthy replicas on this node.
    local: Vec<usize>,
    /// The healthy replicas on other nodes.
    remote: Vec<usize>,
}

#[derive(Debug)]
struct ZonePort {
    /// For example `_http`, as a key; absent for a port without a name.
    name: Option<Box<[u8]>>,
    /// For example `_8080`.
    digits: Box<[u8]>,
    protocol: &'static [u8],
    number: u16,
}

#[derive(Debug)]
struct ReplicaEntry {
    slot: Slot,
    addresses: Vec<IpAddr>,
    healthy: bool,
    local: bool,
}

/// The owner of a name or an address, inside its network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NameOwner {
    Service(usize),
    Replica(usize, usize),
}

/// The names that one source sees at one gateway.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientView<'z> {
    networks: &'z [usize],
    gateway: IpAddr,
    /// True for programs of the host: these are in no network, get replicas instead of virtual addresses, and must use
    /// full names.
    outside: bool,
    /// The local container that sent the query; absent if it is unknown.
    client: Option<&'z ClientContainer>,
    source: IpAddr,
}

impl ClientView<'_> {
    /// Returns true if the container that sent the query is not known yet.
    pub(crate) fn is_unknown(&self) -> bool {
        !self.outside && self.client.is_none() && self.source != self.gateway
    }
}

/// The parts of a query besides its name.
#[derive(Debug, Clone, Copy)]
struct QueryContext<'z> {
    kind: RecordType,
    /// Only affects the order of answers.
    seed: u64,
    /// True if the answer has replicas even for a service with a virtual address.
    direct: bool,
    /// The replica that sent the query, in each of its networks.
    own: &'z [OwnReplica],
}

/// The answer to a query.
#[derive(Debug)]
pub(crate) enum ZoneAnswer {
    /// These records, in this order.
    Records {
        data: Vec<RData>,
        /// The addresses of the names in `data`.
        additional: Vec<(Name, IpAddr)>,
    },
    /// The name exists but has no records of this type. The zone begins at this label of the name.
    NoData { apex: usize },
    /// The name does not exist. The zone begins at this label of the name.
    NxDomain { apex: usize },
    /// An upstream must answer.
    Forward,
}

impl Zone {
    /// Builds the zone from its data.
    #[must_use]
    pub fn new(names: &Names) -> Self {
        Self::with_shared(names, &[])
    }

    /// Creates a zone like [`Zone::new`], where each set of `shared` is one network that several deployments are in.
    /// Names of the client's own deployment take precedence.
    #[must_use]
    pub fn with_shared(names: &Names, shared: &[BTreeSet<NetworkId>]) -> Self {
        build::zone(names, shared)
    }

    /// Returns the service names, aliases and hostnames that are not valid domain names and so cannot be queried.
    #[must_use]
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }

    /// Returns the names that `source` sees at `gateway`; `None` if it is not behind that gateway.
    pub(crate) fn view(&self, gateway: IpAddr, source: IpAddr) -> Option<ClientView<'_>> {
        let (host, all) = &self.host;
        if host.contains(&gateway) {
            let view = ClientView { networks: all, gateway, outside: true, client: None, source };
            return source.is_loopback().then_some(view);
        }
        let (block, own) = self.bridges.get(&gateway)?;
        if !block.contains(&source) {
            return None;
        }
        let client = self.client_containers.get(&source);
        let networks = client.map_or(&own[..], |client| &client.networks);
        Some(ClientView { networks, gateway, outside: false, client, source })
    }

    /// Answers a query. `seed` only affects the order of records.
    pub(crate) fn answer(
        &self,
        view: ClientView<'_>,
        name: &Labels,
        kind: RecordType,
        seed: u64,
    ) -> ZoneAnswer {
        if let Some(answer) = self.reverse(view, name, kind) {
            return answer;
        }
        let own = view.client.map_or(&[][..], |client| &client.own);
        let context = QueryContext { kind, seed, direct: view.outside, own };
        if let Some(apex) = name.count_before(APEX) {
            return self.answer_in_cluster_zone(view, name, apex, context);
        }
        if view.outside {
            return ZoneAnswer::Forward;
        }
        let count = name.count();
        let apex = count.saturating_sub(1);
        let found = self.find(view.networks, name, count, None);
        if found.exists() {
            return self.records(&found, context, apex);
        }
        let shared = self.networks_shared_with(view.networks);
        let found = self.find(&shared, name, count, None);
        if found.exists() {
            return self.records(&found, context, apex);
        }
        if name.text(apex) == "localhost" {
            // A container without a hosts file gets the addresses that would be in it (RFC 6761).
            return records::of_addresses(LOOPBACK, kind, apex);
        }
        if count < 2 {
            // A query for the records of a top-level domain is forwarded. A single label is never forwarded as a host
            // name.
            let of_domains = [RecordType::NS, RecordType::SOA, RecordType::DS, RecordType::DNSKEY]
                .contains(&kind);
            return if count == 0 || of_domains {
                ZoneAnswer::Forward
            } else {
                ZoneAnswer::NxDomain { apex }
            };
        }
        if self.is_former_replica(view.networks, name) || self.is_former_replica(&shared, name) {
            return ZoneAnswer::NxDomain { apex };
        }
        if let Some(answer) = self.answer_in_compose_network(view, &shared, name, context) {
            return answer;
        }
        let deployment = name.range(apex, count);
        if let Some(networks) = self.networks_of_deployment(view, &shared, deployment) {
            let found = self.find(networks, name, apex, Some(deployment));
            return self.records(&found, context, apex);
        }
        let others = self.deployments.get(deployment);
        let known =
            |networks: &Vec<usize>| self.find(networks, name, apex, Some(deployment)).exists();
        if others.is_some_and(known) { ZoneAnswer::NxDomain { apex } } else { ZoneAnswer::Forward }
    }

    /// Answers `<name>.<deployment>_<network>`, with the name of a network in Compose; `None` for every other name.
    fn answer_in_compose_network(
        &self,
        view: ClientView<'_>,
        shared: &[usize],
        name: &Labels,
        context: QueryContext<'_>,
    ) -> Option<ZoneAnswer> {
        let of = |apex: usize| self.compose_names.get(name.range(apex, name.count()));
        let (apex, network) = (1..name.count()).find_map(|apex| Some((apex, *of(apex)?)))?;
        if !view.networks.contains(&network) && !shared.contains(&network) {
            return Some(ZoneAnswer::NxDomain { apex });
        }
        let deployment = &*self.networks[network].deployment;
        let found = self.find(&[network], name, apex, Some(deployment));
        Some(self.records(&found, context, apex))
    }

    /// Answers a name whose labels from `apex` on are `jaco.internal`.
    fn answer_in_cluster_zone(
        &self,
        view: ClientView<'_>,
        name: &Labels,
        apex: usize,
        context: QueryContext<'_>,
    ) -> ZoneAnswer {
        if apex == 0 {
            return records::of_apex(context.kind);
        }
        if apex == 1 && name.label(0) == b"ns" {
            return records::of_addresses([view.gateway], context.kind, apex);
        }
        let deployment = name.range(apex - 1, apex);
        let shared = self.networks_shared_with(view.networks);
        let Some(networks) = self.networks_of_deployment(view, &shared, deployment) else {
            return ZoneAnswer::NxDomain { apex };
        };
        if apex == 1 {
            return ZoneAnswer::NoData { apex };
        }
        let found = self.find(networks, name, apex - 1, Some(deployment));
        self.records(&found, context, apex)
    }

    /// Returns the first of the client's own and the shared networks that include one of this deployment.
    fn networks_of_deployment<'n>(
        &self,
        view: ClientView<'n>,
        shared: &'n [usize],
        deployment: &[u8],
    ) -> Option<&'n [usize]> {
        let is_of = |n: &usize| *self.networks[*n].deployment == *deployment;
        [view.networks, shared].into_iter().find(|networks| networks.iter().any(is_of))
    }

    /// Returns the networks of other deployments that are the same as one of `networks`.
    fn networks_shared_with(&self, networks: &[usize]) -> Vec<usize> {
        let others = networks.iter().filter_map(|network| self.shared.get(network)).flatten();
        others.copied().filter(|other| !networks.contains(other)).collect()
    }
}

#[cfg(test)]
mod tests;
