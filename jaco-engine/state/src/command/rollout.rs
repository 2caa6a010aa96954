//! Records the progress of rollouts and ends them.

use std::collections::BTreeMap;

use jaco_model::model::{
    AuditKind, Deployment, DeploymentName, RevisionOrigin, Rollout, RolloutPhase, ServiceName,
};

use super::{RolloutEnd, content, rejection::Rejection, volumes::kept_writers::keep_writers};
use crate::state::{RevisionContent, Rules, StoredRevision, Transaction, UndoneUpdate, payload};

/// Records when a service last took a step of the running rollout: `delay` counts from then.
pub(super) fn note_step(tx: &mut Transaction<'_>, name: &DeploymentName, service: &ServiceName) {
    let at = tx.at();
    if let Ok((deployment, mut rollout)) = under_way(tx, name) {
        rollout.last_step.insert(service.clone(), at);
        tx.put_deployment(Deployment { rollout: Some(rollout), ..deployment });
    }
}

/// Counts a failed replacement.
pub(super) fn count_failure(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
    reason: &str,
) -> Result<(), Rejection> {
    let (deployment, mut rollout) = under_way(tx, name)?;
    *rollout.failures.entry(service.clone()).or_insert(0) += 1;
    if rollout.phase == RolloutPhase::Rolling {
        rollout.reason = Some(reason.to_owned());
    }
    tx.put_deployment(Deployment { rollout: Some(rollout), ..deployment });
    Ok(())
}

fn under_way(
    tx: &Transaction<'_>,
    name: &DeploymentName,
) -> Result<(Deployment, Rollout), Rejection> {
    let deployment = Deployment::clone(&*content::find_deployment(tx.view(), name)?);
    match deployment.rollout.clone().filter(|r| r.ended_at.is_none()) {
        Some(rollout) => Ok((deployment, rollout)),
        None => Err(Rejection::conflict(format!("{name} has no rollout under way"))),
    }
}

/// Ends the running rollout, or rolls it back.
pub(super) fn end(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    end: &RolloutEnd,
) -> Result<(), Rejection> {
    let (deployment, rollout) = under_way(tx, name)?;
    match end {
        RolloutEnd::Completed => complete(tx, deployment, rollout),
        RolloutEnd::Paused { reason } => {
            audit_failure(tx, &deployment, &rollout, reason, [("action", "pause".to_owned())]);
            let rollout =
                Rollout { phase: RolloutPhase::Paused, reason: Some(reason.clone()), ..rollout };
            tx.put_deployment(Deployment { rollout: Some(rollout), ..deployment });
        }
        RolloutEnd::RolledBack { reason } => roll_back(tx, deployment, rollout, reason),
        RolloutEnd::Failed { reason } => give_up(tx, deployment, rollout, reason.clone()),
    }
    Ok(())
}

/// Ends a rollout whose replicas are all current. If it was a rollback, the rollout counts as failed.
///
/// The failures belong to the revision that a rollback has replaced. Without them, the scheduler can tell this end from
/// that of a rollout that was given up.
fn complete(tx: &mut Transaction<'_>, deployment: Deployment, mut rollout: Rollout) {
    rollout.ended_at = Some(tx.at());
    if rollout.phase == RolloutPhase::RollingBack {
        rollout.phase = RolloutPhase::Failed;
        if tx.view().follows(Rules::V0_1_1) {
            rollout.failures.clear();
        }
    } else {
        rollout.phase = RolloutPhase::Completed;
        rollout.reason = None;
        tx.forget_failures(&deployment.name);
        tx.audit(
            AuditKind::RolloutCompleted,
            payload([
                ("deployment", deployment.name.to_string()),
                ("from", rollout.from.to_string()),
                ("to", rollout.to.to_string()),
            ]),
        );
    }
    tx.put_deployment(Deployment { rollout: Some(rollout), ..deployment });
}

