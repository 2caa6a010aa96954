//! Starts an ingress with test servers behind it.

use std::{convert::Infallible, future::Future, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::BoxBody};
use hyper::{
    body::Incoming,
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_ingress::{
    Ingress, IngressConfig, Limits, Transport,
    route::{IngressRouteOptions, Route, Upstream},
};
use jaco_model::model::{ReplicaId, Slot, TlsMode};
use jaco_test_machine::reserve_address;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

pub(crate) type Body = BoxBody<Bytes, Infallible>;

/// The longest time that a step of a test may take.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn upstream(address: SocketAddr, slot: u32) -> Upstream {
    Upstream {
        address,
        replica: ReplicaId {
            deployment: "shop".parse().expect("a deployment name"),
            service: "web".parse().expect("a service name"),
            slot: Slot::Index(slot),
        },
        node: "one".parse().expect("a node name"),
        local: false,
        draining: false,
    }
}

pub(crate) fn route(domain: &str, path: &str, addresses: &[SocketAddr]) -> Route {
    let upstreams = (1..).zip(addresses).map(|(slot, address)| upstream(*address, slot));
    Route {
        domain: domain.to_owned(),
        path: path.to_owned(),
        tls: TlsMode::Off,
        has_certificate: false,
        deployment: "shop".parse().expect("a deployment name"),
        service: "web".parse().expect("a service name"),
        upstreams: upstreams.collect(),
        options: IngressRouteOptions::default(),
    }
}

pub(crate) fn config(routes: impl IntoIterator<Item = Route>) -> IngressConfig {
    IngressConfig { routes: routes.into_iter().collect(), ..IngressConfig::default() }
}

/// Returns a configuration with one route from `a.test/` to these addresses.
pub(crate) fn route_to(addresses: &[SocketAddr]) -> IngressConfig {
    config([route("a.test", "/", addresses)])
}

pub(crate) fn route_with(addresses: &[SocketAddr], options: IngressRouteOptions) -> IngressConfig {
    config([Route { options, ..route("a.test", "/", addresses) }])
}

pub(crate) struct TestSite {
    pub(crate) ingress: Ingress,
    pub(crate) address: SocketAddr,
    pub(crate) stop: CancellationToken,
    pub(crate) task: JoinHandle<()>,
}

impl TestSite {
    pub(crate) async fn new(config: IngressConfig) -> Self {
        Self::with_limits(config, |_| ()).await
    }

    pub(crate) async fn with_limits(
        config: IngressConfig,
        change: impl FnOnce(&mut Limits),
    ) -> Self {
        let mut limits = Limits::default();
        // As in the daemon. The callers of `start` cover an ingress without threads.
        limits.threads = 4;
        change(&mut limits);
        Self::start(config, limits, Transport::Plain).await
    }

    pub(crate) async fn start(config: IngressConfig, limits: Limits, transport: Transport) -> Self {
        let ingress = Ingress::new(limits);
        assert_eq!(ingress.set(config), []);
        Self::listen(ingress, transport).await
    }

    /// Opens a listener of this ingress.
    pub(crate) async fn listen(ingress: Ingress, transport: Transport) -> Self {
        let listener = TcpListener::bind(reserve_address()).await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let stop = CancellationToken::new();
        let serving = ingress.clone();
        let stopping = stop.clone();
        let task = tokio::spawn(async move { serving.serve(listener, transport, stopping).await });
        Self { ingress, address, stop, task }
    }

    pub(crate) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.expect("the ingress listens")
    }

    /// Sends these bytes and reads until the ingress closes the connection.
    pub(crate) async fn raw(&self, bytes: impl AsRef<[u8]>) -> String {
        let mut stream = self.connect().await;
        stream.write_all(bytes.as_ref()).await.expect("taken");
        read_to_end(&mut stream).await
    }

    /// Sends a `GET` request with these additional header lines.
    pub(crate) async fn get(&self, host: &str, path: &str, lines: &str) -> String {
        let head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n");
        self.raw(format!("{head}{lines}\r\n")).await
    }
}

