//! Does everyday work and handles a lost host by keyboard, in the dashboard of a daemon.

use std::time::{Duration, Instant};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Timeout, until};

use super::{WEB, dashboard::Tour, deploy, lacks, start_traffic, webhook::Webhook};
use crate::restores::text;

const DASHBOARD: &str = "https://127.0.0.1:7443";
const KEYBOARD: &str = ".xterm-helper-textarea";

pub(crate) fn an_incident_and_everyday_work_need_only_a_browser(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "chromedriver") {
        return Ok(());
    }
    fleet.form_with("dashboard_addr: 127.0.0.1:7443\ndashboard_terminal: true\n")?;
    let cli = fleet.cli(0);
    let webhook = Webhook::add(fleet)?;
    let jaco = "services: [{name: web, placement: hosts, hosts: [node2, node3]}]\n\
                volumes: {data: {copy: 10s}}";
    let with_data = format!("  web: {{{WEB}, volumes: ['data:/www']}}\nvolumes: {{data: {{}}}}");
    deploy(fleet, "shop", jaco, &with_data)?;
    let blog = deploy(fleet, "blog", "", &format!("  web: {{{WEB}, deploy: {{replicas: 3}}}}"))?;
    let _traffic = start_traffic(fleet, "shop blog")?;

    let mut tour = Tour::start(fleet)?;
    let token = cli.json(&["token", "issue", "--name", "ann", "--role", "admin"])?;
    tour.browser.open(DASHBOARD)?;
    tour.browser.enter("[name=token]", &text(&token, "token"))?;
    tour.browser.wait_for("All is well")?;
    tour.lose_host(&webhook)?;

    cli.run(&["apply", &blog.manifest(), "--preview", "pr", "--wait"])?;
    deploy(fleet, "old", "", &with_data)?;
    cli.run(&["delete", "old", "--volumes", "--wait"])?;
    tour.do_everyday_work()?;
    tour.use_terminal()?;
    tour.finish();
    Ok(())
}

impl Tour<'_> {
    fn find_home(&self) -> Outcome<String> {
        let volumes = self.fleet.cli(0).json(&["volume", "list"])?;
        let own = volumes.as_array().into_iter().flatten().find(|row| row["id"] == "shop/data");
        Ok(text(own.ok_or("the shop has no volume")?, "node"))
    }

    fn lose_host(&mut self, webhook: &Webhook) -> Outcome {
        self.browser.wait_for("shop/data copy, ")?;
        let home = self.find_home()?;
        let cluster = self.fleet.cluster();
        let host = cluster.rig().host(cluster.place(&home).ok_or("no such node")?);
        let began = Instant::now();
        host.cut()?;
        self.browser.wait_for_element(&format!("#host-{home}.silent"))?;
        let took = began.elapsed();
        self.fleet.record("the map shows the lost host after", format!("{took:.1?}"));
        assert!(took < Duration::from_secs(10));
        self.look("lost-host", "shop.example.com down")?;

        self.browser.wait_for_element("link[href='/icon-critical.svg']")?;
        assert_eq!(self.browser.evaluate("document.title")?, "(1) Overview · JACO");

        // The link leads into the open session.
        let link = webhook.wait_for_link(&format!("node/{home}"))?;
        self.visit("incident", &link, "What to do")?;
        self.act("Silence", "sends no messages", "Silenced until")?;
        self.act("End silence", "hear of this problem again", "Open for")?;
        self.act("Promote shop/data", "replaces the data", "volume promote")?;
        self.visit("promoted", "./", "shop.example.com serving")?;

        host.heal()?;
        self.visit("incident-ended", &link, "Lasted")?;
        Ok(self.browser.wait_for("Applications")?)
    }

    fn do_everyday_work(&mut self) -> Outcome {
        let blog = "deployment?name=blog";
        let preview = "deployment?name=blog-pr";
        for (page, button, plan, result) in [
            (blog, "Begin maintenance", "maintenance page", "blog maintenance"),
            (blog, "End maintenance", "reach its services", "blog active"),
            (blog, "Stop", "All replicas stop", "blog stopped"),
            (blog, "Start", "order of their dependencies", "blog active"),
            (preview, "Extend", "would expire in 2d", "Expires in 5d"),
            (preview, "Delete", "deleted with its volumes", "Cluster blog shop node1"),
            ("incidents", "Test ops", "test message", "The test has passed"),
            ("volumes", "Back up shop/data", "paused", "backup of shop/data done"),
            ("volumes", "Drill shop", "isolated copy", "shop passed"),
            ("volumes", "Undelete old/data", "from the trash", "of old/data done"),
        ] {
            self.browser.open(page)?;
            self.act(button, plan, result)?;
        }

        let home = self.find_home()?;
        self.browser.open(&format!("drain?name={home}"))?;
        self.act("Drain with data", "of downtime", &format!("{home} draining 0 replicas"))
    }

    fn use_terminal(&mut self) -> Outcome {
        let cli = self.fleet.cli(0);
        self.browser.open("deployment?name=shop")?;
        self.browser.enter("a[aria-label^=Terminal]", "")?;
        self.browser.enter("[name=shell]", "sh")?;
        self.browser.wait_for("Connected")?;
        self.browser.press(KEYBOARD, "echo $((6 * 7))'<b>'; sleep 4242\u{e007}")?;
        self.look("terminal", "42<b>")?;
        assert!(cli.run(&["audit", "--type", "exec"])?.stdout.contains("ann"));

        cli.run(&["token", "revoke", "ann"])?;
        until(Timeout::NORMAL, "the end of the shell", || {
            let listed = cli.run(&["exec", "shop/web", "--", "busybox", "ps"]);
            let processes = listed.map_err(|error| error.to_string())?.stdout;
            if processes.contains("4242") { Err(processes) } else { Ok(()) }
        })?;
        Ok(self.browser.wait_for("Sign in to JACO")?)
    }
}
