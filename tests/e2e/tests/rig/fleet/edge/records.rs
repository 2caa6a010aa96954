//! Tests the DNS records with BIND, which also serves the challenges of a wildcard certificate.

use std::{collections::BTreeSet, fs, time::Instant};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{AuthorityOptions, Timeout};

use super::assert_refused;
use crate::fleet::{certificates, peers};

const NAME: &str = "edge.example";

fn resolve(fleet: &Fleet, name: &str, kind: &str) -> BTreeSet<String> {
    let server = format!("@{}", fleet.cluster().rig().gateway());
    let output = jaco_harness::run("dig", &["+short", &server, name, kind]).unwrap();
    output.lines().map(str::to_owned).collect()
}

fn wait_for_records(fleet: &Fleet, occasion: &str, hosts: &[usize]) -> Outcome {
    let began = Instant::now();
    let wanted = hosts.iter().map(|host| peers::hosts(fleet)[*host].to_string()).collect();
    fleet.cluster().until(Timeout::LONG, occasion, || {
        let found = resolve(fleet, NAME, "A");
        assert!(found.len() >= 2, "{found:?}");
        if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
    })?;
    fleet.record(occasion, format!("{:.0?}", began.elapsed()));
    Ok(())
}

fn reconfigure(fleet: &mut Fleet, host: usize, old: &str, new: &str) -> Outcome {
    let node = fleet.cluster_mut().node_mut(host);
    fs::write(node.config(), fs::read_to_string(node.config())?.replace(old, new))?;
    node.restart()?;
    Ok(fleet.cluster().wait_ready(Timeout::NORMAL)?)
}

pub(crate) fn dns_records_follow_a_lost_and_a_returning_node(fleet: &mut Fleet) -> Outcome {
    let authority = certificates::authority(fleet, &AuthorityOptions::default())?;
    let provider = authority.dns_config().replace("[example]", "[example, missing.test]");
    fleet.form_with(&format!("{}{provider}", authority.config()))?;
    authority
        .update_zone("add other.example 60 A 192.0.2.7\nadd www.example 60 CNAME ns.example")?;

    let serial = resolve(fleet, "example", "SOA");
    assert_refused(fleet, "dns_name", "edge.missing.test", "missing.test")?;
    assert_refused(fleet, "dns_name", "edge.unknown.test", "not responsible")?;
    assert_refused(fleet, "dns_name", "other.example", "points at 192.0.2.7")?;
    assert_refused(fleet, "dns_name", "www.example", "CNAME")?;
    reconfigure(fleet, 2, "update-key", "wrong-key")?;
    assert_refused(fleet, "dns_name", NAME, "key")?;
    reconfigure(fleet, 2, "wrong-key", "update-key")?;
    assert_eq!(resolve(fleet, "example", "SOA"), serial, "the zone is unchanged");

    fleet.cli(0).run(&["cluster", "set", "dns_name", NAME])?;
    wait_for_records(fleet, "the first records", &[0, 1, 2])?;
    authority.update_zone(&format!("add {NAME} 60 TXT kept"))?;
    certificates::apply(fleet, 0, &["*.deep.example"])?;
    certificates::shown(fleet, "shop.deep.example")?;

    // The first node has written the records so far.
    fleet.cluster().rig().host(0).cut()?;
    wait_for_records(fleet, "the removal of a lost node", &[1, 2])?;
    fleet.cluster().rig().host(0).heal()?;
    wait_for_records(fleet, "its return", &[0, 1, 2])?;
    fleet.cli(0).run(&["node", "drain", fleet.cluster().node(1).name()])?;
    wait_for_records(fleet, "the removal of a drained node", &[0, 2])?;

    authority.update_zone(&format!("add {NAME} 60 A 192.0.2.8"))?;
    let findings = fleet.cli(0).try_run(&["doctor"])?.stdout;
    assert!(findings.contains("192.0.2.8"), "{findings}");
    wait_for_records(fleet, "the correction of a change by hand", &[0, 2])?;

    assert!(resolve(fleet, NAME, "TXT").contains("\"kept\""));
    assert!(resolve(fleet, "other.example", "A").contains("192.0.2.7"));
    Ok(())
}
