//! Maintains, restarts and freezes the hosts of a busy PostgreSQL server that has `failover`.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome, times};
use jaco_harness::{ApplicationImage, Timeout, until};

use super::{
    failover::{
        AFTER, PaymentLoad, SCHEMA, boot, parse_payments, pull_plug, remove_diverged_copies,
        start_engine, wait_for_fresh_copy, wait_for_row,
    },
    postgres::render_postgres,
    project::{Project, render_script_service},
    testbed::Testbed,
};

/// The number of threads that keep the CPUs busy.
const BUSY_THREADS: usize = 12;

#[derive(Debug, Clone, Copy)]
enum Work {
    Drain,
    Shutdown,
    Upgrade,
    DockerRestart,
}

/// Applies a database whose copy is always some seconds behind.
fn apply_bank(testbed: &Testbed<'_>, after: Duration) -> Outcome<Project> {
    testbed.fleet.cluster().rig().load_applications(&[ApplicationImage::Postgres])?;
    let project =
        testbed.write_project("bank", &(render_postgres("data") + "volumes: {data: {}}\n"))?;
    let data = format!("{{copy: 8s, failover: {{after: {after:?}, max_loss: 5m}}}}");
    project.put("jaco.yaml", format!("deployment: bank\nvolumes: {{data: {data}}}"))?;

    project.apply(&testbed.laptop)?;
    testbed.connect_database(&project)?.query(SCHEMA)?;
    Ok(project)
}

/// Gives the daemons a `systemctl` that reports a shutdown while the returned file exists.
fn install_systemctl(fleet: &mut Fleet) -> Outcome<PathBuf> {
    let directory = fleet.scratch()?;
    let flag = directory.join("stopping");
    let script = format!("#!/bin/sh\nif [ -e {} ]; then echo stopping; fi\n", flag.display());
    fs::write(directory.join("systemctl"), script)?;
    fs::set_permissions(directory.join("systemctl"), fs::Permissions::from_mode(0o755))?;

    let path = PathBuf::from(format!("{}:{}", directory.display(), std::env::var("PATH")?));
    for host in 0..3 {
        fleet.cluster_mut().node_mut(host).set_program_path(Some(&path));
        fleet.cluster_mut().node_mut(host).restart()?;
        fleet.cluster().wait_ready(Timeout::LONG)?;
    }
    Ok(flag)
}

pub(crate) fn planned_work_loses_no_write(fleet: &mut Fleet) -> Outcome {
    let mut testbed = Testbed::form(fleet)?;
    let shutdown_flag = install_systemctl(testbed.fleet)?;
    let project = apply_bank(&testbed, AFTER)?;

    let kinds = [Work::Drain, Work::Shutdown, Work::Upgrade, Work::DockerRestart];
    for (round, work) in kinds.into_iter().cycle().take(times(4, 20)).enumerate() {
        let is_long = (round / kinds.len()).is_multiple_of(2);
        testbed.connect_database(&project)?;
        wait_for_fresh_copy(testbed.fleet, "bank/data")?;
        let (source, server) = project.locate("db")?;
        let load = PaymentLoad::start(testbed.fleet, (source, &server), "orders")?;
        load.wait_for_more(20)?;

        carry_out(&mut testbed, work, is_long, (source, &shutdown_flag))?;
        if let Work::Upgrade = work {
            project.assert_untouched("db", &server)?;
        }
        remove_diverged_copies(testbed.fleet)?;

        let acknowledged = load.list_acknowledged()?;
        let database = testbed.connect_database(&project)?;
        let lost = &acknowledged - &parse_payments(&database.query("select id from ledger")?);
        assert!(lost.is_empty(), "{work:?} has lost {} payments", lost.len());
        let has_moved = project.locate("db")?.0 != source;
        let result =
            format!("{} payments, none lost; failed over: {has_moved}", acknowledged.len());
        testbed
            .fleet
            .record(&format!("{work:?}, {}", if is_long { "long" } else { "short" }), result);
    }
    testbed.connect_database(&project)?.check_integrity()
}

fn carry_out(
    testbed: &mut Testbed<'_>,
    work: Work,
    is_long: bool,
    (host, flag): (usize, &PathBuf),
) -> Outcome {
    let fleet = &mut *testbed.fleet;
    let witness = (host + 1) % 3;
    let node = format!("node{}", host + 1);
    let stay_away = |fleet: &Fleet| {
        if !is_long {
            return Ok(());
        }
        let is_open = |transfer: &&serde_json::Value| {
            transfer["kind"] == "failover" && transfer["phase"] == "retiring"
        };
        let failover = wait_for_row(fleet, witness, &["volume", "transfers"], is_open)?;
        assert!(failover["reason"].to_string().contains("no writes are lost"), "{failover}");
        Outcome::Ok(())
    };

    match work {
        Work::Drain | Work::Shutdown => {
            if let Work::Drain = work {
                fleet.cli(witness).run(&["node", "drain", &node, "--force"])?;
            }
            fs::write(flag, "")?;
            fleet.cluster_mut().node_mut(host).stop()?;
            fs::remove_file(flag)?;
            fleet.cluster_mut().rig_mut().host_mut(host).stop_engine()?;

            stay_away(fleet)?;
            boot(fleet, host)?;
            fleet.cli(witness).run(&["node", "uncordon", &node])?;
        }
        Work::Upgrade => {
            fleet.cluster_mut().node_mut(host).stop()?;
            let back_at = Instant::now() + if is_long { AFTER * 3 } else { Duration::ZERO };
            until(Timeout::LONG, "the time of a failover to pass", || {
                if Instant::now() >= back_at { Ok(()) } else { Err(String::new()) }
            })?;
            fleet.cluster_mut().node_mut(host).start()?;
        }
        Work::DockerRestart => {
            fleet.cluster_mut().rig_mut().host_mut(host).stop_engine()?;
            stay_away(fleet)?;
            start_engine(fleet, host)?;
        }
    }
    Ok(())
}

