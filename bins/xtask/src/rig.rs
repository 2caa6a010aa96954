//! Implements `rig`, which manages hosts for experiments.

use std::os::unix::process::CommandExt;

use clap::Subcommand;
use jaco_harness::{
    Binaries, Cluster, HarnessError, NodeOptions, RigOptions, Skew, busybox_image, shop_image,
};

use crate::{
    build::{self, BuildChoice, BuildKind},
    error::{Result, TaskError},
    machine::is_root,
    say, setup,
};

const NAME: &str = "jrig";

#[derive(Subcommand)]
pub(crate) enum Rig {
    /// Starts hosts, each with a container engine and a daemon.
    Up {
        /// Number of hosts.
        #[arg(default_value_t = 1)]
        hosts: u8,
        /// Creates a cluster of all hosts.
        #[arg(long)]
        form: bool,
        #[command(flatten)]
        build: BuildChoice,
    },
    /// Runs a command in a host's network, with the environment variables for its engine and daemon.
    Exec {
        /// Number of the host, from 1.
        host: usize,
        /// Command to run.
        #[arg(trailing_var_arg = true, required = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Disconnects a host from the network.
    Cut {
        /// Number of the host, from 1.
        host: usize,
    },
    /// Connects a host to the network again.
    Heal {
        /// Number of the host, from 1.
        host: usize,
    },
    /// Kills the daemon of a host with SIGKILL.
    Kill {
        /// Number of the host, from 1.
        host: usize,
        /// Kills the container engine instead; containers keep running.
        #[arg(long)]
        engine: bool,
    },
    /// Starts a killed daemon or engine again.
    Start {
        /// Number of the host, from 1.
        host: usize,
    },
    /// Shifts the clock of a host's daemon; the clock of this machine stays unchanged.
    Skew {
        /// Number of the host, from 1.
        host: usize,
        /// Seconds to shift the clock by; negative values set it back.
        #[arg(allow_negative_numbers = true)]
        seconds: i64,
    },
    /// Removes all hosts, including those of the demo and of interrupted runs.
    Down,
}

impl Rig {
    pub(crate) fn run(&self) -> Result<()> {
        if !is_root() {
            return Err(TaskError::NotRoot { what: "the rig" });
        }
        match self {
            Self::Up { hosts, form, build } => up(*hosts, *form, build.kind()),
            Self::Exec { host, command } => exec(*host, command),
            Self::Cut { host } => on(*host, |cluster, n| cluster.rig().host(n).cut()),
            Self::Heal { host } => on(*host, |cluster, n| cluster.rig().host(n).heal()),
            Self::Kill { host, engine: false } => {
                on(*host, |cluster, n| cluster.node_mut(n).kill())
            }
            Self::Kill { host, engine: true } => {
                on(*host, |cluster, n| cluster.rig_mut().host_mut(n).kill_engine())
            }
            Self::Start { host } => on(*host, start),
            Self::Skew { host, seconds } => {
                on(*host, |cluster, n| cluster.node_mut(n).skew(Skew(*seconds)))
            }
            Self::Down => down(),
        }
    }
}

fn up(hosts: u8, form: bool, kind: BuildKind) -> Result<()> {
    setup::install()?;
    let (_, binaries) = build::binaries(kind)?;
    let mut cluster = start_kept_cluster(NAME, hosts, binaries)?;
    cluster.start()?;
    cluster.detach();
    if form {
        say::step("Forming a cluster");
        cluster.form()?;
        say::data(cluster.cli(0).run(&["node", "list"])?.stdout.trim_end());
    }
    for (host, node) in cluster.rig().hosts().iter().zip(cluster.nodes()) {
        let address = host.address();
        let socket = node.socket();
        let engine = host.engine().version()?;
        let place = format!("{}\t{address}\t--socket {}", node.name(), socket.display());
        say::data(&format!("{place}\tDocker Engine {engine}"));
    }
    say::note(
        "cargo xtask rig exec 1 -- jaco cluster status     # for example; then: \
         cargo xtask rig down",
    );
    Ok(())
}

/// Prepares daemons without starting them, on a rig that keeps running when this process ends.
pub(crate) fn start_kept_cluster(name: &str, hosts: u8, binaries: Binaries) -> Result<Cluster> {
    say::step(&format!("Starting {hosts} host(s), each with its own engine"));
    let name = Some(name.to_owned());
    let options = RigOptions { hosts, name, keep: true, ..RigOptions::default() };
    start_cluster(&options, binaries)
}

/// Starts a rig, loads the images of the examples and prepares the daemons without starting them.
pub(crate) fn start_cluster(options: &RigOptions, binaries: Binaries) -> Result<Cluster> {
    let rig = jaco_harness::Rig::up(options)?;
    load_images(&rig, &binaries)?;
    let mut cluster = Cluster::on(rig, binaries);
    cluster.prepare(&NodeOptions::default())?;
    Ok(cluster)
}

/// Loads the images of the examples into all engines.
pub(crate) fn load_images(rig: &jaco_harness::Rig, binaries: &Binaries) -> Result<()> {
    let shop = shop_image(&binaries.shop_app, &rig.directory())?;
    rig.load_image(&shop, "shop-app:1", &["ENTRYPOINT [\"/shop-app\"]"])?;
    let busybox = busybox_image(&rig.directory())?;
    rig.load_image(&busybox, "busybox:rig", &["ENV PATH=/bin", "CMD [\"sh\"]"])?;
    Ok(())
}

/// Returns the running cluster and the index of a host in it.
fn open_host(host: usize) -> Result<(Cluster, usize)> {
    let binaries = Binaries::in_directory(&build::shelf())?;
    let cluster = Cluster::open(NAME, binaries)?;
    let unknown = || HarnessError::UnknownRig { name: format!("{NAME}, host {host}") };
    let n = host.checked_sub(1).filter(|n| *n < cluster.nodes().len()).ok_or_else(unknown)?;
    Ok((cluster, n))
}

/// Changes a host of the running rig and keeps everything running.
fn on(
    host: usize,
    work: impl FnOnce(&mut Cluster, usize) -> jaco_harness::Result<()>,
) -> Result<()> {
    let (mut cluster, n) = open_host(host)?;
    let outcome = work(&mut cluster, n);
    cluster.detach();
    Ok(outcome?)
}

fn start(cluster: &mut Cluster, n: usize) -> jaco_harness::Result<()> {
    let host = cluster.rig_mut().host_mut(n);
    if host.engine().version().is_err() {
        host.start_engine()?;
        host.wait_for_engine()?;
    }
    let node = cluster.node_mut(n);
    if node.process().is_none() { node.start() } else { Ok(()) }
}

fn exec(host: usize, command: &[String]) -> Result<()> {
    let (cluster, n) = open_host(host)?;
    let host = cluster.rig().host(n);
    let node = cluster.node(n);
    let path = std::env::var("PATH").unwrap_or_default();
    let mut inside = host.command(&command[0]);
    inside.args(&command[1..]);
    inside.envs(host.engine().environment()).env("JACO_SOCKET", node.socket());
    inside.env("PATH", format!("{}:{path}", build::shelf().display()));
    let source = inside.exec();
    Err(TaskError::Start { program: command[0].clone(), source })
}

fn down() -> Result<()> {
    jaco_harness::Rig::sweep()?;
    for name in jaco_harness::Rig::list() {
        say::note(&format!("removing {name}"));
        jaco_harness::Rig::open(&name)?.down()?;
    }
    Ok(())
}
