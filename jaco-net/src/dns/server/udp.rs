//! Answers queries over UDP.

use std::{io, sync::Arc};

use tokio::{net::UdpSocket, task::JoinSet};

use super::ListenerContext;
use crate::dns::{
    query::{MAX_QUERY_BYTES, QueryTransport},
    resolver::PacketAction,
};

/// Answers datagrams until the socket fails.
pub(super) async fn serve(socket: UdpSocket, context: ListenerContext) -> io::Error {
    let socket = Arc::new(socket);
    let mut packet = vec![0; MAX_QUERY_BYTES];
    let mut reply = Vec::with_capacity(MAX_QUERY_BYTES);
    let mut in_flight = JoinSet::new();
    loop {
        let (length, from) = match socket.recv_from(&mut packet).await {
            Ok(received) => received,
            // The error belongs to a reply that was sent, not to the socket.
            Err(error) if is_peer_error(&error) => continue,
            Err(error) => return error,
        };
        let addresses = (context.at, from);
        let packet = &packet[..length];
        let resolver = &context.resolver;
        let seed = rand::random();
        match resolver.handle_packet(packet, addresses, QueryTransport::Udp, seed, &mut reply) {
            PacketAction::Ignore => continue,
            PacketAction::Reply => {}
            PacketAction::Wait(pending) => match Arc::clone(&context.permits).try_acquire_owned() {
                Err(_) => context.resolver.reject_overloaded(&pending, &mut reply),
                Ok(permit) => {
                    let socket = Arc::clone(&socket);
                    let context = context.clone();
                    in_flight.spawn(async move {
                        let mut reply = Vec::new();
                        context.resolver.finish(*pending, &mut reply).await;
                        let _lost = socket.send_to(&reply, from).await;
                        drop(permit);
                    });
                    while in_flight.try_join_next().is_some() {}
                    continue;
                }
            },
        }
        // A reply that cannot be sent counts as lost. The client repeats its query.
        let _lost = socket.send_to(&reply, from).await;
    }
}

fn is_peer_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, ConnectionReset, Interrupted, WouldBlock};
    matches!(error.kind(), ConnectionRefused | ConnectionReset | Interrupted | WouldBlock)
}
