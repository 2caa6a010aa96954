use std::{pin::pin, time::Duration};

use tokio::{io::AsyncWriteExt as _, net::TcpStream, time::timeout};

use crate::proxy::support::{
    TIMEOUT, TestSite, echo, listen, read_to_end, read_until, route_to, server, text, wait_until,
};

const ASK: &[u8] = b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";

#[tokio::test]
async fn clients_are_led_to_new_connections_before_the_end() {
    let (sender, held) = tokio::sync::watch::channel(false);
    let address = server(move |request| {
        let mut held = held.clone();
        async move {
            if request.uri().path() == "/slow" {
                held.wait_for(|free| *free).await.expect("freed");
            }
            text("done\n")
        }
    })
    .await;
    let site = TestSite::new(route_to(&[address])).await;
    let mut active = site.connect().await;
    let mut idle = site.connect().await;
    let mut busy = site.connect().await;
    for stream in [&mut active, &mut idle] {
        stream.write_all(ASK).await.expect("taken");
        let answer = read_until(stream, "done\n").await;
        assert!(!answer.contains("connection: close"), "{answer}");
    }
    busy.write_all(b"GET /slow HTTP/1.1\r\nHost: a.test\r\n\r\n").await.expect("taken");
    wait_until("it is under way", || site.ingress.in_flight().values().sum::<usize>() == 1).await;

    let mut retiring = pin!(site.ingress.retire_connections(TIMEOUT));
    assert!(timeout(Duration::ZERO, retiring.as_mut()).await.is_err(), "a request is open");
    active.write_all(ASK).await.expect("taken");
    let answer = read_to_end(&mut active).await;
    assert!(answer.contains("connection: close") && answer.ends_with("done\n"), "{answer}");
    assert_eq!(read_to_end(&mut idle).await, "");
    assert!(site.get("a.test", "/", "").await.ends_with("done\n"), "new connections are served");
    assert!(timeout(Duration::ZERO, retiring.as_mut()).await.is_err(), "a request is still open");
    sender.send(true).expect("a receiver waits");
    assert!(read_to_end(&mut busy).await.ends_with("done\n"));
    timeout(TIMEOUT, retiring).await.expect("all former connections have ended");

    site.stop.cancel();
    timeout(TIMEOUT, site.task).await.expect("it stops").expect("no panic");
}

#[tokio::test]
async fn a_stream_of_events_ends_properly_when_the_listener_stops() {
    let address = listen(|mut stream| async move {
        read_until(&mut stream, "\r\n\r\n").await;
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n";
        let answer = format!("{head}Transfer-Encoding: chunked\r\n\r\n9\r\ndata: 1\n\n\r\n");
        stream.write_all(answer.as_bytes()).await.expect("taken");
        read_to_end(&mut stream).await;
    })
    .await;
    let site = TestSite::new(route_to(&[address])).await;
    let mut stream = site.connect().await;
    stream.write_all(ASK).await.expect("taken");
    read_until(&mut stream, "data: 1\n\n\r\n").await;
    site.stop.cancel();
    assert_eq!(read_to_end(&mut stream).await, "0\r\n\r\n");
    timeout(TIMEOUT, site.task).await.expect("it stops").expect("no panic");
}

#[tokio::test]
async fn the_first_request_of_a_new_connection_is_answered_though_the_listener_stops() {
    let site = TestSite::new(route_to(&[echo("one").await])).await;
    let mut stream = site.connect().await;
    // Connections are accepted in order.
    assert!(site.get("a.test", "/", "").await.starts_with("HTTP/1.1 200"));
    site.stop.cancel();
    stream.write_all(ASK).await.expect("taken");
    let answer = read_to_end(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer:?}");
    timeout(TIMEOUT, site.task).await.expect("it stops").expect("no panic");
}

#[tokio::test]
async fn a_client_that_was_not_accepted_yet_is_served_though_the_listener_stops() {
    let site = TestSite::new(route_to(&[echo("one").await])).await;
    // The ingress runs on this thread, so it does not notice the next connection before it stops.
    assert!(site.get("a.test", "/", "").await.starts_with("HTTP/1.1 200"));
    let stream = std::net::TcpStream::connect(site.address).expect("the kernel accepts it");
    site.stop.cancel();
    stream.set_nonblocking(true).expect("an open socket");
    let mut stream = TcpStream::from_std(stream).expect("within a runtime");
    stream.write_all(ASK).await.expect("taken");
    let answer = read_to_end(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer:?}");
    timeout(TIMEOUT, site.task).await.expect("it stops").expect("no panic");
}
