//! Tests the decisions about the floating address, the DNS records and the health endpoint.

use std::net::{IpAddr, Ipv4Addr};

use jaco_model::model::Availability;

use super::{
    claim::{AddressClaim, AddressStep, ClaimFacts, ProbeHistory},
    health::{HealthFacts, judge_health},
    holder::{choose_holder, find_holder},
    records::{list_publishers, plan_records},
    *,
};
use crate::{
    command::{Command, SetSetting, UpdateEdge},
    state::{AddressTenure, EdgeReport, FloatingReport},
    summary::edge::{find_address_fault, find_only_node, find_records_fault},
    testing::world::World,
};

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 50));
const NAME: &str = "edge.example.com";
const NODES: [&str; 3] = ["a", "b", "c"];

/// Returns an address that ends in the letter of a node.
fn public_address(node: &str) -> IpAddr {
    [203, 0, 113, node.as_bytes()[0]].into()
}

/// Three nodes that are all in the records. The first has the floating address.
struct Site(World);

impl Site {
    fn new() -> Self {
        let mut site = Self(World::new(&NODES));
        site.set("floating_address", &ADDRESS.to_string());
        site.set("dns_name", NAME);
        for node in NODES {
            site.report(node, |report| {
                let tenure = AddressTenure::Absent;
                report.has_ingress = true;
                report.has_dns_provider = true;
                report.public_addresses.insert(public_address(node));
                report.floating =
                    Some(FloatingReport { address: ADDRESS, tenure, obstacle: None, rival: None });
            });
        }
        assert_eq!(site.move_address(), "a");
        assert_eq!(site.publish(0), "abc");
        site
    }

    fn set(&mut self, key: &str, value: &str) {
        self.0.command(Command::SetSetting(SetSetting { key: key.into(), value: value.into() }));
    }

    fn node(&self, name: &str) -> &Node {
        self.0.state().node(self.0.node_id(name)).unwrap()
    }

    fn report(&mut self, node: &str, change: impl FnOnce(&mut EdgeReport)) {
        let id = self.0.node_id(node);
        let mut report = self.0.state().edge().reports.get(&id).cloned().unwrap_or_default();
        change(&mut report);
        self.0.command(UpdateEdge::Report(id, report).into());
    }

    fn report_address(&mut self, node: &str, change: impl FnOnce(&mut FloatingReport)) {
        self.report(node, |report| change(report.floating.as_mut().unwrap()));
    }

    /// Carries out the leader's choice, and returns the holder.
    fn move_address(&mut self) -> String {
        if let Some(choice) = choose_holder(self.0.state(), |_| true) {
            self.0.command(UpdateEdge::Assign(choice).into());
            let assigned = AddressTenure::Assigned(self.0.state().edge().assignment.unwrap().epoch);
            for node in NODES {
                let is_chosen = self.0.node_id(node) == choice.node;
                let tenure = if is_chosen { assigned } else { AddressTenure::Absent };
                self.report_address(node, |report| report.tenure = tenure);
            }
        }
        find_holder(self.0.state()).map(|node| node.name.to_string()).unwrap_or_default()
    }

    fn steady_for(&self, seconds: u64) -> SteadyTimes {
        self.0.state().nodes().map(|node| (node.id, Duration::from_secs(seconds))).collect()
    }

    /// Writes the records some seconds after the last change, and returns their nodes.
    fn publish(&mut self, seconds: u64) -> String {
        if let Some(addresses) = plan_records(self.0.state(), &self.steady_for(seconds)) {
            self.0.command(UpdateEdge::RecordAddresses(NAME.into(), addresses).into());
        }
        let records = &self.0.state().edge().records;
        NODES.into_iter().filter(|node| records.contains(&public_address(node))).collect()
    }

    fn judge(&self, node: &str, is_current: bool, seconds: u64) -> Option<TrafficExclusion> {
        let steady = &self.steady_for(seconds);
        let facts = HealthFacts { is_current, departure: None, steady, silent: &[].into() };
        judge_health(self.0.state(), self.node(node), facts)
    }

    fn drain(&mut self, node: &str) {
        self.0.node_availability(node, Availability::Draining, false);
    }
}

#[test]
fn the_address_leaves_a_drained_node_and_does_not_return() {
    let mut site = Site::new();
    site.0.node_availability("a", Availability::Cordoned, false);
    assert_eq!(site.move_address(), "a");
    site.drain("a");
    assert_eq!(site.move_address(), "b");
    site.0.node_availability("a", Availability::Active, false);
    assert_eq!(site.move_address(), "b");
}

#[test]
fn a_drained_node_serves_when_no_other_is_left() {
    let mut site = Site::new();
    site.drain("c");
    assert_eq!(site.publish(0), "ab");
    site.0.node_condition("a", NodeCondition::Down);
    site.0.node_condition("b", NodeCondition::Down);

    assert_eq!(site.move_address(), "c");
    assert_eq!(site.judge("c", true, 60), None);
    assert_eq!(site.publish(60), "c");
}

