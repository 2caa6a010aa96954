//! Tests the rolling upgrade of a cluster from the last release, and from one that is too old.
//!
//! `JACO_EARLIER_JACOD` and `JACO_EARLIER_JACO` specify the binaries of the last release. Without them, the current ones
//! stand in. `JACO_OUTDATED_BIN_DIR` has the binaries of a release before the oldest supported one.

use std::{
    env, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Binaries, Cli, NodeOptions, Timeout, until};

use super::{
    project::{Project, WAIT, render_script_service, render_service},
    repos::Gitea,
    testbed::assert_mentions,
    upgrade::use_earlier_binary,
};
use crate::{
    fleet::{
        edge::{Visits, set_floating_address},
        lives::{StartTimes, start_times},
        monitoring::lacks,
        peers,
        upgrades::{HostUpgrader, wait_for_versions},
    },
    stacks::QUIET,
};

const HOSTS: [usize; 3] = [0, 1, 2];
const OLDEST_SUPPORTED_VERSION: &str = "0.1.3";
const CURRENT_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the start times of the containers of all services in these scenarios.
fn list_containers(fleet: &Fleet) -> Outcome<Vec<Vec<StartTimes>>> {
    ["app", "db", "worker"].into_iter().map(|service| start_times(fleet, service)).collect()
}

/// Deploys the service `wiki/db`, whose volume has the file `/data/rows`.
fn deploy_wiki(fleet: &Fleet, cli: &Cli) -> Outcome<Project> {
    let compose = render_service("db", &["data:/data"]) + "volumes: {data: {}}\n";
    let wiki = Project::write(fleet, &fleet.scratch()?.join("wiki"), "wiki", &compose)?;
    wiki.apply(cli)?;
    wiki.run("db", "echo before >/data/rows")?;
    Ok(wiki)
}

/// A deployment that follows a Git repository, and writes a sealed variable of it into `/text`.
struct FollowedStack {
    gitea: Gitea,
    project: Project,
}

impl FollowedStack {
    fn add(fleet: &Fleet, cli: &Cli) -> Outcome<Self> {
        let gitea = Gitea::start(fleet)?;
        let script = format!("echo first $WORD >/text; {QUIET}");
        let compose = render_script_service("worker", &script, &[]);
        let project = Project::write(fleet, &fleet.scratch()?.join("orders"), "orders", &compose)?;
        gitea.push(project.files.directory(), "Add the worker")?;

        let variables = fleet.scratch()?.join("variables");
        fs::write(&variables, "WORD=sealed\n")?;
        cli.run(&[
            "repo",
            "add",
            "infra",
            &gitea.https_url(),
            &format!("--token-file={}", gitea.locate("token")),
            &format!("--ca-file={}", gitea.locate("ca.pem")),
            &format!("--env-file={}", variables.display()),
        ])?;

        let stack = Self { gitea, project };
        stack.assert_deployed(cli, "first sealed")?;
        Ok(stack)
    }

    fn assert_next_commit_is_deployed(&self, cli: &Cli) -> Outcome {
        self.project.edit("first", "second")?;
        self.gitea.push(self.project.files.directory(), "Change the text")?;
        self.assert_deployed(cli, "second sealed")
    }

    fn assert_deployed(&self, cli: &Cli, text: &str) -> Outcome {
        cli.run(&["repo", "sync", "infra", WAIT])?;
        Ok(until(Timeout::NORMAL, text, || {
            let found = self.project.read("worker", "/text").map_err(|error| error.to_string())?;
            if found == text { Ok(()) } else { Err(found) }
        })?)
    }
}

pub(crate) fn an_upgrade_keeps_the_repository_the_safety_point_and_the_floating_address(
    fleet: &mut Fleet,
) -> Outcome {
    if lacks(fleet, "gitea") {
        return Ok(());
    }
    let upgrader = HostUpgrader::form_cluster(fleet)?;
    let earlier = use_earlier_binary(&fleet.cli(0));
    // A daemon that restarts slowly on a busy machine must not count as lost.
    earlier.run(&["cluster", "set", "node_down_grace", "5m"])?;
    peers::apply(fleet, HOSTS.len(), "")?;
    let address = set_floating_address(fleet)?;
    let followed = FollowedStack::add(fleet, &earlier)?;

    let wiki = deploy_wiki(fleet, &earlier)?;
    wiki.edit("    pull_policy:", "    environment: {SCHEMA: '2'}\n    pull_policy:")?;
    wiki.apply_with(&earlier, &[WAIT, "--safety-point"])?;
    wiki.run("db", "echo after >/data/rows")?;

    let containers = list_containers(fleet)?;
    let visits = Visits::during(fleet, SocketAddr::new(address, 80), |fleet| {
        upgrader.run(fleet, &["--url", &upgrader.url, "--hold"], |fleet, host| {
            assert_eq!(list_containers(fleet)?, containers, "after the upgrade of host {host}");
            Ok(())
        })?;
        fleet.cli(0).run(&["cluster", "upgrade", "finish"])?;
        wait_for_versions(fleet, |version| version.starts_with(CURRENT_VERSION))
    })?;
    visits.assert_all_served(fleet, "requests to the floating address");

    let cli = fleet.cli(0);
    followed.assert_deployed(&cli, "first sealed")?;
    assert_eq!(list_containers(fleet)?, containers);
    assert_eq!(wiki.read("db", "/data/rows")?, "after");

    followed.assert_next_commit_is_deployed(&cli)?;
    cli.run(&["rollback", "wiki", "--with-data", WAIT])?;
    assert_eq!(wiki.read("db", "/data/rows")?, "before");
    Ok(())
}

