//! Tests that the kernel treats packets like the model, for any ruleset.

use std::{collections::BTreeSet, time::Instant};

use jaco_net::{Firewall, NftFirewall, Ruleset, Seen, Verdict, testing::firewall_suite};
use proptest::{prelude::*, test_runner::TestRunner};

use crate::firewall::{
    flows::TIMEOUT,
    lab::{self, Lab},
    volley::{self, PacketSockets},
};

#[test]
fn the_firewall_of_the_kernel_conforms() {
    if !lab::is_possible() {
        return;
    }
    Lab::new().on_node(async || firewall_suite(&NftFirewall::new()).await);
}

/// Checks that all packets arrive while no rules are loaded. This may take several attempts, until neighbours are
/// known.
fn all_arrive(lab: &Lab, packets: &[volley::TestPacket]) -> PacketSockets {
    let sockets = PacketSockets::new(lab, packets);
    let since = Instant::now();
    loop {
        let nothing = volley::mismatches(&Ruleset::default(), packets, &sockets.send_all(packets));
        if nothing.is_empty() {
            return sockets;
        }
        assert!(since.elapsed() < TIMEOUT, "the lab itself loses packets: {nothing:#?}");
    }
}

#[test]
fn every_packet_fares_as_the_model_says() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    let packets = volley::packets();
    let sockets = all_arrive(&lab, &packets);
    let firewall = NftFirewall::new();
    lab.on_node(async || firewall.apply(&Ruleset::default()).await).unwrap();
    let empty = volley::mismatches(&Ruleset::default(), &packets, &sockets.send_all(&packets));
    assert_eq!(empty, [""; 0], "rules without pools affect no packet");

    let rules = lab::rules();
    lab.on_node(async || firewall.apply(&rules).await).unwrap();
    // Known flows would keep their previous treatment, so the packets need new sockets.
    drop(sockets);
    let sockets = PacketSockets::new(&lab, &packets);
    let wrong = volley::mismatches(&rules, &packets, &sockets.send_all(&packets));
    assert_eq!(wrong, [""; 0]);
    let outcomes: Vec<_> =
        packets.iter().map(|packet| volley::expected_outcome(&rules, packet)).collect();
    let count = |desired| outcomes.iter().filter(|(.., verdict)| *verdict == desired).count();
    let drops = count(Verdict::Drop);
    let refusals = count(Verdict::Refuse);
    let translated = |(_, packet, verdict): &&(_, jaco_net::Packet, Verdict)| {
        packet.translated && *verdict == Verdict::Accept
    };
    let translated = outcomes.iter().filter(translated).count();
    let rewritten = |(_, packet, _): &&(_, jaco_net::Packet, _)| rules.seen(packet) != Seen::Kept;
    let rewritten = outcomes.iter().filter(rewritten).count();
    eprintln!(
        "{} packets, {drops} of them dropped, {refusals} refused, {translated} translated, \
         {rewritten} seen with another source",
        packets.len()
    );
    let passed = packets.len() - drops - refusals;
    assert!(drops > 100 && refusals > 20 && passed > 100, "every verdict is tried");
    assert!(translated > 20 && rewritten > 20, "and every translation");
}

#[test]
fn every_packet_fares_as_the_model_says_for_any_ruleset() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    let packets = volley::packets();
    all_arrive(&lab, &packets);
    let mut runner = TestRunner::new(ProptestConfig {
        cases: 24,
        failure_persistence: None,
        max_shrink_iters: 64,
        ..ProptestConfig::default()
    });
    let outcome = runner.run(&any_rules(), |rules| {
        let firewall = NftFirewall::new();
        lab.on_node(async || firewall.apply(&rules).await).unwrap();
        let sockets = PacketSockets::new(&lab, &packets);
        let wrong = volley::mismatches(&rules, &packets, &sockets.send_all(&packets));
        prop_assert!(wrong.is_empty(), "{wrong:#?}");
        Ok(())
    });
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
}

