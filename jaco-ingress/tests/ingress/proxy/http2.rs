use std::{
    convert::Infallible,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, Version, header};
use http_body_util::{BodyExt as _, Empty, Full, StreamBody};
use hyper::{body::Frame, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_ingress::{
    IngressConfig,
    route::{IngressRouteOptions, UpstreamProtocol},
};
use tokio_stream::wrappers::ReceiverStream;

use crate::proxy::support::{
    Body, TIMEOUT, TestSite, echo, listen, passing, route_to, route_with, server_http2, text,
    wait_until,
};

async fn client(site: &TestSite) -> http2::SendRequest<Body> {
    let io = TokioIo::new(site.connect().await);
    let (sender, connection) =
        http2::handshake(TokioExecutor::new(), io).await.expect("HTTP/2 is spoken");
    tokio::spawn(connection);
    sender
}

fn get(uri: &str) -> Request<Body> {
    Request::get(uri).body(Empty::new().boxed()).expect("a request")
}

async fn body(response: Response<hyper::body::Incoming>) -> String {
    let bytes = response.into_body().collect().await.expect("a whole body").to_bytes();
    String::from_utf8_lossy(&bytes).into_owned()
}

#[tokio::test]
async fn http2_with_prior_knowledge_reaches_a_replica_of_http1() {
    let site = TestSite::new(route_to(&[echo("one").await])).await;
    let mut client = client(&site).await;
    let mut request = get("http://a.test/x?y");
    for pair in ["a=1", "b=2"] {
        request.headers_mut().append(header::COOKIE, pair.parse().expect("a value"));
    }
    let response = client.send_request(request).await.expect("answered");
    assert_eq!(response.version(), Version::HTTP_2);
    let seen = body(response).await;
    for line in ["GET /x?y\n", "host: a.test\n", "cookie: a=1; b=2\n"] {
        assert!(seen.contains(line), "{line} in {seen}");
    }
    let mut two = get("http://a.test/");
    two.headers_mut().insert(header::HOST, "b.test".parse().expect("a value"));
    let response = client.send_request(two).await.expect("answered");
    assert_eq!(response.status(), 400);
    assert_eq!(body(response).await, "the Host header differs from :authority\n");
}

#[tokio::test]
async fn a_grpc_call_has_its_trailers_and_its_version() {
    let address = server_http2(|request| async move {
        let version = request.version();
        let te = request.headers().get(header::TE).cloned();
        let authority = request.uri().authority().map(ToString::to_string);
        let whole = request.into_body().collect().await.expect("a whole body");
        assert_eq!(whole.trailers().expect("trailers")["x-sent"], "1");
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", "0".parse().expect("a value"));
        let summary = format!("{version:?} {te:?} {authority:?} {}", whole.to_bytes().len());
        let frames = [Frame::data(Bytes::from(summary)), Frame::trailers(trailers)];
        Response::new(StreamBody::new(tokio_stream::iter(frames.map(Ok))).boxed())
    })
    .await;
    let site = TestSite::new(h2c_route(address)).await;
    let mut client = client(&site).await;
    let mut trailers = HeaderMap::new();
    trailers.insert("x-sent", "1".parse().expect("a value"));
    let frames = [Frame::data(Bytes::from("message")), Frame::trailers(trailers)];
    let sent = StreamBody::new(tokio_stream::iter(frames.map(Ok))).boxed();
    let request = Request::post("http://a.test/pkg.Service/Method")
        .header(header::TE, "trailers")
        .header(header::CONTENT_TYPE, "application/grpc")
        .body(sent)
        .expect("a request");
    let response = client.send_request(request).await.expect("answered");
    let whole = response.into_body().collect().await.expect("a whole body");
    assert_eq!(whole.trailers().expect("trailers")["grpc-status"], "0");
    assert_eq!(&whole.to_bytes()[..], br#"HTTP/2.0 Some("trailers") Some("a.test") 7"#);
}

fn h2c_route(address: SocketAddr) -> IngressConfig {
    let protocol = UpstreamProtocol::H2c;
    route_with(&[address], IngressRouteOptions { protocol, ..Default::default() })
}

#[tokio::test]
async fn a_replica_of_http2_is_told_who_asks() {
    let address = server_http2(|request| async move {
        let real = request.headers().get("x-real-ip").cloned();
        text(format!("{real:?} {}", request.headers().contains_key("traceparent")))
    })
    .await;
    let site = TestSite::new(h2c_route(address)).await;
    let answer = site.get("a.test", "/", "X-Real-IP: 6.6.6.6\r\n").await;
    assert!(answer.contains("Some(\"127.0.0.1\") false"), "{answer}");
}

#[tokio::test]
async fn calls_do_not_wait_for_each_other_when_a_connection_takes_only_one() {
    let (release, held) = tokio::sync::watch::channel(false);
    let started = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&started);
    let address = listen(move |stream| {
        let held = held.clone();
        let counted = Arc::clone(&counted);
        async move {
            let service = hyper::service::service_fn(move |_| {
                counted.fetch_add(1, Relaxed);
                let mut held = held.clone();
                async move {
                    held.wait_for(|free| *free).await.expect("freed");
                    Ok::<_, Infallible>(text("done"))
                }
            });
            let mut http2 = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            http2.max_concurrent_streams(1);
            let _ = http2.serve_connection(TokioIo::new(stream), service).await;
        }
    })
    .await;
    let site = TestSite::new(h2c_route(address)).await;
    let mut client = client(&site).await;
    let calls: Vec<_> =
        (0..3).map(|_| tokio::spawn(client.send_request(get("http://a.test/")))).collect();
    wait_until("all have started", || started.load(Relaxed) == 3).await;
    release.send(true).expect("they wait");
    for call in calls {
        let response = call.await.expect("no panic").expect("answered");
        assert_eq!(body(response).await, "done");
    }
}

#[tokio::test]
async fn clients_that_do_not_read_delay_nobody() {
    let large = Bytes::from(vec![b'x'; 2 << 20]);
    let address = server_http2(move |request| {
        let body = match request.uri().path() {
            "/large" => large.clone(),
            _ => Bytes::from("small"),
        };
        async move { Response::new(Full::new(body).boxed()) }
    })
    .await;
    let site = TestSite::new(h2c_route(address)).await;
    let mut slow = client(&site).await;
    let mut unread = Vec::new();
    for _ in 0..16 {
        unread.push(slow.send_request(get("http://a.test/large")).await.expect("answered"));
    }
    let mut other = client(&site).await;
    for _ in 0..50 {
        let answer = other.send_request(get("http://a.test/small"));
        let answer = async { body(answer.await.expect("answered")).await };
        let answer = tokio::time::timeout(TIMEOUT, answer).await;
        assert_eq!(answer.expect("the others do not matter"), "small");
    }
    drop(unread);
}

#[tokio::test]
async fn a_grpc_call_may_be_silent_before_and_between_its_messages() {
    let address = server_http2(|request| async move {
        let upload = request.uri().path() == "/upload";
        let mut body = request.into_body();
        if upload {
            let _ = body.collect().await;
            return text("whole");
        }
        // Like a gRPC server, it does not respond before the first message.
        let _ = body.frame().await;
        Response::new(passing(body))
    })
    .await;
    let site = TestSite::with_limits(h2c_route(address), |limits| {
        limits.body_time = Duration::from_millis(100);
        limits.answer_time = Duration::from_millis(100);
    })
    .await;
    // An upload that pauses is given up. So the call is silent for longer than an upload may be.
    let pause = async || {
        for _ in 0..2 {
            let head = "POST /upload HTTP/1.1\r\nHost: a.test\r\nContent-Length: 10\r\n\r\nhalf";
            let answer = site.raw(head).await;
            assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
        }
    };
    let (messages, receiver) = tokio::sync::mpsc::channel(1);
    let request = Request::post("http://a.test/pkg.Service/Chat")
        .header(header::CONTENT_TYPE, "application/grpc+proto")
        .body(StreamBody::new(ReceiverStream::new(receiver)).boxed())
        .expect("a request");
    let mut client = client(&site).await;
    let call = tokio::spawn(client.send_request(request));
    pause().await;
    messages.send(Ok(Frame::data(Bytes::from("first")))).await.expect("open");
    let mut answer = call.await.expect("no panic").expect("answered").into_body();
    pause().await;
    messages.send(Ok(Frame::data(Bytes::from("second")))).await.expect("open");
    let frame = tokio::time::timeout(TIMEOUT, answer.frame()).await.expect("a message");
    let message = frame.expect("open").expect("whole").into_data().expect("data");
    assert_eq!(message, "second");
}

#[tokio::test]
async fn a_grpc_stream_may_be_silent_after_its_whole_request() {
    let event = Arc::new(tokio::sync::Notify::new());
    let awaited = event.clone();
    let address = server_http2(move |request| {
        let awaited = awaited.clone();
        async move {
            if request.uri().path() == "/slow" {
                std::future::pending::<()>().await;
            }
            awaited.notified().await;
            text("event")
        }
    })
    .await;
    let site = TestSite::with_limits(h2c_route(address), |limits| {
        limits.answer_time = Duration::from_millis(100)
    })
    .await;
    let request = Request::post("http://a.test/pkg.Service/Watch")
        .header(header::CONTENT_TYPE, "application/grpc");
    let mut client = client(&site).await;
    let call = tokio::spawn(
        client.send_request(request.body(text("watch").into_body()).expect("a request")),
    );
    for _ in 0..2 {
        let answer =
            site.raw("GET /slow HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n").await;
        assert!(answer.starts_with("HTTP/1.1 504"), "{answer}");
    }
    event.notify_one();
    assert_eq!(call.await.expect("no panic").expect("answered").status(), 200);
}

#[tokio::test]
async fn a_stream_that_breaks_ends_its_request_alone() {
    let address = server_http2(|request| async move {
        if request.uri().path() == "/die" {
            // The panic ends the task of this stream, and with it only this request.
            panic!("as asked");
        }
        text("alive")
    })
    .await;
    let site = TestSite::new(h2c_route(address)).await;
    let mut client = client(&site).await;
    for path in ["/", "/die", "/", "/"] {
        let response =
            client.send_request(get(&format!("http://a.test{path}"))).await.expect("answered");
        let expected = if path == "/die" { 502 } else { 200 };
        assert_eq!(response.status(), expected, "{path}");
    }
}

#[tokio::test]
async fn a_connection_to_a_replica_of_http2_is_shared_and_replaced_when_it_is_gone() {
    let (hang_up, hung_up) = tokio::sync::watch::channel(0_usize);
    let opened = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&opened);
    let address = listen(move |stream| {
        let this = counted.fetch_add(1, Relaxed) + 1;
        let mut hung_up = hung_up.clone();
        async move {
            let service =
                hyper::service::service_fn(|_| async { Ok::<_, Infallible>(text("alive")) });
            let serving = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), service);
            tokio::select! {
                _ = serving => {}
                _ = hung_up.wait_for(|last| *last >= this) => {}
            }
        }
    })
    .await;
    let site = TestSite::new(h2c_route(address)).await;
    let mut client = client(&site).await;
    for round in 1..=5 {
        for _ in 0..3 {
            let response = client.send_request(get("http://a.test/")).await.expect("answered");
            assert_eq!(response.status(), 200, "round {round}");
        }
        assert_eq!(opened.load(Relaxed), round);
        hang_up.send(round).expect("the replica listens");
    }
}

