//! Tests a program that uses `jaco-client` without a cluster.
//!
//! [`FakeCluster`] serves the whole API in memory. Tests can read and change its state, and list the calls that it received.

use std::{error::Error, num::NonZeroU64, process::Stdio, time::Duration};

use example_scale_by_queue::{Autoscaler, ReplicaLimits, SHRINK_DELAY, adjust};
use jaco_client::{
    ApiError, Apply, ErrorCode,
    model::{DeploymentState, RolloutPhase, RolloutStatus},
    testing::FakeCluster,
};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    time::{Instant, advance, timeout},
};

type TestResult = Result<(), Box<dyn Error>>;

/// One replica for each job.
const LIMITS: ReplicaLimits =
    ReplicaLimits { jobs_per_replica: NonZeroU64::MIN, min_replicas: 1, max_replicas: 10 };
/// Time limit for everything that a test waits for.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a cluster with the deployment `shop`, whose service `worker` has one replica.
async fn start_cluster() -> Result<FakeCluster, jaco_client::Error> {
    let fake = FakeCluster::default();
    let jaco = "deployment: shop".to_owned();
    let compose = "services: { worker: { image: worker } }".to_owned();
    fake.client().apply(Apply { jaco, compose, ..Apply::default() }).await?;
    Ok(fake)
}

fn count_replicas(fake: &FakeCluster) -> u32 {
    fake.read(|tables| tables.deployments["shop"].services[0].desired)
}

// The clock is paused, so the test does not have to wait.
#[tokio::test(start_paused = true)]
async fn a_service_follows_its_queue() -> TestResult {
    let fake = start_cluster().await?;
    let shop = fake.client().deployment_named("shop");
    let mut autoscaler = Autoscaler::new(LIMITS, Instant::now());

    adjust(&shop, "worker", &mut autoscaler, 5).await?;
    assert_eq!(count_replicas(&fake), 5);
    adjust(&shop, "worker", &mut autoscaler, 0).await?;
    assert_eq!(count_replicas(&fake), 5, "more jobs may come soon");
    advance(SHRINK_DELAY).await;
    adjust(&shop, "worker", &mut autoscaler, 0).await?;
    assert_eq!(count_replicas(&fake), 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_election_only_delays_a_change() -> TestResult {
    let fake = start_cluster().await?;
    let shop = fake.client().deployment_named("shop");
    fake.refuse(ApiError::new(ErrorCode::NoLeader, "the cluster elects a leader"));
    adjust(&shop, "worker", &mut Autoscaler::new(LIMITS, Instant::now()), 5).await?;
    assert_eq!(count_replicas(&fake), 5);
    Ok(())
}

#[tokio::test]
async fn a_change_waits_for_the_end_of_a_rollout() -> TestResult {
    let fake = start_cluster().await?;
    let shop = fake.client().deployment_named("shop");
    for (phase, replicas) in [(RolloutPhase::Rolling, 1), (RolloutPhase::Completed, 5)] {
        fake.edit(|tables| {
            for deployment in tables.deployments.values_mut() {
                // A deployment also has this state while one of its jobs runs.
                deployment.state = DeploymentState::Updating;
                let phase = phase.clone();
                deployment.rollout = Some(RolloutStatus { from: 1, to: 2, phase, reason: None });
            }
        });
        adjust(&shop, "worker", &mut Autoscaler::new(LIMITS, Instant::now()), 5).await?;
        assert_eq!(count_replicas(&fake), replicas);
    }
    Ok(())
}

/// Runs the program itself. This also works for programs in other languages.
#[tokio::test]
async fn the_program_waits_for_the_daemon_and_ends_at_ctrl_c() -> TestResult {
    let fake = start_cluster().await?;
    let directory = tempfile::tempdir()?;
    let socket = directory.path().join("jaco.sock");
    let mut program = Command::new(env!("CARGO_BIN_EXE_example-scale-by-queue"))
        .args(["--deployment", "shop", "--service", "worker", "--queue", "echo 5"])
        .args(["--jobs-per-replica", "1", "--interval", "100ms"])
        // No variable may lead it to a real cluster.
        .env_clear()
        .env("JACO_SOCKET", &socket)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut messages = BufReader::new(program.stderr.take().ok_or("no pipe")?).lines();

    let first = timeout(TIMEOUT, messages.next_line()).await??.unwrap_or_default();
    assert!(first.contains("cannot connect"), "{first}");
    fake.serve_unix(&socket)?;
    while count_replicas(&fake) != 5 {
        timeout(TIMEOUT, messages.next_line()).await??.ok_or("the program has ended")?;
    }

    let id = program.id().ok_or("the program has ended")?;
    Command::new("sh").args(["-c", &format!("kill -INT {id}")]).status().await?;
    let status = timeout(TIMEOUT, program.wait()).await??;
    assert!(status.success(), "{status}");
    Ok(())
}
