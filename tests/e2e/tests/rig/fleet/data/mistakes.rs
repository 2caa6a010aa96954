//! Checks that the mistakes of an operator cost a real database none of its rows.

use std::fs;

use jaco_e2e::Outcome;
use jaco_harness::{Timeout, until};
use serde_json::Value;

use super::{
    postgres::render_postgres,
    project::{Project, WAIT, render_service},
    testbed::{Testbed, assert_mentions, assert_refused},
};
use crate::restores::text;

/// Starts PostgreSQL with its data and its log in two volumes, and with one row.
fn start_database(testbed: &Testbed<'_>, name: &str, settings: &str) -> Outcome<Project> {
    let service = render_postgres("data")
        .replace("--no-sync", "--no-sync --waldir=/wal/log")
        .replace("volumes: [", "volumes: ['wal:/wal', ")
        + "    depends_on: {owner: {condition: service_completed_successfully}}\n";
    // The image has no such directory, so the volume belongs to root.
    let owner = "  owner:\n    image: busybox:rig\n    pull_policy: never\n    restart: 'no'\n    \
                 command: [busybox, chmod, '1777', /wal]\n    volumes: ['wal:/wal']\n";

    let project =
        testbed.write_project(name, &(service + owner + "volumes: {data: {}, wal: {}}\n"))?;
    project.put("jaco.yaml", format!("deployment: {name}\nvolumes: {{{settings}}}\n"))?;
    project.apply(&testbed.laptop)?;
    insert(
        testbed,
        &project,
        "create table sales (item text); insert into sales values ('first')",
    )?;
    Ok(project)
}

fn insert(testbed: &Testbed<'_>, project: &Project, sql: &str) -> Outcome {
    testbed.connect_database(project)?.query(sql).map(drop)
}

fn list_sales(testbed: &Testbed<'_>, project: &Project) -> Outcome<String> {
    testbed.connect_database(project)?.query("select string_agg(item, ' ') from sales")
}

pub(super) fn a_deleted_database_comes_back_whole(testbed: &Testbed<'_>) -> Outcome {
    let jaco = &testbed.laptop;
    let project = start_database(testbed, "till", "")?;
    assert_refused(&jaco.try_run(&["scale", "till/db=2"])?, "volume-shared");
    let server = ["run", "-d", "till/db", "--", "postgres", "-c", "log_statement=all"];
    assert_refused(&jaco.try_run(&server)?, "volume-shared");

    let deleted = jaco.run(&["delete", "till", "--volumes", WAIT])?;
    assert_mentions(&deleted, &["jaco volume undelete till"]);
    assert_mentions(&jaco.run(&["volume", "list"])?, &["TRASH", "till/data, till/wal"]);

    assert_mentions(
        &jaco.run(&["volume", "undelete", "till"])?,
        &["Undeleted till/data, till/wal"],
    );
    project.apply(jaco)?;
    assert_eq!(list_sales(testbed, &project)?, "first");

    let saved = project.path("saved");
    let export = ["volume", "export", "till/data", "--group", &saved.to_string_lossy()];
    jaco.run(&export)?;
    assert!(saved.join("data.tar").exists() && saved.join("wal.tar").exists());
    let refusal = jaco.try_run(&export)?.stderr;
    assert!(refusal.contains("data.tar") && refusal.contains("exists"), "{refusal}");

    jaco.run(&["delete", "till", "--volumes", "--purge", WAIT])?;
    assert!(!jaco.json(&["volume", "list", "--trash"])?.to_string().contains("till/"));
    Ok(())
}

pub(super) fn a_new_database_leaves_the_backups_of_its_namesake_alone(
    testbed: &Testbed<'_>,
) -> Outcome {
    let jaco = &testbed.laptop;
    let rule = "{backup: {schedule: '@yearly', keep: 1}}";
    let project = start_database(testbed, "kiosk", &format!("data: {rule}, wal: {rule}"))?;

    // Commands wait for the pause of the backup.
    jaco.run(&["volume", "backup", "kiosk/data"])?;
    for _ in 0..10 {
        jaco.run(&["exec", "-T", "kiosk/db", "--", "true"])?;
    }
    let good = jaco.json(&["volume", "backup", "kiosk/data", WAIT])?;
    let deleted = jaco.run(&["delete", "kiosk", "--volumes", "--purge", WAIT])?;
    assert_mentions(&deleted, &["Backups are kept: kiosk/data, kiosk/wal"]);

    assert_mentions(&project.apply(jaco)?, &["kiosk/data starts empty"]);
    testbed.connect_database(&project)?;
    jaco.run(&["volume", "backup", "kiosk/data", WAIT])?;
    let guessed = jaco.try_run(&["volume", "restore", "kiosk/data", "--dry-run"])?;
    assert_mentions(&guessed, &["is of a new volume"]);

    let id = text(&good["backup"], "id");
    jaco.run(&["volume", "restore", "kiosk/data", "--backup", &id[..8], WAIT])?;
    assert_eq!(list_sales(testbed, &project)?, "first");

    jaco.run(&["volume", "keep", "kiosk/data", "--backup", &id])?;
    jaco.run(&["volume", "remove", "kiosk/data", "--backup", "all"])?;
    let left = jaco.json(&["volume", "backups", "kiosk/data"])?;
    assert_eq!(text(&left[0], "id"), id);
    assert!(left[1].is_null(), "{left}");
    jaco.run(&["delete", "kiosk", "--volumes", "--purge", WAIT])?;
    Ok(())
}

