//! Restores the content of an earlier revision, in full and as a new revision.

use jaco_model::{
    convert::{InvalidMessage, parse},
    error::ErrorCode,
    model::{AuditKind, Deployment, DeploymentName, RevisionOrigin},
    pb,
};

use super::{Outcome, content, file, generation, rejection::Rejection, updates::data_rollback};
use crate::state::{RevisionContent, State, Transaction, payload, row::Row};

/// Restores the content of an earlier revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RollbackDeployment {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The revision; absent for the newest one before the one in force.
    pub to: Option<u64>,
}

impl RollbackDeployment {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let deployment = content::find_deployment(tx.view(), &self.deployment)?;
        content::refuse_deleting(&deployment)?;
        data_rollback::refuse_while_open(tx.view(), &self.deployment)?;
        let to = self.target(tx.view(), &deployment)?;
        if to == deployment.revision {
            return Ok(Outcome::RolledBack { restored: to, number: to });
        }
        let old = tx.view().stored_revision(&self.deployment, to).cloned().ok_or_else(|| {
            Rejection::new(
                ErrorCode::NoPreviousRevision,
                format!("revision {to} of {} is not kept", self.deployment),
            )
        })?;
        let mut restored = RevisionContent::of(&old);
        if let Some(in_force) = tx.view().active_revision(&self.deployment) {
            for (name, service) in &mut restored.services {
                if let Some(present) = in_force.services.get(name) {
                    service.epoch = present.epoch;
                }
            }
        }
        content::refuse_taken(tx.view(), &self.deployment, &restored)?;
        file::refuse_missing(tx.view(), &restored)?;
        let row = Deployment::clone(&deployment);
        let number = content::put_in_force(tx, row, restored, RevisionOrigin::Rollback(to));
        generation::renew_failed(tx, &self.deployment, |_| true);
        tx.audit(
            AuditKind::Rollback,
            payload([
                ("deployment", self.deployment.to_string()),
                ("restored", to.to_string()),
                ("revision", number.to_string()),
            ]),
        );
        Ok(Outcome::RolledBack { restored: to, number })
    }

    fn target(&self, state: &State, deployment: &Deployment) -> Result<u64, Rejection> {
        let earlier = |number: &u64| *number < deployment.revision;
        self.to
            .or_else(|| state.stored_revisions(&self.deployment).map(|r| r.number).rfind(earlier))
            .ok_or_else(|| {
                Rejection::new(
                    ErrorCode::NoPreviousRevision,
                    format!("{} has no revision before {}", self.deployment, deployment.revision),
                )
            })
    }
}

impl Row for RollbackDeployment {
    type Message = pb::RollbackDeployment;
    fn write(&self) -> pb::RollbackDeployment {
        pb::RollbackDeployment { deployment: self.deployment.to_string(), to: self.to }
    }
    fn read(m: pb::RollbackDeployment) -> Result<Self, InvalidMessage> {
        Ok(Self { deployment: parse("deployment", &m.deployment)?, to: m.to })
    }
}
