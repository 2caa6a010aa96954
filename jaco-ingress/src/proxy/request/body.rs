//! Forwards request bodies without buffering them, and limits their size and their pauses.

use std::{
    fmt,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::time::{Instant, Sleep};

use crate::proxy::upstream::http2::Http2StreamGuard;

/// The reason for which a request body is incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BodyFault {
    #[error("the request body is too large")]
    TooLarge,
    #[error("timed out while reading the request body")]
    TooSlow,
    #[error("the client disconnected or sent an invalid request body")]
    Broken,
}

/// The state that the body of a request shares with the task that waits for the response.
#[derive(Debug)]
pub(crate) struct UploadProgress {
    /// An encoded [`BodyFault`], see [`UploadProgress::fault`]. Zero if there is none.
    state: AtomicU8,
    since: Instant,
    /// The time of the last received data, in milliseconds after `since`.
    last_activity: AtomicU64,
    /// True while the upstream could take more data than the client has sent.
    awaits_client: AtomicBool,
    /// True if the response has started.
    is_answered: AtomicBool,
}

impl UploadProgress {
    fn new() -> Self {
        Self {
            state: AtomicU8::new(0),
            since: Instant::now(),
            last_activity: AtomicU64::new(0),
            awaits_client: AtomicBool::new(false),
            is_answered: AtomicBool::new(false),
        }
    }

    /// Returns the time at which the last data was received.
    pub(crate) fn last_activity(&self) -> Instant {
        self.since + Duration::from_millis(self.last_activity.load(Relaxed))
    }

    /// Returns true while the upstream could take more data than the client has sent.
    pub(crate) fn awaits_client(&self) -> bool {
        self.awaits_client.load(Relaxed)
    }

    /// Ends the limit for pauses: from now on, client and upstream may send whenever they want.
    pub(crate) fn mark_answered(&self) {
        self.is_answered.store(true, Relaxed);
    }

    pub(crate) fn fault(&self) -> Option<BodyFault> {
        match self.state.load(Relaxed) {
            1 => Some(BodyFault::TooLarge),
            2 => Some(BodyFault::TooSlow),
            3 => Some(BodyFault::Broken),
            _ => None,
        }
    }

    fn fail(&self, fault: BodyFault) -> BodyFault {
        let state = match fault {
            BodyFault::TooLarge => 1,
            BodyFault::TooSlow => 2,
            BodyFault::Broken => 3,
        };
        self.state.store(state, Relaxed);
        self.awaits_client.store(false, Relaxed);
        fault
    }

    fn record_activity(&self) {
        let last_activity = u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last_activity.store(last_activity, Relaxed);
    }
}

/// The body of a request that is sent to an upstream.
pub(crate) struct RequestBody(Option<Box<LimitedBody>>);

struct LimitedBody {
    incoming: Incoming,
    progress: Arc<UploadProgress>,
    remaining: u64,
    /// The longest pause before the response starts.
    timeout: Option<Duration>,
    timer: Option<Pin<Box<Sleep>>>,
    drops_trailers: bool,
    /// The stream on which the body is sent, if the upstream speaks HTTP/2.
    _stream: Option<Http2StreamGuard>,
}

impl fmt::Debug for RequestBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RequestBody").field(&self.0.is_some()).finish()
    }
}

impl RequestBody {
    pub(crate) const EMPTY: Self = Self(None);

    /// Forwards at most `max_bytes` of `incoming`. Fails if no data arrives for `timeout`, unless the response has
    /// started.
    pub(crate) fn new(
        incoming: Incoming,
        max_bytes: Option<u64>,
        timeout: Option<Duration>,
    ) -> Self {
        if incoming.is_end_stream() {
            return Self::EMPTY;
        }
        let progress = Arc::new(UploadProgress::new());
        let remaining = max_bytes.unwrap_or(u64::MAX);
        Self(Some(Box::new(LimitedBody {
            incoming,
            progress,
            remaining,
            timeout,
            timer: None,
            drops_trailers: false,
            _stream: None,
        })))
    }

