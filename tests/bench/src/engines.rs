//! Starts replicas without an orchestrator, which is the floor for the others.

use std::{
    process::Command,
    thread,
    time::{Duration, Instant},
};

use jaco_harness::{Machine, Result, Rig, Run as _, Stack};
use serde_json::json;

use crate::{
    contender::{IMAGE, MARK, SCRIPT},
    observer::{Version, wait_for_replicas},
};

/// Starts all containers concurrently through the APIs of the engines, and returns the time until they run.
///
/// # Errors
/// Fails if they do not run in time.
pub fn start_with_engines(rig: &Rig, replicas: usize) -> Result<Duration> {
    for host in rig.hosts() {
        host.engine().docker(&["network", "create", "bench"])?;
    }
    let body = json!({"Image": IMAGE, "Cmd": ["sh", "-c", SCRIPT, MARK], "HostConfig": {"NetworkMode": "bench"}});
    let start = |(number, host): (usize, &jaco_harness::Host)| {
        let url = host.engine().url();
        let mut curl = Command::new("curl");
        let post = ["-sSf", "-XPOST", "--unix-socket", url.trim_start_matches("unix://")];
        curl.args(post).args(["-HContent-Type: application/json", "-d", &body.to_string()]);
        curl.arg(format!("http://docker/containers/create?name=bench{number}"));
        curl.arg("--next").args(post).arg(format!("http://docker/containers/bench{number}/start"));
        curl
    };
    time(rig, (0..replicas).zip(rig.hosts().iter().cycle()).map(start).collect(), replicas)
}

/// Starts all containers on the first host with Docker Compose, and returns the time until they run.
///
/// # Errors
/// Fails if they do not run in time.
pub fn start_with_compose(rig: &Rig, mut compose: Command, replicas: usize) -> Result<Duration> {
    let service = json!({"image": IMAGE, "command": ["sh", "-c", SCRIPT.replace('$', "$$"), MARK], "scale": replicas});
    let stack = Stack::write(
        rig.directory().join("compose"),
        "",
        &json!({"services": {"app": service}}).to_string(),
    )?;
    compose
        .envs(rig.host(0).engine().environment())
        .current_dir(stack.directory())
        .args(["up", "-d"]);
    time(rig, vec![compose], replicas)
}

fn time(rig: &Rig, commands: Vec<Command>, replicas: usize) -> Result<Duration> {
    let began = Instant::now();
    let machines: Vec<_> = rig.hosts().iter().map(Machine::from).collect();
    let took = thread::scope(|scope| {
        for mut command in commands {
            scope.spawn(move || command.text());
        }
        wait_for_replicas(&machines, Version::First, replicas)?;
        Ok(began.elapsed())
    });
    rig.hosts().iter().for_each(|host| host.engine().remove_everything());
    took
}
