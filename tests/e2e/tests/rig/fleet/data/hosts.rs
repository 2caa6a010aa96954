//! Checks that volumes are found after a restore, and named before a node is given up.
//!
//! The checks run in this order. The third one removes the last host.

use jaco_e2e::Outcome;
use jaco_harness::Timeout;

use super::{
    project::{WAIT, render_service},
    testbed::{Testbed, assert_mentions},
};
use crate::{fleet::rejoining::lose_all_hosts, stacks::named};

pub(super) fn a_restored_cluster_finds_newer_volumes(testbed: &mut Testbed<'_>) -> Outcome {
    let backup = testbed.fleet.scratch()?.join("cluster.tar.gz");
    testbed.fleet.cli(0).run(&["backup", "--output", &backup.to_string_lossy()])?;
    let compose = render_service("db", &["data:/data"]) + "volumes: {data: {}}\n";
    let project = testbed.write_project("recent", &compose)?;
    project.place(&["db"], "node3")?;
    project.apply(&testbed.laptop)?;
    project.run("db", "echo rows >/data/table")?;

    lose_all_hosts(testbed.fleet, &backup, &testbed.recovery_key)?;
    let cluster = testbed.fleet.cluster();
    cluster.wait_voters(&[0], Timeout::NORMAL, 1)?;
    cluster.join(1, 0)?;
    cluster.join(2, 0)?;
    cluster.wait_ready(Timeout::NORMAL)?;
    cluster.wait_voters(&[0, 1, 2], Timeout::NORMAL, 3)?;
    testbed.wait_for_volume("recent/data", &[("node", "node3")])?;

    project.put("jaco.yaml", named("recent"))?;
    project.apply(&testbed.laptop)?;
    assert_eq!(project.read("db", "/data/table")?, "rows");
    Ok(())
}

pub(super) fn a_blocked_drain_names_every_volume(testbed: &mut Testbed<'_>) -> Outcome {
    let compose = render_service("db", &["tables:/tables", "./import:/import"])
        + &render_service("cache", &["/dump"])
        + "volumes: {tables: {}}\n";
    let project = testbed.write_project("crm", &compose)?;
    project.place(&["db", "cache"], "node3")?;
    project.apply(&testbed.laptop)?;
    // Only the data may block the drain, not the placement.
    project.put("jaco.yaml", named("crm"))?;
    project.apply(&testbed.laptop)?;
    let before = project.find_container("db")?;

    let blocked = testbed.laptop.try_run(&["node", "drain", "node3", "--wait=30s"])?;
    testbed.laptop.run(&["node", "uncordon", "node3"])?;
    project.assert_untouched("db", &before)?;
    testbed.laptop.run(&["delete", "crm", "--volumes", WAIT])?;
    assert_eq!(blocked.error_code(), Some("drain_blocked"), "{blocked:?}");
    assert_mentions(&blocked, &["crm/tables", "crm/./import", "crm/cache.1:/dump"]);
    Ok(())
}

pub(super) fn a_forced_removal_names_every_volume_and_replicas_report_the_loss(
    testbed: &mut Testbed<'_>,
) -> Outcome {
    let compose = render_service("db", &["tables:/tables"])
        + &render_service("backup", &["dumps:/dumps"])
        + "volumes: {tables: {}, dumps: {}}\n";
    let project = testbed.write_project("payroll", &compose)?;
    project.place(&["db", "backup"], "node3")?;
    project.apply(&testbed.laptop)?;
    // Like a nightly job, it has data but no replica when the host is lost.
    testbed.laptop.run(&["scale", "payroll/backup=0", WAIT])?;

    testbed.fleet.cluster_mut().node_mut(2).kill()?;
    testbed.fleet.engine(2).remove_everything();
    testbed.fleet.cluster().rig().host(2).cut()?;
    let removed = testbed.laptop.run(&["node", "remove", "node3", "--force", WAIT])?;
    testbed.fleet.cluster().wait_members_ready(&[0, 1], Timeout::NORMAL)?;
    assert_mentions(&removed, &["payroll/tables", "payroll/dumps"]);

    project.place(&["db", "backup"], "node1")?;
    project.apply(&testbed.laptop)?;
    testbed.wait_for_report("payroll", &["payroll.db.", "began empty", "payroll/tables"])
}

pub(super) fn a_node_with_data_of_a_stopped_deployment_is_not_removed(
    testbed: &mut Testbed<'_>,
) -> Outcome {
    let compose = render_service("db", &["tables:/tables"]) + "volumes: {tables: {}}\n";
    let project = testbed.write_project("seasonal", &compose)?;
    project.place(&["db"], "node2")?;
    project.apply(&testbed.laptop)?;
    testbed.laptop.run(&["stop", "seasonal", WAIT])?;

    let refused = testbed.laptop.try_run(&["node", "remove", "node2", "--wait=30s"])?;
    assert_eq!(refused.code, 1, "the node was removed:\n{}{}", refused.stdout, refused.stderr);
    assert_mentions(&refused, &["seasonal/tables", "--move-data"]);
    testbed.wait_for_volume("seasonal/tables", &[("node", "node2")])?;
    Ok(())
}
