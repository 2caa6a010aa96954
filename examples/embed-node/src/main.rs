//! Embeds a node in a program: starts, uses and stops it in one process.
//!
//! ```text
//! cargo run -p example-embed-node                          # an engine in memory
//! cargo run -p example-embed-node -- --docker shop-app:1   # this machine's Docker Engine, an image it has
//! ```

use std::{env, error::Error, io};

use jaco_engine::{
    LOG_FILTER, Node, NodeConfig,
    client::Manifest,
    runtime::{DockerRuntime, testing::FakeRuntime},
};

const JACO: &str = "deployment: hello\n";

fn compose(image: &str) -> String {
    format!(
        "services:\n  web:\n    image: {image}\n    command: [\"web\"]\n    deploy: \
         {{ replicas: 3 }}\n"
    )
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_env_filter(LOG_FILTER).with_writer(io::stderr).init();
    let directory = tempfile::tempdir()?;
    // Without other settings, a node chooses free ports on the loopback interface. `Builder::host_network` would also serve the
    // ports of applications.
    let config = NodeConfig::new(directory.path().join("data")).named("embedded".parse()?);
    let builder = Node::builder(config);
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (node, image) = match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => (builder.runtime(FakeRuntime::new()).start().await?, "hello:1"),
        ["--docker", image] => {
            (builder.runtime(DockerRuntime::connect().await?).start().await?, *image)
        }
        _ => return Err("usage: embed-node [--docker <image>]".into()),
    };

    node.init(&"me".parse()?).await?;
    let jaco = node.client();
    let applied = jaco.deploy(&Manifest::from_text(JACO, compose(image))).await?;
    println!("{} is at revision {}", applied.deployment, applied.revision);
    applied.wait().await?;

    let hello = jaco.deployment_named(&applied.deployment);
    let replicas = hello.replicas().await?;
    for replica in &replicas {
        println!("{} is {} on {}", replica.id, replica.state, replica.node);
    }
    assert_eq!(replicas.len(), 3);

    // No container stays in the engine.
    hello.delete_with_volumes().await?.wait().await?;
    node.shutdown().await?;
    Ok(())
}
