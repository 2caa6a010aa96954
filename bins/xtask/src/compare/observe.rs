//! Observes containers through the engine, in the same way for both sides.

use std::{process::Command, time::Duration};

use jaco_harness::{ContainerEvent, Engine, EventKind, Host, Run, Timeline, Timeout, until};
use serde_json::Value;

use super::{orchestrator::Orchestrator, script::Probe};
use crate::error::Result;

/// The last line that a container prints.
const LAST_LINE: &str = "end";
/// Maximum time until that line appears.
const LOG_TIMEOUT: Timeout = Timeout(Duration::from_secs(20));
/// Maximum time for which a failing command is repeated: a container that has just started may not answer yet.
const COMMAND_TIMEOUT: Timeout = Timeout(Duration::from_secs(5));
/// Maximum time until a state is reached.
const STATE_TIMEOUT: Timeout = Timeout::NORMAL;
/// More starts than this during one step are a restart loop.
const LOOP_STARTS: usize = 3;

/// Observes the containers of one project.
pub(super) struct Observer<'a> {
    pub(super) host: &'a Host,
    pub(super) orchestrator: &'a dyn Orchestrator,
    pub(super) timeline: &'a Timeline,
    pub(super) project: &'a str,
}

impl Observer<'_> {
    /// Returns the text of a probe. `outcome` is the result of the last step, which began at `since`.
    pub(super) fn probe(&self, probe: &Probe, outcome: &str, since: u64) -> Result<String> {
        Ok(match probe {
            Probe::Log(service) => self.log(service)?,
            Probe::Run { service, command } => match self.running(service)? {
                // The container may be replaced meanwhile.
                Some(first) => run_until_success(|| {
                    let id = self.running(service).ok().flatten().unwrap_or_else(|| first.clone());
                    self.engine().command(&["exec", &id, "sh", "-c", command])
                }),
                None => mark_failed(NO_CONTAINER),
            },
            Probe::Host(command) => run_until_success(|| self.host_shell(command)),
            Probe::State(service) => self.state(service)?,
            Probe::Starts(service) => render_starts(&self.events(0)?, service),
            Probe::Restarts(service) => self.await_restart_loop(service, since),
            Probe::Inspect { service, template } => match self.containers(service)?.first() {
                Some(container) => {
                    let id = text(&container["Id"]);
                    self.engine().docker(&["inspect", "--format", template, &id])?
                }
                None => mark_failed(NO_CONTAINER),
            },
            Probe::Stops => {
                let events = self.events(since)?;
                let ended = events.iter().filter(|(_, h)| h.kind == EventKind::Ended);
                ended.map(|(service, _)| service.as_str()).collect::<Vec<_>>().join("\n")
            }
            Probe::Outcome => outcome.to_owned(),
        })
    }

    /// Waits until all containers of a service are in a state.
    pub(super) fn await_state(&self, service: &str, state: &str) {
        // If the state is never reached, the following probes show it.
        let _ = until(STATE_TIMEOUT, state, || {
            let seen = self.state(service).map_err(|error| error.to_string())?;
            let all = seen.lines().all(|line| line == state);
            if all && !seen.is_empty() { Ok(()) } else { Err(seen) }
        });
    }

    /// Waits until a service is in a restart loop, and returns what it has seen. A busy host needs longer for each start.
    fn await_restart_loop(&self, service: &str, since: u64) -> String {
        let awaited = until(STATE_TIMEOUT, "a restart loop", || {
            let events = self.events(since).map_err(|error| error.to_string())?;
            let starts = count_starts(&events, service);
            if starts > LOOP_STARTS { Ok(()) } else { Err(format!("{starts} starts")) }
        });
        match awaited {
            Ok(()) => "again and again".to_owned(),
            Err(error) => mark_failed(&error.to_string()),
        }
    }

    /// Returns a command that runs in a shell on the host.
    pub(super) fn host_shell(&self, command: &str) -> Command {
        let mut shell = self.host.command("sh");
        shell.args(["-c", command]).envs(self.engine().environment());
        shell
    }

    fn engine(&self) -> &Engine {
        self.host.engine()
    }

    /// Returns the containers of a service, as the engine describes them, sorted by name.
    fn containers(&self, service: &str) -> Result<Vec<Value>> {
        let filter = |label: &str, value: &str| format!("label={label}={value}");
        let project = filter(self.orchestrator.project_label(), self.project);
        let service = filter(self.orchestrator.service_label(), service);
        let list = ["ps", "-aq", "--no-trunc", "--filter", &project, "--filter", &service];
        let ids = self.engine().docker(&list)?;
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        // If a container was removed meanwhile, `inspect` fails but still prints the others.
        let ids: Vec<&str> = ids.lines().collect();
        let shown = self.engine().command(&[&["inspect"][..], &ids].concat()).everything()?.stdout;
        let mut containers: Vec<Value> = serde_json::from_slice(&shown).unwrap_or_default();
        containers.sort_by_key(|container| text(&container["Name"]));
        Ok(containers)
    }

    /// Returns the newest running container of a service, or the first one. Earlier containers may still be stopping.
    fn running(&self, service: &str) -> Result<Option<String>> {
        let containers = self.containers(service)?;
        let running = containers.iter().filter(|c| c["State"]["Status"] == "running");
        let newest = running.max_by_key(|container| text(&container["State"]["StartedAt"]));
        Ok(newest.or_else(|| containers.first()).map(|container| text(&container["Id"])))
    }

    fn log(&self, service: &str) -> Result<String> {
        let look = || {
            let containers = self.containers(service).map_err(|error| error.to_string())?;
            let logs: Vec<String> = containers.iter().map(|c| self.log_of(c)).collect();
            let ended = |(container, log): (&Value, &String)| {
                log.lines().last() == Some(LAST_LINE) || container["State"]["Status"] == "exited"
            };
            let all = logs.join("\n");
            let whole = !logs.is_empty() && containers.iter().zip(&logs).all(ended);
            if whole { Ok(all) } else { Err(all) }
        };
        let log = until(LOG_TIMEOUT, "the log to end", look).or_else(|_| look());
        Ok(match log {
            Err(log) if log.is_empty() && self.containers(service)?.is_empty() => {
                mark_failed(NO_CONTAINER)
            }
            Ok(log) | Err(log) => log,
        })
    }

    /// Returns what a container has printed since its last start.
    fn log_of(&self, container: &Value) -> String {
        let id = text(&container["Id"]);
        let mut arguments = vec!["logs"];
        // The engine records a start slightly too late, so the log begins at the end of the previous run.
        let ended = text(&container["State"]["FinishedAt"]);
        if container["State"]["Status"] == "running" && !ended.starts_with("0001") {
            arguments.extend(["--since", &ended]);
        }
        arguments.push(&id);
        let script = format!("exec docker -H {} {} 2>&1", self.engine().url(), arguments.join(" "));
        // A shell is needed because only a shared pipe keeps the order of both outputs.
        let log = Command::new("sh").args(["-c", &script]).text();
        log.unwrap_or_else(|error| mark_failed(&error.to_string())).trim_end().to_owned()
    }

    fn state(&self, service: &str) -> Result<String> {
        let containers = self.containers(service)?;
        if containers.is_empty() {
            return Ok(NO_CONTAINER.to_owned());
        }
        let mut states: Vec<String> = containers.iter().map(describe_state).collect();
        states.sort();
        Ok(states.join("\n"))
    }

    /// Returns the events of the project's containers since that time, each with its service.
    fn events(&self, since: u64) -> Result<Vec<(String, ContainerEvent)>> {
        let all = self.timeline.events()?.into_iter().filter(|event| event.at >= since);
        let service = self.orchestrator.service_label();
        let own = all.filter_map(|event| {
            let project = event.attributes.get(self.orchestrator.project_label())?;
            let service = event.attributes.get(service)?.clone();
            (project == self.project).then_some((service, event))
        });
        Ok(own.collect())
    }
}

