//! Tests that a service and its sidecar keep their anonymous volumes when they are replaced.

use jaco_e2e::{Fleet, Outcome};

use super::{
    project::{Project, WAIT, render_service},
    testbed::{Testbed, assert_mentions},
};

const SERVICES: [&str; 2] = ["web", "db"];

pub(crate) fn anonymous_volumes_outlast_their_replicas(fleet: &mut Fleet) -> Outcome {
    let testbed = Testbed::form(fleet)?;
    let cli = &testbed.laptop;
    let compose = render_service("web", &["/data"])
        + &render_service("db", &["/data"])
        + "    network_mode: service:web\n";
    let project = testbed.write_project("notes", &compose)?;
    project.apply(cli)?;
    for service in SERVICES {
        project.run(service, &format!("echo {service} > /data/file"))?;
        testbed.wait_for_volume(&format!("notes/{service}.1:/data"), &[("state", "in_use")])?;
    }

    cli.run(&["stop", "notes", WAIT])?;
    cli.run(&["start", "notes", WAIT])?;
    assert_kept(&project)?;

    let node = testbed.fleet.cluster().node(project.locate("db")?.0).name();
    cli.run(&["node", "drain", node, "--force", WAIT])?;
    for service in SERVICES {
        assert_eq!(project.list_running(service)?, [], "{service} runs without its data");
    }
    cli.run(&["node", "uncordon", node])?;
    cli.run(&["wait", "notes", "--for", "running"])?;
    assert_kept(&project)?;

    project.edit("  db:", "  tables:")?;
    let renamed = project.try_command(cli, &["apply", "--dry-run"])?;
    assert_mentions(&renamed, &["tables is another service"]);
    Ok(())
}

fn assert_kept(project: &Project) -> Outcome {
    for service in SERVICES {
        assert_eq!(project.read(service, "/data/file")?.trim(), service);
    }
    Ok(())
}
