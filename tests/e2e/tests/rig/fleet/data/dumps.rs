//! Follows `docs/operations/dumps.md` with real databases.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};
use serde_json::{Value, json};

use super::{
    checks::{checks, run_concurrently},
    manual::{check_with_restic, find_block, list_blocks, run_script},
    project::{Project, WAIT, render_service},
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
            self::redis_is_dumped,
            self::postgres_gets_a_new_volume_and_a_new_password,
        ],
    )
}

/// A service `db` whose volume is `pgdata`, as in the manual.
struct Database<'a> {
    testbed: &'a Testbed<'a>,
    project: Project,
    /// The command that reads statements.
    client: &'a str,
}

impl<'a> Database<'a> {
    fn start(
        testbed: &'a Testbed<'a>,
        name: &str,
        mut service: Value,
        client: &'a str,
    ) -> Outcome<Self> {
        service["volumes"] = json!(["pgdata:/data"]);
        let worker = render_service("worker", &[]);
        let compose = format!("  db: {service}\n{worker}volumes: {{pgdata: {{}}}}\n");
        let mut project = testbed.write_project(name, &compose)?;
        if service["secrets"].is_array() {
            let secrets = "secrets: {password: {file: secrets/db_password.txt}}\n";
            project = testbed.write_project(name, &(compose + secrets))?;
            project.put("secrets/db_password.txt", "first\n")?;
        }

        project.apply(&testbed.laptop)?;
        Ok(Self { testbed, project, client })
    }

    fn query(&self, statement: &str) -> Outcome<String> {
        let script = format!("echo \"{statement}\" | {}", self.client);
        let run = || self.project.run("db", &script).map_err(|error| error.to_string());
        Ok(until(Timeout::LONG, statement, run)?)
    }

    /// Runs commands of the manual for this deployment.
    fn follow(&self, commands: &str) -> Outcome<String> {
        let name = &self.project.name;
        let script = commands
            .replace("shop/", &format!("{name}/"))
            .replace("shop --wait", &format!("{name} --wait"))
            .replace("maintenance shop", &format!("maintenance {name}"))
            .replace("--wait", "--wait=180s");
        run_script(&self.testbed.laptop, self.project.files.directory(), &script)
    }

    /// Applies these lines below `backup`, which must restart nothing.
    fn configure(&self, backup: &str) -> Outcome {
        let before = self.project.find_container("db")?;
        let name = &self.project.name;
        let lines = backup.replace('\n', "\n   ");
        let jaco = format!("deployment: {name}\nvolumes:\n pgdata:\n  backup:\n   {lines}\n");
        self.project.put("jaco.yaml", jaco)?;
        self.project.apply(&self.testbed.laptop)?;
        self.project.assert_untouched("db", &before)
    }

    /// Restores each kind of dump over newer data, and the last one after the volume was deleted.
    fn check_dumps(&self, kinds: &[&str], [store, spoil, read]: [&str; 3]) -> Outcome {
        let cli = &self.testbed.laptop;
        let name = &self.project.name;
        let (back_up, restore) = find_block("Database dumps", "sh").split_once('\n').unwrap();
        self.query(store)?;
        for kind in kinds {
            self.configure(kind)?;
            self.follow(back_up)?;
            self.query(spoil)?;
            self.follow(restore)?;
            assert_eq!(self.query(read)?, "kept", "{kind}");
        }

        let id = format!("{name}/pgdata");
        let backup = &cli.json(&["volume", "backup", &id, WAIT])?["backup"];
        self.follow("jaco volume export shop/pgdata --dump --output db.dump")?;
        cli.run(&["delete", name, "--volumes", WAIT])?;
        self.project.apply(cli)?;
        cli.run(&["volume", "restore", &id, "--backup", &text(backup, "id"), WAIT])?;
        assert_eq!(self.query(read)?, "kept");

        check_with_restic(
            self.project.files.directory(),
            &text(backup, "repository"),
            &self.testbed.recovery_key,
            "/pgdata.dump",
            "cmp db.dump restored/pgdata.dump",
        )
        .map(drop)
    }
}