/// Generates variants of the rules of the lab, in which parts are missing or different.
fn any_rules() -> impl Strategy<Value = Ruleset> {
    let flags = || prop::collection::vec(prop::bool::weighted(0.3), 8);
    (flags(), flags(), prop::bool::weighted(0.2), prop::bool::weighted(0.3)).prop_map(
        |(drop, flip, unmeshed, unpooled)| {
            let mut rules = lab::rules();
            let networks: Vec<_> = rules.scopes.keys().cloned().collect();
            // Moves prefixes to the next network or removes them.
            let all: Vec<_> =
                rules.scopes.iter().flat_map(|(s, p)| p.iter().map(|p| (s.clone(), *p))).collect();
            rules.scopes.clear();
            for (n, (network, prefix)) in all.into_iter().enumerate() {
                if drop[n % 8] && n % 3 == 0 {
                    continue;
                }
                let at = networks.iter().position(|s| *s == network).unwrap();
                let to = if flip[n % 8] { (at + 1) % networks.len() } else { at };
                rules.scopes.entry(networks[to].clone()).or_default().insert(prefix);
            }
            for (n, bridge) in rules.bridges.values_mut().enumerate() {
                bridge.internal ^= flip[n];
                bridge.host_access ^= drop[n + 3];
                // Keeps the bridges consistent with the networks of their blocks.
                let of = |block: &ipnet::IpNet| {
                    rules.scopes.iter().find(|(_, p)| p.contains(block)).map(|(s, _)| s.clone())
                };
                let network = bridge.blocks.keys().find_map(of);
                bridge.blocks.retain(|block, _| of(block).is_some() && of(block) == network);
                bridge.scope = network.unwrap_or_else(|| bridge.scope.clone());
            }
            rules.bridges.retain(|_, bridge| !bridge.blocks.is_empty());
            if unmeshed {
                rules.mesh = None;
            }
            if unpooled {
                rules.pools.retain(|pool| pool.addr().is_ipv4());
                let pools: BTreeSet<_> = rules.pools.clone();
                let within = |p: &ipnet::IpNet| pools.iter().any(|pool| pool.contains(p));
                rules.scopes.values_mut().for_each(|prefixes| prefixes.retain(within));
                rules.scopes.retain(|_, prefixes| !prefixes.is_empty());
                rules.bridges.values_mut().for_each(|b| b.blocks.retain(|block, _| within(block)));
                rules.bridges.retain(|_, bridge| !bridge.blocks.is_empty());
            }
            if flip[7] {
                rules.ingress.clear();
            }
            vary_virtual_addresses(&mut rules, &drop, &flip);
            rules.check().unwrap();
            rules
        },
    )
}

/// Changes or removes virtual addresses and their replicas, and removes multi-homed containers that are no longer
/// valid.
fn vary_virtual_addresses(rules: &mut Ruleset, drop: &[bool], flip: &[bool]) {
    let all: Vec<_> = rules.virtuals.values().cloned().collect();
    for (n, replicas) in rules.virtuals.values_mut().enumerate() {
        if drop[n % 8] {
            replicas.clone_from(&all[(n + 1) % 8]);
        }
    }
    if flip[5] {
        rules.virtual_pools.clear();
    }
    let pools = rules.pools.clone();
    let virtual_pools = rules.virtual_pools.clone();
    let within = |pools: &BTreeSet<ipnet::IpNet>, a| pools.iter().any(|pool| pool.contains(&a));
    rules.virtuals.retain(|address, _| within(&virtual_pools, *address));
    for (address, replicas) in &mut rules.virtuals {
        replicas.retain(|r| r.is_ipv4() == address.is_ipv4() && within(&pools, *r));
    }
    if flip[6] {
        rules.homes.clear();
    }
    let bridges = &rules.bridges;
    let network = |address: &std::net::IpAddr| {
        let of = |b: &&jaco_net::Bridge| b.blocks.keys().any(|block| block.contains(address));
        bridges.values().find(of).map(|bridge| &bridge.scope)
    };
    let multi_homed = rules.homes.iter().filter(|home| {
        let networks: BTreeSet<_> = home.iter().filter_map(network).collect();
        networks.len() == home.len()
    });
    rules.homes = multi_homed.cloned().collect();
}
