//! Tests routes to replicas that speak HTTPS.

use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use jaco_ingress::Transport;
use jaco_model::model::RouteCheck;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use super::{
    policies::{serve, status},
    support::{Body, TestSite, echo, listen, read_until, route, text},
    tls::self_signed,
};

/// Starts a server with a certificate that no client trusts.
async fn listen_tls<F, R>(serve: F) -> SocketAddr
where
    F: Fn(TlsStream<TcpStream>) -> R + Send + Sync + 'static,
    R: Future<Output = ()> + Send + 'static,
{
    let (Transport::Tls(config), _) = self_signed() else { panic!("no TLS") };
    let serve = Arc::new(serve);
    listen(move |stream| {
        let accepting = TlsAcceptor::from(Arc::clone(&config)).accept(stream);
        let serve = Arc::clone(&serve);
        async move {
            if let Ok(stream) = accepting.await {
                serve(stream).await;
            }
        }
    })
    .await
}

/// Responds with the body of the request.
async fn repeat_body(request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
    let body = request.into_body().collect().await.unwrap().to_bytes();
    Ok(text(format!("secure {}", String::from_utf8_lossy(&body))))
}

/// Starts an HTTPS server, and returns its address with the number of its connections.
async fn start_https() -> (SocketAddr, Arc<AtomicUsize>) {
    let connections = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&connections);
    let address = listen_tls(move |stream| {
        counter.fetch_add(1, Relaxed);
        async move {
            let service = service_fn(repeat_body);
            let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
        }
    });
    (address.await, connections)
}

/// Starts a server that reads the head of one request, writes `response`, and then calls `finish`.
async fn start_scripted<R>(
    response: &'static str,
    finish: fn(BufReader<TlsStream<TcpStream>>) -> R,
) -> SocketAddr
where
    R: Future<Output = ()> + Send + 'static,
{
    listen_tls(move |stream| async move {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
        }
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        finish(stream).await;
    })
    .await
}

/// Serves `a.test` with TLS to a replica, and `plain.test` without TLS to the same port.
async fn serve_tls(replica: SocketAddr) -> TestSite {
    let routes = ["a.test", "plain.test"].map(|domain| route(domain, "/", &[replica]));
    serve(routes.into(), |policy| policy.upstream_tls = true).await
}

async fn post(site: &TestSite, body: &str) -> String {
    let head = "POST / HTTP/1.1\r\nHost: a.test\r\nConnection: close";
    site.raw(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())).await
}

#[tokio::test]
async fn requests_and_checks_share_a_connection_that_plain_routes_never_get() {
    let (replica, connections) = start_https().await;
    let site = serve_tls(replica).await;

    assert!(site.get("a.test", "/", "").await.ends_with("secure "));
    assert_eq!(status(&site.get("plain.test", "/", "").await), "502");
    assert!(post(&site, "hi").await.ends_with("secure hi"));
    assert_eq!(site.ingress.check_route("a.test", "/", &RouteCheck::new("/")).await, Some(Ok(())));
    assert_eq!(connections.load(Relaxed), 1);
}

#[tokio::test]
async fn a_replica_without_tls_gets_no_request_although_a_plain_connection_is_idle() {
    let site = serve_tls(echo("plain").await).await;
    assert!(site.get("plain.test", "/", "").await.contains("by plain"));

    let answer = site.get("a.test", "/", "").await;
    assert!(status(&answer) == "502" && answer.contains("TLS handshake"), "{answer}");
}

#[tokio::test]
async fn bodies_larger_than_all_buffers_arrive_whole() {
    let site = serve_tls(start_https().await.0).await;
    let body = "0123456789".repeat(1_000_000);
    assert!(post(&site, &body).await.ends_with(&format!("secure {body}")));
}

#[tokio::test]
async fn a_replica_may_close_without_an_alert() {
    let until_closed = "HTTP/1.1 200 OK\r\n\r\nall";
    let site = serve_tls(start_scripted(until_closed, |_| async {}).await).await;
    let answer = site.get("a.test", "/", "").await;
    assert!(answer.ends_with("all\r\n0\r\n\r\n"), "{answer}");

    // A body that is cut off must not look complete.
    let cut_off = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n";
    let site = serve_tls(start_scripted(cut_off, |_| async {}).await).await;
    let answer = site.get("a.test", "/", "").await;
    assert!(!answer.ends_with("0\r\n\r\n"), "{answer}");
}

#[tokio::test]
async fn a_websocket_works_in_both_directions() {
    let switch = "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\n\
                  Upgrade: websocket\r\n\r\nhello";
    let replica = start_scripted(switch, |stream| async move {
        let (mut read, mut write) = tokio::io::split(stream);
        let _ = tokio::io::copy(&mut read, &mut write).await;
    });
    let site = serve_tls(replica.await).await;

    let mut client = site.connect().await;
    let request =
        "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
    client.write_all(request.as_bytes()).await.unwrap();
    assert_eq!(status(&read_until(&mut client, "hello").await), "101");
    client.write_all(b"ping").await.unwrap();
    assert_eq!(read_until(&mut client, "ping").await, "ping");
}
