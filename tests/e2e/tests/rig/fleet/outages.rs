//! Tests that services come back after all hosts were without power, in order and with each other, and after their database
//! was away.

use std::time::{Duration, Instant};

use jaco_e2e::{Fleet, Outcome, Replica, times};
use jaco_harness::{EventKind, Host, Timeline, Timeout};

use crate::starts::of;

const JACO: &str = r"
deployment: cut
services:
  - { name: db, placement: hosts, hosts: [node2] }
  - { name: app, placement: hosts, hosts: [node1] }
  - { name: member, placement: hosts, hosts: [node1, node2, node3] }
";

/// The number of replicas.
const REPLICAS: usize = 5;
/// Maximum time until a failed service is started when its database is back. After a minute of failures, its next attempt
/// would be up to half a minute away.
const MAX_START_DELAY: Duration = Duration::from_secs(8);

/// After each start, `db` is healthy a little later. `app` ends whenever `db` does not answer. The replicas of `member` are
/// only healthy together, like those of a database cluster.
///
/// Each start of a health check takes much processor time. So a check that has passed before in this container pauses first.
const COMPOSE: &str = r#"
x-base: &base {image: "busybox:rig", pull_policy: never, stop_grace_period: 1s}
services:
  db:
    <<: *base
    command: [sh, -c, "rm -f /tmp/index.html; sleep 5; echo up >/tmp/index.html; httpd -f -p 80 -h /tmp"]
    healthcheck:
      test: "test ! -e /dev/shm/passed || sleep 10; test -e /tmp/index.html && touch /dev/shm/passed"
      interval: 1s
      retries: 30
  app:
    <<: *base
    restart: always
    depends_on: {db: {condition: service_healthy}}
    command: [sh, -c, "while timeout 3 wget -q -O /dev/null http://db/; do sleep 1; done; exit 1"]
    healthcheck:
      test: "test ! -e /dev/shm/passed || sleep 10; wget -q -O /dev/null http://db/ && touch /dev/shm/passed"
      interval: 1s
  member:
    <<: *base
    deploy: {replicas: 3}
    command: [sh, -c, "echo up >/tmp/index.html; httpd -f -p 80 -h /tmp"]
    healthcheck:
      test: |
        test ! -e /dev/shm/passed || sleep 10
        for n in 1 2 3; do timeout 5 wget -q -O /dev/null http://$$n.member/ || exit 1; done
        touch /dev/shm/passed
      interval: 1s
"#;

pub(crate) fn after_a_power_failure_services_start_in_order(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let stack = fleet.stack(JACO, COMPOSE)?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    for node in fleet.cluster_mut().nodes_mut() {
        node.kill()?;
    }
    for n in 0..3 {
        let host = fleet.cluster_mut().rig_mut().host_mut(n);
        host.power_off()?;
        host.start_engine()?;
    }
    fleet.cluster().rig().hosts().iter().try_for_each(Host::wait_for_engine)?;
    let timeline = Timeline::start(&fleet.engines(), "jaco.service", &fleet.scratch()?)?;
    fleet.cluster_mut().start()?;
    let times = fleet.cluster().until(Timeout::LONG, "all to run again", || {
        let happened = timeline.events().map_err(|error| error.to_string())?;
        let healthy = of(&happened, "db", EventKind::Healthy).first().copied();
        let started = of(&happened, "app", EventKind::Started).first().copied();
        let members = of(&happened, "member", EventKind::Healthy).len();
        healthy.zip(started).filter(|_| members >= 3).ok_or_else(|| format!("{happened:?}"))
    })?;
    assert!(times.0 < times.1, "the service on another host has not waited: {times:?}");
    fleet.wait_replicas(2, Timeout::NORMAL, "the cluster to know that", |rows| {
        let is_up = |row: &Replica| row.state == "running" && row.generation == 1;
        rows.len() == REPLICAS && rows.iter().all(is_up)
    })?;
    let starts = of(&timeline.events()?, "app", EventKind::Started).len();
    assert_eq!(starts, 1, "it connects to the other host at once");
    a_service_outlives_the_absence_of_its_database(fleet, &timeline)
}

fn a_service_outlives_the_absence_of_its_database(fleet: &Fleet, timeline: &Timeline) -> Outcome {
    let absence = Duration::from_secs(times(5, 60).try_into()?);
    let begun = Instant::now();
    fleet.cli(0).run(&["scale", "cut/db=0"])?;
    fleet.cluster().until(Timeout::LONG, "the service to fail, and the absence to end", || {
        let happened = timeline.events().map_err(|error| error.to_string())?;
        let has_failed = !of(&happened, "app", EventKind::Ended).is_empty();
        if has_failed && begun.elapsed() >= absence { Ok(()) } else { Err(format!("{happened:?}")) }
    })?;
    fleet.cli(0).run(&["scale", "cut/db=1", "--wait=60s"])?;
    fleet.wait_replicas(2, Timeout::LONG, "the service to work again", |rows| {
        rows.len() == REPLICAS && rows.iter().all(|row| row.health == "healthy")
    })?;
    // An attempt that began without the database must end first, and a busy engine needs seconds for that.
    let delay = fleet.cluster().until(Timeout::NORMAL, "the events of the last start", || {
        let happened = timeline.events().map_err(|error| error.to_string())?;
        let last = |service, kind| of(&happened, service, kind).last().copied().unwrap_or_default();
        let possible = last("db", EventKind::Healthy).max(last("app", EventKind::Ended));
        let delay = Duration::from_nanos(last("app", EventKind::Started).saturating_sub(possible));
        let is_complete = last("app", EventKind::Healthy) > last("app", EventKind::Ended);
        if is_complete { Ok(delay) } else { Err(format!("{happened:?}")) }
    })?;
    fleet.record("the database is back", format!("its service is started {delay:.1?} later"));
    assert!(delay < MAX_START_DELAY, "the service has waited for its next attempt");
    Ok(())
}
