//! Ends the streams of a request in both directions when its token is revoked, replaced or expired.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use http::{HeaderMap, HeaderValue};
use http_body::Frame;
use jaco_raft::{clock::Clock, watch::StateWatch};
use jaco_state::state::State;
use tonic::{Status, body::Body};

use crate::admission::{self, Peer};

/// Time between two checks of a token that expires. The clock of a host may jump.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The end of the token of one request. It resolves to the status that a new request would get.
#[derive(Clone)]
pub(super) struct TokenEnd(Shared<BoxFuture<'static, Status>>);

impl TokenEnd {
    pub(super) fn new(
        mut states: StateWatch,
        clock: Arc<dyn Clock>,
        peer: Peer,
        header: HeaderValue,
    ) -> Self {
        let end = async move {
            loop {
                let state = states.newest();
                let credentials = Some(header.as_bytes());
                let who = match admission::authenticate(&state, &peer, credentials, clock.now()) {
                    Ok(who) => who,
                    Err(error) => return Status::from(error),
                };
                let token = state.token(&who.identity).cloned();
                let expires = token.as_ref().is_some_and(|token| token.expires_at.is_some());
                drop(state);

                let has_changed = |state: &State| state.token(&who.identity) != token.as_ref();
                tokio::select! {
                    Ok(_) = states.wait_until(has_changed) => {}
                    () = tokio::time::sleep(CHECK_INTERVAL), if expires => {}
                    // The node is shutting down, which ends the streams.
                    else => std::future::pending().await,
                }
            }
        };
        Self(end.boxed().shared())
    }

    /// Makes the body of a request fail at the end of the token, so that a client which reads no
    /// response cannot go on writing.
    pub(super) fn guard_request(&self, inner: Body) -> Body {
        Body::new(GuardedBody { inner, end: self.clone(), position: Position::Request })
    }

    /// Ends the body of a response at the end of the token. A complete response of one message
    /// still arrives: its command has taken effect, and may have been the one that replaced the
    /// token.
    pub(super) fn guard_response(&self, inner: Body) -> Body {
        Body::new(GuardedBody { inner, end: self.clone(), position: Position::FirstMessage })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Request,
    FirstMessage,
    LaterMessage,
    Ended,
}

struct GuardedBody {
    inner: Body,
    end: TokenEnd,
    position: Position,
}

impl http_body::Body for GuardedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let position = self.position;
        if position == Position::Ended {
            return Poll::Ready(None);
        }

        let next = Pin::new(&mut self.inner).poll_frame(cx);
        match &next {
            Poll::Ready(Some(Ok(frame)))
                if frame.is_data() && position == Position::FirstMessage =>
            {
                self.position = Position::LaterMessage;
                return next;
            }
            Poll::Ready(Some(Ok(frame))) if frame.is_data() => {}
            Poll::Pending => {}
            Poll::Ready(_) => return next,
        }

        let Poll::Ready(status) = self.end.0.poll_unpin(cx) else { return next };
        self.inner = Body::empty();
        self.position = Position::Ended;
        if position == Position::Request {
            return Poll::Ready(Some(Err(status)));
        }

        // gRPC reports the status of a response in its trailers.
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers)?;
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}
