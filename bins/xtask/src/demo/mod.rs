//! Implements `demo`, which starts a cluster of three hosts with real engines.

mod recording;
mod showcase;

use clap::Args;
use jaco_harness::{
    Authority, AuthorityOptions, Binaries, Cluster, Engine, NodeOptions, Rig, RigOptions, Stack,
    Timeout, https_get, until,
};

use crate::{
    build::{self, BuildChoice},
    error::{Result, TaskError},
    machine::{is_root, workspace},
    rig::{start_cluster, start_kept_cluster},
    say, setup,
};

const NAME: &str = "jdemo";
const HOSTS: u8 = 3;
/// The text that the demo adds to the jaco.yaml of the example `hello`.
const HELLO: &str = "\
services:
  - { name: web, replicas: 3 }
routes:
  - { domain: hello.example, service: web, port: 8080 }
";
/// The arguments of `jaco` with which the demo ends, each with its effect.
const NEXT_COMMANDS: &[(&str, &str)] = &[
    ("status", "shows each replica and its node"),
    ("scale hello/web=6 --wait", "adds replicas; watch them in the dashboard"),
    ("volume list", "shows where the data is"),
];

#[derive(Args)]
pub(crate) struct Demo {
    /// Removes the demo.
    #[arg(long)]
    down: bool,
    /// Runs the demo unattended, checks the results and removes it.
    #[arg(long, conflicts_with = "down")]
    check: bool,
    /// Runs the demo unattended, and records the animation of the README.
    #[arg(long, conflicts_with_all = ["down", "check"])]
    record: bool,
    #[command(flatten)]
    build: BuildChoice,
}

impl Demo {
    pub(crate) fn run(&self) -> Result<()> {
        if !is_root() {
            return Err(TaskError::NotRoot { what: "the demo" });
        }
        if self.down {
            return Ok(Rig::open(NAME)?.down()?);
        }
        setup::install_for_tests()?;
        let (_, binaries) = build::binaries(self.build.kind())?;
        if self.record {
            setup::install_all(&recording::PROGRAMS)?;
            return run_unattended(binaries, recording::record);
        }
        if self.check {
            return check(binaries);
        }
        let mut cluster = start_kept_cluster(NAME, HOSTS, binaries)?;
        run_demo(&mut cluster).inspect_err(|_| say::note(&cluster.report()))?;
        cluster.detach();
        showcase::start_visitors(&cluster)?.detach();
        let (mut dashboard, link) = showcase::start_dashboard(&cluster, &cluster.cli(0))?;
        dashboard.detach();
        say::step("Open the dashboard. The link works once; `jaco dashboard` prints another");
        say::data(&link);
        print_next_steps(&cluster);
        Ok(())
    }
}

/// Runs the demo unattended on hosts of its own, checks the results and removes the hosts.
pub(crate) fn check(binaries: Binaries) -> Result<()> {
    run_unattended(binaries, |cluster| {
        // It only has to start, and ends when it is dropped.
        drop(showcase::start_dashboard(cluster, &cluster.cli(0))?);
        for (arguments, _) in NEXT_COMMANDS {
            cluster.cli(0).run(&Vec::from_iter(arguments.split(' ')))?;
        }
        delete_stacks(cluster)
    })
}

fn run_unattended(binaries: Binaries, finish: fn(&Cluster) -> Result<()>) -> Result<()> {
    say::step(&format!("Starting {HOSTS} hosts, each with its own engine"));
    let name = Some("jdcheck".to_owned());
    let options = RigOptions { hosts: HOSTS, name, ..RigOptions::default() };
    let mut cluster = start_cluster(&options, binaries)?;

    let checked = run_demo(&mut cluster).and_then(|()| finish(&cluster));
    if checked.is_err() {
        say::note(&cluster.report());
    }
    cluster.down()?;
    checked?;
    say::note("demo: every check passed");
    Ok(())
}

/// Creates a cluster, deploys two examples, and disconnects a host from one of them.
fn run_demo(cluster: &mut Cluster) -> Result<()> {
    let authority = authority(cluster)?;
    form_cluster(cluster)?;
    deploy_shop(cluster)?;
    deploy_hello(cluster)?;
    show_https(cluster, authority.as_ref())?;
    show_nodes(cluster)?;
    lose_host(cluster)?;
    showcase::deploy(cluster)
}

/// Starts a certificate authority for the nodes. Returns `None` if its programs are not installed.
fn authority(cluster: &mut Cluster) -> Result<Option<Authority>> {
    if !Authority::is_installed() {
        say::note("demo: pebble or bind9 is not installed: skipping certificates");
        return Ok(None);
    }
    say::step("Starting a certificate authority next to the hosts");
    let directory = cluster.rig().directory().join("authority");
    let authority = Authority::start(cluster.rig(), &directory, &AuthorityOptions::default())?;
    let options = NodeOptions { config: authority.config(), ..NodeOptions::default() };
    cluster.prepare(&options)?;
    Ok(Some(authority))
}

