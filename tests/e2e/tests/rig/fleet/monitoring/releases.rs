//! Releases an application that always fails some requests, and does a day's other work.

use std::time::{Duration, Instant};

use jaco_e2e::{Fleet, Outcome, times};
use jaco_harness::{Stack, Timeout, until};
use serde_json::json;

use super::{FLAKY_PAGE, FLAKY_WEB, WEB, deploy, lacks, run_in, start_load, webhook::Webhook};
use crate::restores::text;

fn write_services(release: usize, failures: u8) -> String {
    let environment = format!("{{FAILURES: {failures}, RELEASE: {release}}}");
    format!(
        "  web: {{{FLAKY_WEB}, environment: {environment}, deploy: {{replicas: 2}}}}\n{FLAKY_PAGE}"
    )
}

fn release(
    fleet: &Fleet,
    stack: &Stack,
    number: usize,
    failures: u8,
) -> Outcome<(Option<i32>, String)> {
    stack.put("compose.yml", format!("services:\n{}", write_services(number, failures)))?;
    run_in(fleet, stack, "jaco up -d")
}

fn expect_success((code, output): (Option<i32>, String)) {
    assert_eq!(code, Some(0), "{output}");
}

pub(crate) fn a_release_that_answers_errors_is_rolled_back(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let stack = deploy(fleet, "shop", "", &write_services(0, 2))?;
    let load = start_load(fleet, "shop")?;

    let good = times(2, 20);
    for number in 1..=good {
        expect_success(release(fleet, &stack, number, 2)?);
    }
    fleet.record("good releases", good);

    let (code, output) = release(fleet, &stack, 0, 100)?;
    fleet.record("bad release", &output);
    assert!(code == Some(1) && output.contains("the new replicas have failed"), "{output}");
    fleet.wait_active(0, "shop")?;
    let running = fleet.cli(0).run(&["exec", "shop/web", "--", "sh", "-c", "echo $RELEASE"])?;
    assert_eq!(running.stdout.trim(), good.to_string());
    drop(load);

    // Without clients, the check of a route takes their place.
    stack.edit("jaco.yaml", "tls: off", "tls: off, check: {path: /cgi-bin/page, interval: 2s}")?;
    expect_success(release(fleet, &stack, 1, 0)?);
    assert_eq!(release(fleet, &stack, 2, 100)?.0, Some(1));
    fleet.wait_active(0, "shop")?;

    // A renamed service is compared with the one whose route it takes over.
    stack.edit("jaco.yaml", "service: web", "service: www")?;
    stack.edit("compose.yml", "  web:", "  www:")?;
    let (code, output) = run_in(fleet, &stack, "jaco up -d")?;
    assert!(code == Some(1) && output.contains("www: the new replicas have failed"), "{output}");
    fleet.wait_active(0, "shop")?;
    stack.edit("jaco.yaml", "service: www", "service: web")?;

    stack.edit(
        "jaco.yaml",
        "routes:",
        "services: [{name: web, watch_requests: false}]\nroutes:",
    )?;
    expect_success(release(fleet, &stack, 3, 100)?);
    until(Timeout::LONG, "the failed check", || {
        let problems = fleet.cli(0).json(&["problems"]).map_err(|error| error.to_string())?;
        let is_listed = text(&problems[0], "title") == "shop.example.com fails its check";
        is_listed.then_some(()).ok_or(problems.to_string())
    })?;
    Ok(())
}

pub(crate) fn ordinary_work_sends_no_alarm(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "python3") {
        return Ok(());
    }
    fleet.form()?;
    let webhook = Webhook::add(fleet)?;

    let shop = deploy(fleet, "shop", "", &write_services(0, 2))?;
    let jaco = "services: [{name: report, schedule: '* * * * *'}]\nvolumes: {data: {copy: 30s, backup: '*/5 * * * *'}}";
    let services = format!(
        "  web: {{{WEB}, volumes: ['data:/www']}}\n  report: {{image: 'busybox:rig', command: [echo]}}\nvolumes: {{data: {{}}}}"
    );
    let blog = deploy(fleet, "blog", jaco, &services)?;
    let _load = start_load(fleet, "shop")?;

    let began = Instant::now();
    let mut round = 0;
    while began.elapsed() < Duration::from_secs(times(120, 3_600) as u64) {
        round += 1;
        let node = format!("node{}", round % 3 + 1);
        expect_success(release(fleet, &shop, round, 2)?);
        for (stack, line) in [
            (&shop, "jaco up -d --preview pr"),
            (&blog, "jaco restart blog/web --wait=120s"),
            (&blog, "jaco volume backup blog/data --wait"),
            (&blog, &format!("jaco node drain {node} --move-data --wait=180s")),
            (&blog, &format!("jaco node uncordon {node}")),
            (&blog, "jaco cluster transfer-leader"),
            (&shop, "jaco delete shop-pr --wait=60s"),
        ] {
            expect_success(run_in(fleet, stack, line)?);
        }
    }

    fleet.record("work", format!("{round} rounds in {:.0?}", began.elapsed()));
    fleet.record("record", fleet.cli(0).run(&["problems", "--since", "2h"])?.stdout);
    assert_eq!(webhook.list_messages(), [""; 0]);
    assert_eq!(fleet.cli(0).json(&["problems"])?, json!([]));
    Ok(())
}
