//! Streams of answers. Each has one task and a bounded buffer, and ends with the listener or when the client
//! disconnects.

use std::sync::Arc;

use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use jaco_model::error::{ApiError, ErrorCode};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use crate::rpc::Api;

/// Maximum number of answers that wait for the client. A slow client delays only its own stream.
const MAX_WAITING_ANSWERS: usize = 16;

/// A stream of answers.
pub(crate) type Answers<T> = ReceiverStream<Result<T, Status>>;

/// The client of a stream, to which the stream's task sends its answers.
pub(crate) struct StreamClient<T> {
    sender: mpsc::Sender<Result<T, Status>>,
}

/// The client has disconnected: the task ends.
#[derive(Debug)]
pub(crate) struct Gone;

impl<T> StreamClient<T> {
    /// Sends one answer, as soon as the client has room for it.
    pub(crate) async fn send(&self, answer: T) -> Result<(), Gone> {
        self.sender.send(Ok(answer)).await.map_err(|_| Gone)
    }
    /// Works on these answers at the same time, and sends each as soon as it is ready.
    pub(crate) async fn send_when_ready(
        &self,
        mut answers: FuturesUnordered<impl Future<Output = T>>,
    ) -> Result<(), Gone> {
        loop {
            tokio::select! {
                answer = answers.next() => match answer {
                    Some(answer) => self.send(answer).await?,
                    None => return Ok(()),
                },
                () = self.gone() => return Err(Gone),
            }
        }
    }
    /// Ends the answers with an error.
    pub(crate) async fn fail(&self, error: ApiError) {
        // A client that has disconnected needs no error.
        let _ = self.sender.send(Err(error.into())).await;
    }
    /// Waits until the client has disconnected.
    pub(crate) async fn gone(&self) {
        self.sender.closed().await;
    }
}

#[cfg(test)]
impl<T> StreamClient<T> {
    /// Returns a client and what it receives.
    pub(crate) fn pair() -> (Self, mpsc::Receiver<Result<T, Status>>) {
        let (sender, receiver) = mpsc::channel(MAX_WAITING_ANSWERS);
        (Self { sender }, receiver)
    }
}

/// Creates a stream of answers, and starts the task that sends them.
pub(crate) fn answers<T: Send + 'static>(
    api: &Arc<Api>,
    work: impl FnOnce(StreamClient<T>) -> BoxFuture<'static, Result<(), Gone>>,
) -> Response<Answers<T>> {
    let (sender, receiver) = mpsc::channel(MAX_WAITING_ANSWERS);
    let task = work(StreamClient { sender: sender.clone() });
    let stopping = api.stopping.clone();
    api.streams.spawn(async move {
        tokio::select! {
            _ = task => {}
            () = stopping.cancelled() => {
                let end = ApiError::new(ErrorCode::NoLeader, "this node is shutting down");
                let _ = sender.try_send(Err(end.into()));
            }
        }
    });
    Response::new(ReceiverStream::new(receiver))
}
