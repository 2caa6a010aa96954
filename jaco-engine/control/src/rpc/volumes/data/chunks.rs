//! Carries streams of volume data, and tells a complete stream from one that was cut off.
//!
//! A gRPC stream may end without an error although its sender has not finished, for example when
//! the node shuts down. Senders therefore mark the end, and receivers require the mark. Everywhere
//! else, a stream that ends without an error is complete.

use std::{future::ready, sync::Arc};

use bytes::Bytes;
use futures::{
    Stream, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    pb,
};
use tokio_util::sync::CancellationToken;
use tonic::{Response, Streaming};

use super::VolumeChunks;
use crate::rpc::{
    Api,
    transport::stream::{Answers, Gone, answers},
};

/// An item of a stream whose sender marks the end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumeStreamItem {
    /// A piece of the data.
    Data(Bytes),
    /// The data is complete.
    End,
}

/// Returns the data before the end mark, and fails if the mark never comes.
pub fn require_end(
    items: impl Stream<Item = Result<VolumeStreamItem, ApiError>> + Send + 'static,
) -> VolumeChunks {
    let chunks = stream::try_unfold(items.boxed(), |mut items| async move {
        match items.try_next().await? {
            Some(VolumeStreamItem::Data(data)) => Ok(Some((data, items))),
            Some(VolumeStreamItem::End) => Ok(None),
            None => Err(ApiError::new(
                ErrorCode::NodeUnreachable,
                "the other node has ended the stream early",
            )),
        }
    });
    chunks.boxed()
}

/// Appends the end mark to chunks. Receivers stop at the first error, so they never see both.
pub(super) fn mark_end(
    chunks: VolumeChunks,
) -> BoxStream<'static, Result<VolumeStreamItem, ApiError>> {
    let end = stream::iter([Ok(VolumeStreamItem::End)]);
    chunks.map_ok(VolumeStreamItem::Data).chain(end).boxed()
}

/// Ends chunks with `error` if `interruption` is cancelled before they are complete.
pub fn interrupt_chunks(
    chunks: VolumeChunks,
    interruption: CancellationToken,
    error: ApiError,
) -> VolumeChunks {
    let items = mark_end(chunks).take_until(interruption.cancelled_owned());
    require_end(items.chain(stream::iter([Err(error)])))
}

/// Polls chunks in a task of their own, so that their work continues while the receiver is busy.
pub fn poll_in_background(api: &Arc<Api>, chunks: VolumeChunks) -> VolumeChunks {
    let items = send_stream(api, mark_end(chunks)).into_inner();
    require_end(items.err_into::<ApiError>())
}

/// Returns the chunks before the first error, for a request, which cannot carry one. The receiver
/// sees by their content that they are incomplete.
pub(super) fn stop_at_error(chunks: VolumeChunks) -> BoxStream<'static, Bytes> {
    chunks.scan((), |(), chunk| ready(chunk.ok())).boxed()
}

/// Returns the data of a stream without an end mark.
pub(in crate::rpc) fn read_chunks(messages: Streaming<pb::VolumeChunk>) -> VolumeChunks {
    messages.map_ok(|chunk| chunk.data).err_into().boxed()
}

/// Responds with chunks, and marks their end with an empty one.
pub(in crate::rpc) fn respond(
    api: &Arc<Api>,
    chunks: VolumeChunks,
) -> Response<Answers<pb::VolumeChunk>> {
    let data = chunks.try_filter(|chunk| ready(!chunk.is_empty()));
    let end = stream::iter([Ok(Bytes::new())]);
    let messages = data.chain(end).map_ok(|data| pb::VolumeChunk { data });
    send_stream(api, messages.boxed())
}

/// Responds with messages until their end, their first error, or the loss of the receiver.
pub(super) fn send_stream<T: Send + 'static>(
    api: &Arc<Api>,
    mut messages: BoxStream<'static, Result<T, ApiError>>,
) -> Response<Answers<T>> {
    answers(api, |client| {
        Box::pin(async move {
            loop {
                let next = tokio::select! {
                    next = messages.next() => next,
                    () = client.gone() => return Err(Gone),
                };
                match next {
                    Some(Ok(message)) => client.send(message).await?,
                    Some(Err(error)) => {
                        client.fail(error).await;
                        return Ok(());
                    }
                    None => return Ok(()),
                }
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: Bytes = Bytes::from_static(b"rows");

    async fn collect(chunks: VolumeChunks) -> Result<Vec<Bytes>, ErrorCode> {
        chunks.try_collect().await.map_err(|error| error.code)
    }

    #[tokio::test]
    async fn a_stream_is_complete_only_with_its_end_mark() {
        let data = Ok(VolumeStreamItem::Data(ROWS));

        let whole = require_end(stream::iter([data.clone(), Ok(VolumeStreamItem::End)]));
        assert_eq!(collect(whole).await, Ok(vec![ROWS]));

        let cut_off = require_end(stream::iter([data]));
        assert_eq!(collect(cut_off).await, Err(ErrorCode::NodeUnreachable));
    }

    #[tokio::test]
    async fn an_interrupted_stream_does_not_look_complete() {
        let interruption = CancellationToken::new();
        let error = ApiError::new(ErrorCode::Conflict, "interrupted");
        let interruptible = || {
            interrupt_chunks(stream::iter([Ok(ROWS)]).boxed(), interruption.clone(), error.clone())
        };
        assert_eq!(collect(interruptible()).await, Ok(vec![ROWS]));

        interruption.cancel();
        assert_eq!(collect(interruptible()).await, Err(ErrorCode::Conflict));
    }
}