fn start_postgres<'a>(testbed: &'a Testbed<'a>, name: &str) -> Outcome<Database<'a>> {
    let environment = json!({
        "PGDATA": "/data",
        "POSTGRES_USER": "shop",
        "POSTGRES_DB": "shop",
        "POSTGRES_PASSWORD_FILE": "/run/secrets/password",
        "POSTGRES_INITDB_ARGS": "--no-sync",
    });
    let service =
        json!({"image": "postgres:15", "environment": environment, "secrets": ["password"]});
    // Only a connection to the container's own address needs the password.
    let client = "PGPASSWORD=$(cat /run/secrets/password) psql -h db -U shop -qAt shop";
    Database::start(testbed, name, service, client)
}

fn postgres_is_dumped(testbed: &Testbed<'_>) -> Outcome {
    let kinds = [
        "dump: pg_dump -U shop --format=custom --compress=0 shop",
        find_block("Other databases", "yaml"),
        "dump: postgres",
    ];
    start_postgres(testbed, "postgres")?.check_dumps(&kinds, SQL)
}

fn mariadb_is_dumped(testbed: &Testbed<'_>) -> Outcome {
    let kinds = [
        "dump: MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb-dump --single-transaction shop",
        "dump: mariadb",
    ];
    Database::start(testbed, "mariadb", describe_mariadb(), "mariadb -ppw -N shop")?
        .check_dumps(&kinds, SQL)
}

/// Returns a service that initializes `/data` with a database `shop`, as the official image would.
pub(super) fn describe_mariadb() -> Value {
    let server = "mariadbd --user=root --datadir=/data --innodb-log-file-size=4M";
    let script = format!(
        "mkdir -p /run/mysqld; if [ ! -d /data/mysql ]; then mkdir /data/mysql /data/shop; \
         (echo 'use mysql;'; cat /usr/share/m*/*_system_tables.sql /usr/share/m*/*_tables_data.sql) \
         | {server} --bootstrap; fi; \
         echo \"set password for root@localhost = password('pw');\" >/tmp/init; \
         exec {server} --init-file=/tmp/init"
    );
    let environment = json!({"MARIADB_ROOT_PASSWORD": "pw"});
    json!({"image": "mariadb:10", "command": ["sh", "-c", script], "environment": environment})
}

fn sqlite_is_dumped(testbed: &Testbed<'_>) -> Outcome {
    // The open connection keeps the rows in the write-ahead log.
    let script = "(echo 'pragma journal_mode = wal; create table held (v);'; sleep 1d) | sqlite3 /data/shop.db";
    let service =
        json!({"image": "mariadb:10", "command": ["sh", "-c", script], "stop_signal": "SIGKILL"});
    Database::start(testbed, "sqlite", service, "sqlite3 /data/shop.db")?
        .check_dumps(&["dump: sqlite"], SQL)
}

fn redis_is_dumped(testbed: &Testbed<'_>) -> Outcome {
    for log in ["no", "yes"] {
        let command = format!("--appendonly {log} --requirepass pw");
        let service = json!({"image": "redis:7", "command": command});
        Database::start(testbed, &format!("redis-{log}"), service, "REDISCLI_AUTH=pw redis-cli")?
            .check_dumps(&["dump: redis"], REDIS)?;
    }
    Ok(())
}

/// The test images have one version of PostgreSQL. A new option of `initdb` also needs a reload.
fn postgres_gets_a_new_volume_and_a_new_password(testbed: &Testbed<'_>) -> Outcome {
    let database = start_postgres(testbed, "upgrade")?;
    let project = &database.project;
    database.query(SQL[0])?;
    database.configure("dump: postgres")?;

    let steps = list_blocks("Upgrade PostgreSQL to a new major version", "sh");
    database.follow(steps[0])?;
    project.edit("--no-sync", "--no-sync --data-checksums")?;
    project.edit("pgdata:/data", "pgdata16:/data")?;
    project.edit("{pgdata: {}}", "{pgdata16: {}}")?;
    project.files.edit("jaco.yaml", "pgdata:", "pgdata16:")?;
    database.follow(steps[1])?;
    assert_eq!(database.query("show data_checksums; select v from t")?, "on\nkept");

    database.follow(find_block("Rotate the password of PostgreSQL", "sh"))?;
    assert_ne!(project.read("db", "/run/secrets/password")?, "first");
    database.follow("jaco volume restore shop --wait")?;
    assert_eq!(database.query(SQL[2])?, "kept");
    Ok(())
}
