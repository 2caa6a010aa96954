//! Transfers messages between a client of this node and the node that executes its call.

use std::sync::Arc;

use futures::{Stream, StreamExt as _, stream::BoxStream};
use jaco_model::model::NodeName;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use super::{super::Api, relayed};
use crate::rpc::transport::stream::{Answers, Gone, StreamClient, answers};

/// Maximum number of messages that wait for the other node.
const MAX_WAITING_MESSAGES: usize = 4;

/// Sends messages to the other node: they come out of the stream with which the call is made.
pub(in super::super) struct MessageSender<U> {
    sender: mpsc::Sender<U>,
}

impl<U: Send + 'static> MessageSender<U> {
    /// Creates the sender and its stream, whose first message is `start`.
    pub(in super::super) fn begin(start: U) -> (Self, impl Stream<Item = U> + Send + 'static) {
        let (sender, receiver) = mpsc::channel(MAX_WAITING_MESSAGES);
        let first = futures::stream::once(async { start });
        (Self { sender }, first.chain(ReceiverStream::new(receiver)))
    }

    /// Sends all inputs. Fails when the caller disconnects.
    pub(in super::super) async fn fill(
        self,
        mut inputs: BoxStream<'static, Result<U, Status>>,
    ) -> Result<(), Gone> {
        while let Some(input) = inputs.next().await {
            if self.sender.send(input.map_err(|_| Gone)?).await.is_err() {
                // The other node accepts nothing more; its answer says why.
                break;
            }
        }
        Ok(())
    }
}

/// Transfers messages in both directions until the other node has finished its answer. When the caller disconnects, the
/// call is dropped, which the other node notices.
pub(in super::super) fn pass_on<U: Send + 'static, T: Send + 'static>(
    api: &Arc<Api>,
    node: NodeName,
    inputs: BoxStream<'static, Result<U, Status>>,
    upstream: MessageSender<U>,
    outputs: Streaming<T>,
) -> Response<Answers<T>> {
    answers(api, |reader| Box::pin(carry(node, upstream.fill(inputs), outputs, reader)))
}

/// Transfers answers until there are no more.
pub(in super::super) fn pass_back<T: Send + 'static>(
    api: &Arc<Api>,
    node: NodeName,
    outputs: Streaming<T>,
) -> Response<Answers<T>> {
    answers(api, |reader| Box::pin(carry(node, async { Ok(()) }, outputs, reader)))
}

async fn carry<T: Send + 'static>(
    node: NodeName,
    filling: impl Future<Output = Result<(), Gone>> + Send,
    mut outputs: Streaming<T>,
    reader: StreamClient<T>,
) -> Result<(), Gone> {
    let mut filling = std::pin::pin!(filling);
    let mut filled = false;
    loop {
        tokio::select! {
            result = &mut filling, if !filled => {
                result?;
                filled = true;
            }
            output = outputs.message() => match output {
                Ok(Some(output)) => reader.send(output).await?,
                Ok(None) => return Ok(()),
                Err(status) => {
                    reader.fail(relayed(&node, status)).await;
                    return Ok(());
                }
            },
            () = reader.gone() => return Err(Gone),
        }
    }
}
