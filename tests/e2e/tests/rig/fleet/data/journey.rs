//! Tests that the example stack `orders` keeps its rows on the way from Docker Compose on one host to a cluster with a
//! staging copy, a failed update and a rollback.

use std::{env, path::Path, process::Command, time::Instant};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Cli, Engine, Run as _, Stack, Timeout, until};
use serde_json::Value;

use super::{
    hazards::assert_keeps_database,
    postgres::{Postgres, render_postgres},
    project::Project,
    testbed::{Testbed, assert_mentions, assert_refused},
};
use crate::stacks::named;

const ORDERS: u64 = 100_000;
/// The name that Docker Compose gives the database's volume.
const COMPOSE_VOLUME: &str = "orders_pgdata";
/// The services start one after the other, each after a health check.
const WAIT: &str = "--wait=240s";
const BUILD_AND_WAIT: &[&str] = &["--build", WAIT];

/// The state of the scenario between its steps.
struct Journey<'a> {
    testbed: Testbed<'a>,
    /// The project on the first host, where Docker Compose has run it.
    on_host: Project,
    /// The project on the laptop.
    on_laptop: Project,
    /// A `jaco` on the laptop, which builds with the last host's engine.
    laptop: Cli,
    /// The summary of the orders under Docker Compose.
    summary: Value,
    step_started: Instant,
}

pub(crate) fn a_database_moves_from_compose_and_keeps_its_rows(fleet: &mut Fleet) -> Outcome {
    let mut journey = Journey::start_under_compose(fleet)?;
    journey.move_to_jaco()?;
    journey.verify("move from Compose")?;
    journey.add_hosts()?;
    journey.verify("two more hosts")?;
    journey.apply_from_laptop()?;
    journey.verify("apply from a laptop")?;
    journey.add_staging()?;
    journey.verify("staging copy")?;
    journey.fail_update()?;
    journey.verify("failed update")?;
    journey.roll_back()?;
    journey.verify("rollback")?;
    journey.laptop.run(&["delete", "staging", "--volumes", "--purge", WAIT])?;
    journey.verify("deletion of staging")?;
    journey.delete_production()
}

/// Copies the example to a directory that is called `orders`, from which Compose and JACO derive the project's name.
pub(super) fn copy_example(fleet: &Fleet, machine: &str, deployment: &str) -> Outcome<Project> {
    copy_stack(fleet, "orders", machine, deployment)
}

/// Copies one of the example stacks to a directory of the same name.
pub(super) fn copy_stack(
    fleet: &Fleet,
    stack: &str,
    machine: &str,
    deployment: &str,
) -> Outcome<Project> {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/stacks").join(stack);
    let files = Stack::copy(&example, fleet.scratch()?.join(machine).join(stack))?;
    Ok(Project::new(fleet, deployment, files))
}

/// Runs Docker Compose on the first host.
fn run_compose(fleet: &Fleet, project: &Project, arguments: &[&str]) -> Outcome<String> {
    let binary = env::var_os("COMPOSE_BIN").unwrap_or_else(|| "docker-compose".into());
    let mut command = Command::new(binary);
    command.args(arguments).current_dir(project.files.directory());
    Ok(command.envs(fleet.engine(0).environment()).text()?)
}

/// Connects to the database that Docker Compose runs.
fn connect_under_compose(fleet: &Fleet) -> Outcome<Postgres> {
    let containers = fleet.engine(0).containers(Some("com.docker.compose.service=db"))?;
    Postgres::connect(fleet.engine(0), &containers.first().ok_or("Compose runs no db")?.id)
}

pub(super) fn read_summary(database: &Postgres) -> Outcome<Value> {
    Ok(serde_json::from_str(&database.query("select row_to_json(s) from summary s")?)?)
}

