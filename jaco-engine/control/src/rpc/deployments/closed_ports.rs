//! Tries the new destinations of routes and published ports whose containers stay, because no rollout checks them.

use std::time::Duration;

use futures::future::join_all;
use jaco_manifest::Diagnostic;
use jaco_model::{
    error::ErrorCode,
    model::{DeploymentName, Hazard, Principal, ServiceName},
};
use jaco_state::{
    assignment::{RetargetedEntrance, list_retargeted},
    state::State,
};

use crate::rpc::{Api, exec::try_port};

/// Maximum number of entrances that are tried. A service may publish thousands.
const MAX_ENTRANCES: usize = 16;
/// Time limit for a connection. A node that does not respond must not prevent an apply.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a hazard for each entrance that works in the state `before` an apply, and would be refused `after` it.
pub(super) async fn find_hazards(
    api: &Api,
    who: &Principal,
    deployment: &DeploymentName,
    before: &State,
    after: &State,
) -> Vec<Diagnostic> {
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
    changed.truncate(MAX_ENTRANCES);
    let connect = |service: &ServiceName, port| {
        tokio::time::timeout(CONNECT_TIMEOUT, try_port(api, who, deployment, service.clone(), port))
    };
    let mut checks = Vec::new();
    for RetargetedEntrance { entrance, from, to: (service, port) } in changed {
        checks.push(async move {
            connect(service, port)
                .await
                .ok()?
                .err()
                .filter(|e| e.code == ErrorCode::PortUnreachable)?;
            connect(from.0, from.1).await.ok()?.ok()?;
            Some(Hazard::PortClosed.to_warning(
                format!(
                    "{entrance} would stop working: {service} accepts no connections on port {port}"
                ),
                format!("use the port on which {service} listens"),
            ))
        });
    }
    join_all(checks).await.into_iter().flatten().collect()
}
