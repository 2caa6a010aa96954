//! Converts the owners of a name to DNS records.

use std::{collections::BTreeMap, net::IpAddr, sync::LazyLock};

use hickory_proto::rr::{
    Name, RData, RecordType,
    rdata::{HINFO, NS, SOA, SRV},
};
use jaco_model::model::Slot;

use super::{
    APEX, ClientView, NameOwner, QueryContext, Zone, ZoneAnswer, find::NameMatch,
    find::REPLICA_PREFIX, order::shuffle,
};
use crate::dns::labels::labels_of;

/// The TTL, in seconds, of all names of the cluster.
pub(crate) const TTL: u32 = 1;

static SERVER: LazyLock<Name> = LazyLock::new(|| name([&b"ns"[..]], APEX));

/// The SOA record of all zones of the cluster.
pub(crate) static SOA_DATA: LazyLock<RData> = LazyLock::new(|| {
    let second = i32::try_from(TTL).unwrap_or(1);
    let mailbox = name([&b"hostmaster"[..]], APEX);
    RData::SOA(SOA::new(SERVER.clone(), mailbox, 1, second, second, second, TTL))
});

/// Builds a name of these labels, followed by those of a key.
pub(super) fn name<'a>(labels: impl IntoIterator<Item = &'a [u8]>, key: &'a [u8]) -> Name {
    let all = labels.into_iter().chain(labels_of(key)).collect::<Vec<_>>();
    let mut name = Name::from_labels(all).unwrap_or_default();
    name.set_fqdn(true);
    name
}

fn answer_with(data: Vec<RData>, apex: usize) -> ZoneAnswer {
    if data.is_empty() {
        return ZoneAnswer::NoData { apex };
    }
    ZoneAnswer::Records { data, additional: Vec::new() }
}

/// Returns the minimal answer to a query of type ANY (RFC 8482).
fn any_answer() -> RData {
    RData::HINFO(HINFO::new("RFC8482".to_owned(), String::new()))
}

pub(super) fn of_addresses(
    addresses: impl IntoIterator<Item = IpAddr>,
    kind: RecordType,
    apex: usize,
) -> ZoneAnswer {
    match kind {
        RecordType::ANY => answer_with(vec![any_answer()], apex),
        _ => {
            let matching = addresses.into_iter().filter(|a| has_type(*a, kind));
            answer_with(matching.map(RData::from).collect(), apex)
        }
    }
}

pub(super) fn of_apex(kind: RecordType) -> ZoneAnswer {
    answer_with(
        match kind {
            RecordType::ANY => vec![any_answer()],
            RecordType::SOA => vec![SOA_DATA.clone()],
            RecordType::NS => vec![RData::NS(NS(SERVER.clone()))],
            _ => Vec::new(),
        },
        0,
    )
}

fn has_type(address: IpAddr, kind: RecordType) -> bool {
    match kind {
        RecordType::A => address.is_ipv4(),
        RecordType::AAAA => address.is_ipv6(),
        _ => false,
    }
}

/// A replica or virtual address that may be in the answer. One in several networks is a candidate in each of them, with
/// the same identity.
struct CandidateRecord<'z> {
    network: usize,
    identity: (&'z [u8], &'z [u8], Option<&'z Slot>),
    /// True if it is the client itself.
    own: bool,
    local: bool,
    addresses: &'z [IpAddr],
}

impl Zone {
    pub(super) fn records(
        &self,
        what: &NameMatch,
        context: QueryContext<'_>,
        apex: usize,
    ) -> ZoneAnswer {
        let QueryContext { kind, seed, .. } = context;
        match (what, kind) {
            (NameMatch::NotFound, _) => ZoneAnswer::NxDomain { apex },
            (NameMatch::EmptyNonTerminal, _) => ZoneAnswer::NoData { apex },
            (_, RecordType::ANY) => answer_with(vec![any_answer()], apex),
            (NameMatch::Targets(targets), RecordType::A | RecordType::AAAA) => {
                let all =
                    targets.iter().flat_map(|(n, target)| self.candidates(*n, *target, context));
                let mut seen = Vec::new();
                let addresses = ordered(all, |a| has_type(*a, kind), seed)
                    .into_iter()
                    .flat_map(|c| c.addresses.iter().copied().filter(|a| has_type(*a, kind)));
                // An address can only occur twice if several names match.
                let once = addresses.filter(|address| {
                    targets.len() == 1
                        || !seen.contains(address) && {
                            seen.push(*address);
                            true
                        }
                });
                answer_with(once.map(RData::from).collect(), apex)
            }
            (NameMatch::Ports(ports), RecordType::SRV) => self.services(ports, context, apex),
            (NameMatch::Targets(_) | NameMatch::Ports(_), _) => ZoneAnswer::NoData { apex },
        }
    }