impl<'a> Journey<'a> {
    /// Runs the stack under Docker Compose, fills its database, and creates a cluster of that host.
    fn start_under_compose(fleet: &'a mut Fleet) -> Outcome<Self> {
        let started = Instant::now();
        fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
        let on_host = copy_example(fleet, "host", "orders")?;
        run_compose(fleet, &on_host, &["up", "-d", "--build"])?;
        let database = connect_under_compose(fleet)?;
        database.query(&format!("call fill_orders({ORDERS})"))?;
        let summary = read_summary(&database)?;
        assert!(summary["orders"] == ORDERS && summary["consistent"] == true, "{summary}");

        fleet.daemons()?;
        let init = fleet.cluster().init()?;
        fleet.cluster().wait_members_ready(&[0], Timeout::NORMAL)?;
        fleet.record("start under Compose", format!("{:.1?}", started.elapsed()));
        let on_laptop = copy_example(fleet, "laptop", "orders")?;
        let testbed = Testbed::new(fleet, &init);
        let laptop = testbed.laptop.with_engine(&testbed.fleet.engine(2));
        Ok(Self { testbed, on_host, on_laptop, laptop, summary, step_started: Instant::now() })
    }

    /// Checks that the database is intact and has all rows, and that the site shows them.
    fn verify(&mut self, step: &str) -> Outcome {
        let database = self.testbed.connect_database(&self.on_host)?;
        assert_eq!(read_summary(&database)?, self.summary, "after the step: {step}");
        database.check_integrity()?;
        self.wait_for_page(0, "/summary", |summary| *summary == self.summary)?;
        self.testbed.fleet.record(step, format!("{:.1?}", self.step_started.elapsed()));
        self.step_started = Instant::now();
        Ok(())
    }

    /// Waits until a host serves the expected document through production's nginx.
    fn wait_for_page(
        &self,
        host: usize,
        path: &str,
        is_expected: impl Fn(&Value) -> bool,
    ) -> Outcome {
        let host = self.testbed.fleet.cluster().rig().host(host);
        let url = format!("http://{}:8080{path}", host.address());
        Ok(until(Timeout::NORMAL, &url, || {
            let page = host.http_get(&url).map_err(|error| error.to_string())?;
            if serde_json::from_str(&page).is_ok_and(|page| is_expected(&page)) {
                Ok(())
            } else {
                Err(page)
            }
        })?)
    }

    fn read_connection_limit(&self) -> Outcome<String> {
        self.testbed.connect_database(&self.on_host)?.query("show max_connections")
    }

    fn move_to_jaco(&self) -> Outcome {
        let fleet = &*self.testbed.fleet;
        let cli = fleet.cli(0).with_engine(&fleet.engine(0));
        let refused = self.on_host.try_command(&cli, &["apply", "--build"])?;
        assert_refused(&refused, "volume-in-use");
        assert_mentions(&refused, &["orders/pgdata", "docker compose -p orders down"]);
        assert_eq!(fleet.engine(0).containers(Some("jaco.deployment"))?, []);

        run_compose(fleet, &self.on_host, &["down"])?;
        self.on_host.apply_with(&cli, BUILD_AND_WAIT)?;
        let fields = [("name", COMPOSE_VOLUME), ("node", "node1"), ("origin", "adopted")];
        self.testbed.wait_for_volume("orders/pgdata", &fields)?;
        Ok(())
    }

    fn add_hosts(&self) -> Outcome {
        let cluster = self.testbed.fleet.cluster();
        cluster.join(1, 0)?;
        cluster.join(2, 0)?;
        cluster.wait_ready(Timeout::NORMAL)?;
        self.wait_for_page(2, "/summary", |summary| *summary == self.summary)
    }

    fn apply_from_laptop(&self) -> Outcome {
        let database = self.on_host.find_container("db")?;
        let queue = self.on_host.find_container("redis")?;
        self.on_laptop.files.edit("app/web.py", "VERSION = \"1\"", "VERSION = \"2\"")?;
        self.on_laptop.apply_with(&self.laptop, BUILD_AND_WAIT)?;
        self.wait_for_page(0, "/", |page| page["version"] == "2")?;
        self.on_host.assert_untouched("db", &database)?;
        self.on_host.assert_untouched("redis", &queue)
    }

