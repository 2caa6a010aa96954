//! Tests that containers of one network reach each other across hosts, and that nothing else reaches them.
//!
//! The checks use sockets in the networks of the containers, and the containers themselves.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    process::Command,
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome, observe};
use jaco_harness::{DatagramStream, NetworkProbe, Run as _, Timeout};

use super::{
    places::{Place, places, places_in},
    reachability::{PORT, each_reaches_its_own},
};
use crate::stacks::{QUIET, named, pages};

pub(crate) fn a_network_spans_hosts_and_ends_at_its_deployment(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let began = Instant::now();
    for deployment in ["alpha", "beta"] {
        let stack = fleet.stack(&named(deployment), &pages(deployment, 3, ""))?;
        fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    }
    fleet.record("two stacks on three hosts", format!("{:.1?}", began.elapsed()));
    let alpha = places(fleet, "alpha", "app")?;
    let beta = places(fleet, "beta", "app")?;
    assert_eq!((alpha.len(), beta.len()), (3, 3));
    each_reaches_its_own(fleet, &[&alpha, &beta])?;
    for from in &alpha {
        for name in ["app", "app.alpha", "app.alpha.jaco.internal", "1.app", "2.app", "3.app"] {
            let page = fleet.cluster().until(Timeout::NORMAL, name, || from.page(name))?;
            assert_eq!(page, "alpha", "{name}");
        }
    }
    for from in [&alpha[0], &beta[0]] {
        for name in ["app.alpha", "app.beta"] {
            let own = from.container.labels["jaco.deployment"].as_str();
            assert_eq!(from.page(name).is_ok(), name.ends_with(own), "{name} in {own}");
        }
    }
    large_transfers_arrive(&alpha)?;
    forged_sources_are_dropped(&alpha, &beta)?;
    hosts_are_out_of_reach(fleet, &alpha)?;
    for deployment in ["alpha", "beta"] {
        fleet.cli(1).run(&["delete", deployment, "--wait=60s"])?;
    }
    Ok(())
}

/// Tests two networks of one deployment. Containers reach only those with which they share a network.
pub(crate) fn networks_of_one_deployment_are_apart(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let service = |name: &str, networks: &str| {
        // The first DNS query must work even on a host without earlier containers.
        let script = format!("nslookup {name} && touch /tmp/resolved; {QUIET}");
        format!(
            "  {name}:\n    image: busybox:rig\n    pull_policy: never\n    stop_grace_period: 1s\n    \
             command: [\"sh\", \"-c\", {script:?}]\n    networks: [{networks}]\n    \
             deploy: {{replicas: 3}}\n"
        )
    };
    let compose = format!(
        "services:\n{}{}{}networks: {{front: {{}}, back: {{internal: true}}}}\n",
        service("web", "front"),
        service("db", "back"),
        service("api", "front, back")
    );
    let stack = fleet.stack(&named("shop"), &compose)?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    let group = |network: &str, services: [&str; 2]| -> Outcome<Vec<Place>> {
        let all = services.map(|service| places_in(fleet, "shop", service, network));
        Ok(all.into_iter().collect::<Outcome<Vec<_>>>()?.concat())
    };
    let front = group("front", ["web", "api"])?;
    let back = group("back", ["db", "api"])?;
    assert_eq!((front.len(), back.len()), (6, 6));
    for place in front.iter().chain(&back) {
        place.run(&["ls", "/tmp/resolved"])?;
    }
    each_has_the_default_route_of_its_engine(&places_in(fleet, "shop", "api", "front")?)?;
    each_reaches_its_own(fleet, &[&front, &back])
}

/// Checks containers in `front` and the internal `back`. Engines before 28 choose the network whose name comes first.
fn each_has_the_default_route_of_its_engine(places: &[Place]) -> Outcome {
    for place in places {
        let version = place.engine.version()?;
        let major: u32 = version.split('.').next().unwrap_or_default().parse()?;
        let network = if major >= 28 { "jaco_shop_front" } else { "jaco_shop_back" };
        let inspect = ["network", "inspect", "-f", "{{(index .IPAM.Config 0).Gateway}}", network];
        assert_eq!(place.gateway()?, place.engine.docker(&inspect)?, "Docker Engine {version}");
    }
    Ok(())
}