pub(super) fn another_project_in_a_directory_of_the_same_name_keeps_its_data(
    testbed: &Testbed<'_>,
) -> Outcome {
    let write = |name: &str| -> Outcome<Project> {
        let compose = render_service("web", &[])
            + &render_service(name, &[&format!("{name}:/data")])
            + &format!("volumes: {{{name}: {{}}}}\n");
        let directory = testbed.fleet.scratch()?.join(name).join("docker");
        let project = Project::write(testbed.fleet, &directory, "docker", &compose)?;
        fs::remove_file(project.path("jaco.yaml"))?;
        Ok(project)
    };
    let store = write("store")?;
    let blog = write("blog")?;
    store.apply(&testbed.laptop)?;
    let before = store.find_container("store")?;

    assert_refused(&blog.try_command(&testbed.laptop, &["apply"])?, "project-replaced");
    let down = |project: &Project| {
        testbed.laptop.try_run(&[
            "-f",
            &project.path("compose.yml").to_string_lossy(),
            "down",
            "-v",
        ])
    };
    assert_mentions(&down(&blog)?, &["does not declare: docker/store"]);
    store.assert_untouched("store", &before)?;

    assert_eq!(down(&store)?.code, 0);
    Ok(())
}

pub(super) fn the_rule_of_a_database_outlasts_its_neighbour_a_rollback_and_a_deletion(
    testbed: &Testbed<'_>,
) -> Outcome {
    let jaco = &testbed.laptop;
    let project = start_database(testbed, "booth", "")?;
    let settings = "data: {backup: {keep: 100}, copy: 1h}, wal: {backup: {keep: 1}}";
    project.put("jaco.yaml", format!("deployment: booth\nvolumes: {{{settings}}}\n"))?;
    project.apply(jaco)?;

    let oldest = jaco.json(&["volume", "backup", "booth/data", WAIT])?;
    insert(testbed, &project, "insert into sales values ('second')")?;
    for _ in 0..7 {
        jaco.run(&["volume", "backup", "booth/data", WAIT])?;
    }

    jaco.run(&["rollback", "booth", WAIT])?;
    jaco.run(&["volume", "backup", "booth/data", WAIT])?;
    find_copy(testbed, "booth/data", "standing")?;

    jaco.run(&["delete", "booth", WAIT])?;
    jaco.run(&["volume", "backup", "booth/data", WAIT])?;
    assert_eq!(jaco.json(&["volume", "backups", "booth/data"])?.as_array().map(Vec::len), Some(10));

    let id = text(&oldest["backup"], "id");
    jaco.run(&["volume", "restore", "booth/data", "--backup", &id, WAIT])?;
    // The rollback has taken back the low `keep` of `wal`.
    project.apply_with(jaco, &["--allow", "protection-weakened", WAIT])?;
    assert_eq!(list_sales(testbed, &project)?, "first");
    jaco.run(&["delete", "booth", "--volumes", "--purge", WAIT])?;
    Ok(())
}

/// Waits for a copy of a volume in a role.
fn find_copy(testbed: &Testbed<'_>, volume: &str, role: &str) -> Outcome<Value> {
    Ok(until(Timeout::LONG, &format!("a {role} copy of {volume}"), || {
        let list = testbed.laptop.json(&["volume", "copies"]).map_err(|error| error.to_string())?;
        let mut copies = list.as_array().into_iter().flatten();
        let found = copies.find(|copy| copy["role"] == role && copy["volumes"][0]["id"] == volume);
        found.cloned().ok_or_else(|| list.to_string())
    })?)
}

/// Kills the daemon of the last host, and the database on it.
fn crash_last_host(testbed: &mut Testbed<'_>, project: &Project) -> Outcome {
    let (host, container) = project.locate("db")?;
    assert_eq!(host, 2);
    testbed.fleet.cluster_mut().node_mut(2).kill()?;
    testbed.fleet.engine(2).docker(&["kill", &container.id])?;
    testbed.wait_for_report(&project.name, &["node3 is down"])
}

/// Joins the last host, whose daemon is down, as a new node.
fn join_last_host(testbed: &mut Testbed<'_>) -> Outcome {
    testbed.fleet.cluster().node(2).delete_state()?;
    testbed.fleet.cluster_mut().node_mut(2).start()?;
    testbed.fleet.cluster().join(2, 0)?;
    Ok(testbed.fleet.cluster().wait_ready(Timeout::NORMAL)?)
}

