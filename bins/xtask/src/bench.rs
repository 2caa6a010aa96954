//! Implements `bench`: measures parts of the code, and compares JACO with other programs.
//!
//! Comparisons alternate between the programs, so that other load on the machine affects all of them.

mod ingress;

use std::{fs, time::Duration};

use clap::Subcommand;
use jaco_bench::{
    Cable, Contender, Jaco, JacoMesh, NameServer, QueryRate, Swarm, Times, Traffic, Tunnel,
    WireguardGo, median, race, throughput,
};
use jaco_harness::{EngineRelease, Rig, RigOptions};

use crate::{
    build::{self, BuildKind},
    error::{Result, TaskError},
    machine::{cargo, has, is_root, run, target},
    rig::load_images,
    say, setup,
};

/// The programs that the comparison of tunnels runs, with their Debian packages.
const TUNNEL_PROGRAMS: &[(&str, &str)] = &[
    ("ip", "iproute2"),
    ("iperf3", "iperf3"),
    ("ping", "iputils-ping"),
    ("wg", "wireguard-tools"),
    ("wireguard-go", "wireguard-go"),
];
const REPLICAS: usize = 30;
const HOSTS: u8 = 3;

#[derive(Subcommand)]
pub(crate) enum Bench {
    /// Runs the benchmarks of the code.
    Code {
        /// Arguments for the benchmarks.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Compares DNS answers per second: JACO and dnsmasq.
    Names {
        /// Number of rounds; results are medians.
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
        rounds: u8,
    },
    /// Compares HTTP proxies: JACO, HAProxy, nginx and Caddy.
    Ingress {
        /// Number of rounds; each starts all proxies again.
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
        rounds: u8,
        /// Number of measurements of about one second for each load and round; results are medians.
        #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..))]
        seconds: u8,
    },
    /// Compares JACO and Docker Swarm: thirty replicas on three hosts start, are updated, and lose a host.
    Swarm {
        /// Number of rounds; results are medians.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
        rounds: u8,
    },
    /// Compares tunnels in user space: the mesh and wireguard-go.
    Mesh {
        /// Number of rounds; results are medians.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
        rounds: u8,
        /// Seconds for each measurement.
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
        seconds: u8,
    },
}

impl Bench {
    pub(crate) fn run(&self) -> Result<()> {
        match self {
            Self::Code { arguments } => code(arguments),
            Self::Names { rounds } => names(*rounds),
            Self::Ingress { rounds, seconds } => ingress::ingress(*rounds, *seconds),
            Self::Swarm { rounds } => swarm(*rounds),
            Self::Mesh { rounds, seconds } => mesh(*rounds, *seconds),
        }
    }
}

fn code(arguments: &[String]) -> Result<()> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    run(&mut cargo(
        &[&["bench", "-p", "jaco-api", "-p", "jaco-engine", "--benches", "--"][..], &arguments]
            .concat(),
    ))
}

fn names(rounds: u8) -> Result<()> {
    for (program, package) in [("dnsperf", "dnsperf"), ("dnsmasq", "dnsmasq-base")] {
        if !has(program) {
            let what = format!("{program} is not installed: apt-get install {package}");
            return Err(TaskError::Check { what });
        }
    }
    run(&mut cargo(&["build", "--release", "-p", "jaco-bench", "--bin", "responder"]))?;
    let directory = target().join("bench-names");
    fs::create_dir_all(&directory).map_err(|source| TaskError::File {
        operation: "create",
        path: directory.display().to_string(),
        source,
    })?;
    let ours = NameServer::jaco(&target().join("release/responder"), &directory)?;
    let theirs = NameServer::dnsmasq(&directory)?;
    let (mut our_paces, mut their_paces) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        say::step(&format!("Round {round} of {rounds}"));
        // Alternates, so that other load on the machine affects both.
        for (server, paces) in [(&ours, &mut our_paces), (&theirs, &mut their_paces)] {
            let pace = server.measure(&directory)?;
            say::note(&format!("{}: {pace:?}", server.name()));
            paces.push(pace);
        }
    }
    say::step("Medians");
    let middle = |paces: &[QueryRate]| {
        let mut all: Vec<f64> = paces.iter().map(|pace| pace.per_second).collect();
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    };
    let (jaco, dnsmasq) = (middle(&our_paces), middle(&their_paces));
    let ratio = jaco / dnsmasq;
    say::data(&format!(
        "answers per second: JACO {jaco:.0}, dnsmasq {dnsmasq:.0}, ratio {ratio:.2}"
    ));
    Ok(())
}