    fn services(
        &self,
        ports: &[(usize, usize, u16)],
        context: QueryContext<'_>,
        apex: usize,
    ) -> ZoneAnswer {
        let mut data = Vec::new();
        let mut additional = Vec::new();
        let mut numbers: Vec<u16> = ports.iter().map(|(_, _, number)| *number).collect();
        numbers.sort_unstable();
        numbers.dedup();
        for number in numbers {
            let same = ports.iter().filter(|(_, _, other)| *other == number);
            let all =
                same.flat_map(|(n, s, _)| self.candidates(*n, NameOwner::Service(*s), context));
            for candidate in ordered(all, |_| true, context.seed) {
                let target = candidate.name();
                let addresses = candidate.addresses.iter();
                additional.extend(addresses.map(|address| (target.clone(), *address)));
                data.push(RData::SRV(SRV::new(0, 1, number, target)));
            }
        }
        if data.is_empty() {
            ZoneAnswer::NoData { apex }
        } else {
            ZoneAnswer::Records { data, additional }
        }
    }

    /// Returns the candidates for a target.
    ///
    /// - For a replica, that replica, even if it is unhealthy.
    /// - For a service, its virtual address; or its healthy replicas, if it has none or the client needs replicas.
    /// - A replica that queries its own service gets itself first, then the others.
    fn candidates(
        &self,
        network: usize,
        target: NameOwner,
        context: QueryContext<'_>,
    ) -> Vec<CandidateRecord<'_>> {
        let Self { networks, .. } = self;
        let deployment = &*networks[network].deployment;
        let (NameOwner::Service(number) | NameOwner::Replica(number, _)) = target;
        let service = &networks[network].services[number];
        let own =
            context.own.iter().find(|local| (local.network, local.service) == (network, number));
        let own = own.map(|local| local.replica);
        let candidate = |index: usize| {
            let member = &service.replicas[index];
            let identity = (deployment, &*service.name, Some(&member.slot));
            let own = own == Some(index);
            let local = member.local;
            CandidateRecord { network, identity, own, local, addresses: &member.addresses }
        };
        if let NameOwner::Replica(_, replica) = target {
            return vec![candidate(replica)];
        }
        if own.is_none() && !context.direct && !service.vip.is_empty() {
            let identity = (deployment, &*service.name, None);
            let own = false;
            let local = true;
            return vec![CandidateRecord {
                network,
                identity,
                own,
                local,
                addresses: &service.vip,
            }];
        }
        let others = service.local.iter().chain(&service.remote).copied();
        own.into_iter().chain(others.filter(|other| Some(*other) != own)).map(candidate).collect()
    }

    /// Returns the name of the owner of this address in the networks of a view.
    pub(super) fn owner(&self, view: ClientView<'_>, address: IpAddr) -> Option<Name> {
        view.networks.iter().chain(&self.networks_shared_with(view.networks)).find_map(|n| {
            let network = &self.networks[*n];
            let (service, slot) = match network.owner(address)? {
                NameOwner::Service(service) => (&network.services[service], None),
                NameOwner::Replica(service, replica) => {
                    let service = &network.services[service];
                    let slot = &service.replicas[replica].slot;
                    let prefix = slot.index().map_or("", |_| REPLICA_PREFIX);
                    (service, Some(format!("{prefix}{slot}")))
                }
            };
            (!service.name.is_empty()).then(|| canonical(&network.deployment, &service.name, slot))
        })
    }
}

impl CandidateRecord<'_> {
    fn name(&self) -> Name {
        let (deployment, service, slot) = self.identity;
        canonical(deployment, service, slot.map(ToString::to_string))
    }
}

/// Returns `[<slot>.]<service>.<deployment>.jaco.internal`.
fn canonical(deployment: &[u8], service: &[u8], slot: Option<String>) -> Name {
    let slot = slot.as_deref().map(str::as_bytes);
    name(slot.into_iter().chain(labels_of(service)).chain(labels_of(deployment)), APEX)
}

/// Returns the candidates with a matching address, each only in its first network. The client itself comes first, then
/// the replicas on this node, then all others. The last two groups are shuffled.
fn ordered<'z>(
    all: impl Iterator<Item = CandidateRecord<'z>>,
    counts: impl Fn(&IpAddr) -> bool,
    mut seed: u64,
) -> Vec<CandidateRecord<'z>> {
    let mut all: Vec<_> = all.filter(|c| c.addresses.iter().any(&counts)).collect();
    if let Some(first) = all.first().map(|c| c.network)
        && all.iter().any(|candidate| candidate.network != first)
    {
        let mut first_network = BTreeMap::new();
        for candidate in &all {
            first_network.entry(candidate.identity).or_insert(candidate.network);
        }
        let in_first_network =
            |c: &CandidateRecord<'_>| first_network.get(&c.identity) == Some(&c.network);
        let keep: Vec<bool> = all.iter().map(in_first_network).collect();
        let mut keep = keep.into_iter();
        all.retain(|_| keep.next().unwrap_or(false));
    }
    all.sort_by_key(|candidate| (!candidate.own, !candidate.local));
    let own = all.partition_point(|candidate| candidate.own);
    let (_, others) = all.split_at_mut(own);
    let here = others.partition_point(|candidate| candidate.local);
    let (local, remote) = others.split_at_mut(here);
    shuffle(local, &mut seed);
    shuffle(remote, &mut seed);
    all
}
