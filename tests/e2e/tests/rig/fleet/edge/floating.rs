//! Tests a floating address on the switch of the rig.

use std::{
    net::{IpAddr, SocketAddr, UdpSocket},
    process::Command,
    time::Duration,
};

use jaco_e2e::{Fleet, Outcome, observe, times};
use jaco_harness::{Run as _, Signal, Timeout};

use super::{
    assert_refused, list_holders, set_floating_address,
    visitors::{Visits, wait_for_page},
    wait_for_holder,
};
use crate::fleet::{
    data::{boot, pull_plug},
    peers,
    upgrades::HostUpgrader,
};

const MAX_OUTAGE: Duration = Duration::from_secs(6);

#[derive(Debug, Clone, Copy)]
enum Fault {
    CutOff,
    PoweredOff,
    Killed,
    Frozen,
}

impl Fault {
    fn begin(self, fleet: &mut Fleet, host: usize) -> Outcome {
        match self {
            Self::CutOff => Ok(fleet.cluster().rig().host(host).cut()?),
            Self::PoweredOff => pull_plug(fleet, host),
            Self::Killed => Ok(fleet.cluster_mut().node_mut(host).kill()?),
            Self::Frozen => signal_daemon(fleet, host, Signal::STOP),
        }
    }

    fn end(self, fleet: &mut Fleet, host: usize) -> Outcome {
        fleet.cluster().rig().host(host).heal()?;
        match self {
            Self::CutOff => Ok(()),
            Self::PoweredOff => boot(fleet, host),
            Self::Killed => Ok(fleet.cluster_mut().node_mut(host).start()?),
            Self::Frozen => signal_daemon(fleet, host, Signal::CONT),
        }
    }
}

fn signal_daemon(fleet: &mut Fleet, host: usize, signal: Signal) -> Outcome {
    fleet.cluster_mut().node_mut(host).process().ok_or("no daemon")?.signal(signal);
    Ok(())
}

/// Deploys a replica on each host. They stay there, so that only the address can cause an outage.
fn deploy(fleet: &mut Fleet) -> Outcome {
    fleet.cli(0).run(&["cluster", "set", "node_down_grace", "5m"])?;
    peers::apply(fleet, 3, "    ports: ['18080:8080', '15353:5353/udp']\n").map(drop)
}

fn wait_until_whole(fleet: &Fleet) -> Outcome {
    fleet.cluster().wait_ready(Timeout::LONG)?;
    fleet.wait_replicas(0, Timeout::LONG, "all replicas", |rows| {
        rows.iter().filter(|row| row.state == "running").count() == 3
    })?;
    Ok(())
}

fn check_ports(fleet: &Fleet, address: IpAddr) -> Outcome {
    wait_for_page(fleet, (address, 18080).into())?;
    // A connected socket drops the answers from all other addresses.
    let socket = UdpSocket::bind("[::]:0")?;
    socket.connect((address, 15353))?;
    socket.set_read_timeout(Some(Duration::from_millis(500)))?;
    fleet.cluster().until(Timeout::NORMAL, "a datagram", || {
        let answer = socket.send(b"ping").and_then(|_| socket.recv(&mut [0; 256]));
        answer.map_err(|error| error.to_string())
    })?;
    Ok(())
}

/// Lets the holder lead, or another node.
fn arrange_leader(fleet: &Fleet, address: IpAddr, must_lead: bool) -> Outcome {
    let holder = wait_for_holder(fleet, address)?;
    let wanted = if must_lead { holder } else { (holder + 1) % 3 };
    if fleet.cluster().leader(&[wanted])? != wanted {
        let name = fleet.cluster().node(wanted).name();
        fleet.cli(wanted).run(&["cluster", "transfer-leader", name])?;
    }
    assert_eq!(fleet.cluster().leader(&[wanted])?, wanted);
    Ok(())
}

/// Lets a fault strike the holder and pass, and returns the outage.
fn lose_holder(fleet: &mut Fleet, address: IpAddr, fault: Fault) -> Outcome<Duration> {
    let holder = wait_for_holder(fleet, address)?;
    let visits = Visits::during(fleet, (address, 80).into(), |fleet| {
        fault.begin(fleet, holder)?;
        let successor = fleet.cluster().until(Timeout::NORMAL, "another holder", || {
            let mut holders = list_holders(fleet, address).into_iter();
            holders.find(|host| *host != holder).ok_or_else(String::new)
        })?;
        check_ports(fleet, address)?;

        fault.end(fleet, holder)?;
        wait_until_whole(fleet)?;
        assert_eq!(wait_for_holder(fleet, address)?, successor, "after {fault:?}");
        Ok(())
    })?;
    Ok(visits.longest_gap)
}

pub(crate) fn a_floating_address_outlives_its_holder(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    deploy(fleet)?;
    let address = set_floating_address(fleet)?;

    let mut longest = Duration::ZERO;
    for fault in [Fault::CutOff, Fault::PoweredOff, Fault::Killed, Fault::Frozen] {
        for is_leader in [true, false] {
            let mut outages = Vec::new();
            for _ in 0..times(1, 10) {
                arrange_leader(fleet, address, is_leader)?;
                outages.push(lose_holder(fleet, address, fault)?);
            }
            outages.sort();
            fleet.record(&format!("{fault:?}, leader: {is_leader}"), format!("{outages:.1?}"));
            longest = outages.into_iter().fold(longest, Duration::max);
        }
    }
    assert!(longest < MAX_OUTAGE, "{longest:?}");
    Ok(())
}