/// Runs the current `jacod --check-data` beside a host's daemon, as `jaco self-upgrade` does.
fn check_data(fleet: &Fleet, host: usize) -> Outcome<Output> {
    let cluster = fleet.cluster();
    let mut check = Command::new(&cluster.binaries().jacod);
    Ok(check.arg("--check-data").arg("--config").arg(cluster.node(host).config()).output()?)
}

fn use_release(binaries: &mut Binaries, directory: &Path) {
    binaries.jaco = directory.join("jaco");
    binaries.jacod = directory.join("jacod");
}

/// Restarts one host after the other with other binaries, as a package manager does.
fn install_everywhere(fleet: &mut Fleet, binaries: &Binaries, version: &str) -> Outcome {
    for host in HOSTS {
        let node = fleet.cluster_mut().node_mut(host);
        node.binaries_mut().clone_from(binaries);
        node.restart()?;
        fleet.cluster().wait_ready(Timeout::NORMAL)?;
    }
    wait_for_versions(fleet, |reported| reported.starts_with(version))
}

pub(crate) fn an_older_cluster_is_told_the_way_and_loses_nothing(fleet: &mut Fleet) -> Outcome {
    let outdated = env::var_os("JACO_OUTDATED_BIN_DIR").map(PathBuf::from);
    let (Some(outdated), Some(supported)) = (outdated, env::var_os("JACO_EARLIER_JACOD")) else {
        fleet.skip("it needs the binaries of two releases");
        return Ok(());
    };
    let cluster = fleet.cluster_mut();
    cluster.prepare(&NodeOptions::default())?;
    for node in cluster.nodes_mut() {
        use_release(node.binaries_mut(), &outdated);
    }
    cluster.start()?;
    cluster.form()?;

    let cli = fleet.cli(0);
    cli.run(&["cluster", "set", "node_down_grace", "5m"])?;
    let status = cli.json(&["cluster", "status"])?;
    let version = status["version"].as_str().ok_or("the status has no version")?;
    let outdated_version = version.split_once('+').map_or(version, |(release, _commit)| release);
    peers::apply(fleet, HOSTS.len(), "")?;
    let wiki = deploy_wiki(fleet, &cli)?;
    let containers = list_containers(fleet)?;

    let refusal = check_data(fleet, 0)?;
    let message = String::from_utf8_lossy(&refusal.stderr);
    fleet.record("refusal", message.trim());
    assert!(!refusal.status.success());
    let others = [1, 2].map(|host| fleet.cluster().node(host).name());
    for phrase in others.into_iter().chain([outdated_version, OLDEST_SUPPORTED_VERSION]) {
        assert!(message.contains(phrase), "{phrase} is not in: {message}");
    }

    // The operator follows the advice.
    let current = fleet.cluster().binaries().clone();
    let through = Binaries { jacod: supported.into(), ..current.clone() };
    install_everywhere(fleet, &through, OLDEST_SUPPORTED_VERSION)?;
    for host in HOSTS {
        let check = check_data(fleet, host)?;
        assert!(check.status.success(), "{check:?}");
    }
    install_everywhere(fleet, &current, CURRENT_VERSION)?;

    wiki.apply(&fleet.cli(0))?;
    assert_eq!(list_containers(fleet)?, containers);
    assert_eq!(wiki.read("db", "/data/rows")?, "before");

    assert_join_is_refused(fleet, &outdated, outdated_version)
}

/// Asserts that a node of the outdated release cannot join a new cluster, and learns both versions.
fn assert_join_is_refused(fleet: &mut Fleet, outdated: &Path, outdated_version: &str) -> Outcome {
    let cluster = fleet.cluster_mut();
    cluster.clear();
    cluster.rig_mut().clear()?;
    cluster.prepare(&NodeOptions::default())?;
    use_release(cluster.node_mut(1).binaries_mut(), outdated);
    cluster.start()?;
    cluster.init()?;

    let token = cluster.token(0)?;
    let join = ["node", "join", "--peer", cluster.node(0).server(), "--token", &token];
    let refusal = cluster.cli(1).try_run(&join)?;
    assert_ne!(refusal.code, 0);
    assert_mentions(&refusal, &[outdated_version, CURRENT_VERSION]);

    let nodes = cluster.cli(0).json(&["node", "list"])?;
    assert_eq!(nodes.as_array().map(Vec::len), Some(1), "{nodes}");
    fleet.record("refused join", refusal.stderr.trim());
    Ok(())
}