fn form_cluster(cluster: &mut Cluster) -> Result<()> {
    say::step("Starting jacod on every host and forming a cluster on the first");
    cluster.start()?;
    say::data(&cluster.cli(0).run(&["cluster", "init"])?.stdout);
    for n in 1..cluster.nodes().len() {
        say::step(&format!("Joining {}", cluster.node(n).name()));
        let joined = cluster.join(n, 0)?;
        say::note(&format!("ready after {:.1} s", joined.took.as_secs_f32()));
    }
    Ok(cluster.wait_ready(Timeout::NORMAL)?)
}

/// Copies an example, so that the demo can change its jaco.yaml.
fn stack(cluster: &Cluster, name: &str, services: &str) -> Result<Stack> {
    let from = workspace().join("examples/stacks").join(name);
    let stack = Stack::copy(&from, cluster.rig().directory().join(name))?;
    let path = stack.directory().join("jaco.yaml");
    let text = std::fs::read_to_string(&path).map_err(|source| TaskError::File {
        operation: "read",
        path: path.display().to_string(),
        source,
    })?;
    stack.put("jaco.yaml", format!("{text}{services}"))?;
    Ok(stack)
}

/// Deploys services that call each other by name, each on its own host.
fn deploy_shop(cluster: &Cluster) -> Result<()> {
    say::step("Applying examples/stacks/shop through node2, its services on three hosts");
    let apart = [("web", 1), ("api", 2), ("worker", 2), ("db", 3)].map(|(name, n)| {
        format!("  - {{ name: {name}, constraints: [node.hostname == node{n}] }}\n")
    });
    let stack = stack(cluster, "shop", &format!("services:\n{}", apart.concat()))?;
    say::data(&cluster.cli(1).run(&["apply", &stack.manifest(), "--wait=90s"])?.stdout);

    say::step("Ordering a teapot: web on node1, api on node2, database on node3");
    let host = cluster.rig().host(0);
    let web = addresses(cluster, 0, "web")?.remove(0);
    let page = until(Timeout::NORMAL, "the page to answer", || {
        host.http_get(&format!("http://{web}:8080/")).map_err(|error| error.to_string())
    })?;
    if !page.contains("Welcome to the shop") {
        return Err(TaskError::Check { what: format!("the page does not greet:\n{page}") });
    }
    host.http_post(&format!("http://{web}:8080/orders"), "teapot")?;
    let page = until(Timeout::NORMAL, "the worker to pack the teapot", || {
        let page = host.http_get(&format!("http://{web}:8080/")).map_err(|e| e.to_string())?;
        if page.contains("packed teapot") { Ok(page) } else { Err(page) }
    })?;
    say::data(&page);

    say::step("Visiting http://shop.localhost through every node");
    for (node, served_by) in cluster.nodes().iter().zip(cluster.rig().hosts()) {
        let url = format!("http://{}:80/", served_by.address());
        let page = until(Timeout::NORMAL, "the route to answer", || {
            host.http_get_of("shop.localhost", &url).map_err(|error| error.to_string())
        })?;
        let greeting = page.lines().find(|line| line.contains("<h1>")).unwrap_or_default();
        say::data(&format!("{}: {greeting}", node.name()));
    }
    Ok(())
}

/// Deploys one service with a replica on each host.
fn deploy_hello(cluster: &Cluster) -> Result<()> {
    say::step("Applying examples/stacks/hello with three replicas, spread over the hosts");
    let stack = stack(cluster, "hello", HELLO)?;
    say::data(&cluster.cli(2).run(&["apply", &stack.manifest(), "--wait=90s"])?.stdout);
    for n in 0..cluster.nodes().len() {
        show_greeting(cluster, n)?;
    }
    Ok(())
}

/// Waits until the domain of `hello` has a certificate, and checks it on each node.
fn show_https(cluster: &Cluster, authority: Option<&Authority>) -> Result<()> {
    let Some(authority) = authority else { return Ok(()) };
    say::step(
        "Visiting https://hello.example through every node, with a certificate from the authority",
    );
    let root = authority.root()?;
    for (node, host) in cluster.nodes().iter().zip(cluster.rig().hosts()) {
        let page = cluster.until(Timeout::LONG, "a certificate", || {
            let at = (host.address(), 443);
            let shown = https_get(at, "hello.example", "/", Some(&root));
            let shown = shown.map_err(|error| error.to_string())?;
            if shown.status == 200 { Ok(shown.body) } else { Err(shown.head) }
        })?;
        let greeting = page.lines().find(|line| line.contains("<h1>")).unwrap_or_default();
        say::data(&format!("{}: {greeting}", node.name()));
    }
    Ok(())
}

/// Requests the page of `hello` from its replicas on a host.
fn show_greeting(cluster: &Cluster, n: usize) -> Result<()> {
    let host = cluster.rig().host(n);
    let node = cluster.node(n);
    let ours = addresses(cluster, n, "web")?.into_iter();
    // The shop also has a service `web`, but its page has another greeting.
    let page = until(Timeout::NORMAL, "hello to answer", || {
        let pages = ours.clone().map(|a| host.http_get(&format!("http://{a}:8080/")));
        let pages: Vec<String> = pages.map(|p| p.unwrap_or_else(|e| e.to_string())).collect();
        let hello = pages.iter().find(|page| page.contains("Hello from JACO"));
        hello.cloned().ok_or_else(|| pages.join("\n"))
    })?;
    let greeting = page.lines().find(|line| line.contains("<h1>")).unwrap_or_default();
    say::data(&format!("{}: {greeting}", node.name()));
    Ok(())
}

