//! Finds out whether a rollback or a change of replica counts starts a second database server.

use jaco_manifest::Diagnostic;
use jaco_model::model::DeploymentDefinition;
use jaco_state::{
    command::{Command, ScaleDeployment},
    state::State,
};

use crate::{
    admission::{VolumeQuery, WriterChange, open_definition},
    rpc::{Api, Membership, volumes::inventories},
};

/// Returns the hazards of a command that activates stored content.
pub(super) async fn find_hazards(
    api: &Api,
    membership: &Membership,
    state: &State,
    command: &Command,
) -> Vec<Diagnostic> {
    let (deployment, number) = match command {
        Command::RollbackDeployment(rollback) => (&rollback.deployment, rollback.to),
        Command::ScaleDeployment(scale) => (&scale.deployment, None),
        _ => return Vec::new(),
    };

    // The gate refuses a revision that cannot be read.
    let open = |revision| open_definition(state, &membership.keyring, deployment, revision).ok();
    let active = state.active_revision(deployment).and_then(|revision| open(revision));
    let next = match number {
        Some(number) => {
            state.stored_revision(deployment, number).and_then(|revision| open(revision))
        }
        None => active.clone(),
    };
    let Some(mut next) = next else { return Vec::new() };
    if let Command::ScaleDeployment(scale) = command {
        set_counts(&mut next, scale);
    }

    let change = WriterChange::new(state, active.as_ref(), &next);
    if !change.adds_writers() {
        return Vec::new();
    }

    let query = VolumeQuery { deployment: Some(deployment.clone()), measure: false };
    let found = inventories::ask_nodes(api, membership, &query).await;
    change.find_hazards(Some(&found))
}

/// Changes the replica counts in a manifest. A sidecar follows its main service.
fn set_counts(document: &mut DeploymentDefinition, scale: &ScaleDeployment) {
    for (name, (schedule, _)) in &mut document.services {
        if let Some(count) = scale.replicas.get(schedule.beside.as_ref().unwrap_or(name)) {
            schedule.replicas = *count;
        }
    }
}
