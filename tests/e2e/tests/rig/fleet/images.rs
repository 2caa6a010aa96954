//! Tests images that reach the hosts without a registry.

use std::{
    fs::{self, File},
    io::Read as _,
    net::Ipv4Addr,
    path::Path,
    process::{Command, Stdio},
};

use jaco_e2e::{Fleet, Outcome, Replica, times};
use jaco_harness::{Cli, Direction, Engine, Host, Run as _, Timeout};
use serde_json::Value;

use super::memory;
use crate::stacks::named;

const MIB: u64 = 1 << 20;
/// Size of the layer that only the second version of the image has.
const CHANGE_BYTES: u64 = MIB;
/// Bytes that can be lost when a connection fails: those in the buffers of the client, the kernel and the node.
const MAX_IN_FLIGHT: u64 = 3 * MIB;
/// Memory that a node needs to receive an image of any size: buffers, and the parts of the program that it uses for the
/// first time.
const MAX_BASE_GROWTH: u64 = 24 * MIB;

const VERSIONS: [&str; 2] = ["sent.web:1", "sent.web:2"];
const COMPOSE: &str = "\
services:
  web:
    image: sent.web:2
    pull_policy: never
    stop_grace_period: 1s
    deploy: {replicas: 3, update_config: {parallelism: 3}}
";
const DOCKERFILE: &str = "FROM busybox:rig\nCMD [\"sleep\", \"1000000\"]\nCOPY noise /noise\n";

/// Returns the size of the largest layer of the image.
fn layer_bytes() -> u64 {
    times(16, 200) as u64 * MIB
}

/// Writes a file that no program can compress.
fn write_noise(file: &Path, bytes: u64) -> Outcome {
    let mut noise = File::open("/dev/urandom")?.take(bytes);
    std::io::copy(&mut noise, &mut File::create(file)?)?;
    Ok(())
}

/// The machine of a developer: a client, and the engine of the last host.
pub(super) struct Laptop {
    pub(super) cli: Cli,
    pub(super) engine: Engine,
}

/// The result of `jaco image push`.
struct Pushed {
    /// Number of bytes of layers that were sent.
    sent: u64,
    /// Number of nodes that have the image.
    nodes: usize,
}

impl Pushed {
    fn read(output: &str) -> Outcome<Self> {
        let pushed: Value = serde_json::from_str(output)?;
        let nodes = pushed["nodes"].as_array().map_or(0, Vec::len);
        Ok(Self { sent: pushed["sent_bytes"].as_u64().ok_or("no number of bytes")?, nodes })
    }
}

impl Laptop {
    /// Returns a command of `jaco` that uses the engine.
    pub(super) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.cli.command(arguments);
        command.envs(self.engine.environment());
        command
    }

    fn push(&self, image: &str) -> Outcome<Pushed> {
        Pushed::read(&self.command(&["image", "push", image, "-o", "json"]).text()?)
    }

    fn build(&self, image: &str, directory: &Path) -> Outcome {
        let directory = directory.to_str().ok_or("a path that is no text")?;
        self.engine.docker(&["build", "-t", image, directory])?;
        Ok(())
    }
}

/// Returns the number of bytes that a host has received.
fn received(host: &Host) -> Outcome<u64> {
    let table = host.command("cat").arg("/proc/net/dev").text()?;
    let line = table.lines().find_map(|line| line.trim().strip_prefix("eth0:"));
    Ok(line.and_then(|line| line.split_whitespace().next()).ok_or("no eth0")?.parse()?)
}

/// Returns the size of all files below a directory. They may change meanwhile.
fn size(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => size(&entry.path()),
        found => found.map_or(0, |file| file.len()),
    });
    sizes.sum()
}

pub(crate) fn an_image_is_sent_once_and_outlives_its_host(fleet: &mut Fleet) -> Outcome {
    send_with_interruptions(fleet, false)?;
    fleet.cluster().join(2, 0)?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;
    fleet.cluster().wait_voters(&[0, 1, 2], Timeout::NORMAL, 3)?;
    runs_everywhere_even_after_a_loss(fleet)
}

pub(crate) fn an_interrupted_push_of_single_layers_is_resumed(fleet: &mut Fleet) -> Outcome {
    send_with_interruptions(fleet, true)
}

