//! Forwards connections to ports of containers.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, stream::BoxStream};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, NodeName, Principal, ReplicaId, ServiceName},
    pb::{self, forward_input, forward_output::Output},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::{Response, Status, Streaming};

use super::{
    location::{AuthorizedExec, ExecTarget, Location, RemoteNode},
    target::ReplicaSelector,
};
use crate::rpc::{
    Api, Duplex,
    relay::{MessageSender, pass_on, relayed},
    transport::stream::{Answers, Gone, StreamClient, answers},
};

/// Maximum bytes of one message.
const PIECE_BYTES: usize = 32 << 10;

pub(in super::super) fn port(port: u32) -> Result<u16, ApiError> {
    u16::try_from(port)
        .ok()
        .filter(|port| *port > 0)
        .ok_or_else(|| ApiError::new(ErrorCode::ValidationFailed, format!("{port} is not a port")))
}

/// Returns the bytes that the caller sends after the first message.
pub(super) fn data(
    inputs: Streaming<pb::ForwardInput>,
) -> BoxStream<'static, Result<Bytes, Status>> {
    inputs
        .map(|input| {
            Ok(match input?.input {
                Some(forward_input::Input::Data(data)) => data,
                Some(forward_input::Input::Start(_)) | None => Bytes::new(),
            })
        })
        .boxed()
}

/// An open connection to a container on this node, or through another node.
pub(super) enum OpenConnection {
    Here(ReplicaId, Box<dyn Duplex>),
    There(NodeName, MessageSender<pb::RelayForward>, Streaming<pb::ForwardOutput>),
}

/// Opens a connection to a port of a container.
pub(super) async fn open(
    api: &Api,
    target: ExecTarget,
    port: u16,
) -> Result<OpenConnection, ApiError> {
    match target.location {
        Location::Here => {
            let replica = target.found.replica.id.clone();
            let connection = connect(api, &replica, &target.found.container, port).await?;
            Ok(OpenConnection::Here(replica, connection))
        }
        Location::There(remote) => {
            let RemoteNode { mut client, header } = *remote;
            let start = pb::RelayForwardStart { header, port: port.into() };
            let message = pb::relay_forward::Message::Start(start);
            let (upstream, messages) =
                MessageSender::begin(pb::RelayForward { message: Some(message) });
            let answer = client.forward(messages).await;
            let outputs = answer.map_err(|s| relayed(&target.node, s))?.into_inner();
            Ok(OpenConnection::There(target.node, upstream, outputs))
        }
    }
}

/// Connects to a port of a service's best replica, and closes the connection without sending anything.
pub(in crate::rpc) async fn try_port(
    api: &Api,
    who: &Principal,
    deployment: &DeploymentName,
    service: ServiceName,
    port: u16,
) -> Result<(), ApiError> {
    let selector = ReplicaSelector::Service(deployment.clone(), service);
    let target = AuthorizedExec::admit(api, who.clone(), &selector)?.best(api)?;
    open(api, target, port).await?;
    Ok(())
}

/// Connects to a container of this node.
pub(in super::super) async fn connect(
    api: &Api,
    replica: &ReplicaId,
    container: &str,
    port: u16,
) -> Result<Box<dyn Duplex>, ApiError> {
    api.containers.connect(container, port).await.map_err(|error| ApiError {
        message: format!("replica {replica}: {}", error.message),
        ..error
    })
}

impl OpenConnection {
    /// Transfers bytes in both directions until both ends have closed.
    pub(super) fn carry(
        self,
        api: &Arc<Api>,
        data: BoxStream<'static, Result<Bytes, Status>>,
    ) -> Response<Answers<pb::ForwardOutput>> {
        match self {
            Self::Here(replica, connection) => forward(api, &replica, connection, data),
            Self::There(node, upstream, outputs) => {
                let data = data.map(|piece| {
                    let message = pb::relay_forward::Message::Data(piece?);
                    Ok(pb::RelayForward { message: Some(message) })
                });
                pass_on(api, node, data.boxed(), upstream, outputs)
            }
        }
    }
}

/// Transfers bytes to and from a connection of this node.
pub(in super::super) fn forward(
    api: &Arc<Api>,
    replica: &ReplicaId,
    connection: Box<dyn Duplex>,
    data: BoxStream<'static, Result<Bytes, Status>>,
) -> Response<Answers<pb::ForwardOutput>> {
    let place = pb::ReplicaPlace { replica: replica.to_string(), node: api.node.to_string() };
    answers(api, |reader| Box::pin(exchange(place, connection, data, reader)))
}

async fn exchange(
    place: pb::ReplicaPlace,
    connection: Box<dyn Duplex>,
    mut data: BoxStream<'static, Result<Bytes, Status>>,
    reader: StreamClient<pb::ForwardOutput>,
) -> Result<(), Gone> {
    reader.send(message(Output::Opened(place))).await?;
    let (mut from, mut to) = tokio::io::split(connection);
    let sending = async {
        while let Some(piece) = data.next().await {
            // A broken stream ends the connection. The regular end of the stream only ends sending.
            let piece = piece.map_err(|_| Gone)?;
            if to.write_all(&piece).await.is_err() {
                // The receiving side reports what happened to the connection.
                return Ok(());
            }
        }
        let _ = to.shutdown().await;
        Ok(())
    };
    let receiving = async {
        let mut piece = BytesMut::new();
        loop {
            piece.reserve(PIECE_BYTES);
            match from.read_buf(&mut piece).await {
                Ok(0) => return reader.send(message(Output::End(true))).await,
                Ok(_) => reader.send(message(Output::Data(piece.split().freeze()))).await?,
                Err(error) => {
                    let lost = format!("the connection was lost: {error}");
                    reader.fail(ApiError::new(ErrorCode::PortUnreachable, lost)).await;
                    return Err(Gone);
                }
            }
        }
    };
    tokio::select! {
        both = async { tokio::try_join!(sending, receiving) } => both.map(drop),
        () = reader.gone() => Err(Gone),
    }
}

fn message(output: Output) -> pb::ForwardOutput {
    pb::ForwardOutput { output: Some(output) }
}
