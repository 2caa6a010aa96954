//! Tests updates of gunicorn and a worker, which have no health checks, and the ends of jobs and scheduled runs.

use std::{fs, path::PathBuf, time::Instant};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, CliOutput, Load, Target, Targets, Timeout, until};

use super::evidence::Evidence;
use crate::stacks::{QUIET, named, shell};

/// Requests per second on each way.
const PER_SECOND: u32 = 20;
/// The ways to the application, with their ports on the hosts.
const WAYS: [(&str, u16); 3] = [("route", 80), ("published port", 18081), ("service name", 18082)];

/// The application takes three seconds until it listens.
const COMPOSE: &str = r#"
services:
  web:
    image: python:3-slim
    command: [sh, -c, "sleep 3; exec gunicorn -b :7000 -b :8000 wsgiref.simple_server:demo_app"]
    environment: {VERSION: one}
    ports: ["80:8000", "18081:8000"]
    networks: {default: {aliases: [application]}}
    deploy: {replicas: 2}
  nginx:
    image: nginx:stable
    ports: ["18082:80"]
    configs: [{source: nginx, target: /etc/nginx/nginx.conf}]
  worker:
    image: busybox:rig
    command: [sh, -c, "sleep 86400; echo worker dies; exit 1"]
    stop_grace_period: 1s