/// Sends two versions of an image. Only a client on its engine's host can export single layers instead of the archive.
fn send_with_interruptions(fleet: &mut Fleet, is_on_host: bool) -> Outcome {
    fleet.daemons()?;
    let init = fleet.cluster().init()?;
    // The last host joins later, because its engine is that of the developer.
    fleet.cluster().join(1, 0)?;
    fleet.cluster().wait_members_ready(&[0, 1], Timeout::NORMAL)?;
    let text = |key: &str| init[key].as_str().unwrap_or_default().to_owned();
    let token = text("token");
    let fingerprint = text("ca_fingerprint");
    let flags = ["--token", &token, "--ca-fingerprint", &fingerprint];
    let cli = fleet.cli(0).over_tls(fleet.cluster().node(0).server(), &flags);
    let rig = fleet.cluster().rig();
    let host = fleet.cluster().rig().host(2);
    let (cli, from) =
        if is_on_host { (cli.on_host(host), host.address()) } else { (cli, rig.gateway()) };
    let laptop = Laptop { cli, engine: fleet.engine(2) };

    let source = fleet.scratch()?;
    write_noise(&source.join("noise"), layer_bytes())?;
    write_noise(&source.join("change"), CHANGE_BYTES)?;
    fs::write(source.join("Dockerfile"), DOCKERFILE)?;
    laptop.build(VERSIONS[0], &source)?;
    fs::write(source.join("Dockerfile"), format!("{DOCKERFILE}COPY change /\n"))?;
    laptop.build(VERSIONS[1], &source)?;
    let max_growth = MAX_BASE_GROWTH + layer_bytes() / 8;
    memory::grows_at_most(fleet, 0, max_growth >> 10, |fleet| push_versions(fleet, &laptop, from))?;

    laptop.engine.docker(&["image", "rm", VERSIONS[0], VERSIONS[1]])?;
    Ok(())
}

/// Sends both versions of the image to the first node, and checks that each byte is sent about once. Returns what was sent.
fn push_versions(fleet: &Fleet, laptop: &Laptop, from: Ipv4Addr) -> Outcome<String> {
    let host = fleet.cluster().rig().host(0);
    let size = layer_bytes();
    let before = received(host)?;
    let rest = size - interrupt(fleet, laptop, from)?;
    let pushed = push_through_reset(fleet, laptop, from)?;
    let expected = rest.saturating_sub(MAX_IN_FLIGHT)..rest + MAX_IN_FLIGHT + MIB;
    assert!(expected.contains(&pushed.sent), "{} bytes, not {expected:?}", pushed.sent);
    assert_eq!(pushed.nodes, 2);
    fleet.record(&format!("bytes sent for the remaining {rest}"), pushed.sent);
    let pushed = laptop.push(VERSIONS[1])?;
    fleet.record("bytes sent for the change", pushed.sent);
    let expected = CHANGE_BYTES..2 * CHANGE_BYTES;
    assert!(expected.contains(&pushed.sent), "{} bytes for the change", pushed.sent);
    assert_eq!(pushed.nodes, 2);
    let total = received(host)? - before;
    assert!(total < size + size / 16 + 4 * MIB, "{total} bytes on the wire");
    Ok(format!("{} MiB for a layer of {} MiB and one of 1 MiB", total >> 20, size >> 20))
}

/// Kills a client when the first node has received a part of the image. Returns the size of this part.
fn interrupt(fleet: &Fleet, laptop: &Laptop, from: Ipv4Addr) -> Outcome<u64> {
    let host = fleet.cluster().rig().host(0);
    let data = fleet.cluster().node(0).data_dir();
    // However fast the machine is, the image cannot arrive completely.
    host.lose_after(Direction::From, from, layer_bytes() / 2)?;
    let mut push = laptop.command(&["image", "push", VERSIONS[0]]);
    let mut pushing = push.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let arrived = fleet.cluster().until(Timeout::LONG, "a part of the image to arrive", || {
        let size = size(&data.join("images"));
        if size > layer_bytes() / 4 { Ok(()) } else { Err(format!("{size} bytes")) }
    });
    pushing.kill()?;
    pushing.wait()?;
    host.heal()?;
    arrived?;
    Ok(size(&data.join("images")))
}

/// Sends the rest of the image while the connection is reset once. The client continues by itself.
fn push_through_reset(fleet: &Fleet, laptop: &Laptop, from: Ipv4Addr) -> Outcome<Pushed> {
    let host = fleet.cluster().rig().host(0);
    host.reset_after(from, layer_bytes() * 3 / 8)?;
    let messages = fleet.scratch()?.join("messages");
    let mut push = laptop.command(&["image", "push", VERSIONS[0], "-o", "json"]);
    push.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(File::create(&messages)?);
    let pushing = push.spawn()?;
    let noticed = fleet.cluster().until(Timeout::LONG, "the client to notice the reset", || {
        let printed = fs::read_to_string(&messages).map_err(|error| error.to_string())?;
        if printed.contains("connection lost") { Ok(()) } else { Err(printed) }
    });
    host.heal()?;
    let output = pushing.wait_with_output()?;
    noticed?;
    assert!(output.status.success(), "{}", fs::read_to_string(&messages)?);
    Pushed::read(&String::from_utf8(output.stdout)?)
}

