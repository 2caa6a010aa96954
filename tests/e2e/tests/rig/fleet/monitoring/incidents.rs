//! Causes twelve incidents, and does what an operator on call would do.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Stack, Timeout, run, until};
use serde_json::Value;

use super::{
    FLAKY_PAGE, FLAKY_WEB, WEB, deploy, lacks, run_in, start_load, webhook::Webhook, write_stack,
};
use crate::restores::text;

pub(super) const DETECTION_TIME: Duration = Duration::from_secs(60);
const IDLE: &str = "image: 'busybox:rig', stop_signal: SIGKILL, restart: always";

/// An incident of one deployment.
struct Incident {
    stack: Stack,
    id: String,
    /// What a person does about the cause before the remedy.
    repair: Repair,
}

enum Repair {
    /// Replaces a text in the compose file.
    Edit(&'static str, &'static str),
    /// The same, and applies the file.
    Apply(&'static str, &'static str),
    Run(&'static str),
    Nothing,
}

/// Waits for a problem with a cause, and returns it.
pub(super) fn wait_for_problem(
    fleet: &Fleet,
    id: &str,
    cause: &str,
    limit: Duration,
) -> Outcome<Value> {
    let began = Instant::now();
    let problem = until(Timeout(limit), id, || {
        let all = fleet.cli(0).json(&["problems"]).map_err(|error| error.to_string())?;
        let mut problems = all.as_array().into_iter().flatten();
        let found =
            problems.find(|problem| problem["id"] == id && text(problem, "cause").contains(cause));
        found.cloned().ok_or_else(|| all.to_string())
    })?;
    let shown =
        format!("after {:.0?}: {}; {}", began.elapsed(), problem["title"], problem["cause"]);
    fleet.record(id, shown);
    Ok(problem)
}

/// Runs the remedies of a problem as they are printed, up to the first that begins with `last`.
fn run_remedies(fleet: &Fleet, stack: &Stack, problem: &Value, last: &[&str]) -> Outcome {
    for remedy in problem["remedies"].as_array().ok_or("no remedies")? {
        let command = text(remedy, "command");
        let (code, output) = run_in(fleet, stack, &command)?;
        assert_eq!(code, Some(0), "{command}: {output}");
        fleet.record(&text(problem, "id"), format!("ran `{command}`"));
        if last.iter().any(|start| command.starts_with(start)) {
            return Ok(());
        }
    }
    Err(format!("no remedy begins with {last:?}: {problem}").into())
}

/// Applies a deployment that fails from the start, and waits for its problem.
fn break_service(
    fleet: &Fleet,
    name: &str,
    services: &str,
    failing: &str,
    cause: &str,
    repair: Repair,
) -> Outcome<Incident> {
    let stack = write_stack(fleet, name, "", services)?;
    fleet.cli(0).run(&["apply", &stack.manifest()])?;
    let id = format!("service/{name}/{failing}");
    wait_for_problem(fleet, &id, cause, DETECTION_TIME)?;
    Ok(Incident { stack, id, repair })
}

fn break_services(fleet: &Fleet) -> Outcome<Vec<Incident>> {
    let shell = |script: &str| format!("{{{IDLE}, mem_limit: 16m, command: [sh, -c, '{script}']}}");
    let crash = shell("echo PANIC: no config >&2; echo Loading; exit 1");
    let serve_instead = |broken| Repair::Edit(broken, "httpd -f -h /bin");
    let unhealthy =
        format!("  web: {{{WEB}, healthcheck: {{test: [CMD, test, -e, /missing], interval: 2s}}}}");
    let greedy = format!("  web: {}", shell("exec tail /dev/zero"));
    let poll = "httpd -h /bin; while timeout 3 wget -qO /dev/null db/sh; do sleep 5; done; exit 2";
    let dependent =
        format!("  db: {crash}\n  web: {{{IDLE}, depends_on: [db], command: [sh, -c, '{poll}']}}");

    Ok(vec![
        break_service(
            fleet,
            "crash",
            &format!("  web: {crash}"),
            "web",
            "PANIC",
            serve_instead("exit 1"),
        )?,
        break_service(
            fleet,
            "sick",
            &unhealthy,
            "web",
            "health check",
            Repair::Edit("/missing", "/bin"),
        )?,
        break_service(
            fleet,
            "oom",
            &greedy,
            "web",
            "limit of 16 MiB",
            serve_instead("tail /dev/zero"),
        )?,
        break_service(fleet, "wiki", &dependent, "db", "PANIC", serve_instead("exit 1"))?,
    ])
}

fn mistype_tag(fleet: &Fleet) -> Outcome<Incident> {
    let stack = deploy(fleet, "tag", "", &format!("  web: {{{WEB}, pull_policy: never}}"))?;
    stack.edit("compose.yml", "busybox:rig", "busybox:rgi")?;
    fleet.cli(0).run(&["apply", &stack.manifest()])?;

    let id = "rollout/tag".to_owned();
    wait_for_problem(fleet, &id, "busybox:rgi", DETECTION_TIME)?;
    Ok(Incident { stack, id, repair: Repair::Edit("busybox:rgi", "busybox:rig") })
}

fn fail_schedule(fleet: &Fleet) -> Outcome<Incident> {
    let jaco = "services: [{name: report, schedule: '* * * * *'}]";
    let report = "{image: 'busybox:rig', command: [sh, -c, 'echo no rows >&2; exit 3']}";
    let stack = deploy(fleet, "cron", jaco, &format!("  web: {{{WEB}}}\n  report: {report}"))?;

    // The first run is due within a minute.
    let id = "service/cron/report".to_owned();
    wait_for_problem(fleet, &id, "no rows", DETECTION_TIME + Duration::from_secs(20))?;
    Ok(Incident { stack, id, repair: Repair::Apply("exit 3", "exit 0") })
}

fn fail_backup(fleet: &Fleet) -> Outcome<Incident> {
    let hook =
        "{service: web, command: [sh, -c, 'if [ -e /broken ]; then echo locked >&2; exit 1; fi']}";
    let jaco = format!("volumes: {{data: {{backup: '@daily', before: {hook}}}}}");
    let services = format!("  web: {{{WEB}, volumes: ['data:/www']}}\nvolumes: {{data: {{}}}}");
    let stack = deploy(fleet, "store", &jaco, &services)?;
    fleet.cli(0).run(&["volume", "backup", "store/data", "--wait"])?;

    fleet.cli(0).run(&["exec", "store/web", "--", "busybox", "touch", "/broken"])?;
    fleet.cli(0).try_run(&["volume", "backup", "store/data", "--wait"])?;
    let id = "volume/store/data".to_owned();
    wait_for_problem(fleet, &id, "locked", DETECTION_TIME)?;
    Ok(Incident { stack, id, repair: Repair::Run("jaco exec store/web -- busybox rm /broken") })
}

fn fail_requests(fleet: &Fleet) -> Outcome<Incident> {
    let services = format!("  web: {{{FLAKY_WEB}, environment: {{FAILURES: 0}}}}\n{FLAKY_PAGE}");
    let stack = deploy(fleet, "shop", "", &services)?;
    fleet.cli(0).run(&["exec", "shop/web", "--", "busybox", "touch", "/broken"])?;

    let id = "route/shop.example.com".to_owned();
    wait_for_problem(fleet, &id, "5xx", DETECTION_TIME)?;
    Ok(Incident { stack, id, repair: Repair::Nothing })
}

impl Incident {
    fn end(&self, fleet: &Fleet) -> Outcome {
        if let Repair::Edit(from, to) | Repair::Apply(from, to) = self.repair {
            self.stack.edit("compose.yml", from, to)?;
        }
        let problem = wait_for_problem(fleet, &self.id, "", DETECTION_TIME)?;
        let command = match self.repair {
            Repair::Apply(..) => Some("jaco up -d"),
            Repair::Run(command) => Some(command),
            Repair::Edit(..) | Repair::Nothing => None,
        };
        if let Some(command) = command {
            assert_eq!(run_in(fleet, &self.stack, command)?.0, Some(0), "{command}");
        }

        let last: &[&str] = match self.repair {
            Repair::Edit(..) => &["jaco up"],
            _ => &["jaco run", "jaco restart", "jaco volume backup"],
        };
        run_remedies(fleet, &self.stack, &problem, last)
    }
}

/// The data directory of a node, in memory. Dropping it unmounts it.
struct SmallDataDisk(PathBuf);

impl SmallDataDisk {
    fn mount(fleet: &mut Fleet, host: usize) -> Outcome<Self> {
        let node = fleet.cluster_mut().node_mut(host);
        let disk = Self(node.data_dir().to_owned());
        node.stop()?;
        let script = "cp -a $0 $0.old; mount -t tmpfs -o size=700m,mode=0700 tmpfs $0; cp -a $0.old/. $0; rm -r $0.old";
        run("sh", &["-ec", script, &disk.0.display().to_string()])?;
        node.start()?;
        Ok(disk)
    }

