//! Tests what happens to a cluster over months: hosts are off for long, get other addresses, are copied, or are alone.

use std::{fs, net::Ipv4Addr};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Host, Node, NodeOptions, Run, Skew, Timeout, run, until};
use serde_json::Value;

use super::places::places;
use crate::stacks::{QUIET, many, named, shell};

/// More than the validity of a node's certificate.
const HUNDRED_DAYS: Skew = Skew(100 * 86_400);

/// The certificates of all nodes end while the hosts are off, and one host comes back after the others. Then hosts get
/// other addresses.
pub(crate) fn a_cluster_that_was_off_for_months_comes_back_and_follows_a_host(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.form()?;
    let script = format!("echo here >/tmp/index.html; httpd -p 8080 -h /tmp; {QUIET}");
    let stack = fleet.stack(&named("months"), &shell(&script, "    deploy: {mode: global}\n"))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    for node in fleet.cluster_mut().nodes_mut() {
        node.stop()?;
        node.skew(HUNDRED_DAYS)?;
    }
    for n in [0, 1] {
        fleet.cluster_mut().node_mut(n).start()?;
    }
    fleet.cluster().wait_everywhere(
        &[0, 1],
        Timeout::LONG,
        "two hosts to go on without the third",
        &["node", "list"],
        |nodes| {
            let nodes = nodes.as_array().map_or(&[][..], Vec::as_slice);
            let statuses: Vec<_> = nodes.iter().filter_map(|n| n["status"].as_str()).collect();
            statuses == ["ready", "ready", "down"]
        },
    )?;
    fleet.cluster_mut().node_mut(2).start()?;
    fleet.cluster().wait_ready(Timeout::LONG)?;
    fleet.cli(1).run(&["token", "issue", "--name", "after"])?;
    wait_for_traffic(fleet)?;

    let moved = move_hosts(fleet);
    // The next scenario needs the former addresses.
    let mut hosts = fleet.cluster().rig().hosts().iter();
    let returned = hosts.try_for_each(|host| set_address(fleet, host, host.address()));
    moved.and(returned)
}

/// Changes the address of one host, which the others learn by themselves. Then changes all addresses at once, and tells
/// the first node where the others are, as docs/operations/jacod-yaml.md says.
fn move_hosts(fleet: &mut Fleet) -> Outcome {
    let rig = fleet.cluster().rig();
    let address_after = |n: usize, distance: u8| {
        let [a, b, c, d] = rig.host(n).address().octets();
        Ipv4Addr::new(a, b, c, d + distance)
    };
    let third = address_after(2, 100);
    set_address(fleet, rig.host(2), third)?;
    wait_for_addresses(fleet, &[third])?;
    wait_for_traffic(fleet)?;

    let all = [0, 1, 2].map(|n| address_after(n, 50));
    for (host, address) in rig.hosts().iter().zip(all) {
        set_address(fleet, host, address)?;
    }
    let node = fleet.cluster_mut().node_mut(0);
    let peers = format!("peers: {{node2: {}, node3: {}}}\n", all[1], all[2]);
    fs::write(node.config(), fs::read_to_string(node.config())? + &peers)?;
    node.restart()?;
    wait_for_addresses(fleet, &all)?;
    wait_for_traffic(fleet)
}

/// Waits until each host has a container that gets the page of the one on the next host.
fn wait_for_traffic(fleet: &Fleet) -> Outcome {
    Ok(fleet.cluster().until(Timeout::LONG, "the containers to reach each other", || {
        let places = places(fleet, "months", "app").map_err(|error| error.to_string())?;
        let [first, second, third] = &places[..] else { return Err(format!("{places:?}")) };
        let pairs = [(first, second), (second, third), (third, first)];
        pairs.iter().try_for_each(|(from, to)| from.page(to.address).map(drop))
    })?)
}

/// Replaces the address of a host on the switch.
fn set_address(fleet: &Fleet, host: &Host, address: Ipv4Addr) -> Outcome {
    let gateway = fleet.cluster().rig().gateway();
    let script = format!(
        "ip -4 addr flush dev eth0; ip addr add {address}/24 dev eth0 && \
         ip route replace default via {gateway}"
    );
    host.command("sh").args(["-c", &script]).text()?;
    Ok(())
}

