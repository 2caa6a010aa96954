//! A client with a WebSocket that sends a message four times a second.

use std::{
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use tokio_tungstenite::tungstenite::{self, Error, Message, WebSocket};

use super::{ClientResults, SharedState};

const MESSAGE_INTERVAL: Duration = Duration::from_millis(250);

/// Sends messages until the load ends. Opens a new WebSocket when the server has closed one.
pub(super) fn run_client(shared: &SharedState, node: SocketAddr) -> ClientResults {
    let mut seen = ClientResults::default();
    let mut sent = 0;
    let mut open = None;
    while !shared.is_over() {
        shared.pace(sent, MESSAGE_INTERVAL);
        sent += 1;
        let begun = Instant::now();
        let mut socket = match open.take().map_or_else(|| connect(node, shared), Ok) {
            Ok(socket) => socket,
            Err(why) => {
                seen.broken.push(shared.failure(begun, node, why));
                continue;
            }
        };
        match talk(&mut socket, sent) {
            Ok(true) => {
                seen.messages += 1;
                open = Some(socket);
            }
            Ok(false) => seen.closed += 1,
            Err(why) => seen.broken.push(shared.failure(begun, node, why)),
        }
    }
    seen
}

fn connect(node: SocketAddr, shared: &SharedState) -> Result<WebSocket<TcpStream>, String> {
    let SharedState { domain, timeout, .. } = shared;
    let opened = || -> std::io::Result<TcpStream> {
        let stream = TcpStream::connect_timeout(&node, *timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(*timeout))?;
        Ok(stream)
    };
    let stream = opened().map_err(|error| error.to_string())?;
    let opened = tungstenite::client(format!("ws://{domain}/ws"), stream);
    opened.map(|(socket, _)| socket).map_err(|error| format!("cannot be opened: {error}"))
}

/// Sends a message and reads the answer. Returns false if the server has closed the WebSocket properly.
fn talk(socket: &mut WebSocket<TcpStream>, number: u32) -> Result<bool, String> {
    let text = number.to_string();
    let mut exchange = || -> Result<bool, Error> {
        // After a failed send, the last messages of the server can still be read.
        let sent = socket.send(Message::text(text.clone()));
        loop {
            match socket.read() {
                Ok(Message::Text(answer)) if answer.ends_with(&format!(" {text}")) => {
                    return Ok(true);
                }
                Ok(Message::Close(_)) | Err(Error::ConnectionClosed) => return Ok(false),
                Ok(_) => {}
                Err(error) => return Err(sent.err().unwrap_or(error)),
            }
        }
    };
    exchange().map_err(|error| error.to_string())
}
