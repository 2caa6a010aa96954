//! Keeps a preview away from the data and the requests of other deployments, whoever applies it.

use jaco_manifest::{Diagnostic, PreviewRequest};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentDefinition, FileKind, ResourceKind},
};
use jaco_state::state::State;

use super::{
    list_uses,
    owners::{Owner, Owners},
    refusal,
    resources::Resource,
};
use crate::admission::StorageFacts;

/// Checks a preview against the cluster, and returns the warnings. Reading its manifest has already isolated it, as far as that
/// is possible without the state.
pub(in crate::admission) fn review_preview(
    state: &State,
    facts: &StorageFacts,
    document: &DeploymentDefinition,
    PreviewRequest { spec, limit, .. }: &PreviewRequest,
) -> Result<Vec<Diagnostic>, ApiError> {
    let refuse =
        |message: String, hint| Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint));
    let siblings = state
        .previews()
        .filter(|(name, lease)| lease.of == spec.of && state.deployment(name).is_some());
    if state.deployment(&spec.deployment).is_none() && siblings.count() >= *limit as usize {
        return refuse(
            format!("{} has reached its limit of {limit} previews", spec.of),
            "delete one, or raise `previews.limit` in jaco.yaml",
        );
    }
    let mut warnings = Vec::new();
    let owners = Owners::new(state, facts).with_preview_of(Some(&spec.of));
    for found in list_uses(&owners, document) {
        let hint = match (&found.resource, &found.owner) {
            // It takes no requests, so the caller's permissions decide.
            (_, Owner::Reserved(_)) => continue,
            (Resource::Volume { .. }, _) => "choose another name for the preview",
            (Resource::Claim(name), _) if name.kind == ResourceKind::Domain => {
                "choose another name, or set `previews.domain` in jaco.yaml"
            }
            (Resource::File(id), Owner::Deployments(globs))
                if globs.is_empty() && id.kind == FileKind::Secret =>
            {
                if facts.commit.as_ref().is_some_and(|commit| commit.withholds_secrets) {
                    return refuse(
                        format!("the preview of a branch cannot use {}", found.resource),
                        "assign it with `jaco secret set --deployments`, or run \
                         `jaco repo set NAME --preview-secrets`",
                    );
                }
                let hint = "`jaco secret set --deployments` limits who may use it".to_owned();
                warnings.push(Diagnostic::of_cluster(
                    format!("the preview can read {}", found.resource),
                    Some(hint),
                ));
                continue;
            }
            _ => continue,
        };
        return refuse(format!("a preview cannot use {}", refusal::describe(&found)), hint);
    }
    Ok(warnings)
}
