//! Tests `jaco run` from a laptop, with a PostgreSQL server on the last host.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, Stdio},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};

use super::{
    postgres::render_postgres,
    testbed::{Testbed, assert_mentions, assert_refused},
};

const PSQL: [&str; 9] = ["run", "shop/db", "--", "psql", "-qAt", "-h", "db", "-U", "orders"];
const COUNT: &str = "select count(*) from notes";

fn wait_until_tasks_are_gone(testbed: &Testbed<'_>) -> Outcome {
    Ok(until(Timeout::NORMAL, "the tasks to be removed", || {
        let left = testbed.fleet.engine(2).containers(Some("jaco.service=db.run"));
        if left.as_ref().is_ok_and(Vec::is_empty) { Ok(()) } else { Err(format!("{left:?}")) }
    })?)
}

/// Starts a task that has deleted all rows, and commits at the end of its input.
fn begin_deletion(testbed: &Testbed<'_>) -> Outcome<Child> {
    let mut command =
        testbed.laptop.command(&[&PSQL[..], &["--single-transaction", "-f", "-"]].concat());
    let mut client =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    client.stdin.as_mut().ok_or("no input")?.write_all(b"delete from notes; select 'open';\n")?;
    let mut line = String::new();
    BufReader::new(client.stdout.as_mut().ok_or("no output")?).read_line(&mut line)?;
    assert_eq!(line, "open\n");
    Ok(client)
}

pub(crate) fn tasks_restore_and_repair_a_database_and_leave_nothing(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&[ApplicationImage::Postgres])?;
    let testbed = Testbed::form(fleet)?;
    let compose =
        format!("{}    stop_grace_period: 2s\nvolumes: {{data: {{}}}}\n", render_postgres("data"));
    let project = testbed.write_project("shop", &compose)?;
    let cli = &testbed.laptop;
    project.place(&["db"], "node3")?;
    project.apply(cli)?;
    let database = testbed.connect_database(&project)?;
    database
        .query("create table notes as select md5(n::text) from generate_series(1, 200000) n")?;

    let dump = cli.run(&["run", "shop/db", "--", "pg_dump", "-h", "db", "-U", "orders"])?;
    assert_mentions(&dump, &["shop.db.1 is running and writes to shop/data"]);
    project.put("dump.sql", dump.stdout)?;
    database.query("drop table notes")?;
    let restore = cli.command(&PSQL).stdin(File::open(project.path("dump.sql"))?).output()?;
    assert!(restore.status.success(), "{restore:?}");
    assert_eq!(database.query(COUNT)?, "200000");
    assert_refused(&cli.try_run(&["run", "shop/db"])?, "volume-shared");

    let mut client = begin_deletion(&testbed)?;
    client.kill()?;
    client.wait()?;
    wait_until_tasks_are_gone(&testbed)?;
    assert_eq!(database.query(COUNT)?, "200000", "a lost client is not the end of the input");

    cli.run(&["stop", "shop", "--wait=60s"])?;
    cli.run(&["run", "--entrypoint", "sh -c", "shop/db", "--", "rm $PGDATA/pg_wal/0*"])?;
    cli.run(&["start", "shop"])?;
    testbed.wait_for_report("shop", &["failed 3 times"])?;
    let repair = cli.run(&[
        "run",
        "-u",
        "postgres",
        "-w",
        "/var/lib/postgresql",
        "shop/db",
        "--",
        "pg_resetwal",
        "-f",
        "data",
    ])?;
    assert_mentions(&repair, &["Write-ahead log reset"]);
    cli.run(&["restart", "shop/db", "--wait=60s"])?;
    assert_eq!(testbed.connect_database(&project)?.query(COUNT)?, "200000");

    let mut client = cli
        .command(&["-q", "run", "shop/db", "--", "sleep", "1000"])
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    until(Timeout::NORMAL, "the task to run", || {
        project.locate("db.run").map_err(|e| e.to_string())
    })?;
    let node = testbed.fleet.cluster_mut().node_mut(2);
    node.kill()?;
    node.start()?;
    assert_eq!(client.wait()?.code(), Some(1));
    wait_until_tasks_are_gone(&testbed)
}
