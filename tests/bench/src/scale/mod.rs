//! Measures clusters of 5 and of 50 nodes, both with 200 deployments and 2,000 replicas.

mod fleet;

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use jaco_harness::{EngineRelease, Result, Rig, RigOptions};

use self::fleet::{FakeFleet, UPLINK};
use crate::{Measure::Cost, Samples, ingress::failed, overview::OverviewSession, usage};

const SIZES: [u8; 2] = [5, 50];
const DEPLOYMENTS: usize = 200;
/// Usage is sampled once in this time.
const IDLE_TIME: Duration = Duration::from_secs(15);
/// The overview polls at this interval.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLLS_PER_ROUND: usize = 4;

/// Measures both sizes. The directory `programs` has `jaco` and `fake-node`.
///
/// # Errors
/// Fails if a command fails, or if replicas do not start.
pub fn measure_scale(programs: &Path, rounds: u8) -> Result<Samples> {
    let mut samples = Samples::default();
    for hosts in SIZES {
        let engine = Some(EngineRelease::Installed);
        let mut rig = Rig::up(&RigOptions { hosts, engine, ..RigOptions::default() })?;
        for index in 0..hosts {
            rig.host_mut(index.into()).stop_engine()?;
        }

        let fleet = FakeFleet::form(&rig, programs)?;
        ScaleRun { fleet, samples: &mut samples }.measure(rounds)?;
    }
    Ok(samples)
}

struct ScaleRun<'a> {
    fleet: FakeFleet<'a>,
    samples: &'a mut Samples,
}

impl ScaleRun<'_> {
    fn add(&mut self, title: &str, value: f64) {
        let title = format!("{} nodes: {title}", self.fleet.rig.hosts().len());
        eprintln!("{title}: {value:.2}");
        self.samples.add(Cost(title.leak()), "JACO", value);
    }

    fn measure(mut self, rounds: u8) -> Result<()> {
        self.fleet.grow_to(DEPLOYMENTS / 2)?;
        self.measure_overview(rounds)?;

        self.fleet.grow_to(DEPLOYMENTS)?;
        for step in [Self::measure_idle, Self::measure_commands, Self::replace_node] {
            for _ in 0..rounds {
                step(&mut self)?;
            }
        }
        Ok(())
    }

    fn measure_overview(&mut self, rounds: u8) -> Result<()> {
        let mut session = OverviewSession::open(self.fleet.cli(), &self.fleet.rig.directory())?;
        session.poll()?;

        let polls = POLLS_PER_ROUND * usize::from(rounds);
        let mut bytes = 0.0;
        for _ in 0..polls {
            usage::observe(POLL_INTERVAL);
            self.add("overview of 1,000 replicas (ms)", session.load()?.seconds * 1000.0);
            bytes += session.poll()?.bytes;
        }

        let seconds = POLL_INTERVAL.as_secs_f64() * polls as f64;
        self.add("idle overview (KB/s)", bytes / 1000.0 / seconds);
        Ok(())
    }

    fn measure_idle(&mut self) -> Result<()> {
        let pid = self.fleet.find_leader()?.process.pid();
        let cpu_time = usage::read_cpu_time(pid);
        let traffic = count_traffic(pid)?;
        usage::observe(IDLE_TIME);

        let share = usage::read_cpu_time(pid).saturating_sub(cpu_time).div_duration_f64(IDLE_TIME);
        let rate = (count_traffic(pid)? - traffic) / IDLE_TIME.as_secs_f64();
        self.add("idle leader's CPU (% of a core)", share * 100.0);
        self.add("idle leader's memory (MiB)", usage::read_mebibytes(pid, "VmRSS"));
        self.add("idle leader's traffic (KB/s)", rate / 1000.0);
        Ok(())
    }

    fn measure_commands(&mut self) -> Result<()> {
        let cli = self.fleet.cli().clone();
        self.add("`jaco status` (s)", cli.run(&["status"])?.took.as_secs_f64());

        let manifest = self.fleet.write_manifest("extra")?;
        let applied = cli.run(&["apply", &manifest, "--wait"])?;
        self.add("`jaco apply --wait` of 10 replicas (s)", applied.took.as_secs_f64());
        cli.run(&["delete", "extra", "--volumes", "--purge", "--wait"])?;
        Ok(())
    }

    fn replace_node(&mut self) -> Result<()> {
        let cli = self.fleet.cli().clone();
        let at = self.fleet.choose_victim();
        let mut lost = self.fleet.nodes.remove(at);
        let began = Instant::now();
        lost.process.kill()?;
        self.fleet.wait_for_replicas()?;
        self.add("a node dies, until its replicas run (s)", began.elapsed().as_secs_f64());

        let began = Instant::now();
        cli.run(&["node", "remove", &lost.name, "--force", "--wait"])?;
        let successor = self.fleet.add_node(self.fleet.rig.host(at))?;
        self.fleet.nodes.insert(at, successor);
        self.add("it is removed, and a new one joins (s)", began.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Returns the bytes that the host of a process has received and sent.
fn count_traffic(pid: i32) -> Result<f64> {
    let path = format!("/proc/{pid}/net/dev");
    let table = fs::read_to_string(&path).map_err(failed("read", path.as_ref()))?;
    let counters = table.lines().find_map(|line| line.trim().strip_prefix(&format!("{UPLINK}:")));
    // Each direction has eight counters, and the first one counts bytes.
    let bytes = counters.unwrap_or_default().split_whitespace().step_by(8);
    Ok(bytes.flat_map(str::parse::<f64>).sum())
}
