//! Tests that a database remembers its images when its deployment is deleted, or its cluster is restored.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};

use super::{
    CHECKSUM, Publisher, Testbed, WAIT, assert_mentions, expect, render_postgres, wait_for_output,
};
use crate::fleet::data::disaster::restore_cluster;

/// Starts like the previous version, so that no rollout notices the damage.
const RUINOUS_ENTRYPOINT: &str = "ENTRYPOINT \
    (until psql -h 127.0.0.1 -U orders -c 'delete from orders'; do sleep 1; done) & \
    exec docker-entrypoint.sh postgres";

pub(crate) fn a_rejected_image_never_meets_its_data_again(fleet: &mut Fleet) -> Outcome {
    let mut testbed = Testbed::form(fleet)?;
    let Testbed { fleet, laptop, .. } = &testbed;
    let rig = fleet.cluster().rig();
    rig.load_applications(&[ApplicationImage::Postgres])?;
    let publisher = Publisher::start(rig, &fleet.scratch()?.join("registry"))?;
    publisher.publish("postgres:15", "postgres:15", "")?;

    let project =
        testbed.write_project("shop", &(render_postgres("data") + "volumes: {data: {}}\n"))?;
    project.edit("postgres:15\n    pull_policy: never", &publisher.qualify("postgres:15"))?;
    project.apply_with(laptop, &[WAIT])?;
    let read_rows = |testbed: &Testbed<'_>| testbed.connect_database(&project)?.query(CHECKSUM);
    let fill =
        "create table orders as select id, md5(id::text) item from generate_series(1, 1000) id";
    testbed.connect_database(&project)?.query(fill)?;
    let rows = read_rows(&testbed)?;
    let wait_for_damage = |testbed: &Testbed<'_>| {
        until(Timeout::NORMAL, "the damage", || {
            let found = read_rows(testbed).map_err(|error| error.to_string())?;
            if found == rows { Err(found) } else { Ok(()) }
        })
    };
    let rescue = ["rollback", "shop", "--with-data", WAIT];

    // Kept data gets a safety point before another image.
    laptop.run(&["delete", "shop", WAIT])?;
    publisher.publish("postgres:15", "postgres:15", RUINOUS_ENTRYPOINT)?;
    project.apply_with(laptop, &[WAIT])?;
    wait_for_damage(&testbed)?;
    expect(fleet, laptop, &rescue, 0, &["shop/data"])?;
    assert_eq!(read_rows(&testbed)?, rows);

    publisher.publish("postgres:15", "postgres:15", &format!("{RUINOUS_ENTRYPOINT} # again"))?;
    expect(fleet, laptop, &["update", "shop", WAIT], 0, &["Updating shop"])?;
    wait_for_damage(&testbed)?;
    let backup = fleet.scratch()?.join("cluster.tar.gz").display().to_string();
    laptop.run(&["backup", "--output", &backup])?;
    expect(fleet, laptop, &rescue, 0, &["shop/data"])?;

    laptop.run(&["delete", "shop", WAIT])?;
    assert_mentions(&project.apply_with(laptop, &[WAIT])?, &["keeps its digest"]);
    assert_eq!(read_rows(&testbed)?, rows);

    // The backup has the ruinous image as the active one.
    for node in testbed.fleet.cluster_mut().nodes_mut() {
        node.kill()?;
        node.delete_state()?;
    }
    restore_cluster(&mut testbed, &["--input", &backup], "node1", 3)?;
    let cli = testbed.fleet.cli(0);
    let is_held =
        |status: &serde_json::Value| status.to_string().contains("has changed since the backup");
    wait_for_output(&cli, &["status", "shop"], "the hold", is_held)?;
    expect(testbed.fleet, &cli, &["status", "shop"], 0, &["has changed since the backup"])?;
    assert_mentions(&project.apply_with(&cli, &[WAIT, "-v"])?, &["keeps its digest"]);
    assert_eq!(read_rows(&testbed)?, rows);
    Ok(())
}
