//! Deploys from a real Gitea.

mod gitea;

use std::{
    process::Command,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Host, Run as _, Timeout, until};
use serde_json::{Value, json};

pub(super) use self::gitea::Gitea;
use super::{
    journey::copy_example,
    project::Project,
    testbed::{Testbed, assert_mentions, assert_refused},
};
use crate::fleet::{clients, monitoring::lacks, peers};

const ROUTES: &str =
    "deployment: orders\nroutes:\n  - {domain: shop.test, service: web, port: 8000, tls: 'off'}\n";
const VISIT_INTERVAL: Duration = Duration::from_millis(50);
const SYNC: [&str; 4] = ["repo", "sync", "shop", "--wait"];

pub(crate) fn a_push_puts_the_shop_online(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "gitea") {
        return Ok(());
    }
    fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
    fleet.form_with("build_memory: 200m\n")?;
    let gitea = Gitea::start(fleet)?;
    let project = copy_example(fleet, "laptop", "orders")?;
    project.put("jaco.yaml", ROUTES)?;
    let shop = Shop { fleet, gitea, project };
    shop.add_repository()?;

    let first = shop.push("Open the shop")?;
    shop.wait_for_version(1, "the first push")?;
    shop.wait_for_status(&first, "success")?;
    shop.host().http_post(&shop.locate("orders?cents=4242"), "")?;
    let database = shop.project.find_container("db")?;

    shop.update_under_load()?;
    shop.push_hazards()?;
    shop.push_greedy_build()?;
    shop.project.assert_untouched("db", &database)?;
    assert!(shop.host().http_get(&shop.locate("summary"))?.contains("4242"));
    Ok(())
}

struct Shop<'a> {
    fleet: &'a Fleet,
    gitea: Gitea,
    project: Project,
}

impl Shop<'_> {
    fn host(&self) -> &Host {
        self.fleet.cluster().rig().host(0)
    }

    fn locate(&self, path: &str) -> String {
        format!("http://{}:8080/{path}", self.host().address())
    }

    fn push(&self, subject: &str) -> Outcome<String> {
        self.gitea.push(self.project.files.directory(), subject)
    }

    fn add_repository(&self) -> Outcome {
        let Self { fleet, gitea, .. } = self;
        let added = fleet.cli(1).json(&[
            "repo",
            "add",
            "shop",
            &gitea.https_url(),
            "--forge=gitea",
            &format!("--token-file={}", gitea.locate("token")),
            &format!("--ca-file={}", gitea.locate("ca.pem")),
            &format!("--build-on={}", fleet.cluster().node(2).name()),
        ])?;

        // This node does not lead.
        let url = format!("http://{}/.well-known/jaco/repos/shop", peers::hosts(fleet)[1]);
        let unsigned =
            Command::new("curl").args(["-si", "--noproxy", "*", "-d", "{}", &url]).text()?;
        assert!(unsigned.starts_with("HTTP/1.1 401"), "{unsigned}");
        let config = json!({"url": url, "content_type": "json", "secret": added["webhook_secret"]});
        let hook = json!({"type": "gitea", "active": true, "events": ["push"], "config": config});
        gitea.call("POST", "repos/ann/orders/hooks", &hook)?;
        Ok(())
    }

    /// Waits for the next webhook, and measures the time from it to the first response of a version.
    fn wait_for_version(&self, version: usize, occasion: &str) -> Outcome {
        until(Timeout::NORMAL, "the webhook", || {
            let log = std::fs::read_to_string(self.fleet.cluster().node(1).log()).unwrap();
            let count = log.matches("received a webhook").count();
            if count >= version { Ok(()) } else { Err(format!("{count} have arrived")) }
        })?;

        let received = Instant::now();
        self.fleet.cluster().until(Timeout::LONG, "the new version", || {
            let (_, page) = clients::ask(self.host().address(), 80, "shop.test", "/")?;
            if page.contains(&format!("\"version\":\"{version}")) { Ok(()) } else { Err(page) }
        })?;
        self.fleet.record(
            occasion,
            format!("first response {:.1?} after the webhook", received.elapsed()),
        );
        Ok(())
    }

    fn wait_for_status(&self, commit: &str, state: &str) -> Outcome {
        let path = format!("repos/ann/orders/commits/{commit}/status");
        Ok(self.fleet.cluster().until(Timeout::LONG, state, || {
            let status = self.gitea.call("GET", &path, &json!({})).map_err(|e| e.to_string())?;
            if status["state"] == state { Ok(()) } else { Err(status.to_string()) }
        })?)
    }

    fn update_under_load(&self) -> Outcome {
        let (running, ended) = mpsc::channel::<()>();
        let hosts = peers::hosts(self.fleet);
        let visitor = thread::spawn(move || {
            let is_running =
                |_: &_| ended.recv_timeout(VISIT_INTERVAL) == Err(RecvTimeoutError::Timeout);
            let visits = hosts.into_iter().cycle().take_while(is_running);
            Vec::from_iter(visits.map(|host| clients::head(host, "shop.test", "/")))
        });

        self.project.files.edit("app/web.py", "VERSION = \"1", "VERSION = \"2")?;
        let commit = self.push("Fix the cart")?;
        self.wait_for_version(2, "the second push")?;
        self.wait_for_status(&commit, "success")?;
        drop(running);

        let visits = visitor.join().unwrap();
        let failed = Vec::from_iter(visits.iter().filter(|visit| !matches!(visit, Ok((200, _)))));
        assert!(failed.is_empty(), "{failed:?}");
        self.fleet.record("requests meanwhile", format!("all {} served", visits.len()));

        let cli = self.fleet.cli(0);
        for command in ["status", "history"] {
            assert_mentions(&cli.run(&[command, "orders"])?, &[&commit[..7], "Fix the cart (Ann)"]);
        }
        let log = cli.run(&["repo", "logs", "shop"])?.stdout;
        assert!(log.contains("CACHED") || log.contains("Using cache"), "{log}");
        self.fleet.record("builder", if log.contains("CACHED") { "BuildKit" } else { "classic" });
        Ok(())
    }

    fn push_hazards(&self) -> Outcome {
        let original = std::fs::read_to_string(self.project.path("compose.yml"))?;
        for (from, to, hazard) in [
            ("pgdata:", "database:", "volume-detached"),
            ("\n  db:\n", "\n  db:\n    deploy: {replicas: 2}\n", "volume-shared"),
        ] {
            self.project.put("compose.yml", original.replace(from, to))?;
            self.wait_for_status(&self.push("Tidy up")?, "failure")?;
            assert_refused(&self.fleet.cli(0).try_run(&SYNC)?, hazard);
        }
        self.project.put("compose.yml", original)
    }

    fn push_greedy_build(&self) -> Outcome {
        let step = "RUN python -c \"b'x' * (500 << 20)\"\nUSER";
        self.project.files.edit("app/Dockerfile", "USER", step)?;
        self.push("Use more memory")?;
        assert_mentions(&self.fleet.cli(0).try_run(&SYNC)?, &["build_memory", "200 MiB"]);
        Ok(())
    }
}

