//! Prepares and runs each comparison. The programs take turns, so that other load on the machine affects all of them.

use std::{env, fs, path::PathBuf};

use jaco_bench::{
    Cable, JacoMesh,
    Measure::{Cost, Rate},
    NameServer, Samples, Traffic, Tunnel, WireguardGo, compare_images, compare_proxies,
    compare_startup, compare_volumes, lose_host, measure_monitoring, measure_scale, throughput,
};
use jaco_harness::{Cluster, EngineRelease, NodeOptions, Rig, RigOptions};

use crate::{
    build::{self, BuildKind},
    compare::compose_program::ComposeProgram,
    error::{Result, file_error},
    machine::{cargo, run, target},
    rig::load_images,
    setup,
};

/// The results of a comparison.
pub(super) struct Results {
    pub(super) samples: Samples,
    /// The other programs with their versions.
    pub(super) peers: Vec<String>,
}

/// Installs programs from Debian's packages, and returns the packages with their versions.
fn install(programs: &[(&'static str, &'static str)]) -> Result<Vec<String>> {
    setup::install_all(programs)?;
    let describe = |(_, package): &(&str, &str)| {
        jaco_harness::run("dpkg-query", &["-Wf", "${Package} ${source:Upstream-Version}", package])
            .unwrap_or_else(|_| (*package).to_owned())
    };
    Ok(programs.iter().map(describe).collect())
}

/// Starts hosts for the shipped binaries, and returns them with a description of their engine.
fn start_hosts(hosts: u8) -> Result<(Cluster, String)> {
    setup::install()?;
    let (_, binaries) = build::binaries(BuildKind::Shipped)?;
    // All hosts need the same engine: a swarm of different releases would be slower.
    let engine = EngineRelease::chosen()?.or(Some(EngineRelease::Installed));
    let rig = Rig::up(&RigOptions { hosts, engine, ..RigOptions::default() })?;
    load_images(&rig, &binaries)?;

    let engine = rig.host(0).engine();
    let version = engine.version()?;
    let store = engine.image_store()?.name();
    let description = format!("Docker {version} with the {store} image store");
    Ok((Cluster::on(rig, binaries), description))
}

/// Starts hosts like [`start_hosts`], and a daemon on each.
fn start_daemons(hosts: u8) -> Result<(Cluster, String)> {
    let (mut cluster, engine) = start_hosts(hosts)?;
    // The debug log of the test hosts would slow the daemons down.
    let config = "log_level: info\n".to_owned();
    cluster.prepare(&NodeOptions { config, ..NodeOptions::default() })?;
    cluster.start()?;
    Ok((cluster, engine))
}

pub(super) fn images(rounds: u8) -> Result<Results> {
    let mut peers = install(&[("docker-registry", "docker-registry")])?;
    let compose = ComposeProgram::find()?;
    let (cluster, engine) = start_daemons(4)?;
    peers.extend([format!("Compose {}", compose.version), engine]);

    let samples = compare_images(&cluster, || compose.command(), rounds)?;
    Ok(Results { samples, peers })
}

pub(super) fn startup(rounds: u8) -> Result<Results> {
    let compose = ComposeProgram::find()?;
    let (mut cluster, engine) = start_daemons(1)?;
    cluster.form()?;

    let samples = compare_startup(&mut cluster, || compose.command(), rounds)?;
    Ok(Results { samples, peers: vec![format!("Compose {}", compose.version), engine] })
}

pub(super) fn scale(rounds: u8) -> Result<Results> {
    setup::install()?;
    let peers = install(&[("curl", "curl")])?;
    Ok(Results { samples: measure_scale(&build_parts()?, rounds)?, peers })
}

pub(super) fn failover(rounds: u8) -> Result<Results> {
    let (cluster, engine) = start_daemons(3)?;
    cluster.form()?;

    let mut samples = Samples::default();
    let ways = [
        ["By route: failed requests", "By route: slowest request (s)"],
        ["By published port: failed requests", "By published port: slowest request (s)"],
        ["By service name: failed requests", "By service name: slowest request (s)"],
    ];
    for _ in 0..rounds {
        for ([failed, slowest], requests) in ways.into_iter().zip(lose_host(&cluster)?) {
            samples.add(Cost(failed), "JACO", requests.failed.len() as f64);
            samples.add(Cost(slowest), "JACO", requests.slowest.as_secs_f64());
        }
    }
    Ok(Results { samples, peers: vec![engine] })
}

