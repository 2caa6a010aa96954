//! Tests certificates from a real certificate authority, which validates domains on any node.
//!
//! The authority is Pebble on the switch. BIND serves the names below `example`, which lead to a balancer
//! in front of the hosts.

use std::{
    collections::BTreeSet,
    net::Ipv4Addr,
    time::{Duration, Instant, SystemTime},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{
    Authority, AuthorityOptions, HttpsResponse, Refusal, RefusingAcmeServer, Stack, Timeout,
    https_get,
};
use jaco_model::model::Timestamp;
use serde_json::Value;

use super::clients;
use crate::stacks::pages;

/// Maximum time until a certificate is there. Failed attempts are retried after a minute, and the shortest
/// certificate is renewed after as much time.
pub(super) const ISSUE_TIMEOUT: Timeout = Timeout(Duration::from_secs(120));

pub(super) fn authority(fleet: &Fleet, options: &AuthorityOptions) -> Outcome<Authority> {
    assert!(Authority::is_installed(), "pebble and bind9 are installed by `cargo xtask setup`");
    let directory = fleet.scratch()?.join("authority");
    Ok(Authority::start(fleet.cluster().rig(), &directory, options)?)
}

pub(super) fn hosts(fleet: &Fleet) -> Vec<Ipv4Addr> {
    fleet.cluster().rig().hosts().iter().map(jaco_harness::Host::address).collect()
}

/// Writes a manifest with a service that has a route for each domain.
pub(super) fn site(fleet: &mut Fleet, domains: &[&str]) -> Outcome<Stack> {
    let routes: Vec<_> = domains
        .iter()
        .map(|domain| format!("{{domain: '{domain}', service: app, port: 8080}}"))
        .collect();
    let jaco = format!("deployment: site\nroutes: [{}]\n", routes.join(", "));
    fleet.stack(&jaco, &pages("$$HOSTNAME", 3, ""))
}

/// Deploys the service.
pub(super) fn apply(fleet: &mut Fleet, node: usize, domains: &[&str]) -> Outcome {
    let stack = site(fleet, domains)?;
    fleet.cli(node).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    Ok(())
}

/// Waits until all hosts use the same certificate for the domain, and returns their responses.
pub(super) fn shown(fleet: &Fleet, domain: &str) -> Outcome<Vec<HttpsResponse>> {
    let hosts = hosts(fleet);
    Ok(fleet.cluster().until(ISSUE_TIMEOUT, &format!("a certificate for {domain}"), || {
        let all = hosts.iter().map(|host| https_get((*host, 443), domain, "/index.html", None));
        let all = all.collect::<Result<Vec<_>, _>>().map_err(|e| e.to_string())?;
        let leaves: BTreeSet<_> = all.iter().map(|shown| &shown.leaf).collect();
        if leaves.len() == 1 { Ok(all) } else { Err(format!("{} leaves", leaves.len())) }
    })?)
}

/// Returns the row of a domain, according to one node.
pub(super) fn certificate(fleet: &Fleet, node: usize, domain: &str) -> Result<Value, String> {
    let all = fleet.cli(node).json(&["get", "certs"]).map_err(|e| e.to_string())?;
    let mut rows = all.as_array().into_iter().flatten();
    rows.find(|row| row["domain"] == domain).cloned().ok_or_else(|| all.to_string())
}

pub(crate) fn a_domain_comes_to_its_certificate(fleet: &mut Fleet) -> Outcome {
    let authority = authority(fleet, &AuthorityOptions::default())?;
    fleet.form_with(&authority.config())?;
    apply(fleet, 0, &["shop.example", "blog.example"])?;
    for domain in ["shop.example", "blog.example"] {
        let all = shown(fleet, domain)?;
        assert!(all.iter().all(|shown| shown.status == 200), "{all:?}");
    }
    assert_eq!((authority.accounts(), authority.certificates()), (1, 2));
    let root = authority.root()?;
    for host in hosts(fleet) {
        let trusted = https_get((host, 443), "shop.example", "/index.html", Some(&root))?;
        assert_eq!(trusted.status, 200, "a client that trusts the CA trusts the host");
    }
    let looked = authority.validation_connections();
    assert!(looked.iter().all(|n| *n > 0), "the CA looked at every node: {looked:?}");
    // All nodes use the stored certificate.
    fleet.cluster().until(Timeout::NORMAL, "every node to serve what is stored", || {
        let seen =
            fleet.cli(2).run(&["get", "route", "shop.example"]).map_err(|e| e.to_string())?;
        if seen.stdout.matches("CURRENT").count() == 3 { Ok(()) } else { Err(seen.stdout) }
    })?;
    // The proxy now redirects HTTP requests to HTTPS and keeps the path and query.
    for host in hosts(fleet) {
        let (status, head) = clients::head(host, "shop.example", "/a/b?c=d")?;
        assert_eq!(status, 308, "{head}");
        assert!(head.contains("location: https://shop.example/a/b?c=d"), "{head}");
        let (status, _) = clients::head(host, "shop.example", "/.well-known/acme-challenge/none")?;
        assert_eq!(status, 404, "never proxied");
    }
    // A new cluster on the same hosts uses the existing certificates.
    let before = shown(fleet, "shop.example")?[0].leaf.clone();
    fleet.delete_cluster_state()?;
    fleet.cluster_mut().start()?;
    fleet.cluster().form()?;
    apply(fleet, 0, &["shop.example", "blog.example"])?;
    assert_eq!(shown(fleet, "shop.example")?[0].leaf, before);
    shown(fleet, "blog.example")?;
    assert_eq!((authority.orders(), authority.certificates()), (2, 2), "nothing was ordered again");
    // Without the deployment no node serves its certificates, but the next deployment uses them.
    fleet.cli(1).run(&["delete", "site", "--wait=60s"])?;
    for host in hosts(fleet) {
        fleet.cluster().until(Timeout::NORMAL, "the certificate to go", || {
            match https_get((host, 443), "shop.example", "/", None) {
                Err(_) => Ok(()),
                Ok(shown) => Err(format!("{shown:?}")),
            }
        })?;
    }
    let listed = fleet.cli(1).run(&["cert", "list"])?.stdout;
    assert_eq!(listed.matches("unused").count(), 2, "{listed}");
    apply(fleet, 2, &["shop.example"])?;
    assert_eq!(shown(fleet, "shop.example")?[0].leaf, before);
    assert_eq!((authority.orders(), authority.certificates()), (2, 2), "nothing was ordered again");
    Ok(())
}

pub(crate) fn wildcards_and_closed_ports_are_proved_otherwise(fleet: &mut Fleet) -> Outcome {
    let authority = authority(fleet, &AuthorityOptions::default())?;
    let config = format!("{}{}http_addr: ''\n", authority.config(), authority.dns_config());
    fleet.form_with(&config)?;
    apply(fleet, 0, &["shop.example", "*.deep.example"])?;
    let all = shown(fleet, "shop.example")?;
    assert!(all.iter().all(|shown| shown.status == 200), "by TLS-ALPN-01: {all:?}");
    let all = shown(fleet, "any.deep.example")?;
    assert!(all.iter().all(|shown| shown.status == 200), "by DNS-01: {all:?}");
    assert_eq!(authority.certificates(), 2);
    Ok(())
}

pub(crate) fn a_ca_that_is_no_good_is_told_and_waited_for(fleet: &mut Fleet) -> Outcome {
    let mut authority = authority(fleet, &AuthorityOptions::default())?;
    fleet.form_with(&authority.config())?;
    authority.hang(true);
    apply(fleet, 0, &["shop.example", "blocked.example"])?;
    // The route works without a certificate.
    for host in hosts(fleet) {
        assert_eq!(clients::head(host, "shop.example", "/index.html")?.0, 200);
    }
    // Returns the reasons of all failures for a domain.
    let failed = |fleet: &Fleet, domain: &str| -> Result<Vec<String>, String> {
        let audit = fleet.cli(0).json(&["audit", "--type", "certificate_failed"]);
        let audit = audit.map_err(|e| e.to_string())?;
        let all = audit.as_array().into_iter().flatten();
        let reported = all.filter(|event| event["payload"]["domain"] == domain);
        Ok(reported.map(|event| event["payload"]["reason"].to_string()).collect())
    };
    let reported = |fleet: &Fleet, domain: &str, words: &[&str]| -> Result<String, String> {
        let all = failed(fleet, domain)?;
        let meant = |reason: &&String| words.iter().any(|word| reason.contains(word));
        all.iter().find(meant).cloned().ok_or_else(|| format!("{all:?}"))
    };
    let silence = ["too long", "reached"];
    let silence = fleet
        .cluster()
        .until(ISSUE_TIMEOUT, "the silence", || reported(fleet, "shop.example", &silence))?;
    fleet.record("a CA that hangs", silence);
    let listed = fleet.cli(0).run(&["status"])?.stdout;
    assert!(listed.contains("the CA took too long"), "{listed}");
    authority.hang(false);
    for domain in ["shop.example", "blocked.example"] {
        fleet.cli(1).run(&["cert", "renew", domain])?;
    }
    let begun = Instant::now();
    shown(fleet, "shop.example")?;
    fleet.record("after the CA came back", format!("{:.0} s", begun.elapsed().as_secs_f32()));
    // The reason contains the message of the authority. Other domains are not affected.
    let refusal = ["policy", "ejected"];
    let refusal = fleet
        .cluster()
        .until(ISSUE_TIMEOUT, "no", || reported(fleet, "blocked.example", &refusal))?;
    fleet.record("the CA's words", refusal);
    assert_eq!(authority.certificates(), 1);
    Ok(())
}

pub(crate) fn a_ca_that_has_had_enough_or_talks_nonsense_is_left_alone(
    fleet: &mut Fleet,
) -> Outcome {
    let domain = "shop.example";
    let home = fleet.scratch()?.join("unwilling");
    let ca = RefusingAcmeServer::start(fleet.cluster().rig(), &home, Refusal::RateLimit(None))?;
    fleet.form_with(&ca.config())?;
    apply(fleet, 0, &[domain])?;
    let minutes = |n: u64| Duration::from_secs(n * 60);
    let enough = "too many orders of yours (urn:ietf:params:acme:error:rateLimited)";
    let nonsense = "invalid response from the CA";
    // Without a `Retry-After` header, the delay doubles each time; otherwise the header decides.
    for (failures, refusal, words, wait) in [
        (1, Refusal::RateLimit(None), enough, minutes(15)),
        (2, Refusal::RateLimit(None), enough, minutes(30)),
        (3, Refusal::RateLimit(Some(minutes(200))), enough, minutes(200)),
        (4, Refusal::Garbage, nonsense, minutes(8)),
    ] {
        ca.refuse(refusal);
        if failures > 1 {
            fleet.cli(1).run(&["cert", "renew", domain])?;
        }
        let row = fleet.cluster().until(Timeout::NORMAL, words, || {
            let row = certificate(fleet, 2, domain)?;
            let failed = row["phase"] == "failed" && row["failures"] == failures;
            if failed { Ok(row) } else { Err(row.to_string()) }
        })?;
        assert!(row["reason"].as_str().is_some_and(|reason| reason.contains(words)), "{row}");
        let next: Timestamp = row["next_at"].as_str().unwrap_or_default().parse()?;
        let left = next.since(Timestamp::from_system_time(SystemTime::now()));
        assert!(left <= wait && left > wait - minutes(1), "{left:?} of {wait:?}: {row}");
        let listed = fleet.cli(0).run(&["status"])?.stdout;
        assert!(listed.contains(words), "{listed}");
        assert_eq!(ca.orders(), failures, "asked once each time");
        for host in hosts(fleet) {
            assert_eq!(clients::head(host, domain, "/index.html")?.0, 200, "served all the same");
        }
    }
    Ok(())
}

pub(crate) fn a_certificate_is_renewed_while_it_serves(fleet: &mut Fleet) -> Outcome {
    let options = AuthorityOptions { life: 90, ..AuthorityOptions::default() };
    let authority = authority(fleet, &options)?;
    fleet.form_with(&authority.config())?;
    apply(fleet, 0, &["short.example"])?;
    let first = shown(fleet, "short.example")?[0].leaf.clone();
    let begun = Instant::now();
    let hosts = hosts(fleet);
    let mut asked = 0;
    let mut seen_first = None;
    fleet.cluster().until(ISSUE_TIMEOUT, "the next certificate", || {
        let mut leaves = BTreeSet::new();
        for host in &hosts {
            asked += 1;
            // A failed request ends the scenario.
            let shown = https_get((*host, 443), "short.example", "/index.html", None).unwrap();
            assert_eq!(shown.status, 200, "{}", shown.head);
            if shown.leaf != first {
                seen_first.get_or_insert_with(Instant::now);
            }
            leaves.insert(shown.leaf);
        }
        match leaves.len() {
            1 if !leaves.contains(&first) => Ok(()),
            _ => Err(format!("{} leaves", leaves.len())),
        }
    })?;
    let spread = seen_first.map(|at| at.elapsed()).unwrap_or_default();
    fleet.record("from the first host that shows it to the last", format!("{spread:.0?}"));
    assert!(spread < Duration::from_secs(1), "{spread:?}");
    let took = begun.elapsed().as_secs_f32();
    fleet.record("renewed", format!("after {took:.0} s of 90, {asked} of {asked} requests served"));
    assert_eq!((authority.orders(), authority.certificates()), (2, 2));
    Ok(())
}
