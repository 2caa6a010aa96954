//! Tests previews of the example stack `orders` beside its production.

use std::time::{Duration, Instant};

use jaco_e2e::{ClientLoad, ClientLoadOptions, Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};

use super::{
    journey::{copy_example, read_summary},
    testbed::{Testbed, assert_mentions},
};
use crate::fleet::{client_load::record_results, own_proxies::wait_for_page, route_options::ask};

const JACO: &str =
    "deployment: orders\nacme: 'off'\nroutes: [{domain: orders.test, service: nginx, port: 80}]\n";
const PREVIEWS: [&str; 5] = ["pr-1", "pr-2", "pr-3", "pr-4", "pr-5"];
const ORDERS: u64 = 10_000;

pub(crate) fn five_previews_run_beside_production_and_expire(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
    let init = fleet.form()?;
    let testbed = Testbed::new(fleet, &init);
    let fleet = &*testbed.fleet;
    let project = copy_example(fleet, "laptop", "orders")?;
    project.put("jaco.yaml", JACO)?;
    // A plain copy of this project would share the volume, the network and the port.
    project.edit(
        "\n  pgdata:\n",
        "\n  pgdata: {name: pgdata}\nnetworks: {default: {name: backend}}\n",
    )?;
    project.edit("${GREETING}", "${JACO_URL:-production}")?;
    // Half of the load is POST requests.
    project.files.edit(
        "app/web.py",
        "@app.get(\"/summary\")",
        "@app.route(\"/summary\", methods=[\"GET\", \"POST\"])",
    )?;
    let admin = testbed.laptop.with_engine(&fleet.engine(2));
    project.apply_with(&admin, &["--build", "--wait=240s"])?;
    let database = testbed.connect_database(&project)?;
    database.query(&format!("call fill_orders({ORDERS})"))?;
    let summary = read_summary(&database)?;
    let container = project.find_container("db")?;
    let issued = admin.json(&[
        "token",
        "issue",
        "--name",
        "ci",
        "--role",
        "deployer",
        "--deployments",
        "orders-pr-*",
    ])?;
    let [token, fingerprint] =
        [&issued["token"], &init["ca_fingerprint"]].map(|value| value.as_str().unwrap_or_default());
    let ci = fleet
        .cli(0)
        .over_tls(
            fleet.cluster().node(0).server(),
            &["--token", token, "--ca-fingerprint", fingerprint],
        )
        .with_engine(&fleet.engine(2));
    let hosts: Vec<_> = fleet.cluster().rig().hosts().iter().map(|host| host.address()).collect();
    let clients = ClientLoad::start(&ClientLoadOptions {
        nodes: hosts.iter().map(|at| (*at, 80).into()).collect(),
        domain: "orders.test".to_owned(),
        path: "/summary".to_owned(),
        per_second: 5,
        connections: 1,
        sockets: 0,
        timeout: Duration::from_secs(20),
    });

    assert_eq!(
        project
            .try_command(&ci, &["apply", "--build", "--preview=pr-1", "--data-from=orders"])?
            .error_code(),
        Some("permission_denied")
    );
    for (n, name) in PREVIEWS.into_iter().enumerate() {
        let started = Instant::now();
        let domain = format!("{name}.orders.test");
        let at = hosts[n % 3];
        let (cli, option, rows) =
            if n == 0 { (&admin, "--data-from=orders", ORDERS) } else { (&ci, "--ttl=1h", 0) };
        let output =
            project.apply_with(cli, &["--build", "--wait=240s", "--preview", name, option])?;
        assert_mentions(&output, &[&format!("\nhttp://{domain}")]);
        wait_for_page(fleet, at, &domain, &domain)?;
        fleet.record(&format!("{name} {option}"), format!("{:.1?}", started.elapsed()));
        assert!(ask(at, "POST /orders", &domain, "Content-Length: 0\r\n", "")?.status < 300);
        let own =
            testbed.connect_database(&copy_example(fleet, name, &format!("orders-{name}"))?)?;
        assert_eq!(read_summary(&own)?["orders"], rows + 1);
        own.check_integrity()?;
    }
    let leader = fleet.cluster().leader(&[0])?;
    PREVIEWS.iter().try_for_each(|name| {
        project.apply_with(&ci, &["--preview", name, "--ttl=30s"]).map(drop)
    })?;
    admin.run(&["cluster", "transfer-leader"])?;
    assert_ne!(fleet.cluster().leader(&[leader])?, leader);
    assert!(
        list_everything(&testbed)?.contains("pr-5.orders.test"),
        "it has expired before the leader changed"
    );
    until(Timeout(Duration::from_mins(3)), "the end of the previews", || {
        let all = list_everything(&testbed).map_err(|error| error.to_string())?;
        if all.contains("orders-pr-") { Err(all) } else { Ok(()) }
    })?;

    let seen = clients.finish();
    record_results(fleet, &seen);
    assert!(seen.answered > 0 && seen.failed.is_empty(), "{:?}", seen.failed);
    hosts.iter().try_for_each(|at| wait_for_page(fleet, *at, "pr-1.orders.test", "no route"))?;
    assert_eq!(read_summary(&database)?, summary);
    database.check_integrity()?;
    project.assert_untouched("db", &container)
}

/// Lists the deployments, routes, volumes, networks and containers of the cluster and its engines.
fn list_everything(testbed: &Testbed<'_>) -> Outcome<String> {
    let mut all = Vec::new();
    for command in [
        ["get", "deployments"],
        ["get", "routes"],
        ["get", "networks"],
        ["volume", "list"],
        ["volume", "copies"],
    ] {
        all.push(testbed.laptop.json(&command)?.to_string());
    }
    for engine in testbed.fleet.engines() {
        all.extend(
            [
                engine.volumes()?,
                engine.networks()?,
                vec![engine.docker(&["ps", "--all", "--format={{.Names}}"])?],
            ]
            .concat(),
        );
    }
    Ok(all.join("\n"))
}