#[test]
fn the_address_goes_to_the_node_that_misses_the_fewest_others() {
    let mut site = Site::new();
    let [a, b, c] = NODES.map(|node| site.0.node_id(node));
    site.report("a", |report| report.missed_nodes = [b, c].into());
    site.report("b", |report| report.missed_nodes = [a].into());
    site.report("c", |report| report.missed_nodes = [a].into());
    assert_eq!(site.move_address(), "b");
    assert_eq!(site.publish(60), "abc");

    site.report("c", |report| report.missed_nodes.clear());
    assert_eq!([site.move_address(), site.publish(60)], ["c", "c"]);
}

#[test]
fn a_drain_waits_for_the_address_the_records_and_the_caches() {
    let mut site = Site::new();
    let explain = |site: &Site| explain_remaining_traffic(site.0.state(), site.node("a"));
    site.report("a", |report| report.expects_clients = true);
    site.drain("a");

    assert!(explain(&site).unwrap().contains("floating address"));
    site.move_address();
    assert!(explain(&site).unwrap().contains("in the DNS records"));
    site.publish(0);
    assert!(explain(&site).unwrap().contains("cached"));
    site.report("a", |report| report.expects_clients = false);
    assert_eq!(explain(&site), None);
}

#[test]
fn records_ignore_short_changes_and_are_never_empty() {
    let mut site = Site::new();
    site.report("a", |report| report.departure = Some(Departure::Restart));
    site.0.node_condition("b", NodeCondition::Down);
    assert_eq!([site.publish(9), site.publish(10)], ["abc", "ac"]);
    site.0.node_condition("b", NodeCondition::Ready);
    assert_eq!([site.publish(29), site.publish(30)], ["ac", "abc"]);

    for node in NODES {
        site.0.node_condition(node, NodeCondition::Down);
    }
    assert_eq!(site.publish(600), "abc");
}

#[test]
fn a_failing_provider_is_reported_and_another_node_tries() {
    let mut site = Site::new();
    assert_eq!(find_records_fault(site.0.state()), None);
    site.report("a", |report| report.dns_failure = Some("wrong token".into()));
    assert_eq!(list_publishers(site.0.state()), ["a", "b"].map(|node| site.0.node_id(node)));

    let fault = find_records_fault(site.0.state()).unwrap();
    assert_eq!((fault.cause.as_str(), fault.is_critical), ("wrong token", false));
    site.0.node_condition("c", NodeCondition::Down);
    assert!(find_records_fault(site.0.state()).unwrap().is_critical);
}

#[test]
fn an_address_without_a_spare_or_with_a_rival_is_reported() {
    let mut site = Site::new();
    site.report_address("b", |report| report.obstacle = Some("no link".into()));
    assert_eq!(find_address_fault(site.0.state()), None);
    site.report_address("c", |report| report.obstacle = Some("no network".into()));
    assert_eq!(find_address_fault(site.0.state()).unwrap().cause, "b: no link; c: no network");

    site.report_address("a", |report| report.rival = Some("02:00:00:00:00:09".into()));
    assert!(find_address_fault(site.0.state()).unwrap().is_critical);
}

#[test]
fn without_a_quorum_the_nodes_take_a_vacant_address_in_turns() {
    let site = Site::new();
    let facts = ClaimFacts { can_probe: true, ..ClaimFacts::default() };
    let list_takers = |facts, probes| -> String {
        let claim = |node| AddressClaim::find(site.0.state(), site.0.node_id(node), facts);
        let takes = |node| claim(node).decide(false, probes) == AddressStep::Hold;
        NODES.into_iter().filter(|node| takes(*node)).collect()
    };

    let silent = |seconds| ProbeHistory::Silent(Duration::from_secs(seconds));
    assert_eq!([1, 2, 3].map(|seconds| list_takers(facts, silent(seconds))), ["a", "ab", "abc"]);
    assert_eq!(list_takers(facts, ProbeHistory::Answered(Duration::MAX)), "");
    assert_eq!(list_takers(ClaimFacts::default(), silent(60)), "a", "a provider cannot be probed");
}

#[test]
fn health_checks_fail_only_while_another_node_is_known_to_serve() {
    let mut site = Site::new();
    site.drain("a");
    assert_eq!(site.judge("a", true, 14), None, "the others have only just returned");
    assert_eq!(site.judge("a", true, 15), Some(TrafficExclusion::Draining));

    site.0.node_condition("b", NodeCondition::Down);
    assert_eq!(site.judge("b", true, 0), Some(TrafficExclusion::NotReady));
    assert_eq!(site.judge("b", false, 0), None, "it cannot report its return without a quorum");
}

#[test]
fn a_domain_depends_on_a_node_only_if_nothing_else_serves_it() {
    let mut site = Site::new();
    let find = |site: &Site, addresses: &[IpAddr]| {
        let node = find_only_node(site.0.state(), &addresses.iter().copied().collect());
        node.map(|node| node.name.to_string())
    };
    assert_eq!(find(&site, &[public_address("b")]).as_deref(), Some("b"));
    assert_eq!(find(&site, &["a", "b"].map(public_address)), None);
    assert_eq!(find(&site, &[ADDRESS]), None);

    site.drain("a");
    site.drain("c");
    assert_eq!(site.publish(0), "b");
    assert_eq!(find(&site, &[public_address("b")]), None, "it may follow the records");
}
