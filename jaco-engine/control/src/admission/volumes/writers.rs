//! Warns about changes of services that write data.

use jaco_manifest::Diagnostic;
use jaco_model::model::{DeploymentName, ServiceDefinition, ServiceName, StorageName};
use jaco_state::{
    command::Command,
    state::{State, StoredService},
};

/// Returns the warnings about data for a rollback or a change of replica counts.
pub(crate) fn data_warnings(state: &State, command: &Command) -> Vec<Diagnostic> {
    match command {
        Command::RollbackDeployment(rollback) => {
            let Some(to) = rollback.to else { return Vec::new() };
            let mut warnings = warn_about_downgrades(state, &rollback.deployment, to);
            warnings.extend(warn_about_stops(state, &rollback.deployment, to));
            warnings.extend(warn_about_lasting_rules(state, &rollback.deployment, to));
            warnings
        }
        Command::ScaleDeployment(scale) => {
            let warn = |(service, replicas): (&ServiceName, &u32)| {
                warn_about_more_writers(
                    state,
                    service,
                    &state.active_service(&scale.deployment, service)?.schedule,
                    *replicas,
                )
            };
            scale.replicas.iter().filter_map(warn).collect()
        }
        _ => Vec::new(),
    }
}

/// Warns if the only writer of a volume gets more replicas.
pub(in crate::admission) fn warn_about_more_writers(
    state: &State,
    service: &ServiceName,
    before: &ServiceDefinition,
    replicas: u32,
) -> Option<Diagnostic> {
    let written = describe_volumes(
        state,
        before.written_data().into_iter().filter(|data| !data.starts_with('/')),
    )?;
    let message = format!("{replicas} replicas of {service} write to {written} at once");
    let hint =
        "this corrupts a database: run one replica unless the application can share its files"
            .to_owned();
    (before.replicas <= 1 && replicas > 1 && !before.is_global())
        .then(|| Diagnostic::of_data(message, Some(hint)))
}

/// Warns about each writer that a rollback returns to another container, or to other data.
fn warn_about_downgrades(state: &State, deployment: &DeploymentName, to: u64) -> Vec<Diagnostic> {
    let Some((present, restored)) =
        state.active_revision(deployment).zip(state.stored_revision(deployment, to))
    else {
        return Vec::new();
    };
    let warn = |(service, now): (&ServiceName, &StoredService)| {
        let old = restored.services.get(service).filter(|old| old.container != now.container)?;
        let anonymous = state.replica_volumes_of(deployment, service).map(|row| &row.name);
        let written = now.schedule.written_data();
        let left = written.iter().copied().filter(|data| {
            now.schedule.volumes.iter().any(|v| v == *data)
                && old.schedule.volumes.iter().all(|v| v != *data)
        });
        let (message, hint) = match describe_volumes(state, left) {
            Some(left) => (
                format!("{service} no longer has {left} after the rollback"),
                "the data stays where it is",
            ),
            None => (
                format!(
                    "{service} returns to its previous version, \
                     but {} keeps what the newer one wrote",
                    describe_volumes(state, written.into_iter().chain(anonymous))?
                ),
                if state.find_safety_point(deployment, Some(to)).is_some() {
                    "if the newer version has converted the data, repeat this with `--with-data`"
                } else {
                    "if the newer version has converted the data, restore a dump too"
                },
            ),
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
    let differing = state.list_overruled(deployment, state.stored_revision(deployment, to)?);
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
