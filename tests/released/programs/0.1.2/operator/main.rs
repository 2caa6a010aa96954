//! Operates a cluster of two embedded nodes with the calls and types that 0.1.2 has added, and checks their results.
//!
//! It was written against the API of 0.1.2.

mod monitoring;
mod routes;
mod shapes;
mod volumes;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_client::{Client, Manifest, NodeGoal, WaitResult};
use jaco_engine::{Node, NodeConfig, RecoveryKey, runtime::testing::FakeRuntime};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Time limit for a node to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

const JACO: &str = "
deployment: shop
routes:
  - domain: shop.test
    service: web
    port: 80
    tls: 'off'
    headers: {request: {remove: [X-Debug]}}
    auth: {service: sso, port: 9091, path: /verify, copy_headers: [Remote-User], except: [/health]}
volumes:
  data:
    consistency: stop
    backup: {keep: {last: 3}}
";
const COMPOSE: &str = "
services:
  db: {image: 'db:1', volumes: ['data:/data']}
  sso: {image: 'sso:1'}
  web: {image: 'web:1', ports: ['127.0.0.1:18080:80']}
volumes: {data: {}}
";

/// An embedded node, and the directory in which its engine keeps volumes.
struct Host {
    node: Node,
    volumes: PathBuf,
}

#[tokio::main]
async fn main() -> Outcome {
    let directory = tempfile::tempdir()?;
    let hosts =
        [start_host(directory.path(), "a").await?, start_host(directory.path(), "b").await?];
    let client = form_cluster(&hosts).await?;
    client.deploy(&Manifest::from_text(JACO, COMPOSE)).await?.wait().await?;

    routes::check(&client).await?;
    volumes::check(&client, &hosts).await?;
    monitoring::check(&client).await?;

    for host in hosts {
        host.node.shutdown().await?;
    }
    println!("all results are as in 0.1.2");
    Ok(())
}

async fn start_host(directory: &Path, name: &str) -> Outcome<Host> {
    let directory = directory.join(name);
    let volumes = directory.join("volumes");
    let runtime = FakeRuntime::new();
    runtime.keep_volumes_in(&volumes);

    let mut config = NodeConfig::new(directory.join("data")).named(name.parse()?);
    config.log_archive_bytes = 1 << 20;
    let node = Node::builder(config).runtime(runtime).start().await?;
    Ok(Host { node, volumes })
}

async fn form_cluster([first, second]: &[Host; 2]) -> Outcome<Client> {
    let created = first.node.init(&"ann".parse()?).await?;
    let client = first.node.client();
    let issued = client.issue_join_token(None).await?;
    second.node.client().join(&issued.peer, &issued.token).await?;

    for node in [&first.node, &second.node] {
        let ready =
            client.wait_for_node(node.name(), NodeGoal::Ready, READY_TIMEOUT, |_| ()).await?;
        assert!(matches!(ready, WaitResult::Reached), "{ready:?}");
    }

    // Each node must know the key before it writes a backup.
    let recipient = RecoveryKey::generate().recipient().to_string();
    for node in [&first.node, &second.node] {
        node.client().set_setting("recovery_key", &recipient).await?;
    }

    // A web application of the embedding program calls the node on behalf of a visitor.
    let visitor =
        first.node.web_access().connect(&created.token, ([127, 0, 0, 1], 50_000).into())?;
    assert_eq!(visitor.identify().await?.identity.as_str(), "ann");
    Ok(client)
}
