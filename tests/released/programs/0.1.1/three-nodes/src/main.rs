//! Runs a cluster of three nodes in one process, for example to test a program that deploys to clusters.
//!
//! The nodes talk over TLS on the loopback interface, as they would between hosts. Each has its own container engine in memory.

use std::{error::Error, path::Path, time::Duration};

use jaco_engine::{
    Node, NodeConfig,
    client::{Apply, Client, Goal, NodeGoal, StatusQuery, Wait, WaitResult},
    runtime::testing::FakeRuntime,
};

const JACO: &str = "deployment: hello\n";
const COMPOSE: &str = "
services:
  web:
    image: hello:1
    command: [\"web\"]
    deploy: { replicas: 3 }
";
/// Time limit for everything that the program waits for.
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let nodes = start_cluster(directory.path(), &["a", "b", "c"]).await?;
    // Every node serves the whole cluster.
    let jaco = nodes[0].client();
    deploy(&jaco).await?;
    println!("three replicas run:");
    print_replicas(&jaco).await?;

    // The replica starts on another node before the node is removed.
    let leaving = nodes[2].name();
    jaco.remove_node(leaving, false).await?;
    expect_reached(jaco.wait_for_node(leaving, NodeGoal::Gone, TIMEOUT, |_| ()).await?)?;
    println!("without node {leaving}:");
    print_replicas(&jaco).await?;
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

/// Starts nodes with these names. The first one creates the cluster, and the others join it.
async fn start_cluster(directory: &Path, names: &[&str]) -> Result<Vec<Node>, Box<dyn Error>> {
    let mut nodes: Vec<Node> = Vec::new();
    for name in names {
        let config = NodeConfig::new(directory.join(name)).named(name.parse()?);
        let node = Node::builder(config).runtime(FakeRuntime::new()).start().await?;
        match nodes.first() {
            None => drop(node.init(&"me".parse()?).await?),
            Some(first) => {
                // The token admits one node.
                let issued = first.client().issue_join_token(None).await?;
                node.client().join(&issued.peer, &issued.token).await?;
            }
        }
        let jaco = node.client();
        expect_reached(jaco.wait_for_node(node.name(), NodeGoal::Ready, TIMEOUT, |_| ()).await?)?;
        nodes.push(node);
    }
    Ok(nodes)
}

async fn deploy(jaco: &Client) -> Result<(), Box<dyn Error>> {
    let applied = jaco
        .apply(Apply {
            jaco: JACO.to_owned(),
            compose: COMPOSE.to_owned(),
            jaco_name: "jaco.yaml".to_owned(),
            compose_name: "compose.yml".to_owned(),
            ..Apply::default()
        })
        .await?;
    let running = Wait {
        deployment: applied.deployment,
        service: None,
        goal: Goal::Running,
        revision: Some(applied.revision),
        timeout: TIMEOUT,
    };
    expect_reached(jaco.wait(&running, |_| ()).await?)
}

async fn print_replicas(jaco: &Client) -> Result<(), Box<dyn Error>> {
    for replica in jaco.status(&StatusQuery::default()).await?.replicas() {
        println!("  {} is {} on {}", replica.id, replica.state, replica.node);
    }
    Ok(())
}

fn expect_reached(result: WaitResult) -> Result<(), Box<dyn Error>> {
    match result {
        WaitResult::Reached => Ok(()),
        WaitResult::Failed(reasons) | WaitResult::TimedOut(reasons) => {
            Err(reasons.join("\n").into())
        }
    }
}
