//! Shows the header values of routes, which may be keys, only to callers that may change the route.

use jaco_model::model::{DeploymentName, DeploymentStatus, Hidden, Principal, RouteDefinition};
use jaco_state::seal::Keyring;

use crate::admission::permit_change;

/// Replaces stored header values with what one caller may see.
#[derive(Debug, Clone)]
pub(in crate::rpc) struct HeaderView {
    who: Principal,
    keyring: Keyring,
}

impl HeaderView {
    pub(in crate::rpc) fn new(who: &Principal, keyring: &Keyring) -> Self {
        Self { who: who.clone(), keyring: keyring.clone() }
    }

    /// Decrypts or masks the values of one route. A value that this node cannot decrypt yet is
    /// masked too.
    pub(in crate::rpc) fn show_route(
        &self,
        deployment: &DeploymentName,
        route: &mut RouteDefinition<Hidden>,
    ) {
        for value in route.options.headers.values_mut() {
            let is_permitted = permit_change(&self.who, deployment).is_ok();
            if is_permitted && let Ok(plain) = self.keyring.open_text(value) {
                *value = plain;
            } else {
                *value = Hidden.into();
            }
        }
    }

    /// Decrypts or masks the values of all routes of a deployment.
    pub(in crate::rpc) fn show_status(&self, status: &mut DeploymentStatus) {
        for route in &mut status.routes {
            self.show_route(&status.name, route);
        }
    }
}
