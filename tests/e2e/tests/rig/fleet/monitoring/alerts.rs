//! Loses a node while a mail server and Prometheus watch.

use std::{fs, time::Duration};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Run as _, Timeout, run, until};
use serde_json::{Value, json};

use super::{REPOSITORY, WEB, deploy, lacks, start_script, start_traffic};
use crate::restores::text;

fn wait_for_data(fleet: &Fleet, query: &str) -> Outcome {
    let query =
        format!("query={}", query.replace("$job", "jaco").replace("$__rate_interval", "1m"));
    Ok(until(Timeout::LONG, &query, || {
        let response = fleet
            .cluster()
            .rig()
            .host(0)
            .command("curl")
            .args([
                "-s",
                "--noproxy",
                "*",
                "127.0.0.1:9090/api/v1/query",
                "--data-urlencode",
                &query,
            ])
            .text()
            .unwrap_or_default();
        if response.contains("\"value\"") && !response.contains("NaN") {
            Ok(())
        } else {
            Err(response)
        }
    })?)
}

pub(crate) fn a_lost_node_causes_two_mails_and_an_alert(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "prometheus") || lacks(fleet, "aiosmtpd") {
        return Ok(());
    }
    let files = format!("{REPOSITORY}/packaging/prometheus");
    run("promtool", &["check", "rules", &format!("{files}/alerts.yml")])?;
    run("promtool", &["test", "rules", &format!("{files}/alerts.test.yml")])?;
    fleet.form_with("metrics_addr: 0.0.0.0:9100\n")?;
    let targets = Vec::from_iter(
        fleet.cluster().rig().hosts().iter().map(|host| format!("{}:9100", host.address())),
    );
    let config = json!({"global": {"scrape_interval": "5s", "evaluation_interval": "5s"}, "rule_files": [format!("{files}/alerts.yml")], "scrape_configs": [{"job_name": "jaco", "static_configs": [{"targets": targets}]}]});
    fs::write(fleet.scratch()?.join("prometheus.yml"), config.to_string())?;
    let _prometheus = start_script(
        fleet,
        "prometheus",
        "exec prometheus --config.file=prometheus.yml --storage.tsdb.path=series --web.listen-address=127.0.0.1:9090",
    )?;
    let mail = start_script(fleet, "mail", "PYTHONUNBUFFERED=1 exec aiosmtpd -n -l 0.0.0.0:2525")?;
    let _traffic = start_traffic(fleet, "shop")?;
    let cli = fleet.cli(0);
    let wait_for_mail = |expected: &[&str]| {
        until(Timeout(Duration::from_secs(180)), "mail", || {
            let all = fs::read_to_string(mail.log()).unwrap_or_default();
            all.lines()
                .filter_map(|line| line.strip_prefix("Subject: [JACO] "))
                .eq(expected.iter().copied())
                .then(|| all.clone())
                .ok_or(all)
        })
    };

    let pinned = "services: [{name: web, placement: hosts, hosts: [node3]}]\nvolumes: {data: {copy: 10s, backup: '@daily'}}";
    deploy(
        fleet,
        "shop",
        pinned,
        &format!(
            "  web: {{{WEB}, volumes: ['data:/www']}}\n  worker: {{{WEB}, deploy: {{replicas: 11, placement: {{constraints: [node.hostname == node3]}}}}}}\nvolumes: {{data: {{}}}}"
        ),
    )?;
    // Only the first node reaches the first of these servers.
    for server in [
        "127.0.0.1:2525".to_owned(),
        format!("{}:2525?tls=off", fleet.cluster().rig().host(0).address()),
    ] {
        cli.run(&[
            "notify",
            "add",
            "ops",
            "--email",
            "ops@example.com,dev@example.com",
            "--smtp",
            &format!("smtp://{server}"),
        ])?;
        cli.run(&["notify", "test", "ops"])?;
    }
    let grafana: Value = fs::read_to_string(format!("{files}/grafana.json"))?.parse()?;
    grafana["panels"]
        .as_array()
        .ok_or("no panels")?
        .iter()
        .try_for_each(|panel| wait_for_data(fleet, &text(&panel["targets"][0], "expr")))?;

    let subjects = ["Test message", "Test message", "node3 is down", "Resolved: node3 is down"];
    cli.run(&["cluster", "transfer-leader", "node3"])?;
    fleet.cluster().rig().host(2).cut()?;
    wait_for_data(fleet, "ALERTS{alertname='JacoNodeDown', node='node3'}")?;
    assert!(wait_for_mail(&subjects[..3])?.contains("- shop.example.com has no healthy replica"));
    cli.run(&["cluster", "transfer-leader"])?;
    fleet.cluster().rig().host(2).heal()?;
    fleet.record("mail", wait_for_mail(&subjects)?);
    assert_eq!(cli.json(&["problems"])?, json!([]));
    Ok(())
}
