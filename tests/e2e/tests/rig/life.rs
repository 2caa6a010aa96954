//! Tests that a project behaves as with Docker Compose: data is kept, failed containers restart, completed
//! ones stay, and services stop in order.

use std::collections::BTreeSet;

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{ContainerEvent, EventKind, Stack, Timeline, Timeout, lowest};
use serde_json::Value;

use crate::stacks::{QUIET, named, shell};

/// `slow` needs more time than a rollout step has. `db` starts late, and `app` ends whenever `db` does not respond.
const COMPOSE: &str = r#"
x-quiet: &quiet
  image: busybox:rig
  pull_policy: never
  stop_grace_period: 3s
  environment: {V: "1"}
  command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait $$!"]
services:
  data: {<<: *quiet, image: "volume:rig", volumes: [/unnamed]}
  seed: {<<: *quiet, restart: "no", environment: {}, command: [echo, seeded]}
  lock:
    <<: *quiet
    volumes: ["lock:/data"]
    logging: {options: {max-size: 5m}}
    command:
      - sh
      - -c
      - "mkdir /data/lock || exit 1; trap 'busybox rmdir /data/lock; exit 0' TERM; sleep 86400 & wait $$!"
  warned: {<<: *quiet, volumes: ["both:/both"], deploy: {update_config: {order: start-first}}}
  site:
    <<: *quiet
    volumes: ["./site:/site:ro"]
  slow:
    <<: *quiet
    command: [sh, -c, "trap 'exit 0' TERM; sleep 13 & wait $$!; echo >/tmp/ready; sleep 86400 & wait $$!"]
    healthcheck: {test: "test -e /tmp/ready", interval: 1s, retries: 2, start_period: 1m}
  unchecked:
    <<: *quiet
    healthcheck: {test: "curl -f http://localhost/", interval: 1s, retries: 2}
  db:
    <<: *quiet
    environment: {}
    # Beside the old replica, the client would meet the starting one only by chance.
    deploy: {update_config: {order: stop-first}}
    command: [sh, -c, "trap 'exit 0' TERM; sleep 5; echo db >/tmp/index.html; httpd -p 80 -h /tmp; sleep 86400 & wait $$!"]
  app:
    <<: *quiet
    environment: {}
    restart: always
    depends_on: [db]
    command: [sh, -c, "while wget -q -O /dev/null http://db/; do sleep 1; done; echo no database; exit 1"]
volumes: {lock: , both: }
"#;

pub(crate) fn a_project_lives_as_under_compose(bench: &mut Bench) -> Outcome {
    let engine = bench.engine();
    engine.docker(&["create", "--name", "made", "busybox:rig"])?;
    engine.docker(&["commit", "-c", "VOLUME /own", "made", "volume:rig"])?;
    engine.docker(&["rm", "made"])?;
    let timeline = Timeline::start(&[engine], "jaco.service", &bench.scratch()?)?;
    bench.cluster()?;
    bench.cli().run(&["cluster", "set", "rollout_step_timeout", "10s"])?;
    let stack = bench.stack(&named("life"), COMPOSE)?;
    std::fs::create_dir(stack.directory().join("site"))?;
    let applied = bench.cli().run(&["apply", &stack.manifest(), "--wait=90s"])?;
    let warning = "two containers of `warned` write to `/both` at once";
    assert!(applied.stderr.contains(warning), "{applied:?}");

    what_ended_and_what_cannot_be_checked_are_told(bench, &timeline)?;
    logs_have_a_limit(bench)?;
    an_update_keeps_data_and_serves(bench, &timeline, &stack)?;
    what_needs_a_database_comes_back(bench)?;
    dependants_stop_first(bench, &timeline)?;
    data_goes_only_when_that_is_asked_for(bench)
}

fn what_ended_and_what_cannot_be_checked_are_told(bench: &Bench, timeline: &Timeline) -> Outcome {
    let seed = bench.cli().json(&["get", "replica", "life.seed.1"])?;
    assert_eq!(seed["state"], "completed", "{seed}");
    let starts = of(&timeline.events()?, "seed", EventKind::Started).count();
    assert_eq!(starts, 1, "it runs once");
    let unchecked = bench.cli().json(&["get", "replica", "life.unchecked.1"])?;
    assert_eq!(unchecked["state"], "running", "{unchecked}");
    let reason = unchecked["reason"]["message"].as_str().unwrap_or_default();
    assert!(reason.contains("health check cannot run"), "{unchecked}");
    Ok(())
}