/// Transfers ten megabytes between all pairs and compares the digests.
fn large_transfers_arrive(places: &[Place]) -> Outcome {
    let made = "dd if=/dev/zero of=/tmp/big bs=1M count=10 2>/dev/null; sha256sum </tmp/big";
    for to in places {
        let digest = to.run(&["sh", "-c", made])?;
        for from in places {
            let fetched = format!("wget -q -O - http://{}:8080/big | sha256sum", to.address);
            let got = from.run(&["timeout", "20", "sh", "-c", &fetched])?;
            assert_eq!(got, digest, "{} from {}", from.container.name, to.container.name);
        }
    }
    Ok(())
}

/// Checks that a container with a forged source address reaches nothing, and that the real owner is still reachable.
fn forged_sources_are_dropped(alpha: &[Place], beta: &[Place]) -> Outcome {
    let forger = &alpha[0];
    let neighbour = &alpha[1];
    let network = format!("--net=/proc/{}/ns/net", forger.container.pid);
    let as_root = |script: &str| {
        let mut inside = Command::new("nsenter");
        inside.args([network.as_str(), "sh", "-c", script]).text()
    };
    // The sources are a container of `beta` on the same host, an unused address and an external one.
    let stolen = beta.iter().find(|place| place.host == forger.host).ok_or("no neighbour")?;
    let stolen = stolen.address.to_string();
    let neighbour_address = neighbour.address.to_string();
    for source in [stolen.as_str(), "10.247.255.7", "192.0.2.7"] {
        as_root(&format!("ip addr add {source}/32 dev eth0"))?;
        let targets = [neighbour_address.as_str(), stolen.as_str()];
        for target in targets.into_iter().filter(|target| *target != source) {
            let forged = as_root(&format!("ping -c 1 -W 1 -I {source} {target}"));
            assert!(forged.is_err(), "{source} reaches {target}");
        }
        as_root(&format!("ip addr del {source}/32 dev eth0"))?;
        assert!(forger.pings(neighbour.address), "with its own address");
    }
    Ok(())
}

/// Checks that containers cannot reach services of their own host or, through the mesh, of other hosts.
/// Containers that JACO does not manage still can.
fn hosts_are_out_of_reach(fleet: &mut Fleet, places: &[Place]) -> Outcome {
    let hosts = fleet.cluster().rig().hosts();
    let _services: Vec<_> = hosts
        .iter()
        .map(|host| NetworkProbe::of_host(host).listen(2222))
        .collect::<Result<_, _>>()?;
    let near: Vec<_> =
        hosts.iter().map(|host| SocketAddr::new(host.address().into(), 2222)).collect();
    let reached = NetworkProbe::of_host(&hosts[0]).connects(&near)?;
    assert_eq!(reached.len(), 3, "hosts reach each other");
    for place in places {
        let gateway = place.gateway()?;
        // These are all addresses of its own host, and the mesh addresses of all hosts.
        let own = hosts[place.host].address().to_string();
        let mesh = (1..=hosts.len()).map(|n| format!("10.243.0.{n}"));
        let all = mesh.chain([own, gateway.clone()]).map(|address| address.parse());
        let all: Vec<IpAddr> = all.collect::<Result<_, _>>()?;
        let ports = all.iter().flat_map(|a| [2222, 7000, 7001].map(|p| SocketAddr::new(*a, p)));
        let reached = NetworkProbe::of(&place.container).connects(&ports.collect::<Vec<_>>())?;
        assert!(reached.is_empty(), "{} reaches {reached:?}", place.container.name);
        place.run(&["nslookup", "app", &gateway])?;
    }
    // JACO must not affect other networks of the engine.
    let engine = fleet.engine(0);
    engine.docker(&["network", "create", "unrelated"])?;
    let run = ["run", "-d", "--name", "non-member", "--network", "unrelated", "busybox:rig"];
    engine.docker(&[&run[..], &["sleep", "60"]].concat())?;
    let all = engine.containers(None)?;
    let non_member = all
        .iter()
        .find(|container| container.name == "non-member")
        .ok_or("no unmanaged container")?;
    let reached = NetworkProbe::of(non_member).connects(&near[..1])?;
    assert_eq!(reached.len(), 1, "an unmanaged container reaches its host");
    engine.docker(&["rm", "-f", "non-member"])?;
    engine.docker(&["network", "rm", "unrelated"])?;
    // With host access, containers reach their host.
    let open =
        pages("open", 1, "") + "networks: {default: {labels: {jaco.io/host-access: \"true\"}}}\n";
    let stack = fleet.stack(&named("open"), &open)?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    let place = places_of_one(fleet, "open")?;
    let at = SocketAddr::new(place.gateway()?.parse()?, 2222);
    let reached = NetworkProbe::of(&place.container).connects(&[at])?;
    assert!(reached.contains(&at), "with host access, {at} is reached");
    fleet.cli(0).run(&["delete", "open", "--wait=60s"])?;
    Ok(())
}

