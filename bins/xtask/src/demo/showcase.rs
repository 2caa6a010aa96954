//! Gives the dashboard of the demo something to show: three sites with visitors, a standing copy
//! and a floating address.

use std::{net::Ipv4Addr, process::Command};

use jaco_harness::{Cli, Cluster, Process, Timeout, until};

use super::stack;
use crate::{error::Result, say};

const BLOG: &str = "\
deployment: blog
services: [{name: web, replicas: 3}]
routes: [{domain: blog.localhost, service: web, port: 8080, tls: 'off'}]
";

fn choose_floating_address(cluster: &Cluster) -> Ipv4Addr {
    let [a, b, c, _] = cluster.rig().gateway().octets();
    Ipv4Addr::new(a, b, c, 250)
}

pub(super) fn deploy(cluster: &Cluster) -> Result<()> {
    say::step("Adding a floating address, a blog, and a standing copy of the shop's database");
    let cli = cluster.cli(0);
    cli.run(&[
        "cluster",
        "set",
        "floating_address",
        &choose_floating_address(cluster).to_string(),
    ])?;

    let spread = "services: [{name: web, replicas: 3}, {name: api, replicas: 3}]\n\
                  volumes: {orders: {copy: 30s}}\n";
    let shop = stack(cluster, "shop", spread)?;
    let blog = stack(cluster, "hello", "")?;
    blog.put("jaco.yaml", BLOG)?;
    for stack in [shop, blog] {
        say::data(&cli.run(&["apply", &stack.manifest(), "--wait=90s"])?.stdout);
    }
    Ok(())
}

/// Visits the sites through the floating address and each host, for as long as the hosts exist.
pub(super) fn start_visitors(cluster: &Cluster) -> Result<Process> {
    let hosts = cluster.rig().hosts().iter().map(|host| host.address().to_string());
    let addresses = hosts.chain([choose_floating_address(cluster).to_string()]);
    // The pause changes every ten seconds, so that the graphs have a shape.
    let script = "while sleep 0.$((3 + SECONDS / 10 % 7)) && [ -d \"$0\" ]; do for address; do \
         curl -skm 2 --fail-early --connect-timeout 0.2 --noproxy '*' \
         --connect-to ::$address: 'http://shop.localhost/#[1-5]' \
         'http://blog.localhost/#[1-3]' https://hello.example/ >/dev/null; \
         done; done";
    let directory = cluster.rig().directory();
    let mut bash = Command::new("bash");
    bash.args(["-c", script]).arg(&directory).args(addresses);
    Ok(Process::start(&mut bash, &directory.join("visitors.log"))?)
}

/// Serves the dashboard for as long as the hosts exist, and returns its link.
pub(super) fn start_dashboard(cluster: &Cluster, cli: &Cli) -> Result<(Process, String)> {
    let jaco = cli.command(&["dashboard", "--no-open"]);
    let directory = cluster.rig().directory();
    let script = r#""$@" & while sleep 1 && [ -d "$0" ]; do :; done; kill $!"#;
    let mut bash = Command::new("bash");
    bash.args(["-c", script]).arg(&directory).arg(jaco.get_program()).args(jaco.get_args());
    let process = Process::start(&mut bash, &directory.join("dashboard.log"))?;

    let link = until(Timeout::NORMAL, "the dashboard", || {
        let printed = process.tail(9);
        let link = printed.lines().find(|line| line.starts_with("http://"));
        link.map(str::to_owned).ok_or(printed)
    })?;
    Ok((process, link))
}
