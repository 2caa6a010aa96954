//! Takes hosts away from the example applications, which must come back without a person.

use std::time::{Duration, Instant};

use jaco_e2e::{Fleet, Outcome, is_long_run, times};
use jaco_harness::{ApplicationImage, Timeout, until};

use super::{
    failover::{
        PaymentLoad, SCHEMA, boot, parse_payments, pull_plug, remove_diverged_copies, start_engine,
        wait_for_fresh_copy, wait_for_row,
    },
    journey::{copy_example, copy_stack},
    postgres::Postgres,
    project::{Project, WAIT},
    testbed::Testbed,
};

const AFTER: Duration = Duration::from_secs(10);
const MAX_LOSS: Duration = Duration::from_secs(30);
/// The time after `after` within which the shop must take orders again.
const TAKEOVER_TIME: Duration = Duration::from_secs(15);
const SHOP_PORT: u16 = 18082;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Disaster {
    PulledPlug,
    DeadEngine,
    PulledPlugDuringDump,
}

pub(crate) fn the_shop_fails_over_with_its_cache(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
    let mut testbed = Testbed::form(fleet)?;
    let project = copy_example(testbed.fleet, "laptop", "orders")?;
    project.files.edit(".env", "8080", &SHOP_PORT.to_string())?;
    let jaco = format!(
        "deployment: orders\nfailover: {{after: {AFTER:?}, max_loss: {MAX_LOSS:?}}}\nvolumes:\n  \
         redis:/data: {{disposable: true}}\n  pgdata: {{backup: {{dump: 'sleep 600; echo rows'}}}}\n"
    );
    project.put("jaco.yaml", jaco)?;
    let cli = testbed.laptop.with_engine(&testbed.fleet.engine(2));
    project.apply_with(&cli, &["--build", "--wait=240s"])?;

    for disaster in [Disaster::PulledPlug, Disaster::DeadEngine, Disaster::PulledPlugDuringDump] {
        lose_shop_host(&mut testbed, &project, disaster)?;
    }
    Ok(())
}

fn lose_shop_host(testbed: &mut Testbed<'_>, project: &Project, disaster: Disaster) -> Outcome {
    let fleet = &mut *testbed.fleet;
    let (source, _) = project.locate("db")?;
    let witness = (source + 1) % 3;
    if project.locate("redis")?.0 != source {
        let node = format!("node{}", source + 1);
        fleet.cli(witness).run(&["volume", "move", "orders/redis.1:/data", "--to", &node, WAIT])?;
    }
    let place_order = |fleet: &Fleet| {
        let url = format!("http://127.0.0.1:{SHOP_PORT}/orders");
        until(Timeout::LONG, "an order", || {
            fleet
                .cluster()
                .rig()
                .host(witness)
                .http_post(&url, "")
                .map_err(|error| error.to_string())
        })
    };
    place_order(fleet)?;

    let mut copies = 1;
    if disaster == Disaster::PulledPlugDuringDump {
        fleet.cli(witness).run(&["volume", "backup", "orders/pgdata"])?;
        // The dump outlasts `max_loss`, which is three intervals.
        copies = 4;
    }
    (0..copies).try_for_each(|_| wait_for_fresh_copy(fleet, "orders/pgdata"))?;
    if disaster == Disaster::PulledPlugDuringDump {
        let is_dumping = |transfer: &&serde_json::Value| {
            transfer["kind"] == "dump" && transfer["phase"] == "archiving"
        };
        wait_for_row(fleet, witness, &["volume", "transfers"], is_dumping)?;
    }

    let began = Instant::now();
    if disaster == Disaster::DeadEngine {
        fleet.cluster_mut().rig_mut().host_mut(source).kill_engine()?;
    } else {
        pull_plug(fleet, source)?;
    }
    // Containers outlive their engine, so an earlier order proves nothing.
    wait_for_row(fleet, witness, &["volume", "transfers"], |transfer| {
        transfer["kind"] == "failover"
            && transfer["phase"] == "retiring"
            && transfer.to_string().contains("pgdata")
    })?;
    place_order(fleet)?;
    let outage = began.elapsed();
    fleet.record(&format!("{disaster:?}"), format!("takes orders after {outage:.1?}"));
    assert!(outage < AFTER + TAKEOVER_TIME || !is_long_run(), "{outage:?}");

    if disaster == Disaster::DeadEngine {
        start_engine(fleet, source)?;
    } else {
        boot(fleet, source)?;
        fleet.cluster().rig().host(source).heal()?;
    }
    remove_diverged_copies(fleet)?;
    fleet.wait_active(witness, "orders").map(drop)
}

