//! Tests that harmful requests are refused or limited and do not affect other clients.
//!
//! They come from the third host. The other clients are on the switch and use the same node. The tests of
//! the proxy check each refusal and its reason; this scenario sends everything to one daemon.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::Empty;
use hyper::{Request, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_e2e::{ClientLoad, ClientLoadOptions, Fleet, Outcome, is_long_run, observe};
use jaco_harness::{NetworkProbe, Timeout, until};

use super::{memory, peers};

const IO_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of connections that one address opens, and the number that it may keep.
const SILENT_CONNECTIONS: (usize, usize) = (10_000, 1_024);
/// The limit for the memory of the allowed connections, including that of the other clients.
const MAX_GROWTH_KIB: u64 = 64 * 1024;

/// Requests that are ambiguous, malformed or too large. Each is followed by another request.
const BAD: [&str; 14] = [
    "POST / HTTP/1.1\r\nHost: peer.test\r\nContent-Length: 4\r\nContent-Length: 5\r\n\r\nabcde",
    "POST / HTTP/1.1\r\nHost: peer.test\r\nContent-Length: +4\r\n\r\nabcd",
    "POST / HTTP/1.1\r\nHost: peer.test\r\nContent-Length: 99999999999999999999\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: peer.test\r\nTransfer-Encoding: chunked, gzip\r\n\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: peer.test\r\nTransfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
    "POST / HTTP/1.0\r\nHost: peer.test\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "GET / HTTP/1.1\r\nHost: peer.test\r\nX-A: b\r\n c\r\n\r\n",
    "GET / HTTP/1.1\r\nHost : peer.test\r\n\r\n",
    "GET / HTTP/1.1\r\nHost: peer.test\r\nX-A: b\0c\r\n\r\n",
    "GET / HTTP/1.1\r\nHost: peer.test\r\nHost: other.test\r\n\r\n",
    "GET / HTTP/1.1\r\n\r\n",
    "GET /\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: peer.test\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\nabc\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: peer.test\r\nTransfer-Encoding: chunked\r\n\r\nfffffffffffffffff\r\na\r\n0\r\n\r\n",
];
const SMUGGLED: &str = "GET /smuggled HTTP/1.1\r\nHost: peer.test\r\n\r\n";

fn connect(from: &NetworkProbe, at: SocketAddr) -> Outcome<TcpStream> {
    let stream = from.enter(move || TcpStream::connect_timeout(&at, IO_TIMEOUT))?;
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    Ok(stream)
}

/// Sends bytes and returns everything that the server sends until the connection ends.
fn answered(from: &NetworkProbe, at: SocketAddr, bytes: &[u8]) -> Outcome<String> {
    let mut stream = connect(from, at)?;
    // The server may close the connection before it has read everything.
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    match stream.read_to_end(&mut answer) {
        Err(error) if error.kind() != io::ErrorKind::ConnectionReset => Err(error.into()),
        _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
    }
}

/// Sends malformed and too large requests. None may succeed, and the request after each must be ignored.
fn nonsense(from: &NetworkProbe, at: SocketAddr) -> Outcome {
    for bad in BAD {
        let answer = answered(from, at, format!("{bad}{SMUGGLED}").as_bytes())?;
        assert!(!answer.contains("HTTP/1.1 200"), "{bad:?} got {answer:?}");
        assert!(answer.matches("HTTP/1.1").count() <= 1, "{bad:?} got {answer:?}");
    }
    let long = format!("X-Long: {}\r\n", "a".repeat(1 << 20));
    let many: String = (0..1_000).map(|n| format!("X-{n}: a\r\n")).collect();
    for lines in [long, many] {
        let head = format!("GET / HTTP/1.1\r\nHost: peer.test\r\n{lines}\r\n");
        let answer = answered(from, at, head.as_bytes())?;
        // If unread data is left, the connection is reset, and the response may be lost.
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 431"), "{answer}");
    }
    Ok(())
}

/// Opens connections that send nothing, or only the beginning of a request.
fn silent(from: &NetworkProbe, at: SocketAddr) -> Outcome<Vec<TcpStream>> {
    let connections = from.enter(move || {
        let connect = |number| {
            let mut stream = TcpStream::connect_timeout(&at, IO_TIMEOUT)?;
            if number % 2 == 1 {
                let _ = stream.write_all(b"GET / HTTP/1.1\r\nHost: peer.test\r\nX-");
            }
            stream.set_nonblocking(true)?;
            Ok(stream)
        };
        (0..SILENT_CONNECTIONS.0).map(connect).collect::<io::Result<Vec<_>>>()
    });
    Ok(connections?)
}

fn open(connections: &[TcpStream]) -> usize {
    let waits = |stream: &&TcpStream| {
        let peeked = stream.peek(&mut [0]);
        peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    };
    connections.iter().filter(waits).count()
}

/// Sends HTTP/2 requests and resets them at once, until the server closes the connection. Returns their number.
async fn reset_requests(stream: TcpStream) -> Outcome<usize> {
    stream.set_nonblocking(true)?;
    let io = TokioIo::new(tokio::net::TcpStream::from_std(stream)?);
    let (mut client, connection) = http2::handshake(TokioExecutor::new(), io).await?;
    tokio::spawn(connection);
    let mut sent = 0;
    while !client.is_closed() && sent < 200_000 {
        let ask = |_| {
            let request = Request::get("http://peer.test/slow?ms=1000").body(Empty::<Bytes>::new());
            request.map(|request| client.send_request(request))
        };
        let requests: Vec<_> = (0..100).map(ask).collect::<Result<_, _>>()?;
        tokio::task::yield_now().await;
        drop(requests);
        tokio::task::yield_now().await;
        sent += 100;
    }
    assert!(client.is_closed(), "{sent} requests and their ends were borne");
    Ok(sent)
}

pub(crate) fn hostile_clients_cost_the_others_nothing(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    peers::apply(fleet, 2, "")?;
    let nodes: Vec<_> =
        peers::hosts(fleet).into_iter().map(|host| SocketAddr::new(host.into(), 80)).collect();
    let victim = nodes[0];
    let from = NetworkProbe::of_host(fleet.cluster().rig().host(2));
    let others = ClientLoad::start(&ClientLoadOptions {
        nodes: nodes[..2].to_vec(),
        domain: "peer.test".to_owned(),
        path: "/".to_owned(),
        per_second: 50,
        connections: 2,
        sockets: 1,
        timeout: Duration::from_secs(10),
    });
    memory::grows_at_most(fleet, 0, MAX_GROWTH_KIB, |fleet| {
        nonsense(&from, victim)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let sent = runtime.block_on(reset_requests(connect(&from, victim)?))?;
        fleet.record("requests that were taken back", sent);
        let silent = silent(&from, victim)?;
        let left = until(Timeout::NORMAL, "connections to be closed", || match open(&silent) {
            left if left <= SILENT_CONNECTIONS.1 => Ok(left),
            left => Err(format!("{left} are open")),
        })?;
        observe(Duration::from_secs(3), || Ok(()))?;
        if is_long_run() {
            // The proxy waits half a minute for the headers of a request.
            until(Timeout(Duration::from_secs(45)), "the last to be closed", || {
                match open(&silent) {
                    0 => Ok(()),
                    left => Err(format!("{left} are open")),
                }
            })?;
        }
        Ok(format!("{} silent connections of one address, {left} kept", SILENT_CONNECTIONS.0))
    })?;
    let seen = others.finish();
    fleet.record("requests of others", seen.answered);
    assert!(seen.failed.is_empty() && seen.broken.is_empty(), "{seen:#?}");
    Ok(())
}