fn logs_have_a_limit(bench: &Bench) -> Outcome {
    let format = "{{json .HostConfig.LogConfig.Config}}";
    for (replica, limit) in [
        ("jaco.life.data.1", r#"{"max-file":"3","max-size":"10485760"}"#),
        ("jaco.life.lock.1", r#"{"max-size":"5m"}"#),
    ] {
        assert_eq!(bench.engine().docker(&["inspect", "--format", format, replica])?, limit);
    }
    Ok(())
}

fn an_update_keeps_data_and_serves(bench: &Bench, timeline: &Timeline, stack: &Stack) -> Outcome {
    inside(bench, "data", "echo kept >/unnamed/mark; echo kept >/own/mark")?;
    let site = bench.container("site")?;
    let before = timeline.events()?.len();
    stack.edit("compose.yml", "{V: \"1\"}", "{V: \"2\"}")?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=90s"])?;
    data_is_kept(bench)?;
    bench.cli().run(&["restart", "life/data", "--wait=60s"])?;
    data_is_kept(bench)?;
    let mut happened = timeline.events()?.split_off(before);
    happened.retain(|event| is_of(event, "site"));
    let served = lowest(&BTreeSet::from([site.id]), &happened, false);
    assert_eq!(served, 1, "a mount that is read-only stops nothing: {happened:?}");
    let locked = bench.cli().json(&["get", "replica", "life.lock.1"])?;
    assert_eq!(locked["restarts"], 0, "the old container had stopped: {locked}");
    Ok(())
}

fn what_needs_a_database_comes_back(bench: &Bench) -> Outcome {
    let restarts = |app: &Value| app["restarts"].as_u64().unwrap_or_default();
    let before = restarts(&bench.cli().json(&["get", "replica", "life.app.1"])?);
    bench.cli().run(&["restart", "life/db", "--wait=60s"])?;
    bench.wait_replica(
        Timeout::NORMAL,
        "life.app.1",
        "the client to come back by itself",
        |app| app["state"] == "running" && restarts(app) > before,
    )?;
    Ok(())
}

fn dependants_stop_first(bench: &Bench, timeline: &Timeline) -> Outcome {
    bench.cli().run(&["stop", "life", "--wait=60s"])?;
    let happened = timeline.events()?;
    let last = |service, kind| of(&happened, service, kind).last().unwrap_or_default();
    // The client ignores signals, so it uses its whole grace period.
    assert!(last("app", EventKind::Ended) < last("db", EventKind::Signalled), "{happened:?}");
    bench.cli().run(&["start", "life"])?;
    data_is_kept(bench)
}

fn data_goes_only_when_that_is_asked_for(bench: &mut Bench) -> Outcome {
    bench.cli().run(&["delete", "life", "--wait=60s"])?;
    assert_eq!(bench.engine().volumes()?.len(), 4, "two with a name and two without");
    let data = shell(QUIET, "").replace("  app:", "  data:").replace("busybox:rig", "volume:rig");
    let stack = bench.stack(&named("life"), &format!("{data}    volumes: [/unnamed]\n"))?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;
    data_is_kept(bench)?;
    bench.cli().run(&["delete", "life", "--volumes", "--wait=60s"])?;
    bench.wait_until_empty(true)
}

fn data_is_kept(bench: &Bench) -> Outcome {
    let marks = inside(bench, "data", "cat /unnamed/mark /own/mark")?;
    assert_eq!(marks, "kept\nkept");
    Ok(())
}

fn is_of(event: &ContainerEvent, service: &str) -> bool {
    event.attributes.get("jaco.service").is_some_and(|name| name == service)
}

/// Returns the times of the events of one kind for a service.
fn of(all: &[ContainerEvent], service: &str, kind: EventKind) -> impl Iterator<Item = u64> {
    all.iter().filter(move |h| h.kind == kind && is_of(h, service)).map(|h| h.at)
}

fn inside(bench: &Bench, service: &str, script: &str) -> Outcome<String> {
    let container = bench.container(service)?;
    Ok(bench.engine().docker(&["exec", &container.id, "sh", "-c", script])?)
}