pub(crate) fn the_example_with_wal_receivers_loses_no_transaction(fleet: &mut Fleet) -> Outcome {
    fleet
        .cluster()
        .rig()
        .load_applications(&[ApplicationImage::Postgres, ApplicationImage::Python])?;
    let mut testbed = Testbed::form(fleet)?;
    let project = copy_stack(testbed.fleet, "no-loss", "laptop", "bank")?;
    project.files.edit("jaco.yaml", "copy: 1m", "copy: 10s")?;
    project.files.edit("jaco.yaml", "after: 20s", "after: 5s")?;
    project.edit(
        "POSTGRES_USER: bank",
        "POSTGRES_USER: bank\n      POSTGRES_INITDB_ARGS: --no-sync",
    )?;
    project.apply(&testbed.laptop)?;
    connect_to_bank(&testbed, &project)?.query(SCHEMA)?;

    for _ in 0..times(2, 20) {
        lose_bank_host(&mut testbed, &project)?;
    }
    lose_receiver(&mut testbed, &project)?;
    recover_to_a_time(&testbed, &project)?;

    // The receivers must have left the abandoned timeline behind.
    lose_bank_host(&mut testbed, &project)?;
    connect_to_bank(&testbed, &project)?.check_integrity()
}

fn connect_to_bank(testbed: &Testbed<'_>, project: &Project) -> Outcome<Postgres> {
    Ok(testbed.connect_database(project)?.with_user("bank"))
}

fn wait_for_receivers(database: &Postgres) -> Outcome {
    Ok(until(Timeout::LONG, "three receivers", || {
        let count =
            database.query("select count(*) from pg_stat_replication where state = 'streaming'");
        let count = count.map_err(|error| error.to_string())?;
        if count == "3" { Ok(()) } else { Err(count) }
    })?)
}

fn lose_bank_host(testbed: &mut Testbed<'_>, project: &Project) -> Outcome {
    wait_for_receivers(&connect_to_bank(testbed, project)?)?;
    let (source, server) = project.locate("db")?;
    let load = PaymentLoad::start(testbed.fleet, (source, &server), "bank")?;
    wait_for_fresh_copy(testbed.fleet, "bank/data")?;
    load.wait_for_more(50)?;

    let began = Instant::now();
    pull_plug(testbed.fleet, source)?;
    let survivors = project.without_host(source);
    let database = connect_to_bank(testbed, &survivors)?;
    database.query("select pay()")?;
    let outage = began.elapsed();

    let acknowledged = load.list_acknowledged()?;
    let lost = &acknowledged - &parse_payments(&database.query("select id from ledger")?);
    assert!(lost.is_empty(), "{} of {} transactions are lost", lost.len(), acknowledged.len());
    let result = format!("commits after {outage:.1?}; none of {} lost", acknowledged.len());
    testbed.fleet.record("pulled plug", result);

    boot(testbed.fleet, source)?;
    testbed.fleet.cluster().rig().host(source).heal()?;
    remove_diverged_copies(testbed.fleet)
}

fn lose_receiver(testbed: &mut Testbed<'_>, project: &Project) -> Outcome {
    let database = connect_to_bank(testbed, project)?;
    wait_for_receivers(&database)?;
    let (source, server) = project.locate("db")?;
    let load = PaymentLoad::start(testbed.fleet, (source, &server), "bank")?;

    let other = (source + 1) % 3;
    pull_plug(testbed.fleet, other)?;
    load.wait_for_more(200)?;

    boot(testbed.fleet, other)?;
    testbed.fleet.cluster().rig().host(other).heal()?;
    testbed.fleet.cluster().wait_ready(Timeout::LONG)?;
    database.query(
        "select pg_terminate_backend(pid) from pg_stat_activity where query like 'select pay%'",
    )?;
    wait_for_receivers(&database)
}

/// Follows the example's README after a table was dropped.
fn recover_to_a_time(testbed: &Testbed<'_>, project: &Project) -> Outcome {
    let cli = &testbed.laptop;
    let database = connect_to_bank(testbed, project)?;
    cli.run(&["volume", "backup", "bank/data", WAIT])?;
    database.query("create table notes as select 'after the backup' as text")?;
    let time = database.query("select now()")?;
    database.query("drop table notes")?;
    // The mistake is in an earlier file of the log than its end.
    database.query("select pg_switch_wal()")?;
    database.query("select pay()")?;

    cli.run(&["stop", "bank", WAIT])?;
    cli.run(&["volume", "restore", "bank/data", WAIT])?;
    project.files.edit(
        ".env",
        "POSTGRES_PASSWORD",
        &format!("RECOVER_TO='{time}'\nPOSTGRES_PASSWORD"),
    )?;
    project.apply(cli)?;

    assert_eq!(connect_to_bank(testbed, project)?.query("table notes")?, "after the backup");
    Ok(())
}
