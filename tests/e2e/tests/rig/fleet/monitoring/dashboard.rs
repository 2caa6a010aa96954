//! Uses the dashboard of the CLI and of the daemon by keyboard, on a healthy and on a broken cluster.

use std::{env, fs, path::Path};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Browser, Process, Timeout, until};
use serde_json::json;

use super::{REPOSITORY, WEB, browser::inspect, deploy, lacks, start_traffic};
use crate::{fleet::own_certificates::made, restores::text};

pub(super) struct Tour<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) browser: Browser<'a>,
    findings: Vec<String>,
}

pub(crate) fn a_browser_visits_every_page_and_performs_every_action(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "chromedriver") {
        return Ok(());
    }
    fleet.form_with("dashboard_addr: 127.0.0.1:7443\ndashboard_domain: jaco.corp.test\n")?;
    let mut tour = Tour::start(fleet)?;
    let log = fleet.scratch()?.join("link");
    let server = Process::start(
        &mut fleet
            .cli(0)
            .on_host(fleet.cluster().rig().host(0))
            .command(&["dashboard", "--no-open"]),
        &log,
    )?;
    let link = until(Timeout::NORMAL, "the link", || {
        fs::read_to_string(&log)
            .unwrap_or_default()
            .split_once('\n')
            .map(|(link, _)| link.to_owned())
            .ok_or(String::new())
    })?;
    tour.visit("empty", &link, "Nothing is deployed yet")?;
    let _traffic = start_traffic(fleet, "shop shop blog wiki")?;
    tour.deploy_and_update()?;
    tour.perform_actions()?;
    tour.visit_pages()?;
    tour.break_cluster()?;
    drop(server);
    tour.look("offline", "No connection to the cluster")?;
    tour.sign_in_to_daemon()?;
    check_imported_certificate(fleet)?;
    fleet.record(
        "axe-core",
        if env::var_os("JACO_AXE").is_some() { "ran" } else { "skipped: JACO_AXE is not set" },
    );
    tour.finish();
    Ok(())
}

fn check_imported_certificate(fleet: &Fleet) -> Outcome {
    for name in ["*.corp.test", "jaco.corp.test"] {
        let [cert, key] = made(&fleet.scratch()?, name, 2040)?;
        fleet.cli(0).run(&["cert", "import", name, "--cert", &cert, "--key", &key])?;
        let mut curl = fleet.cluster().rig().host(0).command("curl");
        curl.args([
            "-sS",
            "--noproxy",
            "*",
            "--cacert",
            &cert,
            "--connect-to",
            "::127.0.0.1:",
            "https://jaco.corp.test:7443/",
        ]);
        until(Timeout::SHORT, name, || match curl.output() {
            Ok(page) if String::from_utf8_lossy(&page.stdout).contains("Sign in to JACO") => Ok(()),
            other => Err(format!("{other:?}")),
        })?;
    }
    Ok(())
}

impl<'a> Tour<'a> {
    pub(super) fn start(fleet: &'a Fleet) -> Outcome<Self> {
        let browser = Browser::start(fleet.cluster().rig().host(0), &fleet.scratch()?)?;
        Ok(Self { fleet, browser, findings: Vec::new() })
    }

    pub(super) fn finish(self) {
        assert!(self.findings.is_empty(), "{}", self.findings.join("\n"));
    }

    /// Presses the button of an action, reads its plan, confirms it, and waits for its result.
    pub(super) fn act(&mut self, button: &str, plan: &str, result: &str) -> Outcome {
        self.browser.enter(&format!("a[aria-label^='{button}']"), "")?;
        self.look(&format!("do-{}", button.to_lowercase().replace([' ', '/'], "-")), plan)?;
        if button.starts_with("Scale") {
            self.browser.enter("[name=replicas]", "4")?;
        } else {
            self.browser.enter(".primary", "")?;
        }
        Ok(self.browser.wait_for(result)?)
    }

    pub(super) fn look(&mut self, name: &str, expected: &str) -> Outcome {
        self.browser.wait_for(expected)?;
        inspect(&self.browser, name).map(|findings| self.findings.extend(findings))
    }

    pub(super) fn visit(&mut self, name: &str, url: &str, expected: &str) -> Outcome {
        self.browser.open(url)?;
        self.look(name, expected)
    }