fn runs_everywhere_even_after_a_loss(fleet: &mut Fleet) -> Outcome {
    let stack = fleet.stack(&named("sent"), COMPOSE)?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=120s"])?;
    assert_eq!(fleet.running("web")?, [1, 1, 1], "the last host has fetched the image");
    fleet.cluster_mut().node_mut(0).kill()?;
    fleet.cluster_mut().rig_mut().host_mut(0).power_off()?;
    let run_elsewhere = |rows: &[Replica]| {
        rows.iter().filter(|row| row.node != "node1" && row.state == "running").count() == 3
    };
    fleet.wait_replicas(1, Timeout::LONG, "three replicas to run elsewhere", run_elsewhere)?;
    // The last host does not have the other version, and only one host is left that has it.
    stack.edit("compose.yml", VERSIONS[1], VERSIONS[0])?;
    fleet.cli(1).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let running = fleet.engine(2).containers(Some("jaco.service=web"))?;
    let pinned = format!("{}.jaco-", VERSIONS[0]);
    assert!(running.iter().any(|container| container.image.starts_with(&pinned)), "{running:#?}");
    Ok(())
}

pub(crate) fn a_project_with_a_dockerfile_needs_one_command(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let laptop = Laptop { cli: fleet.cli(0), engine: fleet.engine(2) };
    let compose = "services:\n  web:\n    build: {context: ., args: {WORD: one}}\n    \
                   stop_grace_period: 1s\n    \
                   deploy: {replicas: 3, update_config: {parallelism: 3}}\n";
    let stack = fleet.stack(&named("built"), compose)?;
    let dockerfile = "FROM busybox:rig\nARG WORD\nENV WORD=$WORD\nCMD [\"sleep\", \"1000000\"]\n";
    stack.put("Dockerfile", dockerfile)?;
    let manifest = stack.manifest();
    let apply = ["apply", &manifest, "--build", "--wait=60s"];
    laptop.command(&apply).text()?;
    assert_eq!(fleet.running("web")?, [1, 1, 1]);
    wait_for_word(fleet, "one")?;

    let again = laptop.command(&apply).text()?;
    assert!(again.contains("Applied revision: 1"), "the same image is no change: {again}");
    stack.edit("compose.yml", "one", "two")?;
    laptop.command(&apply).text()?;
    wait_for_word(fleet, "two")?;
    fleet.cli(1).run(&["rollback", "built", "--wait=60s"])?;
    // The former image is still there.
    wait_for_word(fleet, "one")?;

    // In a script that is piped into a shell, standard input is the rest of the script.
    for (option, read) in [("--interactive", "FROM busybox:rig"), ("--interactive=false", "")] {
        let mut run = fleet.cli(0).command(&["run", option, "built/web", "--", "cat"]);
        let input = File::open(stack.directory().join("Dockerfile"))?;
        let output = String::from_utf8(run.stdin(input).output()?.stdout)?;
        assert_eq!(output.lines().next().unwrap_or_default(), read, "{option}");
    }
    Ok(())
}

pub(crate) fn a_build_ends_the_wait_for_its_image(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let laptop = Laptop { cli: fleet.cli(0), engine: fleet.engine(2) };
    let compose = "services:\n  web: {build: ., image: 'late:1', pull_policy: never}\n";
    let stack = fleet.stack(&named("late"), compose)?;
    stack.put("Dockerfile", "FROM busybox:rig\nSTOPSIGNAL KILL\nCMD [\"sleep\", \"1000000\"]\n")?;
    let manifest = stack.manifest();

    let failed = fleet.cli(0).try_run(&["apply", &manifest, "--wait=60s"])?;
    assert!(failed.stderr.contains("--build"), "{failed:?}");

    laptop.command(&["apply", &manifest, "--build", "--wait=60s"]).text()?;
    assert_eq!(fleet.running("web")?.iter().sum::<usize>(), 1);
    Ok(())
}

/// Waits until the only running containers are three whose image has this word. Replaced ones may still be stopping when a
/// command returns.
fn wait_for_word(fleet: &Fleet, word: &str) -> Outcome {
    let what = format!("three containers with the word {word}");
    fleet.cluster().until(Timeout::NORMAL, &what, || {
        let found = words(fleet).map_err(|error| error.to_string())?;
        if found == [word; 3] { Ok(()) } else { Err(format!("{found:?}")) }
    })?;
    Ok(())
}

/// Returns the variable `WORD` of each running container, which comes from its image.
fn words(fleet: &Fleet) -> Outcome<Vec<String>> {
    let containers = fleet.containers("web")?.into_iter().flatten();
    let running = containers.filter(|container| container.status == "running");
    let word = |variable: String| variable.strip_prefix("WORD=").map(str::to_owned);
    Ok(running.filter_map(|container| container.environment.into_iter().find_map(word)).collect())
}