pub(super) fn volumes(rounds: u8) -> Result<Results> {
    let mut peers = install(&[("rsync", "rsync")])?;
    let (mut cluster, engine) = start_daemons(2)?;
    cluster.form()?;
    peers.push(engine);
    Ok(Results { samples: compare_volumes(&mut cluster, rounds)?, peers })
}

pub(super) fn backups(
    compare: impl FnOnce(&mut Cluster, u8) -> jaco_harness::Result<Samples>,
    rounds: u8,
) -> Result<Results> {
    install(&[("restic", "restic")])?;
    // A newer restic than Debian's may come first in `PATH`.
    let version = jaco_harness::run("restic", &["version"])?;
    let peers = vec![Vec::from_iter(version.split(' ').take(2)).join(" ")];

    let (mut cluster, _) = start_daemons(1)?;
    cluster.form()?;
    Ok(Results { samples: compare(&mut cluster, rounds)?, peers })
}

pub(super) fn monitoring(rounds: u8) -> Result<Results> {
    install(&[("curl", "curl")])?;
    let (mut cluster, engine) = start_daemons(1)?;
    cluster.form()?;
    Ok(Results { samples: measure_monitoring(&mut cluster, rounds)?, peers: vec![engine] })
}

pub(super) fn ingress(rounds: u8, seconds: u8) -> Result<Results> {
    install(&[
        ("wrk", "wrk"),
        ("h2load", "nghttp2-client"),
        ("curl", "curl"),
        ("openssl", "openssl"),
        ("perf", "linux-perf"),
    ])?;
    let peers = install(&[("haproxy", "haproxy"), ("nginx", "nginx-light"), ("caddy", "caddy")])?;
    let (cluster, _) = start_hosts(1)?;

    let samples = compare_proxies(cluster, rounds, seconds)?;
    Ok(Results { samples, peers })
}

pub(super) fn names(rounds: u8) -> Result<Results> {
    let peers = install(&[("dnsmasq", "dnsmasq-base"), ("dnsperf", "dnsperf")])?;
    let parts = build_parts()?;

    let directory = target().join("bench-names");
    fs::create_dir_all(&directory).map_err(file_error("create", &directory))?;
    let servers = [
        ("JACO", NameServer::jaco(&parts.join("responder"), &directory)?),
        ("dnsmasq", NameServer::dnsmasq(&directory)?),
    ];

    let mut samples = Samples::default();
    for _ in 0..rounds {
        for (name, server) in &servers {
            let measured = server.measure(&directory)?;
            samples.add(Rate("DNS answers per second"), name, measured.per_second);
        }
    }
    Ok(Results { samples, peers })
}

pub(super) fn mesh(rounds: u8, seconds: u8) -> Result<Results> {
    install(&[
        ("ip", "iproute2"),
        ("iperf3", "iperf3"),
        ("ping", "iputils-ping"),
        ("wg", "wireguard-tools"),
    ])?;
    let peers = install(&[("wireguard-go", "wireguard-go")])?;
    let parts = build_parts()?;

    let cable = Cable::create()?;
    let traffic = [1, 4].map(|streams| Traffic { streams, seconds });
    let mut tunnels: [Box<dyn Tunnel>; 2] =
        [Box::new(JacoMesh::new(parts.join("mesh-node"))), Box::new(WireguardGo::default())];

    let mut samples = Samples::default();
    for _ in 0..rounds {
        for (name, tunnel) in ["JACO", "wireguard-go"].into_iter().zip(&mut tunnels) {
            let rates = throughput(tunnel.as_mut(), &cable, &traffic)?;
            samples.add(Rate("Mesh, one TCP connection (Mbit/s)"), name, rates[0]);
            samples.add(Rate("Mesh, four TCP connections (Mbit/s)"), name, rates[1]);
        }
    }
    Ok(Results { samples, peers })
}

/// Builds the programs that run parts of the daemon, with its profile and features, unless
/// `JACO_BIN_DIR` has them. Returns their directory.
fn build_parts() -> Result<PathBuf> {
    if let Some(directory) = env::var_os("JACO_BIN_DIR") {
        return Ok(directory.into());
    }

    let mut build = cargo(&["build", "--profile", "dist"]);
    run(build.args(["-p", "fake-node", "-p", "jaco-bench", "-p", "jaco-cli", "-p", "jacod"]))?;
    Ok(target().join("dist"))
}
