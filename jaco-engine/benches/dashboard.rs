//! Measures the overview of the dashboard with 50 nodes, 100 deployments and 1,000 replicas.
//!
//! The nodes run in this process, with Raft, TLS and fake container engines. With `--serve`, the
//! dashboard stays open for a browser afterwards.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "it is a benchmark")]

use std::{
    env,
    path::Path,
    time::{Duration, Instant},
};

use http::{Request, Response};
use jaco_client::{Client, Manifest, NodeGoal};
use jaco_dashboard::Dashboard;
use jaco_engine::{Node, NodeConfig, runtime::testing::FakeRuntime};
use serde_json::Value;
use tokio::{net::TcpListener, time::interval};

const NODES: usize = 50;
const DEPLOYMENTS: usize = 100;
const COMPOSE: &str = "
services:
  web: {image: 'web:1', deploy: {replicas: 9}}
  db: {image: 'db:1', volumes: ['data:/data']}
volumes: {data: {}}
";
/// The interval at which the overview polls.
const POLL_SECONDS: u64 = 2;
const POLLS: usize = 30;

#[tokio::main]
async fn main() {
    if !env::args().any(|argument| argument == "--bench") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let nodes = Box::pin(start_cluster(directory.path())).await;
    let client = nodes[1].client();
    Box::pin(deploy(&client)).await;
    Box::pin(measure(client.clone())).await;

    if env::args().any(|argument| argument == "--serve") {
        let (dashboard, link) = Dashboard::with_link(client);
        println!("http://127.0.0.1:8000{link}");
        dashboard.serve_tcp(TcpListener::bind("127.0.0.1:8000").await.unwrap()).await;
    }
}

async fn start_cluster(directory: &Path) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for number in 1..=NODES {
        let name = format!("node{number:02}");
        let config = NodeConfig::new(directory.join(&name)).named(name.parse().unwrap());
        let node = Node::builder(config).runtime(FakeRuntime::new()).start().await.unwrap();
        let client = node.client();
        if let Some(first) = nodes.first() {
            let issued = first.client().issue_join_token(None).await.unwrap();
            client.join(&issued.peer, &issued.token).await.unwrap();
        } else {
            node.init(&"admin".parse().unwrap()).await.unwrap();
            // Each deployment needs a subnet on each of its nodes.
            client.set_setting("address_pools", "10.128.0.0/12:24").await.unwrap();
        }
        client
            .wait_for_node(node.name(), NodeGoal::Ready, Duration::from_mins(1), |_| ())
            .await
            .unwrap();
        nodes.push(node);
    }
    nodes
}

async fn deploy(client: &Client) {
    for number in 1..=DEPLOYMENTS {
        let route = format!("{{domain: app-{number}.example, service: web, port: 80, tls: off}}");
        let jaco = format!("deployment: app-{number}\nroutes: [{route}]");
        client.deploy(&Manifest::from_text(jaco, COMPOSE)).await.unwrap().wait().await.unwrap();
    }
}

async fn get(dashboard: &Dashboard, url: &str, headers: &[(&str, &str)]) -> Response<String> {
    let mut request = Request::get(url).header("host", "localhost");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    dashboard.respond(request.body(Vec::new()).unwrap(), ([127, 0, 0, 1], 1).into()).await
}

async fn measure(client: Client) {
    let (dashboard, link) = Dashboard::with_link(client);
    let entrance = get(&dashboard, &link, &[]).await;
    let [url, cookie] =
        ["location", "set-cookie"].map(|name| entrance.headers()[name].to_str().unwrap());

    let mut version = "0".to_owned();
    let mut times = Vec::new();
    let mut sizes = Vec::new();
    let mut ticks = interval(Duration::from_secs(POLL_SECONDS));
    for _ in 0..=POLLS {
        ticks.tick().await;
        let began = Instant::now();
        let response =
            get(&dashboard, url, &[("cookie", cookie), ("jaco-version", &version)]).await;
        times.push(began.elapsed());
        sizes.push(format!("{:?}", response.headers()).len() + response.body().len());
        version = response.body().parse::<Value>().unwrap()["version"].to_string();
    }

    println!("first page of a session: {:.0?}, {} bytes", times.remove(0), sizes.remove(0));
    times.sort();
    println!("later pages: median {:.0?}, slowest {:.0?}", times[POLLS / 2], times[POLLS - 1]);
    println!(
        "idle: {} bytes a second",
        sizes.iter().sum::<usize>() / POLLS / POLL_SECONDS as usize
    );
}
