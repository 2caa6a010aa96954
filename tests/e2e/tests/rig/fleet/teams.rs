//! Tests that one team's replicas, readers, ports and files leave the cluster usable for another team.

use std::{
    fs,
    net::UdpSocket,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome, observe};
use jaco_harness::{Cli, NodeOptions, Timeout, run, until};
use serde_json::Value;

use super::peers;
use crate::stacks::{QUIET, many, named, pages, shell};

const ON_NODE_2: &str = "      placement: {constraints: [node.hostname == node2]}\n";

/// Returns the CLI of a team that may change the deployments `<team>-*`. It calls the first node.
fn connect(fleet: &Fleet, init: &Value, team: &str) -> Outcome<Cli> {
    let limit = format!("{team}-*");
    let issue = ["token", "issue", "--name", team, "--role", "deployer", "--deployments", &limit];
    Ok(with_token(fleet, init, &fleet.cli(0).json(&issue)?))
}

fn with_token(fleet: &Fleet, init: &Value, issued: &Value) -> Cli {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let flags =
        ["--token", &text(&issued["token"]), "--ca-fingerprint", &text(&init["ca_fingerprint"])];
    fleet.cli(0).over_tls(fleet.cluster().node(0).server(), &flags)
}

/// Processes that end with the scenario.
struct Readers(Vec<Child>);

impl Drop for Readers {
    fn drop(&mut self) {
        for reader in &mut self.0 {
            let _ = reader.kill().and_then(|()| reader.wait());
        }
    }
}

fn count_open_files(pid: i32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

fn read_peak_mib(pid: i32) -> Outcome<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let kib =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    Ok(kib.ok_or("the process has no peak")?.parse::<u64>()? >> 10)
}

pub(crate) fn ten_thousand_replicas_and_a_hundred_readers_stall_nobody_else(
    fleet: &mut Fleet,
) -> Outcome {
    let init = fleet.form()?;
    let a = connect(fleet, &init, "a")?;
    let b = connect(fleet, &init, "b")?;
    let route =
        "deployment: a-app\nroutes: [{domain: a.example, service: app, port: 8080, tls: off}]\n";
    let shop = fleet.stack(route, &(pages("page", 1, "") + ON_NODE_2))?;
    a.run(&["apply", &shop.manifest(), "--wait=60s"])?;
    let talkers = fleet.stack(&named("b-app"), &(many(4, "") + ON_NODE_2))?;
    b.run(&["apply", &talkers.manifest(), "--wait=60s"])?;
    let events = a.json(&["events", "a-app"])?;
    let nodes = fleet.cluster_mut().nodes_mut().iter_mut();
    let pids: Vec<i32> = nodes.filter_map(|node| Some(node.process()?.pid())).collect();

    // No node has the image, so that the test needs no memory for containers.
    let flood =
        fleet.stack(&named("b-many"), &many(10_000, "").replace("busybox:rig", "missing:1"))?;
    let idle = count_open_files(pids[1]);
    b.run(&["apply", &flood.manifest()])?;
    // Once all of its replicas have failed, the status names the missing image instead.
    until(Timeout::NORMAL, "the limit to be reported", || {
        let status = b.run(&["status", "b-many"]).map_err(|error| error.to_string())?.stdout;
        let is_reported = status.contains("node_replica_limit 500");
        if is_reported { Ok(()) } else { Err(status.chars().take(2_000).collect()) }
    })?;

    let mut readers = Readers(Vec::new());
    for _ in 0..100 {
        readers.0.push(
            b.command(&["logs", "-f", "b-app"])
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?,
        );
    }
    until(Timeout::NORMAL, "more followed containers than one connection carries", || {
        let more = count_open_files(pids[1]).saturating_sub(idle);
        if more >= 400 { Ok(()) } else { Err(format!("{more} more open files")) }
    })?;

    let host = fleet.cluster().rig().host(0);
    let mut open_files = 0;
    let mut slowest = Duration::ZERO;
    observe(Duration::from_secs(10), || {
        let began = Instant::now();
        assert_eq!(host.http_get_of("a.example", "http://127.0.0.1:80/")?.trim(), "page");
        assert_eq!(a.run(&["exec", "a-app/app", "--", "echo", "ok"])?.stdout, "ok\n");
        slowest = slowest.max(began.elapsed());
        let nodes = a.run(&["node", "list"])?.stdout;
        assert_eq!(nodes.matches("READY").count(), 3, "{nodes}");
        open_files = pids.iter().map(|pid| count_open_files(*pid)).fold(open_files, usize::max);
        Ok(())
    })?;
    assert_eq!(a.json(&["events", "a-app"])?, events, "its replica was left alone");
    let began = Instant::now();
    shop.edit("compose.yml", "echo page", "echo next")?;
    a.run(&["apply", &shop.manifest(), "--wait=60s"])?;
    fleet.record("seconds for the other team's update", began.elapsed().as_secs());
    fleet.record("slowest request and exec in ms", slowest.as_millis());
    fleet.record("most open files of a daemon", open_files);
    let peaks = pids.iter().map(|pid| read_peak_mib(*pid)).collect::<Outcome<Vec<_>>>()?;
    fleet.record("peak memory of the daemons in MiB", format!("{peaks:?}"));

    assert!(readers.0.iter_mut().all(|reader| matches!(reader.try_wait(), Ok(None))));
    let began = Instant::now();
    fleet.cli(0).run(&["token", "revoke", "b"])?;
    until(Timeout::NORMAL, "the end of the readers", || {
        readers.0.retain_mut(|reader| matches!(reader.try_wait(), Ok(None)));
        if readers.0.is_empty() { Ok(()) } else { Err(format!("{} are left", readers.0.len())) }
    })?;
    fleet.record("ms from the revocation to the exit of 100 readers", began.elapsed().as_millis());
    fleet.cli(0).run(&["delete", "b-many", "--wait=120s"])?;
    Ok(())
}