pub(super) fn a_host_that_was_lost_and_removed_keeps_its_rows(
    testbed: &mut Testbed<'_>,
) -> Outcome {
    let jaco = testbed.laptop.clone();
    let project = start_database(testbed, "stall", "data: {copy: 10s}")?;
    if project.locate("db")?.0 != 2 {
        jaco.run(&["volume", "move", "stall/data", "--to", "node3", WAIT])?;
    }
    let backup = jaco.json(&["volume", "backup", "stall/data", WAIT])?["backup"].clone();
    let departure = jaco.try_run(&["node", "remove", &text(&backup, "node")])?;
    assert_eq!(departure.error_code(), Some("drain_blocked"));

    // The standing copy becomes newer than the backup, and the volume newer than the copy.
    until(Timeout::LONG, "an update of the copy", || {
        let copy = find_copy(testbed, "stall/data", "standing").map_err(|e| e.to_string())?;
        if copy["taken_at"] == backup["taken_at"] { Err(copy.to_string()) } else { Ok(()) }
    })?;
    insert(testbed, &project, "insert into sales values ('second')")?;
    crash_last_host(testbed, &project)?;
    assert_mentions(&jaco.run(&["volume", "restore", "stall/data", WAIT])?, &["has a newer copy"]);
    assert_eq!(list_sales(testbed, &project)?, "first");

    // The host's own data outlasts its return, its removal and its second return.
    testbed.fleet.cluster_mut().node_mut(2).start()?;
    let diverged = text(&find_copy(testbed, "stall/data", "diverged")?, "id");
    testbed.fleet.cluster_mut().node_mut(2).kill()?;
    let removal = jaco.run(&["node", "remove", "node3", "--force", WAIT])?;
    assert_mentions(&removal, &[&format!("diverged copy {diverged}")]);
    join_last_host(testbed)?;

    assert_eq!(text(&find_copy(testbed, "stall/data", "diverged")?, "id"), diverged);
    jaco.run(&["volume", "restore", "stall/data", "--copy", &diverged, WAIT])?;
    assert_eq!(list_sales(testbed, &project)?, "first second");

    // A service that waits for a restore continues on its data if that comes back first.
    insert(testbed, &project, "insert into sales values ('third')")?;
    crash_last_host(testbed, &project)?;
    jaco.run(&["node", "remove", "node3", "--force", WAIT])?;
    join_last_host(testbed)?;
    until(Timeout::LONG, "the database", || project.locate("db").map_err(|e| e.to_string()))?;
    assert_eq!(list_sales(testbed, &project)?, "first second third");

    give_up_last_host(testbed, &project)
}

/// Checks that a removal names the node's trash, and that the promotion waits for the database.
fn give_up_last_host(testbed: &mut Testbed<'_>, project: &Project) -> Outcome {
    let jaco = testbed.laptop.clone();
    jaco.run(&["volume", "clone", "stall/data", "scrap/data", "--to", "node3", WAIT])?;
    jaco.run(&["delete", "scrap", "--volumes", WAIT])?;
    until(Timeout::LONG, "a complete copy", || {
        let copy = find_copy(testbed, "stall/data", "standing").map_err(|e| e.to_string())?;
        if copy["taken_at"].is_null() { Err(copy.to_string()) } else { Ok(()) }
    })?;

    crash_last_host(testbed, project)?;
    let removal = jaco.run(&["node", "remove", "node3", "--force", WAIT])?;
    assert_mentions(&removal, &["the trash of node3 has", "scrap/data"]);

    jaco.run(&["volume", "promote", "stall/data", WAIT])?;
    assert!(list_sales(testbed, project)?.starts_with("first second"));
    Ok(())
}

pub(super) fn a_cancelled_backup_leaves_no_command_running(testbed: &Testbed<'_>) -> Outcome {
    const SLOW: &str = "[sh, -c, 'test ! -e /data/slow || sleep 4321; echo rows']";
    let jaco = &testbed.laptop;
    let compose = render_service("db", &["data:/data"]) + "volumes: {data: {}}\n";
    let project = testbed.write_project("slow", &compose)?;
    let wait_for_command = |is_expected: bool| {
        until(Timeout::NORMAL, "the start or the end of the command", || {
            let processes = project.run("db", "busybox ps").map_err(|error| error.to_string())?;
            if processes.contains("sleep 4321") == is_expected { Ok(()) } else { Err(processes) }
        })
    };

    let with_hooks = format!("before: {SLOW}, after: [sh, -c, 'echo after >>/data/hooks']");
    for settings in [with_hooks, format!("backup: {{dump: {SLOW}}}")] {
        project
            .put("jaco.yaml", format!("deployment: slow\nvolumes: {{data: {{{settings}}}}}\n"))?;
        project.apply(jaco)?;
        project.run("db", "echo >/data/slow")?;
        jaco.run(&["volume", "backup", "slow/data"])?;
        wait_for_command(true)?;

        jaco.run(&["volume", "cancel", "slow/data"])?;
        project.run("db", "busybox rm /data/slow")?;
        jaco.run(&["volume", "backup", "slow/data", WAIT])?;
        wait_for_command(false)?;
    }
    assert_eq!(project.read("db", "/data/hooks")?, "after\nafter");
    jaco.run(&["delete", "slow", "--volumes", "--purge", WAIT])?;
    Ok(())
}
