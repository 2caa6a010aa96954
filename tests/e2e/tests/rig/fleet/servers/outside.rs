//! Tests slow DNS providers and outgoing proxies.

use std::{fs, net::TcpStream, os::unix::fs::PermissionsExt as _, process::Command};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{AuthorityOptions, NodeOptions, Process, Run as _, Timeout, until};

use crate::fleet::{
    certificates::{apply, authority, certificate, shown},
    data::Minio,
    monitoring::lacks,
};

pub(crate) fn wildcards_wait_for_a_slow_name_server_behind_a_cname(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "nsupdate") {
        return Ok(());
    }
    let authority = authority(fleet, &AuthorityOptions::default())?;
    let program = fleet.scratch()?.join("dns");
    authority.update_zone("add _acme-challenge.deep.example 1 CNAME proof.example\nadd *.wild.example 1 CNAME ns.example")?;
    // The provider only notes its orders.
    fs::write(&program, "#!/bin/sh\n[ $1 = cleanup ] || echo \"add $3 1 TXT $4\" >>$0.orders\n")?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    let config = authority.config();
    let resolver = fleet.cluster().rig().gateway();
    fleet.form_with(&format!(
        "{config}acme_dns: {{exec: {}, resolvers: [{resolver}], propagation_timeout: 30s}}\n",
        program.display()
    ))?;
    let wait_for_order = |name: &str| {
        until(Timeout::NORMAL, name, || {
            let orders = fs::read_to_string(program.with_extension("orders")).unwrap_or_default();
            orders
                .lines()
                .find(|line| line.starts_with(&format!("add {name} ")))
                .map(str::to_owned)
                .ok_or(orders.clone())
        })
    };
    apply(fleet, 0, &["*.never.example", "*.deep.example", "*.wild.example"])?;
    // The second record appears only after the CA has had the time for a whole validation.
    for (name, domain) in
        [("_acme-challenge.wild.example", "a.wild.example"), ("proof.example", "a.deep.example")]
    {
        authority.update_zone(&wait_for_order(name)?)?;
        assert!(shown(fleet, domain)?.iter().all(|response| response.status == 200));
    }
    assert_eq!((authority.orders(), authority.certificates()), (3, 2), "no order has failed");
    Ok(fleet.cluster().until(Timeout::LONG, "the time limit", || {
        let row = certificate(fleet, 0, "*.never.example")?.to_string();
        if row.contains(&format!("{resolver}:53 did not have the record")) {
            Ok(())
        } else {
            Err(row)
        }
    })?)
}

pub(crate) fn a_certificate_and_a_backup_pass_through_a_proxy(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "tinyproxy") || lacks(fleet, "minio") {
        return Ok(());
    }
    let authority = authority(fleet, &AuthorityOptions::default())?;
    let minio = Minio::start(fleet)?;
    let config = fleet.scratch()?.join("tinyproxy.conf");
    let at = fleet.cluster().rig().gateway();
    fs::write(
        &config,
        format!("Listen {at}\nPort 3128\nBasicAuth ann secret\nLogLevel Connect\n"),
    )?;
    let _proxy = Process::start(
        Command::new("tinyproxy").arg("-dc").arg(&config),
        &config.with_extension("log"),
    )?;
    until(Timeout::NORMAL, "the proxy", || {
        TcpStream::connect((at, 3128)).map_err(|error| error.to_string())
    })?;
    fleet
        .cluster_mut()
        .prepare(&NodeOptions { config: authority.config(), ..NodeOptions::default() })?;
    for n in 0..3 {
        let rules = format!(
            "add table inet jaco_rig; add chain inet jaco_rig out {{ type filter hook output priority 0; }}; add rule inet jaco_rig out ip daddr {at} tcp flags == syn tcp dport != 3128 reject"
        );
        fleet.cluster().rig().host(n).command("nft").arg(rules).text()?;
        let proxies = ["HTTP_PROXY", "HTTPS_PROXY"]
            .map(|name| (name, format!("http://ann:secret@{at}:3128")));
        fleet.cluster_mut().node_mut(n).environment =
            [&proxies[..], &[("NO_PROXY", "localhost".to_owned())]].concat();
    }
    fleet.cluster_mut().start()?;
    fleet.cluster().form()?;
    apply(fleet, 0, &["shop.example"])?;
    assert!(shown(fleet, "shop.example")?.iter().all(|response| response.status == 200));
    minio.receive_backup(fleet)
}