    /// Deploys a copy whose Compose project has production's name, too.
    fn add_staging(&self) -> Outcome {
        let before = self.on_host.find_container("db")?;
        let staging = copy_example(self.testbed.fleet, "staging", "staging")?;
        staging.put("jaco.yaml", named("staging"))?;
        staging.files.edit(".env", "HTTP_PORT=8080", "HTTP_PORT=8081")?;
        let shared = format!("\n  pgdata: {{name: {COMPOSE_VOLUME}}}\n");
        staging.edit("\n  pgdata:\n", &shared)?;
        assert_refused(&staging.try_command(&self.laptop, &["apply", "--build"])?, "volume-shared");
        // `jaco diff` does not take services with `build`.
        let compose = format!("{}volumes:{shared}", render_postgres("pgdata"));
        let preview = self.testbed.write_project("preview", &compose)?;
        assert_mentions(&preview.try_command(&self.laptop, &["diff"])?, &["volume-shared"]);

        staging.edit(&shared, "\n  pgdata:\n")?;
        staging.apply_with(&self.laptop, BUILD_AND_WAIT)?;
        let database = self.testbed.connect_database(&staging)?;
        assert_eq!(read_summary(&database)?["orders"], 0, "staging has its own data");
        database.query("call fill_orders(10)")?;
        self.on_host.assert_untouched("db", &before)
    }

    /// Applies a change of the database that works, together with a version of `web` that does not start.
    fn fail_update(&self) -> Outcome {
        let image = "    image: postgres:15\n";
        let command = "    command: [postgres, -c, max_connections=77]\n";
        self.on_laptop.edit(image, &format!("{image}{command}"))?;
        self.on_laptop.files.edit("app/web.py", "VERSION = \"2\"", "VERSION = undefined")?;
        assert_keeps_database(
            &self.on_laptop.try_command(&self.laptop, &["apply", "--build", WAIT])?,
        );
        self.testbed.fleet.wait_active(0, "orders")?;
        assert_eq!(self.read_connection_limit()?, "77", "the database was downgraded");
        self.wait_for_page(0, "/", |page| page["version"] == "2")
    }

    fn roll_back(&self) -> Outcome {
        let output = self.laptop.run(&["rollback", "orders", WAIT])?;
        let warns = |line: &str| line.starts_with("warning") && line.contains("db");
        assert!(output.stderr.lines().any(warns), "no warning about db:\n{}", output.stderr);
        assert_eq!(self.read_connection_limit()?, "100");
        Ok(())
    }

    /// Deletes the deployment, shows that Docker Compose could take its volume back, and then deletes the volume.
    fn delete_production(&self) -> Outcome {
        let fleet = &*self.testbed.fleet;
        self.laptop.run(&["delete", "orders", "--volumes", WAIT])?;
        assert!(self.testbed.has_volume(0, COMPOSE_VOLUME)?, "Compose's volume was deleted");
        run_compose(fleet, &self.on_host, &["up", "-d", "db"])?;
        let database = connect_under_compose(fleet)?;
        assert_eq!(read_summary(&database)?, self.summary, "back under Compose");
        database.check_integrity()?;
        run_compose(fleet, &self.on_host, &["down"])?;

        self.laptop.run(&["volume", "remove", "orders/pgdata", "--purge"])?;
        let trash = self.laptop.json(&["volume", "list", "--trash"])?.to_string();
        assert!(!trash.contains("pgdata"), "{trash}");

        // The anonymous volume of Compose's Redis does not belong to JACO. That of JACO's Redis is
        // in the trash, which a node keeps in a volume.
        let is_left = |name: &String| {
            name == COMPOSE_VOLUME
                || (name.starts_with("jaco") && !name.starts_with("jaco-copies_"))
        };
        Ok(until(Timeout::NORMAL, "the volumes of both deployments to be deleted", || {
            let engines = fleet.engines();
            let volumes: Result<Vec<_>, _> = engines.iter().map(Engine::volumes).collect();
            let volumes = volumes.map_err(|error| error.to_string())?.concat();
            if volumes.iter().any(is_left) { Err(volumes.join(", ")) } else { Ok(()) }
        })?)
    }
}
