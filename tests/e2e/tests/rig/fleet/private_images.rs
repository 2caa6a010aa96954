//! Tests images of a registry with passwords, tokens and a CA of its own.

use std::{
    fs::{self, File},
    process::Command,
};

use jaco_e2e::{Fleet, Outcome, Replica};
use jaco_harness::{CliOutput, PrivateRegistry, RegistryPassword, Timeout};
use serde_json::json;

use super::secrecy::only_in_memory;
use crate::stacks::{QUIET, named};

/// The reason of a pull that was refused although the cluster has a login.
const REFUSED_WITH_LOGIN: &str = "(with the cluster's credentials; ";
/// The reason of a pull that was refused because the cluster has none.
const REFUSED_WITHOUT_LOGIN: &str = "(without credentials; ";

/// Runs `jaco registry login`. Returns the exit code and everything that was printed, which never contains the secret.
fn run_login(command: &mut Command, secret: &str) -> Outcome<(i32, String)> {
    let output = command.output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    assert!(!printed.contains(secret), "{printed}");
    Ok((output.status.code().unwrap_or(-1), printed))
}

/// Logs in at a node like a user, with the password on standard input.
pub(super) fn log_in(
    fleet: &Fleet,
    node: usize,
    registry: &str,
    password: &str,
) -> Outcome<(i32, String)> {
    let file = fleet.scratch()?.join("password");
    fs::write(&file, password)?;
    let arguments = ["registry", "login", registry, "--username", "bob", "--password-stdin"];
    let mut command = fleet.cli(node).command(&arguments);
    let done = run_login(command.stdin(File::open(&file)?), password)?;
    fs::remove_file(file)?;
    Ok(done)
}

/// Copies a login from Docker's configuration, which has an identity token for the registry at `address`.
fn copy_token(fleet: &Fleet, address: &str, registry: &str, token: &str) -> Outcome<(i32, String)> {
    let directory = fleet.scratch()?.join("docker");
    fs::create_dir_all(&directory)?;
    let config = json!({"auths": {address: {"identitytoken": token}}});
    fs::write(directory.join("config.json"), config.to_string())?;
    // The check would refuse to send the token without TLS.
    let arguments = ["registry", "login", registry, "--from-docker", "--skip-check"];
    run_login(fleet.cli(0).command(&arguments).env("DOCKER_CONFIG", directory), token)
}

/// Writes a manifest with one replica of an image.
fn stack(fleet: &mut Fleet, deployment: &str, image: &str) -> Outcome<String> {
    let compose = format!(
        "services:\n  app:\n    image: {image}\n    stop_grace_period: 1s\n    \
         command: [\"sh\", \"-c\", {QUIET:?}]\n"
    );
    Ok(fleet.stack(&named(deployment), &compose)?.manifest())
}

/// Applies a manifest whose image cannot be pulled, and checks that the command fails with this reason.
fn apply_refused(fleet: &Fleet, node: usize, manifest: &str, reason: &str) -> Outcome<CliOutput> {
    let refused = fleet.cli(node).try_run(&["apply", manifest, "--wait=60s"])?;
    // It does not wait until the time is over, which is another error.
    assert_eq!((refused.code, refused.error_code()), (1, Some("rollout_failed")), "{refused:?}");
    assert!(refused.stderr.contains(reason), "{refused:?}");
    Ok(refused)
}

pub(crate) fn a_private_image_is_pulled_by_every_node_that_needs_it(fleet: &mut Fleet) -> Outcome {
    assert!(PrivateRegistry::is_installed(), "`cargo xtask setup` installs docker-registry");
    let directory = fleet.scratch()?.join("registry");
    let rig = fleet.cluster().rig();
    let mut registry = PrivateRegistry::start(rig, &directory, RegistryPassword::FIRST)?;
    fleet.form()?;
    let first = stack(fleet, "first", &registry.image(1))?;
    apply_refused(fleet, 0, &first, REFUSED_WITHOUT_LOGIN)?;

    let namespace = format!("{}/acme", registry.address());
    let (code, printed) = log_in(fleet, 1, &namespace, "wrong-77ab")?;
    let expected = "rejected the credentials of bob: 401 Unauthorized";
    assert!(code == 1 && printed.contains("Error: registry_login_refused: "), "{printed}");
    assert!(printed.contains(expected), "{printed}");
    assert_eq!(fleet.cli(0).json(&["registry", "list"])?, json!([]));
    // The node that gets the login is the one that is lost later.
    let lost = fleet.replicas(0)?.first().and_then(|row| fleet.cluster().place(&row.node));
    let lost = lost.ok_or("the replica has a node")?;
    let done = log_in(fleet, lost, &namespace, RegistryPassword::FIRST.text)?;
    assert_eq!(done, (0, format!("All nodes now pull from {namespace} as bob\n")));
    wait_running(fleet, 0, "first")?;
    only_in_memory(fleet, RegistryPassword::FIRST.text, 0, &directory)?;

    // Only the cluster has the login now, and another node pulls with it.
    let name = fleet.cluster().node(lost).name().to_owned();
    let witness = (lost + 1) % 3;
    fleet.cluster_mut().node_mut(lost).kill()?;
    fleet.cluster().rig().host(lost).cut()?;
    fleet.wait_replicas(witness, Timeout::LONG, "the replica to run elsewhere", |rows| {
        rows.iter().any(|row| row.node != name && row.state == "running")
    })?;
    fleet.cluster().rig().host(lost).heal()?;
    fleet.cluster_mut().node_mut(lost).start()?;
    fleet.cluster().wait_ready(Timeout::LONG)?;

    // An image that no node has, while the password in the cluster is outdated.
    registry.change_password(RegistryPassword::SECOND)?;
    let second = stack(fleet, "second", &registry.image(2))?;
    let refused = apply_refused(fleet, witness, &second, REFUSED_WITH_LOGIN)?;
    // The warning about the tag is for administrators, and tells more.
    let expected = format!("(as bob, with the credentials for {namespace} stored at ");
    assert!(refused.stderr.contains(&expected), "{refused:?}");
    let (code, printed) = log_in(fleet, 0, &namespace, RegistryPassword::FIRST.text)?;
    assert!(code == 1 && printed.contains("Error: registry_login_refused: "), "{printed}");
    let (code, printed) = log_in(fleet, 0, &namespace, RegistryPassword::SECOND.text)?;
    assert_eq!(code, 0, "{printed}");
    wait_running(fleet, witness, "second")?;
    check_expiry_and_logout(fleet, &mut registry, &namespace)
}

