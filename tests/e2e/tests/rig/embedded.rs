//! Tests a program that embeds a node.

use std::{io, path::PathBuf, thread};

use jaco_client::Manifest;
use jaco_e2e::{Bench, Outcome};
use jaco_engine::{Node, NodeConfig, node::AcmeOptions};
use jaco_harness::{NetworkProbe, Timeout, until};
use jaco_runtime::DockerRuntime;
use tokio::{runtime::Runtime, sync::oneshot};

/// The first port is a route for every domain, the second one is forwarded.
const COMPOSE: &str = "
services:
  web:
    image: shop-app:1
    pull_policy: never
    command: [web]
    ports: ['80:8080', '8090:8080']
";

pub(crate) fn a_program_with_a_node_serves_ports_and_routes(bench: &mut Bench) -> Outcome {
    let directory = bench.scratch()?;
    let engine = DockerRuntime::lazy(&bench.engine().url())?
        .files_at(&bench.host().memory().join("embedded"))
        .writable_files_at(&directory.join("files"));
    let (stop, stopped) = oneshot::channel();
    let network = NetworkProbe::of_host(bench.host());
    let program = thread::spawn(move || {
        // All threads that this one starts are in the network of the host, too.
        network.enter(move || {
            let program = run_program(engine, directory.join("data"), stopped);
            Runtime::new()?.block_on(program).map_err(io::Error::other)
        })
    });
    let pages = ["http://127.0.0.1:80/healthz", "http://127.0.0.1:8090/healthz"].map(|url| {
        until(Timeout::LONG, url, || match program.is_finished() {
            true => Ok("the program has ended".to_owned()),
            false => bench.host().http_get(url).map_err(|error| error.to_string()),
        })
    });
    drop(stop);
    // If the program has failed, its error tells why there are no pages.
    program.join().unwrap()?;
    for page in pages {
        assert_eq!(page?, "ok\n");
    }
    Ok(())
}

/// Runs a deployment until the sender of `stopped` is dropped.
async fn run_program(
    engine: DockerRuntime,
    data: PathBuf,
    stopped: oneshot::Receiver<()>,
) -> Outcome {
    let config = NodeConfig::new(data).named("embedded".parse()?);
    let builder = Node::builder(config).runtime(engine).host_network().await?;
    // No test asks a real CA.
    let node =
        builder.acme(AcmeOptions { enabled: false, ..AcmeOptions::default() }).start().await?;
    node.init(&"admin".parse()?).await?;
    let jaco = node.client();
    jaco.deploy(&Manifest::from_text("deployment: shop", COMPOSE)).await?.wait().await?;
    let _ = stopped.await;
    jaco.deployment_named("shop").delete().await?.wait().await?;
    node.shutdown().await?;
    Ok(())
}
