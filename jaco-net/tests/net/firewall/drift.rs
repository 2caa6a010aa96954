//! Tests changes of the rules by other programs.

use std::{
    net::{SocketAddr, UdpSocket},
    sync::{
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc,
    },
    time::{Duration, Instant},
};

use jaco_net::{Firewall, Loaded, NftFirewall, Ruleset};

use crate::firewall::lab::{self, Lab};

/// The time after which a notification counts as lost. Nothing here polls, so no repair follows without one. A repair
/// starts `nft` several times, which a busy machine delays; a scenario limits its time in proportion to that.
const WAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// Changes of the rules that an administrator or an attacker could make.
const MODIFICATIONS: &[(&str, &str)] = &[
    ("flush the table", "flush table inet jaco"),
    ("flush a chain", "flush chain inet jaco departing"),
    ("delete the table", "delete table inet jaco"),
    ("let everything pass", "insert rule inet jaco forward accept"),
    ("let everything pass, later", "add rule inet jaco world accept"),
    ("forget a pool", "delete element inet jaco pools4 { 10.244.0.0/14 }"),
    ("forget a bridge", "delete element inet jaco bridges { \"jaco-a\" }"),
    ("add a way between scopes", "add element inet jaco reach4 { 10.244.0.0/24 . 10.244.1.0/24 }"),
    ("add to a scope", "add element inet jaco scoped4 { 10.244.99.0/24 comment \"a/default\" }"),
    ("open a port", "add element inet jaco ingress { tcp . 22 }"),
    (
        "lead a service elsewhere",
        "delete element inet jaco replicas4 { 10.248.0.1 . 0 : 10.244.0.3 }; add element inet jaco replicas4 { 10.248.0.1 . 0 : 10.244.0.2 }",
    ),
    ("forget a replica", "delete element inet jaco replicas4 { 10.248.0.1 . 0 : 10.244.0.3 }"),
    (
        "pick among others",
        "delete element inet jaco services4 { 10.248.0.5 }; add element inet jaco services4 { 10.248.0.5 : jump one_of_3 }",
    ),
    ("let services out", "delete element inet jaco virtual4 { 10.248.0.0/16 }"),
    (
        "another address for a container",
        "add element inet jaco homed4 { \"jaco-c\" . 10.244.0.9 comment \"10.244.2.9\" }",
    ),
    (
        "another network for a container",
        "add element inet jaco across4 { 10.244.0.9 . 10.244.2.0/24 }",
    ),
    (
        "show a container as another",
        "add element inet jaco homes4 { 10.244.0.9 . 10.244.2.0/24 : 10.244.2.2 }",
    ),
    ("pick unfairly", "add rule inet jaco one_of_2 dnat ip to 10.244.0.2"),
    ("change the policy", "chain inet jaco forward { policy drop; }"),
    ("put the table to sleep", "add table inet jaco { flags dormant; }"),
    ("add a chain", "add chain inet jaco extra { type filter hook forward priority -500; }"),
    ("add a set", "add set inet jaco extra { type ipv4_addr; }"),
    ("add a map", "add map inet jaco extra { type ipv4_addr : verdict; }"),
    (
        "a map in the place of a set",
        "delete table inet jaco; table inet jaco { map pools4 { type ipv4_addr : verdict; }; }",
    ),
    ("add a counter", "add counter inet jaco extra"),
    (
        "the same table with other hooks",
        "delete table inet jaco; table inet jaco { chain forward { type filter hook input priority 0; }; }",
    ),
];

#[test]
fn whatever_is_changed_is_seen_in_words() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    let rules = lab::rules();
    let firewall = NftFirewall::new();
    let read = || lab.on_node(async || firewall.read().await).unwrap();
    assert_eq!(read(), None, "nothing is loaded yet");
    for (what, script) in MODIFICATIONS {
        lab.on_node(async || firewall.apply(&rules).await).unwrap();
        assert_eq!(read(), Some(Loaded::exactly(rules.clone())));
        lab.nft(script);
        let held = read().unwrap_or_default();
        assert!(!held.is(&rules), "{what} was not seen");
        let words = held.drift(&rules);
        assert!(!words.is_empty());
        eprintln!("{what}: {}", words[0].chars().take(160).collect::<String>());
    }
    // A rule with another verdict but the same conditions.
    lab.on_node(async || firewall.apply(&rules).await).unwrap();
    let listing = lab.run("host", || {
        std::process::Command::new("nft")
            .args(["-a", "list", "chain", "inet", "jaco", "arriving"])
            .output()
    });
    let listing = String::from_utf8(listing.unwrap().stdout).unwrap();
    let last = listing.lines().rev().find(|line| line.contains("handle")).unwrap();
    let handle = last.rsplit(' ').next().unwrap();
    let rule = "counter accept comment \"from the world to a container\"";
    lab.nft(&format!("replace rule inet jaco arriving handle {handle} {rule}"));
    let words = read().unwrap().drift(&rules);
    assert_eq!(words.len(), 2, "one rule is missing and one was added: {words:#?}");
    assert!(words[0].contains("drop") && words[1].contains("accept"), "{words:#?}");

    lab.on_node(async || firewall.remove().await).unwrap();
    assert_eq!(read(), None, "nothing is left");
    lab.on_node(async || firewall.remove().await).unwrap();
}