fn places_of_one(fleet: &Fleet, deployment: &str) -> Outcome<Place> {
    places(fleet, deployment, "app")?.pop().ok_or_else(|| format!("no {deployment} runs").into())
}

/// The commands that damage the rules of a host, with their descriptions.
const DAMAGES: [(&str, &str); 4] = [
    ("a table that was flushed", "nft flush table inet jaco"),
    ("a table that was deleted", "nft delete table inet jaco"),
    (
        "a rule that was deleted",
        "nft delete rule inet jaco forward handle \
         $(nft -a list chain inet jaco forward | sed -n 's/.* # handle //p' | tail -1)",
    ),
    (
        "an element that was deleted",
        "nft delete element inet jaco pools4 { $(nft list set inet jaco pools4 | \
         sed -n 's/.*elements = { *\\([^,} ]*\\).*/\\1/p') }",
    ),
];

/// Number of times that `nft` runs until a repair is seen: twice for the damage, three times in the node, and twice to look.
/// On a busy machine, that takes seconds.
const NFT_RUNS_OF_A_REPAIR: u32 = 7;

/// Sends datagrams from one container to another.
fn trickle(from: &Place, to: &Place) -> Outcome<DatagramStream> {
    let from = NetworkProbe::of(&from.container);
    let probe = NetworkProbe::of(&to.container);
    Ok(DatagramStream::begin(&from, &probe, SocketAddr::new(to.address, PORT))?)
}

pub(crate) fn damaged_rules_are_restored_at_once(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    for deployment in ["alpha", "beta"] {
        let stack = fleet.stack(&named(deployment), &pages(deployment, 3, ""))?;
        fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    }
    let alpha = places(fleet, "alpha", "app")?;
    let beta = places(fleet, "beta", "app")?;
    // The order of set elements has no meaning, and `-s` leaves out the counters.
    let rules = |fleet: &Fleet| -> Result<Vec<String>, String> {
        let mut list = fleet.cluster().rig().host(0).command("nft");
        let list = list.args(["-s", "list", "table", "inet", "jaco"]).text();
        let list = list.map_err(|error| error.to_string())?;
        let mut words: Vec<_> = list.split([' ', ',', '\n', '\t']).map(str::to_owned).collect();
        words.sort_unstable();
        Ok(words)
    };
    let reconciled = |fleet: &Fleet| -> Result<usize, String> {
        let audit = fleet.cli(0).json(&["audit"]).map_err(|error| error.to_string())?;
        let all = audit.as_array().into_iter().flatten();
        Ok(all.filter(|event| event["type"] == "isolation_ruleset_reconciled").count())
    };
    // The rules follow the last changes of replicas a little later.
    let mut whole = rules(fleet)?;
    let mut unchanged = 0;
    fleet.cluster().until(Timeout::NORMAL, "the rules to stay as they are", || {
        let now = rules(fleet)?;
        unchanged = if now == whole { unchanged + 1 } else { 0 };
        whole = now;
        if unchanged >= 15 { Ok(()) } else { Err(format!("unchanged {unchanged} times")) }
    })?;
    for (number, (what, damage)) in DAMAGES.into_iter().enumerate() {
        // Both containers are on the damaged host, so the rules of other hosts cannot block the datagrams.
        let refused = trickle(&alpha[0], &beta[0])?;
        let began = Instant::now();
        fleet.cluster().rig().host(0).command("sh").args(["-c", damage]).text()?;
        let mut slowest_listing = Duration::ZERO;
        fleet.cluster().until(Timeout::SHORT, what, || {
            let asked = Instant::now();
            let now = rules(fleet)?;
            slowest_listing = slowest_listing.max(asked.elapsed());
            if now == whole {
                Ok(())
            } else {
                Err(format!("{} of {} words", now.len(), whole.len()))
            }
        })?;
        let took = began.elapsed();
        let restored = Instant::now();
        let refused = refused.end()?;
        let late = refused.came.iter().filter(|came| **came > restored).count();
        let came = refused.came.len();
        let sent = refused.sent;
        fleet.record(
            what,
            format!("{took:.2?} until it was restored, {came} of {sent} forbidden datagrams came"),
        );
        assert_eq!(late, 0, "forbidden datagrams came after {what} was restored");
        let all = trickle(&alpha[1], &alpha[0])?;
        let limit = Duration::from_secs(2).max(slowest_listing * NFT_RUNS_OF_A_REPAIR);
        assert!(took < limit, "{what}: {took:?}, and a listing took {slowest_listing:?}");
        fleet.cluster().until(Timeout::SHORT, "the audit of it", || match reconciled(fleet)? {
            n if n > number => Ok(()),
            n => Err(format!("{n} of {}", number + 1)),
        })?;
        for (from, to) in alpha.iter().flat_map(|from| alpha.iter().map(move |to| (from, to))) {
            assert!(from.pings(to.address), "after {what}");
        }
        let all = all.end()?;
        assert_eq!(all.sent as usize, all.came.len(), "allowed datagrams after {what}");
        assert!(!alpha[0].pings(beta[0].address) && !beta[0].pings(alpha[1].address), "{what}");
    }
    Ok(())
}