fn swarm(rounds: u8) -> Result<()> {
    if !is_root() {
        return Err(TaskError::NotRoot { what: "the comparison" });
    }
    setup::install()?;
    let (_, binaries) = build::binaries(BuildKind::Shipped)?;
    // All hosts need the same engine: a swarm of different releases would be slower.
    let engine = Some(EngineRelease::Installed);
    let rig = Rig::up(&RigOptions { hosts: HOSTS, engine, ..RigOptions::default() })?;
    load_images(&rig, &binaries)?;
    let (mut jaco, mut swarm) = (Jaco::new(binaries), Swarm::default());
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        say::step(&format!("Round {round} of {rounds}"));
        ours.push(timed(&mut jaco, &rig)?);
        theirs.push(timed(&mut swarm, &rig)?);
    }
    drop(jaco);
    rig.down()?;
    say::step("Medians");
    compare("30 replicas start", &ours, &theirs, |times| times.start);
    compare("30 are updated, 3 at a time", &ours, &theirs, |times| times.update);
    compare("30 run again on 2 of 3 hosts", &ours, &theirs, |times| times.recovery);
    Ok(())
}

fn mesh(rounds: u8, seconds: u8) -> Result<()> {
    if !is_root() {
        return Err(TaskError::NotRoot { what: "the comparison" });
    }
    setup::install_all(TUNNEL_PROGRAMS)?;
    // Uses the release profile: optimised for size, except for code that handles packets.
    run(&mut cargo(&["build", "--profile", "dist", "-p", "jaco-bench", "--bin", "mesh-node"]))?;
    let cable = Cable::create()?;
    let traffic = [1, 4].map(|streams| Traffic { streams, seconds });
    let mut tunnels: [Box<dyn Tunnel>; 2] = [
        Box::new(JacoMesh::new(target().join("dist/mesh-node"))),
        Box::new(WireguardGo::default()),
    ];
    let mut rates = [Vec::new(), Vec::new()];
    let mut bare = Vec::new();
    for round in 1..=rounds {
        say::step(&format!("Round {round} of {rounds}"));
        bare.push(cable.measure(traffic[0])?);
        for (tunnel, rates) in tunnels.iter_mut().zip(&mut rates) {
            let measured = throughput(tunnel.as_mut(), &cable, &traffic)?;
            say::note(&format!("{}: {measured:.0?} Mbit/s", tunnel.name()));
            rates.push(measured);
        }
    }
    say::step("Medians");
    say::data(&format!("the cable alone: {:.0} Mbit/s", middle(bare.into_iter())));
    for (n, traffic) in traffic.iter().enumerate() {
        let [ours, theirs] = rates.each_ref().map(|rates| middle(rates.iter().map(|r| r[n])));
        let streams = traffic.streams;
        say::data(&format!(
            "TCP, {streams} streams: JACO {ours:.0} Mbit/s, wireguard-go {theirs:.0} Mbit/s, ratio {:.2}",
            ours / theirs
        ));
    }
    Ok(())
}

fn middle(rates: impl Iterator<Item = f64>) -> f64 {
    let mut rates: Vec<f64> = rates.collect();
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}

/// Prints the medians of one measurement and their ratio.
fn compare(what: &str, ours: &[Times], theirs: &[Times], part: fn(&Times) -> Duration) {
    let middle = |times: &[Times]| median(times.iter().map(part).collect()).as_secs_f64();
    let (jaco, swarm) = (middle(ours), middle(theirs));
    let ratio = jaco / swarm;
    say::data(&format!("{what}: JACO {jaco:.1} s, Docker Swarm {swarm:.1} s, ratio {ratio:.2}"));
}

fn timed(contender: &mut dyn Contender, rig: &Rig) -> Result<Times> {
    let times = race(contender, rig, REPLICAS)?;
    let (start, recovery) = (times.start.as_secs_f64(), times.recovery.as_secs_f64());
    say::note(&format!(
        "{}: start {start:.1} s, update {:.1} s, recovery after the loss of a host {recovery:.1} s",
        contender.name(),
        times.update.as_secs_f64()
    ));
    Ok(times)
}
