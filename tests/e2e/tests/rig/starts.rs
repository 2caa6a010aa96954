//! Tests when containers start: jobs once for each version, and services after what they need.

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{ContainerEvent, EventKind, Timeline, Timeout};

use crate::stacks::named;

const JOBS: &str = r#"
x-base: &base {image: "busybox:rig", pull_policy: never, stop_grace_period: 1s}
services:
  migrate:
    <<: *base
    command: [sh, -c, "echo first"]
  web:
    <<: *base
    environment: {VERSION: first}
    depends_on: {migrate: {condition: service_completed_successfully}}
    command: [sleep, "86400"]
"#;

/// Fails after more time than a service needs to run for its earlier failures to be forgotten.
const FAILS: &str = "echo no such table; sleep 11; exit 7";

pub(crate) fn jobs_run_once_for_each_version_and_never_two_at_once(bench: &mut Bench) -> Outcome {
    let timeline = Timeline::start(&[bench.engine()], "jaco.service", &bench.scratch()?)?;
    bench.cluster()?;
    let stack = bench.stack(&named("jobs"), JOBS)?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let web = bench.container("web")?.id;

    stack.edit("compose.yml", "echo first", FAILS)?;
    stack.edit("compose.yml", "VERSION: first", "VERSION: second")?;
    let failed = bench.cli().try_run(&["apply", &stack.manifest(), "--wait=60s"])?;
    assert!(failed.code != 0 && failed.stderr.contains("code 7: no such table"), "{failed:?}");
    bench.wait_active("jobs")?;
    assert_eq!(bench.container("web")?.id, web, "the old version serves");
    assert_eq!(of(&timeline.events()?, "migrate", EventKind::Started).len(), 2);

    stack.edit("compose.yml", FAILS, "sleep 60")?;
    bench.cli().run(&["apply", &stack.manifest()])?;
    let runs = "the migration to run";
    bench.wait_replica(Timeout::NORMAL, "jobs.migrate.1", runs, |r| r["state"] == "running")?;
    stack.edit("compose.yml", "sleep 60", "echo last")?;
    bench.cli().run(&["apply", &stack.manifest(), "--allow=job-interrupted", "--wait=60s"])?;
    let happened = timeline.events()?;
    let starts = of(&happened, "migrate", EventKind::Started);
    let ends = of(&happened, "migrate", EventKind::Ended);
    assert_eq!((starts.len(), ends.len()), (4, 4), "{happened:?}");
    let alone = starts.iter().skip(1).zip(&ends).all(|(start, end)| start > end);
    assert!(alone, "each starts after the end of the former one: {happened:?}");

    bench.cli().run(&["rollback", "jobs", "--to", "1", "--wait=60s"])?;
    let variables = bench.container("web")?.run(&["cat", "/proc/1/environ"])?;
    assert!(variables.contains("VERSION=first"), "{variables}");
    let starts = of(&timeline.events()?, "migrate", EventKind::Started);
    assert_eq!(starts.len(), 4, "a rollback runs no job again");
    Ok(())
}

/// `web` starts late. `app` ends whenever it does not answer.
const CHAIN: &str = r#"
x-base: &base {image: "busybox:rig", pull_policy: never, stop_grace_period: 1s}
services:
  web:
    <<: *base
    command: [sh, -c, "rm -f /tmp/index.html; sleep 2; echo up >/tmp/index.html; httpd -f -p 80 -h /tmp"]
    healthcheck: {test: "test -e /tmp/index.html", interval: 1s, retries: 30}
  app:
    <<: *base
    restart: always
    depends_on: {web: {condition: service_healthy}}
    command: [sh, -c, "while timeout 3 wget -q -O /dev/null http://web/; do sleep 1; done; exit 1"]
"#;

pub(crate) fn a_service_comes_back_with_what_it_needs(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let stack = bench.stack(&named("chain"), CHAIN)?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;

    bench.cli().run(&["scale", "chain/web=0"])?;
    // By then, its next attempt is 16 seconds away.
    bench.wait_replica(Timeout::LONG, "chain.app.1", "four restarts", |app| {
        app["restarts"].as_u64().is_some_and(|restarts| restarts >= 4) && app["state"] == "failed"
    })?;
    bench.cli().run(&["scale", "chain/web=1"])?;
    let runs = "the service to run again";
    let app =
        bench.wait_replica(Timeout::SHORT, "chain.app.1", runs, |app| app["state"] == "running")?;

    bench.node_mut().kill()?;
    bench.host_mut().power_off()?;
    bench.host_mut().start_engine()?;
    bench.host().wait_for_engine()?;
    let timeline = Timeline::start(&[bench.engine()], "jaco.service", &bench.scratch()?)?;
    bench.node_mut().start()?;
    let restarts = app["restarts"].as_u64();
    bench.wait_replica(Timeout::LONG, "chain.app.1", "a start after the outage", |app| {
        app["restarts"].as_u64() > restarts && app["state"] == "running"
    })?;
    let happened = timeline.events()?;
    let first = |service, kind| of(&happened, service, kind).first().copied();
    let healthy = first("web", EventKind::Healthy);
    let started = first("app", EventKind::Started);
    assert!(healthy.is_some() && healthy < started, "it has not waited: {happened:?}");
    Ok(())
}

/// Returns the times of the events of one kind for a service.
pub(crate) fn of(all: &[ContainerEvent], service: &str, kind: EventKind) -> Vec<u64> {
    let is_of = |event: &&ContainerEvent| {
        event.kind == kind && event.attributes.get("jaco.service").is_some_and(|s| s == service)
    };
    all.iter().filter(is_of).map(|event| event.at).collect()
}
