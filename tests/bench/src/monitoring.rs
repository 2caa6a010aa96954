//! Measures the recording of 100 replicas.

use std::{
    fs,
    time::{Duration, UNIX_EPOCH},
};

use jaco_harness::{Cluster, Result, Stack, Timeout, run, until};

use crate::{Measure::Cost, Samples};

const COMPOSE: &str =
    "services: {web: {image: 'busybox:rig', command: httpd -f -p 80, stop_signal: SIGKILL}}";

/// Waits for a second of the sampling interval, and returns the seconds of CPU that a process has used.
fn read_cpu_at(pid: i32, second: u64) -> Result<f64> {
    until(Timeout::NORMAL, "the time", || {
        (UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() % 15 == second)
            .then_some(())
            .ok_or(String::new())
    })?;
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    Ok(threads
        .filter_map(|thread| {
            fs::read_to_string(thread.path().join("schedstat"))
                .ok()?
                .split(' ')
                .next()?
                .parse::<f64>()
                .ok()
        })
        .sum::<f64>()
        / 1e9)
}

/// Measures a formed cluster of one node.
///
/// # Errors
/// Fails if the deployments do not start.
pub fn measure_monitoring(cluster: &mut Cluster, rounds: u8) -> Result<Samples> {
    let daemon = cluster.node_mut(0).process().map_or(0, |process| process.pid());
    let mut samples = Samples::default();
    let cli = cluster.cli(0);
    let directory = cluster.rig().directory();
    let address = cluster.rig().host(0).address();
    let names: Vec<_> = (1..=100).map(|number| format!("application-{number}")).collect();
    let wait_for = |count, state: &str| {
        cluster.wait_everywhere(
            &[0],
            Timeout(Duration::from_mins(10)),
            state,
            &["get", "replicas"],
            |all| {
                all.as_array().into_iter().flatten().filter(|row| row["state"] == state).count()
                    == count
            },
        )
    };
    cli.run(&["cluster", "set", "node_replica_limit", "2000"])?;
    for name in &names {
        let jaco = format!(
            "deployment: {name}\nroutes: [{{domain: {name}.test, service: web, port: 80, tls: off}}]"
        );
        cli.run(&["apply", &Stack::write(directory.join(name), &jaco, COMPOSE)?.manifest()])?;
    }
    wait_for(100, "running")?;
    // The first two samples look the containers up.
    for round in 0..2 + 4 * u32::from(rounds) {
        run(
            "curl",
            &[
                "-s",
                "--noproxy",
                "*",
                "--connect-to",
                &format!("::{address}:"),
                "http://application-[1-100].test",
            ],
        )?;
        let before = read_cpu_at(daemon, 14)?;
        let after = read_cpu_at(daemon, 1)?;
        if round >= 2 {
            samples.add(
                Cost("Recording 100 replicas (% of a core)"),
                "JACO",
                (after - before) / 0.15,
            );
        }
    }
    Ok(samples)
}
