//! Measures the start of ten replicas whose image is already on the node.

use std::time::{Duration, Instant};

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{Timeout, until};

use crate::stacks::{FOREVER, named, shell};

const MAX_START_TIME: Duration = Duration::from_secs(5);

pub(crate) fn ten_replicas_run_soon(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let check = "    healthcheck:\n      test: [\"CMD\", \"test\", \"-d\", \"/tmp\"]\n      \
                 interval: 1s\n    deploy:\n      replicas: 10\n";
    let stack = bench.stack(&named("fleet"), &shell(FOREVER, check))?;
    let started = Instant::now();
    bench.cli().run(&["apply", &stack.manifest()])?;
    let committed = started.elapsed();
    let engine = bench.engine();
    until(Timeout::LONG, "ten containers to run", || {
        let list = engine.containers(Some("jaco.service=app")).map_err(|e| e.to_string())?;
        let running = list.iter().filter(|c| c.status == "running").count();
        if running == 10 { Ok(()) } else { Err(format!("{running} run")) }
    })?;
    let up = started.elapsed();
    bench.cli().run(&["wait", "fleet", "--for", "running", "--timeout", "60s"])?;
    let took = started.elapsed();
    let own = engine_alone(bench)?;
    bench.record("apply 10 replicas: committed", format!("{committed:.2?}"));
    bench.record("apply 10 replicas: containers up", format!("{up:.2?}"));
    bench.record("apply 10 replicas: healthy (check every 1 s)", format!("{took:.2?}"));
    bench.record("the engine alone, 10 at once", format!("{own:.2?}"));
    // If the engine alone is slow, JACO gets more time.
    let limit = MAX_START_TIME.max(own + MAX_START_TIME / 2);
    assert!(took <= limit, "{took:?} is more than {limit:?}");
    Ok(())
}

/// Measures how long the engine needs to create and start ten such containers in parallel.
fn engine_alone(bench: &Bench) -> Outcome<Duration> {
    let engine = bench.engine();
    engine.docker(&["network", "create", "alone"])?;
    let started = Instant::now();
    let script = FOREVER.replace("$$", "$");
    let runs: Vec<_> = (0..10)
        .map(|n| {
            let engine = engine.clone();
            let script = script.clone();
            std::thread::spawn(move || {
                let name = format!("alone-{n}");
                let run = ["run", "-d", "--network", "alone", "--name", &name, "busybox:rig"];
                engine.docker(&[&run[..], &["sh", "-c", &script]].concat()).map(drop)
            })
        })
        .collect();
    for run in runs {
        run.join().map_err(|_| "a thread panicked")??;
    }
    Ok(started.elapsed())
}
