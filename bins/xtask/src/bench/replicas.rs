//! Compares orchestrators. They take turns on the same hosts.

use clap::{Args, ValueEnum};
use jaco_bench::{
    Contender, Jaco, Kubernetes,
    Measure::{self, Cost},
    Nomad, Samples, Swarm, race, start_with_compose, start_with_engines,
};
use jaco_harness::{EngineRelease, RigOptions, busybox_image, run};

use super::comparisons::Results;
use crate::{
    build::{self, BuildKind},
    compare::compose_program::ComposeProgram,
    error::Result,
    machine::{has, target},
    say, setup,
    testbed::{Testbed, TestbedOptions},
};

const REPLICAS: usize = 30;
const START: Measure = Cost("30 replicas start (s)");
const UPDATE: Measure = Cost("30 replicas are updated, three at a time (s)");
const RECOVERY: Measure = Cost("A host is cut off, until 30 replicas run again (s)");
const IDLE_CPU: Measure = Cost("Idle CPU per host, with the engine (% of a core)");
const IDLE_MEMORY: Measure = Cost("Idle memory per host, with the engine (MiB)");

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Orchestrator {
    Jaco,
    Swarm,
    Nomad,
    Kubernetes,
}

#[derive(Args, Clone, Default)]
pub(super) struct ReplicaOptions {
    #[command(flatten)]
    testbed: TestbedOptions,
    /// Runs only these orchestrators (comma-separated).
    #[arg(long, value_delimiter = ',')]
    only: Vec<Orchestrator>,
}

impl ReplicaOptions {
    /// Returns true if the results belong on the page, which describes all peers on test hosts.
    pub(super) fn is_published(&self) -> bool {
        self.only.is_empty() && !self.testbed.uses_ssh()
    }

    fn includes(&self, orchestrator: Orchestrator, programs: &[&str]) -> bool {
        if !self.only.is_empty() && !self.only.contains(&orchestrator) {
            return false;
        }
        let Some(missing) = programs.iter().find(|program| !has(program)) else { return true };
        say::loud(&format!("Skipping a peer: {missing} is not in PATH; conda-forge has it"));
        false
    }

    /// Returns the contenders, and adds their versions to `peers`.
    fn choose_contenders(&self, peers: &mut Vec<String>) -> Result<Vec<Box<dyn Contender>>> {
        let mut note_version = |program| -> Result<()> {
            let printed = run(program, &["--version"])?;
            peers.push(printed.lines().next().unwrap_or(program).replace(" Version:", ""));
            Ok(())
        };

        let mut contenders: Vec<Box<dyn Contender>> = Vec::new();
        if self.includes(Orchestrator::Jaco, &[]) {
            let (_, binaries) = build::binaries(BuildKind::Shipped)?;
            contenders.push(Box::new(Jaco::new(binaries)));
        }
        if self.includes(Orchestrator::Swarm, &[]) {
            contenders.push(Box::new(Swarm::default()));
        }
        if self.includes(Orchestrator::Nomad, &["nomad"]) {
            note_version("nomad")?;
            contenders.push(Box::new(Nomad::default()));
        }
        if self.includes(Orchestrator::Kubernetes, &Kubernetes::PROGRAMS) {
            let plugins = ("/usr/lib/cni/bridge", "containernetworking-plugins");
            setup::install_all(&[plugins, ("openssl", "openssl")])?;
            note_version("kubelet")?;
            note_version("etcd")?;
            contenders.push(Box::new(Kubernetes::default()));
        }
        Ok(contenders)
    }

    pub(super) fn compare(&self, rounds: u8) -> Result<Results> {
        setup::install_all(&[
            ("curl", "curl"),
            ("pgrep", "procps"),
            ("busybox", "busybox-static"),
        ])?;
        let mut peers = Vec::new();
        let mut contenders = self.choose_contenders(&mut peers)?;
        let compose = ComposeProgram::find()?;
        peers.push(format!("Compose {}", compose.version));

        // All hosts need the same engine: a swarm of different releases would be slower.
        let engine = EngineRelease::chosen()?.or(Some(EngineRelease::Installed));
        let testbed = self.testbed.open(&RigOptions { hosts: 3, engine, ..Default::default() })?;
        let machines = testbed.machines();
        let image = busybox_image(&target())?;
        for machine in &machines {
            machine.feed(&["docker", "import", "-cENV PATH=/bin", "-", "busybox:rig"], &image)?;
        }
        peers.push(machines[0].run(&["docker", "version", "-fDocker {{.Server.Version}}"])?);

        let mut samples = Samples::default();
        for _ in 0..rounds {
            for contender in &mut contenders {
                let name = contender.name();
                let times = race(contender.as_mut(), &machines, REPLICAS)?;
                say::note(&format!("{name}: {times:.1?}"));
                samples.add(START, name, times.start.as_secs_f64());
                samples.add(UPDATE, name, times.update.as_secs_f64());
                samples.add(RECOVERY, name, times.recovery.as_secs_f64());
                samples.add(IDLE_CPU, name, times.idle.cpu_percent);
                samples.add(IDLE_MEMORY, name, times.idle.mebibytes);
            }

            // These two orchestrate nothing, so only their start is compared.
            if let Testbed::Rig(rig) = &testbed
                && self.only.is_empty()
            {
                let with_compose = start_with_compose(rig, compose.command(), REPLICAS)?;
                samples.add(START, "Docker Compose", with_compose.as_secs_f64());
                let with_engines = start_with_engines(rig, REPLICAS)?;
                samples.add(START, "bare engines", with_engines.as_secs_f64());
            }
        }
        Ok(Results { samples, peers })
    }
}
