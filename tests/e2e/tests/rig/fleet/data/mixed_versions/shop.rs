//! Provides the deployment that must not notice the upgrade: a site behind forward authentication, and PostgreSQL.

use std::net::SocketAddr;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Balancer, Cli, Host, Load, Target, Targets, Timeout, until};
use serde_json::Value;

use super::super::{
    postgres::render_postgres,
    project::{Project, WAIT, render_script_service},
    testbed::Testbed,
};
use crate::{
    fleet::lives::{StartTimes, start_times},
    stacks::QUIET,
};

const VOLUME: &str = "shop/data";
const SERVICES: [&str; 3] = ["db", "site", "sso"];
/// The password file of the authentication service, and the header that satisfies it.
const USERS: &str = "/:ann:s3cret";
const CREDENTIALS: &str = "Basic YW5uOnMzY3JldA==";
/// The port of the switch that leads to port 80 of the hosts.
const BALANCER_PORT: u16 = 8091;
/// The rate of requests with credentials, and also of those without.
const REQUESTS_PER_SECOND: u32 = 5;

pub(super) struct Shop {
    project: Project,
    /// The node of the database.
    node: String,
    /// The route's timeout in seconds. Changing it creates a revision, but no container.
    route_timeout: u32,
    /// The containers that the earlier version has started, by service and host.
    containers: Vec<Vec<StartTimes>>,
    /// The number of rows in the newest backup.
    backed_up_rows: u32,
}

/// Returns a service with a web server on every node. `users` is its password file.
fn render_web_server(name: &str, users: &str) -> String {
    let script = format!(
        "echo {name} >/tmp/index.html; echo {users} >/users; httpd -p 80 -h /tmp -c /users; {QUIET}"
    );
    render_script_service(name, &script, &[]) + "    deploy: {mode: global}\n"
}

fn list_containers(fleet: &Fleet) -> Outcome<Vec<Vec<StartTimes>>> {
    SERVICES.iter().map(|service| start_times(fleet, service)).collect()
}

/// Returns a request that must reach the site, and one that the authentication service must refuse.
fn create_targets(fleet: &Fleet, at: SocketAddr) -> [Target; 2] {
    let client = fleet.cluster().rig().host(0);
    let url = format!("http://{at}/");
    // Requests wait for a daemon that restarts, which takes many seconds on a busy machine.
    let target = |name| Target::on(client, name, &url).with_timeout(Timeout::NORMAL);
    [
        target("with credentials")
            .with_header("Authorization", CREDENTIALS)
            .with_expected_status(200),
        target("without credentials").with_expected_status(401),
    ]
}

impl Shop {
    pub(super) fn deploy(testbed: &Testbed<'_>, cli: &Cli, host: usize) -> Outcome<Self> {
        let compose = [
            render_postgres("data"),
            render_web_server("site", ""),
            render_web_server("sso", USERS),
            "volumes: {data: {}}\n".to_owned(),
        ];
        let mut shop = Self {
            project: testbed.write_project("shop", &compose.concat())?,
            node: testbed.fleet.cluster().node(host).name().to_owned(),
            route_timeout: 60,
            containers: Vec::new(),
            backed_up_rows: 0,
        };
        shop.write_jaco_yaml()?;
        shop.project.apply(cli)?;

        testbed.connect_database(&shop.project)?;
        shop.query("create table if not exists orders (id int primary key)")?;
        shop.containers = list_containers(testbed.fleet)?;
        shop.copy_and_back_up(testbed.fleet)?;
        Ok(shop)
    }

    fn write_jaco_yaml(&self) -> Outcome {
        let Self { node, route_timeout, .. } = self;
        let jaco = format!(
            "deployment: shop
services: [{{name: db, placement: hosts, hosts: [{node}]}}]
volumes: {{data: {{copy: 20s, max_pause: 1m, backup: '@yearly'}}}}
routes:
  - service: site
    port: 80
    timeout: {route_timeout}s
    auth: {{service: sso, port: 80, path: /}}
"
        );
        self.project.put("jaco.yaml", jaco)
    }

    /// Runs a statement that may be repeated, because a copy can pause the container at any time.
    fn query(&self, sql: &str) -> Outcome<String> {
        let command = format!("psql -h 127.0.0.1 -U orders -qAtc '{sql}'");
        Ok(until(Timeout::LONG, sql, || {
            self.project.run("db", &command).map_err(|error| error.to_string())
        })?)
    }

    /// Fills the table up to this number of rows.
    fn fill_table(&self, rows: u32) -> Outcome {
        self.query(&format!(
            "insert into orders select generate_series(1, {rows}) on conflict do nothing"
        ))?;
        Ok(())
    }

