//! Measures the status of a hundred deployments with a thousand replicas, on a real node with an in-memory engine: for
//! programs and with `jaco`. It is one test, because to start them takes most of the time.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::{
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use jaco_client::{Apply, Client, StatusQuery};
use jaco_engine::{Node, NodeConfig};
use jaco_runtime::testing::FakeRuntime;
use jaco_test_machine::Stopwatch;
use tokio::{io::AsyncReadExt as _, process::Command};

const DEPLOYMENTS: usize = 100;
const REPLICAS: usize = 10;
/// Maximum time for the status that a program gets.
const MAX_STATUS_TIME: Duration = Duration::from_millis(200);
/// Maximum time for a command, including the start of the program and the output of all rows.
const MAX_COMMAND_TIME: Duration = Duration::from_millis(200);
/// Unnecessary writes occur in the seconds after a change. Waiting for all periodic checks, which are up to 30 s apart, would
/// take too long.
const REST_TIME: Duration = Duration::from_secs(3);

fn application(n: usize) -> Apply {
    Apply {
        jaco: format!("deployment: app-{n}\n"),
        compose: format!(
            "services:\n  web:\n    image: app:1\n    deploy: {{ replicas: {REPLICAS} }}\n"
        ),
        jaco_name: "jaco.yaml".to_owned(),
        compose_name: "compose.yml".to_owned(),
        ..Apply::default()
    }
}

async fn all_run(client: &Client) {
    let began = Instant::now();
    loop {
        let view = client.status(&StatusQuery::default()).await.unwrap();
        let running = view.replicas().filter(|r| r.state.as_str() == "running").count();
        if running == DEPLOYMENTS * REPLICAS {
            return;
        }
        assert!(began.elapsed() < Duration::from_secs(120), "{running} run");
        // In a debug build, each answer takes some of the processor time that the replicas need to start.
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// Checks how long the status takes for a program.
async fn measure_status(client: &Client) {
    let mut times = Vec::new();
    for _ in 0..10 {
        let began = Stopwatch::start_for_process();
        let view = client.status(&StatusQuery::default()).await.unwrap();
        times.push(began.elapsed());
        let counts = (view.deployments().count(), view.replicas().count());
        assert_eq!(counts, (DEPLOYMENTS, DEPLOYMENTS * REPLICAS));
    }
    times.sort();
    println!("status: {times:.0?}");
    assert!(times[5] <= MAX_STATUS_TIME, "{times:?}");
}

/// Runs `jaco` and returns its output and how long it took.
async fn jaco(socket: &Path, arguments: &[&str]) -> (String, Duration) {
    let mut stopwatch = Stopwatch::start_for_process();
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    command.arg("--socket").arg(socket).args(arguments).env("NO_COLOR", "1");
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    stopwatch.watch_child(child.id().unwrap());

    // The output is closed when the program ends.
    let mut shown = String::new();
    child.stdout.take().unwrap().read_to_string(&mut shown).await.unwrap();
    let took = stopwatch.elapsed();

    assert!(child.wait().await.unwrap().success(), "{shown}");
    (shown, took)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_replicas_are_shown_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("jaco.sock");
    let mut config = NodeConfig::new(directory.path().join("data")).named("here".parse().unwrap());
    config.unix_socket = Some(socket.clone());
    let node = Node::builder(config).runtime(FakeRuntime::new()).start().await.unwrap();
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = node.client();
    for n in 0..DEPLOYMENTS {
        client.apply(application(n)).await.unwrap();
    }
    all_run(&client).await;
    measure_status(&client).await;
    let index = node.status().await.unwrap().applied_index;
    let at_rest = Instant::now();
    for arguments in [&["status"][..], &["get", "replicas"]] {
        let mut times = Vec::new();
        for _ in 0..9 {
            let (shown, took) = jaco(&socket, arguments).await;
            assert_eq!(shown.lines().filter(|l| l.contains("RUNNING")).count(), 1_000, "{shown}");
            times.push(took);
        }
        times.sort();
        println!("jaco {}: {times:.0?}", arguments.join(" "));
        assert!(times[4] <= MAX_COMMAND_TIME, "{arguments:?}: {times:?}");
    }
    tokio::time::sleep_until((at_rest + REST_TIME).into()).await;
    let after = node.status().await.unwrap().applied_index;
    assert_eq!(after, index, "a thousand replicas at rest write nothing");
    node.shutdown().await.unwrap();
}
