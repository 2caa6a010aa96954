//! Scales a service by the length of a queue, in the cluster that `jaco` uses.
//!
//! ```text
//! cargo run -p example-scale-by-queue -- \
//!     --deployment shop --service worker --queue 'redis-cli llen jobs' --max-replicas 5
//! ```
//!
//! `src/lib.rs` decides and scales. `tests/fake_cluster.rs` tests everything without a cluster.

use std::{error::Error, io, process::Stdio, time::Duration};

use clap::Parser;
use example_scale_by_queue::{Autoscaler, ReplicaLimits, adjust};
use jaco_client::{
    Client,
    model::{DeploymentName, ServiceName},
};
use tokio::{
    process::Command,
    signal,
    time::{Instant, sleep, timeout},
};

/// Time limit for the command that prints the length of the queue.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Scales a service by the length of a queue, until Ctrl-C
#[derive(Parser)]
struct Arguments {
    /// Deployment of the service
    #[arg(long, env)]
    deployment: DeploymentName,
    /// Service that works on the queue
    #[arg(long, env)]
    service: ServiceName,
    /// Shell command that prints the number of waiting jobs
    #[arg(long, env)]
    queue: String,
    /// Time between two checks
    #[arg(long, env, default_value = "15s")]
    interval: humantime::Duration,
    #[command(flatten)]
    limits: ReplicaLimits,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Arguments::parse();
    if arguments.limits.min_replicas > arguments.limits.max_replicas {
        return Err("--min-replicas must not be larger than --max-replicas".into());
    }
    tokio::select! {
        ended = run(arguments) => ended?,
        interrupted = signal::ctrl_c() => interrupted?,
    }
    Ok(())
}

/// Checks the queue at each interval. Ends only with an error that another attempt does not solve.
async fn run(arguments: Arguments) -> Result<(), Box<dyn Error>> {
    let Arguments { deployment, service, queue, interval, limits } = arguments;
    let deployment = Client::from_env().await?.deployment_named(deployment);
    let mut autoscaler = Autoscaler::new(limits, Instant::now());
    loop {
        match count_jobs(&queue).await {
            Ok(jobs) => match adjust(&deployment, service.as_str(), &mut autoscaler, jobs).await {
                // The connection is lost, or the cluster has no leader. The next check may succeed.
                Err(error) if error.is_transient() => eprintln!("{error}"),
                adjusted => adjusted?,
            },
            Err(error) => eprintln!("cannot read the length of the queue: {error}"),
        }
        sleep(*interval).await;
    }
}

/// Returns the number that the command prints. Replace this function if there is a Rust client for your queue.
async fn count_jobs(command: &str) -> io::Result<u64> {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdout(Stdio::piped()).kill_on_drop(true);
    let output = timeout(QUEUE_TIMEOUT, shell.spawn()?.wait_with_output()).await??;
    let (text, status) = (String::from_utf8_lossy(&output.stdout), output.status);
    match text.trim().parse() {
        Ok(jobs) if status.success() => Ok(jobs),
        _ => Err(io::Error::other(format!("`{command}` printed {text:?} and ended with {status}"))),
    }
}