/// The observation of a service that has no containers.
pub(super) const NO_CONTAINER: &str = "no container";

/// The line that follows the output of a probe that could not observe its behaviour.
const PROBE_FAILED: &str = "failed";

/// Returns the observation of a probe that failed with this output.
pub(super) fn mark_failed(output: &str) -> String {
    format!("{}\n{PROBE_FAILED}", output.trim_end())
}

/// Returns whether one of the probes of an observation failed.
pub(super) fn has_failed_probe(observation: &str) -> bool {
    observation.lines().any(|line| line == PROBE_FAILED)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().trim_start_matches('/').to_owned()
}

/// Returns a text such as `running`, `running healthy` or `exited 3`.
fn describe_state(container: &Value) -> String {
    let state = &container["State"];
    let status = text(&state["Status"]);
    match state["Health"]["Status"].as_str() {
        _ if status == "exited" => format!("exited {}", state["ExitCode"]),
        Some(health) if health != "none" => format!("{status} {health}"),
        _ => status,
    }
}

fn count_starts(events: &[(String, ContainerEvent)], service: &str) -> usize {
    let own = events.iter().filter(|(name, _)| name == service);
    own.filter(|(_, event)| event.kind == EventKind::Started).count()
}

/// Returns a text such as `started 2 times, exited with 1, 1`.
fn render_starts(events: &[(String, ContainerEvent)], service: &str) -> String {
    let ended = events.iter().filter(|(name, h)| name == service && h.kind == EventKind::Ended);
    let code = |(_, event): &(String, ContainerEvent)| {
        event.attributes.get("exitCode").cloned().unwrap_or_default()
    };
    let codes: Vec<String> = ended.map(code).collect();
    let starts = match count_starts(events, service) {
        0 => "never started".to_owned(),
        1 => "started once".to_owned(),
        starts => format!("started {starts} times"),
    };
    if codes.is_empty() { starts } else { format!("{starts}, exited with {}", codes.join(", ")) }
}

