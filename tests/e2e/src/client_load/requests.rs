//! A client that keeps its HTTP connection as long as the server does.

use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use super::{ClientResults, SharedState};

/// Sends requests until the load ends. Every second request has a body, so the proxy must not retry it.
pub(super) fn run_client(shared: &SharedState, node: SocketAddr, each: Duration) -> ClientResults {
    let mut seen = ClientResults::default();
    let mut connection = None;
    for number in 0.. {
        shared.pace(number, each);
        if shared.is_over() {
            break;
        }
        let begun = Instant::now();
        let mut ask = || -> io::Result<String> {
            let stream = match connection.take() {
                Some(stream) => stream,
                None => {
                    seen.connections += 1;
                    open(node, shared.timeout)?
                }
            };
            let (stream, kept, answer) = ask(stream, shared, number % 2 == 1)?;
            connection = kept.then_some(stream);
            Ok(answer)
        };
        match ask() {
            Ok(answer) => {
                seen.answered += 1;
                let name = answer.split(' ').next().unwrap_or_default().to_owned();
                *seen.by.entry(name).or_default() += 1;
                seen.slowest = seen.slowest.max(begun.elapsed());
            }
            Err(error) => seen.failed.push(shared.failure(begun, node, error)),
        }
    }
    seen
}

type Connection = BufReader<TcpStream>;

fn open(node: SocketAddr, timeout: Duration) -> io::Result<Connection> {
    let stream = TcpStream::connect_timeout(&node, timeout)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(timeout))?;
    Ok(BufReader::new(stream))
}

/// Sends a request and reads the response. Returns the connection, true if it can be used again, and the body.
fn ask(
    mut connection: Connection,
    shared: &SharedState,
    with_body: bool,
) -> io::Result<(Connection, bool, String)> {
    let SharedState { domain, path, .. } = shared;
    let request = if with_body {
        format!("POST {path} HTTP/1.1\r\nHost: {domain}\r\nContent-Length: 5\r\n\r\nhello")
    } else {
        format!("GET {path} HTTP/1.1\r\nHost: {domain}\r\n\r\n")
    };
    connection.get_mut().write_all(request.as_bytes())?;
    let mut head = String::new();
    let mut length = 0;
    let mut kept = true;
    loop {
        let start = head.len();
        if connection.read_line(&mut head)? == 0 {
            return Err(io::Error::other(format!("the connection was closed after {head:?}")));
        }
        let line = head[start..].trim_end().to_ascii_lowercase();
        match line.split_once(':').map(|(name, value)| (name, value.trim())) {
            Some(("content-length", value)) => length = value.parse().map_err(io::Error::other)?,
            Some(("connection", "close")) => kept = false,
            _ if line.is_empty() => break,
            _ => {}
        }
    }
    let mut body = vec![0; length];
    connection.read_exact(&mut body)?;
    if !head.starts_with("HTTP/1.1 200 ") {
        let status = head.lines().next().unwrap_or_default();
        return Err(io::Error::other(format!("{status}: {}", String::from_utf8_lossy(&body))));
    }
    Ok((connection, kept, String::from_utf8_lossy(&body).into_owned()))
}
