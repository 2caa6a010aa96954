//! Keeps only the remedies that the cluster would accept from a caller now.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_model::model::{
    ClusterProblem, Hazard, Identity, OperatorAction, Principal, Remedy, Role,
};
use tokio::time::timeout;

use super::dry_run::{DryRun, DryRunDepth};
use crate::rpc::Api;

/// The time for the dry run of a remedy, which may have to list the backups in a bucket.
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks the remedies of a problem for a message. Its recipients are not known, so they count as
/// administrators.
pub async fn check_remedies_for_message(api: &Arc<Api>, problem: &mut ClusterProblem) {
    let administrator = Principal {
        identity: Identity::local(),
        role: Role::Admin,
        deployments: Vec::new(),
        allow_privileged: true,
        uid: None,
    };
    check_remedies(api, &administrator, problem).await;
}

pub(super) async fn check_remedies(api: &Arc<Api>, who: &Principal, problem: &mut ClusterProblem) {
    let candidates = std::mem::take(&mut problem.remedies);
    if let Ok(dry_run) = DryRun::new(api, who, DryRunDepth::Quick) {
        let checks = candidates.into_iter().map(|remedy| check_remedy(&dry_run, remedy));
        problem.remedies.extend(join_all(checks).await.into_iter().flatten());
    }
    choose_command(problem);
}

/// Removes the remedies that change something, without a dry run.
pub(super) fn skip_remedies(problem: &mut ClusterProblem) {
    problem.remedies.retain(|remedy| remedy.action.is_inspection());
    choose_command(problem);
}

/// Sets the command of a problem. Released clients always show one.
fn choose_command(problem: &mut ClusterProblem) {
    if problem.remedies.is_empty() {
        let action = match problem.deployments.first() {
            Some(deployment) => OperatorAction::Explain { name: deployment.to_string() },
            None => OperatorAction::ShowCluster,
        };
        problem.remedies.push(action.into());
    }
    problem.command = problem.remedies[0].command.clone();
}

async fn check_remedy(dry_run: &DryRun<'_>, mut remedy: Remedy) -> Option<Remedy> {
    let warnings = match timeout(DRY_RUN_TIMEOUT, dry_run.run(&remedy.action)).await {
        Ok(Ok(warnings)) => warnings,
        Ok(Err(error)) => {
            tracing::debug!(command = remedy.command, %error, "a remedy would be refused");
            return None;
        }
        // A slow bucket must not take away the only way to the data.
        Err(_) => {
            remedy.effect.push_str("; it could not be checked in time");
            return Some(remedy);
        }
    };

    // Data that is lost anyway justifies a hazard. No other advice may put data at risk.
    let restores = matches!(
        remedy.action,
        OperatorAction::Restore { .. } | OperatorAction::RestoreLost { .. }
    );
    for warning in &warnings {
        match Hazard::from_warning(warning) {
            Some(hazard) if restores => remedy.accept(hazard, &warning.message),
            Some(_) => return None,
            None => {}
        }
    }
    Some(remedy)
}
