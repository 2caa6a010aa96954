//! Tests the loss of the leader while it obtains certificates.

use std::time::Instant;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Authority, AuthorityOptions, Pebble, https_get};

use super::certificates::{ISSUE_TIMEOUT, apply, authority, certificate, shown, site};

pub(crate) fn an_order_survives_its_leaders(fleet: &mut Fleet) -> Outcome {
    let options = AuthorityOptions { sleep: 4, ..AuthorityOptions::default() };
    let authority = authority(fleet, &options)?;
    fleet.form_with(&authority.config())?;
    apply(fleet, 0, &["first.example"])?;
    shown(fleet, "first.example")?;
    // Kills the leader after it has placed the order and, from the second round, while the domain is being validated.
    for (round, domain) in ["second.example", "third.example", "fourth.example"].iter().enumerate()
    {
        let orders = authority.orders();
        let made = authority.certificates();
        let leader = fleet.cluster().leader(&[0, 1, 2])?;
        let all: Vec<&str> =
            [&["first.example"], &["second.example", "third.example", "fourth.example"][..=round]]
                .concat();
        apply(fleet, (leader + 1) % 3, &all)?;
        fleet.cluster().until(ISSUE_TIMEOUT, "the order", || match authority.orders() {
            placed if placed > orders => Ok(()),
            _ => Err("none yet".to_owned()),
        })?;
        if round > 0 {
            let looked: usize = authority.validation_connections().iter().sum();
            fleet.cluster().until(ISSUE_TIMEOUT, "a look", || {
                match authority.validation_connections().iter().sum::<usize>() {
                    now if now > looked || authority.certificates() > made => Ok(()),
                    _ => Err("not yet".to_owned()),
                }
            })?;
        }
        fleet.cluster_mut().node_mut(leader).kill()?;
        let next = (leader + 1) % 3;
        let again = Instant::now();
        fleet.cluster().until(ISSUE_TIMEOUT, "the certificate", || {
            let host = fleet.cluster().rig().host(next).address();
            https_get((host, 443), domain, "/index.html", None).map_err(|e| e.to_string())
        })?;
        fleet.record(
            domain,
            format!("{:.0} s after the leader was killed", again.elapsed().as_secs_f32()),
        );
        fleet.cluster_mut().node_mut(leader).start()?;
        shown(fleet, domain)?;
    }
    let orders = authority.orders();
    let made = authority.certificates();
    fleet.record("orders and certificates of four domains", format!("{orders}, {made}"));
    assert_eq!(made, 4, "exactly one for each domain");
    Ok(())
}

/// Kills the leader after it has sent a request for `path` in a phase of a domain. Waits until another
/// leader has the certificate.
fn lose_the_leader(
    fleet: &mut Fleet,
    ca: &mut Pebble,
    (phase, domain, path): (&str, &str, &str),
    begin: impl FnOnce(&mut Fleet) -> Outcome,
) -> Outcome {
    let asked = ca.posts(path);
    let made = ca.certificates();
    begin(fleet)?;
    fleet.cluster().until(ISSUE_TIMEOUT, path, || match ca.posts(path) {
        now if now > asked => Ok(()),
        _ => Err("not yet".to_owned()),
    })?;
    // The authority stops responding, so the phase cannot end.
    ca.hang(true);
    let leader = fleet.cluster().leader(&[0, 1, 2])?;
    let before = certificate(fleet, leader, domain)?;
    assert_eq!(before["phase"], phase);
    fleet.cluster_mut().node_mut(leader).kill()?;
    assert_eq!(ca.certificates(), made);
    ca.hang(false);
    let killed = Instant::now();
    fleet.cluster().until(ISSUE_TIMEOUT, "the certificate", || {
        let row = certificate(fleet, (leader + 1) % 3, domain)?;
        let issued = row["phase"] == "issued" && row["certificate"] != before["certificate"];
        if issued { Ok(()) } else { Err(row.to_string()) }
    })?;
    let took = killed.elapsed().as_secs_f32();
    fleet.record(phase, format!("issued {took:.0} s after the leader was killed"));
    fleet.cluster_mut().node_mut(leader).start()?;
    Ok(())
}

pub(crate) fn every_phase_survives_its_leader(fleet: &mut Fleet) -> Outcome {
    let options = AuthorityOptions { sleep: 4, ..AuthorityOptions::default() };
    let mut authority = authority(fleet, &options)?;
    let mut staging = authority.start_dry_run_server()?;
    let counts = |staging: &Pebble, authority: &Authority| {
        let all = [staging.orders(), authority.orders()];
        assert_eq!(all, [staging.certificates(), authority.certificates()], "no order is left");
        all
    };
    fleet.form_with(&format!("{}acme_staging_ca: {}\n", authority.config(), staging.url()))?;
    apply(fleet, 0, &[])?;
    let one = "one.example";
    let two = "two.example";
    let run = |node, domains: &'static [&str]| {
        move |fleet: &mut Fleet| {
            let stack = site(fleet, domains)?;
            fleet.cli(node).run(&["apply", &stack.manifest()])?;
            Ok(())
        }
    };
    // The leader is killed while it reads the authorisation, and while the domain is being validated.
    let moment = ("staging", one, "/authZ/");
    lose_the_leader(fleet, &mut staging, moment, run(0, &["one.example"]))?;
    let first = shown(fleet, one)?[0].leaf.clone();
    assert_eq!(counts(&staging, &authority), [1, 1], "a dry run and a certificate");

    let moment = ("promoting", two, "/chalZ/");
    let begin = run(1, &["one.example", "two.example"]);
    lose_the_leader(fleet, authority.server(), moment, begin)?;
    shown(fleet, two)?;
    assert_eq!(counts(&staging, &authority), [2, 2], "a dry run and a certificate more");

    lose_the_leader(fleet, authority.server(), ("renewing", one, "/chalZ/"), |fleet| {
        fleet.cli(2).run(&["cert", "renew", one])?;
        Ok(())
    })?;
    assert_ne!(shown(fleet, one)?[0].leaf, first);
    assert_eq!(counts(&staging, &authority), [2, 3], "renewed without a dry run");
    Ok(())
}