    fn fill(&self) -> Outcome<PathBuf> {
        let ballast = self.0.join("ballast");
        let script =
            "fallocate -l $(($(df -k --output=avail $(dirname $0) | tail -1) - 60000))K $0";
        run("sh", &["-ec", script, &ballast.display().to_string()])?;
        Ok(ballast)
    }
}

impl Drop for SmallDataDisk {
    fn drop(&mut self) {
        let _ = run("umount", &["-l", &self.0.display().to_string()]);
    }
}

/// Follows the incidents of hosts, one after the other. Returns the ids of their problems.
fn break_hosts(
    fleet: &mut Fleet,
    webhook: &Webhook,
    stack: &Stack,
    disk: &SmallDataDisk,
) -> Outcome<[&'static str; 4]> {
    let follow = |fleet: &Fleet, id, cause, remedy| -> Outcome {
        let problem = wait_for_problem(fleet, id, cause, DETECTION_TIME)?;
        run_remedies(fleet, stack, &problem, &[remedy])?;
        webhook.wait_for("opened", id)
    };
    let ids = ["disk/node3", "node/node3", "node/node2", "cluster/leader"];

    let ballast = disk.fill()?;
    follow(fleet, ids[0], "data directory", "jaco image prune")?;
    std::fs::remove_file(ballast)?;
    webhook.wait_for("resolved", ids[0])?;

    fleet.cluster().rig().host(2).cut()?;
    follow(fleet, ids[1], "does not respond", "jaco node inspect")?;
    fleet.cluster().rig().host(2).heal()?;
    webhook.wait_for("resolved", ids[1])?;

    fleet.cli(0).run(&["cluster", "transfer-leader", "node2"])?;
    fleet.cluster_mut().node_mut(1).kill()?;
    follow(fleet, ids[2], "does not respond", "jaco node inspect")?;
    fleet.cluster_mut().node_mut(1).start()?;
    webhook.wait_for("resolved", ids[2])?;

    for host in [1, 2] {
        fleet.cluster_mut().node_mut(host).kill()?;
    }
    follow(fleet, ids[3], "no response from node2, node3", "jaco cluster status")?;
    for host in [1, 2] {
        fleet.cluster_mut().node_mut(host).start()?;
    }
    webhook.wait_for("resolved", ids[3])?;
    Ok(ids)
}

pub(crate) fn twelve_incidents_are_reported_once_and_their_remedies_work(
    fleet: &mut Fleet,
) -> Outcome {
    if lacks(fleet, "python3") {
        return Ok(());
    }
    fleet.form()?;
    let disk = SmallDataDisk::mount(fleet, 2)?;
    fleet.cluster().wait_ready(Timeout::LONG)?;
    let webhook = Webhook::add(fleet)?;

    let mut incidents = break_services(fleet)?;
    incidents.extend([mistype_tag(fleet)?, fail_schedule(fleet)?, fail_backup(fleet)?]);
    let load = start_load(fleet, "shop")?;
    incidents.push(fail_requests(fleet)?);
    fleet.record("problems", fleet.cli(0).run(&["problems"])?.stdout);

    incidents.iter().try_for_each(|incident| webhook.wait_for("opened", &incident.id))?;
    incidents.iter().try_for_each(|incident| incident.end(fleet))?;
    incidents.iter().try_for_each(|incident| webhook.wait_for("resolved", &incident.id))?;
    drop(load);

    // A volume would make the remedies for its host differ from run to run.
    for name in ["store", "cron"] {
        fleet.cli(0).run(&["delete", name, "--volumes", "--wait=60s"])?;
    }
    let of_hosts = break_hosts(fleet, &webhook, &incidents[0].stack, &disk)?;
    fleet.record("record", fleet.cli(0).run(&["problems", "--since", "1h"])?.stdout);

    let ids = incidents.iter().map(|incident| incident.id.as_str()).chain(of_hosts);
    let expected =
        ids.flat_map(|id| ["opened", "resolved"].map(|kind| format!("problem.{kind} {id}")));
    let mut expected = Vec::from_iter(expected);
    let mut messages = webhook.list_messages();
    expected.sort();
    messages.sort();
    assert_eq!(messages, expected);

    // The dependent service may have crashed again while the host of its database was away.
    let listed = fleet.cli(0).json(&["problems"])?;
    let has_recovered = |problem: &Value| problem["recovered_at"].is_string();
    assert!(listed.as_array().ok_or("no list")?.iter().all(has_recovered), "{listed}");
    Ok(())
}
