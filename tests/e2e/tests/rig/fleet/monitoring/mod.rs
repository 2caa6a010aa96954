//! Tests the dashboard with Chromium, notifications with a mail server, and metrics with Prometheus. These run in the first host's network.

mod alerts;
mod browser;
mod dashboard;

pub(crate) use alerts::a_lost_node_causes_two_mails_and_an_alert;
pub(crate) use dashboard::a_browser_visits_every_page_and_performs_every_action;
use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Process, Stack};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const WEB: &str = r#"image: 'busybox:rig', stop_signal: SIGKILL, mem_limit: 64m, command: [sh, -c, 'mkdir -p /www; echo hello >/www/index.html; exec httpd -f -v -p 80 -h /www']"#;

/// Deploys services, with a route to `web`.
fn deploy(fleet: &Fleet, name: &str, jaco: &str, services: &str) -> Outcome<Stack> {
    let jaco = format!(
        "deployment: {name}\nroutes: [{{domain: {name}.example.com, service: web, port: 80, tls: off}}]\n{jaco}"
    );
    let stack =
        Stack::write(fleet.scratch()?.join(name), &jaco, &format!("services:\n{services}"))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=180s"])?;
    Ok(stack)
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
        .inspect_err(|_| fleet.record("skipped", format!("{program} is not installed")))
        .is_err()
}
