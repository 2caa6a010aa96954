//! Exchanges single messages with a name server.

use std::{io, net::SocketAddr, time::Duration};

use hickory_proto::{
    op::{Message, MessageType, OpCode, Query},
    rr::{Name, RData, RecordType},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks over UDP, and over TCP if that gives no complete response.
pub(super) async fn ask(server: SocketAddr, name: &Name, kind: RecordType) -> Option<Message> {
    let mut question = Message::new(rand::random(), MessageType::Query, OpCode::Query);
    question.add_query(Query::query(name.clone(), kind));
    question.metadata.recursion_desired = true;
    let bytes = question.to_vec().ok()?;

    if let Some(response) = receive(question.id, send_udp(server, &bytes)).await {
        return Some(response);
    }
    receive(question.id, send_tcp(server, &bytes)).await
}

/// Returns the result of an exchange if it is the complete response to the question with this id,
/// and arrives in time.
async fn receive(id: u16, exchange: impl Future<Output = io::Result<Vec<u8>>>) -> Option<Message> {
    let Ok(Ok(bytes)) = timeout(QUERY_TIMEOUT, exchange).await else { return None };
    let response = Message::from_vec(&bytes).ok()?;
    if response.id != id || response.truncation {
        return None;
    }
    Some(response)
}

/// Returns whether a response has a TXT record with this value.
pub(super) fn has_text(reply: &Message, value: &str) -> bool {
    reply.answers.iter().any(|record| match &record.data {
        RData::TXT(text) => text.txt_data.concat() == value.as_bytes(),
        _ => false,
    })
}

async fn send_udp(server: SocketAddr, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    socket.connect(server).await?;
    socket.send(bytes).await?;

    let mut reply = Vec::with_capacity(4096);
    socket.recv_buf(&mut reply).await?;
    Ok(reply)
}

pub(super) async fn send_tcp(server: SocketAddr, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], bytes].concat()).await?;

    let mut reply = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}
