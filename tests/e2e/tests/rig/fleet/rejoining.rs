//! Tests that a cluster continues from its backup after all hosts were lost at once. One host is replaced by a new one.
//! The others come back, still belong to the former cluster, and join the restored one with their containers.

use std::{collections::BTreeSet, fs, path::Path, process::Stdio};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Container, HarnessError, Run, Timeout, https_get, until};

use super::own_certificates::made;
use crate::{
    restores::{read_state, text},
    stacks::{QUIET, many, named, pages, shell},
};

/// Number of deployments in the backup.
const DEPLOYMENTS: usize = 20;
/// The deployments that change after the backup.
const CHANGED: [&str; 4] = ["again", "later", "app-1", "app-2"];
const DOMAIN: &str = "site.example";
const PASSWORD: &str = "correct horse";

/// Deploys a container with a volume on each host. `version` is in its environment.
fn deploy(fleet: &mut Fleet, deployment: &str, version: &str) -> Outcome {
    let further = format!(
        "    environment: {{VERSION: {version}}}\n    volumes: ['data:/data']\n    \
         deploy: {{mode: global}}\nvolumes: {{data: }}\n"
    );
    let stack = fleet.stack(&named(deployment), &shell(QUIET, &further))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    Ok(())
}

/// Writes the manifest of one container on any host, and returns its path.
fn write_app(fleet: &mut Fleet, deployment: &str, version: &str) -> Outcome<String> {
    let environment = format!("    environment: {{VERSION: {version}}}\n");
    Ok(fleet.stack(&named(deployment), &many(1, &environment))?.manifest())
}

pub(crate) fn hosts_bring_their_containers_into_the_restored_cluster(fleet: &mut Fleet) -> Outcome {
    let init = fleet.form()?;
    let robot = fill(fleet)?;
    let site = wait_for_site(fleet, |site| site.page.contains(PASSWORD))?;
    let backup = fleet.scratch()?.join("cluster.tar.gz");
    fleet.cli(0).run(&["backup", "--output", &backup.display().to_string()])?;
    let committed = read_state(&fleet.cli(0))?;
    let before = unchanged_runs(fleet)?;
    go_on(fleet)?;

    lose_all_hosts(fleet, &backup, &text(&init, "recovery_key"))?;
    fleet.cluster().wait_voters(&[0], Timeout::NORMAL, 1)?;
    assert_eq!(read_state(&fleet.cli(0))?, committed, "exactly what was committed before");
    let node = fleet.cluster().node(0);
    let fingerprint = text(&init, "ca_fingerprint");
    for token in [text(&init, "token"), robot] {
        let flags = ["--token", &token, "--ca-fingerprint", &fingerprint];
        node.cli().over_tls(node.server(), &flags).run(&["status"])?;
    }
    // Its only container that can be reached is a new one, with the secret of the backup.
    wait_for_site(fleet, |now| *now == site)?;

    // The new first host lacks the volumes of the lost one, and only a person gives them up.
    for id in ["same/data", "again/data"] {
        fleet.cluster().until(Timeout::NORMAL, "the volume to be forgotten", || {
            let forgotten = fleet.cli(0).run(&["volume", "forget", id, "--node", "node1"]);
            forgotten.map(drop).map_err(|error| error.to_string())
        })?;
    }
    fleet.cluster().join(1, 0)?;
    join_interrupted(fleet, 2)?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;
    fleet.cluster().until(Timeout::LONG, "the containers of the backup", || {
        (0..3).try_for_each(|n| is_restored(fleet, n))?;
        let now = unchanged_runs(fleet).map_err(|error| error.to_string())?;
        if now == before { Ok(()) } else { Err(format!("{before:#?}\nbecame\n{now:#?}")) }
    })?;
    wait_until_active(fleet, &[0, 1, 2])?;
    assert_eq!(read_state(&fleet.cli(2))?, committed, "the same on every host");
    for n in [1, 2] {
        assert!(fleet.engine(n).volumes()?.contains(&"jaco_later_data".to_owned()));
    }
    fleet.cluster().wait_voters(&[0, 1, 2], Timeout::NORMAL, 3)?;
    fleet.cli(2).run(&["token", "issue", "--name", "after"])?;
    Ok(())
}

/// Creates the deployments, and a secret, a certificate and a token. Returns the token.
fn fill(fleet: &mut Fleet) -> Outcome<String> {
    let cli = fleet.cli(0);
    let scratch = fleet.scratch()?;
    let password = scratch.join("password").display().to_string();
    fs::write(&password, PASSWORD)?;
    cli.run(&["secret", "set", "password", "--from-file", &password])?;
    let [cert, key] = made(&scratch, DOMAIN, 2040)?;
    cli.run(&["cert", "import", DOMAIN, "--cert", &cert, "--key", &key])?;
    let robot = cli.json(&["token", "issue", "--name", "robot"])?;
    deploy(fleet, "same", "first")?;
    deploy(fleet, "again", "first")?;
    let route = format!("{{domain: {DOMAIN}, service: app, port: 8080, tls: {DOMAIN}}}");
    let compose = pages("$$(cat /run/secrets/password)", 3, "    secrets: [password]\n");
    let site = fleet.stack(
        &format!("deployment: site\nroutes: [{route}]\n"),
        &format!("{compose}secrets: {{password: {{external: true}}}}\n"),
    )?;
    cli.run(&["apply", &site.manifest()])?;
    for n in 1..=DEPLOYMENTS - 3 {
        cli.run(&["apply", &write_app(fleet, &format!("app-{n}"), "first")?])?;
    }
    wait_until_active(fleet, &[0])?;
    Ok(text(&robot, "token"))
}

