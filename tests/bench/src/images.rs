//! Measures how fast a large image, and then a change of one line, reaches three nodes from a fourth host.

use std::{fs, process::Command, thread, time::Instant};

use jaco_harness::{Cli, Cluster, Host, Process, Result, Run as _, Stack, Timeout, run, until};

use crate::{
    Measure::{self, Cost},
    Samples,
    ingress::write,
};

const FIRST_PUSH: Measure = Cost("First push to three hosts (s)");
const CHANGE: Measure = Cost("One changed line, first response (s)");
const REMOTE_CHANGE: Measure = Cost("The same with the engine elsewhere (s)");
const WHOLE_CHANGE: Measure = Cost("One changed line, until every node serves it (s)");
const WATCHED_CHANGE: Measure = Cost("The same with the default watch of 10 seconds (s)");
const WRITTEN: Measure = Cost("One changed line, written by all engines (MB)");
const IMAGE_MEBIBYTES: u32 = 500;
const CHANGES_PER_ROUND: u8 = 1;
const COMPOSE: &str = "services:
  web:
    build: .
    ports: ['18080:8080']
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 1s}}
";
const DOCKERFILE: &str = r#"FROM large:1
CMD ["busybox", "httpd", "-f", "-p", "8080", "-h", "/site"]
COPY index.html /site/
"#;

/// The seconds that a change has taken.
#[derive(Debug)]
pub struct ChangeTimes {
    /// Until one host has served it.
    first: f64,
    /// Until the command has ended, and no old replica is left.
    whole: f64,
}

/// A web site on top of a large base image, on the host of its developer.
#[derive(Debug)]
pub struct ImageProject<'a> {
    cluster: &'a Cluster,
    developer: &'a Host,
    stack: Stack,
}

impl<'a> ImageProject<'a> {
    /// Writes the project, which runs on every node, and builds a new base image from this machine's libraries.
    ///
    /// # Errors
    /// Fails if the image cannot be built.
    pub fn create(cluster: &'a Cluster, developer: &'a Host, mebibytes: u32) -> Result<Self> {
        let directory = cluster.rig().directory();
        let base = Stack::write(directory.join("base"), "", "")?;
        base.put("Dockerfile", "FROM busybox:rig\nCOPY libraries /\n")?;
        let script = format!(
            "(date +%s%N; tar c /usr/lib /usr/bin) | head -c {mebibytes}M > libraries && docker build -t large:1 ."
        );
        Command::new("sh")
            .args(["-c", &script])
            .current_dir(base.directory())
            .envs(developer.engine().environment())
            .text()?;
        base.put("libraries", "")?;
        let stack = Stack::write(
            directory.join("site"),
            "deployment: site\nservices: [{name: web, replicas: 3}]\n",
            COMPOSE,
        )?;
        stack.put("Dockerfile", DOCKERFILE)?;
        Ok(Self { cluster, developer, stack })
    }

    /// Changes the page and deploys it.
    ///
    /// # Errors
    /// Fails if the page is not served, or the rollout fails.
    pub fn deploy(&self, cli: &Cli, page: &str) -> Result<ChangeTimes> {
        let up = cli.command(&["apply", "--build", "--wait=3m"]);
        self.time_change(up, page, &self.cluster.rig().hosts()[..3])
    }

    fn time_change(&self, mut up: Command, page: &str, hosts: &[Host]) -> Result<ChangeTimes> {
        self.stack.put("index.html", page)?;
        // Both programs then use the same builder, whether or not buildx is installed.
        up.env("DOCKER_BUILDKIT", "0")
            .envs(self.developer.engine().environment())
            .current_dir(self.stack.directory());
        let is_served = |host: &Host| {
            host.http_get(&format!("http://{}:18080/", host.address()))
                .is_ok_and(|text| text == page)
        };

        let began = Instant::now();
        let first = time_until(vec![up], || hosts.iter().any(is_served))?;
        Ok(ChangeTimes { first, whole: began.elapsed().as_secs_f64() })
    }

    /// Deploys changes in turn with Compose. `cli` does not share the engine's loopback.
    fn compare_changes(
        &self,
        cli: &Cli,
        compose: impl Fn() -> Command,
        round: u8,
        samples: &mut Samples,
    ) -> Result<()> {
        let hosts = self.cluster.rig().hosts();
        for change in 0..=CHANGES_PER_ROUND {
            let page = format!("{round}.{change}");
            let mut up = compose();
            up.args(["up", "-d", "--build"]);

            let before = count_written_bytes(hosts)?;
            let own = self.deploy(&cli.on_host(self.developer), &format!("local {page}"))?;
            let between = count_written_bytes(hosts)?;
            let peer = self.time_change(up, &page, &hosts[3..])?;
            let after = count_written_bytes(hosts)?;
            // The first version only starts the services.
            if change == 0 {
                continue;
            }

            let remote = self.deploy(cli, &format!("remote {page}"))?;
            for (measure, own, peer) in [
                (CHANGE, own.first, peer.first),
                (REMOTE_CHANGE, remote.first, peer.first),
                (WRITTEN, (between - before) as f64 / 1e6, (after - between) as f64 / 1e6),
                (WHOLE_CHANGE, own.whole, peer.whole),
            ] {
                samples.add(measure, "JACO", own);
                samples.add(measure, "Docker Compose", peer);
            }
        }

        self.stack.edit("compose.yml", "{monitor: 1s}", "{}")?;
        let watched = self.deploy(&cli.on_host(self.developer), &format!("watched {round}"))?;
        samples.add(WATCHED_CHANGE, "JACO", watched.whole);
        Ok(())
    }
}

