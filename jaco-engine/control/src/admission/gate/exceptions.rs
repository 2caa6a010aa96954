//! Lists what deployments use only because they already run with it, for `jaco doctor`.

use jaco_model::model::{Check, Finding, Principal, Role, Timestamp};
use jaco_state::{seal::Keyring, state::State};

use super::{Owner, Owners, Use, list_uses, refusal, resources::Resource};
use crate::admission::{
    StorageFacts, VisibleDeployments, authenticate::holder_of, covers, open_definition,
};

/// Returns a finding for each resource of an active revision that a valid token of its deployment
/// could not begin to use. Leaves a resource out if the caller sees neither its user nor its owner.
pub(crate) fn list_exceptions(
    state: &State,
    keyring: &Keyring,
    visible: &VisibleDeployments,
    now: Timestamp,
) -> Vec<Finding> {
    let valid = state.tokens().filter(|token| {
        token.role >= Role::Deployer
            && token.revoked_at.is_none()
            && token.expires_at.is_none_or(|end| end > now)
    });
    let holders: Vec<Principal> = valid.map(|token| holder_of(token)).collect();
    let facts = StorageFacts::default();
    let owners = Owners::new(state, &facts);

    let mut findings = Vec::new();
    for name in state.deployments().map(|deployment| &deployment.name) {
        let changers: Vec<&Principal> =
            holders.iter().filter(|who| covers(&who.deployments, name.as_str())).collect();
        if changers.is_empty() {
            continue;
        }
        let Some(revision) = state.active_revision(name) else { continue };
        let Ok(document) = open_definition(state, keyring, name, revision) else { continue };

        for found in list_uses(&owners, &document) {
            let sees_owner =
                matches!(&found.owner, Owner::Deployment(owner) if visible.includes(owner));
            if !is_exception(&found) || !(sees_owner || visible.includes(name)) {
                continue;
            }
            let Some(who) = changers.iter().find(|who| !found.is_permitted(who, name)) else {
                continue;
            };

            let remedy = match refusal::build_share_command(state, &[&found]) {
                Some(command) => format!("`{command}` allows it"),
                None => "a token with `--allow-privileged` could".to_owned(),
            };
            let why = format!(
                "{name} uses {}, and keeps it while it runs; after a stop, \
                 the token {} could not start it; {remedy}",
                refusal::describe(&found),
                who.identity
            );
            findings.push(Finding::skipped(Check::Node, format!("access of {name}"), why));
        }
    }
    findings
}

/// Returns whether running deployments keep a use without permission. A volume counts once.
fn is_exception(found: &Use) -> bool {
    !matches!(
        found.resource,
        Resource::File(_)
            | Resource::Privilege { is_kept: false, .. }
            | Resource::Volume { writes: true, .. }
    ) && found.owner != Owner::Unverified
}
