//! Tests that the options of routes get from jaco.yaml to the ingress of a node.

use std::net::SocketAddr;

use jaco_client::Apply;
use jaco_engine::node::IngressOptions;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::{deploying::stack, restarting::LocalContainers, *};

const ROUTES: &str = "
deployment: shop
acme: off
routes:
- {domain: a.test, service: web, port: PORT, path: /admin, literal_path: true, strip_path: true,
   basic_auth: {ann: secret}, forward_password: true, cors: {origins: 'https://app.test'}}
- {domain: b.test, service: web, port: PORT,
   auth: {service: web, port: PORT, path: /verify, login_url: 'https://sso.test/?rd={url}'}}
- {domain: c.test, service: web, port: PORT, protocol: https}
";
const PASSWORD: &str = "authorization: Basic YW5uOnNlY3JldA==\r\n";

/// Responds with 401 and the head of the request, and knows no TLS.
async fn refuse_requests(listener: TcpListener) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut head = vec![0; 8192];
        let length = stream.read(&mut head).await.unwrap_or(0);
        let response = [b"HTTP/1.1 401 Unauthorized\r\n\r\n", &head[..length]].concat();
        let _ = stream.write_all(&response).await;
    }
}

/// Returns the response to a request, or `None` if the ingress does not listen yet.
async fn send(ingress: SocketAddr, host: &str, request: &str, lines: &str) -> Option<String> {
    let mut stream = TcpStream::connect(ingress).await.ok()?;
    let head = format!("{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{lines}\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    Some(response)
}

#[tokio::test]
async fn the_options_for_applications_of_other_proxies_reach_the_ingress() {
    let dir = tempfile::tempdir().unwrap();
    let application = TcpListener::bind(reserve_address()).await.unwrap();
    let jaco = ROUTES.replace("PORT", &application.local_addr().unwrap().port().to_string());
    tokio::spawn(refuse_requests(application));

    let http = reserve_address();
    let options = IngressOptions { http: Some(http), ..IngressOptions::default() };
    let builder = Node::builder(config(dir.path())).runtime(LocalContainers(Arc::default()));
    let node = builder.ingress(options).start().await.unwrap();
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = node.client();
    let applied = client.apply(Apply { jaco, ..stack("hello", 1) }).await.unwrap();
    let route = applied.differences.iter().find(|found| found.subject == "route a.test/admin");
    assert_eq!(route.unwrap().effect.as_deref(), Some("guards: no HTTPS; basic_auth ann"));

    let forwarded = eventually(&client, "a request to the replica", |_| async {
        let response = send(http, "a.test", "GET /adminx", PASSWORD).await?;
        response.contains("GET /x ").then_some(response)
    })
    .await;
    assert!(forwarded.contains(PASSWORD), "{forwarded}");

    let preflight = "Origin: https://app.test\r\nAccess-Control-Request-Method: GET\r\n";
    for (host, request, lines, expected) in [
        ("a.test", "OPTIONS /admin", preflight, "allow-origin: https://app.test"),
        ("b.test", "GET /", "", "location: https://sso.test/?rd=http%3A%2F%2Fb.test%2F"),
        ("c.test", "GET /", "", "the TLS handshake with the replica failed"),
    ] {
        let response = send(http, host, request, lines).await.unwrap();
        assert!(response.contains(expected), "{response}");
    }
    node.shutdown().await.unwrap();
}
