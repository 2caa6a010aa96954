//! Leads every command of a caller through the gate. The match names all commands, so that a new one does not compile until
//! it says whether it puts content into effect.

use std::collections::BTreeSet;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, DeploymentPhase, Principal, ServiceName},
};
use jaco_state::{
    command::{AdoptVolumes, Command, ImageChange, ScaleDeployment, SetFile},
    seal::Keyring,
    state::State,
};

use super::{Effect, Owner, Owners, Proposal, Use, refusal, resources::Resource, review};
use crate::admission::{
    StorageFacts, covers, open_definition, permit_change, token, volumes::without_own_paths,
};

/// Checks a command that admission has built, just before it is submitted.
///
/// # Errors
/// As [`review`]; `conflict` for a secret whose limit excludes a deployment that runs with it.
pub(crate) fn permit_command(
    state: &State,
    who: &Principal,
    keyring: &Keyring,
    command: &Command,
) -> Result<(), ApiError> {
    let stored = |deployment, number, effect| {
        review_stored(state, who, keyring, (deployment, number), effect)
    };
    match command {
        Command::RollbackDeployment(rollback) => {
            stored(&rollback.deployment, rollback.to, Effect::Activate)
        }
        Command::HoldDeployment(change) => {
            let is_stopped = state
                .deployment(&change.deployment)
                .is_some_and(|d| d.phase == DeploymentPhase::Stopped);
            if is_stopped && !change.stopped {
                stored(&change.deployment, None, Effect::Activate)
            } else {
                Ok(())
            }
        }
        Command::ScaleDeployment(scale) => {
            stored(&scale.deployment, None, Effect::Grow(&list_growing(state, scale)))
        }
        Command::RestartDeployment(restart) => stored(&restart.deployment, None, Effect::Renew),
        Command::UpdateImages(update) => match &update.change {
            ImageChange::Start { revision, .. } | ImageChange::RollBack { revision, .. } => {
                stored(&update.deployment, Some(*revision), Effect::Activate)
            }
            ImageChange::RecordCheck(_) | ImageChange::CloseWindow { .. } => Ok(()),
        },
        Command::SetFile(file) => refuse_excluded_users(state, file),
        Command::AdoptVolumes(adoption) => permit_adoption(state, who, adoption),
        Command::IssueToken(issue) => token::permit_ending(state, who, &issue.token.identity),
        Command::RevokeToken(revoke) => token::permit_ending(state, who, &revoke.identity),
        // An apply passes the gate when its storage is chosen, with what the nodes have reported.
        Command::ApplyDeployment(_) | Command::ApplyWithVolumes(_) => Ok(()),
        // A task passes the gate when its service is chosen, which need not be in a revision.
        Command::CreateTask(_) | Command::StopTask(_) => Ok(()),
        // The owners of the volumes are checked when a transfer is planned.
        Command::StartTransfer(_) | Command::AdvanceTransfer(_) | Command::RemoveCopy(_) => Ok(()),
        // Each commit passes the gate as an apply, with the permissions of its repository.
        Command::UpdateRepo(_) => Ok(()),
        Command::InitCluster(_)
        | Command::RecordBackupChange(_)
        | Command::RecordFormerBackups(_)
        | Command::PurgeVolumes(_)
        | Command::RecordTrash(_)
        | Command::ReportStore(_)
        | Command::ReportStandby(_)
        | Command::ExamineVolumes(_)
        | Command::UpdateMonitoring(_)
        | Command::UpdateMode(_)
        | Command::UpdateNode(_)
        | Command::IssueJoinToken(_)
        | Command::AdmitNode(_)
        | Command::SetAvailability(_)
        | Command::LabelNode(_)
        | Command::RemoveNode(_)
        | Command::RotateKey(_)
        | Command::ReserveKey(_)
        | Command::SetSetting(_)
        | Command::SetTraefikConfig(_)
        | Command::UpdateEdge(_)
        | Command::DeleteFile(_)
        | Command::DeleteDeployment(_)
        | Command::Reconcile(_)
        | Command::Report(_)
        | Command::RecordAudit(_)
        | Command::ReleaseSubnets(_)
        | Command::Tick(_)
        | Command::AdvanceIssuance(_)
        | Command::PublishChallenge(_)
        | Command::WithdrawChallenge(_)
        | Command::KeepAccount(_)
        | Command::ImportCertificate(_)
        | Command::DeleteCertificate(_)
        | Command::HurryIssuance(_)
        | Command::NoteVolumes(_)
        | Command::RecordVolumes(_)
        | Command::ForgetVolume(_) => Ok(()),
    }
}

