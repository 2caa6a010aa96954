//! Measures the resource usage of an idle cluster.

use std::{fs, time::Duration};

use jaco_e2e::{Bench, Outcome, observe};

use crate::stacks::{named, shell};

const REPLICAS: u32 = 50;
const WATCH_TIME: Duration = Duration::from_secs(60);
/// Maximum processor time of an idle daemon, in percent of one core.
const MAX_PERCENT: f64 = 1.0;
/// Maximum resident memory of an idle daemon.
const MAX_KIB: u64 = 50 << 10;

/// Returns the factor by which the programs under test may exceed the limits of what is shipped. Programs that are built
/// with the tests have assertions, and are hardly optimised. `cargo xtask test --only-rig --shipped` checks the limits.
fn build_factor() -> u32 {
    if std::env::var_os("JACO_UNOPTIMISED").is_some() { 2 } else { 1 }
}

/// Returns the processor time of a process in clock ticks (100 per second on Linux).
fn ticks(pid: i32) -> Outcome<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields: Vec<&str> = stat.rsplit_once(") ").ok_or("odd stat")?.1.split(' ').collect();
    Ok(fields[11].parse::<u64>()? + fields[12].parse::<u64>()?)
}

/// Returns a memory size of a process in KiB: `VmRSS`, `RssAnon` or `RssFile`.
fn kib(pid: i32, key: &str) -> Outcome<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find(|line| line.starts_with(key)).ok_or("no such size")?;
    Ok(line.split_whitespace().nth(1).ok_or("an odd size")?.parse()?)
}

pub(crate) fn fifty_replicas_cost_nothing(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let many = format!("    deploy:\n      replicas: {REPLICAS}\n");
    // Without health checks, only the daemon causes load.
    let stack = bench.stack(&named("idle"), &shell("exec sleep 86400", &many))?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=5m"])?;
    bench.wait_active("idle")?;
    // The work after the last start does not belong to the idle state.
    observe(Duration::from_secs(10), || Ok(()))?;

    let commit = |bench: &Bench| -> Outcome<(u64, u64)> {
        let status = bench.cli().json(&["cluster", "status"])?;
        Ok((
            status["commit_index"].as_u64().ok_or("no index")?,
            status["term"].as_u64().ok_or("no term")?,
        ))
    };
    let pid = bench.node_mut().process().ok_or("it runs")?.pid();
    let before = commit(bench)?;
    let ticks_before = ticks(pid)?;
    let started = std::time::Instant::now();
    observe(WATCH_TIME, || Ok(()))?;
    let used = ticks(pid)? - ticks_before;
    let share = used as f64 / started.elapsed().as_secs_f64();
    let resident = kib(pid, "VmRSS:")?;
    let after = commit(bench)?;

    bench.record("raft entries in 60 s", after.0 - before.0);
    bench.record("processor", format!("{share:.2} % of one core"));
    bench.record("resident memory", format!("{:.1} MiB", resident as f64 / 1024.0));
    let parts = (kib(pid, "RssAnon:")?, kib(pid, "RssFile:")?);
    bench.record("of that", format!("{} KiB data, {} KiB program", parts.0, parts.1));
    assert_eq!(after, before, "an idle cluster writes nothing");
    assert!(share < MAX_PERCENT * f64::from(build_factor()), "{share:.2} % of one core");
    assert!(resident < MAX_KIB * u64::from(build_factor()), "{resident} KiB");
    Ok(())
}
