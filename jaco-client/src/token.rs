//! Operator tokens.

use std::time::Duration;

use jaco_model::{
    model::{Identity, OperatorToken, Role, Span},
    pb,
};
use serde::Serialize;
use tonic::transport::Channel;

use crate::{Client, Error, retry::Idempotent};

/// A token to issue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssueToken {
    /// Name of the person or program that uses the token.
    pub identity: Identity,
    /// Role of the token.
    pub role: Role,
    /// Globs of the deployments that the token may change. Empty means every deployment.
    pub deployments: Vec<String>,
    /// True when the token may deploy privileged services, which is equal to access to the hosts.
    pub allow_privileged: bool,
    /// Time until the token expires. It never expires when absent.
    pub ttl: Option<Duration>,
    /// Replaces the existing token of this identity.
    pub rotate: bool,
}

/// The result of [`Client::issue_token`].
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct IssuedToken {
    /// The token, 64 hexadecimal digits. It is shown once and cannot be read again.
    pub token: String,
    /// Identity, role and limits of the token.
    #[serde(flatten)]
    pub issued: OperatorToken,
}

impl std::fmt::Debug for IssuedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IssuedToken").field("issued", &self.issued).finish_non_exhaustive()
    }
}

fn service(channel: Channel) -> pb::token_client::TokenClient<Channel> {
    pb::token_client::TokenClient::new(channel)
}

/// # Operator tokens
impl Client {
    /// Issues a token.
    ///
    /// # Errors
    /// `conflict` when the identity has one and `rotate` is not set.
    pub async fn issue_token(&self, token: &IssueToken) -> Result<IssuedToken, Error> {
        let request = pb::IssueTokenRequest {
            identity: token.identity.to_string(),
            role: pb::Role::from(token.role).into(),
            deployments: token.deployments.clone(),
            allow_privileged: token.allow_privileged,
            ttl: token.ttl.map_or(0, |ttl| Span::from(ttl).0),
            rotate: token.rotate,
        };
        let answer = self
            .call(Idempotent::No, &request, |c, r| async move { service(c).issue(r).await })
            .await?;
        Ok(IssuedToken {
            token: answer.token,
            issued: answer
                .issued
                .ok_or_else(|| Error::answer("no token in the response"))?
                .try_into()
                .map_err(Error::answer)?,
        })
    }

    /// Revokes the token of an identity.
    ///
    /// # Errors
    /// `token_invalid` when the identity has no token.
    pub async fn revoke_token(&self, identity: &Identity) -> Result<(), Error> {
        let request = pb::RevokeTokenRequest { identity: identity.to_string() };
        self.call(Idempotent::No, &request, |c, r| async move { service(c).revoke(r).await })
            .await
            .map(|_| ())
    }

    /// Lists all tokens, without their secrets.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn tokens(&self) -> Result<Vec<OperatorToken>, Error> {
        self.call(Idempotent::Yes, &pb::ListTokensRequest {}, |c, r| async move {
            service(c).list(r).await
        })
        .await?
        .tokens
        .into_iter()
        .map(|t| t.try_into().map_err(Error::answer))
        .collect()
    }
}
