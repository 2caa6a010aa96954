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

/// After each start, `db` is healthy a little later. `app` ends whenever `db` does not answer. The replicas of `member` are
/// only healthy together, like those of a database cluster.
const COMPOSE: &str = r#"
x-base: &base {image: "busybox:rig", pull_policy: never, stop_grace_period: 1s}
services:
  db:
    <<: *base
    command: [sh, -c, "rm -f /tmp/index.html; sleep 5; echo up >/tmp/index.html; httpd -f -p 80 -h /tmp"]
    healthcheck: {test: "test -e /tmp/index.html", interval: 1s, retries: 30}
  app:
    <<: *base
    restart: always
    depends_on: {db: {condition: service_healthy}}
    command: [sh, -c, "while timeout 3 wget -q -O /dev/null http://db/; do sleep 1; done; exit 1"]
    healthcheck: {test: "wget -q -O /dev/null http://db/", interval: 1s}
  member:
    <<: *base
    deploy: {replicas: 3}
    command: [sh, -c, "echo up >/tmp/index.html; httpd -f -p 80 -h /tmp"]
    healthcheck:
      test: "for n in 1 2 3; do wget -q -O /dev/null http://$$n.member/ || exit 1; done"
      interval: 1s
      timeout: 5s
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
    let is_back = Instant::now();
    fleet.wait_replicas(2, Timeout::SHORT, "the service to work again", |rows| {
        rows.len() == REPLICAS && rows.iter().all(|row| row.health == "healthy")
    })?;
    fleet.record(
        "the database is back",
        format!("its service works {:.1?} later", is_back.elapsed()),
    );
    Ok(())
}