#[test]
fn whatever_is_changed_right_before_a_load_is_seen_and_repaired() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    let firewall = NftFirewall::new();
    let apply = |rules: &Ruleset| lab.on_node(async || firewall.apply(rules).await).unwrap();
    let rules = lab::rules();
    let mut others = rules.clone();
    others.virtuals.values_mut().for_each(|replicas| {
        replicas.pop_first();
    });
    for (what, script) in MODIFICATIONS {
        apply(&rules);
        for next in [&rules, &others] {
            lab.nft(script);
            let held = apply(next).unwrap_or_default();
            assert!(!held.drift(&rules).is_empty(), "{what} was not seen");
            let loaded = lab.on_node(async || firewall.read().await).unwrap();
            assert_eq!(loaded, Some(Loaded::exactly(next.clone())), "{what}");
        }
    }
}

/// Sends forbidden packets without a pause, and counts those that arrive.
fn send_forbidden(
    sender: &UdpSocket,
    receiver: &UdpSocket,
    to: SocketAddr,
    stop: &AtomicBool,
    leaked: &AtomicUsize,
) {
    let mut nothing = [0; 8];
    while !stop.load(Ordering::Relaxed) {
        let _ = sender.send_to(b"leak", to);
        while receiver.recv_from(&mut nothing).is_ok() {
            leaked.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Reads and repairs the rules at every notification, as the agent of the node does.
async fn watch_and_repair(
    firewall: &NftFirewall,
    rules: &Ruleset,
    stop: &AtomicBool,
    repaired: &mpsc::SyncSender<()>,
) {
    let mut wakes = firewall.watch();
    firewall.apply(rules).await.unwrap();
    repaired.send(()).unwrap();
    while !stop.load(Ordering::Relaxed) {
        let woken = tokio::time::timeout(Duration::from_millis(100), wakes.changed()).await;
        if woken.is_err() {
            continue;
        }
        if !firewall.read().await.unwrap().is_some_and(|loaded| loaded.is(rules)) {
            firewall.apply(rules).await.unwrap();
            repaired.send(()).unwrap();
        }
    }
}

#[test]
fn whatever_is_changed_is_repaired_at_once() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    let rules = lab::rules();
    let stop = AtomicBool::new(false);
    let (repaired, repairs) = mpsc::sync_channel(MODIFICATIONS.len() + 1);
    let leaked = AtomicUsize::new(0);
    let sender = lab.udp("a1", "10.244.0.2:0".parse().unwrap());
    let to: SocketAddr = "10.244.1.2:7777".parse().unwrap();
    let receiver = lab.udp("b1", to);
    receiver.set_nonblocking(true).unwrap();
    let wait_for_repair = |what: &str| {
        assert!(repairs.recv_timeout(WAKE_TIMEOUT).is_ok(), "{what} was not repaired");
    };
    let outcome = std::panic::AssertUnwindSafe(|| {
        wait_for_repair("nothing loaded");
        // Packets from before the rules may still arrive.
        let mut report = Vec::new();
        for (what, script) in MODIFICATIONS {
            let before = leaked.load(Ordering::Relaxed);
            let loaded = Instant::now();
            lab.nft(script);
            wait_for_repair(what);
            report.push((*what, loaded.elapsed(), leaked.load(Ordering::Relaxed) - before));
        }
        report
    });
    let report = std::thread::scope(|scope| {
        scope.spawn(|| {
            lab.on_node(async || {
                watch_and_repair(&NftFirewall::new(), &rules, &stop, &repaired).await;
            });
        });
        scope.spawn(|| send_forbidden(&sender, &receiver, to, &stop, &leaked));
        let report = std::panic::catch_unwind(outcome);
        stop.store(true, Ordering::SeqCst);
        report
    });
    let report = report.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    for (what, took, leaked) in report {
        eprintln!("{what}: {leaked} forbidden packets in {} ms", took.as_millis());
    }
}

/// Returns true if a notification arrives within the time limit.
async fn woken(wakes: &mut tokio::sync::watch::Receiver<u64>, bound: Duration) -> bool {
    tokio::time::timeout(bound, wakes.changed()).await.is_ok_and(|changed| changed.is_ok())
}

#[test]
fn only_what_concerns_our_table_wakes() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    lab.on_node(async || {
        let firewall = NftFirewall::new();
        let mut wakes = firewall.watch();
        firewall.apply(&lab::rules()).await.unwrap();
        assert!(woken(&mut wakes, WAKE_TIMEOUT).await, "a change by this process");
        // Skips the other notifications of our own load.
        while woken(&mut wakes, Duration::from_millis(300)).await {}
        lab.nft("table inet other { set s { type ipv4_addr; elements = { 192.0.2.1 }; }; }");
        assert!(!woken(&mut wakes, Duration::from_millis(300)).await, "a table of another program");
        lab.nft("delete element inet jaco bridges { \"jaco-a\" }");
        assert!(woken(&mut wakes, WAKE_TIMEOUT).await, "our own table");
    });
}

#[test]
fn notifications_that_were_lost_are_a_wake() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    lab.on_node(async || {
        let firewall = NftFirewall::new();
        lab.nft("table inet other { set s { type ipv4_addr; }; }");
        let mut wakes = firewall.watch();
        // This thread does not read notifications while it is busy here, and the socket cannot hold that many. None of
        // them is about our table, so only their loss can wake the watcher.
        let all = (0..40_000_u32).map(|n| std::net::Ipv4Addr::from(0x0a00_0000 + n).to_string());
        let all = all.collect::<Vec<_>>().join(",");
        lab.nft(&format!("add element inet other s {{ {all} }}"));
        assert!(woken(&mut wakes, WAKE_TIMEOUT).await, "the loss was not noticed");
        while woken(&mut wakes, Duration::from_millis(300)).await {}
        lab.nft("add table inet jaco");
        assert!(woken(&mut wakes, WAKE_TIMEOUT).await, "it listens again");
    });
}
