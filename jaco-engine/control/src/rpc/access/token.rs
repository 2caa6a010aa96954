//! `jaco.v1.Token`.

use std::sync::Arc;

use jaco_model::{
    convert::{InvalidMessage, parse},
    error::{ApiError, ErrorCode},
    model::{OperatorToken, Role, Span},
    pb::{self, token_server},
};
use jaco_raft::pki;
use tonic::{Request, Response, Status};

use crate::{
    admission::{self, TokenRequest},
    rpc::{Api, transport::gate::caller},
};

/// Operator tokens.
pub(crate) struct TokenService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl token_server::Token for TokenService {
    async fn issue(
        &self,
        request: Request<pb::IssueTokenRequest>,
    ) -> Result<Response<pb::IssueTokenResponse>, Status> {
        let who = caller(&request)?;
        let requested = parse_request(request.into_inner()).map_err(ApiError::from)?;
        let membership = self.0.membership()?;
        let (token, hash) = pki::new_token();
        let identity = requested.identity.clone();
        let command = admission::issue(&who, requested, hash, self.0.clock.now())?;
        membership.submit(&who, "", command).await?;
        let issued =
            membership.state.newest().token(&identity).map(|t| describe_token(t)).ok_or_else(
                || ApiError::new(ErrorCode::Conflict, "the token was changed at the same time"),
            )?;
        Ok(Response::new(pb::IssueTokenResponse { token: token.to_string(), issued: Some(issued) }))
    }

    async fn revoke(
        &self,
        request: Request<pb::RevokeTokenRequest>,
    ) -> Result<Response<pb::RevokeTokenResponse>, Status> {
        let who = caller(&request)?;
        let identity = parse("identity", &request.into_inner().identity).map_err(ApiError::from)?;
        let (membership, state) = self.0.state()?;
        let command = admission::revoke(&state, &who, identity)?;
        membership.submit(&who, "", command).await?;
        Ok(Response::new(pb::RevokeTokenResponse {}))
    }

    async fn list(
        &self,
        _: Request<pb::ListTokensRequest>,
    ) -> Result<Response<pb::ListTokensResponse>, Status> {
        let (_, state) = self.0.state()?;
        let tokens = state.tokens().map(|t| describe_token(t)).collect();
        Ok(Response::new(pb::ListTokensResponse { tokens }))
    }
}

fn describe_token(token: &OperatorToken) -> pb::OperatorToken {
    token.clone().into()
}

fn parse_request(message: pb::IssueTokenRequest) -> Result<TokenRequest, InvalidMessage> {
    // Without a role, the token gets the least one.
    let role = match message.role() {
        pb::Role::Unspecified => Role::Viewer,
        role => role.try_into()?,
    };
    Ok(TokenRequest {
        identity: parse("identity", &message.identity)?,
        role,
        deployments: message.deployments,
        allow_privileged: message.allow_privileged,
        ttl: Span(message.ttl),
        rotate: message.rotate,
    })
}