networks: {added: {}}
configs:
  nginx:
    content: |
      events {}
      http {
        resolver 127.0.0.11 valid=1s ipv6=off;
        server { listen 80; location / { set $$web application:7000; proxy_pass http://$$web; } }
      }
"#;

/// The name of an update, its replacements in the files, and a part of its error if it is broken.
pub(crate) type Update =
    (&'static str, &'static [(&'static str, &'static str)], Option<&'static str>);

const UPDATES: [Update; 10] = [
    ("environment", &[("VERSION: one", "VERSION: two")], None),
    ("port", &[(":8000", ":9000")], None),
    ("service name", &[("  web:", "  front:")], None),
    (
        "network and proxy",
        &[("{default:", "{added: {}, default:"), ("listen 80", "listen  80")],
        None,
    ),
    ("wrong port", &[("-b :9000", "-b :9001")], Some("accepts no connections on port 9000")),
    (
        "wrong published port",
        &[("18081:9000", "18081:9001"), ("VERSION: two", "VERSION: three")],
        Some("accepts no connections on port 9001"),
    ),
    ("broken rename", &[("  front:", "  site:"), ("sleep 3", "exit 7")], Some("code 7")),
    ("worker dies after 1 s", &[("86400", "1")], Some("worker dies")),
    ("worker dies after 4 s", &[("86400", "4")], Some("worker dies")),
    ("worker dies after 9 s", &[("86400", "9")], Some("worker dies")),
];

/// Sends requests on each way through every host while updates are applied, and collects what goes wrong.
pub(crate) struct UpdateTrial {
    targets: Targets,
    per_second: u32,
    wrong: Vec<String>,
}

impl UpdateTrial {
    /// Waits until each way works. `per_second` is the rate of each way.
    pub(crate) fn start(fleet: &Fleet, per_second: u32) -> Outcome<Self> {
        fleet.cli(0).run(&["cluster", "set", "rollout_step_timeout", "25s"])?;
        let hosts = fleet.cluster().rig().hosts();
        let targets = Targets::default();
        let mut all = Vec::new();
        for (host, (way, port)) in hosts.iter().flat_map(|host| WAYS.map(|way| (host, way))) {
            let url = format!("http://{}:{port}/", host.address());
            let get_often = || (0..8).try_for_each(|_| host.http_get(&url).map(drop));
            until(Timeout::NORMAL, way, || get_often().map_err(|error| error.to_string()))?;
            all.push(Target::on(host, way, &url));
        }
        targets.set(all);
        Ok(Self { targets, per_second, wrong: Vec::new() })
    }

    /// Applies an update to the files of a stack, and takes the changes back if it is broken.
    pub(crate) fn apply(
        &mut self,
        fleet: &Fleet,
        (update, replacements, cause): Update,
        files: &[PathBuf],
        apply: impl Fn() -> Outcome<CliOutput>,
    ) -> Outcome {
        let good = files.iter().map(fs::read_to_string).collect::<Result<Vec<_>, _>>()?;
        assert!(replacements.iter().all(|(old, _)| good.concat().contains(old)), "{update}");
        for (file, text) in files.iter().zip(&good) {
            fs::write(
                file,
                replacements.iter().fold(text.clone(), |text, (old, new)| text.replace(old, new)),
            )?;
        }
        let evidence = Evidence::begin(fleet)?;
        let began = Instant::now();
        let load = Load::start(self.per_second * 3, &self.targets);
        let output = apply()?;
        until(Timeout::NORMAL, "the old replicas to go", || {
            let shown = fleet.cli(0).run(&["get", "replicas"]).map_err(|e| e.to_string())?.stdout;
            if shown.contains("STOPPING") { Err(shown) } else { Ok(()) }
        })?;
        let requests = load.finish();
        let seconds = began.elapsed().as_secs();
        let failed = requests.failed.len();
        let code = output.code;
        let answered = requests.answered;
        let slowest = requests.slowest;
        fleet.record(
            update,
            format!("{seconds} s, exit {code}, {answered} answered within {slowest:.1?}, {failed} failed"),
        );
        // An overloaded machine fails on every way.
        for (way, _) in WAYS {
            let is_on_way = |why: &&String| why.contains(&format!(": {way}: "));
            let failures = Vec::from_iter(requests.failed.iter().filter(is_on_way));
            if let Some((first, last)) = failures.first().zip(failures.last()) {
                let count = failures.len();
                fleet.record(update, format!("{count} failed, from `{first}` to `{last}`"));
            }
        }
        if failed > 0 {
            fleet.record(update, evidence.describe(fleet)?);
            let since = format!("{}s ago", began.elapsed().as_secs() + 5);
            let events = fleet.cli(0).try_run(&["events", "--since", &since])?;
            fleet.record(update, format!("{}{}", events.stdout, events.stderr));
        }
        self.wrong.extend(
            requests.failed.first().map(|first| format!("{update}: {failed} failed: {first}")),
        );
        let is_expected = cause.map_or(code == 0, |cause| {
            code == 1 && output.stderr.contains(cause) && output.stderr.contains("restores")
        });
        self.wrong.extend((!is_expected).then(|| format!("{update}: {output:?}")));
        if cause.is_some() {
            files.iter().zip(good).try_for_each(|(file, text)| fs::write(file, text))?;
        }
        Ok(())
    }

    pub(crate) fn finish(self) {
        assert!(self.wrong.is_empty(), "{:#?}", self.wrong);
    }
}

pub(crate) fn updates_of_every_kind_fail_no_request_by_route_port_or_name(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.form()?;
    fleet
        .cluster()
        .rig()
        .load_applications(&[ApplicationImage::Python, ApplicationImage::Nginx])?;
    let stack = fleet.stack(&named("shop"), COMPOSE)?;
    let cli = fleet.cli(0);
    let apply = ["apply", &stack.manifest(), "--wait=2m"];
    cli.run(&apply)?;
    let mut trial = UpdateTrial::start(fleet, PER_SECOND)?;
    let files = [stack.directory().join("compose.yml")];
    for update in UPDATES {
        trial.apply(fleet, update, &files, || Ok(cli.try_run(&apply)?))?;
        fleet.wait_replicas(0, Timeout::NORMAL, "the old replicas to go", |all| all.len() == 4)?;
    }
    trial.finish();
    stack.edit("compose.yml", "80:9000", "80:9001")?;
    let refused = cli.try_run(&apply)?;
    assert!(refused.code == 1 && refused.stderr.contains("--allow port-closed"), "{refused:?}");
    Ok(())
}

pub(crate) fn a_pushed_tag_that_has_moved_is_rolled_out_and_back(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let engine = fleet.engine(2);
    let update = "    deploy: {update_config: {monitor: 1s}}\n";
    let cli = fleet.cli(0).with_engine(&engine);
    let stack =
        fleet.stack(&named("tag"), &shell(QUIET, update).replace("busybox:rig", "tag.app"))?;
    let push = |version: u32| -> Outcome {
        stack
            .put("Dockerfile", format!("FROM busybox:rig\nCOPY Dockerfile /version-{version}\n"))?;
        engine.docker(&["build", "-t", "tag.app", &stack.directory().display().to_string()])?;
        Ok(cli.run(&["image", "push", "tag.app"]).map(drop)?)
    };
    let assert_version = |version: u32| -> Outcome {
        fleet.wait_replicas(0, Timeout::NORMAL, "three replicas", |all| all.len() == 3)?;
        for replica in fleet.replicas(0)? {
            cli.run(&["exec", &replica.id, "--", "busybox", "ls", &format!("/version-{version}")])?;
        }
        Ok(())
    };
    let apply = ["apply", &stack.manifest(), "--wait=60s"];
    assert_eq!(cli.try_run(&apply)?.code, 1, "no node has the image");
    push(1)?;
    cli.run(&apply)?;
    assert!(cli.run(&apply)?.stderr.contains("Nothing changed"));
    push(2)?;
    cli.run(&["scale", "tag/app=3", "--wait=60s"])?;
    assert_version(1)?;
    stack.edit("compose.yml", "deploy: {", "deploy: {replicas: 3, ")?;
    cli.run(&apply)?;
    assert_version(2)?;
    cli.run(&["rollback", "tag", "--wait=60s"])?;
    assert_version(1)
}

pub(crate) fn jobs_end_runs_give_up_and_killed_processes_are_events(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let cli = fleet.cli(1);
    let shows = |arguments: &[&str], text: &str| {
        until(Timeout::NORMAL, text, || {
            let shown = cli.run(arguments).map_err(|error| error.to_string())?.stdout;
            shown.contains(text).then_some(()).ok_or(shown)
        })
    };
    let schedule = "deployment: mail\nservices: [{name: app, schedule: '*/10 * * * * *'}]\n";
    cli.run(&["apply", &fleet.stack(schedule, &shell("exit 3", ""))?.manifest()])?;

    let job = |version: u32| {
        let script = format!("echo begin {version}; until [ -e /done ]; do sleep 1; done");
        shell(&script, "    deploy: {mode: replicated-job}\n")
    };
    let stack = fleet.stack(&named("shop"), &job(1))?;
    cli.run(&["apply", &stack.manifest()])?;
    shows(&["events", "shop"], "RUNNING")?;
    stack.put("compose.yml", job(2))?;
    assert!(cli.run(&["apply", &stack.manifest()])?.stderr.contains("--allow job-interrupted"));
    shows(&["status", "shop"], "waits for this job")?;
    cli.run(&["exec", "shop.app.1", "--", "busybox", "touch", "/done"])?;
    shows(&["events", "shop"], "COMPLETED")?;
    shows(&["logs", "shop"], "begin 2")?;
    stack.put("compose.yml", job(3))?;
    cli.run(&["apply", &stack.manifest(), "--allow", "job-interrupted"])?;
    shows(&["logs", "shop"], "begin 3")?;
    stack.put("compose.yml", job(4).replace("  app:", "  renamed:"))?;
    cli.run(&["apply", &stack.manifest()])?;
    shows(&["status", "shop"], "shop.app.1 to end")?;
    cli.run(&["apply", &stack.manifest(), "--allow", "job-interrupted"])?;
    shows(&["logs", "shop"], "begin 4")?;

    let small = fleet
        .stack(&named("small"), &shell(QUIET, "    mem_limit: 16m\n    memswap_limit: 16m\n"))?;
    cli.run(&["apply", &small.manifest(), "--wait=60s"])?;
    cli.try_run(&[
        "exec",
        "small/app",
        "--",
        "busybox",
        "dd",
        "if=/dev/zero",
        "of=/dev/null",
        "bs=100M",
        "count=1",
    ])?;
    shows(&["events", "small"], "out of memory")?;

    shows(&["get", "deployments"], "restart_exhausted: failed 3 times in a row")?;
    Ok(())
}

pub(crate) fn requests_avoid_a_host_that_is_cut_off(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    // Only its client can repeat a request on a TCP connection that is open at the moment of the cut.
    for (((way, _), requests), open) in
        WAYS.into_iter().zip(jaco_bench::lose_host(fleet.cluster())?).zip([0, 1, 1])
    {
        fleet.record(way, format!("{requests:.2?}"));
        assert!(requests.answered > 50 && requests.failed.len() <= open, "{way}: {requests:?}");
    }
    Ok(())
}