/// Changes the cluster after the backup. It gives the same numbers and addresses to others.
fn go_on(fleet: &mut Fleet) -> Outcome {
    let cli = fleet.cli(0);
    cli.run(&["delete", "again", "--wait=60s"])?;
    deploy(fleet, "later", "second")?;
    deploy(fleet, "again", "second")?;
    cli.run(&["apply", &write_app(fleet, "app-1", "second")?, "--wait=60s"])?;
    cli.run(&["delete", "app-2", "--wait=60s"])?;
    cli.run(&["token", "revoke", "robot"])?;
    cli.run(&["cluster", "set", "audit_retention", "500"])?;
    Ok(())
}

/// Waits until these nodes report all deployments of the backup as active, and no others.
fn wait_until_active(fleet: &Fleet, witnesses: &[usize]) -> Outcome {
    let what = "all deployments to be active";
    let list = ["get", "deployments"];
    Ok(fleet.cluster().wait_everywhere(witnesses, Timeout::LONG, what, &list, |rows| {
        let rows = rows.as_array().map_or(&[][..], Vec::as_slice);
        rows.len() == DEPLOYMENTS && rows.iter().all(|row| row["state"] == "active")
    })?)
}

/// The answer of the first host to a request over TLS.
#[derive(Debug, PartialEq, Eq)]
struct SiteAnswer {
    certificate: Vec<u8>,
    page: String,
}

fn wait_for_site(fleet: &Fleet, is_expected: impl Fn(&SiteAnswer) -> bool) -> Outcome<SiteAnswer> {
    let address = fleet.cluster().rig().host(0).address();
    Ok(fleet.cluster().until(Timeout::LONG, "the site", || {
        let shown =
            https_get((address, 443), DOMAIN, "/index.html", None).map_err(|e| e.to_string())?;
        let site = SiteAnswer { certificate: shown.leaf, page: shown.body };
        if is_expected(&site) { Ok(site) } else { Err(format!("{}\n{site:?}", shown.head)) }
    })?)
}

/// Returns the ID and the start time of each container on the hosts that come back, unless it changes after the backup.
fn unchanged_runs(fleet: &Fleet) -> Result<Vec<(String, String)>, HarnessError> {
    let found = [1, 2].map(|n| fleet.engine(n).containers(Some("jaco.deployment")));
    let found = found.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter().flatten();
    let is_unchanged = |c: &Container| !CHANGED.contains(&c.labels["jaco.deployment"].as_str());
    Ok(found.filter(is_unchanged).map(|c| (c.id, c.started_at)).collect())
}

/// Kills all daemons at once, and restores the cluster on a new first host. The others come back as they were.
pub(super) fn lose_all_hosts(fleet: &mut Fleet, backup: &Path, key: &str) -> Outcome {
    for node in fleet.cluster_mut().nodes_mut() {
        node.kill()?;
    }
    fleet.cluster().node(0).delete_state()?;
    fleet.engine(0).remove_everything();
    fleet.cluster().rig().host(0).remove_cluster_state()?;
    let node = fleet.cluster().node(0);
    let input = backup.display().to_string();
    let mut restore = node.cli().command(&["restore", "--input", &input, "--name", node.name()]);
    restore.env("JACO_DATA_DIR", node.data_dir()).env("JACO_RECOVERY_KEY", key).text()?;
    for n in [1, 2, 0] {
        fleet.cluster_mut().node_mut(n).start()?;
    }
    Ok(())
}

/// Kills the daemon of a host while it joins the cluster of the first one, and joins it again.
fn join_interrupted(fleet: &mut Fleet, n: usize) -> Outcome {
    let token = fleet.cluster().token(0)?;
    let peer = fleet.cluster().node(0).server().to_owned();
    let join = ["node", "join", "--peer", &peer, "--token", &token];
    let mut command = fleet.cli(n).command(&join);
    let mut joining = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let begun = fleet.cluster().node(n).data_dir().join("rejoining");
    until(Timeout::SHORT, "the join to begin", || match joining.try_wait() {
        Ok(None) if !begun.exists() => Err("it has not begun".to_owned()),
        _ => Ok(()),
    })?;
    fleet.cluster_mut().node_mut(n).kill()?;
    joining.wait()?;
    fleet.cluster_mut().node_mut(n).start()?;
    let again = fleet.cli(n).try_run(&join)?;
    // The restarted daemon may have finished it.
    let is_member = [Some("cluster_already_initialized"), Some("join_token_consumed")];
    assert!(again.code == 0 || is_member.contains(&again.error_code()), "{again:?}");
    Ok(())
}

/// Checks that a host runs only containers of the backup, and has no networks besides theirs.
fn is_restored(fleet: &Fleet, n: usize) -> Result<(), String> {
    let found = fleet.engine(n).containers(Some("jaco.deployment")).map_err(|e| e.to_string())?;
    let runs_first = |c: &Container| {
        c.status == "running" && !c.environment.contains(&"VERSION=second".to_owned())
    };
    let network = |c: &Container| format!("jaco_{}_default", c.labels["jaco.deployment"]);
    let expected: BTreeSet<String> = found.iter().map(network).collect();
    let networks = fleet.engine(n).networks().map_err(|e| e.to_string())?;
    let has_own_networks = BTreeSet::from_iter(networks.iter().cloned()) == expected;
    if found.iter().all(runs_first) && has_own_networks {
        return Ok(());
    }
    Err(format!("host {n}: {found:#?}\n{networks:?}"))
}
