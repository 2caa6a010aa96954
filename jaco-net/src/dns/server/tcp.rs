//! Answers queries over TCP. One stream may have several queries, which are answered in any order.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::Mutex,
    task::{Id, JoinSet},
    time::timeout,
};

use super::ListenerContext;
use crate::dns::{
    query::{MAX_QUERY_BYTES, QueryTransport},
    resolver::PacketAction,
};

/// Time limit for an idle client, for sending one query, and for reading one answer (RFC 7766).
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of open streams of one bridge.
const MAX_STREAMS: usize = 64;
/// Maximum number of open streams of one client.
const MAX_STREAMS_PER_CLIENT: usize = 16;
/// Maximum number of pending queries of one stream. The next query is read after that.
const MAX_WAITING_QUERIES_PER_STREAM: usize = 16;
/// Pause after the process could not accept a stream, because it has too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Answers streams. An error of `accept` concerns a client or the process, so the socket stays open.
pub(super) async fn serve(listener: TcpListener, context: ListenerContext) -> io::Error {
    let mut streams = JoinSet::new();
    let mut clients: HashMap<Id, IpAddr> = HashMap::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) => {
                    let client = from.ip();
                    let of_client = clients.values().filter(|other| **other == client).count();
                    let has_capacity =
                        streams.len() < MAX_STREAMS && of_client < MAX_STREAMS_PER_CLIENT;
                    if has_capacity && context.resolver.serves(context.at, client) {
                        let context = context.clone();
                        let serving = async move { serve_stream(stream, from, &context).await };
                        clients.insert(streams.spawn(serving).id(), client);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => return error,
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
            },
            Some(ended) = streams.join_next_with_id() => {
                clients.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
            }
        }
    }
}

/// Answers the queries of one stream until the client sends no more or is too slow.
async fn serve_stream(stream: TcpStream, from: SocketAddr, context: &ListenerContext) {
    let (mut reader, writer) = stream.into_split();
    let writer = Arc::new(Mutex::new(writer));
    let mut in_flight = JoinSet::new();
    let mut packet = vec![0; MAX_QUERY_BYTES];
    let mut reply = Vec::new();
    while let Ok(Ok(length)) = timeout(IDLE_TIMEOUT, read_query(&mut reader, &mut packet)).await {
        let packet = &packet[..length];
        let addresses = (context.at, from);
        let resolver = &context.resolver;
        let seed = rand::random();
        match resolver.handle_packet(packet, addresses, QueryTransport::Tcp, seed, &mut reply) {
            PacketAction::Ignore => break,
            PacketAction::Reply => {}
            PacketAction::Wait(pending) => match Arc::clone(&context.permits).try_acquire_owned() {
                Err(_) => context.resolver.reject_overloaded(&pending, &mut reply),
                Ok(permit) => {
                    if in_flight.len() >= MAX_WAITING_QUERIES_PER_STREAM {
                        in_flight.join_next().await;
                    }
                    while in_flight.try_join_next().is_some() {}
                    let writer = Arc::clone(&writer);
                    let context = context.clone();
                    in_flight.spawn(async move {
                        let mut reply = Vec::new();
                        context.resolver.finish(*pending, &mut reply).await;
                        let _closed = write_reply(&writer, &reply).await;
                        drop(permit);
                    });
                    continue;
                }
            },
        }
        if write_reply(&writer, &reply).await.is_err() {
            break;
        }
    }
    // Pending queries are answered even if the client has closed its sending side.
    while in_flight.join_next().await.is_some() {}
}

/// Reads one query. A query that is too long is an error.
async fn read_query(reader: &mut OwnedReadHalf, packet: &mut [u8]) -> io::Result<usize> {
    let length = usize::from(reader.read_u16().await?);
    let packet = packet.get_mut(..length).ok_or(io::ErrorKind::InvalidData)?;
    reader.read_exact(packet).await
}

async fn write_reply(writer: &Mutex<OwnedWriteHalf>, reply: &[u8]) -> io::Result<()> {
    let length = u16::try_from(reply.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    let framed = [&length.to_be_bytes()[..], reply].concat();
    let write = async { writer.lock().await.write_all(&framed).await };
    timeout(IDLE_TIMEOUT, write).await.map_err(|_| io::ErrorKind::TimedOut)?
}
