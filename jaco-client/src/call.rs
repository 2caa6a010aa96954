//! Makes one call: adds the token, limits the time and retries where that is safe.

use std::time::Duration;

use jaco_model::pb::OUTDATED_HEADER;
use tokio::time::Instant;
use tonic::{Request, Response, Status, transport::Channel};

use crate::{
    Client, Error, Notice,
    retry::{self, Idempotent, RetryDecision},
};

/// Largest message that is accepted. Streams are paged, so only a huge manifest comes near it.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;

impl Client {
    /// Makes a call with `send` on the first server that answers.
    pub(crate) async fn call<Req, Resp, F, Fut>(
        &self,
        idempotent: Idempotent,
        message: &Req,
        send: F,
    ) -> Result<Resp, Error>
    where
        Req: Clone,
        F: Fn(Channel, Request<Req>) -> Fut,
        Fut: Future<Output = Result<Response<Resp>, Status>>,
    {
        let attempts = self.call_with_retries(idempotent, message, send);
        match self.inner.timeout {
            None => attempts.await,
            Some(after) => {
                tokio::time::timeout(after, attempts).await.unwrap_or(Err(Error::Timeout { after }))
            }
        }
    }

    /// Makes a call like [`Self::call`], but without the time limit.
    pub(crate) async fn call_with_retries<Req, Resp, F, Fut>(
        &self,
        idempotent: Idempotent,
        message: &Req,
        send: F,
    ) -> Result<Resp, Error>
    where
        Req: Clone,
        F: Fn(Channel, Request<Req>) -> Fut,
        Fut: Future<Output = Result<Response<Resp>, Status>>,
    {
        let begun = Instant::now();
        let mut elections = 0;
        let mut restarts = 0;
        let mut lost_servers = 0;
        let mut is_unsent = true;
        loop {
            let error = match self.send_once(message, &send).await {
                Ok(answer) => return Ok(answer),
                Err(e) => e,
            };
            let decision = retry::decide(&error, idempotent);
            tracing::debug!(%error, ?decision, "call failed");
            match decision {
                RetryDecision::GiveUp => return Err(error),
                RetryDecision::OtherServer => {
                    lost_servers += 1;
                    is_unsent &= retry::is_unsent(&error);
                    self.inner.disconnect().await;
                    if let Err(error) = self.inner.switch_server(error, lost_servers) {
                        if !(is_unsent && self.awaits_restart && self.inner.may_return()) {
                            return Err(error);
                        }
                        self.pause(begun, &mut restarts, Notice::ConnectionLost, error).await?;
                    }
                }
                RetryDecision::Wait => {
                    self.pause(begun, &mut elections, Notice::NoLeader, error).await?;
                }
            }
        }
    }

    /// Waits before the next attempt of a call, or returns its error when the time is over. Sends the notice before the first
    /// pause.
    async fn pause(
        &self,
        begun: Instant,
        pauses: &mut u32,
        notice: Notice,
        error: Error,
    ) -> Result<(), Error> {
        let delay = retry::delay_before(*pauses);
        if remaining_time(begun, self.inner.retry_for) < delay {
            return Err(error);
        }
        if *pauses == 0 {
            self.inner.notify(notice);
        }
        *pauses += 1;
        tokio::time::sleep(delay).await;
        Ok(())
    }

    /// Makes a call whose message cannot be cloned, such as a stream. It is not retried.
    pub(crate) async fn call_once<Req, Resp, F, Fut>(
        &self,
        message: Req,
        send: F,
    ) -> Result<Resp, Error>
    where
        F: FnOnce(Channel, Request<Req>) -> Fut,
        Fut: Future<Output = Result<Response<Resp>, Status>>,
    {
        let channel = self.inner.channel().await?;
        Ok(self.open(send(channel, self.authorized(message)).await?))
    }

    /// Returns the content of an answer.
    fn open<Resp>(&self, answer: Response<Resp>) -> Resp {
        let silent_for = answer.metadata().get(OUTDATED_HEADER);
        let silent_for = silent_for.and_then(|millis| millis.to_str().ok()?.parse().ok());
        if let Some(silent_for) = silent_for {
            self.inner.notify_outdated(Duration::from_millis(silent_for));
        }
        answer.into_inner()
    }

    fn authorized<Req>(&self, message: Req) -> Request<Req> {
        let mut request = Request::new(message);
        if let Some(authorization) = &self.inner.authorization {
            request.metadata_mut().insert("authorization", authorization.clone());
        }
        request
    }

    async fn send_once<Req, Resp, F, Fut>(&self, message: &Req, send: &F) -> Result<Resp, Error>
    where
        Req: Clone,
        F: Fn(Channel, Request<Req>) -> Fut,
        Fut: Future<Output = Result<Response<Resp>, Status>>,
    {
        let channel = self.inner.channel().await?;
        Ok(self.open(send(channel, self.authorized(message.clone())).await?))
    }
}

fn remaining_time(begun: Instant, limit: Duration) -> Duration {
    limit.saturating_sub(begun.elapsed())
}

/// Returns a new request id. The cluster carries out only the first request with an id.
pub(crate) fn request_id() -> String {
    uuid::Uuid::new_v4().to_string()
}