pub(crate) fn the_loss_of_the_leader_restarts_no_database(fleet: &mut Fleet) -> Outcome {
    let testbed = Testbed::form(fleet)?;
    let project = apply_bank(&testbed, Duration::from_secs(20))?;
    wait_for_fresh_copy(testbed.fleet, "bank/data")?;
    let (source, server) = project.locate("db")?;
    let load = PaymentLoad::start(testbed.fleet, (source, &server), "orders")?;

    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..times(2, BUSY_THREADS) {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let result = (0..times(2, 20)).try_for_each(|_| lose_leader(testbed.fleet, source));
        is_over.store(true, Ordering::Relaxed);
        result
    })?;

    project.assert_untouched("db", &server)?;
    load.wait_for_more(1)
}

/// Cuts off and kills a leader that does not have the database.
fn lose_leader(fleet: &mut Fleet, source: usize) -> Outcome {
    let mut leader = fleet.cluster().leader(&[0, 1, 2])?;
    while leader == source {
        // A daemon that stops lets another node lead.
        fleet.cluster_mut().node_mut(source).restart()?;
        fleet.cluster().wait_ready(Timeout::LONG)?;
        leader = fleet.cluster().leader(&[0, 1, 2])?;
    }

    fleet.cluster().rig().host(leader).cut()?;
    fleet.cluster_mut().node_mut(leader).kill()?;
    let name = format!("node{}", leader + 1);
    let witness = 3 - leader - source;
    fleet.cluster().leader(&[source, witness])?;
    wait_for_row(fleet, witness, &["node", "list"], |row| {
        row["name"] == *name && row["status"] == "down"
    })?;

    fleet.cluster().rig().host(leader).heal()?;
    fleet.cluster_mut().node_mut(leader).start()?;
    Ok(fleet.cluster().wait_ready(Timeout::LONG).map(drop)?)
}

pub(crate) fn a_frozen_daemon_leaves_no_second_writer(fleet: &mut Fleet) -> Outcome {
    let testbed = Testbed::form(fleet)?;
    let project = apply_bank(&testbed, AFTER)?;
    wait_for_fresh_copy(testbed.fleet, "bank/data")?;
    let (source, server) = project.locate("db")?;
    let load = PaymentLoad::start(testbed.fleet, (source, &server), "orders")?;

    testbed.fleet.cluster_mut().node_mut(source).freeze_until_watchdog()?;
    assert_eq!(project.list_running("db")?.len(), 0, "one still runs, or one has started too soon");

    let database = testbed.connect_database(&project)?;
    let started: f64 =
        database.query("select extract(epoch from pg_postmaster_start_time())")?.parse()?;
    let last = *load.list_acknowledged()?.last().ok_or("no load")?;
    let gap =
        Duration::from_secs_f64(started).checked_sub(last).ok_or("both have accepted writes")?;
    testbed.fleet.record("between the writers", format!("{gap:.1?}"));
    Ok(())
}

pub(crate) fn a_host_that_boots_alone_serves_its_site(fleet: &mut Fleet) -> Outcome {
    let testbed = Testbed::form(fleet)?;
    let script = "[ -e /data/index.html ] || hostname >/data/index.html; exec httpd -f -h /data";
    let compose =
        render_script_service("wiki", script, &["pages:/data"]) + "volumes: {pages: {}}\n";
    let project = testbed.write_project("wiki", &compose)?;
    project.put(
        "jaco.yaml",
        "deployment: wiki\nroutes: [{domain: wiki.test, service: wiki, port: 80, tls: off}]",
    )?;
    project.apply(&testbed.laptop)?;
    let (host, _) = project.locate("wiki")?;
    let page = project.read("wiki", "/data/index.html")?;

    let fleet = testbed.fleet;
    for host in 0..3 {
        pull_plug(fleet, host)?;
    }
    boot(fleet, host)?;

    let found = until(Timeout::LONG, "the site", || {
        let host = fleet.cluster().rig().host(host);
        host.http_get_of("wiki.test", "http://127.0.0.1:80/").map_err(|error| error.to_string())
    })?;
    assert_eq!(found.trim(), page);

    for other in (0..3).filter(|other| *other != host) {
        boot(fleet, other)?;
    }
    let resumed = project.find_container("wiki")?;
    (0..3).try_for_each(|host| fleet.cluster().rig().host(host).heal())?;
    fleet.cluster().wait_ready(Timeout::LONG)?;
    project.assert_untouched("wiki", &resumed)
}
