//! Runs a node with Raft, TLS and the ingress, but with a container engine in memory. It has no
//! container networks, and so no mesh, firewall or DNS server.

use std::{env, error::Error, net::IpAddr, path::Path};

use jaco_engine::node::{IngressOptions, Node, NodeConfig};
use jaco_runtime::testing::FakeRuntime;

/// The daemon uses the same allocator.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [_, name, address, directory] = &Vec::from_iter(env::args())[..] else {
        return Err("usage: fake-node <name> <address> <directory>".into());
    };
    let address: IpAddr = address.parse()?;
    let directory = Path::new(directory);
    tracing_subscriber::fmt().with_env_filter("info,openraft=off").init();

    let mut config = NodeConfig::new(directory.join("data")).named(name.parse()?);
    config.listen_addr = (address, 7000).into();
    config.cluster_addr = (address, 7001).into();
    config.unix_socket = Some(directory.join("socket"));
    let http = Some((address, 80).into());

    let builder = Node::builder(config)
        .runtime(FakeRuntime::new())
        // All nodes share one machine, whose load must not make them move replicas.
        .unmeasured()
        .ingress(IngressOptions { http, https: None, limits: Default::default() });
    builder.start().await?.stopped().await;
    Err("the node has stopped".into())
}