/// Checks what happens when the login is a token that expires, and when it is deleted. Then pulls with a new token.
fn check_expiry_and_logout(
    fleet: &mut Fleet,
    registry: &mut PrivateRegistry,
    namespace: &str,
) -> Outcome {
    let address = registry.address();
    registry.change_token("identity1")?;
    let stored = (0, format!("All nodes now pull from {namespace} with the new token\n"));
    assert_eq!(copy_token(fleet, &address, namespace, "identity1")?, stored);
    registry.change_token("identity2")?;
    let third = stack(fleet, "third", &registry.image(3))?;
    let refused = apply_refused(fleet, 1, &third, REFUSED_WITH_LOGIN)?;
    assert!(refused.stderr.to_lowercase().contains("unauthorized"), "{refused:?}");

    // The replica that waits for its image retries the pull at once. Its status then says that there was no login.
    let deleted = fleet.cli(1).run(&["registry", "logout", namespace])?;
    assert_eq!(deleted.stdout, format!("Deleted the login for {namespace}\n"));
    fleet.cluster().until(Timeout::NORMAL, "a pull without a login", || {
        let status = fleet.cli(2).run(&["status", "third"]).map_err(|error| error.to_string())?;
        match status.stdout.contains(REFUSED_WITHOUT_LOGIN) {
            true => Ok(()),
            false => Err(status.stdout),
        }
    })?;
    let again = fleet.cli(1).try_run(&["registry", "logout", namespace])?;
    assert_eq!((again.code, again.error_code()), (1, Some("registry_login_not_found")));

    assert_eq!(copy_token(fleet, &address, namespace, "identity2")?, stored);
    wait_running(fleet, 1, "third")
}

/// Waits until the replica of a deployment runs, without another command.
fn wait_running(fleet: &Fleet, node: usize, deployment: &str) -> Outcome {
    let what = format!("{deployment} to run");
    let prefix = format!("{deployment}.app.");
    let runs = |row: &Replica| row.id.starts_with(&prefix) && row.state == "running";
    fleet.wait_replicas(node, Timeout::NORMAL, &what, |rows| rows.iter().any(runs)).map(drop)
}

pub(crate) fn a_registry_that_only_the_engine_trusts_checks_a_login(fleet: &mut Fleet) -> Outcome {
    let directory = fleet.scratch()?.join("registry");
    let registry =
        PrivateRegistry::start(fleet.cluster().rig(), &directory, RegistryPassword::FIRST)?;
    let address = registry.address();
    fs::remove_dir_all(format!("/etc/docker/certs.d/{address}"))?;
    for n in [0, 2] {
        let host = fleet.cluster_mut().rig_mut().host_mut(n);
        host.stop_engine()?;
        host.start_engine_with(&format!("--insecure-registry {address}"))?;
        host.wait_for_engine()?;
    }
    fleet.form()?;
    let right = RegistryPassword::FIRST.text;
    for (node, password, expected) in [
        (1, right, "registry_unreachable"),
        (0, "wrong-77ab", "registry_login_refused"),
        (2, "wrong-77ab", "registry_login_refused"),
        (0, right, "All nodes now pull"),
        (2, right, "is unchanged"),
    ] {
        let (_, printed) = log_in(fleet, node, &address, password)?;
        assert!(printed.contains(expected) && !printed.contains("warning"), "{node}: {printed}");
    }
    Ok(())
}
