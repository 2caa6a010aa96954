//! Tests streams in a cluster of whole nodes, with mutual TLS between them and container engines in memory.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use jaco_client::{Goal, LogQuery};
use jaco_model::model::ExecCommand;

use super::{
    super::{
        cluster::{TestNode, cluster},
        deploying::{reach, stack},
        eventually,
    },
    *,
};

/// Starts a cluster of three nodes with a replica of `shop/web` on each.
async fn start_cluster() -> Vec<TestNode> {
    let hosts = cluster(&["a", "b", "c"]).await;
    let client = hosts[0].client();
    client.apply(stack("hello", 3)).await.unwrap();
    reach(&client, Goal::Running, Some(1)).await;
    for host in &hosts {
        eventually(&host.client(), "every node to know the replicas", |c| async move {
            let view = c.status(&jaco_client::StatusQuery::default()).await.ok()?;
            let running = view.replicas().filter(|r| r.state == ReplicaState::Running).count();
            (running == 4).then_some(())
        })
        .await;
    }
    hosts
}

/// Returns the replica and the container of `shop/web` on a node.
async fn web_on(host: &TestNode) -> (ReplicaId, String) {
    let view = host.client().status(&jaco_client::StatusQuery::default()).await.unwrap();
    let here = view.replicas().find(|r| r.node == *host.node.name() && r.id.service == "web");
    let here = here.unwrap_or_else(|| panic!("{view:#?}"));
    (here.id.clone(), here.container.clone().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reaches_every_replica_over_tls() {
    let hosts = start_cluster().await;
    for asked in &hosts {
        for (n, host) in hosts.iter().enumerate() {
            let (replica, container) = web_on(host).await;
            let target = ReplicaTarget::Replica(replica.clone());
            let command = ExecCommand {
                command: ["sh", "-c", "cat > /tmp/typed; exit 5"].map(str::to_owned).to_vec(),
                stdin: true,
                ..ExecCommand::default()
            };
            let exec = asked.client().exec(&target, &command).await.unwrap();
            assert_eq!(exec.place.node, *host.node.name());
            let text = Bytes::from(format!("from {} to {n}", asked.node.name()));
            exec.input.write(text.clone()).await.unwrap();
            exec.input.end().await.unwrap();
            assert_eq!(collect_output(exec.output).await.1.unwrap(), 5);
            assert_eq!(host.runtime.file(&container, "/tmp/typed").unwrap(), text);
            let tar = asked.client().copy_out(&replica, "/tmp/typed").await.unwrap();
            let tar: Vec<Bytes> = tar.try_collect().await.unwrap();
            assert!(tar.concat().windows(text.len()).any(|part| part == text));
        }
        let top = asked.client().top(Duration::from_millis(200)).await.unwrap();
        assert_eq!(top.nodes.iter().filter(|n| n.usage.is_some()).count(), 3, "{top:?}");
        assert_eq!(top.replicas.iter().filter(|r| r.usage.is_some()).count(), 4, "{top:?}");
    }
    for host in hosts {
        host.node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logs_outlive_a_node_that_ends() {
    let mut hosts = start_cluster().await;
    let query = LogQuery {
        deployment: Some("shop".parse().unwrap()),
        service: Some("web".parse().unwrap()),
        follow: true,
        ..LogQuery::default()
    };
    let mut batches = hosts[0].client().logs(&query).await.unwrap();
    for host in &hosts {
        let (replica, container) = web_on(host).await;
        host.runtime.write_line(&container, &format!("from {}", host.node.name()));
        let read = async {
            loop {
                let batch = batches.next().await.unwrap().unwrap();
                if batch.lines.iter().any(|l| l.replica == replica && l.node == *host.node.name()) {
                    return;
                }
            }
        };
        with_timeout("the line", read).await;
    }
    let gone = hosts.pop().unwrap();
    let name = gone.node.name().clone();
    gone.node.shutdown().await.unwrap();
    let read_gap = async {
        loop {
            let batch = batches.next().await.unwrap().unwrap();
            if let Some(gap) = batch.gaps.first() {
                return gap.node.clone();
            }
        }
    };
    assert_eq!(with_timeout("the gap", read_gap).await, name);
    let (_, container) = web_on(&hosts[1]).await;
    hosts[1].runtime.write_line(&container, "still here");
    let read = async {
        loop {
            let batch = batches.next().await.unwrap().unwrap();
            if batch.lines.iter().any(|l| l.text == "still here") {
                return;
            }
        }
    };
    with_timeout("a line after the gap", read).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_that_stall_never_hold_up_the_log() {
    let hosts = start_cluster().await;
    let leader = hosts[0].client().cluster_status().await.unwrap().leader.unwrap();
    let (leads, follows): (Vec<_>, Vec<_>) = hosts.iter().partition(|h| *h.node.name() == leader);
    let leader = leads[0];
    let follower = follows[0];
    let (replica, container) = web_on(leader).await;
    leader.runtime.put_file(&container, "/srv/large", &vec![7; 4 << 20]);
    // Each stream has more data than any flow-control window, goes from the leader through a follower, and is
    // not read.
    let mut stalled = Vec::new();
    for _ in 0..40 {
        let client = follower.client();
        let mut tar = client.copy_out(&replica, "/srv/large").await.unwrap();
        with_timeout("the first piece", tar.next()).await.unwrap().unwrap();
        stalled.push(tar);
    }
    for n in 5..10 {
        let client = follower.client();
        let written = async { client.set_setting("revision_retention", &n.to_string()).await };
        with_timeout("a write through the same node", written).await.unwrap();
    }
    assert_eq!(stalled.len(), 40);
}
