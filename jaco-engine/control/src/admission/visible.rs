//! Decides which deployments a caller may see.
//!
//! A caller that is limited to some deployments sees only those, unless it is an administrator. Nodes, settings and
//! everything else that belongs to the whole cluster are visible to every caller.

use globset::{Glob, GlobMatcher};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{AuditEvent, AuditKind, DeploymentName, Principal, Protocol, Role},
    pb,
};
use jaco_state::state::State;

/// The deployments that a caller may see.
#[derive(Debug, Clone, Default)]
pub struct VisibleDeployments(Option<Vec<GlobMatcher>>);

impl VisibleDeployments {
    /// Returns those of a caller.
    #[must_use]
    pub fn of(who: &Principal) -> Self {
        if who.role == Role::Admin || who.deployments.is_empty() {
            return Self(None);
        }
        let globs = who.deployments.iter().filter_map(|glob| Glob::new(glob).ok());
        Self(Some(globs.map(|glob| glob.compile_matcher()).collect()))
    }

    /// Returns whether the caller may see every deployment.
    pub(crate) fn includes_all(&self) -> bool {
        self.0.is_none()
    }

    /// Returns whether a deployment is among them.
    #[must_use]
    pub fn includes(&self, deployment: &DeploymentName) -> bool {
        let Some(globs) = &self.0 else { return true };
        globs.iter().any(|glob| glob.is_match(deployment.as_str()))
    }

    /// Returns whether the deployment of a service or replica is among them, by its name: `shop/web` or `shop.web.1`.
    #[must_use]
    pub fn includes_part(&self, name: &str) -> bool {
        let deployment = name.split(['/', '.']).next().unwrap_or_default();
        self.0.is_none() || deployment.parse().is_ok_and(|name| self.includes(&name))
    }

    /// Returns whether a listener, such as `http` or `5432/tcp`, serves the whole cluster or one of these deployments.
    pub(crate) fn includes_listener(&self, state: &State, name: &str) -> bool {
        let owner = name.split_once('/').and_then(|(port, protocol)| {
            state.port_owner(
                port.parse().ok()?,
                if protocol == "udp" { Protocol::Udp } else { Protocol::Tcp },
            )
        });
        let bound = || {
            state
                .bound_ports()
                .into_iter()
                .find(|(.., port)| port.to_string() == name)
                .map(|(owner, ..)| owner)
        };
        owner.or_else(|| name.contains(':').then(bound)?).is_none_or(|owner| self.includes(owner))
    }

    /// Returns whether a finding of the doctor names neither a network, a replica nor a port of another deployment.
    pub(crate) fn includes_finding(&self, state: &State, finding: &pb::Finding) -> bool {
        let is_hidden = |word: &str| {
            let deployment = word.split_once(['/', '.']).and_then(|(first, _)| first.parse().ok());
            deployment
                .is_some_and(|name| state.deployment(&name).is_some() && !self.includes(&name))
                || !self.includes_listener(state, word)
        };
        let texts = [&finding.subject, &finding.cause, &finding.fix];
        self.includes_all()
            || !texts
                .iter()
                .flat_map(|text| text.split([' ', ',', '(', ')', '`', ':']))
                .any(is_hidden)
    }

    /// Returns whether an audit event concerns the whole cluster or one of these deployments. A limited caller does not see
    /// the logins at registries, which may be those of other deployments.
    #[must_use]
    pub fn includes_event(&self, event: &AuditEvent) -> bool {
        let is_login = [AuditKind::RegistryCredentialUpsert, AuditKind::RegistryCredentialRemove]
            .contains(&event.kind);
        if is_login && self.0.is_some() {
            return false;
        }
        let mut names = ["deployment", "replica"].iter().filter_map(|key| event.payload.get(*key));
        names.all(|name| self.includes_part(name))
    }
}

/// Checks that the caller may see a deployment.
///
/// # Errors
/// `permission_denied`.
pub fn permit_read(who: &Principal, deployment: &DeploymentName) -> Result<(), ApiError> {
    if VisibleDeployments::of(who).includes(deployment) {
        return Ok(());
    }
    let message = format!("{} may not see deployment {deployment}", who.identity);
    Err(ApiError::new(ErrorCode::PermissionDenied, message)
        .with("allowed", who.deployments.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::tests::deployer;
    use jaco_raft::testing::world::name;

    #[test]
    fn a_limited_caller_sees_what_it_may_change_and_an_administrator_everything() {
        for (role, globs, sees_shop) in [
            (Role::Viewer, &[][..], true),
            (Role::Viewer, &["data*"][..], false),
            (Role::Deployer, &["data*"][..], false),
            (Role::Deployer, &["data*", "shop"][..], true),
            (Role::Deployer, &["[broken"][..], false),
            (Role::Admin, &["data*"][..], true),
        ] {
            let deployments = globs.iter().map(|glob| (*glob).to_owned()).collect();
            let who = Principal { role, deployments, ..deployer() };
            let visible = VisibleDeployments::of(&who);
            assert_eq!(permit_read(&who, &name("shop")).is_ok(), sees_shop, "{role:?} {globs:?}");
            for part in ["shop", "shop/web", "shop.web.1"] {
                assert_eq!(visible.includes_part(part), sees_shop, "{part} {role:?} {globs:?}");
            }
        }
    }
}
