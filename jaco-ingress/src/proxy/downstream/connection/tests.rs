use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex},
    time::{Instant, sleep},
};

use super::*;
use crate::proxy::{Ingress, Limits};

/// Connects a client to a server without routes. Returns the token that stops the server, too.
fn connect(trusted: bool, http2: bool) -> (DuplexStream, CancellationToken) {
    let (client, stream) = duplex(128);
    let shared = Arc::clone(&Ingress::new(Limits::default()).shared);
    let address = SocketAddr::from(([127, 0, 0, 1], 80));
    let guard = shared.connections.admit(address.ip(), 1).expect("the first one");
    let peer = Arc::new(ConnectedPeer {
        address,
        address_value: forwarded::format_address(address.ip()),
        local_address: address,
        trusted,
        secure: false,
        authority: AuthorityCache::default(),
        timers: TimerPool::default(),
        _connection: guard,
    });
    let stop = CancellationToken::new();
    let kill = CancellationToken::new();
    let tunnel_stop = TunnelStop { pause: stop.clone(), kill: kill.clone() };
    let server = Arc::new(HttpServer {
        shared,
        transport: Transport::Plain,
        stop: stop.clone(),
        kill,
        tasks: TaskTracker::new(),
        tunnels: Tunnels { stop: tunnel_stop, tasks: TaskTracker::new() },
        idle_deadlines: IdleDeadlines::default(),
    });
    server.spawn_client(PrefixedStream::new(stream), peer, http2);
    (client, stop)
}

async fn ask(client: &mut DuplexStream) {
    client.write_all(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.expect("open");
    let mut answer = Vec::new();
    while !answer.ends_with(b"path\n") {
        assert_ne!(client.read_buf(&mut answer).await.expect("open"), 0, "closed");
    }
}

/// Returns the number of seconds until the server closes the connection.
async fn wait_for_end(client: &mut DuplexStream) -> u64 {
    let began = Instant::now();
    assert_eq!(client.read_to_end(&mut Vec::new()).await.expect("an end"), 0);
    began.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn a_request_may_come_late_but_not_slowly() {
    for (trusted, idle) in [(false, 75), (true, 620)] {
        let (mut client, _stop) = connect(trusted, false);
        for _ in 0..2 {
            ask(&mut client).await;
            sleep(Duration::from_secs(idle - 1)).await;
        }
        client.write_all(b"GET / HT").await.expect("open");
        assert_eq!(wait_for_end(&mut client).await, 30);

        let (mut client, _stop) = connect(trusted, false);
        ask(&mut client).await;
        assert_eq!(wait_for_end(&mut client).await, idle);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_of_http2_that_is_gone_does_not_delay_the_end() {
    let (mut client, stop) = connect(false, true);
    // Its settings are empty, and it never answers.
    let settings = b"\0\0\0\x04\0\0\0\0\0";
    client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("open");
    client.write_all(settings).await.expect("open");
    client.read_u8().await.expect("the settings of the server");
    stop.cancel();
    let began = Instant::now();
    client.read_to_end(&mut Vec::new()).await.expect("an end");
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn pauses_lose_neither_a_pipelined_request_nor_an_unread_response() {
    let requests = b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n".repeat(3);
    for cut in 1..requests.len() {
        let (mut client, _stop) = connect(false, false);
        let mut responses = Vec::new();
        for part in [&requests[..cut], &requests[cut..]] {
            client.write_all(part).await.expect("open");
            if cut % 2 == 0 {
                let _ = timeout(Duration::from_secs(1), client.read_to_end(&mut responses)).await;
            }
            sleep(Duration::from_secs(1)).await;
        }
        client.read_to_end(&mut responses).await.expect("an end");
        assert_eq!(
            String::from_utf8_lossy(&responses).matches("path\n").count(),
            3,
            "cut at {cut}"
        );
    }
}
