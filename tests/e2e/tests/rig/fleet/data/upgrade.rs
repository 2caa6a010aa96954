//! Tests that an upgrade from the released version records all storage, and neither restarts a container nor changes a mount.
//!
//! `JACO_EARLIER_JACOD` and `JACO_EARLIER_JACO` specify the released binaries. Without them, the current ones stand in.

use std::{env, fs};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Cli, Container, NodeOptions, Timeout};

use super::{
    postgres::render_postgres,
    project::{Project, WAIT, render_service},
    testbed::Testbed,
};

/// A deployment that the released version has started.
struct EarlierDeployment {
    on_node: Project,
    on_laptop: Project,
    /// The index of the host that runs it.
    host: usize,
    /// The container of its only service, `db`.
    container: Container,
}

/// The machine from which a project is first applied.
#[derive(Clone, Copy)]
enum FirstClient {
    Node,
    Laptop,
}

/// The deployment that is not applied again, so that it restarts with a revision of the released version.
const DORMANT: &str = "dormant";

/// The files that the busybox containers write: the deployment and the path.
const WRITTEN_FILES: [(&str, &str); 8] = [
    ("mixed", "/named/mark"),
    ("mixed", "/anonymous/mark"),
    ("seeded", "/data/mark"),
    ("unseeded", "/data/mark"),
    (DORMANT, "/named/mark"),
    (DORMANT, "/anonymous/mark"),
    ("mixed", "/settings.json"),
    (DORMANT, "/settings.json"),
];

/// The ids of the engine volumes, each with its node.
const VOLUMES: [(&str, &str); 4] = [
    ("mixed/named", "node2"),
    ("mixed/db.1:/anonymous", "node2"),
    ("seeded/./data", "node3"),
    ("unseeded/./data", "node3"),
];

pub(crate) fn an_upgrade_keeps_every_container_on_its_storage(fleet: &mut Fleet) -> Outcome {
    let testbed = form_earlier_cluster(fleet)?;
    let deployments = deploy_all(&testbed)?;
    let find = |name: &str| {
        let mut projects = deployments.iter().map(|deployment| &deployment.on_node);
        projects.find(|project| project.name == name).unwrap()
    };
    let fill = "create table entries as select generate_series(1, 1000) as id";
    testbed.connect_database(find("postgres"))?.query(fill)?;
    for (name, path) in WRITTEN_FILES {
        find(name).run("db", &format!("echo written >{path}"))?;
    }

    for host in [1, 2, 0] {
        upgrade_host(testbed.fleet, host)?;
        deployments.iter().try_for_each(EarlierDeployment::assert_untouched)?;
    }
    for (id, node) in VOLUMES {
        testbed.wait_for_volume(id, &[("node", node), ("state", "in_use")])?;
    }
    // Version 0.1.1 has recorded only the absolute path of a node's directory. The next apply adds the relative path.
    let directory = format!("node1:{}", find("postgres").path("data").display());
    testbed.wait_for_row(&[("deployment", "postgres"), ("name", &directory)])?;

    for deployment in deployments.iter().filter(|deployment| deployment.on_node.name != DORMANT) {
        let node = testbed.fleet.cli(deployment.host);
        for (project, cli) in
            [(&deployment.on_laptop, &testbed.laptop), (&deployment.on_node, &node)]
        {
            for (version, cli) in [("current", cli.clone()), ("earlier", use_earlier_binary(cli))] {
                let output = project.apply(&cli)?;
                let now = project.find_container("db")?;
                assert_eq!(now.id, deployment.container.id, "the {version} jaco: {output:#?}");
            }
        }
    }
    deployments.iter().try_for_each(EarlierDeployment::assert_untouched)?;
    testbed.wait_for_volume("postgres/./data", &[("name", &directory)])?;

    // The containers that the current version creates find the same data.
    for deployment in &deployments {
        testbed.laptop.run(&["restart", &deployment.on_node.name, WAIT])?;
    }
    let database = testbed.connect_database(find("postgres"))?;
    assert_eq!(database.query("select count(*) from entries")?, "1000");
    for (name, path) in WRITTEN_FILES {
        assert_eq!(find(name).read("db", path)?, "written", "{path} of {name} after a restart");
    }
    testbed.wait_for_volume("mixed/./settings.json", &[("node", "node2"), ("kind", "file")])?;
    Ok(())
}

