//! `jaco.v1.Join`: admits nodes that are not members yet.
//!
//! The state machine consumes the token together with the admission. This module only translates, signs the certificate
//! and sends the data keys. A request with the same token and the same key gets the same answer again, because the
//! first answer may have been lost.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{Actor, Digest, NodeName},
    pb::{self, join_server},
};
use jaco_raft::{clock::Clock, enrol, pki::token_digest, raft::Admits};
use jaco_state::{
    command::{AdmitNode, Command, Outcome},
    state::State,
};
use tonic::{Request, Response, Status};

use crate::{
    admission::Peer,
    rpc::{Api, Membership},
};

/// Admits nodes.
pub(crate) struct JoinService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl join_server::Join for JoinService {
    async fn enrol(
        &self,
        request: Request<pb::EnrolRequest>,
    ) -> Result<Response<pb::EnrolReply>, Status> {
        let membership = self.0.membership()?;
        let source = request.extensions().get::<Peer>().and_then(|peer| match peer {
            Peer::Remote { address, .. } => Some(address.ip()),
            Peer::InProcess | Peer::Local { .. } => None,
        });
        let now = self.0.clock.now();
        if let Some(source) = source {
            self.0.attempts().check(source, now)?;
        }
        let result = admit(&membership, &*self.0.clock, request.into_inner()).await;
        if let (Some(source), Err(error)) = (source, &result)
            && error.code == ErrorCode::JoinTokenInvalid
        {
            self.0.attempts().failed(source, now);
            tracing::warn!(%source, "join request with an unknown token");
        }
        Ok(Response::new(result?))
    }
}

/// Admits nodes on behalf of this member, without a port.
pub struct Gate {
    /// The cluster that this node belongs to.
    pub membership: Arc<Membership>,
    /// The clock by which join tokens expire.
    pub clock: Arc<dyn Clock>,
}

#[async_trait]
impl Admits for Gate {
    async fn admit(&self, request: pb::EnrolRequest) -> Result<pb::EnrolReply, ApiError> {
        admit(&self.membership, &*self.clock, request).await
    }
}

/// Adds that the node with this name may be the caller itself. After a restore, that node has taken
/// over the host's volumes, so its removal must not be the first advice.
fn advise_repetition(error: ApiError) -> ApiError {
    if error.code != ErrorCode::NodeAlreadyMember {
        return error;
    }
    let hint = format!(
        "if a `jaco node join` on this host was interrupted, repeat it with the same token; \
         otherwise, {}",
        error.code.hint()
    );
    error.with("hint", hint)
}

/// Keeps the names and versions of the members from a caller without a join token. The version
/// gate refuses a node before the state machine has looked at its token.
fn hide_versions(error: ApiError, state: &State, token: &Digest) -> ApiError {
    if error.code == ErrorCode::VersionMismatch && state.join_token(token).is_none() {
        return ApiError::new(ErrorCode::JoinTokenInvalid, "unknown join token");
    }
    error
}

async fn admit(
    membership: &Membership,
    clock: &dyn Clock,
    request: pb::EnrolRequest,
) -> Result<pb::EnrolReply, ApiError> {
    let name: NodeName = parse("name", &request.name)?;
    let facts = request.facts.ok_or_else(|| {
        ApiError::new(ErrorCode::ValidationFailed, "the request has no addresses of the node")
    })?;
    let token = token_digest(&request.secret);
    let key = Digest::of(request.csr_pem.as_bytes());
    let command = Command::AdmitNode(Box::new(AdmitNode { token, name, facts: facts.try_into()? }));
    let actor = Actor::system(Some(membership.name.clone()));
    let request_id = format!("join/{token}/{key}");
    let outcome = membership.submitter.submit(actor, Some(request_id), command).await;
    let outcome = outcome.map_err(|error| hide_versions(error, &membership.state.newest(), &token));
    let Outcome::Admitted { node: id } = outcome.map_err(advise_repetition)? else {
        return Err(ApiError::new(ErrorCode::Internal, "unexpected outcome of the admission"));
    };
    let state = membership.state.newest();
    let (Some(node), Some(cluster)) = (state.node(id), state.cluster()) else {
        return Err(ApiError::new(ErrorCode::Conflict, "the node was removed meanwhile"));
    };
    let cert_pem = enrol::sign(&state, &membership.keyring, node, &request.csr_pem, clock)?;
    Ok(pb::EnrolReply {
        cluster_id: cluster.id.to_string(),
        node_id: id.0,
        ca_pem: cluster.ca_pem.clone(),
        cert_pem,
        keys: enrol::keys(&membership.keyring),
        members: state.members().map(|n| (**n).clone().into()).collect(),
    })
}
