//! Tests hosts as people rent them: set up over SSH, with firewalls, public addresses and proxies.

mod droplets;
mod getting_started;
mod laptop;
mod outside;
mod recovery;

use std::time::Instant;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};

use self::laptop::Laptop;
pub(crate) use self::{
    droplets::{
        a_wrong_address_is_named_and_corrected_by_repeating_the_command,
        commands_share_a_login_and_replace_a_dead_one,
        droplets_without_docker_become_a_cluster_in_two_commands,
    },
    getting_started::getting_started_works_as_written,
    outside::{
        a_certificate_and_a_backup_pass_through_a_proxy,
        wildcards_wait_for_a_slow_name_server_behind_a_cname,
    },
    recovery::the_manual_leads_from_a_bucket_to_new_servers,
};
use super::monitoring::lacks;
use crate::stacks::pages;

const PASSWORD: &str = "echo 'open se$ame' |";

pub(crate) fn three_commands_lead_from_fresh_servers_to_the_example_stack(
    fleet: &mut Fleet,
) -> Outcome {
    if lacks(fleet, "sshd") || lacks(fleet, "sudo") {
        return Ok(());
    }
    fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
    let closed = format!(
        "iptables -A INPUT -s {} -p tcp --dport 7000 -j DROP",
        fleet.cluster().rig().gateway()
    );
    let laptop = Laptop::with_servers(fleet, [&closed; 3].map(String::as_str))?;
    let engine: Vec<_> = fleet
        .engine(0)
        .environment()
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    let began = Instant::now();
    for line in [
        "jaco cluster init root@one".to_owned(),
        format!("{PASSWORD} jaco node add ann@two bob@three"),
        format!(
            "{} jaco apply orders --build --wait=240s 2>apply.log || ! cat apply.log",
            engine.join(" ")
        ),
    ] {
        let output = laptop.run(&line)?;
        fleet.record(&format!("after {:.0?}", began.elapsed()), output);
    }
    let hosts = fleet.cluster().rig().hosts();
    let read_site = || {
        hosts.iter().try_for_each(|host| {
            until(Timeout::NORMAL, "the site", || {
                host.http_get(&format!("http://{}:8080/summary", host.address()))
                    .map(drop)
                    .map_err(|error| error.to_string())
            })
        })
    };
    read_site()?;
    assert_eq!(
        laptop.cli.json(&["context", "show"])?["servers"],
        serde_json::json!(["ssh://root@one", "ssh://ann@two", "ssh://bob@three"])
    );
    laptop.assert_refused("KEY=wrong jaco status", "Permission denied")?;

    let list =
        |script| hosts.iter().map(|host| host.run_on_server(script)).collect::<Result<Vec<_>, _>>();
    let containers = list("docker ps -q")?;
    let daemons = list("cat /run/jaco.pid")?;
    let upgrade = format!("{PASSWORD} jaco cluster upgrade --package later");
    fleet.record("upgrade", laptop.run(&upgrade)?);
    assert!(list("cat /run/jaco.pid")?.iter().all(|pid| !daemons.contains(pid)));
    assert_eq!(list("docker ps -q")?, containers);
    assert!(!laptop.run(&upgrade)?.contains("installing"));
    Ok(read_site()?)
}

pub(crate) fn a_refused_or_interrupted_setup_continues(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "sshd") || lacks(fleet, "sudo") {
        return Ok(());
    }
    let laptop = Laptop::with_servers(fleet, [""; 3])?;
    let init = "jaco cluster init ann@one --node-name first";
    let one = fleet.cluster().rig().host(0);
    laptop.assert_refused(&format!("KEY=wrong {init}"), "Permission denied (publickey")?;
    laptop.assert_refused("echo wrong | jaco cluster init bob@one", "cannot become root")?;
    let other = if cfg!(target_arch = "x86_64") { "arm64" } else { "amd64" };
    laptop.assert_refused(
        &format!("touch jaco_9.0.0_{other}.deb; {init} --package jaco_9.*"),
        "for its architecture",
    )?;
    one.run_on_server(
        "for file in /usr/bin/docker /usr/local/bin/docker; do mv $file $file.gone || true; done",
    )?;
    laptop.assert_refused(init, "Docker is not installed")?;
    one.run_on_server("mv /usr/bin/docker.gone /usr/bin/docker; test ! -e /etc/jaco")?;

    let add = "jaco node add root@two --node-name second";
    for (line, last) in [(init, &["init_cluster", "forget_secrets"][..]), (add, &["join_cluster"])]
    {
        for step in
            ["inspect", "upload", "install_package", "configure", "start_daemon"].iter().chain(last)
        {
            let expected = if *step == "forget_secrets" {
                "jaco-recovery-secret-"
            } else {
                "the connection was lost while"
            };
            laptop.assert_refused(&format!("CUT={step} {line}"), expected)?;
        }
        assert!(!laptop.run(line)?.contains("installing"));
    }
    one.run_on_server("test ! -e /run/jaco-init.json")?;
    let stranger = format!("XDG_CONFIG_HOME={}/stranger", laptop.home.display());
    laptop.assert_refused(&format!("{stranger} {init}"), "already belongs to a cluster")?;
    laptop.assert_refused("jaco node add root@three --node-name second", "--node-name")?;
    laptop.run(&format!("{stranger} jaco cluster init root@three --node-name third"))?;
    laptop.assert_refused("jaco node add root@three", "belongs to another cluster")?;
    laptop.run(&format!("{stranger} jaco node remove third --force --wait"))?;
    laptop.run("jaco node add root@three")?;
    assert_eq!(laptop.run("jaco node list")?.matches("READY").count(), 3);
    Ok(())
}