/// Restores the previous revision as a new revision, except for services that have written data with their new version.
/// Gives up the rollout if there is no such revision, or if other deployments now own its routes or ports.
fn roll_back(tx: &mut Transaction<'_>, deployment: Deployment, rollout: Rollout, reason: &str) {
    let name = deployment.name.clone();
    let previous = tx
        .view()
        .stored_revision(&name, rollout.from)
        .filter(|r| r.number != deployment.revision)
        .filter(|_| rollout.phase != RolloutPhase::RollingBack)
        .cloned();
    let (Some(previous), Some(present)) = (previous, tx.view().active_revision(&name).cloned())
    else {
        return give_up(tx, deployment, rollout, reason.to_owned());
    };
    let mut restored = restored_content(&previous, &present);
    let kept = keep_writers(tx.view(), &name, &rollout, &mut restored);
    if let Err(refusal) = content::refuse_taken(tx.view(), &name, &restored) {
        let reason = format!("{reason}; cannot be rolled back: {}", refusal.error.message);
        return give_up(tx, deployment, rollout, reason);
    }
    let reason = &[vec![reason.to_owned()], kept].concat().join("; ");
    let back = Rollout {
        from: deployment.revision,
        to: tx.view().next_revision(&deployment),
        phase: RolloutPhase::RollingBack,
        started_at: tx.at(),
        ended_at: None,
        last_step: BTreeMap::new(),
        failures: rollout.failures.clone(),
        reason: Some(reason.to_owned()),
    };
    let actions = [
        ("action", "rollback".to_owned()),
        ("restored", previous.number.to_string()),
        ("revision", back.to.to_string()),
    ];
    audit_failure(tx, &deployment, &rollout, reason, actions);
    let undone = UndoneUpdate { revision: deployment.revision, reason: reason.clone() };
    let row = Deployment { rollout: Some(back), ..deployment };
    content::put_revision(tx, row, restored, RevisionOrigin::AutoRollback(previous.number));
    set_undone_update(tx, &name, Some(undone));
}

/// Records or forgets what the current automatic rollback has undone. Its revision keeps
/// that, because a restart or scaling replaces the rollout.
pub(super) fn set_undone_update(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    undone: Option<UndoneUpdate>,
) {
    let state = tx.view();
    let row = state.deployment(name).filter(|_| state.follows(Rules::V0_1_3));
    let applied = row.and_then(|row| state.revision_before_scaling(name, row.revision));
    let Some(applied) = applied.filter(|applied| applied.undone != undone) else { return };

    let mut revision = StoredRevision::clone(applied);
    revision.undone = undone;
    tx.put_revision(name, revision);
}

/// Returns the previous content with epochs that make its remaining replicas current again. A service that was
/// restarted since and is otherwise unchanged keeps its new epoch.
fn restored_content(previous: &StoredRevision, present: &StoredRevision) -> RevisionContent {
    let mut content = RevisionContent::of(previous);
    for (name, service) in &mut content.services {
        if let Some(now) = present.services.get(name)
            && now.container == service.container
        {
            service.epoch = now.epoch;
        }
    }
    content
}

fn give_up(tx: &mut Transaction<'_>, deployment: Deployment, mut rollout: Rollout, reason: String) {
    audit_failure(tx, &deployment, &rollout, &reason, [("action", "none".to_owned())]);
    rollout.phase = RolloutPhase::Failed;
    rollout.ended_at = Some(tx.at());
    rollout.reason = Some(reason);
    tx.put_deployment(Deployment { rollout: Some(rollout), ..deployment });
}

fn audit_failure<const N: usize>(
    tx: &mut Transaction<'_>,
    deployment: &Deployment,
    rollout: &Rollout,
    reason: &str,
    more: [(&str, String); N],
) {
    let mut facts = payload([
        ("deployment", deployment.name.to_string()),
        ("from", rollout.from.to_string()),
        ("to", rollout.to.to_string()),
        ("reason", reason.to_owned()),
    ]);
    facts.extend(payload(more));
    tx.audit(AuditKind::RolloutFailed, facts);
}
