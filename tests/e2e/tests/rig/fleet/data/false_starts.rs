//! Tests the changes that would start PostgreSQL on no data, or a second server on its data.

use std::fs;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};

use super::{
    failover::wait_for_fresh_copy,
    postgres::render_postgres,
    project::{Project, WAIT},
    repos::Gitea,
    testbed::{Testbed, assert_mentions, assert_refused},
};
use crate::fleet::monitoring::lacks;

const FILL: &str = "create table entries as select generate_series(1, 1000) as id";

fn count_rows(testbed: &Testbed<'_>, project: &Project) -> Outcome<String> {
    testbed.connect_database(project)?.query("select count(*) from entries")
}

pub(crate) fn postgres_starts_only_on_its_own_data(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&[ApplicationImage::Postgres])?;
    let testbed = Testbed::form(fleet)?;
    replace_directory(&testbed)?;

    let project =
        testbed.write_project("till", &(render_postgres("data") + "volumes: {data: {}}\n"))?;
    project.apply(&testbed.laptop)?;
    testbed.connect_database(&project)?.query(FILL)?;
    fail_with_disposable(&testbed, &project)?;
    commit_second_server(&testbed)?;
    assert_eq!(count_rows(&testbed, &project)?, "1000");
    Ok(())
}

/// Checks the project out again, which leaves an empty `./data`.
fn replace_directory(testbed: &Testbed<'_>) -> Outcome {
    let node = testbed.fleet.cli(0);
    let project = testbed.write_project("ledger", &render_postgres("./data"))?;
    project.put("jaco.yaml", "deployment: ledger\nvolumes: {./data: {copy: 10s}}\n")?;
    project.apply(&node)?;
    testbed.connect_database(&project)?.query(FILL)?;
    wait_for_fresh_copy(testbed.fleet, "ledger/./data")?;

    node.run(&["stop", "ledger", WAIT])?;
    fs::remove_dir_all(project.path("data"))?;
    project.put("data/.gitkeep", "")?;
    node.run(&["start", "ledger"])?;
    testbed.wait_for_report("ledger", &["is no longer the directory"])?;
    testbed.wait_for_volume("ledger/./data", &[("state", "missing")])?;
    assert_eq!(fs::read_dir(project.path("data"))?.count(), 1);

    // The list asks the node, which may not have told the cluster yet.
    until(Timeout::NORMAL, "the promotion", || {
        node.run(&["volume", "promote", "ledger/./data", WAIT]).map_err(|error| error.to_string())
    })?;
    assert_eq!(count_rows(testbed, &project)?, "1000");
    Ok(node.run(&["delete", "ledger", WAIT]).map(drop)?)
}

/// Marks the data as disposable in a version that fails, and then drains its node.
fn fail_with_disposable(testbed: &Testbed<'_>, project: &Project) -> Outcome {
    let cli = &testbed.laptop;
    project.put("jaco.yaml", "deployment: till\nvolumes: {data: {disposable: true}}\n")?;
    project.edit("    pull_policy", "    command: [no-such-program]\n    pull_policy")?;
    assert_refused(&project.try_command(cli, &["apply", WAIT])?, "protection-weakened");
    let failed = project.try_command(cli, &["apply", WAIT, "--allow=protection-weakened"])?;
    assert_mentions(&failed, &["restores the earlier content"]);
    assert_eq!(count_rows(testbed, project)?, "1000");

    let node = testbed.fleet.cluster().node(project.locate("db")?.0).name();
    let drain = cli.try_run(&["node", "drain", node])?;
    assert_ne!(drain.code, 0, "{drain:?}");
    assert_mentions(&drain, &["--move-data"]);
    Ok(())
}

/// Commits a stack that mounts the database's volume as an external one.
fn commit_second_server(testbed: &Testbed<'_>) -> Outcome {
    let fleet = &*testbed.fleet;
    if lacks(fleet, "gitea") {
        return Ok(());
    }
    let volumes = "volumes: {data: {name: jaco_till_data, external: true}}\n";
    let copy = testbed.write_project("staging", &(render_postgres("data") + volumes))?;
    let gitea = Gitea::start(fleet)?;
    gitea.push(copy.files.directory(), "Add a staging copy")?;

    let [token, ca] = [("token", "token"), ("ca", "ca.pem")]
        .map(|(flag, file)| format!("--{flag}-file={}", gitea.locate(file)));
    fleet.cli(0).try_run(&["repo", "add", "apps", &gitea.https_url(), &token, &ca])?;
    assert_refused(&fleet.cli(0).try_run(&["repo", "sync", "apps", "--wait"])?, "volume-shared");
    assert!(copy.list_running("db")?.is_empty());
    Ok(())
}
