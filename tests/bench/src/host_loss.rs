//! Measures what the clients of other nodes see while a host is cut off.

use jaco_harness::{
    ApplicationImage, Cluster, Load, Requests, Result, Stack, Target, Targets, Timeout, until,
};

/// Requests per second on each way.
const PER_SECOND: u32 = 20;
/// The ports that lead to the service by route, by published port, and by name.
const PORTS: [u16; 3] = [80, 18081, 18082];
/// The first node has no replica of `web`, which it would prefer. `proxy` connects by name, and repeats no request.
const COMPOSE: &str = r#"
services:
  web:
    image: nginx:stable
    ports: ["80:80", "18081:80"]
    configs: [{source: web, target: /etc/nginx/nginx.conf}]
    deploy: {replicas: 2, placement: {constraints: [node.hostname != node1]}}
  proxy:
    image: nginx:stable
    ports: ["18082:80"]
    configs: [{source: proxy, target: /etc/nginx/nginx.conf}]
    depends_on: [web]
    deploy: {placement: {constraints: [node.hostname == node1]}}
configs:
  web: {content: "events {} http { server { return 200 ok; } }"}
  proxy: {content: "events {} http { server { location / { proxy_pass http://web; } } }"}
"#;

/// Cuts off the last of three hosts until its replica runs elsewhere. Returns the requests by route, port and name.
///
/// # Errors
/// Fails if the service does not start, or the cluster does not recover.
pub fn lose_host(cluster: &Cluster) -> Result<[Requests; 3]> {
    let rig = cluster.rig();
    let cli = cluster.cli(0);
    rig.load_applications(&[ApplicationImage::Nginx])?;
    let stack = Stack::write(rig.directory().join("loss"), "deployment: loss\n", COMPOSE)?;
    cli.run(&["apply", &stack.manifest(), "--wait=90s"])?;
    let others = &rig.hosts()[..2];
    let targets = PORTS.map(|_| Targets::default());
    for (port, targets) in PORTS.iter().zip(&targets) {
        let url = format!("http://127.0.0.1:{port}/");
        for host in others.iter().cycle().take(16) {
            until(Timeout::NORMAL, &url, || {
                host.http_get(&url).map_err(|error| error.to_string())
            })?;
        }
        targets.set(others.iter().map(|host| Target::on(host, &host.name(), &url)).collect());
    }
    let loads = targets.each_ref().map(|targets| Load::start(PER_SECOND, targets));
    rig.host(2).cut()?;
    until(Timeout::LONG, "both replicas to run on the other hosts", || {
        let mut running = 0;
        for host in &rig.hosts()[..2] {
            let ids = host.engine().docker(&["ps", "-q", "--filter=label=jaco.service=web"]);
            running += ids.map_err(|error| error.to_string())?.lines().count();
        }
        if running >= 2 { Ok(()) } else { Err(format!("{running} run")) }
    })?;
    let requests = loads.map(Load::finish);
    rig.host(2).heal()?;
    cluster.wait_ready(Timeout::LONG)?;
    cli.run(&["delete", "loss", "--wait=90s"])?;
    Ok(requests)
}
