//! Runs a floating address and DNS records.
//!
//! Clients are served again in time, planned work does not interrupt them, and afterwards exactly
//! one host has the address, the records list the nodes, and the cluster reports both truthfully.

mod promises;
mod visitor;

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use async_trait::async_trait;
use jaco_engine::testing::cluster::host_name;
use jaco_ingress::DnsProvider as _;
use jaco_model::model::{Availability, EdgeSettings, ProblemKind};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use self::{
    promises::{limit_outage, must_change_records},
    visitor::{Visitor, YIELD_TIME},
};
use super::{Workload, find_other_host, named};
use crate::{
    fault::{Fault, FaultKind},
    invariants::{Checked, require},
    scenario::span,
    site::{DNS_NAME, FLOATING_ADDRESS, public_address},
    world::{Upheaval, World},
};

const LONGEST_FAULT_MS: u64 = 40_000;
/// The time within which a lost node must be out of the records.
const REMOVAL_TIME: Duration = Duration::from_secs(30);
/// The time after a rival's last change for which its problem may last.
const RIVAL_TIME: Duration = Duration::from_mins(2);
const WAIT_TIMEOUT: Duration = Duration::from_secs(150);

/// The faults of the holder that it asks for.
const FAULTS_OF_HOLDER: [FaultKind; 13] = {
    use FaultKind::*;
    [
        PowerLoss,
        PowerLossOfOthers,
        Unplugged,
        Isolation,
        Split,
        KilledDaemon,
        FrozenDaemon,
        RemovedNodeReturns,
        Drain,
        Shutdown,
        RollingRestart,
        RivalDns,
        Restore,
    ]
};
/// The faults of another host that it asks for.
const FAULTS_OF_OTHER: [FaultKind; 3] =
    [FaultKind::PowerLoss, FaultKind::PowerLossOfOthers, FaultKind::Unplugged];

/// A floating address, a name in the DNS and a client.
pub struct EdgeWorkload {
    visitor: Visitor,
    rng: StdRng,
    /// The host that had the address at the start of the round.
    holder: usize,
    /// The host that had it at the end of the fault.
    successor: Option<usize>,
}

impl EdgeWorkload {
    pub(crate) async fn set_up(world: &mut World, rng: StdRng) -> Checked<Self> {
        let visitor = Visitor::start(world);
        configure(world).await?;
        Ok(Self { visitor, rng, holder: 0, successor: None })
    }
}

#[async_trait(?Send)]
impl Workload for EdgeWorkload {
    async fn settle(&mut self, world: &mut World) -> Checked {
        self.holder = wait_for_agreement(world).await?;
        // The visitor notices only at its next visit that an outage has ended.
        world.pass(Duration::from_millis(100)).await?;
        self.visitor.take_longest_outage();
        Ok(())
    }

    fn find_host(&self, _: &World) -> Option<usize> {
        Some(self.holder)
    }

    async fn lead(&mut self, world: &mut World) -> Checked<Option<Fault>> {
        // Short faults end in the middle of a move.
        let longest = if self.rng.random() { LONGEST_FAULT_MS } else { 6_000 };
        let time = span(&mut self.rng, 100, longest);
        let other = find_other_host(world, self.holder);

        let of_holder = FAULTS_OF_HOLDER.map(|kind| kind.on(self.holder, time));
        let of_other = FAULTS_OF_OTHER.map(|kind| kind.on(other, time));
        Ok([&of_holder[..], &of_other].concat().choose(&mut self.rng).copied())
    }

    async fn observe(&mut self, world: &mut World, fault: Fault) -> Checked {
        self.successor = world.site.outside.lan.find_receiver(FLOATING_ADDRESS);
        let records = list_records(world).await;
        // The cluster refuses to drain a node with another workload's data.
        let node = world.site.state().node_named(&host_name(fault.host)).cloned();
        let is_refused = fault.kind == FaultKind::Drain
            && node.is_some_and(|node| node.availability == Availability::Active);
        // The watchdog is quick on a host with a database that fails over.
        let has_thawed = fault.kind == FaultKind::FrozenDaemon && !world.is_frozen(fault.host);
        let is_stale = fault.time >= REMOVAL_TIME
            && !is_refused
            && !has_thawed
            && must_change_records(fault.kind)
            && fault.host == self.holder
            && records.contains(&public_address(fault.host));
        require(!records.is_empty() && !is_stale, "the records follow the nodes", || {
            format!("they were {records:?}")
        })?;

        match fault.kind {
            FaultKind::RivalDns => check_report(world, ProblemKind::DnsRecords).await,
            FaultKind::Restore => check_suspension(world).await,
            _ => Ok(()),
        }
    }

