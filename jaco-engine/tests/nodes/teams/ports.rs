//! Tests that the ports on which a daemon listens are protected.

use jaco_engine::node::IngressOptions;
use tokio::net::TcpListener;

use super::*;

fn publish(deployment: &str, port: &str) -> Apply {
    manifest(deployment, &format!("ports: ['{port}:80']"), "")
}

async fn wait_until_protected(client: &Client, port: u16) {
    let error = eventually(client, "the refusal", |client| async move {
        let apply = Apply { dry_run: true, ..publish("b-new", &port.to_string()) };
        client.apply(apply).await.err().filter(|e| e.code() != Some(ErrorCode::PortConflict))
    })
    .await;
    assert_eq!(error.code(), Some(ErrorCode::PrivilegeDenied));
    assert!(error.to_string().contains(&format!("port {port}")), "{error}");
}

#[tokio::test]
async fn the_port_of_a_dashboard_is_protected_and_running_deployments_keep_it() {
    let teams = Teams::start().await;
    let address = reserve_address();
    let on_all = || publish("a-app", &address.port().to_string());
    let on_one = || publish("a-db", &format!("127.0.42.2:{}", address.port()));
    deploy(&teams.a, on_one()).await;
    deploy(&teams.a, on_all()).await;

    let listener = TcpListener::bind(address).await.unwrap();
    let _incoming = teams.cluster.node.web_access().accept_tls(listener).unwrap();
    wait_until_protected(&teams.b, address.port()).await;

    assert_eq!(teams.a.apply(on_all()).await.unwrap().revision, 1);
    assert_eq!(teams.a.apply(on_one()).await.unwrap().revision, 1);
    teams.end().await;
}

#[tokio::test]
async fn the_ports_of_metrics_and_routes_are_protected_until_the_daemon_gives_them_up() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let plain = config_with_reserved_ports(dir.path()).named("a".parse().unwrap());
    let metrics = reserve_address();
    let http = reserve_address();
    let mut config = plain.clone();
    config.metrics_addr = Some(metrics);
    let ingress = IngressOptions { http: Some(http), ..IngressOptions::default() };
    let builder = Node::builder(config).runtime(runtime.clone()).ingress(ingress);
    let node = builder.start().await.unwrap();
    node.init(&"admin".parse().unwrap()).await.unwrap();

    let issued = node.client().issue_token(&token("team-b", Role::Deployer, "b-*")).await.unwrap();
    let connect = |node: &Node| node.web_access().connect(&issued.token, http).unwrap();
    wait_until_protected(&connect(&node), metrics.port()).await;
    wait_until_protected(&connect(&node), http.port()).await;
    node.shutdown().await.unwrap();

    // A restart leaves no gap for a listener that opens late.
    let node = Node::builder(plain).runtime(runtime).start().await.unwrap();
    let client = connect(&node);
    eventually(&client, "the token", |client| async move { client.nodes().await.ok() }).await;
    wait_until_protected(&client, metrics.port()).await;

    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(30)).await;
    tokio::time::resume();
    eventually(&client, "the free port", |client| async move {
        let apply = Apply { dry_run: true, ..publish("b-new", &metrics.port().to_string()) };
        client.apply(apply).await.ok()
    })
    .await;
    node.shutdown().await.unwrap();
}