pub(crate) fn a_repository_is_read_with_a_deploy_key(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "gitea") {
        return Ok(());
    }
    let testbed = Testbed::form(fleet)?;
    let cli = &testbed.laptop;
    let mut gitea = Gitea::start(testbed.fleet)?;
    let service = super::project::render_service("app", &["./text:/text:ro"]);
    let project = testbed.write_project("orders", &service)?;
    let directory = project.files.directory();
    let push = |gitea: &Gitea, text: &str| {
        project.put("text", text)?;
        gitea.push(directory, text)
    };
    let check = |text: &str, report: &str| -> Outcome {
        assert_mentions(&cli.try_run(&SYNC)?, &[report]);
        assert_eq!(project.read("app", "/text")?, text);
        Ok(())
    };
    push(&gitea, "first")?;

    let url = gitea.ssh_url();
    let wrong = cli.try_run(&["repo", "add", "shop", &url, "--host-key=SHA256:other"])?;
    assert_mentions(&wrong, &["does not have this host key"]);
    let added = cli.json(&["repo", "add", "shop", &url])?;
    let key = add_deploy_key(&gitea, &added)?;
    check("first", "DEPLOYED")?;

    gitea.run_git(directory, &["checkout", "-q", "--orphan", "rewritten"])?;
    push(&gitea, "forced")?;
    check("forced", "DEPLOYED")?;

    gitea.call("DELETE", &format!("repos/ann/orders/keys/{}", key["id"]), &json!({}))?;
    push(&gitea, "last")?;
    check("forced", "refuses the deploy key")?;

    let fingerprint = gitea.replace_host_key()?;
    add_deploy_key(&gitea, &cli.json(&["repo", "set", "shop", "--new-deploy-key"])?)?;
    check("forced", "host key has changed")?;

    cli.run(&["repo", "set", "shop", "--host-key", &fingerprint])?;
    check("last", "DEPLOYED")
}

fn add_deploy_key(gitea: &Gitea, repo: &Value) -> Outcome<Value> {
    let key = json!({"title": "jaco", "key": repo["deploy_key"], "read_only": true});
    gitea.call("POST", "repos/ann/orders/keys", &key)
}
