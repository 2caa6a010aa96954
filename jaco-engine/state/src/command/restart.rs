//! Recreates containers with the same content: raises the epoch of their services, which starts a rollout.

use std::collections::BTreeSet;

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{AuditKind, Deployment, DeploymentName, DeploymentPhase, ServiceName},
    pb,
};

use super::{Outcome, content, cron, generation, rejection::Rejection, updates::data_rollback};
use crate::state::{Rules, StoredRevision, Transaction, payload, row::Row};

/// Recreates the containers of the current revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestartDeployment {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The services; empty means all.
    pub services: BTreeSet<ServiceName>,
}

impl RestartDeployment {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let deployment = content::find_deployment(tx.view(), &self.deployment)?;
        content::refuse_deleting(&deployment)?;
        if deployment.phase == DeploymentPhase::Stopped {
            return Err(Rejection::conflict(format!("{} is stopped", self.deployment))
                .hint(format!("start it: `jaco start {}`", self.deployment)));
        }
        let revision = content::in_force(tx.view(), &deployment)?;
        if let Some(unknown) = self.services.iter().find(|s| !revision.services.contains_key(*s)) {
            return Err(content::no_service(&self.deployment, unknown));
        }
        let concerned =
            |name: &ServiceName| self.services.is_empty() || self.services.contains(name);
        let services: Vec<_> =
            revision.services.keys().filter(|s| concerned(s)).map(ToString::to_string).collect();
        let mut row = Deployment::clone(&deployment);
        if tx.view().follows(Rules::V0_1_3) {
            cron::rewind_schedules(&mut row, tx.at(), concerned);
        }
        if self.services.is_empty() {
            data_rollback::give_up_if_failed(tx, &self.deployment);
        }
        let number = roll(tx, &row, concerned)?;
        tx.audit(
            AuditKind::Restart,
            payload([
                ("deployment", self.deployment.to_string()),
                ("services", services.join(", ")),
            ]),
        );
        Ok(Outcome::Revision { number, changed: true })
    }
}

/// Raises the epoch of these services, so that a rollout replaces their containers. Returns the number of the
/// revision in force.
pub(super) fn roll(
    tx: &mut Transaction<'_>,
    deployment: &Deployment,
    concerned: impl Fn(&ServiceName) -> bool + Copy,
) -> Result<u64, Rejection> {
    let mut revision = StoredRevision::clone(&*content::in_force(tx.view(), deployment)?);
    for (_, service) in revision.services.iter_mut().filter(|(name, _)| concerned(name)) {
        service.epoch += 1;
    }
    let number = revision.number;
    let state = tx.view();
    let services = &revision.services;
    let at = tx.at();
    let rollout = content::next_rollout_unless_stopped(state, deployment, services, number, at);
    tx.put_revision(&deployment.name, revision);
    tx.put_deployment(Deployment {
        rollout: rollout.or_else(|| deployment.rollout.clone()),
        ..deployment.clone()
    });
    generation::renew_failed(tx, &deployment.name, concerned);
    Ok(number)
}

impl Row for RestartDeployment {
    type Message = pb::RestartDeployment;
    fn write(&self) -> pb::RestartDeployment {
        pb::RestartDeployment {
            deployment: self.deployment.to_string(),
            services: self.services.iter().map(ToString::to_string).collect(),
        }
    }
    fn read(m: pb::RestartDeployment) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            services: m.services.iter().map(|s| parse("services", s)).collect::<Result<_, _>>()?,
        })
    }
}
