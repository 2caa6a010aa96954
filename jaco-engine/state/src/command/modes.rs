//! Begins and ends maintenance, the lifetime of previews, and drills.

use ipnet::IpNet;
use jaco_model::{
    convert::InvalidMessage,
    error::ApiError,
    model::{AuditType, DeploymentName, Drill, DrillResult, DrillStage, PreviewSpec, Timestamp},
    pb,
};
use serde::{Deserialize, Serialize};

use super::{
    Command, DeleteDeployment, Outcome, content, delete::has_left_volumes, rejection::Rejection,
};
use crate::state::{
    PreviewLease, Rules, State, Transaction, payload,
    row::{Row, from_json, json},
};

/// A change of a deployment's mode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateMode {
    /// Begins maintenance for all clients except these, or ends it.
    Maintain(DeploymentName, Option<Vec<IpNet>>),
    /// Starts the lifetime of a preview, which need not be applied yet.
    Reserve(PreviewSpec),
    /// Deletes a preview with its volumes, unless an apply has changed this time of expiry.
    Expire(DeploymentName, Timestamp),
    /// Queues a drill, unless the deployment has one that has not ended.
    RequestDrill(DeploymentName),
    /// Takes a drill to a stage. The result comes with the last one.
    AdvanceDrill(DeploymentName, DrillStage, Option<DrillResult>),
}

impl From<UpdateMode> for Command {
    fn from(change: UpdateMode) -> Self {
        Self::UpdateMode(Box::new(change))
    }
}

impl UpdateMode {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        match self {
            Self::Maintain(name, allowed) => {
                content::find_deployment(tx.view(), name)?;
                let is_dated = allowed.is_some() && tx.view().follows(Rules::V0_1_3);
                let since = is_dated.then(|| tx.view().maintenance_since(name).unwrap_or(tx.at()));
                tx.edit_mode(name, |mode| {
                    mode.maintenance.clone_from(allowed);
                    mode.maintenance_since = since;
                });

                let audit_type = match allowed {
                    Some(_) => AuditType::MaintenanceOn,
                    None => AuditType::MaintenanceOff,
                };
                tx.audit(audit_type, payload([("deployment", name.to_string())]));
            }
            Self::Reserve(preview) => renew_lease(tx, &preview.deployment, Some(preview))?,
            Self::Expire(name, at) if !tx.view().list_expiries().any(|due| due == (*at, name)) => {}
            Self::Expire(name, _)
                if tx.view().deployment(name).is_some() || has_left_volumes(tx.view(), name) =>
            {
                return DeleteDeployment { deployment: name.clone(), volumes: true }.apply(tx);
            }
            Self::Expire(name, _) => tx.end_preview(name),
            Self::RequestDrill(name) => {
                content::find_deployment(tx.view(), name)?;
                let mut queued = Drill::new(name.clone(), tx.at());
                tx.edit_mode(name, |mode| {
                    if mode.drill.as_ref().is_none_or(|last| last.stage == DrillStage::Ended) {
                        // A failure stays a problem until another drill has passed.
                        queued.result = mode.drill.take().and_then(|last| last.result);
                        mode.drill = Some(queued);
                    }
                });
            }
            Self::AdvanceDrill(name, stage, result) => tx.edit_mode(name, |mode| {
                if let Some(drill) = &mut mode.drill {
                    drill.stage = *stage;
                    drill.result = result.clone().or(drill.result.take());
                }
            }),
        }
        Ok(Outcome::Done)
    }
}

/// Starts the lifetime of a preview again. For an ordinary deployment, only checks that it is not a preview.
pub(super) fn renew_lease(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    preview: Option<&PreviewSpec>,
) -> Result<(), Rejection> {
    check_kind(tx.view(), name, preview)?;
    let lease = preview.map(|spec| PreviewLease {
        of: spec.of.clone(),
        expires_at: tx.at().after(spec.ttl.to_std()),
    });
    tx.edit_mode(name, |mode| mode.preview = lease);
    Ok(())
}

fn check_kind(
    state: &State,
    name: &DeploymentName,
    preview: Option<&PreviewSpec>,
) -> Result<(), Rejection> {
    let is_taken = || state.deployment(name).is_some() || state.volumes_of(name).next().is_some();
    match (state.preview(name), preview) {
        (None, Some(_)) if is_taken() => Err(Rejection::conflict(format!(
            "{name} or its volumes exist, and it is not a preview"
        ))
        .hint("choose another name, because a preview is deleted with its volumes")),
        (Some(PreviewLease { of, .. }), _) if preview.is_none_or(|spec| spec.of != *of) => {
            Err(Rejection::conflict(format!("{name} is a preview of {of}")).hint(format!(
                "apply {of} with `--preview`, or first run `jaco delete {name} --volumes`"
            )))
        }
        _ => Ok(()),
    }
}

impl State {
    /// Checks that an apply turns neither a deployment into a preview, nor a preview into a deployment.
    ///
    /// # Errors
    /// `conflict`.
    pub fn check_preview(
        &self,
        name: &DeploymentName,
        preview: Option<&PreviewSpec>,
    ) -> Result<(), ApiError> {
        check_kind(self, name, preview).map_err(|rejection| rejection.error)
    }

    /// Lists the times at which previews must be deleted. A preview outlives the transfers that fill its volumes.
    pub fn list_expiries(&self) -> impl Iterator<Item = (Timestamp, &DeploymentName)> {
        self.previews().map(|(name, lease)| (lease.expires_at, name)).filter(|(_, name)| {
            let mut filled = self
                .transfers()
                .filter(|t| t.is_undecided())
                .filter_map(|transfer| transfer.filled_volumes().first());
            filled.all(|volume| volume.deployment != **name) && !self.is_deleting_volumes(name)
        })
    }
}

impl Row for UpdateMode {
    type Message = pb::UpdateMode;
    fn write(&self) -> pb::UpdateMode {
        pb::UpdateMode { change: json(self) }
    }
    fn read(m: pb::UpdateMode) -> Result<Self, InvalidMessage> {
        from_json("change", &m.change)
    }
}
