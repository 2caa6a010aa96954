//! Tests transfers of volumes with the example stack, with a hostile container, and with pauses that go wrong.

use std::{fs, io::Read as _, process::Stdio, time::Instant};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};

use super::{
    checks::{checks, run_in_order},
    journey::{copy_example, read_summary},
    project::{WAIT, render_script_service},
    testbed::{Testbed, assert_mentions},
};

/// Follows "Replace a working node" in `docs/guides/nodes.md`.
pub(crate) fn the_host_of_the_example_stack_is_replaced(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
    fleet.daemons()?;
    let init = fleet.cluster().init()?;
    let project = copy_example(fleet, "host", "orders")?;
    let testbed = Testbed::new(fleet, &init);
    let fleet = &*testbed.fleet;
    let cluster = testbed.fleet.cluster();
    project.apply_with(&fleet.cli(0).with_engine(&fleet.engine(0)), &["--build", "--wait=240s"])?;
    testbed.connect_database(&project)?.query("call fill_orders(10000)")?;
    project.run("redis", "redis-cli set kept yes")?;
    let summary = read_summary(&testbed.connect_database(&project)?)?;
    let began = Instant::now();

    cluster.join(1, 0)?;
    cluster.wait_members_ready(&[0, 1], Timeout::NORMAL)?;
    assert_mentions(
        &fleet.cli(1).try_run(&["node", "remove", "node1"])?,
        &["drain_blocked", "--move-data"],
    );
    let remove = |target| {
        fleet.cli(1).try_run(&["node", "remove", "node1", "--move-data", "--to", target, "--wait"])
    };
    assert_mentions(&remove("node7")?, &["unknown_node"]);
    let removed = remove("node2")?;
    assert_eq!(removed.code, 0, "{removed:?}");
    assert_mentions(&removed, &["Will move orders/pgdata", "Moved orders/redis.1:/data to node2"]);
    fleet.record(&format!("after {:.0?}", began.elapsed()), removed.stderr);

    let database = testbed.connect_database(&project)?;
    assert_eq!((project.locate("db")?.0, read_summary(&database)?), (1, summary));
    assert_eq!(project.run("redis", "redis-cli get kept")?, "yes");
    fleet.wait_active(1, "orders")?;
    database.check_integrity()
}

pub(crate) fn copies_stay_inside_their_volume_and_always_thaw(fleet: &mut Fleet) -> Outcome {
    run_in_order(
        &mut Testbed::form(fleet)?,
        checks![
            self::links_to_the_host_are_not_followed,
            self::a_pause_ends_if_the_engine_hangs_or_dies,
            self::a_pause_ends_at_its_limit_and_after_a_crash
        ],
    )
}

fn links_to_the_host_are_not_followed(testbed: &mut Testbed<'_>) -> Outcome {
    let host = testbed.fleet.scratch()?.join("host");
    let cli = &testbed.laptop;
    fs::create_dir(&host)?;
    fs::write(host.join("file"), "only on the host")?;
    let script = format!(
        "cd /data; while :; do rm -rf d; mkdir d; echo own >d/file; rm -r d; ln -s {} d; done",
        host.display()
    );
    let project = testbed.write_project(
        "links",
        &(render_script_service("app", &script, &["./data:/data"]) + "    stop_signal: SIGKILL\n"),
    )?;
    project.put("jaco.yaml", "deployment: links\nvolumes: {./data: {consistency: live}}")?;
    project.put("data/kept", "row")?;
    project.apply(&testbed.fleet.cli(0))?;
    let archive = project.path("data.tar").display().to_string();
    for target in ["node2", "node3", "node1"] {
        for _ in 0..4 {
            assert_mentions(
                &cli.run(&["volume", "export", "links/./data", "--output", &archive])?,
                &["not of one instant"],
            );
            assert!(!String::from_utf8_lossy(&fs::read(&archive)?).contains("only on the host"));
        }
        cli.run(&["volume", "move", "links/./data", "--to", target, WAIT])?;
        cli.run(&["volume", "import", "links/./data", "--input", &archive])?;
    }
    assert_eq!(
        (fs::read_to_string(host.join("file"))?.as_str(), fs::read_dir(&host)?.count()),
        ("only on the host", 1)
    );
    assert_eq!(project.read("app", "/data/kept")?, "row");
    assert_mentions(&cli.run(&["audit"])?, &["volume_move", "volume_import", "volume_download"]);
    Ok(cli.run(&["delete", "links", "--volumes", WAIT]).map(drop)?)
}

