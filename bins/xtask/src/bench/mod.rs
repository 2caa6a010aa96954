//! Implements `bench`: compares JACO with other programs, and writes the results into `docs/performance.md`.

mod comparisons;
mod page;
mod replicas;

use clap::{Args, Subcommand, value_parser};
use jaco_bench::{compare_backup_memory, compare_backups};

use self::replicas::ReplicaOptions;
use crate::{
    error::{Result, TaskError},
    machine::{cargo, is_root, run},
    say,
};

/// Without a subcommand, runs all comparisons.
#[derive(Args)]
pub(crate) struct Bench {
    #[command(subcommand)]
    only: Option<Comparison>,
    /// Number of rounds; results are medians.
    #[arg(long, global = true, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    rounds: u8,
    /// Seconds of each load in a round.
    #[arg(long, global = true, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    seconds: u8,
}

#[derive(Clone, Subcommand)]
enum Comparison {
    /// Runs the benchmarks of the code.
    Code {
        /// Arguments for the benchmarks.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Deploys a large image and small changes: JACO, a registry and Docker Compose.
    Images,
    /// Starts and updates thirty replicas, and loses a host: JACO, Swarm, Nomad, Kubernetes, Compose and bare engines.
    #[command(alias = "swarm")]
    Replicas(ReplicaOptions),
    /// Starts five services, beside Docker Compose, and measures the idle daemon.
    Startup,
    /// Measures clusters of 5 and of 50 nodes.
    Scale,
    /// Measures what clients see while a host is cut off.
    Failover,
    /// Copies and moves of a volume, beside rsync.
    Volumes,
    /// Backups and restores of a volume, beside restic.
    Backups,
    /// Memory for the backup and restore of 200,000 files, beside restic.
    BackupMemory {
        /// Uses a million files, which can take over half an hour per round.
        #[arg(long)]
        million: bool,
    },
    /// Measures the recording of usage.
    Monitoring,
    /// Compares HTTP proxies: JACO, HAProxy, nginx and Caddy.
    Ingress,
    /// Compares DNS answers per second: JACO and dnsmasq.
    Names,
    /// Compares tunnels in user space: the mesh and wireguard-go.
    Mesh,
}

impl Bench {
    pub(crate) fn run(&self) -> Result<()> {
        use Comparison::{
            BackupMemory, Backups, Code, Failover, Images, Ingress, Mesh, Monitoring, Names,
            Replicas, Scale, Startup, Volumes,
        };
        let Self { rounds, seconds, .. } = *self;
        let all = vec![
            Images,
            Startup,
            Replicas(ReplicaOptions::default()),
            Scale,
            Failover,
            Volumes,
            Backups,
            BackupMemory { million: false },
            Monitoring,
            Ingress,
            Names,
            Mesh,
        ];
        let selected = match &self.only {
            Some(only) => vec![only.clone()],
            None => all,
        };

        for comparison in selected {
            let flags = match comparison {
                BackupMemory { million: true } => " --million",
                _ => "",
            };
            let (name, results) = match comparison {
                Code { arguments } => return bench_code(&arguments),
                Names => ("names", comparisons::names(rounds)?),
                Replicas(options) if !options.is_published() => {
                    say::data(&page::render_table(&options.compare(rounds)?.samples));
                    continue;
                }
                _ if !is_root() => return Err(TaskError::NotRoot { what: "the comparison" }),
                Images => ("images", comparisons::images(rounds)?),
                Replicas(options) => ("replicas", options.compare(rounds)?),
                Startup => ("startup", comparisons::startup(rounds)?),
                Scale => ("scale", comparisons::scale(rounds)?),
                Failover => ("failover", comparisons::failover(rounds)?),
                Volumes => ("volumes", comparisons::volumes(rounds)?),
                Backups => ("backups", comparisons::backups(compare_backups, rounds)?),
                BackupMemory { million } => {
                    let compare =
                        |cluster: &mut _, rounds| compare_backup_memory(cluster, rounds, million);
                    ("backup-memory", comparisons::backups(compare, rounds)?)
                }
                Monitoring => ("monitoring", comparisons::monitoring(rounds)?),
                Ingress => ("ingress", comparisons::ingress(rounds, seconds)?),
                Mesh => ("mesh", comparisons::mesh(rounds, seconds)?),
            };

            let command =
                format!("cargo xtask bench {name}{flags} --rounds {rounds} --seconds {seconds}");
            say::data(&page::update(name, &command, &results)?);
        }
        Ok(())
    }
}

/// Runs the benchmarks of the code, whose results are only printed.
fn bench_code(arguments: &[String]) -> Result<()> {
    let mut bench = cargo(&["bench", "-p", "jaco-api", "-p", "jaco-engine", "--benches", "--"]);
    run(bench.args(arguments))
}
