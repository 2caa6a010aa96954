//! Describes the actions that turn something on or off, or that change how long it lasts.

use std::time::Duration;

use jaco_client::{
    Error, ErrorCode,
    model::{DeploymentName, OperatorAction, RepoName, Span, Timestamp},
};

use super::plans::ActionPlan;
use crate::{
    html::select,
    visit::{Visit, refuse},
};

pub(super) fn plan_stop(deployment: DeploymentName) -> ActionPlan {
    ActionPlan::new(OperatorAction::Stop { deployment })
        .with_step("All replicas stop. Its sites and ports are down until you start it again.")
        .with_step("Its volumes and its configuration stay.")
}

pub(super) fn plan_start(deployment: DeploymentName) -> ActionPlan {
    ActionPlan::new(OperatorAction::Start { deployment })
        .with_step("Its services start in the order of their dependencies, with their data.")
}

pub(super) fn plan_maintenance(deployment: DeploymentName) -> ActionPlan {
    ActionPlan::new(OperatorAction::BeginMaintenance { deployment })
        .with_step("All visitors of its routes get the maintenance page until you end it.")
        .with_step("Its replicas keep running, and its published ports stay open.")
}

pub(super) fn plan_end_of_maintenance(deployment: DeploymentName) -> ActionPlan {
    let step = format!("The clients of {deployment} reach its services again.");
    ActionPlan::new(OperatorAction::EndMaintenance { deployment }).with_step(step)
}

/// Returns the time at which a preview expires. Fails for any other deployment.
pub(super) async fn read_expiry(visit: &Visit, name: &DeploymentName) -> Result<Timestamp, Error> {
    // This fails with the right error if the user may not change it.
    visit.client.dry_run(&OperatorAction::Stop { deployment: name.clone() }).await?;
    let deploy =
        visit.client.last_deploys().await?.into_iter().find(|deploy| deploy.deployment == *name);
    deploy
        .and_then(|deploy| deploy.expires_at)
        .ok_or_else(|| refuse(ErrorCode::Conflict, format!("{name} is not a preview")))
}

pub(super) fn read_duration(visit: &Visit) -> Result<Duration, Error> {
    Ok(visit.fields.require::<Span>("for")?.to_std())
}

pub(super) async fn plan_extension(
    visit: &Visit,
    deployment: DeploymentName,
) -> Result<ActionPlan, Error> {
    let expiry = read_expiry(visit, &deployment).await?;
    // On the command line, an apply extends a preview.
    let mut plan = ActionPlan::new(OperatorAction::Apply { deployment, builds: false });
    plan.details = select("Extend by", "for", "3d", None, ["1d", "3d", "7d", "30d"]);
    Ok(plan
        .with_step(format!("The preview would expire at {expiry}, and is kept for longer."))
        .with_step("Its next apply or commit starts its usual lifetime again."))
}

pub(super) async fn plan_deletion(
    visit: &Visit,
    deployment: DeploymentName,
) -> Result<ActionPlan, Error> {
    read_expiry(visit, &deployment).await?;
    Ok(ActionPlan::new(OperatorAction::DeleteWithVolumes { deployment })
        .with_step("The preview is deleted with its volumes, as if it had expired."))
}

pub(super) fn plan_sync(repo: RepoName) -> ActionPlan {
    ActionPlan::new(OperatorAction::SyncRepo {
        repo,
        deployment: None,
        allow: [].into(),
        force: false,
    })
    .with_step("The cluster reads the repository now, and deploys its newest commits.")
    .with_step("A commit that would harm data keeps waiting for `jaco repo sync --allow`.")
}

pub(super) fn plan_silence(id: &str) -> ActionPlan {
    let mut plan = ActionPlan::new(OperatorAction::Silence { problem: id.to_owned() });
    plan.details = select("Silence for", "for", "1h", None, ["1h", "8h", "1d", "7d"]);
    plan.with_step("This problem sends no messages for a while. It stays listed.")
}
