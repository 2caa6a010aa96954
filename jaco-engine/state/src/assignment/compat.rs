//! The functions of this module that take or return released types, and earlier names. Only released programs use them.

use jaco_model::model::{FrontRoute, Frontends, NodeId};

use super::{
    Documents, NodeFrontends, RouteFrontend, ServedCertificates, node_network_config,
    served_certificates, served_frontends,
};
use crate::state::State;

/// Former name of [`ServedCertificates`].
#[deprecated(since = "0.1.1", note = "renamed to `ServedCertificates`")]
#[doc(hidden)]
pub type Secured = ServedCertificates;

/// Former name of [`served_certificates`].
#[must_use]
#[deprecated(since = "0.1.1", note = "renamed to `served_certificates`")]
#[doc(hidden)]
pub fn secured(state: &State) -> ServedCertificates {
    served_certificates(state)
}

/// Former name of [`node_network_config`].
#[must_use]
#[deprecated(since = "0.1.1", note = "renamed to `node_network_config`")]
#[doc(hidden)]
pub fn fabric(
    state: &State,
    node: NodeId,
    documents: &dyn Documents,
) -> Option<jaco_model::model::NodeNetworkConfig> {
    node_network_config(state, node, documents)
}

/// Derives the routes and published ports of `node` from the state. Returns `None` if the node is not a member.
#[must_use]
#[deprecated(since = "0.1.3", note = "use `served_frontends`")]
#[doc(hidden)]
pub fn frontends(state: &State, node: NodeId) -> Option<Frontends> {
    let NodeFrontends { node, index, routes, ports } = served_frontends(state, node)?.frontends;
    let routes = routes.into_iter().map(|RouteFrontend { deployment, spec, backends }| {
        FrontRoute { deployment, spec: spec.into(), backends }
    });
    Some(Frontends { node, index, routes: routes.collect(), ports })
}

/// The items that `assignment::depend` re-exports.
pub(super) mod of_depend {
    use jaco_model::model::{ReplicaId, Revision};

    use crate::{assignment::depend::list_unmet, state::State};

    /// Does the same as [`list_unmet`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `list_unmet`")]
    #[doc(hidden)]
    pub fn unmet(state: &State, revision: &Revision, replica: &ReplicaId) -> Vec<String> {
        list_unmet(state, &revision.into(), replica)
    }
}