/// Starts a replica that answers requests for `/slow` only when the channel has `true`.
async fn holding_server(held: tokio::sync::watch::Receiver<bool>) -> SocketAddr {
    crate::proxy::support::server(move |request| {
        let mut held = held.clone();
        async move {
            if request.uri().path() == "/slow" {
                held.wait_for(|free| *free).await.expect("freed");
            }
            text("done")
        }
    })
    .await
}

#[tokio::test]
async fn streams_are_independent_and_end_before_the_connection_does() {
    let (sender, held) = tokio::sync::watch::channel(false);
    let site = TestSite::new(route_to(&[holding_server(held).await])).await;
    let mut slow = client(&site).await;
    let mut fast = slow.clone();
    let waiting = tokio::spawn(async move {
        body(slow.send_request(get("http://a.test/slow")).await.expect("answered")).await
    });
    assert_eq!(
        body(fast.send_request(get("http://a.test/")).await.expect("answered")).await,
        "done"
    );
    wait_until("one is under way", || site.ingress.in_flight().values().sum::<usize>() == 1).await;
    site.stop.cancel();
    sender.send(true).expect("a receiver waits");
    assert_eq!(waiting.await.expect("not panicked"), "done");
    site.task.await.expect("the ingress stops");
}

#[tokio::test]
async fn a_connection_that_retires_takes_no_requests_and_answers_the_open_ones() {
    let (sender, held) = tokio::sync::watch::channel(false);
    let site = TestSite::new(route_to(&[holding_server(held).await])).await;
    let mut slow = client(&site).await;
    let mut former = slow.clone();
    let waiting = tokio::spawn(async move {
        body(slow.send_request(get("http://a.test/slow")).await.expect("answered")).await
    });
    wait_until("one is under way", || site.ingress.in_flight().values().sum::<usize>() == 1).await;

    let mut retiring = pin!(site.ingress.retire_connections(TIMEOUT));
    let begun = tokio::time::timeout(Duration::ZERO, retiring.as_mut()).await;
    assert!(begun.is_err(), "a request is open");
    // The client refuses requests after GOAWAY.
    let told = async {
        while let Ok(response) = former.send_request(get("http://a.test/")).await {
            assert_eq!(body(response).await, "done");
        }
    };
    tokio::time::timeout(TIMEOUT, told).await.expect("the client gets GOAWAY");
    let mut next = client(&site).await;
    let response = next.send_request(get("http://a.test/")).await.expect("answered");
    assert_eq!(body(response).await, "done", "new connections are served");
    sender.send(true).expect("a receiver waits");
    assert_eq!(waiting.await.expect("no panic"), "done");
    tokio::time::timeout(TIMEOUT, retiring).await.expect("the former connection has ended");
}

#[tokio::test]
async fn a_flood_of_resets_ends_the_connection() {
    let (_held, holding) = tokio::sync::watch::channel(false);
    let address = crate::proxy::support::server(move |_| {
        let mut holding = holding.clone();
        async move {
            let _ = holding.wait_for(|free| *free).await;
            text("late")
        }
    })
    .await;
    let site = TestSite::new(route_to(&[address])).await;
    let mut client = client(&site).await;
    // Dropping a request resets its stream. Rapid resets pile up before the server processes them.
    let mut sent = 0;
    while !client.is_closed() && sent < 5000 {
        let requests: Vec<_> =
            (0..100).map(|_| client.send_request(post("http://a.test/"))).collect();
        tokio::task::yield_now().await;
        drop(requests);
        tokio::task::yield_now().await;
        sent += 100;
    }
    assert!(client.is_closed(), "{sent} requests and resets were borne");
    let mut other = self::client(&site).await;
    let missing = other.send_request(get("http://b.test/")).await.expect("answered");
    assert_eq!(missing.status(), 404, "others are served");
}

fn post(uri: &str) -> Request<Body> {
    Request::post(uri).body(Full::new(Bytes::from("x")).boxed()).expect("a request")
}
