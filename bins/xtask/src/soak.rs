//! Implements `soak`, which runs the shipped binaries under a random operator and random faults.

use std::time::{Duration, UNIX_EPOCH};

use clap::{Args, ValueEnum, value_parser};
use jaco_harness::RigOptions;
use jaco_soak::{PlantedBug, Procedure, Programme, Soak};

use crate::{
    build::{self, BuildKind},
    error::{Result, TaskError},
    machine::{is_root, target},
    say, setup,
    testbed::{Testbed, TestbedOptions},
};

const TOOLS: [(&str, &str); 4] = [
    ("mkfs.ext4", "e2fsprogs"),
    ("xfs_io", "xfsprogs"),
    ("minisign", "minisign"),
    ("strace", "strace"),
];

#[derive(Args)]
pub(crate) struct SoakOptions {
    /// Repeats the procedures and faults of an earlier run.
    #[arg(long)]
    seed: Option<u64>,
    /// Time after which no new round starts.
    #[arg(long = "for", default_value = "2h", value_parser = humantime::parse_duration)]
    duration: Duration,
    /// Cuts the power of all hosts this many times, instead of causing other faults.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["duration", "ssh", "ssh_rig"])]
    power_cuts: Option<u32>,
    /// Number of test hosts.
    #[arg(long, default_value_t = 3, conflicts_with = "ssh")]
    #[arg(value_parser = value_parser!(u8).range(3..=5))]
    hosts: u8,
    /// Uses only these procedures, such as Move (comma-separated).
    #[arg(long, value_name = "PROCEDURE", value_delimiter = ',', value_parser = parse_procedure)]
    only: Vec<Procedure>,
    /// Plants a bug, for which the run should fail.
    #[arg(long, value_name = "BUG")]
    plant: Option<Bug>,
    #[command(flatten)]
    testbed: TestbedOptions,
}

#[derive(Clone, Copy, ValueEnum)]
enum Bug {
    DeletedCopy,
    MissingFsync,
}

fn parse_procedure(name: &str) -> Result<Procedure, String> {
    let has_name = |procedure: &Procedure| format!("{procedure:?}").eq_ignore_ascii_case(name);
    let found = Procedure::ALL.into_iter().find(has_name);
    found.ok_or_else(|| format!("choose from {:?}", Procedure::ALL))
}

impl SoakOptions {
    pub(crate) fn run(&self) -> Result<()> {
        // Even for other hosts, the images are built here.
        if !is_root() {
            return Err(TaskError::NotRoot { what: "the soak" });
        }
        setup::install_all(&TOOLS)?;
        let (_, binaries) = build::binaries(BuildKind::Shipped)?;

        let mut testbed =
            self.testbed.open(&RigOptions { hosts: self.hosts, ..Default::default() })?;
        let machines = testbed.machines();
        let rig = match &mut testbed {
            Testbed::Rig(rig) => Some(rig),
            Testbed::Ssh { .. } => None,
        };

        let soak = self.configure();
        let outcome = soak.run(&machines, rig, &binaries);
        say::note(&format!("The report is in {}", soak.output.display()));
        Ok(outcome?)
    }

    fn configure(&self) -> Soak {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let seed = self.seed.unwrap_or(now % 1_000_000);
        let programme =
            self.power_cuts.map_or(Programme::Faults(self.duration), Programme::PowerCuts);
        let procedures = match programme {
            _ if !self.only.is_empty() => self.only.clone(),
            Programme::Faults(_) => Procedure::ALL.into(),
            Programme::PowerCuts(_) => Procedure::STORING.into(),
        };
        let planted = self.plant.map(|bug| match bug {
            Bug::DeletedCopy => PlantedBug::DeletedCopy,
            Bug::MissingFsync => PlantedBug::MissingFsync,
        });
        let output = target().join(format!("soak/{now}-seed-{seed}"));
        Soak { seed, programme, procedures, planted, output, print: say::note }
    }
}
