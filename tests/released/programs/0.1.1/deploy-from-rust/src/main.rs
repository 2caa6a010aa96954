//! Deploys from a program: reads a manifest, shows the changes, applies it and waits.
//!
//! ```text
//! cargo run -p example-deploy-from-rust              # to a throw-away node in memory
//! cargo run -p example-deploy-from-rust -- stack/    # to the cluster that `jaco` uses
//! ```

use std::{env, error::Error, path::Path};

use jaco_client::{Client, Manifest};
use jaco_engine::{Node, NodeConfig};
use jaco_runtime::testing::FakeRuntime;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let hello = concat!(env!("CARGO_MANIFEST_DIR"), "/../stacks/hello");
    match arguments.as_slice() {
        [] => on_a_throw_away_node(Path::new(hello)).await,
        [stack] => deploy(&Client::from_env().await?, Path::new(stack)).await,
        _ => Err("usage: deploy-from-rust [<stack directory>]".into()),
    }
}

async fn on_a_throw_away_node(stack: &Path) -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let config = NodeConfig::new(directory.path().join("data")).named("throw-away".parse()?);
    let node = Node::builder(config).runtime(FakeRuntime::new()).start().await?;
    node.init(&"me".parse()?).await?;
    deploy(&node.client(), stack).await?;
    node.shutdown().await?;
    Ok(())
}

async fn deploy(client: &Client, stack: &Path) -> Result<(), Box<dyn Error>> {
    let manifest = Manifest::read(stack)?;
    for difference in client.diff(&manifest).await?.differences {
        println!("{:?}: {}", difference.change, difference.subject);
    }
    let applied = client.deploy(&manifest).await?;
    println!("{} is at revision {}", applied.deployment, applied.revision);

    // Its error has the reasons, and the last output of failed containers.
    applied.wait().await?;
    for service in client.deployment_named(&applied.deployment).status().await?.services {
        println!("{}: {} of {} run", service.name, service.running, service.desired);
    }
    Ok(())
}
