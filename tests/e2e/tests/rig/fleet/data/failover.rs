//! Takes the host of a busy PostgreSQL server away, by power loss and by partition.

use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, Instant, UNIX_EPOCH},
};

use jaco_e2e::{Fleet, Outcome, times};
use jaco_harness::{ApplicationImage, Process, Timeout, until};
use serde_json::Value;

use super::{
    postgres::{DATA_DIRECTORY, render_postgres},
    project::Project,
    testbed::Testbed,
};
use crate::restores::text;

const AFTER: Duration = Duration::from_secs(5);
/// `pay()` moves money, and returns the time in microseconds, which is its key in the ledger.
const SCHEMA: &str = "create extension amcheck;
    create table accounts (id int primary key, balance int, note text);
    insert into accounts select generate_series(0, 20000), 0, repeat('x', 200);
    create table ledger (id bigint primary key, payer int, payee int);
    create function pay(a int = random() * 20000, b int = random() * 20000) returns bigint language sql as '
        update accounts set balance = balance - 1 where id = a; update accounts set balance = balance + 1 where id = b;
        insert into ledger values (extract(epoch from clock_timestamp()) * 1e6, a, b) returning id'";

pub(crate) fn postgres_fails_over_under_load(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&[ApplicationImage::Postgres])?;
    let mut testbed = Testbed::form(fleet)?;
    let client = format!(
        "  client: {{image: 'postgres:15', entrypoint: sleep 1d, stop_signal: SIGKILL, tmpfs: {DATA_DIRECTORY}, deploy: {{mode: global}}}}\n"
    );
    let project = testbed.write_project(
        "bank",
        &format!(
            "{}    restart: always\n{client}volumes: {{data: {{}}}}\n",
            render_postgres("data")
        ),
    )?;
    project.put("jaco.yaml", format!("deployment: bank\nvolumes: {{data: {{copy: 3s, failover: {{after: {AFTER:?}, max_loss: 1m}}}}}}"))?;
    project.apply(&testbed.laptop)?;
    testbed.connect_database(&project)?.query(SCHEMA)?;
    (0..times(2, 20)).try_for_each(|round| lose_host(&mut testbed, &project, round % 2 == 0))
}

fn wait_for_row(
    fleet: &Fleet,
    host: usize,
    command: &[&str],
    is_expected: impl Fn(&&Value) -> bool,
) -> Outcome<Value> {
    Ok(until(Timeout::LONG, &command.join(" "), || {
        let rows = fleet.cli(host).json(command).map_err(|error| error.to_string())?;
        rows.as_array().into_iter().flatten().rfind(&is_expected).cloned().ok_or(rows.to_string())
    })?)
}

fn lose_host(testbed: &mut Testbed<'_>, project: &Project, is_power_loss: bool) -> Outcome {
    let fleet = &mut *testbed.fleet;
    let (source, server) = project.locate("db")?;
    let witness = (source + 1) % 3;
    let log = fleet.scratch()?.join(&server.id);
    // This client shares the server's side of the partition.
    let script = r"printf 'select pay() \\watch 0.01' | psql -U orders -qAt";
    let start_load = || {
        let mut command = fleet.engine(source).command(&["exec", &server.id, "sh", "-c", script]);
        Process::start(&mut command, &log)
    };
    let mut load = start_load()?;
    until(Timeout::NORMAL, "the first write of the load", || {
        // The engine refuses a command while the container is paused for a copy.
        if !load.alive() {
            load = start_load().map_err(|error| error.to_string())?;
        }
        let output = fs::read_to_string(&log).map_err(|error| error.to_string())?;
        if output.lines().any(|id| id.parse::<u64>().is_ok()) { Ok(()) } else { Err(output) }
    })?;

    let mut taken = Value::Null;
    for _ in 0..3 {
        taken = wait_for_row(fleet, witness, &["volume", "copies"], |copy| {
            copy["role"] == "standing" && copy["taken_at"] != taken
        })?["taken_at"]
            .take();
    }
    let client = project
        .list_running("client")?
        .into_iter()
        .find(|(host, _)| *host == witness)
        .ok_or("no client")?
        .1;

    let began = Instant::now();
    let since = format!("--since={}", UNIX_EPOCH.elapsed()?.as_secs());
    fleet.cluster().rig().host(source).cut()?;
    if is_power_loss {
        fleet.cluster_mut().node_mut(source).kill()?;
        fleet.cluster_mut().rig_mut().host_mut(source).power_off()?;
        fleet.cluster().rig().host(source).cut()?;
    }
    let query =
        |sql: &str| client.run(&["psql", "host=db user=orders connect_timeout=2", "-qAtc", sql]);
    until(Timeout::LONG, "a write", || query("select pay()").map_err(|error| error.to_string()))?;
    let outage = began.elapsed();
    assert!(!load.alive() && outage < AFTER + Duration::from_secs(15), "{outage:?}");

    let parse = |lines: String| {
        BTreeSet::from_iter(
            lines.lines().filter_map(|id| id.parse().ok().map(Duration::from_micros)),
        )
    };
    let acknowledged = parse(fs::read_to_string(log)?);
    let lost = &acknowledged - &parse(query("select id from ledger")?);
    let last = *acknowledged.last().ok_or("no load")?;
    let started = Duration::from_secs_f64(
        query("select extract(epoch from pg_postmaster_start_time())")?.parse()?,
    );
    assert!(
        last < started && lost.len() < acknowledged.len(),
        "both servers have accepted writes, or the copy has none"
    );
    assert!(query(super::banks::INVARIANT)?.parse::<i64>()? > 0);

    let failover = wait_for_row(fleet, witness, &["volume", "transfers"], |transfer| {
        transfer["kind"] == "failover"
    })?;
    let report = text(&failover, "reason");
    let first_lost = *lost.first().unwrap_or(&last);
    let words: Vec<_> = report.split(' ').collect();
    assert!(
        humantime::parse_rfc3339(words[4].trim_end_matches(':'))? <= UNIX_EPOCH + first_lost,
        "{report}"
    );
    assert!(last - first_lost <= humantime::parse_duration(words[7])?, "{report}");
    wait_for_row(fleet, witness, &["get", "replicas"], |replica| {
        replica.to_string().contains(&report)
    })?;
    fleet.record(
        if is_power_loss { "power loss" } else { "partition" },
        format!(
            "serves after {outage:.1?}; {:.1?} between the writers; lost {:.1?}, reported {}",
            started - last,
            last - first_lost,
            words[7]
        ),
    );

    if is_power_loss {
        let host = fleet.cluster_mut().rig_mut().host_mut(source);
        host.start_engine().and_then(|()| host.wait_for_engine())?;
        fleet.cluster_mut().node_mut(source).start()?;
    }
    fleet.cluster().rig().host(source).heal()?;
    wait_for_row(fleet, witness, &["volume", "copies"], |copy| {
        copy["id"] == failover["id"] && copy["role"] == "diverged"
    })?;
    let restarts = fleet.engine(source).docker(&[
        "events",
        &since,
        "--until=0s",
        "--filter=event=start",
        "--filter=label=jaco.service=db",
    ])?;
    assert_eq!(restarts, "", "the old server has started again");
    fleet.cluster().wait_ready(Timeout::LONG)?;
    fleet.cli(witness).run(&["volume", "remove", &text(&failover, "id")])?;
    Ok(client
        .run(&["pg_amcheck", "-h", "db", "-U", "orders", "--heapallindexed", "orders"])
        .map(drop)?)
}
