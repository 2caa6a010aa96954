//! Follows a team that has a published port, and a target for its own deployment.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Timeout, until};

use super::{
    WEB, deploy,
    incidents::{DETECTION_TIME, wait_for_problem},
    lacks, start_script,
    webhook::Webhook,
    write_stack,
};

pub(crate) fn a_team_hears_of_its_port_and_of_a_lost_quorum(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "python3") {
        return Ok(());
    }
    fleet.form()?;
    let webhook = Webhook::add_with(fleet, &["--deployments", "shop"])?;
    let crashing = "  web: {image: 'busybox:rig', restart: always, command: [test]}";
    let blog = write_stack(fleet, "blog", "", crashing)?;
    fleet.cli(0).run(&["apply", &blog.manifest()])?;

    // Nothing listens on port 81.
    let shop = deploy(fleet, "shop", "", &format!("  web: {{{WEB}, ports: ['8070:81']}}"))?;
    let address = fleet.cluster().rig().host(0).address();
    let request = format!("curl -sm 2 --noproxy '*' {address}:8070");
    let _load = start_script(fleet, "load", &format!("while sleep 0.5; do {request}; done"))?;
    let id = "port/8070/tcp";
    wait_for_problem(fleet, id, "connections", DETECTION_TIME)?;
    webhook.wait_for("opened", id)?;

    shop.edit("compose.yml", "8070:81", "8070:80")?;
    fleet.cli(0).run(&["apply", &shop.manifest(), "--wait=60s"])?;
    webhook.wait_for("resolved", id)?;

    for host in [1, 2] {
        fleet.cluster_mut().node_mut(host).kill()?;
    }
    for (command, mark) in [
        ("node list", "UNKNOWN"),
        ("node inspect node1", "UNKNOWN"),
        ("cluster status", "UNKNOWN"),
        ("status", "ACTIVE?"),
        ("get replicas", "RUNNING?"),
        ("explain shop", "as far as this node knows"),
    ] {
        let arguments = Vec::from_iter(command.split(' '));
        let shown = until(Timeout::NORMAL, command, || {
            let shown = fleet.cli(0).run(&arguments).map_err(|error| error.to_string())?.stdout;
            if shown.contains(mark) && !shown.contains("DOWN") { Ok(shown) } else { Err(shown) }
        })?;
        fleet.record(command, shown);
    }

    webhook.wait_for("opened", "cluster/leader")?;
    let expected = [("opened", id), ("resolved", id), ("opened", "cluster/leader")];
    assert_eq!(webhook.list_messages(), expected.map(|(kind, id)| format!("problem.{kind} {id}")));
    Ok(())
}
