//! Tests `jaco outdated`, `jaco update` and `jaco rollback --with-data` with a real registry.

mod kept_data;
mod publisher;
mod registries;

use std::{fs, time::Duration};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Cli, CliOutput, Timeout, WebhookReceiver, run, until};
use serde_json::Value;

pub(crate) use self::kept_data::a_rejected_image_never_meets_its_data_again;
use self::publisher::Publisher;
pub(crate) use self::registries::a_troubled_registry_causes_no_wrong_update;
use super::{
    journey::copy_example,
    move_faults::MoveRig,
    postgres::render_postgres,
    testbed::{Testbed, assert_mentions},
};
use crate::{fleet::zero_downtime::UpdateTrial, restores::text};

const WAIT: &str = "--wait=240s";
const WEBHOOK_PORT: u16 = 9471;
/// The time for a schedule to fire, or for a crash loop to develop.
const SLOW_TIMEOUT: Timeout = Timeout(Duration::from_mins(5));
/// Leaves data on which the previous version does not start either.
const HARMFUL_ENTRYPOINT: &str = "ENTRYPOINT cd /var/lib/postgresql/data; rm -rf base/*; \
    echo 16 >PG_VERSION; echo the upgrade has failed; exit 1";
const CHECKSUM: &str = "select count(*), md5(string_agg(item, '' order by id)) from orders";

/// Runs a command, records its output, and asserts its exit status and some phrases.
#[track_caller]
fn expect(
    fleet: &Fleet,
    cli: &Cli,
    line: &[&str],
    code: i32,
    phrases: &[&str],
) -> Outcome<CliOutput> {
    let output = cli.try_run(line)?;
    fleet.record(&line.join(" "), format!("{}{}", output.stdout, output.stderr));
    assert_eq!(output.code, code, "{line:?}: {output:?}");
    assert_mentions(&output, phrases);
    Ok(output)
}

fn wait_for_output(
    cli: &Cli,
    line: &[&str],
    what: &str,
    holds: impl Fn(&Value) -> bool,
) -> Outcome {
    Ok(until(SLOW_TIMEOUT, what, || {
        let output = cli.json(line).map_err(|error| error.to_string())?;
        if holds(&output) { Ok(()) } else { Err(output.to_string()) }
    })?)
}

pub(crate) fn a_harmful_update_is_undone_with_every_row(fleet: &mut Fleet) -> Outcome {
    let testbed = Testbed::form(fleet)?;
    let Testbed { fleet, laptop, .. } = &testbed;
    let rig = fleet.cluster().rig();
    rig.load_applications(&[ApplicationImage::Postgres])?;
    let publisher = Publisher::start(rig, &fleet.scratch()?.join("registry"))?;
    publisher.publish("postgres:15", "postgres:15", "")?;

    let project =
        testbed.write_project("shop", &(render_postgres("data") + "volumes: {data: {}}\n"))?;
    project.edit("postgres:15\n    pull_policy: never", &publisher.qualify("postgres:15"))?;
    project.apply_with(laptop, &[WAIT])?;
    let database = testbed.connect_database(&project)?;
    database.query(
        "create table orders as select id, md5(id::text) item from generate_series(1, 100000) id",
    )?;
    let rows = database.query(CHECKSUM)?;
    let version = project.read("db", "/version")?;

    let receiver = WebhookReceiver::start((rig.gateway(), WEBHOOK_PORT).into())?;
    laptop.run(&["notify", "add", "pager", "--webhook", &receiver.url()])?;
    let earlier = receiver.messages().len();
    let read_messages = || receiver.messages().split_off(earlier);

    publisher.publish("postgres:15", "postgres:15", HARMFUL_ENTRYPOINT)?;
    let remedy = "jaco rollback shop --with-data";
    expect(fleet, laptop, &["outdated"], 0, &["shop/db", "OUTDATED"])?;
    expect(fleet, laptop, &["update", "shop", WAIT], 1, &["the upgrade has failed", remedy])?;
    let message =
        until(Timeout::LONG, "a message", || read_messages().pop().ok_or_else(String::new))?;
    assert!(message.to_string().contains(remedy), "{message:#}");

    // The previous version keeps crashing on the damaged data, which is the same incident.
    let restarts = |replicas: &Value| replicas[0]["restarts"].as_u64() >= Some(6);
    wait_for_output(laptop, &["get", "replicas"], "a crash loop", restarts)?;
    expect(fleet, laptop, &["problems"], 0, &[remedy])?;
    assert_eq!(read_messages(), [message]);

    expect(fleet, laptop, &["rollback", "shop", "--with-data", WAIT], 0, &["shop/data"])?;
    assert_eq!(testbed.connect_database(&project)?.query(CHECKSUM)?, rows);
    assert_eq!(project.read("db", "/version")?, version);
    expect(fleet, laptop, &["volume", "copies"], 0, &["shop/data"])?;
    expect(fleet, laptop, &["update", "shop"], 0, &["Nothing to update", "rolled back"])?;

    publisher.publish("postgres:15", "postgres:15", "# corrected")?;
    expect(fleet, laptop, &["update", "shop", WAIT], 0, &["Updating shop"])?;
    expect(fleet, laptop, &["history", "shop", "-o", "wide"], 0, &["SAFETY POINT"])?;
    assert_eq!(testbed.connect_database(&project)?.query(CHECKSUM)?, rows);
    Ok(())
}

