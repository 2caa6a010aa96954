//! Runs the commands of "All hosts are lost" in `docs/operations/recovery.md` on new servers.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::Stack;

use super::{Laptop, lacks};
use crate::{data::Minio, restores::text};

const PAGE: &str = include_str!("../../../../../../docs/operations/recovery.md");
const COMPOSE: &str = "services:
  db: {image: 'busybox:rig', pull_policy: never, command: sleep 1d, stop_signal: KILL, volumes: ['data:/data']}
volumes: {data: {}}
";
const ACCESS_KEY: &str = "export AWS_ACCESS_KEY_ID=jaco AWS_SECRET_ACCESS_KEY=password";
/// Stands in for systemd, which these servers lack, and lends the server the laptop's SSH key.
const PREPARE: &str = r#"
sudo() { "$@"; }
systemctl() {
    [ "$1" = enable ] || return 0
    setsid jacod >>/var/log/jaco.log 2>&1 </dev/null &
    echo $! >/run/jaco.pid
    timeout 60 sh -c 'until jaco node list; do sleep 0.2; done' >/dev/null 2>&1
}
mkdir /root/bin
printf '#!/bin/sh\nHOME=%s exec %s/ssh "$@"\n' "$LAPTOP" "$LAPTOP" >/root/bin/ssh
chmod +x /root/bin/ssh
export HOME=/root PATH="/root/bin:$PATH"
"#;

fn list_commands() -> Vec<&'static str> {
    let section = PAGE.split_once("## All hosts are lost").unwrap().1;
    let block = section.split("```").nth(1).unwrap();
    block.lines().filter_map(|line| line.strip_prefix("$ ")).collect()
}

pub(crate) fn the_manual_leads_from_a_bucket_to_new_servers(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "sshd") || Minio::is_missing(fleet) {
        return Ok(());
    }
    let minio = Minio::start(fleet)?;
    let target = format!("s3+{}", minio.bucket);
    let laptop = Laptop::with_servers(fleet, [""; 3])?;
    let key = text(&laptop.cli.json(&["cluster", "init", "root@one"])?, "recovery_key");
    Stack::write(laptop.home.join("shop"), "deployment: shop\n", COMPOSE)?;
    laptop.run("jaco apply shop --wait && jaco exec shop/db -- sh -c 'echo kept >/data/file'")?;
    laptop.run(&format!("{ACCESS_KEY}; jaco protect --to {target}"))?;
    fleet.cluster_mut().rig_mut().host_mut(0).power_off()?;

    let home = laptop.home.display();
    let hosts = fleet.cluster().rig().hosts();
    for host in &hosts[1..] {
        host.run_on_server(&format!("dpkg -i {home}/jaco_*.deb"))?;
    }

    let commands = list_commands();
    assert!(commands.len() <= 5, "{commands:#?}");
    let script = commands
        .join("\n")
        .replace("s3://s3.eu-central-1.amazonaws.com/my-backups", &target)
        .replace("root@host2 root@host3", "root@three");
    let variables = format!("LAPTOP={home}; {ACCESS_KEY} JACO_RECOVERY_KEY={key}");
    let output = hosts[1].run_on_server(&format!("{variables}\n{PREPARE}\nexec 2>&1\n{script}"))?;
    fleet.record("recovery", output);

    assert_eq!(hosts[2].run_on_server("jaco exec shop/db -- cat /data/file")?.trim(), "kept");
    Ok(())
}
