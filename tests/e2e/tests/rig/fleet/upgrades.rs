//! Tests `jaco cluster upgrade` under load: forward, and back to the version before.

use std::{
    fs, io,
    net::SocketAddr,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome, observe};
use jaco_harness::{
    Balancer, Host, Load, NodeOptions, Process, Target, Targets, Timeout, http_get, until,
};
use serde_json::{Value, json};

use super::lives::{StartTimes, start_times};
use crate::stacks::{named, pages};

/// The port of the switch that leads to port 80 of the hosts.
const BALANCER_PORT: u16 = 8090;
const REPLICAS: usize = 6;
/// The replicas of the deployment that is changed while the nodes run two versions.
const FURTHER_REPLICAS: usize = 3;

/// Plays `jaco-upgrade.service` on all hosts, and the operator of nodes without requests.
pub(super) struct HostUpgrader {
    former: PathBuf,
    present: PathBuf,
    /// The version of the former daemon.
    held: String,
    /// The version of the present daemon, with its commit.
    version: String,
    /// The release. Nothing reads it.
    pub(super) url: String,
}

impl HostUpgrader {
    /// Forms a cluster of the earlier version, if there is one.
    pub(super) fn form_cluster(fleet: &mut Fleet) -> Outcome<Self> {
        Self::form_with_daemon(fleet, std::env::var_os("JACO_EARLIER_JACOD").map(PathBuf::from))
    }

    /// Forms a cluster of an earlier daemon, or else of the present one.
    pub(super) fn form_with_daemon(fleet: &mut Fleet, earlier: Option<PathBuf>) -> Outcome<Self> {
        let cluster = fleet.cluster_mut();
        cluster.prepare(&NodeOptions::default())?;
        let present = cluster.binaries().jacod.clone();
        let former = earlier.unwrap_or_else(|| present.clone());
        for node in cluster.nodes_mut() {
            let link = installed_link(node.data_dir());
            replace_link(&former, &link)?;
            node.binaries_mut().jacod = link;
        }
        cluster.start()?;
        cluster.form()?;
        let cli = cluster.cli(0);
        let held = text(&cli.json(&["cluster", "status"])?["version"]);
        let program = cli.json(&["version"])?;
        let number = text(&program["version"]);
        let version = match program["commit"].as_str() {
            Some(commit) => format!("{number}+{commit}"),
            None => number.clone(),
        };
        let url = format!("/srv/jaco-{number}-linux-x86_64.tar.gz");
        Ok(Self { former, present, held, version, url })
    }

    /// Runs `jaco cluster upgrade`, and upgrades each node that it asks for. Calls `check` when the new daemon of a node
    /// runs, before the upgrade of the node is finished.
    pub(super) fn run(
        &self,
        fleet: &mut Fleet,
        arguments: &[&str],
        mut check: impl FnMut(&mut Fleet, usize) -> Outcome,
    ) -> Outcome {
        let log = fleet.scratch()?.join(format!("{}.log", arguments[0].trim_matches('-')));
        let line = [&["cluster", "upgrade"], arguments, &["-o", "json"]].concat();
        let mut command = Process::start(&mut fleet.cli(0).command(&line), &log)?;
        let mut instructions = 0;
        loop {
            let next = until(Timeout::LONG, "a node to be next", || {
                match find_request(fleet, &log, &mut instructions) {
                    Some(request) => Ok(Some(request)),
                    None if command.alive() => Err(command.tail(20)),
                    None => Ok(None),
                }
            })?;
            let Some((n, back)) = next else { break };
            self.replace(fleet, n, back, &mut check)?;
        }
        assert_eq!(command.exit_code(), Some(0), "{}", command.tail(20));
        Ok(())
    }