    fn outlives(&self, _: Upheaval) -> bool {
        true
    }

    async fn check(&mut self, world: &mut World) -> Checked {
        let has_met = |kind| world.round.faults.iter().any(|fault| fault.kind == kind);
        let has_met_rival = has_met(FaultKind::RivalDns);
        if has_met(FaultKind::Restore) || has_met(FaultKind::OldRestore) {
            configure(world).await?;
        }
        world.pass(if has_met_rival { RIVAL_TIME } else { YIELD_TIME }).await?;

        let last = wait_for_agreement(world).await?;
        let outage = self.visitor.take_longest_outage();
        world.note(format_args!("  the holder is {last}; clients have waited for {outage:.2?}"));
        let rivals = self.visitor.take_rivals();
        require(rivals.is_none(), "one host has the address", || format!("{rivals:?} have it"))?;

        let Some(fault) = world.round.incident else { return Ok(()) };
        let has_no_server =
            fault.kind == FaultKind::PowerLossOfOthers && world.site.is_witness(fault.host);
        let limit = limit_outage(fault.kind, fault.host == self.holder).filter(|_| !has_no_server);
        require(limit.is_none_or(|limit| outage <= limit), "clients are served in time", || {
            format!("they waited for {outage:.2?}")
        })?;
        let has_moved = self.successor.is_some_and(|successor| successor != self.holder);
        let is_back = fault.time >= REMOVAL_TIME && has_moved && last == self.holder;
        require(!is_back, "the address does not move back", || format!("{last} has it again"))
    }
}

async fn configure(world: &mut World) -> Checked {
    let is_ready = |world: &World| {
        let state = world.site.state();
        world.site.is_whole() && state.edge().reports.len() >= state.servers().count()
    };
    world.wait_until(WAIT_TIMEOUT, is_ready).await?;

    let client = world.site.client();
    let address = FLOATING_ADDRESS.to_string();
    client.set_setting(EdgeSettings::FLOATING_ADDRESS, &address).await.expect("it is free");
    client.set_setting(EdgeSettings::DNS_NAME, DNS_NAME).await.expect("the zone exists");
    Ok(())
}

/// Checks that a restored cluster leaves the clients alone, and says so.
async fn check_suspension(world: &mut World) -> Checked {
    check_report(world, ProblemKind::FloatingAddress).await?;
    check_report(world, ProblemKind::DnsRecords).await?;
    let holders = world.site.outside.lan.list_holders(FLOATING_ADDRESS);
    require(holders.is_empty(), "a restored cluster waits for its operator", || {
        format!("{holders:?} have the address")
    })
}

async fn check_report(world: &mut World, kind: ProblemKind) -> Checked {
    let is_reported = async |world: &World| {
        let problems = world.site.client().problems().await.unwrap_or_default();
        problems.iter().any(|problem| problem.kind == kind)
    };
    let is_reported = world.poll_until(WAIT_TIMEOUT, is_reported).await?;
    require(is_reported, "the operator is told", || format!("no problem {kind}"))
}

/// Waits until the network, the provider and the status agree, and returns the holder.
async fn wait_for_agreement(world: &mut World) -> Checked<usize> {
    let servers = world.site.hosts().filter(|at| !world.site.is_witness(*at));
    let all: BTreeSet<_> = servers.map(public_address).collect();
    let lan = world.site.outside.lan.clone();
    let is_agreed = async |world: &World| {
        let [holder] = lan.list_holders(FLOATING_ADDRESS)[..] else { return false };
        if !world.site.is_whole() || list_records(world).await != all {
            return false;
        }
        let status = world.site.client().edge_status().await.unwrap_or_default();
        let address = status.floating_address.filter(|address| address.problem.is_none());
        let records = status.dns_records.filter(|records| records.problem.is_none());

        lan.find_receiver(FLOATING_ADDRESS) == Some(holder)
            && address.is_some_and(|address| address.holder == Some(host_name(holder)))
            && records.is_some_and(|records| records.addresses == all)
            && status.excluded_nodes.len() + all.len() <= world.site.hosts().len()
    };
    let is_agreed = world.poll_until(WAIT_TIMEOUT, is_agreed).await?;

    let holders = lan.list_holders(FLOATING_ADDRESS);
    let records = list_records(world).await;
    require(is_agreed, "the status names the one holder and all nodes", || {
        format!("{holders:?}, {records:?}, {:?}", world.site.state().edge())
    })?;
    Ok(holders[0])
}

async fn list_records(world: &World) -> BTreeSet<IpAddr> {
    world.site.outside.dns.list_addresses(&named(DNS_NAME)).await.expect("the zone exists")
}