    /// Sends requests with and without credentials through a balancer, once every host serves the site.
    pub(super) fn start_requests(&self, fleet: &Fleet) -> Outcome<ShopRequests> {
        let rig = fleet.cluster().rig();
        let hosts: Vec<_> = rig.hosts().iter().map(Host::address).collect();
        for &host in &hosts {
            let [authenticated, _] = create_targets(fleet, (host, 80).into());
            let page =
                fleet.cluster().until(Timeout::NORMAL, "a host to serve the site", || {
                    authenticated.fetch().map_err(|error| error.to_string())
                })?;
            assert_eq!(page.trim(), "site");
        }

        let at = SocketAddr::from((rig.gateway(), BALANCER_PORT));
        let balancer = Balancer::start(at, hosts, 80)?;
        let targets = Targets::default();
        targets.set(create_targets(fleet, at).into());
        Ok(ShopRequests { load: Load::start(2 * REQUESTS_PER_SECOND, &targets), balancer })
    }

    /// Asserts that no container has restarted, and that every host still guards the site.
    pub(super) fn assert_untouched(&self, fleet: &Fleet) -> Outcome {
        assert_eq!(list_containers(fleet)?, self.containers, "the containers of {SERVICES:?}");
        for host in fleet.cluster().rig().hosts() {
            for target in create_targets(fleet, (host.address(), 80).into()) {
                target.fetch()?;
            }
        }
        Ok(())
    }

    /// Creates a revision, so that one version writes the guard and the volume's policy, and both read them.
    pub(super) fn change_route(&mut self, fleet: &Fleet, cli: &Cli) -> Outcome {
        self.route_timeout += 1;
        self.write_jaco_yaml()?;

        assert_eq!(self.apply(cli)?["changed"], true);
        self.assert_untouched(fleet)
    }

    /// Applies the same files again, which must change nothing.
    pub(super) fn apply_unchanged(&self, fleet: &Fleet, cli: &Cli) -> Outcome {
        let applied = self.apply(cli)?;
        assert_eq!(applied["changed"], false, "{applied}");
        self.assert_untouched(fleet)
    }

    fn apply(&self, cli: &Cli) -> Outcome<Value> {
        let output = self.project.apply_with(cli, &[WAIT, "-o", "json"])?;
        Ok(serde_json::from_str(&output.stdout)?)
    }

    /// Waits until the standing copy has been updated on another node.
    pub(super) fn wait_for_fresh_copy(&self, fleet: &Fleet) -> Outcome {
        let cli = fleet.cli(super::LAST);
        let mut previous = None;
        let copy =
            fleet.cluster().until(Timeout::LONG, "an update of the standing copy", || {
                let copies = cli.json(&["volume", "copies"]).map_err(|error| error.to_string())?;
                let is_standing = |copy: &&Value| {
                    copy["role"] == "standing" && copy["volumes"][0]["id"] == VOLUME
                };
                let copy = copies.as_array().into_iter().flatten().find(is_standing);
                let copy = copy.ok_or_else(|| copies.to_string())?;

                let previous = previous.get_or_insert_with(|| copy["taken_at"].clone());
                if copy["taken_at"] == *previous { Err(copy.to_string()) } else { Ok(copy.clone()) }
            })?;
        assert!(copy["node"] != self.node && copy["error"].is_null(), "{copy}");
        Ok(())
    }

    /// Adds rows, and asserts that the standing copy follows and a backup succeeds.
    pub(super) fn copy_and_back_up(&mut self, fleet: &Fleet) -> Outcome {
        self.backed_up_rows += 1000;
        self.fill_table(self.backed_up_rows)?;
        self.wait_for_fresh_copy(fleet)?;

        fleet.cli(super::LAST).run(&["volume", "backup", VOLUME, WAIT])?;
        assert_eq!(list_containers(fleet)?, self.containers, "the containers of {SERVICES:?}");
        Ok(())
    }

    /// Restores the newest backup, which was taken while the versions were mixed. This restarts the database.
    pub(super) fn restore_database(&self, testbed: &Testbed<'_>) -> Outcome {
        self.fill_table(self.backed_up_rows + 1)?;
        testbed.laptop.run(&["volume", "restore", VOLUME, WAIT])?;

        assert_eq!(self.query("select count(*) from orders")?, self.backed_up_rows.to_string());
        Ok(())
    }
}

/// The requests that are sent to the site in the background.
pub(super) struct ShopRequests {
    load: Load,
    balancer: Balancer,
}

impl ShopRequests {
    /// Stops sending, and asserts that each request with credentials has passed and each other one was refused.
    pub(super) fn finish(self, fleet: &Fleet) {
        let requests = self.load.finish();
        let summary =
            format!("{} as expected, slowest {:.0?}", requests.answered, requests.slowest);
        fleet.record("requests", summary);
        fleet.record("connections of each host", format!("{:?}", self.balancer.served()));

        assert!(requests.failed.is_empty(), "{:#?}", requests.failed);
        assert!(requests.answered > 500, "only {} were answered", requests.answered);
    }
}