/// Runs commands at the same time, and returns the seconds until `is_done`.
pub(crate) fn time_until(commands: Vec<Command>, is_done: impl Fn() -> bool) -> Result<f64> {
    let began = Instant::now();
    thread::scope(|scope| {
        let running: Vec<_> =
            commands.into_iter().map(|mut command| scope.spawn(move || command.text())).collect();
        let took = until(Timeout::LONG, "the new version", || {
            is_done().then(|| began.elapsed().as_secs_f64()).ok_or_else(String::new)
        });
        running
            .into_iter()
            .try_for_each(|command| command.join().expect("no panic").map(drop))
            .and(took)
    })
}

/// Returns the bytes that the engines of these hosts, and their ended child processes, have written to disks.
///
/// # Errors
/// Fails if an engine is not running.
pub fn count_written_bytes(hosts: &[Host]) -> Result<u64> {
    let read = |pid: &str| {
        let counters = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
        counters.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse::<u64>().ok())
    };
    let count = |host: &Host| {
        let pattern = format!("^[^ ]*(dockerd|containerd) .*{}/", host.directory().display());
        Ok(run("pgrep", &["-f", &pattern])?.lines().filter_map(read).sum::<u64>())
    };
    hosts.iter().map(count).sum()
}

/// Forms a cluster of three of the four started nodes, and compares it with a registry and with Docker Compose.
///
/// # Errors
/// Fails if a deploy fails.
pub fn compare_images(
    cluster: &Cluster,
    compose: impl Fn() -> Command,
    rounds: u8,
) -> Result<Samples> {
    let rig = cluster.rig();
    let init = cluster.init()?;
    let mut samples = Samples::default();
    let nodes = &rig.hosts()[..3];
    let developer = rig.host(3);
    cluster.join(1, 0)?;
    cluster.join(2, 0)?;
    cluster.wait_members_ready(&[0, 1, 2], Timeout::LONG)?;
    let [token, ca] = ["token", "ca_fingerprint"].map(|key| init[key].as_str().unwrap_or_default());
    let elsewhere = cluster
        .cli(0)
        .over_tls(cluster.node(0).server(), &["--token", token, "--ca-fingerprint", ca]);
    let cli = elsewhere.on_host(developer);
    let directory = rig.directory().join("registry");
    let address = rig.registry_address();
    let config = directory.with_extension("yml");
    write(
        &config,
        &format!(
            "{{version: 0.1, http: {{addr: '{address}'}}, storage: {{filesystem: {{rootdirectory: {}}}}}}}",
            directory.display()
        ),
    )?;
    let _registry = Process::start(
        Command::new("docker-registry").arg("serve").arg(config),
        &directory.with_extension("log"),
    )?;
    for round in 0..rounds {
        let project = ImageProject::create(cluster, developer, IMAGE_MEBIBYTES)?;
        let own = format!("first.app:{round}");
        let shared = format!("{address}/app:{round}");
        let time_push = |name: &str, mut push: Command, pulls: Vec<Command>| {
            developer.engine().docker(&["tag", "large:1", name])?;
            let began = Instant::now();
            push.text()?;
            let pushed = began.elapsed().as_secs_f64();
            // A node that fetches a pinned image gives it a longer tag.
            let pattern = format!("{name}*");
            time_until(pulls, || {
                nodes.iter().all(|node| {
                    node.engine()
                        .docker(&["images", "-q", &pattern])
                        .is_ok_and(|ids| !ids.is_empty())
                })
            })
            .map(|pulled| pushed + pulled)
        };
        let job = format!("services: {{app: {{image: '{own}', deploy: {{mode: global-job}}}}}}");
        let job = Stack::write(rig.directory().join("first"), "deployment: first\n", &job)?;
        let apply = cli.command(&["apply", &job.manifest(), "--wait=3m"]);
        samples.add(
            FIRST_PUSH,
            "JACO",
            time_push(&own, cli.command(&["image", "push", &own]), vec![apply])?,
        );
        project.compare_changes(&elsewhere, &compose, round, &mut samples)?;

        ImageProject::create(cluster, developer, IMAGE_MEBIBYTES)?;
        let pulls = nodes.iter().map(|node| node.engine().command(&["pull", &shared])).collect();
        samples.add(
            FIRST_PUSH,
            "docker-registry",
            time_push(&shared, developer.engine().command(&["push", &shared]), pulls)?,
        );
    }
    Ok(samples)
}
