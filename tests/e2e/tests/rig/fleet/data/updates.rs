//! Tests updates of the example stack `orders`, whose `web` gets requests by route, by published port, and by name through nginx.

use jaco_e2e::{Fleet, Outcome, is_long_run};
use jaco_harness::ApplicationImage;

use super::{journey::copy_example, testbed::Testbed};
use crate::fleet::zero_downtime::{Update, UpdateTrial};

/// The files in which an update replaces strings.
const FILES: [&str; 7] = [
    "compose.yml",
    ".env",
    "nginx.conf",
    "secrets/api_key.txt",
    "app/Dockerfile",
    "app/healthcheck.py",
    "app/web.py",
];

/// The first seven updates have one of each kind.
const UPDATES: [Update; 20] = [
    ("image", &[("VERSION = \"1", "VERSION = \"2")], None),
    ("environment", &[("GREETING=hello", "GREETING=hi")], None),
    ("port", &[("8000", "9000")], None),
    ("service name", &[(" web:", " site:")], None),
    ("network", &[("front]", "edge]")], None),
    ("secret", &[("key-one", "key-two")], None),
    ("more replicas", &[("replicas: 2", "replicas: 3")], None),
    ("fewer replicas", &[("replicas: 3", "replicas: 1")], None),
    ("image of one replica", &[("VERSION = \"2", "VERSION = \"3")], None),
    ("port of one replica", &[("9000", "8000")], None),
    ("name of one replica", &[(" site:", " web:")], None),
    ("network of one replica", &[("edge]", "front]")], None),
    ("secret of one replica", &[("key-two", "key-three")], None),
    ("replicas and environment", &[("replicas: 1", "replicas: 4"), ("=hi", "=hey")], None),
    (
        "replicas and image",
        &[("replicas: 4", "replicas: 3"), ("VERSION = \"3", "VERSION = \"4")],
        None,
    ),
    ("nginx.conf", &[("timeout 2s", "timeout 3s")], None),
    ("added network", &[("front]", "front, edge]")], None),
    ("removed network", &[("front, edge]", "edge]")], None),
    ("name and port", &[(" web:", " site:"), ("8000", "9000")], None),
    ("secret and environment", &[("key-three", "key-two"), ("=hey", "=hi")], None),
];

const BROKEN: [Update; 7] = [
    ("broken image", &[("VERSION = ", "VERSION = undefined + ")], Some("failed to boot")),
    ("broken environment", &[("REDIS_HOST: ", "REDIS: ")], Some("REDIS_HOST")),
    ("broken port", &[("0.0.0.0:9000", "0.0.0.0:9001")], Some("healthcheck_failed")),
    (
        "broken service name",
        &[(" site:", " shop:"), ("web:app", "shop:app")],
        Some("failed to boot"),
    ),
    ("broken network", &[("[default, edge]", "[edge]")], Some("failed to boot")),
    ("broken secret", &[("key-two", "revoked")], Some("failed to boot")),
    (
        "broken replicas",
        &[("replicas: 3", "replicas: 4, resources: {limits: {memory: 8m}}")],
        Some("memory"),
    ),
];

pub(crate) fn the_example_stack_is_updated_under_load_without_a_failed_request(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
    let (per_second, updates) =
        if is_long_run() { (100, &UPDATES[..]) } else { (20, &UPDATES[..7]) };
    let testbed = Testbed::form(fleet)?;
    give_daemons_cpu_shares(testbed.fleet)?;
    let project = copy_example(testbed.fleet, "laptop", "orders")?;
    let web = "\n  web:\n    ports: ['80:8000', '18081:8000']\n    networks: [default, front]\n    \
               secrets: [db_password, api_key]\n    deploy: {replicas: 2}\n";
    project.edit("\n  web:\n", web)?;
    project.edit("\n  nginx:\n", "\n  nginx:\n    networks: [front]\n")?;
    project.edit(
        "\nsecrets:\n",
        "\nnetworks: {front: {}, edge: {}}\nsecrets:\n  api_key: {file: ./secrets/api_key.txt}\n",
    )?;
    project.put("secrets/api_key.txt", "key-one")?;
    project.files.edit(".env", "8080", "18082")?;
    // The application refuses to start without its queue or a valid key.
    let checks = "queue = connect_queue()\nqueue.ping()\nassert open('/run/secrets/api_key').read().startswith('key')\n";
    project.files.edit("app/web.py", "queue = connect_queue()\n", checks)?;
    if is_long_run() {
        // At times, one replica gets all 300 requests per second. With threads and an access log,
        // gunicorn falls behind on two busy cores until nginx runs out of connections.
        project.files.edit("app/Dockerfile", r#""--threads=4", "--access-logfile=-", "#, "")?;
    }
    let cli = testbed.laptop.with_engine(&testbed.fleet.engine(2));
    project.apply_with(&cli, &["--build", "--wait=240s"])?;
    let mut trial = UpdateTrial::start(testbed.fleet, per_second)?;
    for update in updates.iter().chain(&BROKEN) {
        let apply = || project.try_command(&cli, &["apply", "--build", "--wait=240s"]);
        trial.apply(testbed.fleet, *update, &FILES.map(|file| project.path(file)), apply)?;
    }
    trial.finish();
    Ok(())
}

/// The long run saturates two slow cores. A daemon that gets no CPU also stalls its userspace mesh.
fn give_daemons_cpu_shares(fleet: &mut Fleet) -> Outcome {
    let cluster = fleet.cluster_mut();
    for n in 0..cluster.nodes().len() {
        let pid = cluster.node_mut(n).process().ok_or("a daemon is not running")?.pid();
        cluster.rig().hosts()[n].give_cpu_share(pid)?;
    }
    Ok(())
}