pub(crate) fn hosts_with_firewalld_and_ufw_form_a_cluster(fleet: &mut Fleet) -> Outcome {
    if ["sshd", "sudo", "firewalld", "ufw"].iter().any(|program| lacks(fleet, program)) {
        return Ok(());
    }
    let firewalld = "dbus-daemon --system --fork; firewalld; timeout 60 sh -c 'until firewall-cmd --state; do :; done'";
    let laptop = Laptop::with_servers(
        fleet,
        [firewalld, "ufw allow 22/tcp; ufw --force enable", firewalld],
    )?;
    laptop.run("jaco cluster init root@one --open-firewall && jaco node add root@two root@three --open-firewall")?;
    check_containers(fleet, &laptop)?;
    let hosts = fleet.cluster().rig().hosts();
    hosts[0].run_on_server("firewall-cmd --reload")?;
    hosts[1].run_on_server("ufw reload")?;
    let wait_for_repair = || {
        until(Timeout::SHORT, "the rules", || {
            laptop.run("jaco doctor --no-repair").map(drop).map_err(|error| error.to_string())
        })
    };
    wait_for_repair()?;
    // Now the hosts reach each other, and their containers do not.
    hosts[0].run_on_server("firewall-cmd --add-port=51821/tcp --add-port=51821/udp; firewall-cmd --zone=public --change-interface=jaco0")?;
    let fix =
        "firewall-cmd --permanent --zone=trusted --change-interface=jaco0 && firewall-cmd --reload";
    laptop.assert_refused("jaco doctor two --no-repair", fix)?;
    hosts[0].run_on_server(fix)?;
    Ok(wait_for_repair()?)
}

pub(crate) fn hosts_on_public_addresses_behind_a_narrow_tunnel_form_a_cluster(
    fleet: &mut Fleet,
) -> Outcome {
    if lacks(fleet, "sshd") || lacks(fleet, "sudo") {
        return Ok(());
    }
    let scripts = [1, 2, 3].map(|n| format!("ip link add wan0 mtu 1280 up type vxlan id 1 group 239.0.0.1 dev eth0 dstport 4789; ip address add 203.0.113.{n}/24 dev wan0"));
    let laptop = Laptop::with_servers(fleet, scripts.each_ref().map(String::as_str))?;
    // The laptop must not send packets for these addresses out of this machine, so it stands on the third host.
    let laptop = Laptop { cli: laptop.cli.in_network_of(fleet.cluster().rig().host(2)), ..laptop };
    // The daemon ignores interfaces with such a name, so the first host has only a public address.
    let rename = |fleet: &Fleet, from, to| {
        fleet.cluster().rig().host(0).run_on_server(&format!("ip link set {from} name {to}"))
    };
    rename(fleet, "eth0", "veth0")?;
    let formed = laptop.run("jaco cluster init root@one && jaco node add root@two root@three");
    rename(fleet, "veth0", "eth0")?;
    let formed = formed?;
    assert!(
        (1..=3).all(|n| formed.contains(&format!("203.0.113.{n} is a public address"))),
        "{formed}"
    );
    check_containers(fleet, &laptop)
}

/// Checks that a container on each host fetches a large page from every other, and that the route and `jaco doctor` work.
fn check_containers(fleet: &mut Fleet, laptop: &Laptop) -> Outcome {
    let stack = fleet.stack(
        "deployment: site\nroutes: [{service: app, port: 8080}]",
        &pages("$$(seq 20000)", 3, ""),
    )?;
    laptop.cli.run(&["apply", &stack.manifest(), "--wait=90s"])?;
    for (n, host) in fleet.cluster().rig().hosts().iter().enumerate() {
        let script =
            "for n in 1 2 3; do timeout 20 wget -qO- http://replica-$n.app:8080/ | wc -w; done";
        assert_eq!(
            laptop
                .cli
                .run(&["exec", &format!("site.app.{}", n + 1), "--", "sh", "-c", script])?
                .stdout,
            "20000\n".repeat(3)
        );
        super::own_proxies::wait_for_page(fleet, host.address(), "any.test", "20000")?;
    }
    assert_eq!(laptop.run("jaco doctor --no-repair")?.matches("containers on").count(), 6);
    Ok(())
}
