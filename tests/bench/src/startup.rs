//! Starts five services with health checks on one host, and measures the daemon while they idle.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use jaco_harness::{Cluster, Result, Run as _, Stack};

use crate::{
    Measure::{self, Cost},
    Samples, usage,
};

const STARTUP: Measure = Cost("Five services are healthy (s)");
const MEMORY: Measure = Cost("Resident memory of an idle daemon (MiB)");
const DATA_MEMORY: Measure = Cost("The same without mapped code (MiB)");
const IDLE_TIME: Duration = Duration::from_secs(40);
const COMPOSE: &str = "
x-service: &service
  image: busybox:rig
  command: httpd -f -p 80
  stop_signal: SIGKILL
  healthcheck: {test: [CMD, busybox, 'true'], interval: 1s}
services:
  db: {<<: *service, volumes: ['data:/data']}
  cache: *service
  api: {<<: *service, depends_on: {db: {condition: service_healthy}}}
  worker: {<<: *service, depends_on: [db, cache]}
  web: {<<: *service, depends_on: [api], ports: ['18080:80']}
volumes: {data: {}}
";

/// Compares a formed cluster of one node with Docker Compose on the same engine.
///
/// # Errors
/// Fails if the services do not start.
pub fn compare_startup(
    cluster: &mut Cluster,
    compose: impl Fn() -> Command,
    rounds: u8,
) -> Result<Samples> {
    let daemon = cluster.node_mut(0).process().map_or(0, |process| process.pid());
    let cli = cluster.cli(0);
    let stack = Stack::write(cluster.rig().directory().join("five"), "deployment: five", COMPOSE)?;
    let run_compose = |arguments: &[&str]| {
        let engine = cluster.rig().host(0).engine().environment();
        compose().envs(engine).current_dir(stack.directory()).args(arguments).text()
    };

    let mut samples = Samples::default();
    for _ in 0..rounds {
        let began = Instant::now();
        run_compose(&["up", "--wait"])?;
        samples.add(STARTUP, "Docker Compose", began.elapsed().as_secs_f64());
        run_compose(&["down", "--volumes"])?;

        let applied = cli.run(&["apply", &stack.manifest(), "--wait"])?;
        samples.add(STARTUP, "JACO", applied.took.as_secs_f64());
        usage::observe(IDLE_TIME);
        samples.add(MEMORY, "JACO", usage::read_mebibytes(daemon, "VmRSS"));
        samples.add(DATA_MEMORY, "JACO", usage::read_mebibytes(daemon, "RssAnon"));
        cli.run(&["delete", "five", "--volumes", "--purge", "--wait"])?;
    }
    Ok(samples)
}