fn a_pause_ends_at_its_limit_and_after_a_crash(testbed: &mut Testbed<'_>) -> Outcome {
    let service = render_script_service("app", "exec sleep 1d", &["data:/data"]);
    let project = testbed
        .write_project("paused", &(service + "    stop_signal: SIGKILL\nvolumes: {data: {}}\n"))?;
    let configure = |options: &str| {
        let hooks = "before: busybox dd if=/dev/urandom of=/data/table bs=1M count=300, after: busybox rm /data/table";
        project.put(
            "jaco.yaml",
            format!("deployment: paused\nvolumes: {{data: {{{options}, {hooks}}}}}"),
        )?;
        project.apply(&testbed.laptop)
    };
    configure("max_pause: 10ms")?;
    let (host, container) = project.locate("app")?;
    assert_mentions(
        &testbed.laptop.try_run(&["volume", "export", "paused/data"])?,
        &["raise `max_pause`"],
    );
    assert_eq!(project.run("app", "ls /data")?, "");

    wait_for_pause(testbed, host, || configure("max_pause: 1m, copy: 1h").map(drop))?;
    testbed.fleet.cluster_mut().nodes_mut().iter_mut().try_for_each(|node| node.kill())?;
    assert!(project.list_running("app")?.is_empty(), "the container is frozen");
    // The daemon thaws it even without a quorum.
    testbed.fleet.cluster_mut().node_mut(host).spawn()?;
    project.assert_untouched("app", &container)?;
    Ok(until(Timeout::NORMAL, "the `after` hook", || {
        container
            .run(&["sh", "-c", "test ! -e /data/table"])
            .map(drop)
            .map_err(|error| error.to_string())
    })?)
}

fn a_pause_ends_if_the_engine_hangs_or_dies(testbed: &mut Testbed<'_>) -> Outcome {
    let script = "while true; do echo >/alive; sleep 0.1; done";
    let service = render_script_service("app", script, &["data:/data"]);
    let compose = service + "    stop_signal: SIGKILL\nvolumes: {data: {}}\n";
    // This makes the pause long enough to strike in it.
    let hook = "before: busybox dd if=/dev/urandom of=/data/table bs=1M count=300";

    for (name, dies) in [("hung", false), ("dead", true)] {
        let project = testbed.write_project(name, &compose)?;
        let configure = |copy: &str| {
            let options = format!("copy: {copy}, {hook}");
            project.put(
                "jaco.yaml",
                format!("deployment: {name}\nvolumes: {{data: {{{options}}}}}"),
            )?;
            project.apply(&testbed.laptop).map(drop)
        };
        configure("off")?;
        let (index, container) = project.locate("app")?;
        wait_for_pause(testbed, index, || configure("1h"))?;

        let host = testbed.fleet.cluster_mut().rig_mut().host_mut(index);
        if dies {
            host.kill_engine()?;
        } else {
            host.hang_engine(true);
        }
        container.run(&["busybox", "rm", "/alive"])?;
        let thawed = until(Timeout::NORMAL, "the container to run without its engine", || {
            container.run(&["cat", "/alive"]).map_err(|error| error.to_string())
        });
        host.hang_engine(false);
        testbed.fleet.cluster_mut().rig_mut().start_missing_engines()?;
        thawed?;

        // The engine must not keep it marked as paused.
        project.locate("app")?;
        testbed.laptop.run(&["delete", name, "--volumes", WAIT])?;
    }
    Ok(())
}

/// Runs something that leads to a copy, and returns as soon as a host has paused a container.
fn wait_for_pause(testbed: &Testbed<'_>, host: usize, cause: impl FnOnce() -> Outcome) -> Outcome {
    // Docker rounds a relative time down to seconds, which would include the previous pause.
    let since = format!("--since={:.6}", std::time::UNIX_EPOCH.elapsed()?.as_secs_f64());
    let mut events = testbed
        .fleet
        .engine(host)
        .command(&["events", &since, "--filter=event=pause"])
        .stdout(Stdio::piped())
        .spawn()?;

    let mut output = events.stdout.take().ok_or("no output")?;
    let paused = cause().and_then(|()| Ok(output.read_exact(&mut [0])?));
    events.kill().and(events.wait())?;
    paused
}
