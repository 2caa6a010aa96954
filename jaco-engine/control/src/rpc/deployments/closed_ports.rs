//! Tries the new destinations of routes and published ports.

use std::time::Duration;

use futures::future::join_all;
use jaco_manifest::Diagnostic;
use jaco_model::{
    error::ErrorCode,
    model::{DeploymentName, Principal, ServiceName},
};

use crate::{
    admission::PortProbe,
    rpc::{Api, exec::try_port},
};

/// Time limit for a connection. A node that does not respond must not prevent an apply.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a hazard for each entrance whose old destination works, and whose new one refuses.
pub(super) async fn find_hazards(
    api: &Api,
    who: &Principal,
    deployment: &DeploymentName,
    probes: &[PortProbe],
) -> Vec<Diagnostic> {
    let connect = |(service, port): &(ServiceName, u16)| {
        let connecting = try_port(api, who, deployment, service.clone(), *port);
        tokio::time::timeout(CONNECT_TIMEOUT, connecting)
    };
    let mut checks = Vec::new();
    for probe in probes {
        checks.push(async move {
            let refusal = connect(&probe.to).await.ok()?.err()?;
            if refusal.code != ErrorCode::PortUnreachable {
                return None;
            }
            connect(&probe.from).await.ok()?.ok()?;
            Some(probe.to_hazard())
        });
    }
    join_all(checks).await.into_iter().flatten().collect()
}
