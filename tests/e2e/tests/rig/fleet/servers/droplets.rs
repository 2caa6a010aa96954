//! Tests servers that are laid out like DigitalOcean's Droplets.
//!
//! Server N has the public address 203.0.113.N and the anchor address 10.10.0.N on `eth0`, and
//! 10.110.0.N in a private network on `eth1`. The laptop reaches only the public addresses.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Process, Timeout, UPLINK, until};
use serde_json::json;

use super::{Laptop, check_containers, lacks};

const REMOVE_DOCKER: &str = include_str!("stock.sh");
const LIMIT_SSH: &str = "ufw limit 22/tcp; ufw --force enable";
const TWENTY_COMMANDS: &str =
    "for n in $(seq 20); do nodes=$(jaco node list 2>&1) || { echo \"$nodes\"; exit 1; }; done";
/// Less than the time for which `ssh` keeps an idle or dead connection.
const STALL_LIMIT: Duration = Duration::from_secs(25);

/// The laptop, and the process that keeps its network alive.
struct Droplets {
    laptop: Laptop,
    _network: Process,
}

fn start_droplets(fleet: &mut Fleet, script: &str) -> Outcome<Droplets> {
    let laptop = Laptop::with_servers(fleet, [script; 3])?;
    let hosts = fleet.cluster().rig().hosts();
    let mut config = String::new();
    for ((n, name), host) in (1..).zip(["one", "two", "three"]).zip(hosts) {
        host.hide_uplink()?;
        host.run_on_server(&format!(
            "ip link add eth0 link {UPLINK} up type macvlan mode bridge
             ip address add 203.0.113.{n}/24 dev eth0
             ip address add 10.10.0.{n}/16 dev eth0
             ip link add eth1 up type vxlan id 1 group 239.0.0.1 dev {UPLINK} dstport 4789
             ip address add 10.110.0.{n}/20 dev eth1
             iptables -I INPUT -i {UPLINK} -j ACCEPT
             iptables -t raw -A PREROUTING ! -i lo -d 10.10.0.{n} -j DROP"
        ))?;
        config += &format!("Host {name}\nHostName 203.0.113.{n}\n");
    }
    fs::write(laptop.home.join("config"), config)?;

    // Without a default route, no packet of the laptop leaves the rig.
    let mut holder = Command::new("unshare");
    holder.args(["-n", "sh", "-c", "echo ready; exec sleep 1d"]);
    let network = Process::start(&mut holder, &laptop.home.join("network.log"))?;
    until(Timeout::SHORT, "the laptop's network", || {
        if network.tail(1).contains("ready") { Ok(()) } else { Err("none yet".to_owned()) }
    })?;
    let pid = network.pid();
    hosts[2].run_on_server(&format!(
        "ip link add wlan0 link {UPLINK} netns {pid} type macvlan mode bridge
         nsenter -n -t {pid} sh -c 'ip link set lo up; ip link set wlan0 up
             ip address add 203.0.113.100/24 dev wlan0'"
    ))?;

    let cli = laptop.cli.in_network(format!("/proc/{pid}/ns/net").into());
    Ok(Droplets { laptop: Laptop { cli, ..laptop }, _network: network })
}

/// Returns the number of SSH logins at the first server.
fn count_logins(laptop: &Laptop) -> Outcome<usize> {
    let log = fs::read_to_string(laptop.home.with_file_name("one").join("sshd.log"))?;
    Ok(log.matches("Accepted publickey").count())
}

fn assert_addresses(laptop: &Laptop, expected: &[&str]) -> Outcome {
    let nodes = laptop.run("jaco node list")?;
    assert_eq!(nodes.matches("READY").count(), expected.len(), "{nodes}");
    assert!(expected.iter().all(|address| nodes.contains(&format!("{address}:7000"))), "{nodes}");
    Ok(())
}

/// Runs a line, and records and returns its duration.
fn measure(fleet: &Fleet, laptop: &Laptop, what: &str, line: &str) -> Outcome<Duration> {
    let began = Instant::now();
    laptop.run(line)?;
    let took = began.elapsed();
    fleet.record(what, format!("{took:.1?}"));
    Ok(took)
}

/// Runs a line that must not wait until `ssh` gives up a connection.
fn run_promptly(fleet: &Fleet, laptop: &Laptop, what: &str, line: &str) -> Outcome {
    let took = measure(fleet, laptop, what, line)?;
    assert!(took < STALL_LIMIT, "{what} took {took:?}");
    Ok(())
}

