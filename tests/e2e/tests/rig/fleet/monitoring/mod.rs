//! Tests the dashboard with Chromium, notifications with a mail server, and metrics with Prometheus. These run in the first host's network.

mod alerts;
mod browser;
mod dashboard;
mod incidents;
mod on_call;
mod releases;
mod teams;
mod webhook;

pub(crate) use alerts::a_lost_node_causes_two_mails_and_an_alert;
pub(crate) use dashboard::a_browser_visits_every_page_and_performs_every_action;
pub(crate) use incidents::twelve_incidents_are_reported_once_and_their_remedies_work;
use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Process, Stack};
pub(crate) use on_call::an_incident_and_everyday_work_need_only_a_browser;
pub(crate) use releases::{
    a_release_that_answers_errors_is_rolled_back, ordinary_work_sends_no_alarm,
};
pub(crate) use teams::a_team_hears_of_its_port_and_of_a_lost_quorum;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const WEB: &str = r#"image: 'busybox:rig', stop_signal: SIGKILL, mem_limit: 64m, command: [sh, -c, 'mkdir -p /www; echo hello >/www/index.html; exec httpd -f -v -p 80 -h /www']"#;

/// Serves `/cgi-bin/page`, which fails `$FAILURES` percent of its requests, and all of them while
/// `/broken` exists. Its health check asks for another page.
const FLAKY_WEB: &str = "image: 'busybox:rig', stop_signal: SIGKILL, \
    healthcheck: {test: [CMD, echo], interval: 2s}, \
    configs: [{source: page, target: /www/cgi-bin/page, mode: 0755}], \
    command: [httpd, -f, -p, '80', -h, /www]";
const FLAKY_PAGE: &str = r#"configs:
  page:
    content: |
      #!/bin/sh
      chance=$$(($$(busybox od -An -N2 -tu2 /dev/urandom) % 100))
      if [ -e /broken ] || [ $$chance -lt $$FAILURES ]; then echo 'Status: 500 Broken'; fi
      echo 'Content-Type: text/plain'; echo; echo hello
"#;

/// Deploys services, with a route to `web`.
fn deploy(fleet: &Fleet, name: &str, jaco: &str, services: &str) -> Outcome<Stack> {
    let stack = write_stack(fleet, name, jaco, services)?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=180s"])?;
    Ok(stack)
}

fn write_stack(fleet: &Fleet, name: &str, jaco: &str, services: &str) -> Outcome<Stack> {
    let jaco = format!(
        "deployment: {name}\nroutes: [{{domain: {name}.example.com, service: web, port: 80, tls: off}}]\n{jaco}"
    );
    Ok(Stack::write(fleet.scratch()?.join(name), &jaco, &format!("services:\n{services}"))?)
}

/// Runs a command line in the directory of a stack, and returns its exit code and its output.
fn run_in(fleet: &Fleet, stack: &Stack, line: &str) -> Outcome<(Option<i32>, String)> {
    let arguments = Vec::from_iter(line.split(' ').skip(1));
    let output = fleet.cli(0).command(&arguments).current_dir(stack.directory()).output()?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Ok((output.status.code(), text))
}

/// Requests the page of [`FLAKY_WEB`] about ten times a second.
fn start_load(fleet: &Fleet, name: &str) -> Outcome<Process> {
    let request = format!(
        "curl -sm 5 --noproxy '*' -H 'host: {name}.example.com' '127.0.0.1/cgi-bin/page?[1-10]'"
    );
    start_script(fleet, "load", &format!("while sleep 1; do {request}; done >/dev/null"))
}

/// Runs a script in the first host's network until the result is dropped.
fn start_script(fleet: &Fleet, name: &str, script: &str) -> Outcome<Process> {
    let mut bash = fleet.cluster().rig().host(0).command("bash");
    let directory = fleet.scratch()?;
    Ok(Process::start(
        bash.args(["-c", script]).current_dir(&directory),
        &directory.join(name).with_extension("log"),
    )?)
}

/// Sends a varying number of requests to the routes of some deployments.
fn start_traffic(fleet: &Fleet, names: &str) -> Outcome<Process> {
    let request = r#"curl -sm 2 --noproxy '*' -H "host: $name.example.com" "127.0.0.1/?[1-$((2 + RANDOM % (3 + SECONDS % 70 / 9)))]""#;
    start_script(
        fleet,
        "traffic",
        &format!("while sleep 1; do for name in {names}; do {request}; done; done >/dev/null"),
    )
}

/// Returns whether a program is missing, and says so.
pub(super) fn lacks(fleet: &Fleet, program: &str) -> bool {
    jaco_harness::run("which", &[program])
        .inspect_err(|_| fleet.skip(&format!("{program} is not installed")))
        .is_err()
}