/// Restarts a daemon with the current binary, as a package manager does.
pub(super) fn upgrade_host(fleet: &mut Fleet, host: usize) -> Outcome {
    let current = fleet.cluster().binaries().jacod.clone();
    let node = fleet.cluster_mut().node_mut(host);
    node.binaries_mut().jacod = current;
    node.restart()?;
    Ok(fleet.cluster().wait_ready(Timeout::NORMAL)?)
}

pub(super) fn use_earlier_binary(cli: &Cli) -> Cli {
    env::var_os("JACO_EARLIER_JACO").map_or_else(|| cli.clone(), |binary| cli.with_binary(binary))
}

pub(super) fn form_earlier_cluster(fleet: &mut Fleet) -> Outcome<Testbed<'_>> {
    let cluster = fleet.cluster_mut();
    cluster.prepare(&NodeOptions::default())?;
    if let Some(earlier) = env::var_os("JACO_EARLIER_JACOD") {
        for node in cluster.nodes_mut() {
            node.binaries_mut().jacod = earlier.clone().into();
        }
    }
    cluster.start()?;
    let init = cluster.form()?;
    // A daemon that restarts slowly on a busy machine must not count as lost.
    fleet.cli(0).run(&["cluster", "set", "node_down_grace", "5m"])?;
    Ok(Testbed::new(fleet, &init))
}

/// Deploys each kind of storage that the released version has.
fn deploy_all(testbed: &Testbed<'_>) -> Outcome<Vec<EarlierDeployment>> {
    testbed.fleet.engine(0).load_applications(&[ApplicationImage::Postgres])?;
    let write = |name: &str, compose: &str, node: &str| -> Outcome<[Project; 2]> {
        let project = testbed.write_project(name, compose)?;
        project.place(&["db"], node)?;
        let checkout = project.check_out()?;
        Ok([project, checkout])
    };
    let postgres = write("postgres", &render_postgres("./data"), "node1")?;
    fs::create_dir(postgres[0].path("data"))?;

    let mounts = ["named:/named", "/anonymous", "./settings.json:/settings.json"];
    let compose = render_service("db", &mounts) + "volumes: {named: {}}\n";
    let mixed = write("mixed", &compose, "node2")?;
    let dormant = write(DORMANT, &compose, "node3")?;
    mixed.iter().chain(&dormant).try_for_each(|project| project.put("settings.json", "{}"))?;

    let relative = render_service("db", &["./data:/data"]);
    let seeded = write("seeded", &relative, "node3")?;
    seeded.iter().try_for_each(|project| project.put("data/seed", "seed"))?;
    // Version 0.1.1 replaces a missing directory by a volume, even on a node.
    let unseeded = write("unseeded", &relative, "node3")?;

    Ok(vec![
        EarlierDeployment::start(testbed, postgres, 0, FirstClient::Node)?,
        EarlierDeployment::start(testbed, mixed, 1, FirstClient::Laptop)?,
        EarlierDeployment::start(testbed, dormant, 2, FirstClient::Laptop)?,
        EarlierDeployment::start(testbed, seeded, 2, FirstClient::Laptop)?,
        EarlierDeployment::start(testbed, unseeded, 2, FirstClient::Node)?,
    ])
}

impl EarlierDeployment {
    fn start(
        testbed: &Testbed<'_>,
        [on_node, on_laptop]: [Project; 2],
        host: usize,
        client: FirstClient,
    ) -> Outcome<Self> {
        match client {
            FirstClient::Node => on_node.apply(&use_earlier_binary(&testbed.fleet.cli(host)))?,
            FirstClient::Laptop => on_laptop.apply(&use_earlier_binary(&testbed.laptop))?,
        };
        let container = on_node.find_container("db")?;
        Ok(Self { on_node, on_laptop, host, container })
    }

    fn assert_untouched(&self) -> Outcome {
        self.on_node.assert_untouched("db", &self.container)
    }
}