pub(crate) fn a_service_has_one_address_that_leads_to_healthy_replicas(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.form()?;
    let mut compose = pages("$$HOSTNAME", 3, "");
    compose += &format!(
        "  client:\n    image: busybox:rig\n    pull_policy: never\n    stop_grace_period: 1s\n    \
         command: [\"sh\", \"-c\", {QUIET:?}]\n"
    );
    let stack = fleet.stack(&named("virtual"), &compose)?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    let client = places(fleet, "virtual", "client")?.remove(0);
    let replicas = places(fleet, "virtual", "app")?;
    let resolved =
        fleet.cluster().until(Timeout::NORMAL, "the name", || client.run(&["nslookup", "app"]))?;
    assert!(resolved.contains("10.242."), "an address of the service: {resolved}");
    assert!(!replicas.iter().any(|r| resolved.contains(&r.address.to_string())), "{resolved}");
    let ask =
        "i=0; while [ $i -lt 300 ]; do wget -q -O - http://app:8080/index.html; i=$((i+1)); done";
    let pages = client.run(&["timeout", "60", "sh", "-c", ask])?;
    let mut counts: BTreeMap<&str, f64> = BTreeMap::new();
    pages.lines().for_each(|page| *counts.entry(page).or_default() += 1.0);
    let answers = counts.values().sum::<f64>();
    let expected = 100.0;
    let chi: f64 = counts.values().map(|n| (n - expected).powi(2) / expected).sum();
    fleet.record("300 requests by three replicas", format!("{counts:?}, chi-square {chi:.2}"));
    assert_eq!((answers as u32, counts.len()), (300, 3), "{counts:?}");
    // With two degrees of freedom, a random distribution is worse only once in ten thousand runs.
    assert!(chi < 18.4, "{counts:?}");

    let victim = &replicas[0];
    victim.engine.docker(&["kill", &victim.container.name])?;
    let killed = Instant::now();
    let mut last = None;
    let mut failures = 0;
    observe(Duration::from_secs(6), || {
        if client.page("app").is_err() {
            failures += 1;
            last = Some(killed.elapsed());
        }
        Ok(())
    })?;
    let last = last.unwrap_or_default();
    fleet.record(
        "a replica killed",
        format!("{failures} requests failed, the last after {last:.2?}"),
    );
    assert!(last < Duration::from_secs(3), "requests still fail {last:?} after");
    Ok(())
}
