//! Takes one contender through a start, an update and the loss of a host.

use std::time::{Duration, Instant};

use jaco_harness::{Machine, Result, in_parallel};

use crate::{
    Contender,
    observer::{IdleCost, Version, measure_idle, wait_for_replicas},
    usage::observe,
};

/// The pause between two measurements.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// The times of one contender.
#[derive(Debug, Clone, Copy)]
pub struct Times {
    /// From the request until the last container runs.
    pub start: Duration,
    /// From the request for a rolling update until only new containers run.
    pub update: Duration,
    /// From the loss of a host until all replicas run on the other hosts.
    pub recovery: Duration,
    /// The cost of the cluster while the replicas run.
    pub idle: IdleCost,
}

/// Forms a cluster, starts and updates replicas, disconnects a host, and removes everything.
///
/// # Errors
/// Fails if the contender refuses a request or is not ready in time.
pub fn race(contender: &mut dyn Contender, machines: &[Machine], replicas: usize) -> Result<Times> {
    let measured = measure(contender, machines, replicas);
    let removed = contender.remove(machines);
    let times = measured?;
    removed?;
    in_parallel(machines, Machine::clear)?;
    Ok(times)
}

fn measure(contender: &mut dyn Contender, machines: &[Machine], replicas: usize) -> Result<Times> {
    contender.form(machines)?;
    observe(SETTLING_TIME);
    let asked = Instant::now();
    contender.deploy(machines, replicas)?;
    wait_for_replicas(machines, Version::First, replicas)?;
    let start = asked.elapsed();

    // The contender must have noticed that its replicas run.
    observe(SETTLING_TIME);
    let idle = measure_idle(machines, contender.programs())?;

    let asked = Instant::now();
    contender.update(machines)?;
    wait_for_replicas(machines, Version::Updated, replicas)?;
    wait_for_replicas(machines, Version::First, 0)?;
    let update = asked.elapsed();
    observe(SETTLING_TIME);

    let mut rest = machines.to_vec();
    let lost = rest.remove(contender.choose_follower(machines)?);
    let cut = Instant::now();
    lost.drop_packets(&rest, 100)?;
    let recovered = wait_for_replicas(&rest, Version::Updated, replicas);
    let recovery = cut.elapsed();
    lost.heal()?;
    recovered?;
    Ok(Times { start, update, recovery, idle })
}