    /// Leaves the trailers out, because some servers read them as headers.
    pub(crate) fn drop_trailers(&mut self) {
        if let Some(body) = &mut self.0 {
            body.drops_trailers = true;
        }
    }

    /// Counts a stream as open until this body is dropped.
    pub(crate) fn hold_stream(&mut self, stream: Http2StreamGuard) {
        if let Some(body) = &mut self.0 {
            body._stream = Some(stream);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns `None` if there is no body.
    pub(crate) fn progress(&self) -> Option<Arc<UploadProgress>> {
        self.0.as_ref().map(|body| Arc::clone(&body.progress))
    }
}

impl LimitedBody {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyFault>>> {
        let frame = Pin::new(&mut self.incoming).poll_frame(cx);
        self.progress.awaits_client.store(frame.is_pending(), Relaxed);
        let Poll::Ready(frame) = frame else {
            ready!(self.poll_timeout(cx));
            return Poll::Ready(Some(Err(self.progress.fail(BodyFault::TooSlow))));
        };
        self.timer = None;
        Poll::Ready(match frame {
            None => {
                self.progress.record_activity();
                None
            }
            Some(Err(_)) => Some(Err(self.progress.fail(BodyFault::Broken))),
            Some(Ok(frame)) if self.drops_trailers && frame.is_trailers() => None,
            Some(Ok(frame)) => {
                self.progress.record_activity();
                let length = frame.data_ref().map_or(0, |data| data.len() as u64);
                match self.remaining.checked_sub(length) {
                    None => return Poll::Ready(Some(Err(self.progress.fail(BodyFault::TooLarge)))),
                    Some(remaining) => self.remaining = remaining,
                }
                Some(Ok(frame))
            }
        })
    }

    /// Returns `Ready` when the client has paused for too long.
    fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let is_answered = self.progress.is_answered.load(Relaxed);
        let Some(timeout) = self.timeout.filter(|_| !is_answered) else {
            self.timer = None;
            return Poll::Pending;
        };
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        timer.as_mut().poll(cx)
    }
}

impl Drop for LimitedBody {
    fn drop(&mut self) {
        self.progress.awaits_client.store(false, Relaxed);
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyFault;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyFault>>> {
        self.0.as_mut().map_or(Poll::Ready(None), |body| body.poll(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|body| body.incoming.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or(SizeHint::with_exact(0), |body| body.incoming.size_hint())
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::{Request, Response};
    use http_body_util::{BodyExt as _, Empty};
    use hyper::{server::conn::http1, service::service_fn};
    use hyper_util::rt::TokioIo;
    use tokio::{
        io::{AsyncWriteExt as _, duplex},
        sync::mpsc,
        time::sleep,
    };

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Receives a body whose client pauses for 90 seconds. `answered` is the time at which the response starts.
    async fn receive(timeout: Option<Duration>, answered: Duration) -> Result<Bytes, BodyFault> {
        let (mut client, stream) = duplex(1024);
        let (sender, mut received) = mpsc::channel(1);
        let service = service_fn(move |request: Request<Incoming>| {
            let sender = sender.clone();
            async move {
                let body = RequestBody::new(request.into_body(), None, timeout);
                let progress = body.progress().expect("a body");
                let (body, ()) = tokio::join!(body.collect(), async {
                    sleep(answered).await;
                    progress.mark_answered();
                });
                let body = body.map(|whole| whole.to_bytes());
                sender.send(body).await.expect("awaited");
                Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new()))
            }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        let head = b"POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2\r\n\r\n1";
        client.write_all(head).await.expect("taken");
        sleep(90 * SECOND).await;
        // The connection may be closed already.
        let _ = client.write_all(b"2").await;
        received.recv().await.expect("a result")
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_may_pause_as_long_as_it_wants_once_the_response_has_started() {
        let limit = Some(60 * SECOND);
        assert_eq!(receive(limit, 61 * SECOND).await, Err(BodyFault::TooSlow));
        for answered in [Duration::ZERO, 59 * SECOND] {
            assert_eq!(receive(limit, answered).await.as_deref(), Ok(&b"12"[..]));
        }
        assert_eq!(receive(None, 91 * SECOND).await.as_deref(), Ok(&b"12"[..]));
    }
}
