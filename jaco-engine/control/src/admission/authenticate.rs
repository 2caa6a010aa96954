//! Authenticates the client of a connection.

use std::net::SocketAddr;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{ClusterId, Identity, OperatorToken, Principal, Role, Timestamp},
};
use jaco_raft::pki::{PeerIdentity, same_digest, token_digest};
use jaco_state::state::State;

/// The client of a connection, as far as the transport identifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Peer {
    /// The process the node is embedded in.
    InProcess,
    /// The local socket, with the credentials the kernel vouches for.
    Local {
        /// User id.
        uid: u32,
        /// Group id.
        gid: u32,
        /// Process id, where the kernel knows it.
        pid: Option<i32>,
    },
    /// A TLS connection.
    Remote {
        /// The address of the client.
        address: SocketAddr,
        /// The identity in the client certificate, if the cluster's CA signed it.
        certificate: Option<PeerIdentity>,
    },
}

/// Reads the token from an `authorization` header.
///
/// # Errors
/// `token_invalid` if the header is missing or not of the form `Bearer <token>`.
pub fn bearer(header: Option<&[u8]>) -> Result<&str, ApiError> {
    let header =
        header.ok_or_else(|| ApiError::new(ErrorCode::TokenInvalid, "no token was given"))?;
    std::str::from_utf8(header)
        .ok()
        .and_then(|h| h.strip_prefix("Bearer ").or_else(|| h.strip_prefix("bearer ")))
        .map(str::trim)
        .ok_or_else(|| {
            ApiError::new(
                ErrorCode::TokenInvalid,
                "the authorization header is not `Bearer <token>`",
            )
        })
}

/// Authenticates the operator behind a connection: a local process, or the holder of a token. The certificate of a
/// node does not authenticate an operator.
///
/// # Errors
/// `token_invalid`, `token_revoked` or `token_expired`.
pub fn authenticate(
    state: &State,
    peer: &Peer,
    authorization: Option<&[u8]>,
    now: Timestamp,
) -> Result<Principal, ApiError> {
    match peer {
        Peer::InProcess => Ok(local(None)),
        Peer::Local { uid, .. } => Ok(local(Some(*uid))),
        Peer::Remote { .. } => authenticate_token(state, bearer(authorization)?, now),
    }
}

fn local(uid: Option<u32>) -> Principal {
    Principal {
        identity: Identity::local(),
        role: Role::Admin,
        deployments: Vec::new(),
        allow_privileged: true,
        uid,
    }
}

fn authenticate_token(state: &State, token: &str, now: Timestamp) -> Result<Principal, ApiError> {
    let unknown = || ApiError::new(ErrorCode::TokenInvalid, "unknown token");
    let digest = token_digest(token);
    let identity = state.token_holder(&digest).ok_or_else(unknown)?;
    let revoked =
        || ApiError::new(ErrorCode::TokenRevoked, format!("the token of {identity} was revoked"));
    let row = state.token(identity).ok_or_else(revoked)?;
    // `token_holder` also finds the replaced tokens of an identity. They count as revoked.
    if !row.hash.as_ref().is_some_and(|hash| same_digest(hash, &digest)) || row.revoked_at.is_some()
    {
        return Err(revoked());
    }
    if let Some(end) = row.expires_at.filter(|end| *end <= now) {
        return Err(ApiError::new(
            ErrorCode::TokenExpired,
            format!("the token of {identity} expired at {end}"),
        ));
    }
    Ok(holder_of(row))
}

/// Returns the caller that a token authenticates.
pub(super) fn holder_of(token: &OperatorToken) -> Principal {
    Principal {
        identity: token.identity.clone(),
        role: token.role,
        deployments: token.deployments.clone(),
        allow_privileged: token.allow_privileged,
        uid: None,
    }
}

/// Checks that the client has a node certificate of this cluster. An operator token does not count.
///
/// Does not check the list of members, which may be outdated: a node that lags behind must still accept its leader.
/// The handler of the request checks it.
///
/// # Errors
/// `permission_denied`.
pub fn member(cluster: ClusterId, peer: &Peer) -> Result<(), ApiError> {
    let denied = |why: &str| Err(ApiError::new(ErrorCode::PermissionDenied, why));
    match peer {
        Peer::Remote { certificate: Some(shown), .. } if shown.cluster == cluster => Ok(()),
        Peer::Remote { certificate: Some(_), .. } => {
            denied("the certificate belongs to another cluster")
        }
        _ => denied("only members of the cluster may call this, with their certificate"),
    }
}
