//! Describes the actions on volumes.

use jaco_client::{
    DeploymentRestoreOptions, Error, ErrorCode,
    model::{DeploymentName, NodeName, OperatorAction, VolumeRef, VolumeTransfer, units},
};
use maud::{Html, html};

use super::{deployment_part, plans::ActionPlan, read_target_node};
use crate::{html::current_if, visit::Visit};

pub(super) async fn plan_backup(visit: &Visit, volume: &str) -> Result<ActionPlan, Error> {
    // A deployment that the user may not see gets an error page instead of a plan.
    visit.client.deployment(&deployment_part(volume).parse()?, None, false).await?;

    let mut plan = ActionPlan::new(OperatorAction::BackUp { volume: volume.into() });
    plan.add_step(format!(
        "{volume} is backed up together with the other volumes of its services, \
         or dumped if jaco.yaml has a `dump` command."
    ));
    plan.add_step(
        "Unless it is a dump, its writers are paused for a moment, \
         or restarted if it has `consistency: stop`.",
    );
    plan.add_step("Older backups are then deleted according to `keep`.");
    Ok(plan)
}

/// Describes a move or a restore by the result of its dry run.
pub(super) async fn plan_transfer(
    visit: &Visit,
    dry_run: Result<VolumeTransfer, Error>,
) -> Result<ActionPlan, Error> {
    let target = match &dry_run {
        Ok(transfer) => Some(transfer.to.clone()),
        Err(_) => read_target_node(visit)?,
    };
    let details = render_node_choice(visit, target.as_ref()).await?;

    match dry_run {
        Ok(transfer) => Ok(ActionPlan { details, ..describe_transfer(&transfer) }),
        // Another node may be able to take the volume, so the choice stays on the page.
        Err(error)
            if matches!(error.code(), Some(ErrorCode::TransferFailed | ErrorCode::DiskFull)) =>
        {
            Ok(ActionPlan { details, obstacle: Some(error), ..ActionPlan::default() })
        }
        Err(error) => Err(error),
    }
}

async fn render_node_choice(visit: &Visit, chosen: Option<&NodeName>) -> Result<Html, Error> {
    let nodes = visit.client.nodes().await?;

    Ok(html! {
        div {
            small { "Target node" }
            nav.periods aria-label="Target node" {
                @for node in nodes.iter().map(|row| &row.node.name) {
                    @let url = visit.link_with("to", node.as_str());
                    a href=(url) aria-current=[current_if(chosen == Some(node))] { (node) }
                }
            }
        }
    })
}

pub(super) fn describe_promotion(transfer: &VolumeTransfer) -> ActionPlan {
    let volumes = VolumeRef::join(&transfer.volumes);
    let VolumeTransfer { from, to, .. } = transfer;
    let mut plan = ActionPlan::default();

    plan.add_step(format!("The copy of {volumes} on {to} replaces the data on {from}."));
    if let Some(loss) = &transfer.reason {
        plan.add_step(format!("Note that {loss}."));
    }
    for service in &transfer.services {
        plan.add_step(format!("`{service}` starts on {to}."));
    }
    plan.add_step(format!(
        "Unless the volume has `failover`, make sure that {from} is off. \
         A host that is only cut off keeps running its containers."
    ));
    plan.add_step(format!("If {from} returns, its data is kept as a diverged copy."));
    plan
}

pub(super) fn describe_transfer(transfer: &VolumeTransfer) -> ActionPlan {
    let volumes = VolumeRef::join(&transfer.volumes);
    let size = units::bytes(transfer.total_bytes);
    let to = &transfer.to;
    let mut plan = ActionPlan::default();

    plan.add_step(match &transfer.backup {
        Some(backup) => format!(
            "{volumes} ({size}) on {to} returns to the backup of {}. \
             Later writes are no longer in it.",
            backup.taken_at
        ),
        None => format!(
            "{volumes} ({size}) is copied from {} to {to}, with about {} of downtime at the end.",
            transfer.from,
            units::span(transfer.expected_downtime.to_std())
        ),
    });
    for service in &transfer.services {
        plan.add_step(format!("`{service}` is stopped, and started again on {to}."));
    }
    if let Some(warning) = &transfer.reason {
        plan.add_step(format!("Note that {warning}."));
    }
    plan.add_step("The previous data stays for a week.");

    // Without these, the cluster might choose a newer backup or another node than the page shows.
    if let Some(backup) = &transfer.backup {
        plan.fixed.push(("at", backup.taken_at.to_string()));
    }
    plan.fixed.push(("to", to.to_string()));

    plan
}

pub(super) async fn plan_recovery(
    visit: &Visit,
    deployment: DeploymentName,
) -> Result<ActionPlan, Error> {
    let options = DeploymentRestoreOptions::new().with_only_lost(true);
    let transfers = visit.client.plan_deployment_restore(&deployment, &options).await?;

    let mut plan = ActionPlan::new(OperatorAction::RestoreLost { deployment });
    plan.steps.extend(transfers.iter().flat_map(|transfer| describe_transfer(transfer).steps));
    Ok(plan.with_step("Make sure that a lost host is off. Otherwise, its containers keep running."))
}

pub(super) fn plan_undelete(volume: &str, copy: &str) -> ActionPlan {
    ActionPlan::new(OperatorAction::Undelete { volume: volume.into(), copy: copy.into() })
        .with_step(format!("{volume} returns from the trash, with the data that it had."))
        .with_step("If its deployment was deleted too, apply that again to use the volume.")
}

pub(super) fn plan_drill(deployment: DeploymentName) -> ActionPlan {
    ActionPlan::new(OperatorAction::Drill { deployment })
        .with_step("An isolated copy of the application starts on its newest backups.")
        .with_step("The copy is deleted afterwards. The application itself is not touched.")
}
