//! Tests the members of a cluster over months: hosts that were off, moved, were copied, or lost the others.

use std::net::{IpAddr, SocketAddr};

use futures::TryStreamExt as _;
use jaco_client::{Apply, ExecEvent, ReplicaTarget};
use jaco_model::model::{ExecCommand, NodeFacts, NodeStatus, RaftRole, ReplicaState, Timestamp};
use jaco_raft::{
    enrol::chained,
    pki::{Authority, Credentials, NodeFiles, NodeIdentity, PeerIdentity},
};
use jaco_state::seal;

use super::{
    cluster::{TestNode, cluster, start_node, three_voters, wait_until_ready},
    released::copy,
    *,
};

/// A host whose node is stopped.
struct StoppedHost {
    name: String,
    facts: NodeFacts,
    runtime: Arc<FakeRuntime>,
    dir: tempfile::TempDir,
}

impl StoppedHost {
    async fn stop_all(hosts: Vec<TestNode>) -> Vec<Self> {
        let nodes = hosts[0].client().nodes().await.unwrap();
        let mut stopped = Vec::new();
        for TestNode { node, runtime, dir } in hosts {
            let row = nodes.iter().find(|n| n.node.name == *node.name()).unwrap();
            let name = node.name().to_string();
            let facts = row.node.facts.clone();
            node.shutdown().await.unwrap();
            stopped.push(Self { name, facts, runtime, dir });
        }
        stopped
    }

    fn files(&self) -> NodeFiles {
        NodeFiles::at(self.dir.path().join("data/node"))
    }

    /// Starts the node at this address, with its former ports.
    async fn start(&self, ip: &str, peers: &[(&str, &str)]) -> Node {
        let ip: IpAddr = ip.parse().unwrap();
        let mut config = NodeConfig::new(self.dir.path().join("data"));
        config.listen_addr = SocketAddr::new(ip, self.facts.api_addr.port());
        config.cluster_addr = SocketAddr::new(ip, self.facts.raft_addr.port());
        let peer = |(name, ip): &(&str, &str)| (name.parse().unwrap(), ip.parse().unwrap());
        config.peers = peers.iter().map(peer).collect();
        Node::builder(config).runtime(self.runtime.clone()).start().await.unwrap()
    }
}

/// Waits until the nodes have a leader and are ready, each at its address.
async fn wait_until_found(nodes: &[Node]) {
    let client = nodes[0].client();
    eventually(&client, "a leader", |c| async move { c.cluster_status().await.ok()?.leader }).await;
    eventually(&client, "the new addresses", |c| {
        let here: Vec<SocketAddr> = nodes.iter().map(Node::api_addr).collect();
        async move {
            let all = c.nodes().await.ok()?;
            let known = all.iter().all(|n| here.contains(&n.node.facts.api_addr));
            known.then_some(())
        }
    })
    .await;
    for node in nodes {
        wait_until_ready(&node.client(), nodes.len()).await;
    }
}