pub(crate) fn port_53_is_published_beside_the_dns_responders(fleet: &mut Fleet) -> Outcome {
    let init = fleet.form()?;
    let a = connect(fleet, &init, "a")?;
    let b = connect(fleet, &init, "b")?;
    // One node has a responder before the port opens, and the others get their first afterwards.
    let early = fleet.stack(&named("a-early"), &(many(1, "") + ON_NODE_2))?;
    a.run(&["apply", &early.manifest(), "--wait=60s"])?;
    peers::load(fleet)?;
    let dns = fleet.stack(
        &named("b-dns"),
        &(peers::many(1, "    ports: ['53:5353/udp', '53:8080/tcp']\n") + ON_NODE_2),
    )?;
    b.run(&["apply", &dns.manifest(), "--wait=60s"])?;
    let everywhere = fleet.stack(&named("a-app"), &shell(QUIET, "    deploy: {mode: global}\n"))?;
    a.run(&["apply", &everywhere.manifest(), "--wait=30s"])?;
    for round in ["first start", "restart"] {
        for (n, host) in fleet.cluster().rig().hosts().iter().enumerate() {
            let address = host.address();
            let replica = format!("a-app.app.node{}", n + 1);
            let ask_all = || -> Outcome {
                let socket = UdpSocket::bind("0.0.0.0:0")?;
                let mut answer = [0; 128];
                socket.set_read_timeout(Some(Duration::from_secs(1)))?;
                socket.send_to(b"question", (address, 53))?;
                let length = socket.recv(&mut answer)?;
                assert!(answer[..length].ends_with(b" question"));
                host.http_get(&format!("http://{address}:53/"))?;
                let found =
                    a.run(&["exec", &replica, "--", "busybox", "nslookup", "-type=a", "app."])?;
                if found.stdout.contains("Name:\tapp") { Ok(()) } else { Err(found.stdout.into()) }
            };
            let what = format!("both servers on {address} after the {round}");
            until(Timeout::NORMAL, &what, || ask_all().map_err(|error| error.to_string()))?;
        }
        if round != "restart" {
            fleet
                .cluster_mut()
                .nodes_mut()
                .iter_mut()
                .try_for_each(|node| node.restart().map(drop))?;
        }
    }
    Ok(())
}

