//! Takes the host of a busy PostgreSQL server away, by power loss and by partition.

use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use jaco_e2e::{Fleet, Outcome, times};
use jaco_harness::{ApplicationImage, Container, Process, Timeout, until};
use serde_json::Value;

use super::{
    postgres::{DATA_DIRECTORY, render_postgres},
    project::Project,
    testbed::Testbed,
};
use crate::restores::text;

pub(super) const AFTER: Duration = Duration::from_secs(5);
/// `pay()` moves money, and returns the time in microseconds, which is its key in the ledger.
pub(super) const SCHEMA: &str = "create extension amcheck;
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

pub(super) fn wait_for_row(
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

pub(in crate::fleet) fn pull_plug(fleet: &mut Fleet, host: usize) -> Outcome {
    fleet.cluster().rig().host(host).cut()?;
    fleet.cluster_mut().node_mut(host).kill()?;
    fleet.cluster_mut().rig_mut().host_mut(host).power_off()?;
    Ok(fleet.cluster().rig().host(host).cut()?)
}

pub(super) fn start_engine(fleet: &mut Fleet, host: usize) -> Outcome {
    let host = fleet.cluster_mut().rig_mut().host_mut(host);
    Ok(host.start_engine().and_then(|()| host.wait_for_engine())?)
}

/// Starts the engine and the daemon of a host.
pub(in crate::fleet) fn boot(fleet: &mut Fleet, host: usize) -> Outcome {
    start_engine(fleet, host)?;
    Ok(fleet.cluster_mut().node_mut(host).start()?)
}

/// Waits until a volume has a standing copy that was taken from now on.
pub(super) fn wait_for_fresh_copy(fleet: &Fleet, id: &str) -> Outcome {
    let now = SystemTime::now();
    let is_fresh = |copy: &&Value| {
        let taken_at =
            copy["taken_at"].as_str().and_then(|time| humantime::parse_rfc3339(time).ok());
        copy["role"] == "standing"
            && copy["volumes"].to_string().contains(id)
            && taken_at > Some(now)
    };
    wait_for_row(fleet, 0, &["volume", "copies"], is_fresh).map(drop)
}

/// Waits until all hosts are back, and removes what they have kept of failed-over volumes.
pub(super) fn remove_diverged_copies(fleet: &Fleet) -> Outcome {
    fleet.cluster().wait_ready(Timeout::LONG)?;
    fleet.cluster().node(0).wait_for(
        Timeout::LONG,
        "the end of the failovers",
        &["volume", "transfers"],
        |rows| {
            rows.as_array().into_iter().flatten().all(|transfer| transfer["phase"] != "retiring")
        },
    )?;

    let copies = fleet.cli(0).json(&["volume", "copies"])?;
    for copy in copies.as_array().into_iter().flatten().filter(|copy| copy["role"] == "diverged") {
        fleet.cli(0).run(&["volume", "remove", &text(copy, "id")])?;
    }
    Ok(())
}

/// Returns the keys of the payments in the output of `psql`.
pub(super) fn parse_payments(lines: &str) -> BTreeSet<Duration> {
    lines.lines().filter_map(|id| id.parse().ok().map(Duration::from_micros)).collect()
}

/// A client in the server's own container, which shares its side of a partition.
pub(super) struct PaymentLoad {
    pub(super) client: Process,
}

impl PaymentLoad {
    /// Starts the client, and waits for its first payment.
    pub(super) fn start(
        fleet: &Fleet,
        (host, server): (usize, &Container),
        user: &str,
    ) -> Outcome<Self> {
        let log = fleet.scratch()?.join(format!("payments-{}", UNIX_EPOCH.elapsed()?.as_micros()));
        let script = format!(r"printf 'select pay() \\watch 0.01' | psql -U {user} -qAt");
        let start = || {
            let mut command =
                fleet.engine(host).command(&["exec", &server.id, "sh", "-c", &script]);
            Process::start(&mut command, &log)
        };

        let mut load = Self { client: start()? };
        until(Timeout::NORMAL, "the first write of the load", || {
            // The engine refuses a command while the container is paused for a copy.
            if !load.client.alive() {
                load.client = start().map_err(|error| error.to_string())?;
            }
            let payments = load.list_acknowledged().map_err(|error| error.to_string())?;
            if payments.is_empty() { Err(load.client.tail(5)) } else { Ok(()) }
        })?;
        Ok(load)
    }

    pub(super) fn list_acknowledged(&self) -> Outcome<BTreeSet<Duration>> {
        // The last line may be incomplete.
        let output = fs::read_to_string(self.client.log())?;
        Ok(parse_payments(output.rsplit_once('\n').map_or("", |(lines, _)| lines)))
    }

    /// Waits until this many more payments are acknowledged.
    pub(super) fn wait_for_more(&self, count: usize) -> Outcome {
        let wanted = self.list_acknowledged()?.len() + count;
        Ok(until(Timeout::NORMAL, "more payments", || {
            let payments = self.list_acknowledged().map_err(|error| error.to_string())?;
            if payments.len() >= wanted { Ok(()) } else { Err(self.client.tail(5)) }
        })?)
    }
}

fn lose_host(testbed: &mut Testbed<'_>, project: &Project, is_power_loss: bool) -> Outcome {
    let fleet = &mut *testbed.fleet;
    let (source, server) = project.locate("db")?;
    let witness = (source + 1) % 3;
    let mut load = PaymentLoad::start(fleet, (source, &server), "orders")?;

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
    if is_power_loss {
        pull_plug(fleet, source)?;
    } else {
        fleet.cluster().rig().host(source).cut()?;
    }
    let query =
        |sql: &str| client.run(&["psql", "host=db user=orders connect_timeout=2", "-qAtc", sql]);
    until(Timeout::LONG, "a write", || query("select pay()").map_err(|error| error.to_string()))?;
    let outage = began.elapsed();
    assert!(!load.client.alive() && outage < AFTER + Duration::from_secs(15), "{outage:?}");

    let acknowledged = load.list_acknowledged()?;
    let lost = &acknowledged - &parse_payments(&query("select id from ledger")?);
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
        boot(fleet, source)?;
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
