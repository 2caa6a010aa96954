//! Tests that commands tell operators what is so, after volumes, replicas, revisions and hosts have gone.

use jaco_e2e::{Fleet, Outcome, Replica};
use jaco_harness::Timeout;
use serde_json::Value;

use super::cron::ONCE;
use crate::stacks::{QUIET, many, named, shell};

const SITE: &str =
    "deployment: site\nservices:\n  - { name: app, constraints: [\"node.labels.full != yes\"] }\n";
const TIMED: &str = "deployment: timed\nservices:\n  - name: app\n    schedule:\n      \
                     cron: \"*/2 * * * * *\"\n      history: 100\n";

pub(crate) fn operators_find_what_has_gone(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    volumes_that_stay_can_be_removed(fleet)?;
    moves_are_waited_for_and_have_reasons(fleet)?;
    logs_outlive_a_host(fleet)
}

fn volumes_that_stay_can_be_removed(fleet: &mut Fleet) -> Outcome {
    let volume = "    volumes: [\"store:/tmp/store\"]\nvolumes:\n  store:\n";
    let stack = fleet.stack(&named("data"), &shell(QUIET, volume))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    fleet.cli(0).run(&["delete", "data", "--wait=60s"])?;
    let left = fleet.cli(0).json(&["get", "volumes"])?;
    assert_eq!((&left[0]["name"], &left[0]["kept"]), (&"jaco_data_store".into(), &true.into()));
    fleet.cli(0).run(&["delete", "data", "--volumes", "--wait=60s"])?;
    assert_eq!(fleet.cli(0).json(&["get", "volumes"])?, Value::Array(Vec::new()));
    for engine in fleet.engines() {
        let volumes = engine.volumes()?;
        assert!(volumes.iter().all(|name| name.starts_with("jaco-copies_")), "{volumes:?}");
    }
    assert_eq!(
        fleet.cli(0).json(&["volume", "list", "--trash"])?[0]["volumes"][0]["id"],
        "data/store"
    );
    Ok(())
}

/// Changes the hosts that a service may use, first by a label and then by its manifest. Then a version fails, and the
/// rollback after it skips that version.
fn moves_are_waited_for_and_have_reasons(fleet: &mut Fleet) -> Outcome {
    fleet.cli(0).run(&["node", "label", "node3", "full=yes"])?;
    let stack = fleet.stack(SITE, &many(2, ""))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    fleet.cli(0).run(&["node", "label", "node3", "full-"])?;
    fleet.cli(0).run(&["node", "label", "node2", "full=yes"])?;
    let labelled = fleet.wait_replicas(0, Timeout::NORMAL, "node2 to be left", |rows| {
        rows.len() == 2 && rows.iter().all(|r| r.state == "running" && r.node != "node2")
    })?;
    let events = fleet.cli(0).run(&["events", "site/app"])?;
    assert!(events.stdout.contains("leaves its node: node2 has label full=yes"), "{events:?}");

    let moved = labelled.iter().find(|r| r.node == "node3").ok_or("no replica is on node3")?;
    stack.edit("jaco.yaml", "node.labels.full != yes", "node.hostname == node1")?;
    let diff = fleet.cli(0).run(&["diff", &stack.manifest()])?;
    assert!(diff.stdout.contains("1 replica moved to other nodes"), "{diff:?}");
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let runs_on_node1 = |r: &&Replica| r.state == "running" && r.node == "node1";
    let after = fleet.replicas(0)?;
    assert_eq!(after.iter().filter(runs_on_node1).count(), 2, "{after:#?}");
    let events = fleet.cli(0).run(&["events", "site/app"])?;
    assert!(events.stdout.contains("leaves its node: node3 does not satisfy"), "{events:?}");
    fleet.wait_replicas(0, Timeout::NORMAL, "the old one to be gone", |rows| rows.len() == 2)?;
    let gone = fleet.cli(0).try_run(&["get", "replica", &moved.id])?;
    assert_eq!(gone.error_code(), Some("replica_not_found"), "{gone:?}");
    assert!(gone.stderr.contains("successor: site.app."), "{gone:?}");

    stack.edit("compose.yml", "busybox:rig", "busybox:nowhere")?;
    let failed = fleet.cli(0).try_run(&["apply", &stack.manifest(), "--wait=90s"])?;
    assert_eq!(failed.error_code(), Some("rollout_failed"), "{failed:?}");
    fleet.wait_active(0, "site")?;
    let back = fleet.cli(0).run(&["rollback", "site", "--wait=60s"])?;
    assert!(back.stdout.contains("Rolled back to revision 1 (now revision 5)"), "{back:?}");
    Ok(())
}

/// Removes a host that has run a scheduled service. Its ended run does not hold up the drain.
fn logs_outlive_a_host(fleet: &mut Fleet) -> Outcome {
    let stack = fleet.stack(TIMED, &shell("echo this has run", ONCE))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let is_run = |r: &&Replica| r.id.starts_with("timed.") && r.state == "completed";
    let rows = fleet.wait_replicas(0, Timeout::NORMAL, "a run to have ended", |rows| {
        rows.iter().any(|r| is_run(&r))
    })?;
    let gone = rows.iter().find(is_run).map(|r| r.node.clone()).unwrap_or_default();
    let other = (0..3).find(|n| fleet.cluster().node(*n).name() != gone).unwrap_or_default();
    fleet.cli(other).run(&["node", "drain", &gone, "--wait=60s"])?;
    fleet.wait_replicas(other, Timeout::NORMAL, "a run on another host", |rows| {
        rows.iter().filter(is_run).any(|r| r.node != gone)
    })?;
    fleet.cli(other).run(&["node", "remove", &gone, "--wait=90s"])?;
    let logs = fleet.cli(other).run(&["logs", "timed"])?;
    assert!(logs.stdout.contains("this has run"), "{logs:?}");
    assert!(logs.stderr.contains(&*gone) && logs.stderr.contains("no longer a member"), "{logs:?}");
    Ok(())
}