/// Returns a certificate for a node that ended ten days ago.
fn ended_certificate(host: &TestNode) -> (String, NodeIdentity) {
    let membership = host.node.membership().unwrap();
    let state = membership.state.newest();
    let row = state.cluster().unwrap();
    let key = membership.keyring.open(seal::CA, &row.ca_key).unwrap();
    let authority = Authority::load(&row.ca_pem, &key).unwrap();
    let subject =
        PeerIdentity { cluster: row.id, node: membership.name.clone(), member: membership.id };
    let now = Timestamp::from_system_time(std::time::SystemTime::now());
    let long_ago = Timestamp(now.0 - 100 * 86_400_000);
    let issued = authority.issue(&subject, &[], long_ago).unwrap();
    let cert_pem = chained(issued.cert_pem, &row.ca_pem);
    (row.ca_pem.clone(), NodeIdentity { cert_pem, key_pem: issued.key_pem })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hosts_that_were_off_for_months_find_each_other_though_two_have_moved() {
    let hosts = three_voters().await;
    let certificates: Vec<_> = hosts.iter().map(ended_certificate).collect();
    let stopped = StoppedHost::stop_all(hosts).await;
    let mut nodes = Vec::new();
    for ((host, (ca_pem, identity)), ip) in
        stopped.iter().zip(&certificates).zip(["127.0.0.1", "127.0.0.2", "127.0.0.3"])
    {
        host.files().save(ca_pem, &host.name.parse().unwrap(), identity).unwrap();
        nodes.push(host.start(ip, &[]).await);
    }
    wait_until_found(&nodes).await;
    let now = Timestamp::from_system_time(std::time::SystemTime::now());
    for host in &stopped {
        eventually(&nodes[0].client(), "a new certificate", |_| {
            let (_, identity) = host.files().load(&host.name.parse().unwrap()).unwrap().unwrap();
            let ends = Credentials::new(&identity).ok().map(|c| c.validity().not_after);
            std::future::ready(ends.filter(|ends| *ends > now))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hosts_that_all_have_moved_find_each_other_by_the_configuration_of_one() {
    let stopped = StoppedHost::stop_all(three_voters().await).await;
    let nodes = [
        stopped[0].start("127.0.0.2", &[("b", "127.0.0.3"), ("c", "127.0.0.4")]).await,
        stopped[1].start("127.0.0.3", &[]).await,
        stopped[2].start("127.0.0.4", &[]).await,
    ];
    wait_until_found(&nodes).await;
}

#[tokio::test]
async fn another_address_is_reported_while_the_node_runs() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), &Arc::new(FakeRuntime::new())).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let next: IpAddr = "127.0.0.2".parse().unwrap();
    node.set_advertised_ip(next);
    assert_eq!(node.api_addr().ip(), next);
    let membership = node.membership().unwrap();
    eventually(&node.client(), "the new address", |c| {
        let group = membership.raft.status();
        async move {
            let known = c.nodes().await.ok()?[0].node.facts.clone();
            let member = group.borrow().members.values().next()?.member.clone();
            let all = [known.api_addr, known.raft_addr, member.api_addr, member.raft_addr];
            all.iter().all(|address| address.ip() == next).then_some(())
        }
    })
    .await;
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_host_is_refused_and_takes_nothing() {
    let hosts = three_voters().await;
    for original in &hosts {
        let name = original.node.name().to_string();
        let copied = tempfile::tempdir().unwrap();
        copy(&original.dir.path().join("data"), &copied.path().join("data"));
        let runtime = Arc::new(FakeRuntime::new());
        let twin = start_node(copied.path().join("data"), &name, &runtime).await;
        let refusal = eventually(&twin.client(), "a refusal", |c| async move {
            match c.nodes().await {
                Err(Error::Api(error)) if error.code == ErrorCode::NodeAlreadyMember => Some(error),
                _ => None,
            }
        })
        .await;
        for address in [original.node.api_addr(), twin.api_addr()] {
            assert!(refusal.message.contains(&address.to_string()), "{refusal}");
        }
        assert!(refusal.hint().is_some_and(|hint| hint.contains("jaco node join")), "{refusal:?}");
        assert_eq!(code(twin.status().await), ErrorCode::NodeAlreadyMember);
        assert_eq!(code(twin.init(&"x".parse().unwrap()).await), ErrorCode::NodeAlreadyMember);
        twin.shutdown().await.unwrap();
    }
    let nodes = wait_until_ready(&hosts[0].client(), 3).await;
    for host in &hosts {
        let row = nodes.iter().find(|n| n.node.name == *host.node.name()).unwrap();
        assert_eq!(row.node.facts.api_addr, host.node.api_addr());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_leader_says_so_and_does_what_it_can_do_alone() {
    let mut hosts = cluster(&["a", "b"]).await;
    let b = hosts.pop().unwrap();
    let a = hosts.pop().unwrap();
    b.runtime.add_image("web:1");
    let apply = Apply {
        jaco: "deployment: shop\nservices: [{ name: web, placement: hosts, hosts: [b] }]\n".into(),
        compose: "services: {web: {image: web:1}}\n".into(),
        ..Apply::default()
    };
    a.client().apply(apply).await.unwrap();
    let client = b.client();
    eventually(&client, "the replica to run", |c| async move {
        let view = c.status(&Default::default()).await.ok()?;
        view.replicas().any(|r| r.state == ReplicaState::Running).then_some(())
    })
    .await;
    // The only voter.
    a.node.shutdown().await.unwrap();
    let nodes = eventually(&client, "a status without a leader", |c| async move {
        let nodes = c.nodes().await.ok()?;
        nodes.iter().all(|n| n.node.status == NodeStatus::Down).then_some(nodes)
    })
    .await;
    let reason = nodes[0].node.reason.as_deref().unwrap_or_default();
    assert!(reason.starts_with("no contact with a leader for"), "{reason}");
    assert!(nodes.iter().all(|n| n.role != RaftRole::Leader), "{nodes:?}");
    let status = client.cluster_status().await.unwrap();
    assert_eq!(status.leader, None);
    assert!(status.members.iter().all(|m| m.status == NodeStatus::Down), "{status:?}");

    let target = ReplicaTarget::Replica("shop.web.1".parse().unwrap());
    let command = vec!["echo".to_owned(), "hi".to_owned()];
    let command = ExecCommand { command, ..ExecCommand::default() };
    let exec = client.exec(&target, &command).await.unwrap();
    let events: Vec<ExecEvent> = exec.output.try_collect().await.unwrap();
    assert_eq!(events.last(), Some(&ExecEvent::Exited(0)), "{events:?}");
}

#[tokio::test]
async fn the_last_node_takes_its_cluster_with_it() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    let client = node.client();
    let admin = "admin".parse().unwrap();
    let first = node.init(&admin).await.unwrap();
    let Err(Error::Api(refusal)) = client.remove_node(node.name(), false).await else {
        panic!("it needs --force")
    };
    assert_eq!(refusal.code, ErrorCode::Conflict);
    assert!(refusal.hint().is_some_and(|hint| hint.contains("--force")), "{refusal:?}");
    client.remove_node(node.name(), true).await.unwrap();
    let next = eventually(&client, "a new cluster", |c| async move {
        (!c.cluster_status().await.ok()?.initialized).then_some(())?;
        c.cluster_init("admin").await.ok()
    })
    .await;
    assert_ne!(first.cluster_id, next.cluster_id);
    node.shutdown().await.unwrap();
}
