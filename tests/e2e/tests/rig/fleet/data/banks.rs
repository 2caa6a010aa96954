//! Moves and copies PostgreSQL, MariaDB and SQLite while `bank.py` transfers money in them.

use std::{cell::Cell, process::Stdio};

use jaco_e2e::{Fleet, Outcome, times};
use jaco_harness::{ApplicationImage, Timeout, until};
use serde_json::{Value, json};

use super::{
    checks::{checks, run_concurrently},
    project::{Project, WAIT},
    testbed::Testbed,
};

/// Returns the number of transfers if the balances agree with them, and -1 otherwise.
pub(super) const INVARIANT: &str = "select case when (select sum(balance) from accounts) = 0 and \
    (select sum(balance * id) from accounts) = sum(payee - payer) then count(*) else -1 end as verdict from ledger";
/// The small buffer pool keeps InnoDB writing pages.
const MARIADB: &str = "mariadbd --user=root --datadir=/data --socket=/tmp/socket --skip-grant-tables --innodb-log-file-size=4M \
    --innodb-buffer-pool-size=6M --innodb-max-dirty-pages-pct=0.001 --innodb-max-dirty-pages-pct-lwm=0.001 --aria-pagecache-buffer-size=1M";

pub(crate) fn databases_are_moved_and_copied_under_load(fleet: &mut Fleet) -> Outcome {
    use ApplicationImage::{MariaDb, Postgres, Python, Redis};
    fleet.cluster().rig().load_applications(&[MariaDb, Postgres, Python, Redis])?;
    run_concurrently(
        &Testbed::form(fleet)?,
        checks![
            self::postgres_keeps_its_books,
            self::mariadb_keeps_its_books,
            self::sqlite_keeps_its_books
        ],
    )
}

fn postgres_keeps_its_books(testbed: &Testbed<'_>) -> Outcome {
    let server = json!({
        "image": "postgres:15",
        "command": "postgres -c min_wal_size=32MB",
        "environment": {"PGDATA": "/data", "POSTGRES_PASSWORD": "bank"},
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "start_period": "60s"},
    });
    let recover = "rm /data/postmaster.pid; chown postgres /data; chmod 700 /data; echo \"$0\" | \
        /usr/bin/setpriv --reuid postgres postgres --single -F -D /data postgres | sed -n 's/.*verdict = \"\\(.*\\)\".*/\\1/p'";
    Bank::open(testbed, "postgres", Some(server), recover)?.test()
}

fn mariadb_keeps_its_books(testbed: &Testbed<'_>) -> Outcome {
    let server = json!({"image": "mariadb:10", "command": ["sh", "-c", format!("mkdir -p /data/bank; exec {MARIADB}")]});
    let recover = format!(
        "printf 'use bank;\\n%s;\\n' \"$0 into outfile '/data/out'\" | {MARIADB} --bootstrap; cat /data/out"
    );
    Bank::open(testbed, "mariadb", Some(server), &recover)?.test()
}

fn sqlite_keeps_its_books(testbed: &Testbed<'_>) -> Outcome {
    let recover = "python -c \"import sqlite3; print(*sqlite3.connect('/data/bank').execute('$0').fetchone())\"";
    Bank::open(testbed, "sqlite", None, recover)?.test()
}

struct Bank<'a> {
    testbed: &'a Testbed<'a>,
    project: Project,
    volume: String,
    /// The service that runs `bank.py`.
    teller: &'static str,
    /// Starts the database on the files in `/data`, and prints the result of the query `$0`.
    recover: &'a str,
    /// The number of transfers at the last check.
    transfers: Cell<i64>,
}

impl<'a> Bank<'a> {
    fn open(
        testbed: &'a Testbed<'a>,
        name: &str,
        server: Option<Value>,
        recover: &'a str,
    ) -> Outcome<Self> {
        let teller = if server.is_some() { "teller" } else { "db" };
        let mut services = json!({"db": server, "redis": {"image": "redis:7"}});
        services[teller] = json!({
            "image": "python:3-slim", "command": "python /bank.py", "configs": ["bank.py"], "stop_signal": "SIGKILL",
            "environment": {"ENGINE": name, "INVARIANT": INVARIANT},
        });
        services["db"]["volumes"] = json!(["data:/data"]);
        let project = testbed.write_project(
            name,
            &format!(
                "  {services}\nvolumes: {{data: {{}}}}\nconfigs: {{bank.py: {{file: bank.py}}}}\n"
            ),
        )?;
        project.put("bank.py", include_str!("bank.py"))?;
        project.apply(&testbed.laptop)?;
        let image = services["db"]["image"].as_str().unwrap_or_default();
        testbed.fleet.engine(0).docker(&[
            "run",
            "-d",
            "--name",
            name,
            "--network=none",
            "--tmpfs=/data",
            "--entrypoint=sleep",
            image,
            "1d",
        ])?;
        Ok(Self {
            testbed,
            project,
            volume: format!("{name}/data"),
            teller,
            recover,
            transfers: Cell::new(0),
        })
    }

