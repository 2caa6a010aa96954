//! Changes replica counts. This creates a new revision and restarts nothing.

use std::collections::BTreeMap;

use jaco_model::{
    convert::{InvalidMessage, parse},
    error::ErrorCode,
    model::{
        AuditKind, Deployment, DeploymentName, Placement, RevisionOrigin, ServiceDefinition,
        ServiceName,
    },
    pb,
};

use super::{Outcome, content, rejection::Rejection};
use crate::state::{
    RevisionContent, Transaction, payload,
    row::{Row, named_keys, text_keys},
};

/// Changes the replica counts of services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScaleDeployment {
    /// The deployment.
    pub deployment: DeploymentName,
    /// New counts by service.
    pub replicas: BTreeMap<ServiceName, u32>,
}

impl ScaleDeployment {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let deployment = content::find_deployment(tx.view(), &self.deployment)?;
        content::refuse_deleting(&deployment)?;
        let in_force = content::in_force(tx.view(), &deployment)?;
        let mut desired = RevisionContent::of(&in_force);
        for (name, count) in &self.replicas {
            let service = desired
                .services
                .get_mut(name)
                .ok_or_else(|| content::no_service(&self.deployment, name))?;
            refuse_count(name, &service.schedule, *count)?;
            service.schedule.replicas = *count;
        }
        scale_sidecars(&mut desired);
        let number = deployment.revision;
        if desired == RevisionContent::of(&in_force) {
            return Ok(Outcome::Revision { number, changed: false });
        }
        let row = Deployment::clone(&deployment);
        let number = content::put_in_force(tx, row, desired, RevisionOrigin::Scale);
        let mut facts = payload([
            ("deployment", self.deployment.to_string()),
            ("revision", number.to_string()),
        ]);
        facts.extend(self.replicas.iter().map(|(s, n)| (format!("service {s}"), n.to_string())));
        tx.audit(AuditKind::Scale, facts);
        Ok(Outcome::Revision { number, changed: true })
    }
}

/// Gives each sidecar the replica count of its main service.
fn scale_sidecars(content: &mut RevisionContent) {
    let counts: BTreeMap<ServiceName, u32> =
        content.services.iter().map(|(n, s)| (n.clone(), s.schedule.replicas)).collect();
    for service in content.services.values_mut() {
        if let Some(count) = service.schedule.beside.as_ref().and_then(|main| counts.get(main)) {
            service.schedule.replicas = *count;
        }
    }
}

fn refuse_count(
    name: &ServiceName,
    schedule: &ServiceDefinition,
    count: u32,
) -> Result<(), Rejection> {
    if let Some(main) = &schedule.beside {
        return Err(Rejection::new(
            ErrorCode::ValidationFailed,
            format!("service {name} has one replica for each of {main}"),
        )
        .hint(format!("scale {main}: {name} follows")));
    }
    match &schedule.placement {
        _ if schedule.cron.is_some() && count > 1 => Err(Rejection::new(
            ErrorCode::ValidationFailed,
            format!("service {name} is scheduled: it has 1 replica, or 0 to suspend it"),
        )),
        _ if schedule.singleton && count > 1 => Err(Rejection::new(
            ErrorCode::ValidationFailed,
            format!("service {name} is a singleton: it has at most one replica"),
        )),
        Some(Placement::Global) => Err(Rejection::new(
            ErrorCode::ValidationFailed,
            format!("service {name} is global: it has one replica on every eligible node"),
        )),
        Some(Placement::Hosts(hosts)) if count as usize > hosts.len() => Err(Rejection::new(
            ErrorCode::ReplicasExceedPinnedHosts,
            format!("service {name} is pinned to {} hosts, fewer than {count}", hosts.len()),
        )),
        _ => Ok(()),
    }
}

impl Row for ScaleDeployment {
    type Message = pb::ScaleDeployment;
    fn write(&self) -> pb::ScaleDeployment {
        pb::ScaleDeployment {
            deployment: self.deployment.to_string(),
            replicas: text_keys(&self.replicas, |n| *n),
        }
    }
    fn read(m: pb::ScaleDeployment) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            replicas: named_keys("replicas", m.replicas, Ok)?,
        })
    }
}
