//! Tests whole nodes in this process, with a container engine in memory.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod admitting;
mod audited_upgrades;
mod backups;
mod certs;
mod checking_data;
mod cluster;
mod deploying;
mod images;
mod init;
mod interrupted;
mod members;
mod meshing;
mod metrics;
mod monitoring;
mod outdated_members;
mod ports;
mod proving;
mod pruning;
mod registries;
mod rejoining;
mod released;
mod released_0_1_1;
mod released_0_1_2;
mod released_0_1_3;
mod released_backup;
mod released_host;
mod remote;
mod restarting;
mod restoring;
mod route_options;
mod route_ports;
mod sandbox;
mod scheduled_backups;
mod simulated;
mod streams;
mod tags;
mod teams;
mod timed;
mod traefik_config;
mod upgrading;
mod volumes;

use std::{path::Path, sync::Arc, time::Duration};

use jaco_client::{Client, Error};
use jaco_engine::{Node, NodeConfig};
use jaco_model::error::ErrorCode;
use jaco_runtime::testing::FakeRuntime;
use jaco_test_machine::reserve_address;

/// Maximum time for anything that a test waits for.
const TEST_TIMEOUT: Duration = Duration::from_secs(40);

fn config(dir: &Path) -> NodeConfig {
    let mut config = NodeConfig::new(dir.join("data")).named("node-a".parse().unwrap());
    config.unix_socket = Some(dir.join("jaco.sock"));
    config
}

/// Returns the configuration of a node whose ports nobody else gets, even while it is stopped.
fn config_with_reserved_ports(data: &Path) -> NodeConfig {
    let mut config = NodeConfig::new(data);
    config.listen_addr = reserve_address();
    config.cluster_addr = reserve_address();
    config
}

async fn start(dir: &Path, runtime: &Arc<FakeRuntime>) -> Node {
    Node::builder(config(dir)).runtime(runtime.clone()).start().await.unwrap()
}

fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> ErrorCode {
    match result {
        Err(Error::Api(e)) => e.code,
        other => panic!("expected an error of the API, got {other:?}"),
    }
}

/// Repeats a call to the node until it returns a value.
async fn eventually<T, F>(client: &Client, what: &str, mut ask: impl FnMut(Client) -> F) -> T
where
    F: Future<Output = Option<T>>,
{
    let tries = async {
        loop {
            if let Some(answer) = ask(client.clone()).await {
                return answer;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    match tokio::time::timeout(TEST_TIMEOUT, tries).await {
        Ok(answer) => answer,
        Err(_) => {
            let status = client.status(&jaco_client::StatusQuery::default()).await;
            panic!("{what} did not happen; last status: {status:#?}");
        }
    }
}
