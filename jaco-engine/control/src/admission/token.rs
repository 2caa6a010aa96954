//! Authorizes and validates changes of operator tokens.

use globset::Glob;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, Identity, OperatorToken, Principal, Role, Span, Timestamp},
};
use jaco_state::{
    command::{Command, IssueToken, RevokeToken},
    state::State,
};

use super::{covers, permit_role};

/// Maximum number of deployment globs in a token.
const MAX_GLOBS: usize = 64;

/// The properties of a requested token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenRequest {
    /// The holder.
    pub identity: Identity,
    /// The role of the holder.
    pub role: Role,
    /// Globs of deployment names; empty means every deployment.
    pub deployments: Vec<String>,
    /// Allows the holder to admit workloads with access to the host.
    pub allow_privileged: bool,
    /// Lifetime of the token; zero means unlimited.
    pub ttl: Span,
    /// Replaces an existing token of this holder.
    pub rotate: bool,
}

/// Issues a token, of which only `hash` is stored. Callers cannot grant more rights than they have.
///
/// # Errors
/// `permission_denied`, or `validation_failed` for a reserved name or an invalid glob. `apply` checks if the
/// identity already has a token.
pub fn issue(
    who: &Principal,
    request: TokenRequest,
    hash: Digest,
    now: Timestamp,
) -> Result<Command, ApiError> {
    permit_role(who, Role::Admin)?;
    if [Identity::local(), Identity::system()].contains(&request.identity) {
        return Err(invalid(format!("{} is a reserved name", request.identity)));
    }
    if request.deployments.len() > MAX_GLOBS {
        return Err(invalid(format!("a token carries at most {MAX_GLOBS} deployment globs")));
    }
    for glob in &request.deployments {
        Glob::new(glob).map_err(|e| invalid(format!("deployment glob {glob:?}: {}", e.kind())))?;
    }
    permit_granting(who, &request.deployments, request.allow_privileged)?;
    let token = OperatorToken {
        identity: request.identity,
        hash: Some(hash),
        role: request.role,
        deployments: request.deployments,
        allow_privileged: request.allow_privileged,
        issued_at: now,
        expires_at: (request.ttl.0 > 0).then(|| now.after(request.ttl.to_std())),
        revoked_at: None,
    };
    Ok(Command::IssueToken(IssueToken { token, rotate: request.rotate }))
}

/// Checks that the caller has all the permissions of a token itself.
fn permit_granting(
    who: &Principal,
    deployments: &[String],
    allow_privileged: bool,
) -> Result<(), ApiError> {
    let denied = |what: String| Err(ApiError::new(ErrorCode::PermissionDenied, what));
    if allow_privileged && !who.allow_privileged {
        return denied(format!(
            "{} is not itself allowed to deploy privileged workloads",
            who.identity
        ));
    }
    if let Some(wider) = wider_than(&who.deployments, deployments) {
        return denied(format!("{} may not change {wider} itself", who.identity));
    }
    Ok(())
}

/// Checks that the caller could issue the token that it revokes or replaces.
///
/// # Errors
/// `permission_denied`.
pub(super) fn permit_ending(
    state: &State,
    who: &Principal,
    identity: &Identity,
) -> Result<(), ApiError> {
    let Some(token) = state.token(identity).filter(|token| token.revoked_at.is_none()) else {
        return Ok(());
    };
    permit_granting(who, &token.deployments, token.allow_privileged).map_err(|error| {
        let message =
            format!("the token of {identity} cannot be revoked or replaced: {}", error.message);
        ApiError::new(error.code, message)
    })
}

/// Describes what `request` covers beyond `own`. Each requested glob must also be in `own`, or be a plain name that
/// `own` covers. The function does not decide if one pattern contains another.
fn wider_than(own: &[String], request: &[String]) -> Option<String> {
    if own.is_empty() {
        return None;
    }
    if request.is_empty() {
        return Some("every deployment".to_owned());
    }
    let plain = |g: &str| g.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    request
        .iter()
        .find(|g| !(own.contains(g) || plain(g) && covers(own, g)))
        .map(|g| format!("deployments {g}"))
}

/// Revokes a token.
///
/// # Errors
/// `permission_denied`, or `validation_failed` if the identity has no token.
pub fn revoke(state: &State, who: &Principal, identity: Identity) -> Result<Command, ApiError> {
    permit_role(who, Role::Admin)?;
    if state.token(&identity).is_none() {
        return Err(invalid(format!("there is no token of {identity}")));
    }
    Ok(Command::RevokeToken(RevokeToken { identity }))
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::ValidationFailed, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admin(globs: &[&str], allow_privileged: bool) -> Principal {
        Principal {
            identity: "boss".parse().unwrap(),
            role: Role::Admin,
            deployments: globs.iter().map(|g| (*g).to_owned()).collect(),
            allow_privileged,
            uid: None,
        }
    }

    fn request(globs: &[&str]) -> TokenRequest {
        TokenRequest {
            identity: "ci".parse().unwrap(),
            role: Role::Deployer,
            deployments: globs.iter().map(|g| (*g).to_owned()).collect(),
            allow_privileged: false,
            ttl: Span(0),
            rotate: false,
        }
    }

    fn code(result: Result<Command, ApiError>) -> Option<ErrorCode> {
        result.err().map(|e| e.code)
    }

    #[test]
    fn nobody_issues_more_than_they_have() {
        let now = Timestamp(5);
        let hash = Digest([1; 32]);
        let deployer = Principal { role: Role::Deployer, ..admin(&[], true) };
        assert_eq!(
            code(issue(&deployer, request(&[]), hash, now)),
            Some(ErrorCode::PermissionDenied)
        );
        let privileged = TokenRequest { allow_privileged: true, ..request(&[]) };
        assert_eq!(code(issue(&admin(&[], true), privileged.clone(), hash, now)), None);
        assert_eq!(
            code(issue(&admin(&[], false), privileged, hash, now)),
            Some(ErrorCode::PermissionDenied)
        );
        let limited = admin(&["shop-*", "blog"], false);
        for (globs, fine) in [
            (&["shop-*"][..], true),
            (&["shop-a", "blog"][..], true),
            (&[][..], false),
            (&["*"][..], false),
            (&["shop-*", "shop"][..], false),
            (&["shop-?"][..], false),
        ] {
            let got = code(issue(&limited, request(globs), hash, now));
            assert_eq!(got, (!fine).then_some(ErrorCode::PermissionDenied), "{globs:?}");
        }
    }

    #[test]
    fn a_life_counts_from_the_issue_and_names_of_ours_are_refused() {
        let hash = Digest([1; 32]);
        let hour = TokenRequest { ttl: Span::secs(3600), ..request(&[]) };
        let Command::IssueToken(issued) =
            issue(&admin(&[], false), hour, hash, Timestamp(7)).unwrap()
        else {
            panic!("another command");
        };
        assert_eq!(issued.token.expires_at, Some(Timestamp(3_600_007)));
        let local = TokenRequest { identity: Identity::local(), ..request(&[]) };
        assert_eq!(
            code(issue(&admin(&[], false), local, hash, Timestamp(7))),
            Some(ErrorCode::ValidationFailed)
        );
        assert_eq!(
            code(issue(&admin(&[], false), request(&["[a"]), hash, Timestamp(7))),
            Some(ErrorCode::ValidationFailed)
        );
    }
}
