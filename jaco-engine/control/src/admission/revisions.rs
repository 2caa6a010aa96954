//! Knows which commands create a revision, and which manifest that revision has.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{ContainerSpec, DeploymentDefinition, DeploymentName},
};
use jaco_state::{
    command::{Command, ImageChange, ScaleDeployment},
    seal::Keyring,
    state::State,
};

use super::{Review, open_definition, unpin};

/// Refuses a command that would create a revision without a comparison with the data.
///
/// # Errors
/// `internal`, because only a bug can cause that.
pub(crate) fn require_review(command: &Command, review: Option<&Review>) -> Result<(), ApiError> {
    if creates_revision(command) && review.is_none() {
        return Err(ApiError::new(
            ErrorCode::Internal,
            "a revision was not compared with its data",
        ));
    }
    Ok(())
}

fn creates_revision(command: &Command) -> bool {
    match command {
        Command::ApplyDeployment(_)
        | Command::ApplyWithVolumes(_)
        | Command::RollbackDeployment(_)
        | Command::ScaleDeployment(_) => true,
        Command::UpdateImages(update) => {
            matches!(update.change, ImageChange::Start { .. } | ImageChange::RollBack { .. })
        }
        _ => false,
    }
}

/// Returns the manifest that a command derives from a stored revision, unless it is another kind
/// of command.
///
/// # Errors
/// `no_previous_revision`, or `internal` if the revision cannot be read.
pub(crate) fn open_proposed(
    state: &State,
    keyring: &Keyring,
    command: &Command,
) -> Result<Option<DeploymentDefinition>, ApiError> {
    let open = |name: &DeploymentName, number: Option<u64>| {
        let number = number.or(state.deployment(name).map(|row| row.revision)).unwrap_or_default();
        let revision = state.stored_revision(name, number).ok_or_else(|| {
            ApiError::new(
                ErrorCode::NoPreviousRevision,
                format!("revision {number} of deployment {name} is not kept"),
            )
        })?;
        open_definition(state, keyring, name, revision)
    };

    let document = match command {
        Command::RollbackDeployment(rollback) => open(&rollback.deployment, rollback.to)?,
        Command::ScaleDeployment(scale) => set_counts(open(&scale.deployment, None)?, scale),
        Command::UpdateImages(update) => match &update.change {
            ImageChange::RollBack { revision, .. } => open(&update.deployment, Some(*revision))?,
            ImageChange::Start { revision, services } => {
                let mut document = open(&update.deployment, Some(*revision))?;
                for (service, (_, container)) in &mut document.services {
                    if let Some(updated) = services.get(service) {
                        set_digest(container, &updated.build.digest);
                    }
                }
                document
            }
            _ => return Ok(None),
        },
        _ => return Ok(None),
    };
    Ok(Some(document))
}

/// Gives a container another build of its tag.
pub(super) fn set_digest(container: &mut ContainerSpec, digest: &str) {
    container.image = format!("{}@{digest}", unpin(&container.image));
}

/// Changes the replica counts in a manifest. A sidecar follows its main service.
fn set_counts(mut document: DeploymentDefinition, scale: &ScaleDeployment) -> DeploymentDefinition {
    for (name, (schedule, _)) in &mut document.services {
        if let Some(count) = scale.replicas.get(schedule.beside.as_ref().unwrap_or(name)) {
            schedule.replicas = *count;
        }
    }
    document
}

#[cfg(test)]
mod tests {
    use jaco_raft::testing::world::name;
    use jaco_state::command::{DeleteDeployment, RollbackDeployment};

    use super::*;

    #[test]
    fn a_revision_without_a_review_is_refused() {
        let rollback = Command::RollbackDeployment(RollbackDeployment {
            deployment: name("shop"),
            to: Some(1),
        });
        assert_eq!(require_review(&rollback, None).unwrap_err().code, ErrorCode::Internal);
        let deletion = Command::DeleteDeployment(DeleteDeployment {
            deployment: name("shop"),
            volumes: false,
        });
        require_review(&deletion, None).unwrap();
    }
}
