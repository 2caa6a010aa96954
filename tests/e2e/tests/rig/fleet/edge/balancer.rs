//! Tests the health endpoint behind an HAProxy that retries nothing.

use std::{fmt::Write as _, fs, net::SocketAddr, process::Command, time::Duration};

use jaco_e2e::{Fleet, Outcome, observe};
use jaco_harness::{Process, Timeout};

use super::{HEALTH_PATH, ask_health, visitors::Visits};
use crate::fleet::{monitoring::lacks, peers};

fn start_balancer(fleet: &Fleet, site: SocketAddr) -> Outcome<Process> {
    let mut config = format!(
        "global\n maxconn 500\nlisten site\n bind {site}\n balance roundrobin\n retries 0\n \
         timeout connect 2s\n timeout client 10s\n timeout server 10s\n \
         option httpchk GET {HEALTH_PATH}\n"
    );
    for host in peers::hosts(fleet) {
        writeln!(config, " server {host} {host}:80 check inter 1s fall 3 rise 2")?;
    }
    let file = fleet.scratch()?.join("haproxy.cfg");
    fs::write(&file, config)?;
    Ok(Process::start(Command::new("haproxy").arg("-f").arg(&file), &file.with_extension("log"))?)
}

pub(crate) fn a_load_balancer_loses_no_request_to_planned_work(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "haproxy") {
        return Ok(());
    }
    fleet.form()?;
    fleet.cli(0).run(&["cluster", "set", "load_balancer_delay", "5s"])?;
    let site = SocketAddr::new(fleet.cluster().rig().gateway().into(), 8091);
    let _balancer = start_balancer(fleet, site)?;
    peers::apply(fleet, 3, "")?;

    let restarts = Visits::during(fleet, site, |fleet| {
        for host in 0..3 {
            fleet.cluster_mut().node_mut(host).restart()?;
            fleet.cluster().wait_ready(Timeout::NORMAL)?;
        }
        Ok(())
    });
    restarts?.assert_all_served(fleet, "restarts");

    let drain = Visits::during(fleet, site, |fleet| {
        fleet.cli(0).run(&["node", "drain", fleet.cluster().node(1).name(), "--wait=90s"])?;
        assert_eq!([ask_health(fleet, 0)?, ask_health(fleet, 1)?], [200, 503]);
        fleet.cluster().rig().host(1).cut()?;
        observe(Duration::from_secs(3), || Ok(()))
    });
    drain?.assert_all_served(fleet, "a drain, and the loss of that host");
    Ok(())
}
