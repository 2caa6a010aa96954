//! Says what a rollback does not take back.

use jaco_manifest::Diagnostic;
use jaco_model::model::{DeploymentName, ServiceName, StorageName};
use jaco_state::{
    command::{Command, RollbackDeployment},
    state::{State, StoredService},
};

/// Returns the warnings about data for a rollback, apart from the findings of its comparison.
pub(crate) fn data_warnings(state: &State, command: &Command) -> Vec<Diagnostic> {
    let Command::RollbackDeployment(RollbackDeployment { deployment, to: Some(to) }) = command
    else {
        return Vec::new();
    };
    let mut warnings = warn_about_downgrades(state, deployment, *to);
    warnings.extend(warn_about_stops(state, deployment, *to));
    warnings.extend(warn_about_lasting_rules(state, deployment, *to));
    warnings
}

/// Warns about each writer that a rollback returns to another container.
fn warn_about_downgrades(state: &State, deployment: &DeploymentName, to: u64) -> Vec<Diagnostic> {
    let Some((present, restored)) =
        state.active_revision(deployment).zip(state.stored_revision(deployment, to))
    else {
        return Vec::new();
    };
    let warn = |(service, now): (&ServiceName, &StoredService)| {
        let old = restored.services.get(service).filter(|old| old.container != now.container)?;
        let mut kept = state.list_written_data(deployment, service, &now.schedule);
        kept.retain(|data| {
            !now.schedule.volumes.contains(data) || old.schedule.volumes.contains(data)
        });

        let kept = describe_volumes(state, kept.into_iter())?;
        let message = format!(
            "{service} returns to its previous version, but {kept} keeps what the newer one wrote"
        );
        let hint = if state.find_safety_point(deployment, Some(to)).is_some() {
            "if the newer version has converted the data, repeat this with `--with-data`"
        } else {
            "if the newer version has converted the data, restore a dump too"
        };
        Some(Diagnostic::of_data(message, Some(hint.to_owned())))
    };
    present.services.iter().filter_map(warn).collect()
}

/// Names the services that a rollback stops. Stopping a service creates a revision, so the previous
/// one is not always the previous version.
fn warn_about_stops(state: &State, deployment: &DeploymentName, to: u64) -> Vec<Diagnostic> {
    let Some((present, restored)) =
        state.active_revision(deployment).zip(state.stored_revision(deployment, to))
    else {
        return Vec::new();
    };
    let is_stopped =
        |planned: &StoredService| planned.schedule.replicas == 0 && !planned.schedule.is_global();

    let warn = |(service, now): (&ServiceName, &StoredService)| {
        let old = restored.services.get(service)?;
        let message =
            format!("the rollback stops {service}, because revision {to} has no replicas of it");
        let hint = format!(
            "`jaco history {deployment}` lists the revisions, and `--to` selects another one"
        );
        (is_stopped(old) && !is_stopped(now)).then(|| Diagnostic::of_data(message, Some(hint)))
    };
    present.services.iter().filter_map(warn).collect()
}

/// Names the volumes whose rules a rollback does not take back.
fn warn_about_lasting_rules(
    state: &State,
    deployment: &DeploymentName,
    to: u64,
) -> Option<Diagnostic> {
    let differing = state.list_lasting_rules(deployment, state.stored_revision(deployment, to)?);
    let volumes = describe_volumes(state, differing.into_iter())?;

    let message =
        format!("the rollback leaves the backup and copy settings of {volumes} as they are");
    let hint = format!("to roll these settings back too, apply the jaco.yaml of revision {to}");
    Some(Diagnostic::of_data(message, Some(hint)))
}

/// Joins the ids of volumes. Returns `None` if there are none.
fn describe_volumes<'a>(
    state: &State,
    names: impl Iterator<Item = &'a StorageName>,
) -> Option<String> {
    let ids: Vec<String> = names.map(|name| state.describe_volume(name)).collect();
    (!ids.is_empty()).then(|| ids.join(" and "))
}
