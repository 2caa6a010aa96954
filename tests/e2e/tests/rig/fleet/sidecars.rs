//! Tests sidecars: services whose containers share the network, files and processes of another service's
//! containers and are replaced with them.
//!
//! The main container sends a request to its sidecar over the loopback address. The response contains a
//! text that the sidecar has read from a directory of the main container.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Container, Engine, Timeout};
use serde_json::Value;

const REPLICAS: usize = 2;

/// `vpn`, the main service, writes its host name into a directory. `app` serves the directory at an address
/// that only exists in the shared network. `watch` sees the processes of `vpn`.
const COMPOSE: &str = "\
services:
  vpn:
    image: busybox:rig
    pull_policy: never
    stop_grace_period: 2s
    environment: {VERSION: '1'}
    volumes: [/shared]
    command: [sh, -c, 'cat /etc/hostname >/shared/who; trap \"exit 0\" TERM; sleep 86400 & wait $$!']
    deploy: {replicas: 2}
  app:
    image: busybox:rig
    pull_policy: never
    stop_grace_period: 2s
    network_mode: service:vpn
    volumes_from: ['vpn:ro']
    environment: {VERSION: '1'}
    command:
      - sh
      - -c
      - 'cat /shared/who >/tmp/index.html; echo $$VERSION >>/tmp/index.html;
        httpd -p 127.0.0.1:8080 -h /tmp; trap \"exit 0\" TERM; sleep 86400 & wait $$!'
  watch:
    image: busybox:rig
    pull_policy: never
    stop_grace_period: 2s
    pid: service:vpn
    ipc: service:vpn
    command: [sh, -c, 'trap \"exit 0\" TERM; sleep 86400 & wait $$!']
";

/// Returns the responses of the sidecars on one host. Each running main container must have both of its sidecars.
fn answers(engine: &Engine) -> Result<Vec<String>, String> {
    let running = |service: &str| -> Result<Vec<Container>, String> {
        let all = engine.containers(Some(&format!("jaco.service={service}")));
        let all = all.map_err(|e| e.to_string())?;
        Ok(all.into_iter().filter(|c| c.status == "running").collect())
    };
    let run = |container: &Container, program: &[&str]| {
        container.run(program).map_err(|error| error.to_string())
    };
    let leads = running("vpn")?;
    let watching = running("watch")?;
    if watching.len() != leads.len() {
        return Err(format!("{} watch {}", watching.len(), leads.len()));
    }
    for container in watching {
        let first = run(&container, &["cat", "/proc/1/cmdline"])?;
        if !first.contains("/shared/who") {
            return Err(format!("{} sees {first}", container.id));
        }
    }
    let mut found = Vec::new();
    for container in leads {
        let own = run(&container, &["cat", "/shared/who"])?;
        let page = run(&container, &["wget", "-q", "-O", "-", "http://127.0.0.1:8080/"])?;
        match page.trim().strip_prefix(own.trim()) {
            Some(version) => found.push(version.trim().to_owned()),
            None => return Err(format!("{} is {own}, but its page is {page}", container.id)),
        }
    }
    Ok(found)
}

/// Waits until all main containers have sidecars of this version. Returns their number on each host.
fn together(fleet: &Fleet, what: &str, version: &str) -> Outcome<Vec<usize>> {
    Ok(fleet.cluster().until(Timeout::LONG, what, || {
        let all: Result<Vec<_>, _> = fleet.engines().iter().map(answers).collect();
        let all = all?;
        let replicas = fleet.replicas(0).map_err(|e| e.to_string())?;
        let settled =
            replicas.len() == 3 * REPLICAS && replicas.iter().all(|r| r.state == "running");
        let right = all.iter().flatten().all(|v| v == version);
        let counts: Vec<usize> = all.iter().map(Vec::len).collect();
        if settled && right && counts.iter().sum::<usize>() == REPLICAS {
            return Ok(counts);
        }
        Err(format!("{all:?} of {replicas:#?}"))
    })?)
}

/// Returns how often containers of a service were restarted because they had failed.
fn restarts(fleet: &Fleet, service: &str) -> Outcome<u64> {
    let rows = fleet.cli(0).json(&["get", "replicas"])?;
    let rows = rows.as_array().into_iter().flatten();
    let of =
        |row: &&Value| row["id"].as_str().is_some_and(|id| id.contains(&format!(".{service}.")));
    Ok(rows.filter(of).filter_map(|row| row["restarts"].as_u64()).sum())
}

pub(crate) fn sidecars_follow_their_main_containers(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let stack = fleet.stack("deployment: beside\n", COMPOSE)?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    let first = together(fleet, "every main service to have its sidecars", "1")?;

    let host = first.iter().position(|n| *n > 0).unwrap_or_default();
    let main_container = |fleet: &Fleet| -> Outcome<String> {
        let all = fleet.engine(host).containers(Some("jaco.service=vpn"))?;
        let running = all.into_iter().find(|c| c.status == "running");
        Ok(running.ok_or("there is no main service")?.id)
    };
    let killed = main_container(fleet)?;
    fleet.engine(host).docker(&["kill", &killed])?;
    together(fleet, "the pair of a killed main container to work again", "1")?;
    fleet.engine(host).docker(&["rm", "-f", "-v", &main_container(fleet)?])?;
    together(fleet, "the pair of a removed main container to work again", "1")?;
    let own = (restarts(fleet, "app")?, restarts(fleet, "watch")?);
    assert_eq!(own, (0, 0), "sidecars failed by themselves");

    let refused = fleet.cli(1).try_run(&["scale", "beside/app=3"])?;
    assert!(refused.stderr.contains("scale vpn: app follows"), "{refused:?}");

    let main_version = "environment: {VERSION: '1'}\n    volumes";
    stack.edit("compose.yml", main_version, "environment: {VERSION: '2'}\n    volumes")?;
    fleet.cli(1).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    together(fleet, "the main services to be replaced with their sidecars", "1")?;
    stack.edit("compose.yml", "environment: {VERSION: '1'}", "environment: {VERSION: '3'}")?;
    fleet.cli(1).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    let before = together(fleet, "only the sidecars to be replaced", "3")?;

    let emptied = before.iter().rposition(|n| *n > 0).unwrap_or_default();
    let name = fleet.cluster().node(emptied).name().to_owned();
    // The shared directory is a volume, which stays on the host.
    fleet.cli((emptied + 1) % 3).run(&["node", "drain", &name, "--force", "--wait=90s"])?;
    let after = together(fleet, "the pairs to have left the host", "3")?;
    assert_eq!(after[emptied], 0, "{after:?}");

    fleet.cli(0).run(&["delete", "beside", "--volumes", "--purge", "--wait=60s"])?;
    fleet.cluster().until(Timeout::NORMAL, "nothing to be left", || {
        let left: Vec<_> = fleet.engines().iter().map(Engine::everything).collect();
        let left: Result<Vec<_>, _> = left.into_iter().collect();
        let left = left.map_err(|e| e.to_string())?.concat();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    })?;
    Ok(())
}