    fn deploy_and_update(&mut self) -> Outcome {
        // Not every replica gets a request to log.
        let web = WEB.replace("mkdir", "echo [ready]; mkdir");
        let services = format!(
            "  web: {{{web}, environment: {{THEME: light}}, deploy: {{replicas: 3, update_config: {{delay: 4s}}}}}}\n  db: {{{WEB}, volumes: ['data:/www']}}\n  \
             report: {{image: 'busybox:rig', command: [echo, \"<img src=x> \\e[31mreport sent\"]}}\nvolumes: {{data: {{}}}}"
        );
        let shop = deploy(
            self.fleet,
            "shop",
            "services: [{name: report, schedule: '0 3 1 * *'}, {name: db, placement: hosts, hosts: [node2, node3]}]",
            &services,
        )?;
        let fragile = WEB.replace("mkdir", "test -e /broken && echo Loading /etc/blog/config.toml && echo FATAL: password authentication failed for user blog && exit 1; mkdir");
        deploy(
            self.fleet,
            "blog",
            "services: [{name: web, placement: hosts, hosts: [node1]}]",
            &format!("  web: {{{fragile}, restart: always}}"),
        )?;
        deploy(
            self.fleet,
            "wiki",
            "",
            &format!("  web: {{{WEB}, ports: ['8080:80'], deploy: {{replicas: 2}}}}"),
        )?;
        self.browser.wait_for("All is well. 3 deployments on 3 nodes.")?;
        self.browser.enter("a[href$='name=shop']", "")?;
        shop.edit("compose.yml", "THEME: light", "THEME: dark")?;
        self.fleet.cli(0).run(&["apply", &shop.manifest()])?;
        self.look("rollout", "New: revision 2 web.")?;
        Ok(self.browser.wait_for("shop active revision 2")?)
    }

    fn perform_actions(&mut self) -> Outcome {
        let home = text(&self.fleet.cli(0).json(&["volume", "list"])?[0], "node");
        let shop = "deployment?name=shop";
        let drain = format!("Drain {home}");
        let uncordon = format!("Uncordon {home}");
        for (page, button, plan, result) in [
            ("revisions?name=shop", "Roll back shop 1", "THEME", "shop active revision 3"),
            (shop, "Scale shop/web", "has 3 replicas now", "Replicas 4/4"),
            (shop, "Restart shop/db", "stops each replica", "shop active"),
            (shop, "Run now shop/report", "runs once now", "report.run.1 on"),
            ("volumes", "Back up shop/data", "paused for a moment", "backup of shop/data done"),
            ("volumes", "Move shop/data", "of downtime", "move of shop/data done"),
            (
                "backups?name=shop/data",
                "Restore shop/data",
                "returns to the backup",
                "restore of shop/data done",
            ),
            ("nodes", &drain, "takes no new replicas", " 0 replicas"),
            ("nodes", &uncordon, "takes new replicas", &format!("{home} ready")),
        ] {
            self.browser.open(page)?;
            self.act(button, plan, result)?;
        }
        Ok(())
    }

    fn visit_pages(&mut self) -> Outcome {
        for (name, url, expected) in [
            ("revisions", "revisions?name=shop&revision=2", "Changes in revision 2"),
            ("explain", "explain?name=shop/db", "its data is there"),
            ("volumes", "volumes", "previous on"),
            ("backups", "backups", "Restore"),
            ("routes", "routes", "shop.example.com serving"),
            ("timeline", "timeline?name=shop", "shop restart"),
            ("missing", "deployment?name=absent", "Not found"),
            ("nodes", "nodes", "node3 ready"),
            ("node", "nodes?name=node1", "blog.web.1"),
            ("manifest", "manifest?name=shop", "busybox:rig"),
            ("deployment", "deployment?name=shop&period=5m", "MiB of 256 MiB"),
            ("overview", "./?period=5m", "All is well"),
            ("logs", "logs?name=shop", "response:200"),
        ] {
            self.visit(name, url, expected)?;
        }
        self.browser.enter("[name=search]", "SENT")?;
        self.browser.wait_for("<img src=x> report sent")?;
        self.fleet.cli(0).run(&[
            "exec",
            "shop/db",
            "--",
            "sh",
            "-c",
            "echo sent later >/proc/1/fd/1",
        ])?;
        self.look("search", "sent later")?;
        self.browser.enter("#find", "WIKI")?;
        self.look("find", "wiki.example.com site")?;

        // The left arrow shows one cursor in all graphs, and Enter opens the logs of its time.
        self.browser.open("deployment?name=shop")?;
        self.browser.press(".plot", "\u{e012}\u{e012}")?;
        self.browser.wait_for_element("article .cursor.shown")?;
        self.browser.press(".plot", "\u{e007}")?;
        self.browser.wait_for_element("#log .moment")?;
        self.look("moment", "Later")?;
        // The first replicas were replaced long ago.
        self.browser.open("logs?name=shop.web.1")?;
        Ok(self.browser.wait_for("web.1 [")?)
    }

