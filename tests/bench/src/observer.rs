//! Watches the processes of hosts, so that it treats all orchestrators and engines alike.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use jaco_harness::{Machine, Result, Timeout, in_parallel, until};

use crate::{contender::MARK, usage};

/// Test hosts share the list of processes, but not their network.
const FIND_OWN: &str = "pgrep --ns $$ --nslist net";
const REPLICA_TIMEOUT: Timeout = Timeout(Duration::from_mins(4));
const IDLE_TIME: Duration = Duration::from_secs(15);

/// The replicas that are counted.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Version {
    First,
    Updated,
}

fn count_replicas(machines: &[Machine], version: Version) -> Result<usize> {
    let pattern = match version {
        Version::First => format!(r"{MARK}\x00$"),
        Version::Updated => format!(r"{MARK}\x00updated\x00$"),
    };
    let script = format!("set -- '{pattern}'\n{}", include_str!("list_replicas.sh"));

    let count = AtomicUsize::new(0);
    in_parallel(machines, |machine| {
        count.fetch_add(machine.run_script(&script)?.lines().count(), Ordering::Relaxed);
        Ok(())
    })?;
    Ok(count.into_inner())
}

/// Waits until exactly this many replicas of a version run on these machines.
pub(crate) fn wait_for_replicas(machines: &[Machine], version: Version, n: usize) -> Result<()> {
    let what = format!("{n} replicas ({version:?}) on {} hosts", machines.len());
    until(REPLICA_TIMEOUT, &what, || {
        let count = count_replicas(machines, version).map_err(|error| error.to_string())?;
        if count == n { Ok(()) } else { Err(format!("{count} run")) }
    })
}

/// What an orchestrator and its engine use on the average host while nothing changes.
#[derive(Debug, Clone, Copy)]
pub struct IdleCost {
    /// The share of one core.
    pub cpu_percent: f64,
    /// The resident memory.
    pub mebibytes: f64,
}

pub(crate) fn measure_idle(machines: &[Machine], programs: &str) -> Result<IdleCost> {
    let average = |file: &str, numbers: &str| -> Result<f64> {
        let script = format!(
            "for p in $({FIND_OWN} -x '{programs}'); do awk '{numbers}' /proc/$p/{file}; done"
        );
        let mut sum = 0.0;
        for machine in machines {
            for line in machine.run_script(&script)?.lines() {
                sum += line.parse().unwrap_or(f64::NAN);
            }
        }
        Ok(sum / machines.len() as f64)
    };
    // These are hundredths of a second, and include the programs that a process has run.
    let read_ticks = || average("stat", "{ print $14 + $15 + $16 + $17 }");

    let before = read_ticks()?;
    let began = Instant::now();
    usage::observe(IDLE_TIME);
    let ticks = read_ticks()? - before;
    let cpu_percent = ticks / began.elapsed().as_secs_f64();
    let mebibytes = average("status", "/^VmRSS/ { print $2 / 1024 }")?;
    Ok(IdleCost { cpu_percent, mebibytes })
}
