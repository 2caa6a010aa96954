//! Authorizes and builds updates of images, and decides which applies take a safety point.

mod applies;
mod data_rollback;
mod earlier_versions;
mod tags;

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        DeploymentName, DeploymentState, Hazard, Principal, RegistryBuild, ServiceName, units,
    },
};
use jaco_state::{
    command::{Command, ImageChange, UpdatedService},
    seal::{self, Keyring},
    state::{State, was_rolled_back},
    summary,
    updates::UpdateSelection,
};

pub(crate) use self::{
    data_rollback::{DataRollbackPlan, plan_data_rollback},
    tags::{FollowedTag, list_tags},
};
use super::{
    deploy::{check_changeable, find_service, missing_deployment, open_container},
    images::platforms::add_fallback_platforms,
    revisions::set_digest,
};

/// Checks a request for an update before any registry is asked.
pub(crate) fn permit_update(
    state: &State,
    who: &Principal,
    name: &DeploymentName,
    selection: &UpdateSelection,
) -> Result<(), ApiError> {
    check_changeable(state, who, name)?;
    if let Some(service) = &selection.service {
        find_service(state, name, service.as_str())?;
    }
    Ok(())
}

/// Returns the command for an operator's update with its warnings, unless the last check has found
/// nothing to install.
pub(crate) fn admit_update(
    state: &State,
    keyring: &Keyring,
    name: &DeploymentName,
    selection: &UpdateSelection,
) -> Result<Option<(Command, Vec<Diagnostic>)>, ApiError> {
    let builds = selection.choose_builds(state, name);
    if builds.is_empty() {
        return Ok(None);
    }
    if !selection.is_forced {
        refuse_after_damage(state, name)?;
    }

    let mut warnings = Vec::new();
    let mut unnamed = Vec::from_iter(builds.keys());
    unnamed.retain(|service| {
        state
            .active_service(name, service)
            .is_some_and(|planned| planned.schedule.updates.include != Some(true))
    });
    let uncopyable = state.find_safety_scope(name).uncopyable;
    if !uncopyable.is_empty() && !unnamed.is_empty() {
        let message = format!(
            "{name} writes to {}, which a safety point cannot contain",
            units::join(uncopyable)
        );
        let hint = "mount it read-only or use a named volume, or else back it up yourself";
        warnings.push(Hazard::PartialSafetyPoint.to_warning(message, hint.to_owned()));
    }
    for service in unnamed.into_iter().filter(|service| state.is_unversioned_writer(name, service))
    {
        let message = format!("{service} writes data, and its tag may lead to a new major version");
        let hint = "use a tag with a version, such as `postgres:17`".to_owned();
        warnings.push(Diagnostic::of_data(message, Some(hint)));
    }
    Ok(Some((build_update(state, keyring, name, &builds)?, warnings)))
}

/// Refuses to save data that a failed update seems to have damaged. Its safety point would take the
/// place of the good one as the default of a rollback.
fn refuse_after_damage(state: &State, name: &DeploymentName) -> Result<(), ApiError> {
    let point = state.find_safety_point(name, None).filter(|point| !point.parts.is_empty());
    let has_failed = point.is_some_and(|point| was_rolled_back(state, name, point.guarded));
    let shown = summary::deployment(state, name).map(|status| status.state);
    if !has_failed
        || !matches!(
            shown,
            Some(DeploymentState::Failed | DeploymentState::Degraded | DeploymentState::Pending)
        )
    {
        return Ok(());
    }

    let message = format!("{name} has not recovered from its last update");
    let hint = format!("run `jaco rollback {name} --with-data` first, or pass `--force`");
    Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint))
}

/// Builds the command that gives services other builds of their tags, and changes nothing else.
pub(crate) fn build_update(
    state: &State,
    keyring: &Keyring,
    name: &DeploymentName,
    builds: &BTreeMap<ServiceName, RegistryBuild>,
) -> Result<Command, ApiError> {
    let revision = state.active_revision(name).ok_or_else(|| missing_deployment(name))?;
    let mut services = BTreeMap::new();
    for (service, planned) in &revision.services {
        let Some(build) = builds.get(service) else { continue };
        let mut spec = open_container(state, keyring, service, planned)?;
        set_digest(&mut spec, &build.digest);

        let mut platforms = BTreeSet::new();
        if planned.schedule.platform.is_none() {
            platforms.extend(build.platforms.keys().cloned());
            add_fallback_platforms(&mut platforms);
        }
        let document = keyring.seal(seal::CONTAINER, &spec.to_canonical());
        let updated =
            UpdatedService { build: build.clone(), platforms, container: spec.digest(), document };
        services.insert(service.clone(), updated);
    }
    Ok(ImageChange::Start { revision: revision.number, services }.into_command(name))
}