pub(crate) fn a_floating_address_is_handed_over_before_planned_work(fleet: &mut Fleet) -> Outcome {
    let upgrader = HostUpgrader::form_with_daemon(fleet, None)?;
    deploy(fleet)?;
    let address = set_floating_address(fleet)?;
    let site = SocketAddr::new(address, 80);
    check_ports(fleet, address)?;

    for (wrong, reason) in [
        (fleet.cluster().rig().gateway().to_string(), "is in use by the machine"),
        (peers::hosts(fleet)[2].to_string(), "it is the address of"),
        ("192.0.2.50".to_owned(), "none of the host's networks contains it"),
    ] {
        assert_refused(fleet, "floating_address", &wrong, reason)?;
    }

    for _ in 0..times(1, 5) {
        let holder = wait_for_holder(fleet, address)?;
        let name = fleet.cluster().node(holder).name().to_owned();
        let drain = Visits::during(fleet, site, |fleet| {
            fleet.cli(0).run(&["node", "drain", &name, "--wait=90s"])?;
            assert!(!list_holders(fleet, address).contains(&holder));
            Ok(fleet.cli(0).run(&["node", "uncordon", &name]).map(drop)?)
        });
        drain?.assert_all_served(fleet, "drain");

        let holder = wait_for_holder(fleet, address)?;
        let restart = Visits::during(fleet, site, |fleet| {
            fleet.cluster_mut().node_mut(holder).restart()?;
            wait_until_whole(fleet)
        });
        restart?.assert_all_served(fleet, "restart");
        assert_ne!(wait_for_holder(fleet, address)?, holder);
    }

    let upgrade = Visits::during(fleet, site, |fleet| {
        upgrader.run(fleet, &["--url", &upgrader.url, "--hold"], |_, _| Ok(()))
    });
    upgrade?.assert_all_served(fleet, "upgrade");

    fleet.cli(0).run(&["cluster", "set", "floating_address", ""])?;
    Ok(fleet.cluster().until(Timeout::SHORT, "the address to go", || {
        let holders = list_holders(fleet, address);
        if holders.is_empty() { Ok(()) } else { Err(format!("{holders:?}")) }
    })?)
}

pub(crate) fn a_floating_address_is_served_without_a_quorum(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    deploy(fleet)?;
    let address = set_floating_address(fleet)?;

    for keeps_holder in [true, false] {
        let holder = wait_for_holder(fleet, address)?;
        let survivor = if keeps_holder { holder } else { (holder + 1) % 3 };
        let lost = || (0..3).filter(|host| *host != survivor);
        let visits = Visits::during(fleet, (address, 80).into(), |fleet| {
            lost().try_for_each(|host| Fault::CutOff.begin(fleet, host))?;
            observe(Duration::from_secs(20), || Ok(()))?;
            assert_eq!(list_holders(fleet, address), [survivor]);

            lost().try_for_each(|host| Fault::CutOff.end(fleet, host))?;
            wait_until_whole(fleet)?;
            assert_eq!(wait_for_holder(fleet, address)?, survivor);
            Ok(())
        })?;

        let gap = visits.longest_gap;
        fleet.record(
            &format!("longest pause, holder survives: {keeps_holder}"),
            format!("{gap:.1?}"),
        );
        assert!(gap < Duration::from_secs(if keeps_holder { 2 } else { 12 }), "{visits:?}");
    }
    Ok(())
}

/// An address of the switch or of a host. It is deleted when this is dropped.
struct ExtraAddress {
    deletion: Command,
}

impl ExtraAddress {
    fn add(ip: impl Fn() -> Command, device: &str, network: &str) -> Outcome<Self> {
        ip().args(["addr", "add", network, "dev", device, "nodad"]).text()?;
        let mut deletion = ip();
        deletion.args(["addr", "del", network, "dev", device]);
        Ok(Self { deletion })
    }
}

impl Drop for ExtraAddress {
    fn drop(&mut self) {
        let _ = self.deletion.text();
    }
}

pub(crate) fn a_floating_address_works_with_ipv6(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    deploy(fleet)?;
    let rig = fleet.cluster().rig();
    let prefix = format!("fd50:{}::", rig.gateway().octets()[2]);
    let shown =
        jaco_harness::run("ip", &["-br", "addr", "show", "to", &rig.gateway().to_string()])?;
    let switch = shown.split_whitespace().next().ok_or("no switch")?;
    let mut extra =
        vec![ExtraAddress::add(|| Command::new("ip"), switch, &format!("{prefix}1/64"))?];
    for (n, host) in rig.hosts().iter().enumerate() {
        extra.push(ExtraAddress::add(|| host.command("ip"), "eth0", &format!("{prefix}1{n}/64"))?);
    }

    assert_refused(fleet, "floating_address", &format!("{prefix}1"), "is in use by the machine")?;
    assert_refused(fleet, "floating_address", &format!("{prefix}12"), "the host's own address")?;
    let address = format!("{prefix}50");
    fleet.cli(0).run(&["cluster", "set", "floating_address", &address])?;
    let outage = lose_holder(fleet, address.parse()?, Fault::Killed)?;
    fleet.record("outage", format!("{outage:.1?}"));
    assert!(outage < MAX_OUTAGE);
    drop(extra);
    Ok(())
}