/// Waits until all nodes know these addresses and are ready.
fn wait_for_addresses(fleet: &Fleet, addresses: &[Ipv4Addr]) -> Outcome {
    let expected: Vec<String> = addresses.iter().map(|ip| format!("{ip}:7000")).collect();
    Ok(fleet.cluster().wait_everywhere(
        &[0, 1, 2],
        Timeout::LONG,
        "the new addresses",
        &["cluster", "status"],
        |status| {
            let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
            let is_known =
                |address: &String| members.iter().any(|m| m["address"] == address.as_str());
            members.iter().all(|m| m["status"] == "ready") && expected.iter().all(is_known)
        },
    )?)
}

/// A copy of a host is refused. Later, one host is alone and says so, but still serves its own containers.
pub(crate) fn a_copied_host_is_refused_and_a_lonely_one_says_what_it_knows(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.form()?;
    let stack = fleet.stack(&named("fleet"), &many(3, ""))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let addresses = addresses(&fleet.cli(0).json(&["node", "list"])?);
    copied(fleet)?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;
    let now = self::addresses(&fleet.cli(0).json(&["node", "list"])?);
    assert_eq!(now, addresses, "the copy has taken nothing");
    alone(fleet, 2)
}

fn addresses(nodes: &Value) -> Vec<Value> {
    nodes.as_array().into_iter().flatten().map(|node| node["api_addr"].clone()).collect()
}

/// Starts a copy of the third host's data on the second host, whose own daemon is stopped meanwhile.
fn copied(fleet: &mut Fleet) -> Outcome {
    fleet.cluster_mut().node_mut(1).stop()?;
    let original = fleet.cluster().node(2);
    let host = fleet.cluster().rig().host(1);
    let binaries = fleet.cluster().binaries();
    let mut copy = Node::prepare(host, original.name(), binaries, &NodeOptions::default())?;
    let from = format!("{}/.", original.data_dir().display());
    fs::create_dir_all(copy.data_dir())?;
    run("cp", &["-a", &from, &copy.data_dir().display().to_string()])?;
    copy.spawn()?;
    until(Timeout::NORMAL, "the copy to be refused", || {
        let output = copy.cli().try_run(&["node", "list"]).map_err(|error| error.to_string())?;
        let named = [original.server(), copy.server()].iter().all(|at| output.stderr.contains(at));
        let refused = output.error_code() == Some("node_already_member");
        if refused && named { Ok(()) } else { Err(format!("{output:?}\n{}", copy.tail(20))) }
    })?;
    copy.stop()?;
    fs::remove_dir_all(copy.directory())?;
    Ok(fleet.cluster_mut().node_mut(1).start()?)
}

/// Kills all daemons but one.
fn alone(fleet: &mut Fleet, left: usize) -> Outcome {
    let name = fleet.cluster().node(left).name().to_owned();
    let replicas = fleet.replicas(left)?;
    let own = replicas.iter().find(|r| r.node == name).ok_or("no replica on the last host")?;
    for n in (0..3).filter(|n| *n != left) {
        fleet.cluster_mut().node_mut(n).kill()?;
    }
    fleet.cluster().wait_everywhere(
        &[left],
        Timeout::SHORT,
        "all nodes to be shown as down",
        &["node", "list"],
        |nodes| nodes.as_array().is_some_and(|all| all.iter().all(|n| n["status"] == "down")),
    )?;
    let status = fleet.cli(left).json(&["cluster", "status"])?;
    assert!(status["leader"].is_null(), "{status}");
    let exec = fleet.cli(left).run(&["exec", &own.id, "--", "echo", "here"])?;
    assert_eq!(exec.stdout.trim(), "here");
    assert!(exec.stderr.contains("outdated"), "{exec:?}");
    fleet.cli(left).run(&["logs", &own.id])?;
    Ok(())
}
