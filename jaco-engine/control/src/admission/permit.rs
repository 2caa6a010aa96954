//! Checks the role of the caller and the deployments that it may change.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Principal, Role},
};
use jaco_state::state::covers;

/// Checks that the role of the caller is at least `least`.
///
/// # Errors
/// `permission_denied`.
pub fn permit_role(principal: &Principal, least: Role) -> Result<(), ApiError> {
    if principal.role >= least {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::PermissionDenied,
        format!(
            "{} has role {} and this needs {}",
            principal.identity,
            role_name(principal.role),
            role_name(least)
        ),
    ))
}

/// Checks that the caller may change a deployment and see its secrets.
///
/// # Errors
/// `permission_denied`.
pub fn permit_change(principal: &Principal, deployment: &DeploymentName) -> Result<(), ApiError> {
    permit_role(principal, Role::Deployer)?;
    if covers(&principal.deployments, deployment.as_str()) {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::PermissionDenied,
        format!("{} may not change deployment {deployment}", principal.identity),
    )
    .with("allowed", principal.deployments.join(", ")))
}

/// Checks that the caller may change what belongs to the whole cluster. A caller that is limited to some
/// deployments must not change what others use.
///
/// # Errors
/// `permission_denied`.
pub(crate) fn permit_unlimited(who: &Principal) -> Result<(), ApiError> {
    permit_role(who, Role::Admin)?;
    if who.deployments.is_empty() {
        return Ok(());
    }
    let message = format!("{} is limited to some deployments", who.identity);
    Err(ApiError::new(ErrorCode::PermissionDenied, message)
        .with("allowed", who.deployments.join(", ")))
}

pub(super) fn role_name(role: Role) -> &'static str {
    match role {
        Role::Viewer => "viewer",
        Role::Deployer => "deployer",
        Role::Admin => "admin",
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::Identity;

    use super::*;

    fn principal(role: Role, globs: &[&str]) -> Principal {
        Principal {
            identity: Identity::new("ci").unwrap(),
            role,
            deployments: globs.iter().map(|g| (*g).to_owned()).collect(),
            allow_privileged: false,
            uid: None,
        }
    }

    #[test]
    fn roles_and_globs_limit_changes() {
        let shop = DeploymentName::new("shop").unwrap();
        for (role, globs, allowed) in [
            (Role::Viewer, &[][..], false),
            (Role::Deployer, &[][..], true),
            (Role::Deployer, &["shop"][..], true),
            (Role::Deployer, &["sh*"][..], true),
            (Role::Deployer, &["blog", "shop-*"][..], false),
            (Role::Deployer, &["[broken"][..], false),
            (Role::Admin, &["blog"][..], false),
            (Role::Admin, &[][..], true),
        ] {
            let result = permit_change(&principal(role, globs), &shop);
            assert_eq!(result.is_ok(), allowed, "{role:?} {globs:?}");
            if let Err(e) = result {
                assert_eq!(e.code, ErrorCode::PermissionDenied);
            }
        }
    }
}
