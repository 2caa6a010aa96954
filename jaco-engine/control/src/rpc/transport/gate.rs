//! Authenticates and authorizes a request before its handler runs.
//!
//! Unknown cases are refused: a connection without a [`Peer`], a method without a [`Rule`](crate::admission::Rule).

use std::{
    net::IpAddr,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{
    TryFutureExt as _,
    future::{Either, MapOk, Ready, ready},
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::Principal,
};
use tonic::{Request, Status, body::Body};
use tower::{Layer, Service};

use super::expiry::TokenEnd;
use crate::{
    admission::{self, Need, Peer, repos::CommitApply},
    rpc::{
        Api, Membership,
        status::outdated::{self, Mark},
    },
};

/// The caller of all requests to a server that the node uses on behalf of a Git repository.
pub(crate) struct Delegation {
    pub(crate) principal: Principal,
    /// The commit that its applies come from.
    pub(crate) commit: Option<CommitApply>,
}

/// Puts a [`Gate`] in front of every service.
#[derive(Clone)]
pub(crate) struct AuthGateLayer {
    pub(crate) api: Arc<Api>,
    pub(crate) delegation: Option<Arc<Delegation>>,
}

/// Authorizes the requests to one service.
#[derive(Clone)]
pub(crate) struct AuthGate<S> {
    inner: S,
    delegation: Option<Arc<Delegation>>,
    api: Arc<Api>,
}

impl<S> Layer<S> for AuthGateLayer {
    type Service = AuthGate<S>;
    fn layer(&self, inner: S) -> AuthGate<S> {
        AuthGate { inner, delegation: self.delegation.clone(), api: Arc::clone(&self.api) }
    }
}

impl<S> Service<http::Request<Body>> for AuthGate<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Either<MapOk<S::Future, Mark<Body>>, Ready<Result<Self::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(delegation) = &self.delegation {
            request.extensions_mut().insert(Arc::clone(delegation));
        }
        match authorize(&self.api, &request) {
            Ok(caller) => {
                // Members judge by themselves how old the answers of other members are.
                let membership = caller.as_ref().and_then(|_| self.api.membership().ok());
                if let Some(principal) = caller {
                    request.extensions_mut().insert(principal);
                }
                let mut mark = outdated::mark(membership.as_ref());
                if let Some(end) = membership.and_then(|m| watch_token(&self.api, &m, &request)) {
                    request = request.map(|body| end.guard_request(body));
                    mark = Box::new(move |response| {
                        mark(response).map(|body| end.guard_response(body))
                    });
                }
                Either::Left(self.inner.call(request).map_ok(mark))
            }
            Err(error) => {
                tracing::debug!(path = request.uri().path(), %error, "request refused");
                Either::Right(ready(Ok(Status::from(error).into_http())))
            }
        }
    }
}

/// Returns the end of the token of an authorized request. Local callers have no token.
fn watch_token(
    api: &Api,
    membership: &Membership,
    request: &http::Request<Body>,
) -> Option<TokenEnd> {
    let peer =
        request.extensions().get::<Peer>().filter(|peer| matches!(peer, Peer::Remote { .. }))?;
    let header = request.headers().get(http::header::AUTHORIZATION)?;
    Some(TokenEnd::new(
        membership.state.subscribe(),
        Arc::clone(&api.clock),
        peer.clone(),
        header.clone(),
    ))
}

/// Authorizes one request. Returns no caller if the method needs none.
fn authorize<B>(api: &Api, request: &http::Request<B>) -> Result<Option<Principal>, ApiError> {
    let path = request.uri().path();
    let rule = admission::rule(path).ok_or_else(|| {
        ApiError::new(ErrorCode::VersionMismatch, format!("this node has no method {path}"))
    })?;
    let peer = request.extensions().get::<Peer>().ok_or_else(|| {
        ApiError::new(ErrorCode::PermissionDenied, "this connection has no known peer")
    })?;
    let membership = match api.membership() {
        Ok(membership) => Some(membership),
        Err(_) if rule.before_init => None,
        Err(uninitialized) => return Err(uninitialized),
    };
    let authorization = request.headers().get(http::header::AUTHORIZATION);
    let operator = |peer: &Peer| {
        if let Some(delegation) = request.extensions().get::<Arc<Delegation>>() {
            return Ok(delegation.principal.clone());
        }
        authenticate(api, membership.as_deref(), peer, authorization.map(|h| h.as_bytes()))
    };
    match rule.need {
        Need::Nothing => Ok(None),
        Need::Operator(least) => {
            let principal = operator(peer)?;
            admission::permit_role(&principal, least)?;
            Ok(Some(principal))
        }
        Need::Local => match peer {
            Peer::InProcess | Peer::Local { .. } => operator(peer).map(Some),
            Peer::Remote { .. } => Err(ApiError::new(
                ErrorCode::PermissionDenied,
                "this method is only available on the node's local socket",
            )),
        },
        Need::Member => match &membership {
            Some(m) => {
                admission::member(m.cluster, peer)?;
                Ok(None)
            }
            None => api.membership().map(|_| None),
        },
    }
}

fn authenticate(
    api: &Api,
    membership: Option<&Membership>,
    peer: &Peer,
    authorization: Option<&[u8]>,
) -> Result<Principal, ApiError> {
    let now = api.clock.now();
    let source: Option<IpAddr> = match peer {
        Peer::Remote { address, .. } => Some(address.ip()),
        Peer::InProcess | Peer::Local { .. } => None,
    };
    // A call without a token guesses nothing and is not counted.
    let guess = source.filter(|_| authorization.is_some());
    if let Some(source) = guess {
        api.attempts().check(source, now)?;
    }
    let state = membership.map(|m| m.state.newest()).unwrap_or_default();
    let result = admission::authenticate(&state, peer, authorization, now);
    if let (Some(source), Err(error)) = (guess, &result)
        && error.code == ErrorCode::TokenInvalid
    {
        api.attempts().failed(source, now);
        tracing::warn!(%source, "authentication with an unknown token");
    }
    result
}

/// Returns the caller of an authorized request.
pub(crate) fn caller<T>(request: &Request<T>) -> Result<Principal, Status> {
    request.extensions().get::<Principal>().cloned().ok_or_else(|| {
        ApiError::new(ErrorCode::PermissionDenied, "the request has no authenticated caller").into()
    })
}

/// Returns the commit on whose behalf a request is made.
pub(crate) fn find_commit<T>(request: &Request<T>) -> Option<CommitApply> {
    request.extensions().get::<Arc<Delegation>>()?.commit.clone()
}
