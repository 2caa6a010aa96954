//! Checks that an apply or an automatic rollback that would harm data is refused or made harmless.

use std::fs;

use jaco_e2e::Outcome;
use jaco_harness::CliOutput;

use super::{
    project::{Project, WAIT, render_script_service, render_service},
    testbed::{Testbed, assert_mentions, assert_refused},
};
use crate::stacks::QUIET;

pub(super) fn an_automatic_rollback_keeps_a_service_that_converted_its_data(
    testbed: &Testbed<'_>,
) -> Outcome {
    // Like a database, it converts older files and refuses newer ones.
    let convert = format!(
        "format=1; [ $$(cat /data/format || echo 0) -le $$format ] || exit 1; \
         echo $$format >/data/format; {QUIET}"
    );
    let compose = render_script_service("db", &convert, &["data:/data"])
        + &render_script_service("web", &format!("true; {QUIET}"), &[])
        + "    depends_on: [db]\n    deploy: {update_config: {monitor: 2s}}\nvolumes: {data: {}}\n";
    let project = testbed.write_project("forum", &compose)?;
    project.apply(&testbed.laptop)?;
    project.edit("format=1", "format=2")?;
    project.edit("true; ", "exit 1; ")?;
    assert_keeps_database(&project.try_command(&testbed.laptop, &["apply", WAIT])?);
    testbed.fleet.wait_active(0, "forum")?;
    assert_eq!(project.read("db", "/data/format")?, "2");
    Ok(())
}

/// Asserts that an apply failed because of the service `web`, and reported that `db` keeps its new version.
#[track_caller]
pub(super) fn assert_keeps_database(failed: &CliOutput) {
    let stderr = &failed.stderr;
    assert_eq!(failed.error_code(), Some("rollout_failed"), "{stderr}");
    let error = &stderr[stderr.find("Error: ").unwrap_or_default()..];
    assert!(error.contains("web"), "the error does not name web:\n{error}");
    let reports_kept = |line: &str| line.contains("db") && line.contains("new version");
    assert!(error.lines().any(reports_kept), "the error does not say that db stays:\n{error}");
}

pub(super) fn changed_driver_options_take_effect(testbed: &Testbed<'_>) -> Outcome {
    let compose = render_service("app", &["scratch:/scratch", "store:/store"])
        + "volumes:\n  scratch: {driver_opts: {type: tmpfs, device: tmpfs, o: size=2m}}\n  \
           store: {}\n";
    let project = testbed.write_project("render", &compose)?;
    let describe_mount = |path: &str| project.run("app", &format!("grep ' {path} ' /proc/mounts"));
    project.apply(&testbed.laptop)?;
    project.run("app", "echo frame >/store/result")?;
    project.edit("size=2m", "size=6m")?;
    project.apply(&testbed.laptop)?;
    let mount = describe_mount("/scratch")?;
    assert!(mount.contains("size=6144k"), "the volume has its old options: {mount}");

    // This volume has data of its own, which a volume with other options would lack.
    let before = project.find_container("app")?;
    project.edit("store: {}", "store: {driver_opts: {type: tmpfs, device: tmpfs}}")?;
    assert_refused(&project.try_command(&testbed.laptop, &["apply", WAIT])?, "volume-recreated");
    project.assert_untouched("app", &before)?;
    project.apply_with(&testbed.laptop, &["--allow", "volume-recreated", WAIT])?;
    let mount = describe_mount("/store")?;
    assert!(mount.starts_with("tmpfs"), "{mount}");
    testbed.laptop.run(&["rollback", "render", WAIT])?;
    assert_eq!(project.read("app", "/store/result")?, "frame", "after the rollback");
    Ok(())
}

pub(super) fn a_second_deployment_cannot_write_to_the_same_volume(
    testbed: &Testbed<'_>,
) -> Outcome {
    let compose = render_service("db", &["data:/data"]) + "volumes: {data: {name: tickets}}\n";
    let production = testbed.write_project("tickets", &compose)?;
    production.apply(&testbed.laptop)?;
    production.run("db", "echo sold >/data/seat")?;
    let staging = testbed.write_project("tickets-staging", &compose)?;
    assert_refused(&staging.try_command(&testbed.laptop, &["apply", WAIT])?, "volume-shared");

    staging.apply_with(&testbed.laptop, &["--allow", "volume-shared", WAIT])?;
    let row = testbed.wait_for_volume("tickets/data", &[("name", "tickets")])?;
    assert_eq!(row["users"].as_array().map(Vec::len), Some(2), "{row}");
    // A hazard that already exists does not need another confirmation.
    staging.apply(&testbed.laptop)?;
    testbed.laptop.run(&["delete", "tickets-staging", "--volumes", WAIT])?;
    assert_eq!(production.read("db", "/data/seat")?, "sold");
    Ok(())
}

pub(super) fn a_directory_of_the_same_name_does_not_replace_a_project(
    testbed: &Testbed<'_>,
) -> Outcome {
    let write = |service: &str| -> Outcome<Project> {
        let directory = testbed.fleet.scratch()?.join(service).join("deploy");
        let compose = render_service(service, &[]);
        let project = Project::write(testbed.fleet, &directory, "deploy", &compose)?;
        fs::remove_file(project.path("jaco.yaml"))?;
        Ok(project)
    };
    let calendar = write("calendar")?;
    let chat = write("chat")?;
    calendar.apply(&testbed.laptop)?;
    let before = calendar.find_container("calendar")?;
    let refused = chat.try_command(&testbed.laptop, &["apply", WAIT])?;
    assert_refused(&refused, "project-replaced");
    assert_mentions(&refused, &["calendar"]);
    assert_mentions(&chat.try_command(&testbed.laptop, &["diff"])?, &["project-replaced"]);
    calendar.assert_untouched("calendar", &before)
}