/// Repeats a command until it succeeds or the timeout expires, and returns its output.
fn run_until_success(mut command: impl FnMut() -> Command) -> String {
    let mut last = String::new();
    let outcome = until(COMMAND_TIMEOUT, "the command to succeed", || {
        let output = command().everything().map_err(|error| error.to_string())?;
        last = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(()) } else { Err(String::new()) }
    });
    match outcome {
        Ok(()) => last,
        Err(_) => mark_failed(&last),
    }
}

#[cfg(test)]
mod unit_tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;

    fn event(service: &str, kind: EventKind, code: &str) -> (String, ContainerEvent) {
        let attributes = BTreeMap::from([("exitCode".to_owned(), code.to_owned())]);
        let container = String::new();
        let name = String::new();
        (service.to_owned(), ContainerEvent { at: 0, engine: 0, container, name, kind, attributes })
    }

    #[test]
    fn starts_are_told_with_exit_codes() {
        let events = [
            event("db", EventKind::Started, ""),
            event("web", EventKind::Started, ""),
            event("web", EventKind::Ended, "3"),
            event("web", EventKind::Started, ""),
        ];
        assert_eq!(render_starts(&events, "web"), "started 2 times, exited with 3");
        assert_eq!(render_starts(&events, "db"), "started once");
        assert_eq!(render_starts(&events, "app"), "never started");
    }

    #[test]
    fn a_state_tells_of_health_or_the_exit_code() {
        let state = |state: Value| describe_state(&json!({ "State": state }));
        assert_eq!(state(json!({"Status": "exited", "ExitCode": 3})), "exited 3");
        let healthy = json!({"Status": "running", "Health": {"Status": "healthy"}});
        assert_eq!(state(healthy), "running healthy");
        assert_eq!(state(json!({"Status": "running"})), "running");
    }
}
