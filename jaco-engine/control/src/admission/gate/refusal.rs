//! Words a refusal: what the caller may not use, whose it is, and the command that would allow it.

use std::collections::BTreeSet;

use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, FileId, Principal, ResourceName, ServiceName},
};

use super::{Owner, Use, resources::Resource};
use crate::{admission::permit::role_name, state::State};

/// Maximum number of resources that a message lists.
const MAX_LISTED: usize = 20;

/// Returns the error for uses that a caller may not begin. Reports only the most fundamental kind.
pub(super) fn explain(
    state: &State,
    who: &Principal,
    deployment: &DeploymentName,
    refused: &[&Use],
) -> ApiError {
    let select = |is_wanted: fn(&Owner) -> bool| -> Vec<&Use> {
        refused.iter().copied().filter(|found| is_wanted(&found.owner)).collect()
    };
    let identity = &who.identity;
    let file = select(|owner| matches!(owner, Owner::Deployments(_)));
    if let Some(Use {
        resource: resource @ Resource::File(FileId { kind, .. }),
        owner: Owner::Deployments(globs),
        ..
    }) = file.first()
    {
        return ApiError::new(
            ErrorCode::PermissionDenied,
            format!("deployment {deployment} may not use {resource}"),
        )
        .with("allowed", globs.join(", "))
        .with("hint", format!("allow it with `jaco {kind} set --deployments`"));
    }
    let privileges = select(|owner| *owner == Owner::Privileged);
    if !privileges.is_empty() {
        let message = format!(
            "{identity} may not give containers access to the hosts: {}",
            name_privileges(&privileges)
        );
        let mut command =
            format!("jaco token issue --name {identity} --role {}", role_name(who.role));
        if !who.deployments.is_empty() {
            command += &format!(" --deployments '{}'", who.deployments.join(","));
        }
        let hint = format!(
            "apply it on a node, or allow it there: `{command} --rotate --allow-privileged`"
        );
        return ApiError::new(ErrorCode::PrivilegeDenied, message).with("hint", hint);
    }
    let owned = select(|owner| !matches!(owner, Owner::Sender | Owner::Unverified));
    let (code, message) =
        match (owned.is_empty(), select(|owner| *owner == Owner::Unverified).first()) {
            (false, _) => {
                let is_host = owned.iter().all(|found| found.owner == Owner::Host);
                let code =
                    if is_host { ErrorCode::PrivilegeDenied } else { ErrorCode::PermissionDenied };
                (
                    code,
                    format!(
                        "{identity} may not use {}",
                        join(owned.iter().map(|found| describe(found)))
                    ),
                )
            }
            (true, Some(Use { resource, .. })) => (
                ErrorCode::NodeUnreachable,
                format!(
                    "{identity} may not use {resource} until every node has confirmed that it is \
                     not the host's; apply the manifest when all nodes are up and upgraded"
                ),
            ),
            // The answer is the same whether or not the cluster has the file.
            (true, None) => {
                let files = join(refused.iter().map(|found| found.resource.to_string()));
                return ApiError::new(ErrorCode::ContentMissing, format!("the {files} is missing"));
            }
        };
    let hint = match build_share_command(state, refused) {
        Some(command) => format!(
            "choose another name, or ask an administrator to share it with all deployments: \
             `{command}`"
        ),
        None => "choose another name".to_owned(),
    };
    ApiError::new(code, message).with("hint", hint)
}

/// Names a resource with its owner.
pub(super) fn describe(Use { resource, owner, .. }: &Use) -> String {
    match owner {
        Owner::Deployment(owner) => format!("{resource} of deployment {owner}"),
        Owner::Administrators => format!("{resource} of the cluster"),
        Owner::Host => format!("{resource} of the host"),
        _ => resource.to_string(),
    }
}

/// Returns the command that adds these resources to the shared resources.
pub(super) fn build_share_command(state: &State, uses: &[&Use]) -> Option<String> {
    let names = uses.iter().filter_map(|found| found.resource.to_name());
    let added: BTreeSet<ResourceName> =
        names.filter_map(|name| name.to_string().parse().ok()).collect();
    let all = added.union(&state.access_settings().shared_resources).map(ToString::to_string);
    let list = all.collect::<Vec<_>>().join(",");
    let quote = if list.contains(['*', '[']) { "'" } else { "" };
    (!added.is_empty()).then(|| format!("jaco cluster set shared_resources {quote}{list}{quote}"))
}

/// Lists host privileges with the services that get them.
pub(super) fn name_privileges(privileges: &[&Use]) -> String {
    join(privileges.iter().map(|Use { resource, services, .. }| {
        let services: Vec<&str> = services.iter().map(ServiceName::as_str).collect();
        format!("{resource} ({})", services.join(", "))
    }))
}

fn join(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<String> = items.collect();
    items.dedup();
    match items.split_off(items.len().min(MAX_LISTED)).len() {
        0 => items.join(", "),
        more => format!("{} and {more} more", items.join(", ")),
    }
}
