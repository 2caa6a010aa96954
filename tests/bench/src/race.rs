//! Measures the times of one contender. The observer queries only the container engines.

use std::{
    thread,
    time::{Duration, Instant},
};

use jaco_harness::{Engine, Result, Rig, Timeout, until};

use crate::Contender;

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
}

/// Counts the running containers on these hosts.
fn running(rig: &Rig, hosts: &[usize], label: &str) -> usize {
    let engines: Vec<Engine> = hosts.iter().map(|n| rig.host(*n).engine().clone()).collect();
    let filter = format!("label={label}");
    // The engines are queried in parallel: one after the other would take as long as the measured times.
    thread::scope(|scope| {
        let ask = |engine: &Engine| {
            let list = engine.docker(&["ps", "-q", "--filter", &filter]).unwrap_or_default();
            list.lines().count()
        };
        let asked: Vec<_> = engines.iter().map(|engine| scope.spawn(move || ask(engine))).collect();
        asked.into_iter().map(|count| count.join().unwrap_or(0)).sum()
    })
}

pub(crate) fn wait(rig: &Rig, hosts: &[usize], label: &str, replicas: usize) -> Result<()> {
    let what = format!("{replicas} containers on {} hosts", hosts.len());
    until(Timeout::LONG, &what, || match running(rig, hosts, label) {
        count if count >= replicas => Ok(()),
        count => Err(format!("{count} run")),
    })
}

/// Forms a cluster, starts and updates replicas, disconnects a host, and removes everything.
///
/// # Errors
/// Fails if the contender refuses a request or is not ready in time.
#[expect(clippy::disallowed_methods, reason = "the pauses separate measurements")]
pub fn race(contender: &mut dyn Contender, rig: &Rig, replicas: usize) -> Result<Times> {
    contender.form(rig)?;
    let all: Vec<usize> = (0..rig.hosts().len()).collect();
    let asked = Instant::now();
    contender.deploy(rig, replicas)?;
    wait(rig, &all, contender.label(), replicas)?;
    let start = asked.elapsed();

    // Both contenders must have noticed that their replicas run.
    thread::sleep(SETTLING_TIME);
    let asked = Instant::now();
    contender.update(rig)?;
    wait(rig, &all, "updated", replicas)?;
    until(Timeout::LONG, "the old containers to stop", || {
        match running(rig, &all, contender.label()) {
            count if count == replicas => Ok(()),
            count => Err(format!("{count} run")),
        }
    })?;
    let update = asked.elapsed();
    thread::sleep(SETTLING_TIME);

    let lost = contender.choose_follower(rig)?;
    let rest: Vec<usize> = all.into_iter().filter(|n| *n != lost).collect();
    let cut = Instant::now();
    rig.host(lost).cut()?;
    let recovered = wait(rig, &rest, contender.label(), replicas);
    let recovery = cut.elapsed();
    rig.host(lost).heal()?;
    recovered?;
    contender.wait_ready(rig)?;
    contender.remove(rig)?;
    Ok(Times { start, update, recovery })
}