    fn record(&self, what: &str) {
        self.testbed.fleet.record(
            &self.project.name,
            format!("{what}; {} transactions so far", self.transfers.get()),
        );
    }

    fn test(&self) -> Outcome {
        self.audit()?;
        let moves = times(2, 20);
        let copies = times(4, 100);
        for _ in 0..moves {
            let target = (self.project.locate("db")?.0 + 1) % 3;
            self.testbed.laptop.run(&[
                "volume",
                "move",
                &self.volume,
                "--to",
                &format!("node{}", target + 1),
                WAIT,
            ])?;
            assert_eq!(self.project.locate("db")?.0, target);
            self.audit()?;
        }
        self.record(&format!("{moves} moves without a loss"));

        let list_events = || {
            self.testbed
                .laptop
                .run(&["events", &self.project.name, "-o", "json"])
                .map(|output| output.stdout)
        };
        let before = self.project.find_container("db")?;
        let events = list_events()?;
        let mut taken = Value::Null;
        self.configure("copy: 1s")?;
        for _ in 0..copies {
            let found = self.check_next_copy("pause", &mut taken)??;
            assert!(found >= self.transfers.replace(found), "the copy is outdated");
        }
        self.record(&format!("{copies} standing copies are right"));
        self.project.assert_untouched("db", &before)?;
        assert_eq!(list_events()?, events, "a pause is no illness");

        self.configure("copy: 1s, consistency: live")?;
        // A live copy is wrong only by chance, so only the long run waits for that.
        for attempt in 1..=times(0, 300) {
            if let Err(error) = self.check_next_copy("live", &mut taken)? {
                self.record(&format!("live copy {attempt} is wrong: {error}"));
                break;
            }
            assert!(attempt < 300, "the check accepts copies without the freeze");
        }
        self.configure("copy: off")?;
        self.audit()
    }

    /// Waits for new transfers, and checks the invariant and the acknowledged transactions.
    fn audit(&self) -> Outcome {
        let (host, teller) = self.project.locate(self.teller)?;
        let engine = self.testbed.fleet.engine(host);
        let found = until(Timeout::NORMAL, "new transfers", || {
            let printed = engine
                .docker(&["exec", &teller.id, "python", "/bank.py", "audit"])
                .map_err(|error| error.to_string())?;
            let is_news = |found: &i64| {
                *found > self.transfers.get() || (*found < 0 && self.transfers.get() > 0)
            };
            printed.parse().ok().filter(is_news).ok_or(printed)
        })?;
        assert!(found > self.transfers.replace(found), "the audit returns {found}");
        Ok(())
    }

    fn configure(&self, options: &str) -> Outcome {
        self.project.put(
            "jaco.yaml",
            format!("deployment: {}\nvolumes: {{data: {{{options}}}}}", self.project.name),
        )?;
        self.project
            .apply_with(&self.testbed.laptop, &["--allow=protection-weakened", WAIT])
            .map(drop)
    }

    /// Starts a database on a standing copy that is newer than `taken`, and returns its number of transfers.
    fn check_next_copy(
        &self,
        consistency: &str,
        taken: &mut Value,
    ) -> Outcome<Result<i64, String>> {
        let cli = &self.testbed.laptop;
        let is_next = |copy: &&Value| {
            copy["volumes"][0]["deployment"] == self.project.name
                && copy["role"] == "standing"
                && copy["consistency"] == consistency
                && copy["taken_at"] != *taken
        };
        let copy = until(Timeout::LONG, "the next copy", || {
            let all = cli.json(&["volume", "copies"]).map_err(|error| error.to_string())?;
            all.as_array().into_iter().flatten().find(is_next).cloned().ok_or(all.to_string())
        })?;
        *taken = copy["taken_at"].clone();
        let mut export = cli
            .command(&[
                "volume",
                "export",
                &self.volume,
                "--copy",
                copy["id"].as_str().unwrap_or_default(),
            ])
            .stdout(Stdio::piped())
            .spawn()?;
        let script = format!("rm -rf /data/*; tar -x -C /data; {}", self.recover);
        let mut check = self.testbed.fleet.engine(0).command(&[
            "exec",
            "-i",
            &self.project.name,
            "sh",
            "-c",
            &script,
            INVARIANT,
        ]);
        let output = check.stdin(export.stdout.take().ok_or("no output")?).output()?;
        drop(check);
        assert!(export.wait()?.success());
        let [verdict, log] = [&output.stdout, &output.stderr]
            .map(|bytes| String::from_utf8_lossy(bytes.trim_ascii()));
        Ok(verdict
            .parse()
            .ok()
            .filter(|found| *found > 0)
            .ok_or_else(|| format!("{verdict:?}, {:?}", Vec::from_iter(log.lines().rev().take(4)))))
    }
}