pub(crate) async fn read_to_end(stream: &mut TcpStream) -> String {
    let mut all = Vec::new();
    // A reset ends the connection too.
    let _ = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut all)).await.expect("an end");
    String::from_utf8_lossy(&all).into_owned()
}

/// Reads until the received data contains `text`.
pub(crate) async fn read_until(stream: &mut TcpStream, text: &str) -> String {
    let mut all = String::new();
    let reading = async {
        let mut part = vec![0; 4096];
        while !all.contains(text) {
            let length = stream.read(&mut part).await.expect("readable");
            assert_ne!(length, 0, "closed after {all:?}");
            all.push_str(&String::from_utf8_lossy(&part[..length]));
        }
    };
    if tokio::time::timeout(TIMEOUT, reading).await.is_err() {
        panic!("no {text:?} in {all:?}");
    }
    all
}

/// Waits until the condition holds.
pub(crate) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    if tokio::time::timeout(TIMEOUT, waiting).await.is_err() {
        panic!("never: {what}");
    }
}

pub(crate) fn text(text: impl Into<String>) -> Response<Body> {
    Response::new(Full::new(Bytes::from(text.into())).boxed())
}

/// Returns a body that repeats `body` while it arrives.
pub(crate) fn passing(mut body: Incoming) -> Body {
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(Ok(frame)) = body.frame().await {
            if sender.send(Ok(frame)).await.is_err() {
                break;
            }
        }
    });
    StreamBody::new(ReceiverStream::new(receiver)).boxed()
}

/// Starts a server whose responses contain its name and the request.
pub(crate) async fn echo(name: &'static str) -> SocketAddr {
    server(move |request| async move {
        let (parts, body) = request.into_parts();
        let Ok(body) = body.collect().await else { return text("broken body") };
        let trailers = body.trailers().cloned();
        let mut out = format!("by {name}\n{} {}\n", parts.method, parts.uri);
        for (name, value) in parts.headers.iter().chain(trailers.iter().flatten()) {
            out += &format!("{name}: {}\n", String::from_utf8_lossy(value.as_bytes()));
        }
        let body = body.to_bytes();
        text(format!("{out}body {} {}\n", body.len(), String::from_utf8_lossy(&body)))
    })
    .await
}

/// Starts an HTTP/1.1 server.
pub(crate) async fn server<F, R>(answer: F) -> SocketAddr
where
    F: Fn(Request<Incoming>) -> R + Send + Sync + 'static,
    R: Future<Output = Response<Body>> + Send + 'static,
{
    let answer = Arc::new(answer);
    listen(move |stream| {
        let answer = Arc::clone(&answer);
        async move {
            let service = service_fn(move |request| {
                let answered = answer(request);
                async move { Ok::<_, Infallible>(answered.await) }
            });
            let serving = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
            let _ = serving.with_upgrades().await;
        }
    })
    .await
}

/// Starts an HTTP/2 server.
pub(crate) async fn server_http2<F, R>(answer: F) -> SocketAddr
where
    F: Fn(Request<Incoming>) -> R + Send + Sync + 'static,
    R: Future<Output = Response<Body>> + Send + 'static,
{
    let answer = Arc::new(answer);
    listen(move |stream| {
        let answer = Arc::clone(&answer);
        async move {
            let service = service_fn(move |request| {
                let answered = answer(request);
                async move { Ok::<_, Infallible>(answered.await) }
            });
            let http2 = http2::Builder::new(TokioExecutor::new());
            let _ = http2.serve_connection(TokioIo::new(stream), service).await;
        }
    })
    .await
}

/// Starts a TCP server that calls `serve` for each connection.
pub(crate) async fn listen<F, R>(serve: F) -> SocketAddr
where
    F: Fn(TcpStream) -> R + Send + Sync + 'static,
    R: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind(reserve_address()).await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    address
}
