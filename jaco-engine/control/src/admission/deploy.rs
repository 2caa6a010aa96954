//! Authorizes and validates changes of deployments.

use std::collections::BTreeMap;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        ContainerSpec, Deployment, DeploymentDefinition, DeploymentName, DeploymentPhase,
        Placement, Principal, ProblemSubject, ServiceName,
    },
};
use jaco_state::{
    command::{
        Command, DeleteDeployment, RestartDeployment, RollbackDeployment, ScaleDeployment,
        SetStopped, has_left_volumes,
    },
    seal::{self, Keyring},
    state::{State, StoredRevision, StoredService},
};

use super::{dumps, permit_change, rollback_target::previous_revision, sealing};

/// Maximum number of replicas of one service.
const MAX_REPLICAS: u32 = 10_000;

/// Restores the content of an earlier revision: `to`, or else the newest other one that ran.
///
/// # Errors
/// `permission_denied`, `deployment_not_found`, `no_previous_revision`. `apply` checks if the revision still exists.
pub fn rollback(
    state: &State,
    who: &Principal,
    deployment: DeploymentName,
    to: Option<u64>,
) -> Result<Command, ApiError> {
    check_changeable(state, who, &deployment)?;
    let to = match to {
        Some(number) => number,
        None => previous_revision(state, find_deployment(state, &deployment)?)?,
    };
    Ok(Command::RollbackDeployment(RollbackDeployment { deployment, to: Some(to) }))
}

/// Deletes a deployment, or with `volumes` also what is left of a deleted one.
///
/// # Errors
/// `permission_denied`, `deployment_not_found`, `version_mismatch`.
pub fn delete(
    state: &State,
    who: &Principal,
    deployment: DeploymentName,
    volumes: bool,
) -> Result<Command, ApiError> {
    permit_change(who, &deployment)?;
    if !has_left_volumes(state, &deployment) {
        find_deployment(state, &deployment)?;
    } else if !volumes {
        let hint = format!("`jaco delete {deployment} --volumes` removes its remaining volumes");
        return Err(missing_deployment(&deployment).with("hint", hint));
    }
    Ok(Command::DeleteDeployment(DeleteDeployment { deployment, volumes }))
}

/// Changes the replica counts of services.
///
/// # Errors
/// `permission_denied`, `deployment_not_found`, `service_not_found`, or `validation_failed` for an invalid count.
pub fn scale(
    state: &State,
    who: &Principal,
    deployment: DeploymentName,
    replicas: &BTreeMap<String, u32>,
) -> Result<Command, ApiError> {
    check_changeable(state, who, &deployment)?;
    if replicas.is_empty() {
        return Err(invalid("name at least one service to scale".to_owned()));
    }
    let mut counts = BTreeMap::new();
    for (name, count) in replicas {
        if *count > MAX_REPLICAS {
            return Err(invalid(format!("a service has at most {MAX_REPLICAS} replicas")));
        }
        counts.insert(find_service(state, &deployment, name)?, *count);
    }
    for (name, count) in &counts {
        let Some(planned) = state.active_service(&deployment, name) else { continue };
        if planned.schedule.placement == Some(Placement::Global) {
            return Err(invalid(format!("service {name} is global: it has one replica per node")));
        }
        if planned.schedule.singleton && *count > 1 {
            return Err(invalid(format!("service {name} is a singleton: at most one replica")));
        }
    }
    Ok(Command::ScaleDeployment(ScaleDeployment { deployment, replicas: counts }))
}

/// Recreates the containers of the current revision.
///
/// # Errors
/// `permission_denied`, `deployment_not_found`, `service_not_found`.
pub fn restart(
    state: &State,
    who: &Principal,
    deployment: DeploymentName,
    services: &[String],
) -> Result<Command, ApiError> {
    check_changeable(state, who, &deployment)?;
    let services =
        services.iter().map(|s| find_service(state, &deployment, s)).collect::<Result<_, _>>()?;
    let restart = RestartDeployment { deployment, services };
    let is_scheduled = |service| state.runs_at_times(&restart.deployment, service);
    // A restart resumes a schedule that a wrong clock has stopped.
    let is_stalled = |service: &ServiceName| {
        let deployment = restart.deployment.clone();
        let subject = ProblemSubject::Schedule { deployment, service: service.clone() };
        state.monitoring().find_open(&subject.to_string()).is_some()
    };
    if let Some(service) = restart.services.first()
        && restart.services.iter().all(is_scheduled)
        && !restart.services.iter().any(is_stalled)
    {
        let name = format!("{}/{service}", restart.deployment);
        let message = format!("{name} runs on a schedule, and has no container to restart");
        return Err(ApiError::new(ErrorCode::Conflict, message)
            .with("hint", format!("`jaco run {name}` runs it now")));
    }
    Ok(Command::RestartDeployment(restart))
}