    fn replace(
        &self,
        fleet: &mut Fleet,
        n: usize,
        back: bool,
        check: &mut impl FnMut(&mut Fleet, usize) -> Outcome,
    ) -> Outcome {
        let node = fleet.cluster_mut().node_mut(n);
        let directory = node.data_dir().join("upgrade");
        fs::create_dir_all(&directory)?;
        let held = directory.join("held-version");
        let daemon = [&self.present, &self.former];
        let (from, to) = match back {
            true => (&self.version, &self.held),
            false => (&self.held, &self.version),
        };
        let record = |outcome: &str, finished_at: Option<&str>| {
            let record = json!({
                "from": from, "to": to, "url": (!back).then_some(&self.url), "outcome": outcome,
                "message": "", "held": !back, "finished_at": finished_at,
            });
            fs::write(directory.join("record.json"), record.to_string())
        };
        record("running", None)?;
        match back {
            true => fs::remove_file(&held)?,
            false => fs::write(&held, &self.held)?,
        }
        replace_link(daemon[usize::from(back)], &installed_link(node.data_dir()))?;
        let took = node.restart()?;
        fleet.record("restart", format!("{took:.1?}"));
        check(fleet, n)?;
        record("succeeded", Some("2027-01-02T03:04:05Z"))?;
        Ok(())
    }
}

/// Returns the link that a node is started by, as on a host where `install.sh` has installed it.
fn installed_link(data_dir: &Path) -> PathBuf {
    data_dir.with_file_name("installed-jacod")
}

