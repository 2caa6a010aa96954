//! Tests two servers and a witness.

use std::time::Duration;

use jaco_client::Apply;
use jaco_engine::testing::{Cluster, cluster::host_name};
use jaco_model::model::{Availability, NodeStatus};
use jaco_sim::run::scratch;
use tokio::time::sleep;

const WITNESS: usize = 2;
/// Simulated time in which elections and removals end.
const SETTLE_TIME: Duration = Duration::from_secs(30);

async fn form(root: &std::path::Path, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(root, seed).with_members(2).await;
    cluster.add_host();
    cluster.start(WITNESS).await.unwrap();
    let token = cluster.client(0).issue_witness_token(None).await.unwrap();
    cluster.client(WITNESS).join(&token.peer, &token.token).await.unwrap();
    sleep(SETTLE_TIME).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_witness_keeps_the_quorum_but_neither_leads_nor_runs_anything() {
    for seed in 1..=4 {
        let directory = scratch();
        let mut cluster = form(directory.path(), seed).await;
        let compose = "services: {web: {image: nginx, deploy: {replicas: 3}}, \
                       agent: {image: agent, deploy: {mode: global}}}";
        let files =
            Apply { jaco: "deployment: shop".into(), compose: compose.into(), ..Apply::default() };
        cluster.client(0).apply(files).await.unwrap();

        for lost in [0, 1] {
            cluster.crash(lost).await;
            sleep(SETTLE_TIME).await;
            assert_eq!(cluster.leader(), Some(1 - lost), "seed {seed}");
            assert!(cluster.host(WITNESS).engine().containers().is_empty());
            cluster.start(lost).await.unwrap();
            sleep(SETTLE_TIME).await;
        }
        let nodes = cluster.client(0).nodes().await.unwrap();
        assert!(nodes.iter().all(|listed| listed.node.status == NodeStatus::Ready), "{nodes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_witness_becomes_neither_a_server_nor_the_last_node() {
    let directory = scratch();
    let cluster = form(directory.path(), 1).await;
    let client = cluster.client(0);
    let activated = client.set_availability(&host_name(WITNESS), Availability::Active, false).await;
    assert!(activated.unwrap_err().to_string().contains("is a witness"));

    client.remove_node(&host_name(1), false).await.unwrap();
    sleep(SETTLE_TIME).await;
    let refusal = client.remove_node(&host_name(0), true).await.unwrap_err();
    assert!(refusal.to_string().contains("is the last server"), "{refusal}");
}