/// Stops or starts a deployment.
///
/// # Errors
/// `permission_denied`, `deployment_not_found`.
pub fn set_stopped(
    state: &State,
    who: &Principal,
    deployment: DeploymentName,
    stopped: bool,
) -> Result<Command, ApiError> {
    check_changeable(state, who, &deployment)?;
    Ok(Command::HoldDeployment(SetStopped { deployment, stopped }))
}

/// Rebuilds the manifest of a revision, with decrypted container documents and passwords. It contains secrets.
///
/// # Errors
/// `internal` if a document is missing, or if this node's keys cannot decrypt a document or a password.
pub fn open_definition(
    state: &State,
    keyring: &Keyring,
    deployment: &DeploymentName,
    revision: &StoredRevision,
) -> Result<DeploymentDefinition, ApiError> {
    let mut services = BTreeMap::new();
    for (name, planned) in &revision.services {
        let mut container = open_container(state, keyring, name, planned)?;
        container.labels.extend(dumps::open_dumps(keyring, &planned.schedule)?);
        services.insert(name.clone(), (planned.schedule.clone(), container));
    }
    let mut document = DeploymentDefinition {
        deployment: deployment.clone(),
        services,
        networks: revision.networks.clone(),
        volumes: revision.volumes.clone(),
        routes: sealing::open_routes(keyring, &revision.routes)?,
        acme_email: revision.acme_email.clone(),
    };
    let DeploymentDefinition { volumes, networks, routes, .. } = &mut document;
    sealing::open_values(keyring, sealing::list_options(volumes, networks, routes))?;
    Ok(document)
}

/// Decrypts the container document of a service.
pub(super) fn open_container(
    state: &State,
    keyring: &Keyring,
    service: &ServiceName,
    planned: &StoredService,
) -> Result<ContainerSpec, ApiError> {
    let broken = |why: String| {
        ApiError::new(ErrorCode::Internal, format!("the document of service {service} {why}"))
    };
    let sealed =
        state.document(&planned.container).ok_or_else(|| broken("is missing".to_owned()))?;
    let plain = keyring
        .open(seal::CONTAINER, sealed)
        .map_err(|e| broken(format!("cannot be opened: {e}")))?;
    ContainerSpec::from_canonical(&plain).map_err(|e| broken(format!("cannot be read: {e}")))
}

/// Checks that the caller may change a deployment and that it is not being deleted.
pub(super) fn check_changeable(
    state: &State,
    who: &Principal,
    deployment: &DeploymentName,
) -> Result<(), ApiError> {
    permit_change(who, deployment)?;
    match find_deployment(state, deployment)?.phase {
        DeploymentPhase::Deleting { .. } => Err(ApiError::new(
            ErrorCode::Conflict,
            format!("deployment {deployment} is being deleted"),
        )),
        DeploymentPhase::Running | DeploymentPhase::Stopped => Ok(()),
    }
}

fn find_deployment<'a>(
    state: &'a State,
    deployment: &DeploymentName,
) -> Result<&'a Deployment, ApiError> {
    state.deployment(deployment).map(|d| &**d).ok_or_else(|| missing_deployment(deployment))
}

pub(super) fn missing_deployment(deployment: &DeploymentName) -> ApiError {
    ApiError::new(ErrorCode::DeploymentNotFound, format!("there is no deployment {deployment}"))
}

pub(super) fn find_service(
    state: &State,
    deployment: &DeploymentName,
    name: &str,
) -> Result<ServiceName, ApiError> {
    let name: ServiceName = name.parse()?;
    if state.active_service(deployment, &name).is_none() {
        return Err(ApiError::new(
            ErrorCode::ServiceNotFound,
            format!("deployment {deployment} has no service {name}"),
        ));
    }
    Ok(name)
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::ValidationFailed, message)
}
