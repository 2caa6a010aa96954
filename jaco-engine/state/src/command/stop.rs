//! Stops and starts deployments. A stopped deployment loses only its containers.

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{AuditKind, Deployment, DeploymentName, DeploymentPhase},
    pb,
};

use super::{Outcome, content, cron, rejection::Rejection, stop_tasks, updates::safety_point};
use crate::state::{Transaction, payload, row::Row};

/// Stops or starts a deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetStopped {
    /// The deployment.
    pub deployment: DeploymentName,
    /// True stops it, false starts it.
    pub stopped: bool,
}

impl SetStopped {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let deployment = content::find_deployment(tx.view(), &self.deployment)?;
        content::refuse_deleting(&deployment)?;
        let (phase, kind) = if self.stopped {
            (DeploymentPhase::Stopped, AuditKind::Stop)
        } else {
            (DeploymentPhase::Running, AuditKind::Start)
        };
        if self.stopped {
            stop_tasks(tx, &self.deployment);
            safety_point::discard_copies(tx, &self.deployment);
        }
        let number = deployment.revision;
        if deployment.phase == phase {
            return Ok(Outcome::Revision { number, changed: false });
        }
        // There are no replicas to replace step by step. The next start uses the revision in force.
        let rollout = deployment.rollout.clone().filter(|r| r.ended_at.is_some());
        let mut row = Deployment { phase, rollout, ..Deployment::clone(&deployment) };
        if self.stopped {
            cron::cancel_all(tx, &mut row, "the deployment was stopped");
        }
        tx.put_deployment(row);
        tx.audit(kind, payload([("deployment", self.deployment.to_string())]));
        Ok(Outcome::Revision { number, changed: true })
    }
}

impl Row for SetStopped {
    type Message = pb::HoldDeployment;
    fn write(&self) -> pb::HoldDeployment {
        pb::HoldDeployment { deployment: self.deployment.to_string(), stopped: self.stopped }
    }
    fn read(m: pb::HoldDeployment) -> Result<Self, InvalidMessage> {
        Ok(Self { deployment: parse("deployment", &m.deployment)?, stopped: m.stopped })
    }
}
