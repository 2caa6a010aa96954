//! Fills the disk of a node that has trash.

use std::time::Duration;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Stack, Timeout, run, until};

use super::{
    move_faults::MoveRig,
    project::{WAIT, render_service},
};

pub(crate) fn a_full_node_empties_its_oldest_trash_and_nothing_else(fleet: &mut Fleet) -> Outcome {
    let rig = MoveRig::start(fleet)?;
    let (host, container) = rig.locate()?;
    let node = rig.0.node(host).name();
    let jaco = rig.0.cli(host);
    container.run(&["sh", "-c", "echo rows >/data/table"])?;
    jaco.run(&["volume", "clone", "shop/data", "spare/data"])?;
    jaco.run(&["volume", "clone", "shop/data", "spare/data"])?;

    for name in ["older", "newer"] {
        let placed = format!(
            "deployment: {name}\nservices: [{{name: db, placement: hosts, hosts: [{node}]}}]\n"
        );
        let compose = format!(
            "services:\n{}volumes: {{data: {{}}}}\n",
            render_service("db", &["data:/data"])
        );
        let stack = Stack::write(rig.0.rig().directory().join(name), &placed, &compose)?;
        jaco.run(&["apply", &stack.manifest(), WAIT])?;

        let fill = "dd if=/dev/urandom of=/data/table bs=1M count=40";
        jaco.run(&["exec", "-T", &format!("{name}/db"), "--", "sh", "-c", fill])?;
        jaco.run(&["delete", name, "--volumes", WAIT])?;
    }
    let copies = jaco.json(&["volume", "copies"])?;
    assert_eq!(copies[0]["role"], "previous");

    // The disk is exhausted below about 13 MiB, so one of the two must go.
    let ballast = rig.disk(host).join("ballast").display().to_string();
    let leave = "fallocate -l $(($(df -k --output=avail $(dirname $0) | tail -1) - 8000))K $0";
    run("sh", &["-ec", leave, &ballast])?;

    // The node waits until its problem is a minute old.
    until(Timeout(Duration::from_mins(4)), "room on the disk", || {
        let audit = jaco.run(&["audit", "--type", "volume_copy_remove"]);
        let audit = audit.map_err(|error| error.to_string())?.stdout;
        if audit.contains("out_of_space") { Ok(()) } else { Err(audit) }
    })?;
    until(Timeout::LONG, "the node to notice its space", || {
        jaco.run(&["volume", "undelete", "newer/data"]).map_err(|error| error.to_string())
    })?;

    assert_eq!(jaco.json(&["volume", "list", "--trash"])?, serde_json::json!([]));
    assert_eq!(jaco.json(&["volume", "copies"])?, copies);
    assert_eq!(container.run(&["cat", "/data/table"])?, "rows");
    Ok(())
}
