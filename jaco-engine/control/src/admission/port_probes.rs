//! Chooses the new destinations of routes and published ports that must be tried, because their
//! containers stay and no rollout checks them.

use jaco_manifest::Diagnostic;
use jaco_model::model::{DeploymentName, Hazard, ServiceName};
use jaco_state::{
    assignment::{Entrance, RetargetedEntrance, list_retargeted},
    state::State,
};

/// Maximum number of entrances that are tried. A service may publish thousands.
const MAX_ENTRANCES: usize = 16;

/// An entrance whose old and new destination are to be tried.
pub(crate) struct PortProbe {
    entrance: Entrance,
    /// The previous service and port.
    pub(crate) from: (ServiceName, u16),
    /// The new service and port.
    pub(crate) to: (ServiceName, u16),
}

impl PortProbe {
    /// Returns the hazard for an entrance that works now, and whose new destination is closed.
    pub(crate) fn to_hazard(&self) -> Diagnostic {
        let Self { entrance, to: (service, port), .. } = self;
        Hazard::PortClosed.to_warning(
            format!(
                "{entrance} would stop working: {service} accepts no connections on port {port}"
            ),
            format!("use the port on which {service} listens"),
        )
    }
}

/// Lists the entrances that an apply leads to containers which run already.
pub(super) fn list_port_probes(
    deployment: &DeploymentName,
    before: &State,
    after: &State,
) -> Vec<PortProbe> {
    let Some((old, new)) =
        before.active_revision(deployment).zip(after.active_revision(deployment))
    else {
        return Vec::new();
    };
    let mut changed = list_retargeted(old, new);
    changed.retain(|RetargetedEntrance { to: (service, _), .. }| {
        // A sidecar may be the one that listens.
        let sidecars = after.sidecar_services(deployment, service);
        sidecars.iter().chain([*service]).all(|name| {
            after
                .replicas_of_service(deployment, name)
                .any(|r| r.is_running() && after.is_current(r))
        })
    });

    let to_probe = |RetargetedEntrance { entrance, from, to }: RetargetedEntrance<'_>| PortProbe {
        entrance,
        from: (from.0.clone(), from.1),
        to: (to.0.clone(), to.1),
    };
    changed.into_iter().take(MAX_ENTRANCES).map(to_probe).collect()
}