/// Lets a link lead to another program, in one step.
fn replace_link(program: &Path, link: &Path) -> io::Result<()> {
    let next = link.with_extension("next");
    symlink(program, &next)?;
    fs::rename(next, link)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// Takes the next request of a node, or reads the next instruction for the operator. Returns the index of the node, and true
/// if it must return to the version before.
fn find_request(fleet: &Fleet, log: &Path, instructions: &mut usize) -> Option<(usize, bool)> {
    for (n, node) in fleet.cluster().nodes().iter().enumerate() {
        let path = node.data_dir().join("upgrade/request.json");
        if let Ok(request) = fs::read(&path) {
            fs::remove_file(&path).ok()?;
            let request: Value = serde_json::from_slice(&request).ok()?;
            return Some((n, request["back"] == true));
        }
    }
    let events = fs::read_to_string(log).ok()?;
    let events = events.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut needed = events.filter(|event| event["event"] == "operator_needed");
    let event = needed.nth(*instructions)?;
    *instructions += 1;
    let back = event["message"].as_str()?.contains("--back");
    Some((fleet.cluster().place(event["node"].as_str()?)?, back))
}

/// Applies, scales and drains while one node has another version than the others. Returns the containers of after that.
fn change_cluster(fleet: &mut Fleet, upgraded: usize) -> Outcome<Vec<StartTimes>> {
    let further = fleet.stack(&named("further"), &pages("further", FURTHER_REPLICAS - 1, ""))?;
    fleet.cli(upgraded).run(&["apply", &further.manifest(), "--wait=90s"])?;
    let leader = fleet.cluster().leader(&[0, 1, 2])?;
    let drained = (0..3).find(|n| ![upgraded, leader].contains(n)).ok_or("no other node")?;
    let scale = format!("further/app={FURTHER_REPLICAS}");
    fleet.cli(drained).run(&["scale", &scale])?;
    fleet.wait_replicas(upgraded, Timeout::NORMAL, "a further replica", |rows| {
        let further = rows.iter().filter(|row| row.id.starts_with("further."));
        further.filter(|row| row.state == "running").count() == FURTHER_REPLICAS
    })?;
    let name = fleet.cluster().node(drained).name().to_owned();
    fleet.cli(upgraded).run(&["node", "drain", &name, "--wait=90s"])?;
    fleet.cli(drained).run(&["node", "uncordon", &name])?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;
    Ok(fleet.cluster().until(Timeout::NORMAL, "no other container to be left", || {
        let containers = start_times(fleet, "app").map_err(|error| error.to_string())?;
        let count: usize = containers.iter().map(StartTimes::len).sum();
        if count == REPLICAS + FURTHER_REPLICAS {
            Ok(containers)
        } else {
            Err(format!("{containers:?}"))
        }
    })?)
}

/// Sends requests to the site through a balancer, which passes over hosts that refuse connections.
fn start_load(fleet: &Fleet) -> Outcome<(Balancer, Load)> {
    let rig = fleet.cluster().rig();
    let hosts: Vec<_> = rig.hosts().iter().map(Host::address).collect();
    fleet.cluster().until(Timeout::NORMAL, "each host to serve the site", || {
        hosts.iter().try_for_each(|host| {
            http_get(&format!("http://{host}:80/")).map(drop).map_err(|error| error.to_string())
        })
    })?;
    let at = SocketAddr::new(rig.gateway().into(), BALANCER_PORT);
    let balancer = Balancer::start(at, hosts, 80)?;
    let targets = Targets::default();
    let site = Target::on(rig.host(0), "the site", &format!("http://{at}/"));
    // Requests wait for a daemon that restarts, which takes many seconds on a busy machine.
    targets.set(vec![site.with_timeout(Timeout::NORMAL)]);
    Ok((balancer, Load::start(50, &targets)))
}

/// Waits until each node reports such a version for all nodes.
pub(super) fn wait_for_versions(fleet: &Fleet, is_expected: impl Fn(&str) -> bool) -> Outcome {
    let all_match = |nodes: &Value| {
        let mut nodes = nodes.as_array().into_iter().flatten();
        nodes.all(|node| node["version"].as_str().is_some_and(&is_expected))
    };
    let witnesses = [0, 1, 2];
    let list = ["node", "list"];
    let cluster = fleet.cluster();
    Ok(cluster.wait_everywhere(&witnesses, Timeout::NORMAL, "the versions", &list, all_match)?)
}

pub(crate) fn a_cluster_is_upgraded_and_goes_back_under_load(fleet: &mut Fleet) -> Outcome {
    let upgrader = HostUpgrader::form_cluster(fleet)?;
    // Other hosts take over the replicas of a daemon that is away for some seconds, and a restart on a busy machine can take
    // longer. With this setting they wait, so only a fault changes containers.
    fleet.cli(0).run(&["cluster", "set", "node_down_grace", "5m"])?;
    let route = "deployment: site\nroutes:\n  - {service: app, port: 8080}\n";
    let site = fleet.stack(route, &pages("one", REPLICAS, ""))?;
    fleet.cli(0).run(&["apply", &site.manifest(), "--wait=90s"])?;
    let (balancer, load) = start_load(fleet)?;
    let began = Instant::now();
    let mut containers = start_times(fleet, "app")?;

    let mut is_changed = false;
    upgrader.run(fleet, &["--url", &upgrader.url, "--hold"], |fleet, n| {
        assert_eq!(start_times(fleet, "app")?, containers, "after the upgrade of host {n}");
        if !is_changed {
            containers = change_cluster(fleet, n)?;
            is_changed = true;
        }
        Ok(())
    })?;
    wait_for_versions(fleet, |version| version.contains("+runs."))?;

    upgrader.run(fleet, &["abort"], |fleet, n| {
        assert_eq!(start_times(fleet, "app")?, containers, "after the return of host {n}");
        Ok(())
    })?;
    wait_for_versions(fleet, |version| version == upgrader.held)?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;
    assert_eq!(start_times(fleet, "app")?, containers);

    // A fast machine gets here before a thousand requests were sent.
    observe(Duration::from_secs(21).saturating_sub(began.elapsed()), || Ok(()))?;
    let requests = load.finish();
    fleet.record("connections of each host", format!("{:?}", balancer.served()));
    let summary = format!("{} answered, slowest {:.0?}", requests.answered, requests.slowest);
    fleet.record("requests", summary);
    assert!(requests.failed.is_empty(), "{:#?}", requests.failed);
    assert!(requests.answered > 1_000, "{} were answered", requests.answered);
    Ok(())
}
