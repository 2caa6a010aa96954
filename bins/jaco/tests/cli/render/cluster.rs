//! Tests the output of the commands for the cluster and its tokens.

use jaco_client::testing::{FakeCluster, pb};
use jaco_model::model::{NodeStatus, PoolStatus, RaftRole};

use super::{hide_recovery_key, jaco, member};

#[tokio::test]
async fn a_cluster_from_init_to_members() {
    let fake = FakeCluster::default();
    fake.edit(|t| {
        t.cluster.node = "node-a".into();
        t.cluster.version = "0.1.0".into();
    });
    insta::assert_snapshot!("before_init", jaco(&fake, &["cluster", "status"]).await);
    let init = ["cluster", "init", "--no-systemd-enable"];
    insta::assert_snapshot!("init", hide_recovery_key(&jaco(&fake, &init).await));
    insta::assert_snapshot!("init_again", jaco(&fake, &init).await);
    fake.edit(|t| {
        t.cluster.cluster_id = "0f0e0d0c-0b0a-4009-8807-060504030201".parse().ok();
        t.cluster.leader = "node-a".parse().ok();
        t.cluster.term = 2;
        t.cluster.commit_index = 40;
        t.cluster.applied_index = 40;
        t.cluster.members = vec![
            member("node-a", RaftRole::Leader, NodeStatus::Ready),
            member("node-b", RaftRole::Voter, NodeStatus::Degraded),
        ];
        let pool = |pool: &str, used, quarantined, free| {
            Some(PoolStatus { pool: pool.to_owned(), used, quarantined, free })
        };
        t.cluster.address_pools.extend(pool("10.244.0.0/14:24", 12, 1, 1_011));
        t.cluster.service_pool = pool("10.242.0.0/16", 3, 0, 65_531);
        t.nodes = vec![pb::NodeSummary {
            node: Some(pb::Node {
                id: 1,
                name: "node-a".into(),
                condition: pb::NodeCondition::Ready.into(),
                availability: pb::Availability::Active.into(),
                mesh_address: Some("10.243.0.1".into()),
                labels: [("disk".to_owned(), "ssd".to_owned())].into(),
                facts: Some(pb::NodeFacts {
                    api_addr: "10.0.0.1:7000".into(),
                    raft_addr: "10.0.0.1:7001".into(),
                    version: "0.1.0".into(),
                    engine: Some("docker 27.1".into()),
                    platform: "linux/amd64".into(),
                    cpu_millis: 3500,
                    memory_bytes: 16 << 30,
                    mesh: None,
                }),
                ..Default::default()
            }),
            role: pb::RaftRole::Leader.into(),
            replicas: 3,
            heard_ms: Some(400),
            load: Some(pb::NodeLoad {
                cpu: 125,
                memory: 402,
                stalled: Some(7),
                replicas: Vec::new(),
                networks: None,
                served: None,
            }),
        }];
    });
    insta::assert_snapshot!("after_init", jaco(&fake, &["cluster", "status"]).await);
    insta::assert_snapshot!("nodes", jaco(&fake, &["node", "list"]).await);
    insta::assert_snapshot!("node", jaco(&fake, &["node", "inspect", "node-a"]).await);
    insta::assert_snapshot!("nodes_json", jaco(&fake, &["node", "list", "-o", "json"]).await);
}

#[tokio::test]
async fn tokens() {
    let fake = FakeCluster::default();
    let issue = ["token", "issue", "--name", "ci", "--role", "deployer", "--deployments", "shop-*"];
    insta::assert_snapshot!("issue", jaco(&fake, &issue).await);
    insta::assert_snapshot!("issue_again", jaco(&fake, &issue).await);
    insta::assert_snapshot!("tokens", jaco(&fake, &["token", "list"]).await);
    insta::assert_snapshot!("revoke", jaco(&fake, &["token", "revoke", "ci", "-o", "json"]).await);
    insta::assert_snapshot!("revoked", jaco(&fake, &["token", "list"]).await);
}
