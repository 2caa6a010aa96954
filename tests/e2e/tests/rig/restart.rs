//! Tests that containers keep running when the daemon or the engine restarts.

use std::{collections::BTreeSet, fs, path::Path, process::Command, time::Duration};

use jaco_e2e::{Bench, Outcome, observe};
use jaco_harness::{Binaries, NodeOptions, Run as _, Timeout, until};

use crate::stacks::{QUIET, named, shell};

type StartTimes = BTreeSet<(String, String)>;

/// Returns the running containers with their start times.
pub(crate) fn start_times(bench: &Bench) -> Outcome<StartTimes> {
    let all = bench.engine().containers(None)?;
    Ok(all.into_iter().map(|c| (c.id, c.started_at)).collect())
}

pub(crate) fn restarts_and_upgrades_leave_containers_alone(bench: &mut Bench) -> Outcome {
    let present = bench.prepare(&NodeOptions::default())?.binaries_mut().clone();
    // Allows to test an upgrade from an earlier version.
    let mut earlier = present.clone();
    if let Some(jacod) = std::env::var_os("JACO_EARLIER_JACOD") {
        earlier.jacod = jacod.into();
    }
    if let Some(jaco) = std::env::var_os("JACO_EARLIER_JACO") {
        earlier.jaco = jaco.into();
    }
    bench.node_mut().binaries_mut().clone_from(&earlier);
    bench.form()?;
    let shop = bench.example("shop")?;
    bench.cli().run(&["apply", &shop.manifest(), "--wait=90s"])?;
    let unnamed = shell(QUIET, "    volumes: [/data]\n").replace("app:", "data:");
    let data = bench.stack(&named("data"), &unnamed)?;
    bench.cli().run(&["apply", &data.manifest(), "--wait=90s"])?;
    let mark = |bench: &Bench, script: &str| -> Outcome<String> {
        let id = bench.container("data")?.id;
        Ok(bench.engine().docker(&["exec", &id, "sh", "-c", script])?)
    };
    mark(bench, "echo kept >/data/mark")?;
    let before = start_times(bench)?;
    assert_eq!(before.len(), 7);

    let took = bench.node_mut().stop()?;
    bench.record("clean stop", format!("{took:.1?}"));
    assert_eq!(start_times(bench)?, before, "stopping the daemon stops nothing else");
    bench.node_mut().start()?;
    settle(bench, &before)?;

    bench.node_mut().kill()?;
    bench.node_mut().start()?;
    settle(bench, &before)?;

    // A single node may skip releases.
    let config = bench.node().config();
    Command::new(&present.jacod).arg("--check-data").arg("--config").arg(config).text()?;

    // Simulates an upgrade: starts another file with the same data.
    bench.node_mut().stop()?;
    let new = bench.scratch()?.join("jacod-new");
    fs::copy(&present.jacod, &new)?;
    let node = bench.node_mut();
    *node.binaries_mut() = Binaries { jacod: new, ..present };
    node.start()?;
    wait_for_history(bench)?;
    settle(bench, &before)?;
    // The command line can be of an earlier version, too.
    bench.node_mut().binaries_mut().jaco = earlier.jaco;
    bench.cli().run(&["restart", "data", "--wait=60s"])?;
    assert_eq!(mark(bench, "cat /data/mark")?, "kept", "volumes of before are taken over");
    let status = bench.cli().json(&["get", "deployments"])?;
    assert_eq!(status[0]["revision"], 1, "{status}");
    bench.cli().run(&["apply", &data.manifest(), "--wait=60s"])?;
    Ok(())
}

/// Waits until the mark of the volume of `data` has its third line, the history of the data.
fn wait_for_history(bench: &Bench) -> Outcome {
    let id = bench.container("data")?.id;
    let template = "{{range .Mounts}}{{if .Name}}{{.Source}}{{end}}{{end}}";
    let source = bench.engine().docker(&["inspect", "-f", template, &id])?;
    let file = Path::new(source.trim()).with_file_name("jaco-lineage");
    until(Timeout::NORMAL, "the history of the volume", || {
        let mark = fs::read_to_string(&file).map_err(|error| error.to_string())?;
        if mark.lines().count() == 3 { Ok(()) } else { Err(mark) }
    })?;
    Ok(())
}

/// Waits until the deployment is active, and checks for some time that its containers stay the same.
fn settle(bench: &Bench, before: &StartTimes) -> Outcome {
    bench.wait_active("shop")?;
    observe(Duration::from_secs(5), || {
        let now = start_times(bench)?;
        if now == *before { Ok(()) } else { Err(format!("{before:?}\nbecame\n{now:?}").into()) }
    })?;
    let replicas = bench.cli().json(&["get", "replicas"])?;
    let generations = replicas.as_array().into_iter().flatten().map(|r| r["generation"].as_u64());
    assert!(generations.into_iter().all(|g| g == Some(1)), "{replicas}");
    Ok(())
}

pub(crate) fn an_engine_that_comes_back_is_used_again(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let shop = bench.example("shop")?;
    bench.cli().run(&["apply", &shop.manifest(), "--wait=90s"])?;

    for kill in [false, true] {
        if kill {
            bench.host_mut().kill_engine()?;
        } else {
            bench.host_mut().stop_engine()?;
        }
        let node = bench.node();
        node.wait_for(Timeout::NORMAL, "the node to be degraded", &["cluster", "status"], |s| {
            s["members"][0]["status"] == "degraded"
        })?;
        let list = bench.cli().json(&["get", "deployments"])?;
        assert_eq!(list[0]["name"], "shop", "the daemon answers without its engine: {list}");

        bench.host_mut().start_engine()?;
        bench.host().wait_for_engine()?;
        bench.node().wait_for(Timeout::LONG, "ready again", &["cluster", "status"], |s| {
            s["members"][0]["status"] == "ready"
        })?;
        bench.wait_active("shop")?;
        let engine = bench.engine();
        until(Timeout::NORMAL, "one container per replica", || {
            let all = engine.containers(None).map_err(|error| error.to_string())?;
            let running = all.iter().filter(|c| c.status == "running").count();
            if (all.len(), running) == (6, 6) { Ok(()) } else { Err(format!("{all:?}")) }
        })?;
    }
    Ok(())
}