/// Returns the addresses of a service's running containers on a host.
fn addresses(cluster: &Cluster, n: usize, service: &str) -> Result<Vec<String>> {
    let label = format!("jaco.service={service}");
    let containers = cluster.rig().host(n).engine().containers(Some(&label))?;
    let running = containers.iter().filter(|container| container.status == "running");
    let all = running.flat_map(|container| container.addresses.values());
    let all: Vec<String> = all.filter(|address| !address.is_empty()).cloned().collect();
    if all.is_empty() {
        let what = format!("no {service} container has an address: {containers:?}");
        return Err(TaskError::Check { what });
    }
    Ok(all)
}

/// Prints the state that each node reports. All nodes must report the same.
fn show_nodes(cluster: &Cluster) -> Result<()> {
    for node in cluster.nodes() {
        say::step(&format!("What {} sees", node.name()));
        say::data(&node.cli().run(&["node", "list"])?.stdout);
        say::data(&node.cli().run(&["status"])?.stdout);
    }
    Ok(())
}

/// Disconnects the third host and connects it again.
fn lose_host(cluster: &Cluster) -> Result<()> {
    let lost = cluster.nodes().len() - 1;
    let name = cluster.node(lost).name();
    say::step(&format!("Disconnecting {name}"));
    let cut = std::time::Instant::now();
    cluster.rig().host(lost).cut()?;
    let list = ["get", "replicas", "hello"];
    let moved = cluster.until(Timeout::NORMAL, "three replicas on two hosts", || {
        let replicas = cluster.cli(0).json(&list).map_err(|error| error.to_string())?;
        let rows = replicas.as_array().cloned().unwrap_or_default();
        let running = rows.iter().filter(|r| r["state"] == "running" && r["node"] != name);
        if running.count() == 3 { Ok(()) } else { Err(replicas.to_string()) }
    });
    let took = cut.elapsed();
    say::data(&cluster.cli(0).run(&["status", "hello"])?.stdout);
    moved?;
    say::note(&format!("three replicas on two hosts after {:.1} s", took.as_secs_f32()));

    say::step(&format!("Connecting {name} again"));
    cluster.rig().host(lost).heal()?;
    cluster.wait_ready(Timeout::LONG)?;
    say::data(&cluster.cli(lost).run(&["node", "list"])?.stdout);

    say::step("The shop on three hosts, with its database back");
    let web = addresses(cluster, 0, "web")?;
    let host = cluster.rig().host(0);
    cluster.until(Timeout::NORMAL, "the teapot to be remembered", || {
        let pages = web.iter().map(|a| host.http_get(&format!("http://{a}:8080/")));
        let pages: Vec<_> = pages.map(|p| p.unwrap_or_else(|e| e.to_string())).collect();
        let found = pages.iter().any(|page| page.contains("packed teapot"));
        if found { Ok(()) } else { Err(pages.join("\n")) }
    })?;
    say::data(&cluster.cli(0).run(&["doctor"])?.stdout);
    Ok(())
}

/// Deletes the examples and checks that nothing is left on any host.
fn delete_stacks(cluster: &Cluster) -> Result<()> {
    say::step("Deleting the stacks");
    for stack in ["shop", "hello", "blog"] {
        say::data(
            &cluster.cli(0).run(&["delete", stack, "--volumes", "--purge", "--wait"])?.stdout,
        );
    }
    for host in cluster.rig().hosts() {
        let engine = host.engine();
        until(Timeout::NORMAL, "nothing to be left", || {
            let left = list_leftovers(engine).map_err(|error| error.to_string())?;
            if left.is_empty() { Ok(()) } else { Err(left.join(", ")) }
        })?;
    }
    Ok(())
}

/// Lists what an engine still has. A node keeps its volume for copies, but no data in it.
fn list_leftovers(engine: &Engine) -> Result<Vec<String>> {
    let mut left = Vec::new();
    for name in engine.everything()? {
        if name.starts_with("jaco-copies_") {
            let path = engine.docker(&["volume", "inspect", "-f", "{{.Mountpoint}}", &name])?;
            let files = jaco_harness::run("find", &[path.trim(), "-mindepth", "2", "-type", "f"])?;
            left.extend(files.lines().map(str::to_owned));
        } else {
            left.push(name);
        }
    }
    Ok(left)
}

fn print_next_steps(cluster: &Cluster) {
    say::step("The demo keeps running until `cargo xtask demo --down`. Connect this shell to it:");
    let programs = build::shelf();
    let socket = cluster.node(0).socket();
    say::data(&format!(
        "  export PATH={}:$PATH JACO_SOCKET={}",
        programs.display(),
        socket.display()
    ));

    say::step("Then try these commands:");
    for (arguments, effect) in NEXT_COMMANDS {
        say::data(&format!("  jaco {arguments:<26} # {effect}"));
    }
}