    fn break_cluster(&mut self) -> Outcome {
        self.browser.open("./?period=5m")?;
        self.fleet.engine(0).docker(&["exec", "jaco.blog.web.1", "sh", "-c", ">/broken"])?;
        self.fleet.engine(0).docker(&["kill", "jaco.blog.web.1"])?;
        self.browser.wait_for("blog/web keeps crashing")?;
        self.browser.wait_for_element(".strip .bad")?;
        self.look("crash", "blog.example.com down")?;
        self.browser.enter(".verdict", "")?;
        self.browser.wait_for_element(".chart.bad")?;
        self.look("incident-crash", "Loading /etc/blog/config.toml")?;
        if env::var_os("JACO_WRITE_DOCS").is_some() {
            self.browser.set_screen(1280, 960, "light")?;
            self.browser.photograph(&Path::new(REPOSITORY).join("docs/dashboard.png"))?;
        }
        self.browser.open("./")?;
        let cluster = self.fleet.cluster();
        let home = text(&self.fleet.cli(0).json(&["volume", "list"])?[0], "node");
        let host = cluster.rig().host(cluster.place(&home).ok_or("no such node")?);
        host.cut()?;
        self.look("broken", "shop/db waits for its node")?;
        self.visit("broken-deployment", "deployment?name=shop&period=5m", "· lost")?;
        for page in ["nodes", "volumes", "routes", "timeline", "incidents", "logs"] {
            self.visit(&format!("broken-{page}"), page, "Sign out")?;
            self.browser.wait_for_element("link[href='/icon-critical.svg']")?;
        }
        for command in [
            &["problems"][..],
            &["explain", "shop/db"],
            &["top", "--since=5m"],
            &["events", "blog", "--since=30s"],
        ] {
            self.fleet.record(
                &command.join(" "),
                format!("\n{}", self.fleet.cli(0).run(command)?.stdout),
            );
        }
        Ok(host.heal()?)
    }

    /// Signs in and submits a form without JavaScript. Then follows logs in ten windows, until the token is revoked.
    fn sign_in_to_daemon(&mut self) -> Outcome {
        self.visit("login", "https://127.0.0.1:7443/", "Sign in to JACO")?;
        let browser = &self.browser;
        let cli = self.fleet.cli(0);
        browser.call_devtools("Emulation.setScriptExecutionDisabled", json!({"value": true}))?;
        browser.enter(
            "[name=token]",
            &text(&cli.json(&["token", "issue", "--name", "ann", "--role", "deployer"])?, "token"),
        )?;
        browser.wait_for("ann · deployer")?;
        browser.open("terminal?name=wiki.web.1")?;
        browser.wait_for("terminals are off")?;
        browser.open("scale?name=wiki/web")?;
        browser.enter("[name=replicas]", "1")?;
        browser.wait_for("revision 2")?;
        let url = browser.evaluate("new URL('logs?name=wiki&search=everywhere', location).href")?;
        let mut windows = Vec::new();
        for _ in 0..10 {
            let window = browser.post("/window/new", json!({"type": "window"}))?;
            browser
                .post("/window", window.clone())
                .and_then(|_| browser.post("/url", json!({"url": url})))?;
            windows.push(window);
        }
        for (command, expected) in [
            (
                &["exec", "wiki/web", "--", "sh", "-c", "echo seen everywhere >/proc/1/fd/1"][..],
                "seen everywhere",
            ),
            (&["token", "revoke", "ann"], "Sign in to JACO"),
        ] {
            cli.run(command)?;
            windows.iter().try_for_each(|window| {
                browser.post("/window", window.clone()).and_then(|_| browser.wait_for(expected))
            })?;
        }
        Ok(())
    }
}
