//! Deployments of the fake cluster and their services.

use jaco_manifest::{Diagnostic, Source, check};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, DeploymentState, DeploymentStatus, Hazard, ServiceStatus, Timestamp},
    pb::{self, ApplyRequest},
};

use super::Tables;

/// Returns the first revision of a deployment, in which everything runs. It has no services if the manifest is not valid.
pub(super) fn new_deployment(name: DeploymentName, request: &ApplyRequest) -> DeploymentStatus {
    let source = |name: &str, text: &str| Source { name: name.to_owned(), text: text.to_owned() };
    let jaco = source("jaco.yaml", &request.jaco);
    let compose = source("compose.yaml", &request.compose);
    let services = check(&jaco, &compose).map(|checked| checked.document.services);
    let services = services.unwrap_or_default().into_iter().map(|(name, (schedule, _))| {
        let replicas = schedule.replicas;
        ServiceStatus {
            name,
            image: schedule.image,
            desired: replicas,
            running: replicas,
            updated: replicas,
            state: DeploymentState::Active,
            reason: None,
            cron: None,
        }
    });
    DeploymentStatus {
        name,
        revision: 1,
        state: DeploymentState::Active,
        reason: None,
        services: services.collect(),
        rollout: None,
        routes: Vec::new(),
        created_at: Timestamp(0),
        updated_at: Timestamp(0),
    }
}

/// Checks that a deployment has all of these services.
pub(super) fn check_services<'a>(
    deployment: &DeploymentStatus,
    mut names: impl Iterator<Item = &'a String>,
) -> Result<(), ApiError> {
    let is_missing = |name: &&String| !deployment.services.iter().any(|s| s.name == name.as_str());
    match names.find(is_missing) {
        None => Ok(()),
        Some(missing) => {
            let message = format!("deployment {} has no service {missing}", deployment.name);
            Err(ApiError::new(ErrorCode::ServiceNotFound, message))
        }
    }
}

/// Returns the warnings of the tables for a response.
pub(super) fn encode_warnings(tables: &Tables) -> Vec<pb::Diagnostic> {
    tables.warnings.iter().cloned().map(Into::into).collect()
}

/// Checks that an apply allows every hazard that the warnings of the tables describe.
pub(super) fn check_hazards(tables: &Tables, allowed: &[String]) -> Result<(), ApiError> {
    let is_refused = |warning: &&Diagnostic| {
        Hazard::from_warning(warning).is_some_and(|hazard| !allowed.contains(&hazard.to_string()))
    };
    Hazard::to_error(tables.warnings.iter().filter(is_refused)).map_or(Ok(()), Err)
}