pub(crate) fn commands_show_nothing_of_other_teams_and_no_control_characters(
    fleet: &mut Fleet,
) -> Outcome {
    let init = fleet.form()?;
    let root = fleet.cli(0);
    let a = connect(fleet, &init, "a")?;
    let b = connect(fleet, &init, "b")?;
    let ours = fleet.stack(
        &named("a-app"),
        &(many(1, "    ports: ['18080:80']\n    volumes: ['data:/data']\n")
            + "volumes: {data: {}}\n"),
    )?;
    a.run(&["apply", &ours.manifest(), "--wait=60s"])?;
    let script = format!("busybox printf 'log\\r\\033[2Kforged\\n'; {QUIET}");
    let theirs = fleet.stack(&named("b-app"), &shell(&script, ""))?;
    b.run(&["apply", &theirs.manifest(), "--wait=60s"])?;
    let mut wrong = Vec::new();
    let mut check = |cli: &Cli, arguments: &[&str], present: &str, absent: &str| -> Outcome {
        // Commands that follow or listen do not end by themselves.
        let command = cli.command(arguments);
        let mut limited = Command::new("timeout");
        limited.arg("8").arg(command.get_program()).args(command.get_args());
        limited.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let output = limited.output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        if !text.contains(present) || text.contains(absent) || text.contains(['\r', '\u{1b}']) {
            wrong.push(format!("{arguments:?}: {:?}", text.chars().take(600).collect::<String>()));
        }
        Ok(())
    };
    check(&b, &["doctor", "--no-repair"], "b-app/default", "a-app")?;
    check(&b, &["node", "inspect", "node1"], "https", "18080")?;
    let viewer = root.json(&["token", "issue", "--name", "eye", "--role", "viewer"])?;
    check(
        &with_token(fleet, &init, &viewer),
        &["port-forward", "a-app/app", "0:80"],
        "permission_denied",
        "->",
    )?;

    let path = "/x\nFORGED";
    b.run(&["exec", "b-app/app", "--", "busybox", "touch", path])?;
    let scratch = fleet.scratch()?.display().to_string();
    b.run(&["cp", &format!("b-app.app.1:{path}"), &format!("{scratch}/out")])?;
    check(&root, &["audit", "-f"], "FORGED", "\nFORGED")?;
    check(&root, &["logs", "b-app"], "forged", "\nforged")?;
    theirs.edit("compose.yml", "    image:", "    user: \"x\\nFORGED\\e[2K\"\n    image:")?;
    check(&b, &["diff", &theirs.manifest()], "FORGED", "\nFORGED")?;
    check(&b, &["apply", &theirs.manifest(), "--wait=7s"], "FORGED", "\nFORGED")?;

    let large = fleet
        .stack(&named("b-large"), &shell(QUIET, "    volumes: ['./large.bin:/large:ro']\n"))?;
    large.put("large.bin", vec![0; 16_383 << 10])?;
    check(&b, &["apply", &large.manifest()], "large.bin", "16777216")?;
    let file = large.directory().join("large.bin").display().to_string();
    check(&root, &["secret", "set", "large", "--from-file", &file], "524288", "524289")?;

    let data = "volumes: {data: {external: true, name: jaco_a-app_data}}\n";
    let user =
        fleet.stack(&named("c-app"), &(many(1, "    volumes: ['data:/data:ro']\n") + data))?;
    root.run(&["apply", &user.manifest(), "--wait=60s"])?;
    check(&a, &["delete", "a-app", "--volumes"], "now belongs to c-app", "to the trash")?;
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

pub(crate) fn a_full_data_disk_is_reported_and_no_container_can_fill_it(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.cluster_mut().prepare(&NodeOptions::default())?;
    let disks: Vec<String> =
        fleet.cluster().nodes().iter().map(|n| n.data_dir().display().to_string()).collect();
    let outcome = (|| {
        for disk in &disks {
            fs::create_dir_all(disk)?;
            run("mount", &["-t", "tmpfs", "-o", "size=24m,mode=700", "tmpfs", disk])?;
        }
        fleet.cluster_mut().start()?;
        fleet.cluster().form()?;
        fill_disks(fleet)
    })();
    for (node, disk) in fleet.cluster_mut().nodes_mut().iter_mut().zip(&disks) {
        drop(node.stop());
        drop(run("umount", &["-l", disk]));
    }
    outcome
}

fn fill(directory: &Path) {
    assert!(fs::write(directory.join("filler"), vec![1; 32 << 20]).is_err());
}

fn fill_disks(fleet: &mut Fleet) -> Outcome {
    let stack = fleet.stack(&named("shop"), &many(3, "    volumes: ['./app.conf:/app.conf']\n"))?;
    stack.put("app.conf", "conf")?;
    let leader = fleet.cluster().leader(&[0, 1, 2])?;
    let cli = fleet.cli(leader);
    let follower = fleet.cluster().node((leader + 1) % 3);
    cli.run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let flood = "busybox head -c 30000000 /dev/zero >>/etc/resolv.conf";
    cli.run(&["exec", "shop.app.1", "--", "sh", "-c", flood])?;
    assert!(!cli.run(&["node", "list"])?.stdout.contains("full"));

    fill(follower.data_dir());
    // Its log fails too, once its last page is used up.
    for count in 0..40 {
        cli.run(&["cluster", "set", "audit_retention", &(1_000 + count).to_string()])?;
    }
    until(Timeout::NORMAL, "the full disk in the list of nodes", || {
        let nodes = cli.run(&["node", "list"]).map_err(|e| e.to_string())?.stdout;
        nodes.contains("the disk of its data directory is full").then_some(()).ok_or(nodes)
    })?;
    assert!(cli.try_run(&["doctor", "--no-repair"])?.stdout.contains("FAILED node disk"));
    let count_there = || {
        Outcome::Ok(fleet.replicas(leader)?.iter().filter(|r| r.node == follower.name()).count())
    };
    let before = count_there()?;
    cli.run(&["scale", "shop/app=6", "--wait=60s"])?;
    assert_eq!(count_there()?, before);
    let own = follower.cli().run(&["cluster", "status"])?.stdout;
    assert!(own.contains("the disk of the data directory is full"), "{own}");

    // Without a second disk that can be written, no command is committed, but one may already be in the leader's log.
    let full = [follower.data_dir(), fleet.cluster().node((leader + 2) % 3).data_dir()];
    fill(full[1]);
    let set = |count: u32| cli.try_run(&["cluster", "set", "audit_retention", &count.to_string()]);
    let failed = (2_000..2_200)
        .map(set)
        .find(|output| !output.as_ref().is_ok_and(|output| output.code == 0));
    let refusal = failed.ok_or("every write has succeeded")??;
    assert!(refusal.stderr.contains("outcome: unknown"), "{refusal:?}");
    let direct = follower.cli().try_run(&["scale", "shop/app=1"])?;
    assert!(
        direct.error_code() == Some("disk_full") && !direct.stderr.contains("outcome"),
        "{direct:?}"
    );

    full.iter().try_for_each(|disk| fs::remove_file(disk.join("filler")))?;
    until(Timeout::NORMAL, "nodes that take replicas again", || {
        let nodes = cli.run(&["node", "list"]).map_err(|e| e.to_string())?.stdout;
        (!nodes.contains("full")).then_some(()).ok_or(nodes)
    })?;
    cli.run(&["scale", "shop/app=3", "--wait=60s"])?;
    Ok(())
}
