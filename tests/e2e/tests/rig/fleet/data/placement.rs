//! Checks that services go to their data, and that new volumes follow the placement.

use jaco_e2e::Outcome;
use jaco_harness::{Timeout, until};

use super::{
    project::{WAIT, render_service},
    testbed::{Testbed, assert_mentions},
};
use crate::restores::text;

pub(super) fn a_new_volume_follows_the_placement(testbed: &Testbed<'_>) -> Outcome {
    let compose = render_service("db", &["data:/data", "./schema:/schema:ro"])
        + "volumes: {data: {name: stock-old}}\n";
    let project = testbed.write_project("stock", &compose)?;
    project.put("schema/tables.sql", "")?;
    project.place(&["db"], "node1")?;
    project.apply(&testbed.laptop)?;
    project.run("db", "echo bolts >/data/shelf")?;

    project.place(&["db"], "node2")?;
    project.edit("stock-old", "stock-new")?;
    project.apply_with(&testbed.laptop, &["--allow=volume-detached", WAIT])?;
    assert_eq!(project.locate("db")?.0, 1, "the index of the host with the new volume");
    assert!(!testbed.has_volume(0, "stock-new")?, "the old host got the new volume, too");

    testbed.laptop.run(&["rollback", "stock", WAIT])?;
    let shelf = project.read("db", "/data/shelf")?;
    assert_eq!((project.locate("db")?.0, shelf.as_str()), (0, "bolts"), "after the rollback");
    Ok(())
}

pub(super) fn services_go_to_their_external_volumes(testbed: &Testbed<'_>) -> Outcome {
    check_existing_volumes(testbed, "archive", "external: true", "external")?;

    let compose = render_service("db", &["data:/data"])
        + "volumes: {data: {name: misspelled, external: true}}\n";
    let project = testbed.write_project("typo", &compose)?;
    let refused = project.try_command(&testbed.laptop, &["apply"])?;
    assert_eq!(refused.code, 1, "no node has the volume: {refused:?}");
    assert_mentions(&refused, &["misspelled"]);
    let list = testbed.laptop.json(&["volume", "list"])?.to_string();
    assert!(!list.contains("misspelled"), "{list}");
    Ok(())
}

pub(super) fn services_go_to_their_named_volumes(testbed: &Testbed<'_>) -> Outcome {
    check_existing_volumes(testbed, "library", "external: false", "adopted")
}

/// Deploys two services whose volumes exist on one host. The scheduler would spread them, so it cannot be right by chance.
fn check_existing_volumes(testbed: &Testbed<'_>, name: &str, flag: &str, origin: &str) -> Outcome {
    const SERVICES: [&str; 2] = ["books", "maps"];
    let mut services = String::new();
    let mut volumes = "volumes:\n".to_owned();
    for service in SERVICES {
        testbed.create_volume(2, &format!("{name}-{service}"), &[], service)?;
        services += &render_service(service, &[&format!("{service}:/data")]);
        volumes += &format!("  {service}: {{name: {name}-{service}, {flag}}}\n");
    }
    let project = testbed.write_project(name, &(services + &volumes))?;
    project.apply(&testbed.laptop)?;
    let seen = [project.read("books", "/data/origin")?, project.read("maps", "/data/origin")?];
    assert_eq!(seen, SERVICES);
    testbed.wait_for_volume(&format!("{name}/books"), &[("node", "node3"), ("origin", origin)])?;
    Ok(())
}

pub(super) fn a_service_goes_to_the_volume_that_compose_left(testbed: &Testbed<'_>) -> Outcome {
    let labels =
        ["--label=com.docker.compose.project=diary", "--label=com.docker.compose.volume=days"];
    testbed.create_volume(1, "diary_days", &labels, "compose")?;
    let compose = render_service("app", &["days:/days"]) + "volumes: {days: {}}\n";
    let project = testbed.write_project("diary", &compose)?;
    let applied = project.apply(&testbed.laptop)?;
    assert_eq!(project.read("app", "/days/origin")?, "compose");
    assert_mentions(&applied, &["diary_days"]);
    Ok(())
}

pub(super) fn a_service_follows_an_adopted_volume(testbed: &Testbed<'_>) -> Outcome {
    let compose = render_service("db", &["data:/data"]) + "volumes: {data: {}}\n";
    let project = testbed.write_project("moved", &compose)?;
    project.apply(&testbed.laptop)?;
    project.run("db", "echo original >/data/origin")?;
    let source = project.locate("db")?.0;
    let target = (source + 1) % 3;
    let name_of = |host: usize| testbed.fleet.cluster().node(host).name();
    let adopt =
        |host| testbed.laptop.try_run(&["volume", "adopt", "moved/data", "--node", name_of(host)]);
    let wait_for_origin = |expected: &str| {
        until(Timeout::LONG, &format!("db to use the {expected}"), || {
            let origin = project.read("db", "/data/origin").map_err(|error| error.to_string())?;
            if origin == expected { Ok(()) } else { Err(origin) }
        })
    };

    let refused = adopt(target)?;
    assert_eq!(refused.code, 1, "the node does not have the volume yet: {refused:?}");
    let row = testbed.wait_for_volume("moved/data", &[("node", name_of(source))])?;
    testbed.create_volume(target, &text(&row, "name"), &[], "copy")?;
    let adopted = adopt(target)?;
    assert_eq!(adopted.code, 0, "{adopted:?}");
    wait_for_origin("copy")?;
    testbed.wait_for_volume("moved/data", &[("node", name_of(target)), ("state", "in_use")])?;
    testbed.wait_for_volume("moved/data", &[("node", name_of(source)), ("state", "spare")])?;

    let adopted = adopt(source)?;
    assert_eq!(adopted.code, 0, "{adopted:?}");
    Ok(wait_for_origin("original")?)
}