/// Checks that a caller could apply the files of the active revision again.
pub(crate) fn permit_reapply(
    state: &State,
    who: &Principal,
    keyring: &Keyring,
    deployment: &DeploymentName,
) -> Result<(), ApiError> {
    permit_change(who, deployment)?;
    review_stored(state, who, keyring, (deployment, None), Effect::Activate)
}

/// Reviews a stored revision, by default the active one. The state machine refuses a revision that does not exist.
pub(in crate::admission) fn review_stored(
    state: &State,
    who: &Principal,
    keyring: &Keyring,
    (deployment, number): (&DeploymentName, Option<u64>),
    effect: Effect<'_>,
) -> Result<(), ApiError> {
    let in_force = state.active_revision(deployment);
    let Some(revision) =
        number.map_or(in_force, |number| state.stored_revision(deployment, number))
    else {
        return Ok(());
    };
    let document = without_own_paths(state, open_definition(state, keyring, deployment, revision)?);
    let active =
        in_force.and_then(|revision| open_definition(state, keyring, deployment, revision).ok());
    let external_networks = &BTreeSet::new();
    let preview_of = state.preview(deployment).map(|lease| &lease.of);
    let proposal = Proposal {
        document: &document,
        active: active.as_ref(),
        effect,
        external_networks,
        preview_of,
    };
    review(state, who, &StorageFacts::default(), proposal)?;
    Ok(())
}

/// Lists the services that get more replicas, with their sidecars.
fn list_growing(state: &State, scale: &ScaleDeployment) -> BTreeSet<ServiceName> {
    let deployment = &scale.deployment;
    let growing = scale.replicas.iter().filter(|(name, count)| {
        state
            .active_service(deployment, name)
            .is_some_and(|planned| planned.schedule.replicas < **count)
    });
    let with_sidecars = |name: &ServiceName| {
        state.sidecar_services(deployment, name).into_iter().chain([name.clone()])
    };
    growing.flat_map(|(name, _)| with_sidecars(name)).collect()
}

/// Refuses a value or a limit of a secret that a deployment would get although the limit excludes it.
fn refuse_excluded_users(state: &State, file: &SetFile) -> Result<(), ApiError> {
    let users = state.live_revisions().filter(|(name, revision)| {
        let runs = state.deployment(name).is_some_and(|d| d.phase == DeploymentPhase::Running);
        runs && revision.services.values().any(|planned| planned.schedule.files.contains(&file.id))
    });
    let mut excluded =
        users.map(|(name, _)| name).filter(|name| !covers(&file.deployments, name.as_str()));
    let Some(user) = excluded.next() else { return Ok(()) };
    let kind = file.id.kind;
    let name = &file.id.name;
    let message = format!(
        "{user} uses {kind} {name}, and the limit {} excludes it",
        file.deployments.join(",")
    );
    let hint = format!(
        "add it to `--deployments`, or first apply it without the {kind} or run `jaco stop {user}`"
    );
    Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint))
}

/// Checks that the data which a deployment adopts on a node is neither another deployment's nor the host's.
fn permit_adoption(
    state: &State,
    who: &Principal,
    adoption: &AdoptVolumes,
) -> Result<(), ApiError> {
    let facts = StorageFacts::default();
    let owners = Owners::new(state, &facts);
    for record in &adoption.volumes {
        let name = &record.volume.name;
        let deployment = &record.volume.deployment;
        if let Some(present) = state.volume_record(name, record.volume.node) {
            permit_change(who, &present.volume.deployment)?;
            continue;
        }
        let resource = Resource::Volume { name: name.to_string(), writes: true };
        let is_hosts = record.adopted
            && !name.starts_with(&format!("jaco_{deployment}_"))
            && !owners.is_shared(&resource);
        let found = Use { resource, owner: Owner::Host, services: BTreeSet::new() };
        if is_hosts && !found.is_permitted(who, deployment) {
            return Err(refusal::explain(state, who, deployment, &[&found]));
        }
    }
    Ok(())
}