pub(crate) fn the_shop_is_updated_on_schedule_without_a_failed_request(
    fleet: &mut Fleet,
) -> Outcome {
    let testbed = Testbed::form(fleet)?;
    let Testbed { fleet, laptop, .. } = &testbed;
    let rig = fleet.cluster().rig();
    rig.load_applications(&ApplicationImage::EXAMPLE)?;
    let publisher = Publisher::start(rig, &fleet.scratch()?.join("registry"))?;

    let project = copy_example(fleet, "laptop", "orders")?;
    for image in ["postgres:15", "redis:7", "nginx:stable"] {
        publisher.publish(image, image, "")?;
        project.edit(image, &publisher.qualify(image))?;
    }
    publisher.publish_context("orders:1", &project.path("app"))?;
    project.edit("  build:", &format!("  image: {}\n  x-build:", publisher.qualify("orders:1")))?;
    project.edit(
        "\n  web:\n",
        "\n  web:\n    ports: ['80:8000', '18081:8000']\n    deploy: {replicas: 2}\n",
    )?;
    project.files.edit(".env", "8080", "18082")?;
    project.apply_with(laptop, &[WAIT])?;
    let database = project.find_container("db")?;
    let cache = project.find_container("redis")?;

    project.files.edit("app/web.py", "VERSION = \"1", "VERSION = \"2")?;
    publisher.publish_context("orders:1", &project.path("app"))?;
    publisher.publish("nginx:stable", "nginx:stable", "# patched")?;
    let mut trial = UpdateTrial::start(fleet, 20)?;
    trial.apply(fleet, ("scheduled update", &[], None), &[], || {
        laptop.run(&["cluster", "set", "updates", "* * * * *"])?;
        let has_begun = |history: &Value| text(&history[0], "origin") == "update";
        wait_for_output(laptop, &["history", "orders"], "the update", has_begun)?;
        Ok(laptop.try_run(&["wait", "orders", "--for=rollout", "--timeout=4m"])?)
    })?;
    trial.finish();

    project.assert_untouched("db", &database)?;
    project.assert_untouched("redis", &cache)?;
    assert!(project.read("nginx", "/version")?.contains("patched"));
    assert!(project.read("worker", "/app/web.py")?.contains("VERSION = \"2"));
    expect(fleet, laptop, &["outdated"], 0, &["No newer images"])?;
    expect(fleet, laptop, &["history", "orders", "-o", "wide"], 0, &["orders/pgdata"])?;
    Ok(())
}

pub(crate) fn a_full_disk_prevents_an_update(fleet: &mut Fleet) -> Outcome {
    let small = MoveRig::start(fleet)?;
    let rig = small.0.rig();
    let cli = small.0.cli(0);
    let publisher = Publisher::start(rig, &rig.directory().join("registry"))?;
    publisher.publish("db:1", "busybox:rig", "")?;
    let file = rig.directory().join("shop/compose.yml");
    let compose = fs::read_to_string(&file)?;
    fs::write(
        &file,
        compose.replace("busybox:rig\n    pull_policy: never", &publisher.qualify("db:1")),
    )?;
    cli.run(&["apply", &rig.directory().join("shop").display().to_string(), WAIT])?;

    let (host, before) = small.locate()?;
    let fill = "dd if=/dev/urandom of=/data/table bs=1M count=100; md5sum /data/table";
    let table = before.run(&["sh", "-c", fill])?;
    publisher.publish("db:1", "busybox:rig", "# patched")?;
    let ballast = small.disk(host).join("ballast").display().to_string();
    let leave = "fallocate -l $(($(df -k --output=avail $(dirname $0) | tail -1) - 30000))K $0";
    run("sh", &["-ec", leave, &ballast])?;

    expect(fleet, &cli, &["update", "shop", WAIT], 1, &["safety point", "can spare only"])?;
    assert_eq!(small.locate()?.1.id, before.id);

    fs::remove_file(ballast)?;
    expect(fleet, &cli, &["update", "shop", WAIT], 0, &["Updating shop"])?;
    small.locate()?.1.run(&["sh", "-c", "echo migrated >/data/table"])?;
    expect(fleet, &cli, &["rollback", "shop", "--with-data", WAIT], 0, &[])?;
    assert_eq!(small.locate()?.1.run(&["sh", "-c", "md5sum /data/table"])?, table);
    Ok(())
}