pub(crate) fn droplets_without_docker_become_a_cluster_in_two_commands(
    fleet: &mut Fleet,
) -> Outcome {
    if ["sshd", "sudo", "ufw"].iter().any(|program| lacks(fleet, program)) {
        return Ok(());
    }
    let droplets = start_droplets(fleet, LIMIT_SSH)?;
    let laptop = &droplets.laptop;
    for host in fleet.cluster().rig().hosts() {
        host.run_on_server(REMOVE_DOCKER)?;
    }

    laptop.assert_refused("jaco cluster init root@one --open-firewall", "--install-docker")?;
    for command in ["cluster init root@one", "node add root@two ann@three"] {
        let output = laptop.run(&format!("jaco {command} --open-firewall --install-docker"))?;
        fleet.record(command, output);
    }
    assert_addresses(laptop, &["10.110.0.1", "10.110.0.2", "10.110.0.3"])?;
    let servers =
        json!(["203.0.113.1:7000", "ssh://root@one", "ssh://root@two", "ssh://ann@three"]);
    assert_eq!(laptop.cli.json(&["context", "show"])?["servers"], servers);

    let logins = count_logins(laptop)?;
    measure(fleet, laptop, "twenty direct commands", TWENTY_COMMANDS)?;
    assert_eq!(count_logins(laptop)?, logins);
    check_containers(fleet, laptop)?;

    // From here on, the provider's firewall leaves the laptop only SSH.
    for host in fleet.cluster().rig().hosts() {
        host.run_on_server("iptables -t raw -A PREROUTING -i eth0 -p tcp --dport 7000 -j DROP")?;
    }
    let usual = measure(fleet, laptop, "twenty commands over SSH", TWENTY_COMMANDS)?;
    assert_eq!(count_logins(laptop)?, logins + 1);

    // The shared connection to the first server is now dead, and nothing tells its master.
    fleet.cluster().rig().host(0).cut()?;
    run_promptly(fleet, laptop, "the first command without one", "jaco node list")?;
    // An attempt at the lost server would cost each command five seconds.
    let took = measure(fleet, laptop, "twenty more", TWENTY_COMMANDS)?;
    assert!(took < usual + STALL_LIMIT, "twenty commands took {took:?} instead of {usual:?}");
    Ok(fleet.cluster().rig().host(0).heal()?)
}

pub(crate) fn a_wrong_address_is_named_and_corrected_by_repeating_the_command(
    fleet: &mut Fleet,
) -> Outcome {
    if lacks(fleet, "sshd") || lacks(fleet, "sudo") {
        return Ok(());
    }
    let droplets = start_droplets(fleet, "")?;
    let laptop = &droplets.laptop;
    let hosts = fleet.cluster().rig().hosts();
    let follow_advice = |line: &str, advice: &str| -> Outcome {
        laptop.assert_refused(line, &format!("`{advice}`"))?;
        fleet.record(advice, laptop.run(advice)?);
        Ok(())
    };

    laptop.run("jaco cluster init root@one --advertise-addr 10.10.0.1")?;
    let add = "jaco node add root@two";
    follow_advice(add, "jaco cluster init root@one --advertise-addr 10.110.0.1")?;
    hosts[1].run_on_server("test ! -e /etc/jaco")?;
    follow_advice(
        &format!("{add} --advertise-addr 10.10.0.2"),
        &format!("{add} --advertise-addr 10.110.0.2"),
    )?;

    let firewall = "INPUT -p tcp --dport 7001 -j REJECT";
    hosts[2].run_on_server(&format!("iptables -A {firewall}"))?;
    laptop.assert_refused("jaco node add ann@three", "allow TCP 7000 and 7001")?;
    hosts[2].run_on_server(&format!("iptables -D {firewall}"))?;
    laptop.run("jaco node add ann@three")?;

    // A member that works is not moved to an address that does not, and is not renamed.
    laptop.assert_refused(&format!("{add} --advertise-addr 10.10.0.2"), "cannot reach")?;
    laptop.assert_refused(&format!("{add} --node-name second"), "keeps its name")?;
    assert_addresses(laptop, &["10.110.0.1", "10.110.0.2", "10.110.0.3"])?;

    laptop.run("jaco cluster init root@one --advertise-addr 203.0.113.1")?;
    assert_addresses(laptop, &["203.0.113.1", "10.110.0.2", "10.110.0.3"])?;
    check_containers(fleet, laptop)
}

pub(crate) fn commands_share_a_login_and_replace_a_dead_one(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "sshd") {
        return Ok(());
    }
    let closed = "iptables -A INPUT ! -i lo -p tcp --dport 7000 -j REJECT";
    let laptop = Laptop::with_servers(fleet, [closed, "", ""])?;
    laptop.run("JACO_SSH_SHARING=off jaco cluster init root@one")?;
    let one = fleet.cluster().rig().host(0);
    let count_new_logins = |what: &str, line: &str| -> Outcome<usize> {
        let before = count_logins(&laptop)?;
        run_promptly(fleet, &laptop, what, line)?;
        Ok(count_logins(&laptop)? - before)
    };
    let twice = "jaco node list && jaco node list";

    assert_eq!(
        count_new_logins("no sharing", &format!("export JACO_SSH_SHARING=off; {twice}"))?,
        2
    );
    assert_eq!(count_new_logins("in parallel", "seq 6 | xargs -P6 -I{} jaco node list")?, 1);

    // A router forgets the connection, or a rebooted host resets it.
    for verdict in ["DROP", "REJECT --reject-with tcp-reset"] {
        one.run_on_server(&format!(
            "for port in $(ss -Htn state established sport 22 | sed 's/.*://'); do
                 iptables -I INPUT -p tcp --sport $port --dport 22 -j {verdict}
             done"
        ))?;
        assert_eq!(count_new_logins(verdict, twice)?, 1);
    }

    // The user's own master is used, whether or not it persists.
    let sockets = tempfile::tempdir_in("/tmp")?;
    let own = format!("ControlMaster auto\nControlPath {}/%h\n", sockets.path().display());
    let config = fs::read_to_string(laptop.home.join("config"))?;
    fs::write(laptop.home.join("config"), own + &config)?;
    laptop.run("ssh -fN root@one >/dev/null 2>&1")?;
    assert_eq!(count_new_logins("the user's master", twice)?, 0);
    laptop.run("ssh -O exit root@one")?;
    assert_eq!(count_new_logins("without it", twice)?, 1);
    Ok(())
}
