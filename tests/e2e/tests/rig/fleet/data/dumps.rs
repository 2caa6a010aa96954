//! Follows the manual's recipes for dumps with real databases.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};
use serde_json::{Value, json};

use super::{
    checks::{checks, run_concurrently},
    manual::{check_with_restic, find_block, run_script},
    project::WAIT,
    testbed::Testbed,
};
use crate::restores::text;

/// The statements that store a value, spoil it and read it.
const SQL: [&str; 3] = [
    "create table t (v text); insert into t values ('kept');",
    "update t set v = 'spoilt';",
    "select v from t;",
];
const REDIS: [&str; 3] = ["set v kept", "set v spoilt", "get v"];

pub(crate) fn the_dump_recipes_work_both_ways(fleet: &mut Fleet) -> Outcome {
    use ApplicationImage::{MariaDb, Postgres, Redis};
    fleet.cluster().rig().load_applications(&[MariaDb, Postgres, Redis])?;
    run_concurrently(
        &Testbed::form(fleet)?,
        checks![
            self::postgres_is_dumped,
            self::mariadb_is_dumped,
            self::sqlite_is_dumped,
            self::redis_is_dumped
        ],
    )
}

fn postgres_is_dumped(testbed: &Testbed<'_>) -> Outcome {
    let service = json!({"image": "postgres:15", "environment": {"PGDATA": "/data", "POSTGRES_PASSWORD": "pw", "POSTGRES_DB": "shop"}});
    follow_recipe(testbed, "PostgreSQL", service, "psql -h 127.0.0.1 -U postgres -qAt shop", SQL)
}

fn mariadb_is_dumped(testbed: &Testbed<'_>) -> Outcome {
    let server = "mariadbd --user=root --datadir=/data --innodb-log-file-size=4M";
    let script = format!(
        "mkdir -p /run/mysqld /data/mysql /data/shop; (echo 'use mysql;'; cat /usr/share/m*/*_system_tables.sql /usr/share/m*/*_tables_data.sql) | {server} --bootstrap; \
         echo \"set password for root@localhost = password('pw');\" >/tmp/init; exec {server} --init-file=/tmp/init"
    );
    let service = json!({"image": "mariadb:10", "command": ["sh", "-c", script], "environment": {"MARIADB_ROOT_PASSWORD": "pw"}});
    follow_recipe(testbed, "MariaDB", service, "mariadb -ppw -N shop", SQL)
}

fn sqlite_is_dumped(testbed: &Testbed<'_>) -> Outcome {
    // The open connection keeps the rows in the write-ahead log.
    let script = "(echo 'pragma journal_mode = wal; create table held (v);'; sleep 1d) | sqlite3 /data/shop.db";
    let service =
        json!({"image": "mariadb:10", "command": ["sh", "-c", script], "stop_signal": "SIGKILL"});
    follow_recipe(testbed, "SQLite", service, "sqlite3 /data/shop.db", SQL)
}

fn redis_is_dumped(testbed: &Testbed<'_>) -> Outcome {
    ["--appendonly no", "--appendonly yes"].into_iter().try_for_each(|command| {
        follow_recipe(
            testbed,
            "Redis",
            json!({"image": "redis:7", "command": command}),
            "redis-cli",
            REDIS,
        )
    })
}

/// Restores a dump over newer data, and into an empty volume.
fn follow_recipe(
    testbed: &Testbed<'_>,
    heading: &str,
    mut service: Value,
    client: &str,
    [store, spoil, read]: [&str; 3],
) -> Outcome {
    let name = heading.to_lowercase();
    let cli = &testbed.laptop;
    service["volumes"] = json!(["data:/data"]);
    let project =
        testbed.write_project(&name, &format!("  db: {service}\nvolumes: {{data: {{}}}}\n"))?;
    project.put(
        "jaco.yaml",
        format!(
            "deployment: {name}\nvolumes:\n data:\n  backup:\n   {}\n",
            find_block(heading, "yaml")
        ),
    )?;
    let query = |statement: &str| {
        until(Timeout::LONG, statement, || {
            project
                .run("db", &format!("echo \"{statement}\" | {client}"))
                .map_err(|error| error.to_string())
        })
    };
    project.apply(cli)?;
    query(store)?;
    let done = cli.json(&["volume", "backup", &format!("{name}/data"), WAIT])?;
    query(spoil)?;

    let mut restore = [find_block("Dumps", "sh"), find_block(heading, "sh")]
        .join("\n")
        .replace("shop/", &format!("{name}/"));
    if service["command"] == "--appendonly yes" {
        restore = restore.replace("dump.rdb", "appendonly.aof");
    }
    for _ in 0..2 {
        project.apply(cli)?;
        query("")?;
        run_script(cli, project.files.directory(), &restore)?;
        assert_eq!(query(read)?, "kept");
        cli.run(&["delete", &name, "--volumes", WAIT])?;
    }
    check_with_restic(
        project.files.directory(),
        &text(&done["backup"], "repository"),
        &testbed.recovery_key,
        "/data.dump",
        "cmp db.dump restored/data.dump",
    )
    .map(drop)
}
