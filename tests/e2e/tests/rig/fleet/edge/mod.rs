//! Tests the three ways in which clients find the nodes that may take traffic.

mod balancer;
mod floating;
mod hook;
mod mesh;
mod records;
mod visitors;

use std::net::IpAddr;

pub(crate) use balancer::a_load_balancer_loses_no_request_to_planned_work;
pub(crate) use floating::{
    a_floating_address_is_handed_over_before_planned_work,
    a_floating_address_is_served_without_a_quorum, a_floating_address_outlives_its_holder,
    a_floating_address_works_with_ipv6,
};
pub(crate) use hook::a_script_moves_the_floating_address_of_a_provider;
use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Run as _, Timeout};
pub(crate) use mesh::clients_are_led_away_from_a_broken_mesh;
pub(crate) use records::dns_records_follow_a_lost_and_a_returning_node;
pub(super) use visitors::Visits;

use super::{clients, peers};

const HEALTH_PATH: &str = "/.well-known/jaco/health";

/// Returns an address in the hosts' network that no machine has.
fn find_free_address(fleet: &Fleet) -> IpAddr {
    let mut octets = fleet.cluster().rig().gateway().octets();
    octets[3] = 250;
    octets.into()
}

/// Sets a floating address, and waits until a node has it.
pub(super) fn set_floating_address(fleet: &Fleet) -> Outcome<IpAddr> {
    let address = find_free_address(fleet);
    fleet.cli(0).run(&["cluster", "set", "floating_address", &address.to_string()])?;
    wait_for_holder(fleet, address)?;
    Ok(address)
}

pub(super) fn ask_health(fleet: &Fleet, host: usize) -> Result<u16, String> {
    Ok(clients::head(peers::hosts(fleet)[host], "any.test", HEALTH_PATH)?.0)
}

/// Lists the hosts whose kernels have an address.
fn list_holders(fleet: &Fleet, address: IpAddr) -> Vec<usize> {
    let has_address = |host: &usize| {
        let mut ip = fleet.cluster().rig().host(*host).command("ip");
        !ip.args(["addr", "show", "to", &address.to_string()]).text().unwrap().is_empty()
    };
    (0..3).filter(has_address).collect()
}

/// Waits until exactly one host has an address and the status names it.
fn wait_for_holder(fleet: &Fleet, address: IpAddr) -> Outcome<usize> {
    Ok(fleet.cluster().until(Timeout::NORMAL, "one holder", || {
        let holders = list_holders(fleet, address);
        let [holder] = holders[..] else { return Err(format!("{holders:?}")) };
        let status = fleet.cli(holder).json(&["status"]).map_err(|error| error.to_string())?;
        let shown = &status["edge"]["floating_address"];
        let is_named = shown["holder"] == fleet.cluster().node(holder).name();
        if is_named { Ok(holder) } else { Err(shown.to_string()) }
    })?)
}

/// Checks that a setting is refused for a reason, and that no setting changes.
fn assert_refused(fleet: &Fleet, key: &str, value: &str, reason: &str) -> Outcome {
    let before = fleet.cli(1).json(&["cluster", "get"])?;
    let output = fleet.cli(1).try_run(&["cluster", "set", key, value])?;
    assert!(output.code != 0 && output.stderr.contains(reason), "{output:?}");
    assert_eq!(fleet.cli(1).json(&["cluster", "get"])?, before);
    fleet.record("refused", output.stderr.lines().next().unwrap_or_default());
    Ok(())
}

/// Waits until `jaco problems` contains a text.
fn wait_for_problem(fleet: &Fleet, host: usize, text: &str) -> Outcome {
    Ok(fleet.cluster().until(Timeout::LONG, text, || {
        let output = fleet.cli(host).try_run(&["problems"]).map_err(|error| error.to_string())?;
        if output.stdout.contains(text) { Ok(()) } else { Err(output.stdout) }
    })?)
}
